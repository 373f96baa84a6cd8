//! One request, one straight line: the only place that knows the order of the stages. [`run`] has those of the request, and
//! [`complete`] those of the response. For a prompt, the line goes on in `llm/stages.rs`.
//!
//! Whatever can change a decision, or refuse a request for what it is, belongs in [`arrive`], [`admit`] or [`judge`]. Every
//! [`Entrance`] takes these, so `why` and the tests of policies agree with real requests.

mod decide;

use std::{
    ops::ControlFlow::{self, Break, Continue},
    pin::pin,
    rc::Rc,
    sync::Arc,
};

use http::{HeaderValue, StatusCode, header};
use octelium_actors::router::{Access, EffectiveConfig, Route, Routes, direct::Direct};
use octelium_api::user::Approval;
use octelium_http::{Body, Headers, Request, Response, memory::Pressure};
use octelium_http1::{Handler, MalformedRequest};
use octelium_plugins::{Plugin, Selected};
use tokio::time::Instant;

pub(crate) use self::decide::{Decided, decide};
use self::decide::{assume_allowed, enforce, enforce_approved};
use super::{
    Connection, Now, Proxy, RouteContext,
    decision::{
        anonymous,
        approval::{self, Progress},
        authorize,
        destination::Transfer,
        in_flight, marks,
        newer_routes::{self, Next},
        openapi,
    },
    entrance::{Entrance, Means, Rehearsal},
    exchange::{self, Exchange, Peer},
    identity::{browser, certificate, oauth, query_key, strip_credentials},
    inbound::{
        body, compress, cors,
        deadline::{self, Deadline},
        egress, git, routed, shed,
    },
    metering,
    observe::{access_log::capture, symptoms},
    playground, plugins, protocol,
    respond::{self, Code, Rejection},
    response_guard::{self, ResponseGuard},
    upstream::{error_pages, forward, response_edits},
};

/// The stage that asks the leader for the caller's marks.
const NEWEST_MARKS: &str = "the look-up of the newest marks";

impl Handler for Connection {
    // The future of an `async fn` would hold the request twice, and copy it.
    #[inline]
    fn handle(&self, request: Request) -> impl Future<Output = Response> {
        let now = Now::read();
        // From here on there is a record, even if the caller goes away while we wait.
        let pending = ResponseGuard::new(&self.proxy.access_log, || self.exchange(request, &now));
        self.answer(pending, now)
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

impl Connection {
    async fn answer(&self, mut pending: ResponseGuard, now: Now) -> Response {
        let routes = self.proxy.routes();
        let entrance = Entrance::Connection(&self.proxy);
        let (found, of_caller) = match arrive(entrance, &mut pending.exchange().request, &self.peer, &routes, now) {
            Continue(Arrival { found, deadline }) => (found, deadline),
            Break(response) => {
                pending.exchange().outcome.is_unrecorded = true;
                return response;
            }
        };
        let deadline = Deadline::new(self.proxy.request_timeout, of_caller);
        let result = match self.admit_request(pending.exchange()).and(found) {
            Err(rejection) => Err(rejection),
            Ok(found) => {
                deadline.watch(pin!(run(&self.proxy, pending.exchange(), &routes, found, now, &deadline))).await
            }
        };
        let routes = pending.exchange().outcome.newer_routes.take().unwrap_or(routes);
        let mut response = match result {
            Ok(response) => response,
            Err(rejection) => refuse(&self.proxy, pending.exchange(), &routes, rejection),
        };
        let recipient = Recipient::Downstream(&self.peer);
        let deadline = complete(&self.proxy, pending.exchange(), &routes, recipient, &mut response, &deadline).await;
        // Last, so that whatever answered or refused, the caller gets it in its protocol. The record is written when the
        // guard is dropped, at the end of the body.
        protocol::respond(pending, response, deadline)
    }
}

/// Takes the request of a tool through the same stages, with a record of its own. A refusal is returned, not rendered.
pub(crate) async fn of_tool(
    proxy: &Rc<Proxy>,
    routes: &Arc<Routes>,
    exchange: Exchange,
) -> (Result<Response, Rejection>, Option<Box<Approval>>) {
    let mut pending = ResponseGuard::new(&proxy.access_log, || exchange);
    let (deadline, exchange) = (Deadline::new(proxy.request_timeout, None), pending.exchange());
    let result = deadline.watch(pin!(run(proxy, exchange, routes, None, Now::read(), &deadline))).await;
    let is_refused = result.is_err();
    let mut response = result.unwrap_or_else(|rejection| respond::refuse(exchange, rejection));
    let refusal = exchange.outcome.rejection.clone().filter(|_| is_refused);
    let deadline = complete(proxy, exchange, routes, Recipient::Gateway, &mut response, &deadline).await;
    approval::finish(exchange);
    let approval = exchange.outcome.approval.clone();
    if refusal.is_some() {
        response.body = Body::empty();
    }
    let response = response_guard::observe(pending, response, deadline);
    (refusal.map_or(Ok(response), Err), approval)
}

/// Takes a request that the portal sends for a person through the same stages, with a record of its own.
pub(crate) async fn of_portal(
    proxy: &Rc<Proxy>,
    routes: &Arc<Routes>,
    exchange: Exchange,
) -> (Response, playground::Ending) {
    let mut pending = ResponseGuard::new(&proxy.access_log, || exchange);
    let (deadline, exchange) = (Deadline::new(proxy.request_timeout, None), pending.exchange());
    let result = deadline.watch(pin!(run(proxy, exchange, routes, None, Now::read(), &deadline))).await;
    let mut response = result.unwrap_or_else(|rejection| refuse(proxy, exchange, routes, rejection));
    let deadline = complete(proxy, exchange, routes, Recipient::Gateway, &mut response, &deadline).await;
    let ending = playground::Ending {
        id: exchange.request.id,
        protocol: exchange.request.protocol.clone(),
        config: exchange.outcome.config.clone(),
        rejection: exchange.outcome.rejection.clone(),
    };
    (protocol::respond(pending, response, deadline), ending)
}

/// Takes a request that is never sent as far as it gets without an effect. Returns the gateway's own response, if it gives one
/// before any rule is asked.
pub(crate) async fn rehearse(
    rehearsal: &Rehearsal<'_>,
    exchange: &mut Exchange,
) -> Result<Option<Response>, Rejection> {
    let entrance = Entrance::Rehearsal(rehearsal);
    let routes = &rehearsal.question.routes;
    let now = Now::at(exchange.request.started);
    let peer = exchange.request.peer.clone();
    let found = match arrive(entrance, &mut exchange.request, &peer, routes, now) {
        Continue(arrival) => arrival.found?,
        Break(response) => return Ok(Some(response)),
    };
    let route = match admit(entrance, exchange, routes, found, now).await? {
        Continue(route) => route,
        Break(response) => return Ok(Some(response)),
    };
    judge(entrance, route, routes, exchange, now, None).await?;

    // What `serve` would refuse, unless a plugin changes or answers it.
    let config = exchange.outcome.config.clone().filter(|config| config.direct.is_none());
    if let Some(config) = &config {
        check_destination(rehearsal.means, route, routes, exchange, config)?;
    }
    protocol::foresee(exchange, route, routes, config.as_deref()).map(|()| None)
}

/// Reads and decides a request again, now that it asks a fallback. No plugin runs again, so `has_passed_plugins` tells whether
/// those that have run are enough. Returns whether it may be sent.
pub(crate) async fn admit_fallback(
    cx: RouteContext<'_>,
    exchange: &mut Exchange,
    has_passed_plugins: impl FnOnce(&Exchange) -> bool,
) -> Result<bool, Rejection> {
    let entrance = Entrance::of(cx.proxy, &exchange.request);
    judge(entrance, cx.route, cx.routes, exchange, Now::read(), None).await?;
    // Nobody is asked to approve a fallback.
    if exchange.request.approvals.is_some() || !has_passed_plugins(exchange) {
        return Ok(false);
    }
    marks::commit(cx.proxy, exchange).await?;
    Ok(true)
}

/// Who reads a response.
#[derive(Clone, Copy)]
enum Recipient<'a> {
    /// The other end of a connection.
    Downstream(&'a Peer),
    /// The gateway itself, for a tool or the portal.
    Gateway,
}

/// Takes a response or refusal through its stages, whatever its entrance. Returns the deadline of its body.
#[inline]
async fn complete(
    proxy: &Proxy,
    exchange: &mut Exchange,
    routes: &Routes,
    recipient: Recipient<'_>,
    response: &mut Response,
    deadline: &Deadline,
) -> Option<Instant> {
    // Before header rules and plugins, which have the last word.
    if let Recipient::Downstream(_) = recipient {
        shed_download(proxy, exchange, routes, response);
        if git::is_refused_push(exchange) {
            Box::pin(git::report_refusal(exchange, response)).await;
        }
        if error_pages::may_replace(exchange, response) {
            Box::pin(error_pages::replace(proxy, exchange, routes, response)).await;
        }
        routed::set_hsts(&exchange.request, routes, &mut response.headers);
    }

    let deadline = end_request(exchange, deadline);
    protocol::adapt(exchange, response);
    plugins::on_response(proxy, exchange, response, deadline).await;
    // After the plugins, which may refuse the response, and after the cache, which must not store one caller's balance.
    metering::respond(exchange, response);
    // After the cache, which needs the upstream's validators.
    response_edits::replace(exchange, response);

    // After the plugins, so that records have what the caller reads.
    if proxy.access_log.is_on() {
        capture::response(exchange, response);
    }
    if let Some(recording) = protocol::recording(exchange, response) {
        recording.await;
    }
    // After all that reads the standard format.
    if let Some(conversion) = protocol::conversion(exchange, response, deadline) {
        conversion.await;
    }

    let Recipient::Downstream(peer) = recipient else { return deadline };
    // After plugins and records, which read and store plain bodies.
    compress::response(exchange, response);
    let deadline = deadline::of_body(exchange, response, deadline);

    strip_credentials::from_response(&mut response.headers);
    // A Gateway's hosts are its routes' own, and these say whether they have `Server` and HSTS.
    if peer.local_port.is_none() {
        respond::finish(response, peer.is_tls);
    }
    if let Some(route) = &exchange.request.route {
        cors::respond(exchange, route, &mut response.headers);
    }
    // After all that could see, store or remove them.
    set_own_cookies(exchange, &mut response.headers);
    exchange.request.trace.set_response_headers(exchange.request.id, &mut response.headers);
    deadline
}

/// Replaces a large download by a refusal while memory is short.
#[inline]
fn shed_download(proxy: &Proxy, exchange: &mut Exchange, routes: &Routes, response: &mut Response) {
    if Pressure::RefuseLarge.is_reached()
        && let Some(rejection) = shed::download(&exchange.request, response)
    {
        *response = refuse(proxy, exchange, routes, rejection);
    }
}

/// Drops the rest of the request's body, so that the engine knows that nobody reads it. Returns the final deadline.
#[inline]
fn end_request(exchange: &mut Exchange, deadline: &Deadline) -> Option<Instant> {
    let (deadline, time_limit) = deadline.get();
    exchange.outcome.time_limit = time_limit;
    exchange.request.body = Body::empty();
    deadline
}

/// Sets the cookies of the log-in and of session persistence, or the headers that stand in for them.
#[inline]
fn set_own_cookies(exchange: &mut Exchange, headers: &mut Headers) {
    if let Some(login) = &exchange.outcome.login {
        login.set_headers(&exchange.request, headers);
    }
    if let Some(persistence) = exchange.outcome.persistence.take() {
        persistence.set_headers(headers);
    }
}

fn refuse(proxy: &Proxy, exchange: &mut Exchange, routes: &Routes, mut rejection: Rejection) -> Response {
    // A server of error pages is told the query, also of a request that was refused before it was admitted.
    query_key::take(&mut exchange.request, &|key| proxy.token_verifier.is_ours(key, routes));
    if proxy.access_log.is_on() {
        symptoms::note_refusal(exchange, rejection.code);
    }
    protocol::before_refusal(&mut exchange.request, routes, &mut rejection);
    // The request may not have been charged, and a caller that doesn't read the refusal would keep its place.
    exchange.request.permit.take_if(|permit| permit.is_reserved());
    let upgrade = match rejection.code {
        Code::Http2Needed => Some("HTTP/2.0"),
        Code::WebSocketUnsupported => Some("HTTP/1.1"),
        _ => None,
    };
    let help = respond::help(proxy, &exchange.request, routes, rejection.code);
    let mut response = respond::refuse_with_help(exchange, rejection, help.as_deref());
    if routes.offers_login {
        browser::adapt_refusal(proxy, exchange, routes, &mut response);
        oauth::adapt_refusal(proxy, &exchange.request, &mut response);
    }
    if let Some(protocol) = upgrade {
        // A 426 must name the protocol (RFC 9110 §15.5.22).
        response.headers.insert(&header::UPGRADE, &HeaderValue::from_static(protocol));
    }
    response
}

/// Decides and forwards one request. A stage that isn't written out here is the file of its name. `found` is its Service,
/// if a Gateway's routes have chosen that.
async fn run(
    proxy: &Rc<Proxy>,
    exchange: &mut Exchange,
    routes: &Arc<Routes>,
    found: Option<&Arc<Route>>,
    now: Now,
    deadline: &Deadline,
) -> Result<Response, Rejection> {
    let route = match admit(Entrance::of(proxy, &exchange.request), exchange, routes, found, now).await? {
        Continue(route) => route,
        Break(response) => return Ok(response),
    };
    // Before any stage combines the caller's rights with the Service's settings.
    let newer = match newer_routes::are_needed(exchange) {
        true => Some(Box::pin(newer_routes::load(proxy, exchange)).await?),
        false => None,
    };
    if let Some(routes) = &newer
        && let Next::AdmitAgain { found } = newer_routes::adopt(exchange, route, routes)?
    {
        return Box::pin(run(proxy, exchange, routes, found, Now::read(), deadline)).await;
    }
    exchange.outcome.head = None;

    let cx = RouteContext { proxy, route, routes: newer.as_ref().unwrap_or(routes) };
    if exchange.request.wants_upgrade
        && let Some(response) = protocol::upgrade_early(cx, exchange)?
    {
        return Ok(response);
    }
    run_admitted(cx, exchange, now, deadline).await
}

/// Goes on with a request that was upgraded early, once its first message has come.
pub(crate) async fn after_upgrade(cx: RouteContext<'_>, exchange: &mut Exchange) -> Result<Response, Rejection> {
    let deadline = Deadline::new(cx.proxy.request_timeout, None);
    deadline.watch(pin!(run_admitted(cx, exchange, Now::read(), &deadline))).await
}

/// The stages after the caller is known.
#[inline]
async fn run_admitted(
    cx: RouteContext<'_>,
    exchange: &mut Exchange,
    now: Now,
    deadline: &Deadline,
) -> Result<Response, Rejection> {
    if Pressure::RefuseLarge.is_reached() {
        shed::request(&mut exchange.request)?;
    }
    let selected =
        judge(Entrance::of(cx.proxy, &exchange.request), cx.route, cx.routes, exchange, now, Some(deadline)).await?;
    let config = exchange.outcome.config.clone().expect("`enforce` refuses a request without a configuration");
    if exchange.request.approvals.is_some() {
        return Box::pin(serve_if_approved(cx, exchange, &config, selected)).await;
    }
    // Before plugins, since a cache or a script may answer.
    if exchange.outcome.marks.is_some() {
        Box::pin(marks::commit(cx.proxy, exchange)).await?;
    }
    serve(cx, exchange, &config, (&config.plugins, selected)).await
}

/// Reads a request whose caller is known, decides it, and checks what is allowed. Returns the plugins that it passes.
/// `deadline` gets the time limit of its configuration.
async fn judge(
    entrance: Entrance<'_>,
    route: &Arc<Route>,
    routes: &Arc<Routes>,
    exchange: &mut Exchange,
    now: Now,
    deadline: Option<&Deadline>,
) -> Result<Vec<Selected>, Rejection> {
    // Only now: an unauthenticated caller can't make us buffer.
    let reads = in_flight::reads(exchange.session(), route);
    // For the Service's own expressions, by which a protocol may choose its configuration as it reads.
    if reads.marks
        && let Some(proxy) = entrance.for_effect(NEWEST_MARKS)
    {
        Box::pin(marks::catch_up(proxy, exchange)).await?;
    }
    protocol::read(entrance, route, routes, exchange, reads).await?;
    // After the body, which may hold what the caller has read since it sent the head.
    if reads.marks
        && exchange.request.buffered.is_some()
        && let Some(proxy) = entrance.for_effect(NEWEST_MARKS)
    {
        Box::pin(marks::catch_up(proxy, exchange)).await?;
    }
    if reads.mark_rules
        && let Some(proxy) = entrance.for_effect(NEWEST_MARKS)
    {
        Box::pin(marks::prepare(proxy, exchange, route)).await?;
    }

    let selected = match entrance {
        Entrance::Connection(proxy) | Entrance::Tool(proxy) | Entrance::Portal(proxy) => {
            // The body may have taken a while.
            let now = if reads.now && exchange.request.buffered.is_some() { Now::read() } else { now };
            enforce(RouteContext { proxy, route, routes }, exchange, reads, now)?
        }
        Entrance::Rehearsal(rehearsal) => assume_allowed(rehearsal, exchange, route)?,
    };

    // A rehearsal may not know its configuration.
    if let Some(config) = &exchange.outcome.config {
        if let (Some(limit), Some(deadline)) = (config.total_timeout, deadline) {
            deadline.replace(limit, exchange.request.started)?;
        }
        if config.body_bytes_max > 0 {
            body::limit(&mut exchange.request, config.body_bytes_max)?;
        }
    }
    if reads.git_fetch || !route.egress.is_empty() {
        Box::pin(git::check_fetch(exchange, route)).await?;
    }
    // Before anybody is asked to approve it.
    if let Some(api) = &route.openapi {
        Box::pin(openapi::validate(entrance, exchange, route, api)).await?;
    }
    Ok(selected)
}

/// Guards, asks, reserves, consumes and sends. So nobody is asked about what guards refuse, and no limit wastes an approval.
async fn serve_if_approved(
    cx: RouteContext<'_>,
    exchange: &mut Exchange,
    config: &Arc<EffectiveConfig>,
    mut selected: Vec<Selected>,
) -> Result<Response, Rejection> {
    let (config, selected) = match approval::find(cx.proxy, exchange, cx.route).await? {
        Progress::New(wanted) => {
            // Other plugins may count it, answer it or act on it.
            selected.retain(|one| one.only_validates(&config.plugins));
            Box::pin(plugins::on_request(cx, exchange, (&config.plugins, &[]), selected)).await?;
            let guarded = protocol::review(cx, exchange, config).await?;
            return Err(approval::ask(cx.proxy, exchange, *wanted, guarded).await);
        }
        Progress::Approved => enforce_approved(cx, exchange, config).await?,
        Progress::Probe => return Ok(git::probe_response()),
        Progress::Deferred => (config.clone(), selected),
    };
    marks::commit(cx.proxy, exchange).await?;
    let response = serve(cx, exchange, &config, (&config.plugins, selected)).await?;
    // What sends a request has consumed already. This is for the answers of plugins, caches and the gateway itself.
    if response.status.as_u16() < 400 {
        approval::consume(exchange).await?;
    }
    Ok(response)
}

/// What is known of a request before anything can refuse it.
struct Arrival<'r> {
    /// Its Service, if a Gateway's routes choose that.
    found: Result<Option<&'r Arc<Route>>, Rejection>,
    /// The deadline that its caller has set.
    deadline: Option<Instant>,
}

/// Recognizes a request at its port, or answers a load balancer's check there. `connection` is its peer, even if that is a proxy.
#[inline(always)]
fn arrive<'r>(
    entrance: Entrance<'_>,
    request: &mut exchange::Request,
    connection: &Rc<Peer>,
    routes: &'r Routes,
    now: Now,
) -> ControlFlow<Response, Arrival<'r>> {
    if connection.local_port.is_some() && routed::is_health_check(request, routes) {
        return Break(Response::new(StatusCode::OK));
    }
    // At a Gateway's port the path chooses the Service, whose mode tells the protocol.
    let found = connection.local_port.map(|_| {
        let pods = entrance.proxy().map(|proxy| &*proxy.forwarder.kubernetes);
        let random = || entrance.proxy().map_or(0, |proxy| proxy.random.next());
        let route = routed::find(request, routes, entrance.means().verifier, pods, random)?;
        // Before anything of the route answers, also a preflight or a plugin.
        let admitted = certificate::route::admit(request, connection, now.unix);
        match entrance {
            Entrance::Connection(_) | Entrance::Tool(_) | Entrance::Portal(_) => admitted?,
            Entrance::Rehearsal(rehearsal) => rehearsal.enter_routed(route, admitted)?,
        }
        Ok(route)
    });
    Continue(Arrival { found: found.transpose(), deadline: protocol::begin(request, routes) })
}

/// Finds the Service and the caller, or answers what needs neither a caller nor a decision.
async fn admit<'r>(
    entrance: Entrance<'r>,
    exchange: &mut Exchange,
    routes: &'r Arc<Routes>,
    found: Option<&'r Arc<Route>>,
    now: Now,
) -> Result<ControlFlow<Response, &'r Arc<Route>>, Rejection> {
    exchange.request.routes_index = routes.index;
    let verifier = entrance.means().verifier;
    let route = match found {
        Some(route) => anonymous::enter(&mut exchange.request, route, routes, verifier),
        None => {
            // Before anything reads it: policy and upstream see one path.
            exchange.request.canonicalize()?;
            let route = match entrance {
                Entrance::Connection(proxy) | Entrance::Tool(proxy) | Entrance::Portal(proxy) => {
                    if exchange.request.peer.fixed_host().is_none() && proxy.built_in.serves(exchange, routes) {
                        exchange.charge()?;
                        return proxy.built_in.answer(proxy, exchange, routes, now).await.map(Break);
                    }
                    routes.route(exchange.request.service_host()).ok_or_else(|| exchange.request.unknown_host())?
                }
                Entrance::Rehearsal(rehearsal) => rehearsal.route(),
            };
            exchange.request.route = Some(route.clone());
            // Before all that depends on whether callers log in.
            let route = anonymous::enter(&mut exchange.request, route, routes, verifier);
            exchange.request.check_tunnel_host(route, routes)?;
            route.check_served()?;
            route
        }
    };
    // Before the stages that edit the head, since a Session that is newer than these routes has them repeated.
    if route.access == Access::Session && newer_routes::needs_early_copy(route) {
        newer_routes::keep_head(exchange);
    }
    // Before a rule or a plugin can see the host.
    egress::choose(&mut exchange.request, route);
    // Before a redirect, a rule, a plugin or an upstream can see the query.
    query_key::take(&mut exchange.request, &|key| verifier.is_ours(key, routes));
    if forward::is_loop(&exchange.request.headers, route) {
        return Err(Rejection::new(Code::LoopDetected, "the Service's upstream leads back to it"));
    }
    // Before anything asks for a credential.
    if route.redirects_to_https
        && let Some(answer) = crate::inbound::redirect::to_https(entrance.means().public_url, exchange)
    {
        return answer.map(Break);
    }
    // An OAuth client reads this document before it has a token, whatever `cors` says.
    if routes.offers_login
        && let Some(answer) = oauth::metadata(entrance.means().public_url, exchange, route)
    {
        return answer.map(Break);
    }
    // Preflights carry no credential, so they are answered before authentication.
    exchange.request.cors = cors::request_of(exchange, route, routes);
    if let Some(answer) = cors::preflight(exchange, route) {
        return answer.map(Break);
    }
    // Before plugins, which must not see a ticket.
    if routes.offers_login && browser::is_reserved(&exchange.request, route) {
        return Box::pin(browser::serve(entrance, exchange, route, routes, now)).await.map(Break);
    }
    // Before any rule: they may be about what the protocol reads in the path.
    protocol::check(verifier, &mut exchange.request, route, routes)?;
    // Before all plugins, so that it holds whichever of them run.
    if let Some(subrequests) = &route.subrequests {
        plugins::external_authorization::remove_forged(exchange, subrequests)?;
    }
    // Plugins that need no caller run before the token is verified, which costs more.
    if !(route.pre_auth.is_empty() && route.pre_auth_shadows.is_empty())
        && let Some(proxy) = entrance.for_effect("the plugins of phase PRE_AUTH")
        && let Some(response) =
            Box::pin(plugins::pre_auth(RouteContext { proxy, route, routes }, exchange, now)).await?
    {
        return Ok(Break(response));
    }
    // Load balancers have no credential, and learn only what a 401 would tell them.
    if let Some(response) = exchange.request.protocol.probe() {
        return Ok(Break(response));
    }
    // Credential or tunnel → Session, asked of the view on every request. Nobody after this sees the credential.
    match entrance {
        Entrance::Connection(proxy) => {
            match authorize::identify(proxy, exchange, route.access, routes, &proxy.view_age, now) {
                Err(rejection) if authorize::may_ask_again(exchange, routes, &rejection) => {
                    Box::pin(authorize::identify_again(proxy, exchange, route, routes, rejection)).await?;
                }
                identified => identified?,
            }
        }
        Entrance::Tool(proxy) => {
            let tool = exchange.request.tool.as_ref().expect("the entrance was chosen by it");
            exchange.caller = tool.caller_at(proxy, &exchange.request, route)?;
        }
        Entrance::Portal(proxy) => {
            let caller = exchange.request.portal_caller.clone().expect("the entrance was chosen by it");
            playground::identify(proxy, exchange, route, &caller, now)?;
        }
        Entrance::Rehearsal(rehearsal) => rehearsal.identify(exchange, route)?,
    }
    exchange.charge()?;
    // Only now, so that the record names the caller, and a stranger learns nothing of the list.
    route.check_egress(exchange.request.egress.as_deref())?;
    // From here on the guard ends the request when its caller loses access.
    if let Some(proxy) = entrance.for_effect("the count of requests in flight") {
        exchange.guard = Some(proxy.in_flight.enter(exchange, route));
    }
    Ok(Continue(route))
}

/// Gets the response to an allowed request: from one of the selected plugins, from the configuration, or from upstream.
pub(crate) async fn serve(
    cx: RouteContext<'_>,
    exchange: &mut Exchange,
    config: &Arc<EffectiveConfig>,
    (all, selected): (&[Plugin], Vec<Selected>),
) -> Result<Response, Rejection> {
    let route = cx.route;
    // Before the plugins, so that a caller without quota spends no rate limit, and one that they refuse spends no quota.
    if cx.routes.may_meter(route) {
        Box::pin(metering::admit(cx, exchange)).await?;
    }
    if let Some(of_key) = plugins::limit_of_key(exchange) {
        Box::pin(plugins::limit_key(cx, exchange, of_key)).await?;
    }
    // A copy that a cache sends has no record.
    let shadows: &[_] = if exchange.outcome.is_background { &[] } else { &config.shadows };
    if !(selected.is_empty() && shadows.is_empty()) {
        let answer = pin!(plugins::on_request(cx, exchange, (all, shadows), selected)).await?;
        if let Some(response) = answer {
            if let Some(journaled) = metering::dispatch_answer(cx.proxy, exchange, &response) {
                journaled.await?;
            }
            return Ok(response);
        }
    }
    if let Some(journaled) = metering::dispatch(cx.proxy, exchange) {
        journaled.await?;
    }
    match config.direct.as_deref() {
        Some(Direct::Fixed(fixed)) => return Ok(fixed.response()),
        Some(Direct::Redirect(block)) => return crate::inbound::redirect::respond(exchange, block),
        None => {}
    }
    // After the plugins, which may change the path and the method.
    check_destination(Means::of(cx.proxy), route, cx.routes, exchange, config)?;
    let reads = in_flight::reads(exchange.session(), route);
    protocol::send(cx, exchange, config, reads).await
}

/// Decides about the path to which a request copies or moves.
#[inline(always)]
fn check_destination(
    Means { verifier, generated, .. }: Means<'_>,
    route: &Arc<Route>,
    routes: &Routes,
    exchange: &mut Exchange,
    config: &Arc<EffectiveConfig>,
) -> Result<(), Rejection> {
    if exchange.request.headers.contains_key("destination") {
        let transfer = Transfer { exchange, route, config, routes, verifier, generated };
        exchange.outcome.destination = transfer.check()?;
    }
    Ok(())
}
