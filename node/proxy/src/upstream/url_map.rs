//! The map between a Service's public URL and its upstream's (`docs/src/details/addresses.md`). [`request`] and [`response`] each
//! apply one direction of it to the headers that hold addresses.
//!
//! An address that is neither side's stays as it is. `Destination` also needs a permission: see `decision/destination.rs`.

pub(crate) mod request;
pub(crate) mod response;

use http::{HeaderName, HeaderValue};
use octelium_actors::router::{EffectiveConfig, Route, Upstream, header_rules::Forwarded};
use octelium_api::origin::{self, Origin};
use octelium_http::{
    Headers,
    urls::{self, Parts},
};

use super::{forwarded::PublicHost, header_rules};
use crate::exchange::Exchange;

/// Both sides' addresses, for one request.
pub(crate) struct UrlMap<'a> {
    exchange: &'a Exchange,
    route: &'a Route,
    config: &'a EffectiveConfig,
    public: PublicHost<'a>,
    /// The scheme that the caller uses.
    scheme: &'static str,
    /// The `Host` that the upstream gets, if that isn't its own.
    sent_host: Option<HeaderValue>,
}

impl<'a> UrlMap<'a> {
    pub(crate) fn new(exchange: &'a Exchange, route: &'a Route, config: &'a EffectiveConfig) -> Self {
        let rules = config.headers.as_ref();
        Self {
            exchange,
            route,
            config,
            public: PublicHost::of(&exchange.request, rules),
            scheme: if exchange.request.is_public_https() { "https" } else { "http" },
            sent_host: rules.and_then(|rules| header_rules::chosen_host(rules, exchange, route)),
        }
    }

    /// The origin of an HTTP URL, and what follows it. A URL without a scheme has that of the page.
    pub(crate) fn split<'u>(&self, url: &'u str) -> Option<(Origin, &'u str)> {
        let Parts { scheme, authority, target } = Parts::of(url)?;
        let origin = Origin::parse(&format!("{}://{authority}", scheme.unwrap_or(self.scheme)))?;
        matches!(origin.scheme.as_str(), "http" | "https").then_some((origin, target))
    }

    /// Whether it is the origin that the caller has asked.
    pub(crate) fn is_public(&self, origin: &Origin) -> bool {
        origin.host == self.public.host && self.has_public_port(origin)
    }

    fn has_public_port(&self, origin: &Origin) -> bool {
        // https is the caller's too, even if the gateway sees only http: a load balancer may terminate TLS.
        (origin.scheme == self.scheme || origin.scheme == "https") && has_port(origin, self.public.port)
    }

    pub(crate) fn public_url(&self, target: &str) -> String {
        let port = self.public.port.map(|port| format!(":{port}")).unwrap_or_default();
        format!("{}://{}{port}{target}", self.scheme, self.public.host)
    }

    fn upstreams(&self) -> impl Iterator<Item = &Upstream> {
        let others = self.config.delivery.iter().flat_map(|delivery| &delivery.endpoints);
        self.config.upstream.iter().chain(others).map(AsRef::as_ref)
    }

    fn sent_host(&self) -> Option<(&str, Option<u16>)> {
        origin::split_port(self.sent_host.as_ref()?.to_str().ok()?)
    }

    /// The scheme that the upstream gets in `X-Forwarded-Proto`.
    fn forwarded_scheme(&self) -> Option<&'static str> {
        matches!(self.config.headers.as_ref()?.forwarded, Forwarded::Set | Forwarded::Obfuscate).then_some(self.scheme)
    }

    /// Whether it is an endpoint's address, or the `Host` that those get.
    fn is_upstreams(&self, origin: &Origin) -> bool {
        let sent = self.sent_host().filter(|(host, _)| host.eq_ignore_ascii_case(&origin.host));
        // nginx joins the name in `Host` with the port that it listens on.
        let is_endpoint = |upstream: &Upstream| {
            (sent.is_some() || has_host(origin, upstream)) && origin.effective_port() == Some(upstream.port)
        };
        sent.is_some_and(|(_, port)| has_port(origin, port)) || self.upstreams().any(is_endpoint)
    }

    /// Whether it joins the forwarded scheme with a `Host` that has no port: `https://app` for the upstream `http://app`.
    fn is_upstreams_as_forwarded(&self, origin: &Origin) -> bool {
        let is_host = |upstream: &Upstream| upstream.authority == origin.host;
        self.forwarded_scheme() == Some(origin.scheme.as_str())
            && origin.port.is_none()
            && self.sent_host.is_none()
            && self.upstreams().any(is_host)
    }
}

fn has_host(origin: &Origin, upstream: &Upstream) -> bool {
    *upstream.host == *origin.host.trim_matches(['[', ']'])
}

/// `None` stands for the scheme's default.
fn has_port(origin: &Origin, port: Option<u16>) -> bool {
    origin.port == port || origin.effective_port() == port
}

/// Replaces the values of a header for which `map` has another.
fn edit(headers: &mut Headers, name: &HeaderName, map: urls::Map<'_>) {
    let old = headers.get_all(name.as_str());
    let new: Vec<_> = old.clone().map(|value| map(str::from_utf8(value).ok()?)).collect();
    if new.iter().all(Option::is_none) {
        return;
    }

    let values: Vec<_> = old.zip(new).map(|(old, new)| new.map_or_else(|| old.to_vec(), String::into_bytes)).collect();
    headers.remove(name);
    for value in &values {
        headers.try_append(name, value);
    }
}
