//! One state, compiled as the request path needs it. What a change doesn't touch comes from the views of the request path.

use std::{cell::RefCell, hash::Hash, sync::Arc, time::Instant};

use octelium_actors::{
    issuers::Issuers,
    policies::PolicyCache,
    reach::{self, Late},
    router::{Route, Routes, table::Table},
    sessions::{SessionEntry, Sessions, UserEntry, table},
};
use octelium_api::{
    Kind, Object,
    core::Scope,
    name::{self, API_SERVICE},
};
use octelium_consensus::{SealingKey, State};
use octelium_policy::BoundedMap;
use uuid::Uuid;

use super::review::compare::touched::Touched;
use crate::change::{
    clock::{Clock, Now},
    store::Store,
};

/// The Services that are compiled between two looks at the deadline.
const COMPILED_AT_ONCE: usize = 128;
/// The most entries of Sessions that are kept.
const ENTRIES_MAX: usize = 2_000;
/// A User is asked for several times in a row, and seldom later.
const TOUCHED_USERS_MAX: usize = 1_000;

type Entry = Option<Arc<SessionEntry>>;

/// The present state or a planned one. Its methods may block.
pub struct Compiled {
    pub(super) state: Arc<State>,
    pub(super) routes: Arc<Routes>,
    /// For what no view has, such as the policies of a Credential without a Session.
    pub(super) policies: Arc<PolicyCache>,
    pub(super) now: Now,
    /// Set if it is one side of a comparison.
    pub(super) touched: Option<Arc<Touched>>,
    /// `None` if every caller is compiled from `state`.
    callers: Option<Callers>,
    sealing: Arc<SealingKey>,
    /// By the uid of a Session, or by that of a User and whether the Service is public.
    entries: RefCell<BoundedMap<(String, bool), Entry, ENTRIES_MAX>>,
    users: RefCell<BoundedMap<String, Option<Arc<UserEntry>>, TOUCHED_USERS_MAX>>,
}

/// The views of Sessions and Users.
#[derive(Clone)]
struct Callers {
    sessions: Arc<Sessions>,
    users: Issuers,
}

impl Compiled {
    /// Compiles all Services of a state that no node serves.
    pub(super) fn new(state: Arc<State>, domain: &str, sealing: Arc<SealingKey>) -> Self {
        let policies = Arc::<PolicyCache>::default();
        let routes = Table::build(domain, policies.clone(), &state, Some(sealing.clone())).view();
        Self::of(state, routes, policies, sealing, Now::at(Clock::system().unix()))
    }

    /// Takes the views by which requests are decided now.
    pub(super) fn present(store: &Store, state: Arc<State>) -> Self {
        let sessions = store.views.sessions.clone();
        let users = Issuers::clone(&sessions.issuers());
        let policies = PolicyCache::over(&store.views.policies);
        let present = Self::of(state, store.views.routes.load_full(), policies, store.sealing.clone(), store.now());
        Self { callers: Some(Callers { sessions, users }), ..present }
    }

    fn of(
        state: Arc<State>,
        routes: Arc<Routes>,
        policies: Arc<PolicyCache>,
        sealing: Arc<SealingKey>,
        now: Now,
    ) -> Self {
        Self {
            state,
            routes,
            policies,
            now,
            touched: None,
            callers: None,
            sealing,
            entries: RefCell::default(),
            users: RefCell::default(),
        }
    }

    /// A later state. It compiles the Services that the router would, if that state were applied.
    pub(super) fn later(&self, state: Arc<State>) -> Self {
        let policies = PolicyCache::over(&self.policies);
        let all = self.routes.hosted().chain(self.routes.routed.values()).chain(&self.routes.api);
        let mut table = Table::continuing(&self.routes, all, policies.clone(), self.sealing.clone());
        table.follow(&self.state, &state);
        Self::of(state, table.view(), policies, self.sealing.clone(), self.now)
    }

    /// One side of a comparison of access, with only what is `touched` as `state` has it.
    pub(super) fn side(&self, state: &Arc<State>, touched: &Arc<Touched>, deadline: Instant) -> Result<Self, Late> {
        let policies = PolicyCache::over(&self.policies);
        let replaced = touched.services.iter().filter_map(|name| self.route(name));
        let mut table = Table::continuing(&self.routes, replaced.clone(), policies.clone(), self.sealing.clone());
        replaced.for_each(|route| table.remove(&route.uid));

        let services: Vec<_> = touched.services.iter().filter_map(|name| state.by_name(Kind::Service, name)).collect();
        for some in services.chunks(COMPILED_AT_ONCE) {
            reach::check(deadline)?;
            table.add_all(state, some);
        }
        let side = Self::of(state.clone(), table.view(), policies, self.sealing.clone(), self.now);
        Ok(Self { touched: Some(touched.clone()), callers: self.callers.clone(), ..side })
    }

    /// The Service of this name, in either form.
    pub(super) fn route(&self, service: &str) -> Option<&Arc<Route>> {
        match name::canonical_service(service) {
            full if full == API_SERVICE => self.routes.api.as_ref(),
            full => self.routes.service(&full).or_else(|| self.routes.routed.get(&full)),
        }
    }

    /// The Services that decide about requests, in no order. A Gateway's own Service only holds its listeners.
    pub(super) fn services(&self) -> impl Iterator<Item = &Arc<Route>> {
        let routed = self.routes.routed.values().filter(|route| route.routing.is_some());
        self.routes.hosted().chain(routed).chain(&self.routes.api)
    }

    /// The one of [`Self::services`] that has this name.
    pub(super) fn service(&self, name: &str) -> Option<&Arc<Route>> {
        self.route(name).filter(|route| route.routing.is_some() || self.routes.routed.get(name).is_none())
    }

    pub(super) fn user(&self, name: &str) -> Option<Arc<UserEntry>> {
        if self.callers.is_some() && self.touched.as_ref().is_none_or(|touched| !touched.users.contains(name)) {
            return self.present_user(name);
        }
        kept(&self.users, name.to_owned(), || {
            let state = State::clone(&self.state);
            table::user_of(&state, self.policies.clone(), state.by_name(Kind::User, name)?)
        })
    }

    /// A User as the view has it, even if it is touched.
    pub(super) fn present_user(&self, name: &str) -> Option<Arc<UserEntry>> {
        self.callers.as_ref()?.users.user(name)
    }

    pub(super) fn session(&self, session: &Object) -> Entry {
        if self.touched.as_ref().is_some_and(|touched| session.owners().any(|uid| touched.owners.contains(uid))) {
            return self.compile_session(session.uid());
        }
        self.session_by_uid(session.uid())
    }

    /// For a state that is no side of a comparison.
    pub(super) fn session_by_uid(&self, uid: &str) -> Entry {
        match &self.callers {
            Some(callers) => callers.sessions.get(Uuid::try_parse(uid).ok()?.as_u128()),
            None => kept(&self.entries, (uid.to_owned(), false), || self.compile_session(uid)),
        }
    }

    fn compile_session(&self, uid: &str) -> Entry {
        table::entry(&State::clone(&self.state), self.policies.clone(), uid)
    }

    /// See [`table::assumed`].
    pub(super) fn assumed(&self, user_uid: &str, route: &Route, scopes: Vec<Scope>) -> Entry {
        let make = |scopes| {
            // What it lends is freed with it.
            let state = State::clone(&self.state);
            let user = &state.get(Kind::User, user_uid)?.object;
            table::assumed(&state, self.policies.clone(), user, route.is_public, scopes)
        };
        if scopes.is_empty() {
            kept(&self.entries, (user_uid.to_owned(), route.is_public), || make(Vec::new()))
        } else {
            make(scopes)
        }
    }
}

fn kept<K: Hash + Eq, V: Clone, const MAX: usize>(
    known: &RefCell<BoundedMap<K, V, MAX>>,
    key: K,
    make: impl FnOnce() -> V,
) -> V {
    let mut known = known.borrow_mut();
    if let Some(value) = known.get(&key) {
        return value.clone();
    }
    let value = make();
    known.insert(key, value.clone());
    value
}
