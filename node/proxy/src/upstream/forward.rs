//! Sends an allowed request to its upstream: [`Forwarder::prepare`] makes it, [`Forwarder::deliver`] sends it.

mod addresses;
mod affinity;
mod balance;
pub mod buffers;
mod call;
pub(crate) mod check;
mod client_certificate;
pub mod connect;
mod destinations;
pub mod egress;
mod empty_body;
pub mod endpoints;
pub(crate) mod health;
mod interims;
pub mod kubernetes;
mod prepare;
pub mod probes;
pub(crate) mod recording;
pub mod resolver;
pub mod retry;
pub mod tcp;
pub mod tls;
mod trailers;
pub mod tunnel;
mod upstream_auth;

use std::{borrow::Cow, pin::pin, rc::Rc, sync::Arc, time::Duration};

use http::{HeaderName, StatusCode};
use octelium_actors::{
    router::{Route, Routes, Scheme, Upstream, UpstreamAuth},
    sessions::Sessions,
};
use octelium_http::{Body, BodyError, Headers, Interims, Request, Response};
use octelium_http1::{Pool, SendError};
use octelium_http2::SendOptions;
use octelium_plugins::path;

pub use self::prepare::Prepared;
use self::{
    balance::Attempt,
    connect::{Connector, Dialer},
    destinations::Destination,
    endpoints::Endpoints,
    kubernetes::KubernetesServices,
    recording::Recording,
    tunnel::Tunnels,
};
use super::{
    identity_token::IdentityTokens, scrub, secrets::Secrets, tokens::UpstreamTokens, url_map, user_token::UserTokens,
};
use crate::{
    decision::in_flight,
    exchange::Exchange,
    grpc,
    inbound::{body, cors},
    observe::{
        access_log::AccessLog,
        symptoms::upstream::Sent,
        telemetry::timeline::{Ending, Operation},
    },
    respond::{self, Code, Rejection},
};

/// `CDN-Loop` lists the gateways that a request went through (RFC 8586). `Via` isn't used: nginx and others don't
/// compress responses to whoever sends it.
const CDN_LOOP: HeaderName = HeaderName::from_static("cdn-loop");

/// Whether this Service has forwarded the request before. Such a request would be forwarded forever.
pub fn is_loop(headers: &Headers, route: &Route) -> bool {
    if !headers.contains_key("cdn-loop") {
        return false;
    }
    let is_ours = |name: &[u8]| name.trim_ascii().strip_prefix(b"octelium-") == Some(route.uid.as_bytes());
    let passes = headers.get_all("cdn-loop").flat_map(|line| line.split(|byte| *byte == b','));
    // A route has several backends, and one of them may pass a request on to another.
    passes.filter(|name| is_ours(name)).nth(usize::from(route.is_transparent)).is_some()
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
    /// Tokens that tell upstreams who calls.
    pub identity_tokens: IdentityTokens,
    /// Tokens of OAuth2 servers for upstreams.
    pub upstream_tokens: UpstreamTokens,
    /// People's own tokens for upstreams.
    pub user_tokens: UserTokens,
    /// The load of upstreams, where requests are balanced.
    pub endpoints: Endpoints,
    /// The calls that all nodes have at the endpoints of models.
    pub loads: Arc<octelium_actors::loads::Loads>,
    /// The pods of Kubernetes Services.
    pub kubernetes: Arc<KubernetesServices>,
    /// The node's time limit for one attempt to connect.
    pub connect_timeout: Duration,
    /// The worker's log. Its records and spans show some of the request's headers.
    pub access_log: AccessLog,
}

impl Forwarder {
    /// Sends a request to an endpoint of its configuration, with retries. The response's body still streams.
    ///
    /// # Errors
    /// If there is no response.
    pub fn deliver(
        &self,
        exchange: &mut Exchange,
        route: &Route,
        routes: &Routes,
        prepared: Prepared<'_>,
    ) -> impl Future<Output = Result<Response, Rejection>> {
        // Outside of the future, which would otherwise hold the request twice and copy it.
        let Prepared { mut request, config, upstream, credential, expectation } = prepared;
        // The attempts of models and tools have diagnoses of their own.
        let is_watched = self.access_log.is_on() && route.llm.is_none() && route.mcp.is_none();
        let watched = is_watched.then(|| Sent::of(&request.headers, upstream));
        async move {
            let sent = if let Some(delivery) = &config.delivery {
                let attempt = Attempt { route, config, routes, credential: credential.as_deref() };
                // Boxed: few requests need it, and the others shouldn't hold memory for it.
                let sent = Box::pin(self.send_with_retries(exchange, &attempt, delivery, request)).await;
                sent.inspect_err(|_| exchange.outcome.is_cut = true)?
            } else {
                exchange.request.timeline.begin(|| Operation::Attempt(upstream.clone()));
                let for_upgrade = for_upgrade(upstream, &request);
                let upstream = for_upgrade.as_deref().unwrap_or(upstream);
                let mut connector = self.dialer.connector(upstream, routes, &self.secrets)?;
                connector.address(&mut request);
                let sent = if upstream.is_http2 {
                    let recording = record(exchange, &mut request, true);
                    if let Some(body) = recording.as_ref().and_then(Recording::body) {
                        request.body = body;
                    }
                    let replay = || recording.as_ref()?.body();
                    let sending = pin!(self.over_http2(connector.pool_key(), &connector, request, &replay));
                    in_flight::or_revoked(exchange, sending).await.inspect_err(|_| exchange.outcome.is_cut = true)?
                } else {
                    request.body = trailers::strip(std::mem::take(&mut request.body));
                    let sending = pin!(self.pool.send(connector.pool_key(), &connector, request));
                    in_flight::or_revoked(exchange, sending).await.inspect_err(|_| exchange.outcome.is_cut = true)?
                };
                exchange.request.timeline.end(ending(&sent));
                sent
            };
            let mut response = sent.map_err(|error| {
                if let SendError::Reset(reset) | SendError::RequestBody(BodyError::Reset(reset)) = error {
                    grpc::note_reset(&mut exchange.request, reset);
                }
                exchange.outcome.is_connect_timeout = matches!(error, SendError::ConnectTimeout(_));
                exchange.outcome.symptom = watched.and_then(|sent| sent.failure(&error)).map(Box::new);
                Rejection::new(code(&error), error.to_string())
            })?;
            if let Some(expectation) = expectation.filter(|_| response.status.is_success()) {
                interims::release_body(&expectation, &mut response).await?;
            }
            if let Some(client) = config.auth.as_deref().and_then(UpstreamAuth::client)
                && refuses_credential(&response)
            {
                self.upstream_tokens.mark_rejected(client);
            }
            if response.status == StatusCode::LOOP_DETECTED
                && response.headers.get(respond::ERROR) == Some(Code::LoopDetected.text().as_bytes())
            {
                return Err(Rejection::new(Code::LoopDetected, "the upstream leads back to this Service"));
            }
            if response.status == StatusCode::PROXY_AUTHENTICATION_REQUIRED && self.dialer.proxy_to(upstream).is_some()
            {
                let cause = "the proxy answered 407: put a valid user and password into forwardProxy";
                return Err(Rejection::new(Code::UpstreamUnreachable, cause));
            }
            exchange.outcome.asks_for_caller = exchange.request.protocol.asks_for_caller(&response.headers);
            if self.access_log.is_on() {
                let secret = credential.as_ref().and_then(|credential| credential.sent());
                exchange.outcome.upstream_id =
                    exchange.request.trace.upstream_id(exchange.request.id, &response.headers, secret);
            }
            scrub::upstream_response(&mut response);
            cors::remove_upstream_headers(route, &mut response.headers);
            url_map::response::translate(exchange, route, config, &mut response);
            if let Some(sent) = watched.filter(|sent| sent.is_suspect(&response)) {
                exchange.outcome.symptom = sent.response(&exchange.request, config, routes, &response).map(Box::new);
            }
            Ok(response)
        }
    }

    /// Sends one attempt to one destination, where there are several or retries.
    async fn send_once(
        &self,
        Destination { upstream, via, pod, .. }: Destination<'_>,
        routes: &Routes,
        mut request: Request,
        replay: &dyn Fn() -> Option<Body>,
    ) -> Result<Result<Response, SendError>, Rejection> {
        let for_upgrade = for_upgrade(upstream, &request);
        let upstream = for_upgrade.as_deref().unwrap_or(upstream);
        let mut connector = self.dialer.connector(upstream, routes, &self.secrets)?;
        connector.via = via.map(|serving| (&*self.tunnels, &*serving.listener));
        connector.pod = pod.map(|pod| pod.address);
        connector.address(&mut request);
        let key: &str = match (via, pod) {
            (Some(serving), _) => &[&serving.listener.key, " ", connector.pool_key()].concat(),
            (None, Some(pod)) => &[&pod.key, " ", connector.pool_key()].concat(),
            (None, None) => connector.pool_key(),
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

fn refuses_credential(response: &Response) -> bool {
    response.status == StatusCode::UNAUTHORIZED
        || grpc::status::is_unauthenticated(&response.headers)
        || is_aws_error(response, &["ExpiredTokenException", "UnrecognizedClientException"])
}

/// Whether an API of AWS has refused a request with one of these errors, which its status doesn't tell apart.
pub(crate) fn is_aws_error(response: &Response, names: &[&str]) -> bool {
    let is_named = |error: &[u8]| names.iter().any(|name| error.starts_with(name.as_bytes()));
    response.status.is_client_error() && response.headers.get("x-amzn-errortype").is_some_and(is_named)
}

/// Takes a streamed body out of a request. Only over HTTP/2 can an upstream say that it never began one, so only then is its
/// start kept.
fn record(exchange: &Exchange, request: &mut Request, is_http2: bool) -> Option<Recording> {
    let reservation = || is_http2.then(|| body::reserve_spare(Some(&exchange.request)));
    request.body.replay().is_none().then(|| Recording::new(std::mem::take(&mut request.body), reservation()))
}

/// What replaces an HTTP/2 upstream for a WebSocket: few servers offer those over HTTP/2 (RFC 8441).
fn for_upgrade(upstream: &Upstream, request: &Request) -> Option<Box<Upstream>> {
    (request.wants_upgrade && upstream.is_http2).then(|| Box::new(upstream.over_http1()))
}

/// The path that the upstream was sent, after plugins and the configuration's rules.
pub(crate) fn upstream_path(exchange: &Exchange) -> Cow<'_, str> {
    if let Some(path) = exchange.request.protocol.fixed_path() {
        return Cow::Borrowed(path);
    }
    let edited = exchange.outcome.effects.edits.target().and_then(|target| target.split('?').next());
    let path = edited.unwrap_or_else(|| exchange.request.escaped_path());
    let rules = exchange.outcome.config.as_ref().and_then(|config| config.path.as_ref());
    rules.and_then(|rules| path::rewrite(path, rules)).map_or(Cow::Borrowed(path), Cow::Owned)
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
        SendError::Connect(error) if kubernetes::is_not_ready(error) => Code::UpstreamNotReady,
        SendError::Connect(_) => Code::UpstreamUnreachable,
        SendError::ConnectTimeout(_) | SendError::HeadTimeout(_) => Code::UpstreamTimeout,
        SendError::Closed | SendError::Reset(_) | SendError::Io(_) => Code::UpstreamClosed,
        SendError::Framing(_) => Code::UpstreamMalformed,
        SendError::RequestBody(error) => error.code_in_request(),
    }
}
