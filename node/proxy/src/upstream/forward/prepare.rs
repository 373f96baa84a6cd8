//! Makes the request that one configuration's upstream gets: path, headers and credential.

use std::{borrow::Cow, rc::Rc, sync::Arc};

use http::{HeaderName, HeaderValue, Version, header};
use octelium_actors::router::{Choice, EffectiveConfig, Route, Routes, Upstream};
use octelium_http::{Expectation, Headers, Request};
use octelium_plugins::path;

use super::{CDN_LOOP, Forwarder, empty_body, interims, upstream_auth::Credential};
use crate::{
    exchange::{Exchange, Target},
    respond::{Code, Rejection},
    upstream::{caller_headers, header_rules, ingress_headers::IngressHeaders, scrub, url_map},
};

/// A request that is ready for [`Forwarder::deliver`].
pub struct Prepared<'a> {
    pub(super) request: Request,
    pub(super) config: &'a EffectiveConfig,
    pub(super) upstream: &'a Arc<Upstream>,
    /// Boxed, or the request's future would hold memory for it until the response arrives.
    pub(super) credential: Option<Box<Credential<'a>>>,
    pub(super) expectation: Option<Rc<Expectation>>,
}

impl Prepared<'_> {
    /// The secret that it carries, which the upstream might repeat.
    pub(crate) fn credential(&self) -> Option<&HeaderValue> {
        self.credential.as_ref()?.sent()
    }

    /// For headers that only the gateway may set.
    pub(crate) fn headers(&mut self) -> &mut Headers {
        &mut self.request.headers
    }
}

impl Forwarder {
    /// Takes the exchange's body, and makes the request for `config`. The exchange's outcome has the values of that
    /// configuration's header expressions.
    ///
    /// `keeps_headers`: whether the exchange keeps a copy of its headers. Rules that read them may be evaluated again
    /// while the response streams, and a second configuration needs them too.
    ///
    /// # Errors
    /// If there is no upstream, no credential for it, or the path leaves its mount.
    pub async fn prepare<'a>(
        &self,
        exchange: &mut Exchange,
        route: &Route,
        config: &'a EffectiveConfig,
        routes: &Routes,
        keeps_headers: bool,
    ) -> Result<Prepared<'a>, Rejection> {
        let upstream = config.upstream.as_ref().ok_or_else(|| match config.awaits_container {
            true => Rejection::new(Code::UpstreamNotReady, format!("config `{}` has no ready replica", config.name)),
            false if let Some(rejection) = crate::decision::configure::unselected(route, Some(config)) => rejection,
            false => Rejection::new(Code::UpstreamMissing, format!("config `{}` has no upstream", config.name)),
        })?;
        if exchange.request.has_readings
            && let Some(rules) = config.path.as_deref().filter(|rules| rules.is_mount)
            && path::mount::is_left_by(exchange.request.target.path(), rules)
        {
            return Err(Rejection::new(Code::PathInvalid, "some upstreams read it as a path outside its prefix"));
        }
        crate::decision::anonymous::check_rewrite(exchange, route)?;
        crate::decision::closed::check(exchange, config)?;

        // The credential comes first, as getting it may take time.
        let credential = match &config.auth {
            Some(auth) => Some(Box::new(self.credential((auth, config), exchange, route, routes).await?)),
            None => None,
        };
        empty_body::detect(exchange).await?;
        let mut headers = std::mem::take(&mut exchange.request.headers);
        exchange.request.has_headers = keeps_headers;
        let span = exchange.request.timeline.next_span();
        if keeps_headers {
            exchange.request.headers = headers.clone();
        } else if self.access_log.is_on() || span.is_some() {
            exchange.request.headers = logged_headers(&headers);
        }
        let rules = config.headers.as_ref();
        // Some upstreams refuse a request without `Content-Length: 0` (411).
        let says_empty = exchange.request.body.is_end() && headers.contains_key("content-length");
        // With retries, the gateway reads the body itself before it asks any upstream.
        let retries =
            config.delivery.as_ref().is_some_and(|delivery| delivery.retry.is_some() || config.user_token().is_some());
        let expects_continue = headers.contains_key("expect")
            && exchange.request.version != Version::HTTP_10
            && !upstream.is_grpc
            && !retries;
        // `TE` is a hop-by-hop header, but gRPC servers require `TE: trailers`.
        let takes_trailers = upstream.is_http2
            && (exchange.request.protocol.needs_trailers() || headers.get_one("te") == Some(b"trailers"));
        if let Some(call) = exchange.request.protocol.grpc() {
            call.set_upstream_headers(&mut headers);
        }
        if let Some(of_plugins) = exchange.request.protocol.plugin_headers() {
            caller_headers::for_provider(&mut headers, config, &of_plugins);
        }
        let upgrade = exchange.request.wants_upgrade.then(|| headers.get_one("upgrade").map(<[u8]>::to_vec)).flatten();
        exchange.outcome.effects.edits.apply(&mut headers);
        let of_ingress = route.routing.as_ref().filter(|it| it.is_ingress).map(|_| IngressHeaders::read(&headers));
        scrub::request(&mut headers, header_rules::kept_headers(rules, route.access));
        if route.is_transparent && span.is_none() && !self.access_log.options().traces {
            // A span that nobody exports would leave a gap in the caller's trace, or make the backend sample every request.
            exchange.request.trace.add_request_id(exchange.request.id, &mut headers);
        } else {
            exchange.request.trace.set_request_headers(exchange.request.id, span, &mut headers);
        }
        if let Some(of_ingress) = of_ingress {
            of_ingress.set(exchange.request.peer.is_https, &mut headers);
        }
        if let Some(certificate) = exchange.request.routed.as_ref().and_then(|routed| routed.certificate.as_ref()) {
            certificate.set_headers(&mut headers);
        }
        header_rules::request(rules, exchange, route, &mut headers);
        if let Some(block) = rules.and_then(|rules| rules.identity_token.as_ref()) {
            self.identity_tokens.set(block, exchange, route, routes, &mut headers)?;
        }
        headers.append_with(&CDN_LOOP, |value| {
            value.extend_from_slice(b"octelium-");
            value.extend_from_slice(route.uid.as_bytes());
        });
        if let Some(credential) = &credential {
            credential.set(&mut headers);
        }
        header_rules::set_host(rules, exchange, route, upstream, &mut headers);
        // Otherwise each attempt has its own endpoint.
        if config.delivery.is_none() {
            url_map::request::translate(exchange, route, config, upstream, &mut headers);
        }
        if !route.is_transparent && !headers.contains_key("user-agent") {
            headers.append(&header::USER_AGENT, &HeaderValue::from_static("octelium"));
        }

        if says_empty {
            headers.append(&header::CONTENT_LENGTH, &HeaderValue::from_static("0"));
        }
        if takes_trailers {
            headers.append(&header::TE, &HeaderValue::from_static("trailers"));
        }
        let target = target(exchange, route, config);
        let method = exchange.outcome.effects.edits.method().unwrap_or(&exchange.request.method).clone();
        if let Some(credential) = &credential {
            credential.sign(&method, &target, &mut headers);
        }
        if let Some(protocol) = upgrade {
            headers.try_append(&header::UPGRADE, &protocol);
        }
        let mut request = Request {
            method,
            host: String::new(),
            target,
            version: Version::HTTP_11,
            headers,
            body: std::mem::take(&mut exchange.request.body),
            wants_upgrade: exchange.request.wants_upgrade,
            has_own_deadline: exchange.request.protocol.has_own_deadline(),
            is_at_most_once: exchange.request.approvals.is_some(),
            interims: std::mem::take(&mut exchange.request.interims),
        };
        interims::choose(&mut request, exchange.request.version, header_rules::allows_early_hints(rules));
        let expectation = expects_continue.then(|| interims::hold_body(&mut request)).flatten();
        Ok(Prepared { request, config, upstream, credential, expectation })
    }
}

/// Copies the headers that the access log shows. The originals move on to the upstream.
fn logged_headers(headers: &Headers) -> Headers {
    const LOGGED: [HeaderName; 3] = [header::USER_AGENT, header::REFERER, header::ORIGIN];
    let mut kept = Headers::new();
    for name in &LOGGED {
        kept.copy(name, headers);
    }
    kept
}

fn target(exchange: &Exchange, route: &Route, config: &EffectiveConfig) -> String {
    let edited = exchange.outcome.effects.edits.target().map(|target| Target::from(target.to_owned()));
    let target = edited.as_ref().unwrap_or(&exchange.request.target);
    let rewritten = match exchange.request.protocol.fixed_path() {
        Some(path) => Some(path.to_owned()),
        None => config.path.as_ref().and_then(|rules| path::rewrite(target.path(), rules)),
    };
    let query = target.query().map(|query| match exchange.request.has_readings && goes_by_query(route, config) {
        true => Cow::Owned(query.replace(';', "%3B")),
        false => Cow::Borrowed(query),
    });
    if let Some((path, rules)) = rewritten.as_ref().zip(config.path.as_ref())
        && let Some(query) = path::rewrite_query(target.path(), query.as_deref().unwrap_or_default(), rules)
    {
        return format!("{path}{query}");
    }
    match (rewritten, query) {
        (None, None | Some(Cow::Borrowed(_))) => target.as_str().to_owned(),
        (path, Some(query)) => format!("{}?{query}", path.as_deref().unwrap_or(target.path())),
        (Some(path), None) => path,
    }
}

/// Whether query parameters decided where the request goes or what is sent with it. The upstream must then read the
/// query as the rules did, but some upstreams also split it at `;`.
fn goes_by_query(route: &Route, config: &EffectiveConfig) -> bool {
    let chosen_by = route.rules.iter().map(|rule| match &rule.choice {
        Choice::Named(_) => rule.condition.reads(),
        Choice::Generated(expression) => rule.condition.reads() | expression.reads(),
    });
    chosen_by.chain([config.reads()]).any(|reads| reads.query)
}
