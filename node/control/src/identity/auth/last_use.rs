//! Records when API keys and people's Sessions were last used. Each node writes what its own requests report.

use std::time::Duration;

use octelium_actors::sessions::key_uses::{KeyUse, PERIOD_SECONDS};
use octelium_api::{Kind, Object};
use prost_types::Timestamp;
use uuid::Uuid;

use super::session::SKEW_SECONDS_MAX;
use crate::{
    Control,
    change::{
        operation,
        plan::{Actor, Plan},
        rejection::Rejection,
    },
};

/// The most keys in one change.
const AT_ONCE_MAX: usize = 256;
/// The shortest time between two changes.
const PAUSE: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(10);

impl Control {
    /// Records the uses of API keys, for as long as the node runs.
    pub async fn record_key_uses(self) {
        let store = &self.inner.store;
        let actor = Actor { operation: operation::KEY_USE.to_owned(), ..Actor::default() };
        loop {
            let mut uses = store.views.sessions.key_uses.take(AT_ONCE_MAX).await;
            // Busy keys are reported on all nodes as a period begins. The first to write saves the others their change.
            tokio::time::sleep(Duration::from_millis(Uuid::new_v4().as_bytes()[0].into())).await;
            // A plan takes each resource once: the latest use.
            uses.sort_unstable_by_key(|used| -used.at_unix);
            let change = || {
                store.change(&actor, |plan| {
                    uses.iter().for_each(|used| record(plan, *used));
                    Ok::<_, Rejection>(())
                })
            };
            while let Err(error) = change().await {
                tracing::debug!(%error, "the use of API keys can't be recorded now");
                tokio::time::sleep(RETRY_DELAY).await;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

fn record(plan: &mut Plan, used: KeyUse) {
    let uid = Uuid::from_u128(used.uid).to_string();
    if let Some(stored) = plan.state().get(Kind::Session, &uid).cloned()
        && let Object::Session(mut session) = stored.object.clone()
    {
        let last = &mut session.status.get_or_insert_default().last_used_at;
        // Other nodes report the same use.
        if last.is_none_or(|known| known.seconds + PERIOD_SECONDS / 2 < used.at_unix) {
            *last = Some(Timestamp { seconds: used.at_unix, nanos: 0 });
            plan.edit(&stored, session);
        }
        return;
    }
    let Some(stored) = plan.state().get(Kind::Credential, &uid).cloned() else { return };
    let Object::Credential(mut key) = stored.object.clone() else { return };
    let last = &mut key.status.get_or_insert_default().last_used_at;
    // A time in the future comes from a wrong clock, and would hide every use until then.
    let known = last.map(|at| at.seconds).filter(|at| *at <= plan.now().unix() + SKEW_SECONDS_MAX);
    if known.is_none_or(|known| known / PERIOD_SECONDS < used.at_unix / PERIOD_SECONDS) {
        *last = Some(Timestamp { seconds: used.at_unix, nanos: 0 });
        plan.edit(&stored, key);
    }
}
