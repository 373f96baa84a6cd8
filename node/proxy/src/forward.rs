//! Sends an allowed request to its upstream: path, headers, credential, connection.

mod balance;
mod client_certificate;
pub mod connect;
mod destinations;
mod empty_body;
pub mod endpoints;
mod health;
mod interims;
pub(crate) mod recording;
pub mod resolver;
pub(crate) mod retry;
pub mod tcp;
pub mod tls;
mod trailers;
pub mod tunnel;
mod upstream_auth;

use std::{borrow::Cow, pin::pin, rc::Rc, sync::Arc, time::Duration};

use http::{HeaderName, HeaderValue, StatusCode, Version, header};
use octelium_actors::{
    router::{Choice, EffectiveConfig, Route, Routes, Scheme, Upstream, UpstreamAuth},
    sessions::Sessions,
};
use octelium_http::{Body, BodyError, Headers, Interims, Request, Response};
use octelium_http1::{Pool, SendError};
use octelium_http2::SendOptions;
use octelium_plugins::path;

use self::{
    balance::Attempt,
    connect::{Connector, Dialer},
    destinations::Destination,
    endpoints::Endpoints,
    recording::Recording,
    tunnel::Tunnels,
};
use super::{
    access_log::AccessLog,
    body, cors,
    exchange::{Exchange, Target},
    grpc, header_rules, in_flight,
    respond::{self, Code, Rejection},
    scrub,
    secrets::Secrets,
    telemetry::timeline::{Ending, Operation},
    upstream_addresses,
    upstream_tokens::UpstreamTokens,
};

/// `CDN-Loop` lists the gateways that a request went through (RFC 8586). `Via` isn't used: nginx and others don't
/// compress responses to whoever sends it.
const CDN_LOOP: HeaderName = HeaderName::from_static("cdn-loop");

/// Whether this Service has forwarded the request before. Such a request would be forwarded forever.
pub fn is_loop(headers: &Headers, route: &Route) -> bool {
    let is_ours = |name: &[u8]| name.trim_ascii().strip_prefix(b"octelium-") == Some(route.uid.as_bytes());
    headers.get_all(CDN_LOOP.as_str()).any(|line| line.split(|byte| *byte == b',').any(is_ours))
}

/// What one worker forwards with.
pub struct Forwarder {
    /// Connections to upstreams that speak HTTP/1.1.
    pub pool: Pool,
    /// Connections to upstreams that speak HTTP/2.
    pub http2: octelium_http2::Pool,
    /// Opens new connections.
    pub dialer: Rc<Dialer>,
    /// Opens connections to connected Sessions.
    pub tunnels: Box<dyn Tunnels>,
    /// Tells which Sessions serve an upstream.
    pub sessions: Arc<Sessions>,
    /// Opened Secrets.
    pub secrets: Secrets,
    /// Tokens of OAuth2 servers for upstreams.
    pub upstream_tokens: UpstreamTokens,
    /// Load and failures of upstreams, where requests are balanced.
    pub endpoints: Endpoints,
    /// The time limit for one attempt to connect.
    pub connect_timeout: Duration,
    /// The worker's log. Its records and spans show some of the request's headers.
    pub access_log: AccessLog,
}

impl Forwarder {
    /// Forwards the request and returns the upstream's response, whose body still streams.
    ///
    /// `keeps_headers`: whether a rule reads headers. The exchange keeps a copy of them then, as rules may be evaluated
    /// again while the response streams.
    ///
    /// # Errors
    /// If there is no upstream, no credential for it, or no answer.
    pub async fn send(
        &self,
        exchange: &mut Exchange,
        route: &Route,
        config: Option<&Arc<EffectiveConfig>>,
        routes: &Routes,
        keeps_headers: bool,
    ) -> Result<Response, Rejection> {
        let config = config.ok_or_else(|| Rejection::new(Code::UpstreamMissing, "no configuration applies"))?;
        let upstream = config.upstream.as_ref().ok_or_else(|| match config.awaits_container {
            true => Rejection::new(Code::UpstreamNotReady, format!("config `{}` has no ready replica", config.name)),
            false => Rejection::new(Code::UpstreamMissing, format!("config `{}` has no upstream", config.name)),
        })?;

        // The credential comes first, as getting it may take time. It is boxed, or this future would hold memory for it
        // until the response arrives.
        let credential = match &config.auth {
            Some(auth) => Some(Box::new(self.credential(auth, exchange, route, routes).await?)),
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
        let says_empty = exchange.request.body.is_end() && headers.contains_key(header::CONTENT_LENGTH);
        // With retries, the gateway reads the body itself before it asks any upstream.
        let retries = config.delivery.as_ref().is_some_and(|delivery| delivery.retry.is_some());
        let expects_continue = headers.contains_key(header::EXPECT)
            && exchange.request.version != Version::HTTP_10
            && !upstream.is_grpc
            && !retries;
        // `TE` is a hop-by-hop header, but gRPC servers require `TE: trailers`.
        let takes_trailers =
            upstream.is_http2 && (exchange.request.grpc.is_some() || headers.get_one("te") == Some(b"trailers"));
        if let Some(call) = exchange.request.grpc {
            call.set_upstream_headers(&mut headers);
        }
        exchange.outcome.effects.edits.apply(&mut headers);
        scrub::request(&mut headers, header_rules::kept_headers(rules, route.access));
        exchange.request.trace.set_request_headers(exchange.request.id, span, &mut headers);
        header_rules::request(rules, exchange, route, &mut headers);
        headers.append_with(&CDN_LOOP, |value| {
            value.extend_from_slice(b"octelium-");
            value.extend_from_slice(route.uid.as_bytes());
        });
        if let Some(credential) = &credential {
            credential.set(&mut headers);
        }
        header_rules::set_host(rules, exchange, route, upstream, &mut headers);
        if !headers.contains_key(header::USER_AGENT) {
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
        let mut request = Request {
            method,
            host: String::new(),
            target,
            version: Version::HTTP_11,
            headers,
            body: std::mem::take(&mut exchange.request.body),
            wants_websocket: exchange.request.wants_websocket,
            interims: std::mem::take(&mut exchange.request.interims),
        };
        interims::choose(&mut request, exchange.request.version, header_rules::allows_early_hints(rules));
        let expectation = expects_continue.then(|| interims::hold_body(&mut request)).flatten();
        let sent = if let Some(delivery) = &config.delivery {
            let attempt = Attempt { route, config, routes, credential: credential.as_deref() };
            // Boxed: few requests need it, and the others shouldn't hold memory for it.
            Box::pin(self.send_with_retries(exchange, &attempt, delivery, request)).await?
        } else {
            exchange.request.timeline.begin(|| Operation::Attempt(upstream.clone()));
            let for_upgrade = for_upgrade(upstream, &request);
            let upstream = for_upgrade.as_deref().unwrap_or(upstream);
            let connector = self.dialer.connector(upstream, routes, &self.secrets)?;
            let sent = if upstream.is_http2 {
                let recording = record(exchange, &mut request, true);
                if let Some(body) = recording.as_ref().and_then(Recording::body) {
                    request.body = body;
                }
                let replay = || recording.as_ref()?.body();
                let sending = pin!(self.over_http2(connector.pool_key(), &connector, request, &replay));
                in_flight::or_revoked(exchange, sending).await?
            } else {
                request.body = trailers::strip(std::mem::take(&mut request.body));
                let sending = pin!(self.pool.send(connector.pool_key(), &connector, request));
                in_flight::or_revoked(exchange, sending).await?
            };
            exchange.request.timeline.end(ending(&sent));
            sent
        };
        let mut response = sent.map_err(|error| {
            if let SendError::Reset(reset) | SendError::RequestBody(BodyError::Reset(reset)) = error {
                grpc::note_reset(&mut exchange.request, reset);
            }
            Rejection::new(code(&error), error.to_string())
        })?;
        if let Some(expectation) = expectation.filter(|_| response.status.is_success()) {
            interims::release_body(&expectation, &mut response).await?;
        }
        if let Some(UpstreamAuth::ClientCredentials(client)) = config.auth.as_deref()
            && (response.status == StatusCode::UNAUTHORIZED || grpc::status::is_unauthenticated(&response.headers))
        {
            self.upstream_tokens.mark_rejected(client);
        }
        if response.status == StatusCode::LOOP_DETECTED
            && response.headers.get(respond::ERROR) == Some(Code::LoopDetected.text().as_bytes())
        {
            return Err(Rejection::new(Code::LoopDetected, "the upstream leads back to this Service"));
        }
        scrub::upstream_response(&mut response);
        cors::remove_upstream_headers(route, &mut response.headers);
        upstream_addresses::rewrite(exchange, route, config, &mut response.headers);
        Ok(response)
    }

    /// Sends one attempt to one destination, where there are several or retries.
    async fn send_once(
        &self,
        Destination { upstream, via }: Destination<'_>,
        routes: &Routes,
        request: Request,
        replay: &dyn Fn() -> Option<Body>,
    ) -> Result<Result<Response, SendError>, Rejection> {
        let for_upgrade = for_upgrade(upstream, &request);
        let upstream = for_upgrade.as_deref().unwrap_or(upstream);
        let mut connector = self.dialer.connector(upstream, routes, &self.secrets)?;
        connector.via = via.map(|serving| (&*self.tunnels, &*serving.listener));
        let key: &str = match via {
            Some(serving) => &[&serving.listener.key, " ", connector.pool_key()].concat(),
            None => connector.pool_key(),
        };
        if upstream.is_http2 {
            return Ok(self.over_http2(key, &connector, request, replay).await);
        }
        Ok(self.pool.send(key, &connector, request).await)
    }

    fn over_http2(
        &self,
        key: &str,
        connector: &Connector<'_>,
        mut request: Request,
        replay: &dyn Fn() -> Option<Body>,
    ) -> impl Future<Output = Result<Response, SendError>> {
        let upstream = connector.upstream;
        if upstream.is_grpc {
            request.interims = Interims::default();
        }
        let options =
            SendOptions { is_https: upstream.scheme == Scheme::Https, is_call: upstream.is_grpc, replay: Some(replay) };
        self.http2.forward(key, connector, request, options)
    }
}

/// Takes a streamed body out of a request. Only over HTTP/2 can an upstream say that it never began one, so only then is its
/// start kept.
fn record(exchange: &Exchange, request: &mut Request, is_http2: bool) -> Option<Recording> {
    let reservation = || is_http2.then(|| body::reserve_spare(Some(&exchange.request)));
    request.body.as_whole().is_none().then(|| Recording::new(std::mem::take(&mut request.body), reservation()))
}

/// What replaces an HTTP/2 upstream for a WebSocket: few servers offer those over HTTP/2 (RFC 8441).
fn for_upgrade(upstream: &Upstream, request: &Request) -> Option<Box<Upstream>> {
    (request.wants_websocket && upstream.is_http2).then(|| Box::new(upstream.over_http1()))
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

/// The path that the upstream was sent, after plugins and the configuration's rules.
pub(crate) fn upstream_path(exchange: &Exchange) -> Cow<'_, str> {
    let edited = exchange.outcome.effects.edits.target().and_then(|target| target.split('?').next());
    let path = edited.unwrap_or_else(|| exchange.request.escaped_path());
    let rules = exchange.outcome.config.as_ref().and_then(|config| config.path.as_ref());
    rules.and_then(|rules| path::rewrite(path, rules)).map_or(Cow::Borrowed(path), Cow::Owned)
}

fn target(exchange: &Exchange, route: &Route, config: &EffectiveConfig) -> String {
    let edited = exchange.outcome.effects.edits.target().map(|target| Target::from(target.to_owned()));
    let target = edited.as_ref().unwrap_or(&exchange.request.target);
    let rewritten = config.path.as_ref().and_then(|rules| path::rewrite(target.path(), rules));
    let query = target.query().map(|query| match exchange.request.has_readings && goes_by_query(route, config) {
        true => Cow::Owned(query.replace(';', "%3B")),
        false => Cow::Borrowed(query),
    });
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

/// How an attempt ended, for its span.
fn ending(sent: &Result<Response, SendError>) -> Ending {
    match sent {
        Ok(response) => Ending::Answered(response.status.as_u16()),
        Err(error) => Ending::Failed(code(error)),
    }
}

fn code(error: &SendError) -> Code {
    match error {
        SendError::Connect(error) if tunnel::is_disconnected(error) => Code::UpstreamDisconnected,
        SendError::Connect(_) => Code::UpstreamUnreachable,
        SendError::ConnectTimeout | SendError::HeadTimeout => Code::UpstreamTimeout,
        SendError::Closed | SendError::Reset(_) | SendError::Io(_) => Code::UpstreamClosed,
        SendError::Framing(_) => Code::UpstreamMalformed,
        SendError::RequestBody(error) => error.code_in_request(),
    }
}
