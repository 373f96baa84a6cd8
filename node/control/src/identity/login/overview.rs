//! What the portal shows a person about themselves: Services, Sessions, usage and budgets.

use std::sync::Arc;

use octelium_actors::{
    router::Route,
    sessions::{SessionEntry, gate},
};
use octelium_api::{
    Kind, Object,
    control::{ListBalancesRequest, ListBalancesResponse, SummarizeUsageRequest, SummarizeUsageResponse},
    core::Session,
};
use uuid::Uuid;

use super::{Holder, Logins, Reason, Refusal};
use crate::{
    change::plan::key,
    identity::{
        auth::session,
        caller_view::{CallerView, route},
    },
    reports::{balances, usage},
};

impl Logins {
    /// The Services that some request of the Session could reach.
    pub async fn services(&self, session: &Arc<SessionEntry>) -> Result<Vec<Arc<Route>>, Refusal> {
        let view = CallerView::of(&self.0, session.clone());
        let listing = self.0.one_listing(move || {
            view.services().filter_map(|stored| route(&view.routes, stored.object.name()).cloned()).collect()
        });
        listing.await.map_err(|status| Reason::Unavailable.because(status.message()))
    }

    /// The User's Sessions that can still be used, without tasks and those of API keys.
    pub fn sessions(&self, of: &SessionEntry) -> Vec<Session> {
        let (state, now) = (self.0.store.state(), self.0.store.now());
        let is_live = |session: &Session, uid: &str| {
            let entry = Uuid::parse_str(uid).ok().and_then(|uid| self.0.store.views.sessions.get(uid.as_u128()));
            session::is_live(session, now) && entry.is_some_and(|entry| gate::ended(&entry, now.unix()).is_none())
        };
        let live = state.owned_by(Kind::Session, &of.user.reference.uid).filter_map(|stored| match &stored.object {
            Object::Session(session)
                if !key::is_of_key(session) && !session::is_task(session) && is_live(session, stored.object.uid()) =>
            {
                Some(session.clone())
            }
            _ => None,
        });
        live.collect()
    }

    /// Ends the User's Session of this name, or else all of them. API keys stay, and so does what an administrator has blocked.
    pub async fn end_sessions(&self, of: &SessionEntry, name: Option<&str>) -> Result<(), Refusal> {
        let done = self.change(|plan| {
            let (holder, state) = (Holder::complete(plan, of)?, plan.state().clone());
            for stored in state.owned_by(Kind::Session, holder.stored_user.object.uid()) {
                if matches!(&stored.object, Object::Session(session) if !key::is_of_key(session) && !session::is_blocked(session))
                    && name.is_none_or(|name| name == stored.object.name())
                {
                    plan.drop(stored);
                }
            }
            Ok(())
        });
        done.await.map(drop)
    }

    /// What `ListBalances` tells the person.
    pub async fn balances(
        &self,
        session: &Arc<SessionEntry>,
        request: ListBalancesRequest,
    ) -> Result<ListBalancesResponse, Refusal> {
        let own = self.own(session).map_err(|status| Reason::NotOffered.because(status.message()))?;
        Ok(balances::list(&self.0, own, request).await?)
    }

    /// What `SummarizeUsage` tells the person of their own usage, as far as the nodes have reported it.
    pub async fn usage(
        &self,
        session: &Arc<SessionEntry>,
        request: SummarizeUsageRequest,
    ) -> Result<SummarizeUsageResponse, Refusal> {
        let own = self.own(session).map_err(|status| Reason::NotOffered.because(status.message()))?;
        let _turn = self.0.listings.acquire().await.map_err(|error| Reason::Unavailable.because(error))?;
        Ok(usage::of_own(&self.0, &own, SummarizeUsageRequest { skip_latest: true, ..request }).await?)
    }
}
