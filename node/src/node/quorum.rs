//! Logs when this node loses the majority of its cluster, and when it has it back.

use std::{sync::Arc, time::Duration};

use octelium_consensus::tick;
use octelium_proxy::identity::view_age::ViewAge;

use crate::served::Served;

const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Goes on until it is stopped.
pub(crate) async fn watch(served: Arc<Served>, view_age: ViewAge) {
    let mut was_lost = false;
    loop {
        tick::sleep(LOOK_EVERY).await;
        let is_lost = view_age.freshness.is_quorum_lost() || view_age.is_too_old();
        if is_lost == was_lost {
            continue;
        }
        if is_lost {
            let warning = served.warning().await;
            if warning.is_empty() {
                continue; // it is over
            }
            let left = view_age.max.saturating_sub(view_age.freshness.age()).as_secs();
            tracing::error!("{warning}. Requests that need a Session are served for {left} s more");
        } else {
            tracing::info!("a majority of the cluster answers again");
        }
        was_lost = is_lost;
    }
}
