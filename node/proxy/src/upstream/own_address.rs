//! Rewrites the upstream's own address in responses to the address that the caller uses, so that redirects and cookies
//! work behind the gateway.
//!
//! Paths without a host stay, and so do addresses on the caller's host: that upstream knows where callers reach it. That of
//! a mount doesn't, so there their paths are rewritten too.

use std::borrow::Cow;

use http::{HeaderName, HeaderValue, header, uri::Scheme};
use octelium_actors::router::{EffectiveConfig, Route, Upstream, header_rules::HeaderRules};
use octelium_api::origin::{self, Origin};
use octelium_http::Headers;
use octelium_plugins::path;

use super::header_rules;
use crate::exchange::Exchange;

/// Rewrites the headers that hold addresses, unless the configuration keeps them.
pub fn rewrite(exchange: &Exchange, route: &Route, config: &EffectiveConfig, headers: &mut Headers) {
    const NAMES: [HeaderName; 4] = [header::LOCATION, header::SET_COOKIE, header::CONTENT_LOCATION, header::REFRESH];
    let has = |name: &str| headers.contains_key(name);
    if !(has("location") || has("set-cookie") || has("content-location") || has("refresh")) {
        return;
    }
    let rules = config.headers.as_ref();
    if rules.is_some_and(|rules| rules.keeps_addresses) {
        return;
    }
    let addresses = Addresses::new(exchange, route, config, rules);
    for name in &NAMES {
        let changed = |value: &[u8]| {
            let text = std::str::from_utf8(value).ok()?;
            match *name {
                header::SET_COOKIE => addresses.cookie(text),
                header::REFRESH => addresses.refresh(text),
                _ => addresses.url(text),
            }
        };
        let values: Vec<(Vec<u8>, bool)> = headers
            .get_all(name.as_str())
            .map(|value| changed(value).map_or_else(|| (value.to_vec(), false), |text| (text.into_bytes(), true)))
            .collect();
        if values.iter().any(|(_, is_changed)| *is_changed) {
            headers.remove(name);
            for (value, _) in &values {
                headers.try_append(name, value);
            }
        }
    }
}

/// Whether browsers read this reference as an absolute path without a host. They drop tabs, and take `\` for `/`.
fn is_path(url: &str) -> bool {
    url.strip_prefix('/').is_some_and(|rest| !rest.starts_with(['/', '\\', '\t']))
}

/// The upstream's own addresses, and the one that the caller uses.
struct Addresses<'a> {
    exchange: &'a Exchange,
    config: &'a EffectiveConfig,
    /// The `Host` that the upstream was sent, if that isn't its own.
    sent_host: Option<HeaderValue>,
    /// The Service's public name.
    fqdn: &'a str,
    /// The scheme that the caller uses.
    scheme: Scheme,
    /// The caller's authority.
    authority: String,
}

impl<'a> Addresses<'a> {
    fn new(exchange: &'a Exchange, route: &'a Route, config: &'a EffectiveConfig, rules: Option<&HeaderRules>) -> Self {
        Self {
            exchange,
            config,
            sent_host: rules.and_then(|rules| header_rules::chosen_host(rules, exchange, route)),
            fqdn: &route.fqdn,
            scheme: if exchange.request.peer.is_https { Scheme::HTTPS } else { Scheme::HTTP },
            authority: exchange.request.authority_of(&exchange.request.host),
        }
    }

    fn upstreams(&self) -> impl Iterator<Item = &Upstream> {
        let others = self.config.delivery.iter().flat_map(|delivery| &delivery.endpoints);
        self.config.upstream.iter().chain(others).map(AsRef::as_ref)
    }

    /// The URL as the caller reaches it, if it is the upstream's own.
    fn url(&self, url: &str) -> Option<String> {
        let is_mount = self.config.path.as_ref().is_some_and(|rules| rules.is_mount);
        if is_mount && is_path(url) {
            let target = self.target(url);
            // Without its prefix, `/base//other.example` would lead to another site.
            return Some(if is_path(&target) { target } else { format!("/.{target}") });
        }
        let (scheme, rest) = url.split_once("//")?;
        let scheme = match scheme {
            "" => None,
            _ => Some(scheme.strip_suffix(':').filter(|scheme| !scheme.contains(['/', '?', '#']))?),
        };
        let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
        let (authority, rest) = rest.split_at(end);
        // A URL without a scheme has that of the page.
        let origin = Origin::parse(&format!("{}://{authority}", scheme.unwrap_or(self.scheme.as_str())))?;
        if !matches!(origin.scheme.as_str(), "http" | "https") {
            return None;
        }
        if self.is_callers_origin(&origin) {
            return is_mount.then(|| format!("{}{}", &url[..url.len() - rest.len()], self.target(rest)));
        }
        self.is_own(&origin, authority).then(|| format!("{}://{}{}", self.scheme, self.authority, self.target(rest)))
    }

    /// What follows the authority in a URL of the upstream, with the caller's path.
    fn target(&self, target: &str) -> String {
        let (path, rest) = target.split_at(target.find(['?', '#']).unwrap_or(target.len()));
        let applied: Vec<_> = self.exchange.path_rules().collect();
        let path = applied.iter().rfold(path.to_owned(), |path, (rules, removed)| path::restore(&path, removed, rules));
        path + rest
    }

    fn is_callers_origin(&self, origin: &Origin) -> bool {
        // https is the caller's too, even if the gateway sees only http: a load balancer may terminate TLS.
        let port = Origin { port: self.exchange.request.port, ..origin.clone() }.effective_port();
        self.is_callers(&origin.host)
            && (origin.scheme == self.scheme.as_str() || origin.scheme == "https")
            && origin.effective_port() == port
    }

    fn is_own(&self, origin: &Origin, authority: &str) -> bool {
        let is_upstreams = |upstream: &Upstream| {
            *upstream.host == *origin.host.trim_matches(['[', ']']) && Some(upstream.port) == origin.effective_port()
        };
        let is_sent_host = |sent_host: &HeaderValue| sent_host.as_bytes().eq_ignore_ascii_case(authority.as_bytes());
        self.upstreams().any(is_upstreams) || self.sent_host.as_ref().is_some_and(is_sent_host)
    }

    fn is_callers(&self, host: &str) -> bool {
        // The public name doesn't lead through the tunnel.
        host == self.exchange.request.host || *host == *self.fqdn && self.exchange.request.peer.tunnel.is_none()
    }

    /// `5; url=…`, as browsers read it.
    fn refresh(&self, value: &str) -> Option<String> {
        let at = value.to_ascii_lowercase().find("url=")? + "url=".len();
        let (before, url) = value.split_at(at);
        let quote = url.chars().next().filter(|first| matches!(first, '"' | '\''));
        let bare = quote.map_or(url, |quote| url.trim_matches(quote));
        let quote = quote.map(String::from).unwrap_or_default();
        self.url(bare).map(|url| format!("{before}{quote}{url}{quote}"))
    }

    /// The cookie for the caller's host and path. A browser refuses a cookie for the upstream's name, and never sends
    /// one for a path that it doesn't request.
    fn cookie(&self, cookie: &str) -> Option<String> {
        let changed = |attribute: &str| {
            let (name, value) = attribute.split_once('=')?;
            let value = value.trim();
            match name.trim().to_ascii_lowercase().as_str() {
                "domain" if self.is_own_domain(value) => Some(format!(" Domain={}", self.exchange.request.host)),
                "path" => {
                    let applied: Vec<_> = self.exchange.path_rules().collect();
                    let path = applied.iter().rfold(value.to_owned(), |path, (rules, removed)| {
                        // Browsers take a `__Host-` cookie only for `/`.
                        let removed = if rules.is_mount && path != "/" { *removed } else { "" };
                        path::restore(&path, removed, rules)
                    });
                    (value.starts_with('/') && path != value).then(|| format!(" Path={path}"))
                }
                _ => None,
            }
        };
        let mut parts: Vec<Cow<'_, str>> = cookie.split(';').map(Cow::Borrowed).collect();
        // The first is the cookie itself.
        for part in parts.iter_mut().skip(1) {
            if let Some(changed) = changed(part) {
                *part = changed.into();
            }
        }
        parts.iter().any(|part| matches!(part, Cow::Owned(_))).then(|| parts.join(";"))
    }

    fn is_own_domain(&self, domain: &str) -> bool {
        let domain = domain.trim_start_matches('.').to_ascii_lowercase();
        let has = |host: &str| {
            let host = host.to_ascii_lowercase();
            host.strip_suffix(&*domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        };
        let sent_host = self.sent_host.as_ref().and_then(|sent_host| origin::split_port(sent_host.to_str().ok()?));
        !domain.is_empty()
            && !has(&self.exchange.request.host)
            && (self.upstreams().any(|upstream| has(&upstream.host)) || sent_host.is_some_and(|(host, _)| has(host)))
    }
}
