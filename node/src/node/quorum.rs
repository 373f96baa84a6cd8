//! Says when this node loses the majority of its cluster, and when it has it back.

use std::{sync::Arc, time::Duration};

use octelium_proxy::identity::view_age::ViewAge;
use tokio::time::MissedTickBehavior;

use crate::served::Served;

/// Another leader is found within this time.
const LOST_AFTER: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Goes on until it is stopped.
pub async fn watch(served: Arc<Served>, view_age: ViewAge) {
    let lost_after = LOST_AFTER.min(view_age.max);
    let mut tick = tokio::time::interval(LOOK_EVERY);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut was_lost = false;
    loop {
        tick.tick().await;
        let is_lost = view_age.freshness.age() > lost_after;
        if is_lost == was_lost {
            continue;
        }
        if is_lost {
            let warning = served.warning().await;
            if warning.is_empty() {
                continue; // it is over
            }
            let until = view_age.max.as_secs();
            tracing::error!("{warning}. After {until} s of this, requests that need a Session are refused");
        } else {
            tracing::info!("a majority of the cluster answers again");
        }
        was_lost = is_lost;
    }
}
