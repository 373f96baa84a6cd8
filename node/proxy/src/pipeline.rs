//! One request, one straight line: the only place that knows the order of the stages.

use std::{rc::Rc, sync::Arc};

use http::{HeaderValue, header};
use octelium_actors::{
    access,
    router::{Access, Route, Routes},
};
use octelium_http::{Body, Request, Response};
use octelium_http1::{Handler, MalformedRequest};
use tokio::time::{Instant, timeout_at};

use super::{
    BUILT_IN_TIMEOUT, Connection, Now, Proxy,
    access_log::capture,
    authorize, body, configure,
    context::RequestContext,
    cors,
    exchange::{self, Exchange, Outcome},
    forward, grpc,
    header_rules::{self, EvaluatedHeaders},
    plugins,
    respond::{self, Code, Rejection},
    response_guard::{self, ResponseGuard, ResponseSummary},
    strip_credentials,
    telemetry::timeline::Timeline,
    trace::Trace,
};

impl Handler for Connection {
    async fn handle(&self, request: Request) -> Response {
        let now = Now::read();
        // From here on there is a record, even if the caller goes away while we wait.
        let mut pending = ResponseGuard::new(&self.proxy.access_log, || self.exchange(request, &now));
        let routes = self.proxy.routes();
        let deadline = self.proxy.request_timeout.map(|timeout| Instant::now() + timeout);
        let deadline = deadline.into_iter().chain(grpc::begin(&mut pending.exchange().request, &routes)).min();
        let result = match (self.admit_request(pending.exchange()), deadline) {
            (Err(rejection), _) => Err(rejection),
            (Ok(()), None) => run(&self.proxy, pending.exchange(), &routes, now).await,
            // Boxed, so that the usual request doesn't hold the room of both.
            (Ok(()), Some(deadline)) => {
                Box::pin(timeout_at(deadline, run(&self.proxy, pending.exchange(), &routes, now)))
                    .await
                    .unwrap_or_else(|_| Err(respond::late()))
            }
        };
        let mut response = match result {
            Ok(response) => response,
            Err(rejection) => refuse(pending.exchange(), rejection),
        };
        let exchange = pending.exchange();
        // Drops the rest of the request's body, so that the engine knows that nobody reads it.
        exchange.request.body = Body::empty();
        // A cache must not store what header rules make for one caller: with one, they come after the plugins.
        let has_cache = exchange.outcome.effects.has_cache;
        if !has_cache {
            header_rules::response(exchange, &mut response.headers);
        }
        if !exchange.outcome.effects.steps.is_empty() {
            Box::pin(plugins::on_response(exchange, &mut response, deadline)).await;
        }
        if has_cache {
            plugins::cache::finish(&self.proxy, exchange, &mut response);
        }
        if self.proxy.access_log.is_on() {
            capture::response(exchange, &mut response);
        }
        // After the plugins, which read and store plain bodies.
        if let Some(compression) = exchange.outcome.compression() {
            compression.apply(exchange.outcome.coding, &mut response, || body::reserve(&exchange.request));
            exchange.outcome.known_tags.confirm(&mut response);
        }
        // The gateway's own responses are short. A client that reads one byte by byte only occupies the connection.
        let is_own = exchange.outcome.rejection.is_some() || exchange.request.route.is_none();
        let deadline = if is_own { Some(Instant::now() + BUILT_IN_TIMEOUT) } else { deadline };
        strip_credentials::from_response(&mut response.headers);
        respond::finish(&mut response, self.peer.is_tls);
        if let Some(route) = &exchange.request.route {
            cors::respond(exchange, route, &mut response.headers);
        }
        exchange.request.trace.set_response_headers(exchange.request.id, &mut response.headers);
        // The record is written when the guard is dropped, at the end of the body.
        match exchange.request.grpc {
            // Last, so that whatever answered or refused, the caller gets a status.
            Some(call) => grpc::respond(call, pending, response, deadline),
            None => response_guard::observe(pending, response, deadline),
        }
    }

    fn given_up(&self, request: Request) {
        // Its record is written as it is dropped.
        drop(ResponseGuard::new(&self.proxy.access_log, || self.exchange(request, &Now::read())));
    }

    fn refused(&self, malformed: &MalformedRequest, _head: &[u8]) {
        self.proxy.access_log.refused(self.proxy.next_id(), &self.peer, malformed);
    }

    fn stream_limit_reached(&self) {
        self.proxy.access_log.stream_limit_reached(&self.peer);
    }

    fn sending(&self, is_so: bool) {
        self.permit.set_sending(is_so);
    }
}

fn refuse(exchange: &mut Exchange, rejection: Rejection) -> Response {
    // The request may not have been charged, and a caller that doesn't read the refusal would keep its place.
    exchange.request.permit.take_if(|permit| permit.is_reserved());
    let needs_http2 = rejection.code == Code::Http2Needed;
    let mut response = respond::refuse(exchange, rejection);
    if needs_http2 {
        // A 426 must name the protocol (RFC 9110 §15.5.22).
        response.headers.insert(&header::UPGRADE, &HeaderValue::from_static("HTTP/2.0"));
    }
    response
}

/// Decides and forwards one request. A stage that isn't written out here is the file of its name.
async fn run(
    proxy: &Rc<Proxy>,
    exchange: &mut Exchange,
    routes: &Arc<Routes>,
    now: Now,
) -> Result<Response, Rejection> {
    // Before anything reads it: policy and upstream see one path.
    exchange.request.canonicalize()?;
    if exchange.request.peer.tunnel.is_none() && proxy.built_in.serves(exchange, routes) {
        exchange.charge()?;
        return proxy.built_in.answer(proxy, exchange, routes, now).await;
    }
    let route = routes.route(exchange.request.service_host()).ok_or_else(|| exchange.request.unknown_host())?;
    exchange.request.route = Some(route.clone());
    exchange.request.check_tunnel_host(route, routes)?;
    if route.is_disabled {
        return Err(Rejection::new(Code::ServiceDisabled, "spec.isDisabled"));
    }
    if let Some(reason) = &route.broken {
        return Err(Rejection::new(Code::ServiceInvalid, &**reason));
    }
    if forward::is_loop(&exchange.request.headers, route) {
        return Err(Rejection::new(Code::LoopDetected, "the Service's upstream leads back to it"));
    }
    // Preflights carry no credential, so they are answered before authentication.
    exchange.request.cors = cors::request_of(exchange, route, routes);
    if let Some(answer) = cors::preflight(exchange, route) {
        return answer;
    }
    // Before any rule: in mode GRPC they are about the method that the path names.
    grpc::check(&mut exchange.request, route)?;
    // Plugins that need no caller run before the token is verified, which costs more.
    if !route.pre_auth.is_empty()
        && let Some(response) = Box::pin(pre_auth(proxy, exchange, route, routes, now)).await?
    {
        return Ok(response);
    }
    // Credential or tunnel → Session, asked of the view on every request. Nobody after this sees the credential.
    authorize::identify(proxy, exchange, route.access, routes, &proxy.view_age, now)?;
    exchange.charge()?;
    // From here on the guard ends the request when its caller loses access.
    exchange.guard = Some(proxy.in_flight.enter(exchange, route));
    // Only now: an unauthenticated caller can't make us buffer.
    let reads = exchange.session().map_or(route.reads, |session| route.reads | session.reads);
    grpc::check_encoding(&exchange.request, route, reads)?;
    body::buffer(exchange, route, reads).await?;
    // The body may have taken a while.
    let now = if reads.now && exchange.request.buffered.is_some() { Now::read() } else { now };
    // Gates, then policies, then which configuration: all on the same request.
    let (decision, config, headers, selected) = if is_settled(route) {
        (access::ANONYMOUS, Ok(route.config.clone()), Ok(EvaluatedHeaders::default()), Ok(Vec::new()))
    } else {
        let context = RequestContext::new(&exchange.request, None);
        let session = exchange.session().map(AsRef::as_ref);
        let seen = octelium_actors::context_of(route, session, Some(&context), now.unix_nanos);
        let decision = authorize::decide(route, exchange.session(), &seen);
        let config =
            if decision.is_allowed { configure::choose(route, &seen, &proxy.generated_configs) } else { Ok(None) };
        let (headers, selected) = match &config {
            Ok(Some(config)) => {
                (header_rules::evaluate(config, &seen), plugins::select(&config.plugins, route, session, &seen))
            }
            _ => (Ok(EvaluatedHeaders::default()), Ok(Vec::new())),
        };
        (decision, config, headers, selected)
    };
    // The rest may take long, and others need the room.
    body::drop_map(exchange);
    authorize::enforce(exchange, decision)?;
    let config = config?;
    exchange.outcome.config = config.clone();
    if let Some(config) = config.as_ref().filter(|_| proxy.access_log.is_on()) {
        capture::request(exchange, config);
    }
    exchange.outcome.headers = headers?;
    if let Some(compression) = exchange.outcome.compression() {
        exchange.outcome.coding = compression.negotiate(&exchange.request.headers);
    }
    let exchange::Request { method, headers, .. } = &mut exchange.request;
    exchange.outcome.known_tags.decode(method, exchange.outcome.coding, headers);
    let selected = selected?;
    if let Some(config) = config.as_ref().filter(|_| !selected.is_empty())
        && let Some(response) =
            Box::pin(plugins::on_request(proxy, exchange, route, routes, &config.plugins, selected)).await?
    {
        return Ok(response);
    }
    if let Some(fixed) = config.as_ref().and_then(|config| config.direct.as_ref()) {
        return Ok(fixed.response());
    }
    // A call is open from here on: its response's head may come only with the last message.
    if exchange.request.grpc.is_some() {
        proxy.access_log.open_stream(exchange, &ResponseSummary::default());
    }
    // Path, headers, the upstream's credential, connection.
    let config = config.ok_or_else(|| Rejection::new(Code::UpstreamMissing, "no configuration applies"))?;
    let prepared = proxy.forwarder.prepare(exchange, route, &config, routes, reads.headers).await?;
    proxy.forwarder.deliver(exchange, route, routes, prepared).await
}

/// The plugins that run before the caller is known.
async fn pre_auth(
    proxy: &Rc<Proxy>,
    exchange: &mut Exchange,
    route: &Arc<Route>,
    routes: &Arc<Routes>,
    now: Now,
) -> Result<Option<Response>, Rejection> {
    // Plugins may wait. Until the User is known, the caller's address stands for it.
    exchange.charge()?;
    // A cache in this phase compares tags too. It works only where there is one configuration.
    let config = route.config.as_ref().filter(|_| route.rules.is_empty());
    if let Some(compression) = config.and_then(|config| config.compression.as_ref()) {
        let exchange::Request { method, headers, .. } = &mut exchange.request;
        exchange.outcome.known_tags.decode(method, compression.negotiate(headers), headers);
    }
    // Plugins don't see credentials. Authentication still needs the headers as received, so they are put back.
    let reads_headers = route.pre_auth.iter().any(octelium_plugins::Plugin::sees_headers);
    let received = reads_headers.then(|| exchange.request.headers.clone());
    if reads_headers {
        authorize::hide_credentials(&mut exchange.request.headers, proxy, routes);
    }
    let selected = {
        let context = RequestContext::new(&exchange.request, None);
        let seen = octelium_actors::context_of(route, None, Some(&context), now.unix_nanos);
        plugins::select(&route.pre_auth, route, None, &seen)
    };
    let response = plugins::on_request(proxy, exchange, route, routes, &route.pre_auth, selected?).await?;
    if let Some(received) = received {
        exchange.request.headers = received;
    }
    if response.is_some() {
        // For everybody: nobody was asked who he is.
        exchange.outcome.decision = Some(access::ANONYMOUS);
    }
    Ok(response)
}

/// Whether nothing has to be evaluated: nobody is asked for anything, and there is one configuration without expressions.
fn is_settled(route: &Route) -> bool {
    let headers = route.config.as_ref().and_then(|config| config.headers.as_ref());
    if route.config.as_ref().is_some_and(|config| !config.plugins.is_empty()) {
        return false;
    }
    route.access == Access::Anonymous && route.rules.is_empty() && headers.is_none_or(|rules| !rules.has_evals)
}

impl Connection {
    /// The exchange that a request begins.
    #[inline]
    pub fn exchange(&self, mut request: Request, now: &Now) -> Exchange {
        let options = self.proxy.access_log.options();
        let declared_bytes = request.body.length();
        let port = exchange::port(&request.headers, &request.host);
        // Rules may read the header too, and must find the Service in it that is really asked.
        if let Some(tunnel) = &self.peer.tunnel {
            request.headers.remove(header::HOST);
            request.headers.try_append(&header::HOST, tunnel.host.as_bytes());
        }
        Exchange {
            request: exchange::Request {
                id: self.proxy.next_id(),
                trace: Trace::of(&request.headers, self.trusted_proxy.is_some(), &self.proxy.random)
                    .sampled_by(options.sampler),
                timeline: Timeline::new(&options, &mut request.body),
                started: now.time,
                peer: self.peer_of(&request.headers),
                port,
                host: request.host,
                method: request.method,
                decoded_path: None,
                target: request.target.into(),
                has_readings: false,
                version: request.version,
                error_format: respond::ErrorFormat::of(&request.headers),
                headers: request.headers,
                has_headers: true,
                declared_bytes,
                body: request.body,
                wants_websocket: request.wants_websocket,
                interims: request.interims,
                buffered: None,
                reservation: None,
                body_map: None,
                cors: None,
                grpc: None,
                route: None,
                upstream_session: None,
                permit: None,
                user: None,
            },
            caller: None,
            outcome: Outcome { received_bytes: declared_bytes.unwrap_or_default(), ..Outcome::default() },
            epoch: self.proxy.in_flight.epoch(),
            guard: None,
        }
    }
}
