//! Runs the plugins of a phase, and gives them what they ask of the gateway.

pub(crate) mod basic_auth;
mod cache;
#[cfg(feature = "ext-proc")]
mod ext_proc;
pub(crate) mod external_authorization;
#[cfg(feature = "lua")]
mod lua;
mod rate_limit;
mod snapshot;

use std::{pin::pin, rc::Rc, sync::Arc, time::Duration};

use bytes::Bytes;
use http::header;
use octelium_actors::{
    access,
    rate_limiter::Owner,
    router::{EffectiveConfig, Route, Routes},
    sessions::SessionEntry,
};
use octelium_http::{Body, ConfiguredResponse, Headers, Response};
use octelium_plugins::{
    Answer, Call, Caller, Checking, Host, Origin, Plugin, RequestEdits, RequestHead, Reservation, Selected, Snapshot,
    Spent, Timer, Verdict,
    basic_auth::Credentials,
    cache::{Environment, Revalidation},
    rate_limit::{Claim, RateLimit, whole_seconds},
    shadow::Shadow,
};
use octelium_policy::Context;
use tokio::time::{Instant, timeout_at};

pub(crate) use self::{
    rate_limit::{Receipts, is_of_limit, limit_key, limit_of_key, refund, spend},
    snapshot::edit_head,
};
use super::{
    Now, Proxy, RouteContext,
    decision::{
        authorize,
        context::RequestContext,
        in_flight,
        shadow::{Shadows, limits::Limits},
    },
    exchange::{self, Exchange},
    identity::authenticate,
    inbound::{body, canonicalize, compress},
    respond::{self, Rejection},
    share,
    upstream::{header_rules, scrub},
};

/// Which plugins a request passes, with all that they ask of it.
///
/// # Errors
/// If one can't have what it asks for.
pub fn select(
    plugins: &[Plugin],
    route: &Route,
    session: Option<&SessionEntry>,
    context: &Context<'_>,
) -> Result<Vec<Selected>, Rejection> {
    octelium_plugins::select(plugins, &route.reference.name, context, session.map(caller))
}

pub(crate) fn caller(session: &SessionEntry) -> Caller<'_> {
    let claims = session.bearer.as_ref().map_or(0, |bearer| bearer.id);
    let counted_session = session.credential.counted_session.unwrap_or(session.uid);
    Caller { session: session.uid, counted_session, claims, user: &session.user.reference.uid }
}

/// Whose share of the limiter's counters a request takes.
pub(crate) fn owner(route: &Route, session: Option<&Arc<SessionEntry>>, request: &exchange::Request) -> Owner {
    let caller = share::caller_at(route, session.map(AsRef::as_ref), &request.peer.ip);
    Owner::new(share::service_team(route).unwrap_or(&route.uid), &caller)
}

/// Runs the plugins that come before the caller is known.
pub(crate) async fn pre_auth(
    cx: RouteContext<'_>,
    exchange: &mut Exchange,
    now: Now,
) -> Result<Option<Response>, Rejection> {
    let RouteContext { proxy, route, routes } = cx;
    let all = (&*route.pre_auth, &*route.pre_auth_shadows);
    if route.pre_auth.is_empty() {
        return on_request(cx, exchange, all, Vec::new()).await;
    }
    // Plugins may wait. Until the User is known, the caller's address stands for it.
    exchange.charge()?;
    compress::before_authentication(exchange, route);
    let has_optional_token = authenticate::optional_token(&exchange.request, routes, &proxy.token_verifier).is_some();
    // Plugins don't see credentials. Authentication still needs the headers as received, so they are put back.
    let reads_headers = route.pre_auth.iter().any(Plugin::sees_headers);
    let received = reads_headers.then(|| exchange.request.headers.clone());
    if reads_headers {
        authorize::hide_credentials(&mut exchange.request, &proxy.token_verifier, routes);
    }
    let mut selected = {
        let context = RequestContext::new(&exchange.request, None);
        let seen = octelium_actors::context_of(route, None, Some(&context), now.unix_nanos);
        select(&route.pre_auth, route, None, &seen)?
    };
    // A cache would give the upstream's response before the caller's rules are asked and its marks are set.
    if has_optional_token {
        selected.retain(|one| !one.is_cache(&route.pre_auth));
    }
    let response = on_request(cx, exchange, all, selected).await?;
    if let Some(received) = received {
        exchange.request.headers = received;
    }
    if response.is_some() {
        // For everybody: nobody was authenticated.
        exchange.outcome.decision = Some(access::ANONYMOUS);
    }
    Ok(response)
}

/// Has a request pass those that were selected; the answer, if one of them gives it.
///
/// # Errors
/// The refusal, of a plugin or because the caller may not go on.
pub(crate) async fn on_request(
    cx: RouteContext<'_>,
    exchange: &mut Exchange,
    (plugins, left): (&[Plugin], &[Arc<Shadow>]),
    selected: Vec<Selected>,
) -> Result<Option<Response>, Rejection> {
    let RouteContext { proxy, route, routes } = cx;
    let shadows = (!left.is_empty()).then(|| Shadows::of(proxy, exchange, route));
    // Plugins may read it, while the guard looks at the rest of the request.
    let mut body = std::mem::take(&mut exchange.request.body);
    let Exchange { request, caller, outcome, guard, .. } = exchange;
    let exchange::Outcome { decision, config, headers: evaluated, effects, .. } = outcome;
    let (guard, caller, config) = (guard.as_mut(), caller.as_ref(), config.as_ref());
    let watched = in_flight::Watched { request, caller, is_decided: decision.is_some() };
    // At an anonymous route, only rules know the caller.
    let caller = caller.filter(|_| !route.is_anonymous_variant());
    let session = caller.map(|caller| &caller.session);
    let mut limits = shadows.map(|shadows| Limits { proxy, routes, request, session, shadows, left });
    let reach = |place, edits: &RequestEdits, body: &mut Body| {
        if let Some(limits) = &mut limits {
            limits.reach(place, edits, body);
        }
    };
    let mut call =
        Call::new(PluginHost { proxy, route, routes, caller, session, request, config, evaluated }, &mut body, effects);
    let result =
        in_flight::until_revoked(guard, watched, pin!(octelium_plugins::run(plugins, selected, &mut call, reach)))
            .await;
    exchange.request.body = body;
    let verdict = result??;
    exchange.outcome.is_from_plugin = !matches!(verdict, Verdict::Pass);
    match verdict {
        Verdict::Pass => Ok(None),
        Verdict::Respond(mut response) => {
            scrub::response(&mut response.headers);
            Ok(Some(response))
        }
        Verdict::Fixed(fixed) => {
            let response = fixed.response();
            exchange.outcome.fixed_response = Some(fixed);
            Ok(Some(response))
        }
    }
}

/// Applies the response's header rules, and has it pass the plugins that have seen its request.
pub async fn on_response(proxy: &Proxy, exchange: &mut Exchange, response: &mut Response, deadline: Option<Instant>) {
    // A cache must not store what header rules make for one caller: with one, they come after the plugins.
    let has_cache = exchange.outcome.effects.has_cache;
    if !has_cache {
        header_rules::response(exchange, response);
    }
    if !exchange.outcome.effects.steps.is_empty() {
        // Before the steps, which tell the caller what is left.
        if let Some(refusal) = exchange.outcome.rejection.as_ref().map(|rejection| rejection.code) {
            refund(proxy, exchange, refusal);
        }
        pin!(pass_all(exchange, response, deadline)).await;
    }
    if has_cache {
        cache::finish(proxy, exchange, response);
    }
}

/// Where a plugin refuses the response, or takes longer than the request may, the refusal passes the rest.
async fn pass_all(exchange: &mut Exchange, response: &mut Response, deadline: Option<Instant>) {
    while let Err(rejection) = pass(exchange, response, deadline).await {
        exchange.outcome.is_cut |= exchange.outcome.rejection.is_none() && !exchange.outcome.is_from_plugin;
        *response = respond::refuse(exchange, rejection);
        if !exchange.outcome.effects.has_cache {
            header_rules::response(exchange, response);
        }
    }
}

async fn pass(exchange: &mut Exchange, response: &mut Response, deadline: Option<Instant>) -> Result<(), Rejection> {
    let (fixed, limit) = (exchange.outcome.fixed_response.clone(), exchange.outcome.time_limit);
    let origin = exchange.outcome.rejection.as_ref().map_or(Origin::Upstream, |refusal| Origin::Refusal(refusal.code));
    let (guard, watched, effects) = exchange.guarded();
    let is_head = watched.request.method == http::Method::HEAD;
    let reserve = &|| match watched.request.protocol.is_call_sent() {
        true => body::reserve_answer(watched.request),
        false => body::reserve(watched.request),
    };
    let timer = watched.request.timeline.timer();
    let mut answer =
        Answer { response, origin, is_head, edits: &effects.edits, fixed: fixed.as_deref(), reserve, timer };
    let steps = pin!(effects.steps.pass(&mut answer));
    let passing = in_flight::until_revoked(guard, watched, steps);
    match deadline {
        Some(deadline) => timeout_at(deadline, passing).await.unwrap_or_else(|_| Err(respond::late(limit)))?,
        None => passing.await?,
    }
}

/// The response that a configuration has for a refusal, in place of the usual one; whether it says what there is to read.
pub fn refusal(ConfiguredResponse { fixed, retry_after }: &ConfiguredResponse, response: &mut Response) -> bool {
    response.status = fixed.status;
    response.body = Body::full(fixed.body.clone());
    for (name, value) in &fixed.headers {
        response.headers.append(name, value);
    }
    if let Some(retry_after) = retry_after
        && !response.headers.contains_key("retry-after")
    {
        let seconds = whole_seconds((*retry_after).max(Duration::from_millis(1)));
        response.headers.append_own(&header::RETRY_AFTER, itoa::Buffer::new().format(seconds));
    }
    !fixed.body.is_empty() || response.headers.contains_key("content-type") || !fixed.status.is_client_error()
}

/// The gateway, for the plugins of one request.
struct PluginHost<'a> {
    proxy: &'a Rc<Proxy>,
    route: &'a Arc<Route>,
    routes: &'a Arc<Routes>,
    caller: Option<&'a exchange::Caller>,
    session: Option<&'a Arc<SessionEntry>>,
    request: &'a exchange::Request,
    /// The chosen configuration, and what its header rules made; neither in phase PRE_AUTH.
    config: Option<&'a Arc<EffectiveConfig>>,
    evaluated: &'a header_rules::EvaluatedHeaders,
}

impl Host for PluginHost<'_> {
    fn service(&self) -> &str {
        &self.route.reference.name
    }

    fn team(&self) -> Option<&str> {
        share::service_team(self.route)
    }

    fn timer(&self) -> Option<&dyn Timer> {
        self.request.timeline.timer()
    }

    fn caller(&self) -> Option<Caller<'_>> {
        self.session.map(|session| caller(session))
    }

    fn received(&self) -> RequestHead<'_> {
        self.request.head()
    }

    fn replace_claims(&self, headers: &mut Headers) {
        headers.retain(|name, _| !scrub::is_claim(name, || header_rules::may_keep_forwarded(self.route)));
        self.request.trace.add_request_id(self.request.id, headers);
    }

    fn snapshot(&self, edited: Option<(&RequestEdits, &Body)>) -> Rc<dyn Snapshot> {
        Rc::new(snapshot::RequestCopy::new(self, edited))
    }

    fn cache(&self) -> Option<Environment<'_>> {
        cache::environment(self)
    }

    fn revalidate(&self, revalidation: Revalidation) {
        cache::revalidate(self, revalidation);
    }

    fn is_canonical(&self, path: &str) -> bool {
        canonicalize::path(path, false).is_ok_and(|canonical| canonical.escaped == path)
    }

    #[cfg(feature = "lua")]
    fn http_client(&self) -> Rc<dyn octelium_plugins::lua::ScriptClient> {
        let client: Rc<dyn octelium_plugins::lua::ScriptClient> = match &self.route.confinement {
            Some(confinement) => Rc::new(lua::OfTeam(self.proxy.clone(), confinement.destinations.clone())),
            None => self.proxy.clone(),
        };
        match &self.request.approvals {
            Some(required) => Rc::new(lua::Approved(client, required.clone())),
            None => client,
        }
    }

    fn reserve(&self) -> Box<dyn Reservation> {
        body::reserve(self.request)
    }

    fn body_bytes_max(&self) -> usize {
        self.route.body.bytes_max
    }

    #[cfg(feature = "ext-proc")]
    fn call_processor(&self, endpoint: &Arc<ext_proc::Endpoint>, messages: Body) -> ext_proc::Opening {
        let opening: ext_proc::Opening = Box::pin(ext_proc::call(
            self.proxy.clone(),
            self.routes.clone(),
            self.route.clone(),
            endpoint.clone(),
            messages,
        ));
        let Some(required) = self.request.approvals.clone() else { return opening };
        // A processor may act on the request.
        Box::pin(async move {
            required.consume().await.map_err(|rejection| rejection.cause)?;
            opening.await
        })
    }

    fn ask_authorization<'a>(
        &'a self,
        config: &'a str,
        request: octelium_plugins::Subrequest<'a>,
        timeout: Duration,
    ) -> octelium_plugins::Asking<'a> {
        let cx = RouteContext { proxy: self.proxy, route: self.route, routes: self.routes };
        Box::pin(external_authorization::ask(cx, (self.request, self.caller), config, request, timeout))
    }

    fn check_password<'a>(&'a self, secret: &'a Arc<str>, credentials: Credentials) -> Checking<'a> {
        let cx = RouteContext { proxy: self.proxy, route: self.route, routes: self.routes };
        Box::pin(basic_auth::check(cx, self.request.owner(), secret, credentials))
    }

    fn spend(&mut self, limit: &RateLimit, key: &str) -> impl Future<Output = Spent> {
        spend(self.proxy, self.route, (self.request, self.session), limit, key)
    }

    fn spend_together(&mut self, claims: &mut [Claim<'_>]) -> impl Future<Output = ()> {
        rate_limit::spend_together(self.proxy, self.route, (self.request, self.session), claims)
    }

    async fn inspect_json<T: Send + 'static>(
        &self,
        body: Bytes,
        look: impl FnOnce(&[u8]) -> T + Send + 'static,
    ) -> Result<T, Rejection> {
        // Boxed: most requests have no such check, and need no room for it.
        Box::pin(body::inspect_json(self.request, &body, look)).await
    }
}
