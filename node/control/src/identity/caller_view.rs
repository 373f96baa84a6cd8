//! The Services as one caller sees them.
//!
//! Callers see only the Services that might serve them. If scopes, the kind of Session or the policies refuse every
//! request of a caller, a Service doesn't exist for it.

use std::sync::Arc;

use octelium_actors::{
    access,
    router::{Access, Route, Routes},
    sessions::{SessionEntry, scope},
    subject::Resource,
};
use octelium_api::{Kind, core::session::status, name};
use octelium_consensus::{State, Stored, spawn::spawn_blocking};
use tonic::Status;

use crate::{
    Inner,
    change::{list, rejection::Rejection},
};

/// The caller, and the state by which it is answered.
pub struct CallerView {
    pub session: Arc<SessionEntry>,
    pub state: Arc<State>,
    pub routes: Arc<Routes>,
    pub now_unix_nanos: i64,
    /// What rules see as `ctx.session`, if that is one which the caller is about to start.
    pub next_session: Option<Resource>,
}

impl CallerView {
    pub fn of(inner: &Inner, session: Arc<SessionEntry>) -> Self {
        Self {
            session,
            state: inner.store.state(),
            routes: inner.store.views.routes.load_full(),
            now_unix_nanos: inner.store.now().unix_nanos(),
            next_session: None,
        }
    }

    /// Whether some request of the caller to this Service could be answered by it.
    fn may_use(&self, stored: &Stored) -> bool {
        let metadata = stored.object.metadata();
        let is_hidden = metadata.is_some_and(|metadata| metadata.is_user_hidden || metadata.is_system_hidden);
        if is_hidden || octelium_api::route::is_service(&stored.object) {
            return false;
        }
        let Some(route) = route(&self.routes, stored.object.name()) else { return false };
        if route.is_disabled || route.broken.is_some() {
            return false;
        }
        match route.access {
            Access::Anonymous => true,
            Access::AnonymousWithPolicy => self.could_be_allowed(route, None),
            Access::Session => {
                (route.is_public || self.session.kind == status::Type::Client)
                    && scope::reaches(&self.session.scopes, stored.object.name(), None)
                    && self.session.bearer.as_ref().is_none_or(|bearer| bearer.is_taken_by(route))
                    && self.could_be_allowed(route, Some(&self.session))
            }
        }
    }

    fn could_be_allowed(&self, route: &Route, session: Option<&SessionEntry>) -> bool {
        let mut context = octelium_actors::context_of(route, session, None, self.now_unix_nanos);
        if let Some(next) = session.and(self.next_session.as_ref()) {
            context.session = Some(next);
        }
        access::could_allow(route, session, &context)
    }

    /// A Service that the caller may use. Any other is as if it weren't there, so that nobody learns by asking.
    pub fn find(&self, uid: &str, name: &str) -> Result<&Arc<Stored>, Rejection> {
        let stored = list::find(&self.state, Kind::Service, uid, name, "")?;
        match self.may_use(stored) {
            true => Ok(stored),
            false => Err(Rejection::not_found(Kind::Service, if name.is_empty() { uid } else { name })),
        }
    }

    pub fn services(&self) -> impl Iterator<Item = &Arc<Stored>> {
        self.state.list(Kind::Service).filter(|stored| self.may_use(stored))
    }
}

pub(crate) fn route<'a>(routes: &'a Routes, service: &str) -> Option<&'a Arc<Route>> {
    let hosts = name::hosts(service, &routes.domain);
    let mut all = hosts.public.iter().chain([&hosts.private_fqdn]);
    let found = all.find_map(|host| routes.route(host))?;
    // The host may belong to another Service by now.
    (found.reference.name == service).then_some(found)
}

impl Inner {
    /// Lists ask the policies of every Service, and anybody may ask for them: few at a time, beside other calls.
    pub(crate) async fn one_listing<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let turn = self.listings.acquire().await.map_err(|_| Status::unavailable("the node stops"))?;
        let listing = spawn_blocking(move || {
            let _turn = turn;
            work()
        });
        listing.await.map_err(|_| Status::unavailable("the list was interrupted"))
    }
}
