//! The one entrance for calls of the control API: it admits a call, has the control plane make it, and records it. Callers are
//! authenticated and authorized by the same means as callers of any Service. A protocol only supplies the caller and the
//! message, and writes the response.

mod audit;
mod bodies;
mod capacity;
mod dispatch;
pub(super) mod needs;
mod owed;
mod questions;

use std::{net::IpAddr, rc::Rc, sync::Arc};

use http::{HeaderName, HeaderValue, header};
use octelium_actors::{
    access::{ANONYMOUS, AccessDecision, Reason, is_administrative},
    sessions::{Gate, SessionEntry},
};
use octelium_control::{Caller, NoOwnView, login::CallingToken, tasks::Admission};
use octelium_http::{Body, Detail, Response};
use octelium_http1::Drain;
use octelium_policy::OwnedRequest;
use octelium_proxy::{
    BUILT_IN_TIMEOUT, Connection, Now, Proxy, console_call,
    decision::{authorize, context::RequestContext, newer_routes},
    exchange::Exchange,
    grpc,
    respond::{self, Code, Rejection},
    response_guard::{self, ResponseGuard},
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::Instant,
};
use tonic::Status;

pub(super) use self::dispatch::MESSAGE_TIMEOUT;
use self::needs::Need;
use super::control::ControlEndpoints;
use crate::certificates::is_api_host;

/// A connection whose requests are calls of the API.
pub struct Api {
    pub connection: Rc<Connection>,
    /// The control plane.
    pub control: ControlEndpoints,
    /// Fires when the node stops.
    pub drain: Drain,
    /// The address of this node that the caller has connected to.
    pub local: IpAddr,
    /// Permits for this connection's log-ins to wait on a full node.
    waiting_logins: Semaphore,
}

impl Api {
    /// For a connection that was made to the address `local`.
    pub fn new(connection: Rc<Connection>, control: ControlEndpoints, drain: Drain, local: IpAddr) -> Self {
        Self { connection, control, drain, local, waiting_logins: Semaphore::new(capacity::WAITING_LOGINS_MAX) }
    }
}

/// Where a call comes from.
#[derive(Clone, Copy)]
pub(super) enum Entrance<'a> {
    /// A request that shows its own token.
    Api(&'a Api),
    /// A page, which has capacity already, and acts with a token that was lent to its browser.
    Console { control: &'a ControlEndpoints, proxy: &'a Rc<Proxy>, token: CallingToken },
}

impl<'a> Entrance<'a> {
    fn proxy(self) -> &'a Rc<Proxy> {
        match self {
            Self::Api(api) => &api.connection.proxy,
            Self::Console { proxy, .. } => proxy,
        }
    }

    fn control(self) -> &'a ControlEndpoints {
        match self {
            Self::Api(api) => &api.control,
            Self::Console { control, .. } => control,
        }
    }
}

/// A call, of which there will be a record even if its caller leaves.
pub(super) struct Call<'a> {
    entrance: Entrance<'a>,
    guard: ResponseGuard,
    /// That of the method: `/package.Service/Method`.
    path: String,
    need: Option<Need>,
    /// Whether it was decided by views that are older than `viewAgeMax`.
    has_old_views: bool,
}

/// The permission to make a call.
pub(super) struct Admitted {
    /// `None` for a log-in.
    caller: Option<Caller>,
    /// What it has waited for.
    turns: Vec<OwnedSemaphorePermit>,
}

/// Why the node itself ends a call: what the caller is told, and what the record says.
pub(super) struct Refusal {
    pub status: Status,
    pub rejection: Rejection,
}

impl Refusal {
    pub fn new(status: Status, code: Code, cause: impl Into<String>) -> Self {
        Self { status, rejection: Rejection::new(code, cause) }
    }
}

impl<'a> Call<'a> {
    /// A call of the method at the path of `exchange`.
    pub fn begin(entrance: Entrance<'a>, exchange: impl FnOnce() -> Exchange) -> Self {
        let mut guard = ResponseGuard::new(&entrance.proxy().access_log, exchange);
        let request = &mut guard.exchange().request;
        // Policies decide by the call's name alone.
        request.declared_bytes = Some(0);
        let path = request.escaped_path().to_owned();
        Self { entrance, guard, need: needs::of(&path), path, has_old_views: false }
    }

    /// Makes it count as a call of another method.
    pub fn set_method(&mut self, path: &str) {
        (self.path, self.need) = (path.to_owned(), needs::of(path));
    }

    pub fn exchange(&mut self) -> &mut Exchange {
        self.guard.exchange()
    }

    /// Decides the call, and finds room for it.
    pub async fn admit(&mut self) -> Result<Admitted, Refusal> {
        let decided = self.decide_with_newer_routes().await;
        let Entrance::Api(api) = self.entrance else { return Ok(Admitted { caller: decided?, turns: Vec::new() }) };
        let caller = match decided {
            Ok(caller) => caller,
            Err(refusal) if self.is_audited() && refusal.rejection.code == Code::Denied => {
                Box::pin(self.read_denied()).await;
                return Err(refusal);
            }
            Err(refusal) => Box::pin(self.decide_again(refusal)).await?,
        };
        let turns = Box::pin(capacity::take(api, self.guard.exchange(), &self.path)).await.map_err(|rejection| {
            Refusal { status: Status::resource_exhausted("too many calls are under way; try again"), rejection }
        })?;
        Ok(Admitted { caller, turns })
    }

    /// Repeats the decision if the caller's Session is newer than the policies of the API's Service.
    async fn decide_with_newer_routes(&mut self) -> Result<Option<Caller>, Refusal> {
        loop {
            let decided = self.decide();
            let exchange = self.guard.exchange();
            // What explains an outage must not depend on the router.
            if !newer_routes::are_needed(exchange) || self.need == Some(Need::OldViews) {
                return decided;
            }

            let slow = || Status::unavailable("this node is slow to load the latest changes; try again");
            let loaded = Box::pin(newer_routes::load(self.entrance.proxy(), exchange)).await;
            loaded.map_err(|rejection| Refusal { status: slow(), rejection })?;
            newer_routes::restore_head(exchange);
        }
    }

    /// Decides who may call what: anybody may log in, all else is up to the policies of the API's Service. What they
    /// don't allow as a whole may still begin, if the control plane will decide each of its resources.
    fn decide(&mut self) -> Result<Option<Caller>, Refusal> {
        let (proxy, exchange, now) = (self.entrance.proxy(), self.guard.exchange(), Now::read());
        let routes = proxy.routes();
        if !is_api_host(&exchange.request.host, &routes.domain) {
            let status = Status::not_found("no such host here");
            return Err(Refusal::new(status, Code::HostUnknown, "not the host of this connection"));
        }
        // For log-ins too: the Credential may have been revoked since the last view.
        let too_old = "this node has not heard from the cluster's leader for too long; try again, or another node. `octeliumctl get nodes` tells which \
                       nodes are missing, and so does `octelium-node status` on this node's machine";
        self.has_old_views = proxy.view_age.is_too_old();
        let takes_old_views = match self.need {
            Some(Need::OutageOnly) => self.has_old_views,
            need => need == Some(Need::OldViews),
        };
        let view_age = if takes_old_views { &proxy.view_age.unbounded() } else { &proxy.view_age };
        view_age.check().map_err(|rejection| Refusal { status: Status::unavailable(too_old), rejection })?;
        let Some(name) = grpc::parse_path(&self.path).filter(|name| !name.package.is_empty()) else {
            let status = Status::unimplemented("the path is not /package.Service/Method");
            return Err(Refusal::new(status, Code::NotFound, "not the path of a gRPC method"));
        };
        let Some(route) = &routes.api else {
            let status = Status::unavailable("the control API is not ready");
            return Err(Refusal::new(status, Code::ControlUnavailable, "Service default.octelium-api is missing"));
        };
        exchange.request.route = Some(route.clone());
        exchange.request.routes_index = routes.index;
        if self.need == Some(Need::NoSession) {
            exchange.outcome.decision = Some(ANONYMOUS);
            return Ok(None);
        }
        let decided = match self.entrance {
            Entrance::Api(_) => authorize::api_call(proxy, exchange, route, name, &routes, view_age, now),
            Entrance::Console { token, .. } => {
                console_call::admit(proxy, exchange, route, name, (token.session, token.id), now)
            }
        };
        let admission = exchange.session().map_or(Admission::AsUsual, |session| Admission::of(session, name));
        if admission == Admission::Never {
            exchange.outcome.decision =
                Some(AccessDecision { is_allowed: false, reason: Reason::Gate(Gate::ScopeUnauthorized) });
            let status = Status::permission_denied("a task's token can't do this; ask the person who started the task");
            return Err(Refusal::new(status, Code::Denied, "a task may not call this method"));
        }
        if let Err(rejection) = decided {
            let mut no_own_view = None;
            let is_admitted = |session: &Arc<SessionEntry>| {
                let call = Arc::new(OwnedRequest::of(&RequestContext::new(&exchange.request, Some(name))));
                let control = self.entrance.control().control();
                if admission == Admission::UnlessDenied {
                    return control.admits_about_tasks(session, &call);
                }
                if control.admits_per_resource(session, call.clone()) {
                    return true;
                }
                // People's own views are in the portal, and don't open the console to them.
                let own =
                    matches!(self.entrance, Entrance::Api(_)).then(|| control.admits_own(session, call)).flatten();
                no_own_view = own.and_then(Result::err);
                own == Some(Ok(()))
            };
            if rejection.code != Code::Denied || !exchange.session().is_some_and(is_admitted) {
                let needs_roles = admission == Admission::AsUsual && is_administrative(name.package);
                return Err(Refusal { status: status_of(exchange, &rejection, needs_roles, no_own_view), rejection });
            }
            exchange.outcome.decision = Some(AccessDecision { is_allowed: true, reason: Reason::PerResource });
        }
        Ok(exchange.session().map(|session| Caller {
            session_uid: session.reference.uid.clone(),
            session_ref: (*session.reference).clone(),
            user_uid: session.user.reference.uid.clone(),
            user_name: session.user.reference.name.clone(),
        }))
    }

    /// Catches up once before a token is refused that another node may just have issued.
    async fn decide_again(&mut self, refusal: Refusal) -> Result<Option<Caller>, Refusal> {
        let (proxy, control) = (self.entrance.proxy(), self.entrance.control());
        let key = authorize::token_to_await(proxy, &self.exchange().request, &proxy.routes(), &refusal.rejection);
        // Without a leader, there is nobody to catch up with.
        let (Some(key), false) = (key, proxy.view_age.is_too_old()) else { return Err(refusal) };
        let Ok(_turn) = control.token_waits.try_acquire() else { return Err(refusal) };
        proxy.built_in.catch_up().await;
        self.decide_with_newer_routes().await.inspect_err(|again| authorize::note_awaited(proxy, key, &again.rejection))
    }

    /// Ends the call with the control plane's answer. The record is written when `response` has been sent.
    pub fn respond(self, mut response: Response) -> Response {
        response.headers.insert(&header::SERVER, &HeaderValue::from_static("octelium"));
        let is_login = self.need == Some(Need::NoSession);
        response_guard::observe(self.guard, response, is_login.then(|| Instant::now() + BUILT_IN_TIMEOUT))
    }

    /// Ends it with a `response` that tells of a refusal.
    pub fn refuse(mut self, refusal: Refusal, mut response: Response) -> Response {
        self.guard.set_grpc_status(refusal.status.code() as u32);
        let (exchange, headers) = (self.guard.exchange(), &mut response.headers);
        headers.try_append(&respond::DECISION, exchange.request.id.to_string().as_bytes());
        headers.insert(&respond::ERROR, &HeaderValue::from_static(refusal.rejection.code.text()));
        headers.insert(&HeaderName::from_static("x-octelium-unauthorized"), &HeaderValue::from_static("true"));
        exchange.outcome.rejection = Some(refusal.rejection);
        // So that the engine knows that nobody reads the rest.
        exchange.request.body = Body::empty();
        response_guard::observe(self.guard, response, Some(Instant::now() + BUILT_IN_TIMEOUT))
    }
}

/// What about the caller itself has led to the denial.
fn cause_of_denial(exchange: &Exchange, needs_roles: bool) -> Option<String> {
    let session = exchange.session()?;
    match exchange.outcome.decision.as_ref()?.reason {
        Reason::Gate(Gate::Limit(_)) => Some("a key with a scope can't call this method; log in instead".to_owned()),
        Reason::PolicyMatch { .. } => None,
        // With roles, the only cause is that its team is suspended.
        _ => session.principal.why_no_roles().filter(|_| needs_roles || session.principal.has_roles()),
    }
}

/// What a caller is told who has no valid Session, or whom a gate or a policy has refused.
fn status_of(exchange: &Exchange, rejection: &Rejection, needs_roles: bool, no_own_view: Option<NoOwnView>) -> Status {
    exchange.outcome.decision.as_ref().and_then(owed::status).unwrap_or_else(|| match rejection.code {
        Code::Denied => {
            let cause = match no_own_view {
                None => cause_of_denial(exchange, needs_roles),
                // The method needs no role, so the lack of one isn't the cause.
                Some(NoOwnView::Denied) => cause_of_denial(exchange, false),
                Some(cause) => Some(cause.to_string()),
            };
            let id = exchange.request.id;
            let advice = match cause {
                Some(cause) => format!(": {cause}"),
                None => format!("; if it should, ask an administrator to run `octeliumctl why {id}`"),
            };
            Status::permission_denied(format!("a policy does not allow this (decision {id}){advice}"))
        }
        _ if let Some(Detail::Advice(advice)) = rejection.detail.as_deref() => Status::unauthenticated(advice.clone()),
        _ => Status::unauthenticated("a valid access token is needed: log in with `octeliumctl login`"),
    })
}
