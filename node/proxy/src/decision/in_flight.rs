//! The requests in flight, and what ends them early: a caller who may not begin a request any more may not go on with
//! one either.
//!
//! A worker keeps one slot for each of its requests, with the Session and the route that it was checked against. When a
//! view is published, the worker compares the slots with it, which is cheap, and wakes the requests for which something
//! has changed. Each of these repeats the checks of its start, as it holds all that they need.

mod drain;

use std::{
    cell::{Cell, RefCell},
    collections::HashSet,
    future::poll_fn,
    pin::Pin,
    rc::Rc,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use octelium_actors::{
    Views,
    router::{Access, Hosts, Route},
    sessions::{SessionEntry, entry::LiveToken, gate},
};
use octelium_api::login::Assurance;
use octelium_http::memory::Pressure;
use octelium_http1::fair_share::FairShare;
use octelium_plugins::Effects;
use octelium_policy::Reads;

use super::{approval, authorize, context::RequestContext, marks};
use crate::{
    Now,
    exchange::{self, Caller, Exchange},
    identity::{bearer, view_age::ViewAge},
    inbound::{body, routed},
    respond::{Code, Rejection},
    shutdown::{
        self, Shutdown,
        work::{Stage, Work},
    },
};

/// How often rules that read the time are evaluated again.
const TIMED_SECONDS: i64 = 60;

/// One worker's requests under way, from the moment that their caller is known to the end of their answer.
pub struct InFlight {
    views: Views,
    view_age: ViewAge,
    shutdown: Arc<Shutdown>,
    /// A copy of its stage, which requests read without a lock.
    stage: Cell<Stage>,
    holds: drain::Holds,
    /// Counts how often the slots were compared with the views.
    epoch: Cell<u64>,
    inner: RefCell<Inner>,
}

#[derive(Default)]
struct Inner {
    slots: Vec<Option<Slot>>,
    free: Vec<usize>,
    /// No Session of these requests ends before this time.
    first_end_unix: i64,
    /// When requests whose rules read the time are checked next.
    next_timed_unix: i64,
    /// When all requests were last woken for lack of memory.
    woken_unix: i64,
    /// The Services of the last comparison, and their memory addresses.
    hosts: Hosts,
    routed: Hosts,
    routes: HashSet<usize>,
    /// How many protected routes had been added by then.
    protected_added: u64,
    /// The index of the issuers and Users of the last comparison.
    issuers: u64,
}

/// What a request was last checked against. Session and route are compared by their memory addresses. The request holds
/// both, so that these addresses aren't reused meanwhile.
struct Slot {
    /// The Session's uid, and the address of its entry.
    session: Option<(u128, usize)>,
    /// The entry itself if it is that of a JWT, which no view has.
    bearer: Option<Arc<SessionEntry>>,
    route: usize,
    /// When the Session expires, or the Credential that made it.
    ends_unix: i64,
    /// Whether a rule reads the time.
    reads_time: bool,
    /// Whether a rule reads the Session that serves the request, which is chosen after the slot is taken.
    reads_upstream: bool,
    /// Whether a new route can come before its own.
    is_routed: bool,
    /// Whether it also depends on a route that has handed it over.
    is_handed_over: bool,
    /// Whether the request must be checked again.
    is_due: bool,
    work: Work,
    /// Wakes the request's task.
    waker: Option<Waker>,
}

impl Slot {
    fn of(request: &exchange::Request, session: Option<&Arc<SessionEntry>>, route: &Arc<Route>) -> Self {
        Self {
            session: session.map(|session| (session.uid, address(session))),
            bearer: session.filter(|session| session.bearer.is_some()).cloned(),
            route: address(route),
            ends_unix: session.map_or(i64::MAX, |session| ends_unix(session)),
            reads_time: reads(session, route).now,
            reads_upstream: reads(session, route).upstream && !route.served_upstreams.is_empty(),
            is_routed: request.routed.is_some(),
            is_handed_over: request.is_handed_over(),
            is_due: false,
            work: Work::default(),
            waker: None,
        }
    }

    fn schedule(&mut self) {
        self.is_due = true;
        if let Some(waker) = &self.waker {
            waker.wake_by_ref();
        }
    }
}

/// What the rules about this caller at this Service read. Most callers need one member, and only inlining spares them the others.
#[inline(always)]
pub(crate) fn reads(session: Option<&Arc<SessionEntry>>, route: &Route) -> Reads {
    session.map_or(route.reads, |session| route.reads | session.reads)
}

fn address<T>(shared: &Arc<T>) -> usize {
    Arc::as_ptr(shared).addr()
}

fn ends_unix(session: &SessionEntry) -> i64 {
    session.credential.expires_unix.map_or(session.expires_unix, |expires| expires.min(session.expires_unix))
}

impl InFlight {
    /// No request yet.
    pub fn new(views: Views, view_age: ViewAge, shutdown: Arc<Shutdown>) -> Self {
        Self {
            views,
            view_age,
            shutdown,
            stage: Cell::default(),
            holds: drain::Holds::default(),
            epoch: Cell::new(0),
            inner: RefCell::default(),
        }
    }

    /// The number of comparisons so far. A request notes it before it reads the first view.
    pub fn epoch(&self) -> u64 {
        self.epoch.get()
    }

    /// Whether no request is under way.
    pub fn is_empty(&self) -> bool {
        let inner = self.inner.borrow();
        inner.slots.len() == inner.free.len()
    }

    /// Takes a slot for a request whose Service and caller are known.
    pub fn enter(self: &Rc<Self>, exchange: &Exchange, route: &Arc<Route>) -> RevocationGuard {
        let mut slot = Slot::of(&exchange.request, exchange.session(), route);
        // A comparison since the request began has missed this slot.
        slot.is_due = exchange.epoch != self.epoch.get();
        let inner = &mut *self.inner.borrow_mut();
        if inner.slots.len() == inner.free.len() || slot.ends_unix < inner.first_end_unix {
            inner.first_end_unix = slot.ends_unix;
        }
        let key = match inner.free.pop() {
            Some(key) => {
                inner.slots[key] = Some(slot);
                key
            }
            None => {
                inner.slots.push(Some(slot));
                inner.slots.len() - 1
            }
        };
        RevocationGuard {
            in_flight: self.clone(),
            key,
            token: exchange.caller.as_ref().map(|caller| caller.token),
            session: None,
            route: None,
            share: None,
        }
    }

    /// Compares the slots with the views, and wakes the requests whose Session or route has changed.
    pub fn recheck(&self) {
        self.epoch.set(self.epoch.get().wrapping_add(1));
        let inner = &mut *self.inner.borrow_mut();
        if inner.slots.len() == inner.free.len() {
            return;
        }
        let routes = self.views.routes.load();
        let are_routed_same = inner.routed.ptr_eq(&routes.routed);
        if !(are_routed_same && inner.hosts.ptr_eq(&routes.hosts)) {
            (inner.hosts, inner.routed) = (routes.hosts.clone(), routes.routed.clone());
            inner.routes =
                routes.all().flat_map(|route| route.anonymous_variants().chain([route])).map(address).collect();
        }
        let added = routes.matches.protected_added();
        let is_more_protected = std::mem::replace(&mut inner.protected_added, added) != added;
        let sessions = &self.views.sessions;
        let issuers = sessions.issuers();
        let are_issuers_same = std::mem::replace(&mut inner.issuers, issuers.index) == issuers.index;
        for slot in inner.slots.iter_mut().flatten() {
            let is_session_same = |(uid, known)| match &slot.bearer {
                Some(session) => !bearer::is_withdrawn(session) && (are_issuers_same || issuers.is_current(session)),
                // Each request compiles its own Session, so a change of all doesn't hold up the worker.
                None => sessions.cached(uid).is_some_and(|entry| address(&entry) == known),
            };
            let has_changed = !inner.routes.contains(&slot.route)
                || slot.is_routed && is_more_protected
                || slot.is_handed_over && !are_routed_same;
            if slot.reads_upstream || has_changed || !slot.session.is_none_or(is_session_same) {
                slot.schedule();
            }
        }
    }

    /// Wakes the requests whose Session has expired, those with a Session while the views are too old, and once a
    /// minute those whose rules read the time. To be called several times a second while there are requests.
    pub fn tick(&self, now_unix: i64) {
        let inner = &mut *self.inner.borrow_mut();
        if self.view_age.is_too_old() {
            inner.slots.iter_mut().flatten().filter(|slot| slot.session.is_some()).for_each(Slot::schedule);
        }
        // Nothing else wakes a response whose caller has stopped reading, and it must give its memory back.
        if Pressure::RefuseLarge.is_reached() && std::mem::replace(&mut inner.woken_unix, now_unix) != now_unix {
            inner.slots.iter().flatten().filter_map(|slot| slot.waker.as_ref()).for_each(Waker::wake_by_ref);
        }
        if now_unix >= inner.next_timed_unix {
            inner.next_timed_unix = now_unix + TIMED_SECONDS;
            inner.slots.iter_mut().flatten().filter(|slot| slot.reads_time).for_each(Slot::schedule);
        }
        if now_unix < inner.first_end_unix {
            return;
        }
        inner.first_end_unix = i64::MAX;
        for slot in inner.slots.iter_mut().flatten() {
            if slot.ends_unix <= now_unix {
                slot.schedule();
            } else {
                inner.first_end_unix = inner.first_end_unix.min(slot.ends_unix);
            }
        }
    }
}

/// Holds a request's slot until it is dropped, and checks the request again when that is due.
pub struct RevocationGuard {
    in_flight: Rc<InFlight>,
    key: usize,
    /// The caller's access token, as last seen.
    token: Option<LiveToken>,
    /// The Session and the route of the last repeated check. Before the first one, `route` is `None`.
    session: Option<Arc<SessionEntry>>,
    route: Option<Arc<Route>>,
    /// The request's turn to have its body parsed again. One change may concern hundreds of requests, and the worker
    /// has others to serve.
    share: Option<FairShare>,
}

impl Drop for RevocationGuard {
    fn drop(&mut self) {
        let inner = &mut *self.in_flight.inner.borrow_mut();
        inner.slots[self.key] = None;
        inner.free.push(self.key);
    }
}

/// What the guard checks. It is borrowed, so that the future that is waited for can read it too.
#[derive(Clone, Copy)]
pub struct Watched<'a> {
    pub request: &'a exchange::Request,
    /// Its caller, if that is known.
    pub caller: Option<&'a Caller>,
    /// Whether policies have decided already.
    pub is_decided: bool,
}

impl Exchange {
    /// The guard, the parts of the exchange that it checks, and the effects that plugins leave meanwhile.
    pub fn guarded(&mut self) -> (Option<&mut RevocationGuard>, Watched<'_>, &mut Effects) {
        let Self { request, caller, outcome, guard, .. } = self;
        let is_decided = outcome.decision.is_some();
        (guard.as_mut(), Watched { request, caller: caller.as_ref(), is_decided }, &mut outcome.effects)
    }
}

/// Waits for `future`, unless the caller loses access before.
///
/// # Errors
/// Why the request may not go on.
pub fn or_revoked<F: Future>(
    exchange: &mut Exchange,
    future: Pin<&mut F>,
) -> impl Future<Output = Result<F::Output, Rejection>> {
    let (guard, watched, _) = exchange.guarded();
    until_revoked(guard, watched, future)
}

/// The same for a future that borrows what is watched.
///
/// # Errors
/// Why the request may not go on.
pub fn until_revoked<F: Future>(
    mut guard: Option<&mut RevocationGuard>,
    watched: Watched<'_>,
    mut future: Pin<&mut F>,
) -> impl Future<Output = Result<F::Output, Rejection>> {
    poll_fn(move |cx| match guard.as_mut().map_or(Poll::Pending, |guard| guard.poll_revoked(watched, cx)) {
        Poll::Ready(rejection) => Poll::Ready(Err(rejection)),
        Poll::Pending => future.as_mut().poll(cx).map(Ok),
    })
}

/// Checks a request against the newest views, without waiting for the worker, which gathers changes before it compares.
///
/// # Errors
/// Why the request may not go on.
pub(crate) async fn check_now(exchange: &mut Exchange) -> Result<(), Rejection> {
    let (Some(guard), watched, _) = exchange.guarded() else { return Ok(()) };
    poll_fn(|cx| match guard.check(watched, cx) {
        Ok(()) if guard.share.is_some() => Poll::Pending,
        checked => Poll::Ready(checked),
    })
    .await
}

impl RevocationGuard {
    /// Ready with the reason if the request may not go on. Otherwise the task is woken when the next check is due.
    #[inline]
    pub fn poll_revoked(&mut self, watched: Watched<'_>, cx: &Context<'_>) -> Poll<Rejection> {
        if !self.is_due(cx) {
            return Poll::Pending;
        }
        match self.check(watched, cx) {
            Ok(()) => Poll::Pending,
            Err(rejection) => Poll::Ready(rejection),
        }
    }

    /// Gives an exchange that is derived from the guarded one the Session and the route of the last check.
    pub(crate) fn update(&self, child: &mut Exchange) {
        if self.route.is_some() {
            child.request.route.clone_from(&self.route);
            child.caller = self.session.clone().zip(self.token).map(|(session, token)| Caller { session, token });
        }
    }

    fn is_due(&self, cx: &Context<'_>) -> bool {
        let inner = &mut *self.in_flight.inner.borrow_mut();
        let Some(slot) = &mut inner.slots[self.key] else { return false };
        if !slot.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            slot.waker = Some(cx.waker().clone());
        }
        std::mem::take(&mut slot.is_due) || self.share.is_some()
    }

    /// Whether a rule needs the body parsed again and it isn't this request's turn yet. The task is woken for its turn.
    fn awaits_turn(&mut self, request: &exchange::Request, reads: Reads, cx: &Context<'_>) -> bool {
        let has_body = request.buffered.as_ref().is_some_and(|bytes| !bytes.is_empty());
        if !reads.body_map || !has_body {
            return false;
        }
        let share = self.share.get_or_insert_with(|| {
            let mut share = FairShare::default();
            // The first turn has to be waited for too.
            share.consume(usize::MAX);
            share
        });
        share.poll_ready(&mut Context::from_waker(cx.waker())).is_pending()
    }

    /// Repeats the checks of the request's start with the current views.
    #[cold]
    fn check(&mut self, watched: Watched<'_>, cx: &Context<'_>) -> Result<(), Rejection> {
        let Watched { request, caller, is_decided } = watched;
        if self.work().is_ended {
            return Err(shutdown::rejection());
        }
        self.describe_work(request);
        let now = Now::read();
        let routes = self.in_flight.views.routes.load_full();
        let began = request.route.as_ref().map(|route| route.reference.uid.as_str());
        let route = match request.routed {
            Some(_) => Some(routed::current(request, &routes)?),
            None => routes.route(request.service_host()).filter(|route| Some(route.reference.uid.as_str()) == began),
        };
        let route = route.ok_or_else(|| Rejection::new(Code::HostUnknown, "the Service is gone from this host"))?;
        let needed_no_login = caller.is_none() || request.is_at_anonymous_route();
        let route = super::anonymous::variant(request, route, &routes).filter(|_| needed_no_login).unwrap_or(route);
        route.check_served()?;
        route.check_egress(request.egress.as_deref())?;
        let needs_session = route.access == Access::Session || caller.is_some() && route.is_anonymous_variant();
        let session = if needs_session { Some(self.session(caller, route, now)?) } else { None };
        // A tool's request was made with a token for the tool's Service.
        let direct = session.as_ref().filter(|_| request.tool.is_none());
        if let Some(Err(cause)) = direct.map(|session| crate::identity::oauth::check_audience(Some(route), session)) {
            return Err(Rejection::new(Code::AccessWithdrawn, cause));
        }
        // A proof that only grows old doesn't end a request.
        let level = route.authentication.as_ref().map(|block| Assurance { age_max: None, ..block.assurance });
        if level
            .zip(session.as_ref().and_then(|session| session.status()))
            .is_some_and(|(level, status)| !level.is_met(status, now.unix))
        {
            return Err(Rejection::new(Code::AccessWithdrawn, "the Session doesn't meet `minAAL`"));
        }
        if is_decided && !self.is_checked(watched, session.as_ref(), route) {
            let reads = reads(session.as_ref(), route);
            if self.awaits_turn(request, reads, cx) {
                return Ok(());
            }
            let newest =
                |known: &Arc<SessionEntry>| self.in_flight.views.sessions.get(known.uid).unwrap_or(known.clone());
            let upstream = request.upstream_session.as_ref().filter(|_| reads.upstream).map(newest);
            decide(watched, session.as_ref(), route, upstream.as_deref(), reads, now)?;
        }
        self.share = None;
        let mut slot = Slot::of(request, session.as_ref(), route);
        // No decision yet: the pipeline will decide by the views of the request's start. Check again right after that.
        slot.is_due = !is_decided;
        self.session = session;
        self.route = Some(route.clone());
        let inner = &mut *self.in_flight.inner.borrow_mut();
        inner.first_end_unix = inner.first_end_unix.min(slot.ends_unix);
        if let Some(own) = &mut inner.slots[self.key] {
            slot.waker = own.waker.take();
            slot.work = own.work;
            *own = slot;
        }
        Ok(())
    }

    /// Whether policies have allowed this very Session and route, and no rule reads the time or the Session that serves it.
    fn is_checked(&self, watched: Watched<'_>, session: Option<&Arc<SessionEntry>>, route: &Arc<Route>) -> bool {
        let (known_session, known_route) = match &self.route {
            Some(route) => (self.session.as_ref(), Some(route)),
            None => (watched.caller.map(|caller| &caller.session), watched.request.route.as_ref()),
        };
        known_session.map(address) == session.map(address)
            && known_route.map(address) == Some(address(route))
            && !reads(session, route).now
            && !(reads(session, route).upstream && watched.request.upstream_session.is_some())
    }

    /// The caller's Session, if it is still valid.
    fn session(&mut self, caller: Option<&Caller>, route: &Route, now: Now) -> Result<Arc<SessionEntry>, Rejection> {
        let revoked = |cause: &str| Rejection::new(Code::SessionRevoked, cause);
        let Some(Caller { session: known, .. }) = caller else {
            return Err(Rejection::new(Code::AccessWithdrawn, "the Service asks for a Session now"));
        };
        self.in_flight.view_age.check()?;
        let sessions = &self.in_flight.views.sessions;
        let entry = match known.bearer {
            Some(_) => bearer::renew(self.session.as_ref().unwrap_or(known), route, &sessions.issuers(), now)?,
            None => sessions.get(known.uid).ok_or_else(|| revoked("the Session is gone"))?,
        };
        if let Some(end) = gate::ended(&entry, now.unix) {
            let code = if end.is_expiry() { Code::SessionExpired } else { Code::SessionRevoked };
            return Err(Rejection::new(code, end.reason()));
        }
        if let Some(token) = &mut self.token {
            // An expired token doesn't end the request, which belongs to the Session.
            if entry.is_revoked(*token, now.unix) {
                return Err(revoked("the access token was revoked"));
            }
            if let Some(live) = entry.tokens.iter().find(|live| live.id == token.id) {
                *token = *live;
            }
        }
        Ok(entry)
    }
}

/// Repeats gates and policies with what is still held of the request.
fn decide(
    Watched { request, caller, .. }: Watched<'_>,
    session: Option<&Arc<SessionEntry>>,
    route: &Arc<Route>,
    upstream: Option<&SessionEntry>,
    reads: Reads,
    now: Now,
) -> Result<(), Rejection> {
    let withdrawn = |cause: &str| Rejection::new(Code::AccessWithdrawn, cause);
    if reads.headers && !request.has_headers {
        return Err(withdrawn("a rule reads headers now, which none did when the request began"));
    }
    let reparsed = if reads.body_map && request.body_map.is_none() {
        let invalid = |error| withdrawn(&format!("a rule reads the body as JSON now: {error}"));
        body::reparse_map(request).map_err(invalid)?
    } else {
        None
    };
    let context = RequestContext::new(request, None).with_body_map(reparsed.as_ref());
    let seen = octelium_actors::context_of(route, session.map(AsRef::as_ref), Some(&context), now.unix_nanos);
    let decision = authorize::decide(route, session, &seen);
    if let Some((began, session)) = caller.zip(session).filter(|_| !route.closing_marks.is_empty()) {
        super::closed::check_in_flight(request, route, &began.session, session)?;
    }
    let is_allowed_as_before = |seen: &octelium_policy::Context<'_>| {
        let sessions = caller.zip(session).filter(|_| reads.mark_rules);
        sessions.is_some_and(|(began, session)| marks::allow_as_before(request, route, &began.session, session, seen))
    };
    if !approval::still_allows(request, &decision) && !is_allowed_as_before(&seen) {
        return Err(withdrawn(decision.reason.name()));
    }
    let allows = |upstream: &SessionEntry| {
        authorize::allows_upstream(session, route, &context, upstream, now.unix_nanos) || {
            let upstream = octelium_actors::subject::upstream_of(upstream);
            is_allowed_as_before(&octelium_policy::Context { upstream: Some(&upstream), ..seen })
        }
    };
    match upstream.is_none_or(allows) {
        true => Ok(()),
        false => Err(withdrawn("a policy denies the Session that serves the request")),
    }
}
