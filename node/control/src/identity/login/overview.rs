//! What the portal shows a person about themselves: Services, Sessions, usage and budgets.

use std::sync::Arc;

use octelium_actors::{
    router::Route,
    sessions::{SessionEntry, gate},
};
use octelium_api::{
    Kind, Object,
    control::{self, SummarizeUsageRequest},
    core::Session,
};
use uuid::Uuid;

use super::{Entitlements, Holder, Logins, Reason, Refusal, budgets::Moment};
use crate::{
    change::plan::key,
    identity::{
        auth::session,
        caller_view::{CallerView, route},
    },
    reports::usage,
};

/// The most rows by key and Service. Keys come and go, so a month can have many.
const KEY_ROWS_MAX: u32 = 200;

/// A person's calls to models, and their metered requests to other Services.
pub struct Usage {
    /// Like `December 2026`.
    pub month: String,
    /// The calls to models in that month, by Service, model and payer.
    pub by_model: Vec<control::Usage>,
    pub by_day: Vec<control::Usage>,
    /// By key and Service, the costliest first.
    pub by_key: Vec<control::Usage>,
    /// Whether `by_key` leaves rows out.
    pub has_more_keys: bool,
    pub total: control::Usage,
    /// Whether every node has reported its latest requests.
    pub is_current: bool,
    pub entitlements: Entitlements,
}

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

    pub async fn usage(&self, session: &Arc<SessionEntry>) -> Result<Usage, Refusal> {
        let turn = self.0.listings.acquire().await.map_err(|error| Reason::Unavailable.because(error))?;
        let now = jiff::Timestamp::from_second(self.now_unix()).unwrap_or_default();
        let request = |by: &str, limit| SummarizeUsageRequest {
            by: by.split(',').map(str::to_owned).collect(),
            limit,
            skip_latest: true,
            since: now.strftime("%Y-%m-01").to_string(),
            ..SummarizeUsageRequest::default()
        };
        let is_current = usage::flush(&self.0).await.is_empty();
        let own = self.own(session).map_err(|status| Reason::NotOffered.because(status.message()))?;
        let mut by_model = usage::of_own(&self.0, &own, request("service,model,payer", 0)).await?;
        // Metered requests have no model.
        by_model.rows.retain(|row| row.names.get(1).is_some_and(|model| !model.is_empty()));
        let by_day = usage::of_own(&self.0, &own, request("day", 0)).await?;
        let by_key = usage::of_own(&self.0, &own, request("key,service", KEY_ROWS_MAX)).await?;
        drop(turn);

        // Only now, since the nodes have reported what was spent.
        let (store, inner, session) = (&self.0.store, self.0.clone(), session.clone());
        let moment = Moment {
            state: store.replica.state(),
            routes: self.routes(),
            log_time: store.replica.about_log_time(),
            unix_nanos: store.views.clock.unix_nanos(store.now().unix_nanos()),
        };
        let listing =
            self.0.one_listing(move || moment.entitlements(&session, |uid| inner.store.views.sessions.get(uid)));
        let entitlements = listing.await.map_err(|status| Reason::Unavailable.because(status.message()))?;
        Ok(Usage {
            month: now.strftime("%B %Y").to_string(),
            by_model: by_model.rows,
            by_day: by_day.rows,
            by_key: by_key.rows,
            has_more_keys: by_key.row_count > u64::from(KEY_ROWS_MAX),
            total: by_day.total.unwrap_or_default(),
            is_current,
            entitlements,
        })
    }
}
