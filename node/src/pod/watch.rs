//! Finds out why a pod hears no leader: it was removed, it is cut off, or the cluster has lost its majority.

use std::{sync::atomic::Ordering, time::Duration};

use anyhow::anyhow;
use octelium_consensus::Replica;
use octelium_k8s::members::{leader::HEARTBEAT_EVERY, record::Record, roster::Roster, stop};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Pod,
    enter::RECORD_TIMEOUT,
    peers::{Cluster, Standing},
};
use crate::{served::Served, startup::StartupStage};

const CHECK_EVERY: Duration = Duration::from_millis(250);
/// A pod that has heard no leader for this long asks the other pods and the API server, and again at this interval.
const ASK_AFTER: Duration = Duration::from_millis(1_500);
/// If the record's heartbeat stands still for this long, no leader has a majority.
pub const HEARTBEAT_TIMEOUT: Duration = HEARTBEAT_EVERY.saturating_mul(3);

/// When the record's heartbeat was last seen to change. No two clocks are compared.
#[derive(Default)]
struct Heartbeat {
    /// The last count, and when it was read.
    read: Option<(u64, Instant)>,
    changed: Option<Instant>,
}

impl Heartbeat {
    /// `count` is `None` if the API server didn't answer. If it hasn't for long, this pod is probably the one that is cut off.
    fn stands_still(&mut self, count: Option<u64>, now: Instant) -> bool {
        if let Some(count) = count
            && self.read.replace((count, now)).is_some_and(|(last, _)| last != count)
        {
            self.changed = Some(now);
        }
        let is_recent = |then: Instant| now - then < HEARTBEAT_TIMEOUT;
        self.read.is_some_and(|(_, read)| is_recent(read)) && !self.changed.is_some_and(is_recent)
    }
}

impl Pod {
    /// Runs while the node waits for its cluster and while it serves, but not while it stops. Resolves when it has to
    /// start again.
    pub(crate) async fn watch(&self, replica: &Replica, served: &Served) -> anyhow::Error {
        let (node, sources) = (replica.node_id(), served.sources.get());
        let is_unrecorded = sources.is_none() && self.replaces.get().is_some();
        let cluster = match Cluster::of(&self.volume, node) {
            Ok(Some(cluster)) if !is_unrecorded => cluster,
            Ok(_) => return std::future::pending().await,
            Err(error) => return error,
        };
        self.answer_order(Err(anyhow!("this pod has joined its cluster")));
        let id = cluster.id.to_string();
        let is_other = |record: Option<&Record>| record.is_some_and(|record| record.names_other_than(&id));
        let mut heartbeat = Heartbeat::default();
        loop {
            if let Some(restart) = self.restart.get() {
                return self.start_again(&restart.0).await;
            }
            let hears_leader = sources.is_some_and(|sources| sources.view_age.freshness.age() < ASK_AFTER);
            if hears_leader && !is_other(self.observed.borrow().record.as_ref()) {
                heartbeat = Heartbeat::default();
                if let Some(control) = served.control.get() {
                    stop::clear_mark(replica, control).await.ok(); // repeated in the next round
                }
                sleep(CHECK_EVERY).await;
                continue;
            }
            let (record, answers) =
                tokio::join!(timeout(RECORD_TIMEOUT, Record::get(&self.release)), self.standings(cluster, node));
            let record = record.ok().and_then(Result::ok);
            let is_said = |standing| answers.iter().any(|(_, said)| *said == standing);
            if is_said(Standing::Stranger) {
                return self.start_over("this node was removed from its cluster").await;
            }
            if record.as_ref().is_some_and(|record| is_other(record.as_ref())) {
                return self.start_again("the release has another cluster now").await;
            }
            let count = record.map(|record| record.unwrap_or_default().heartbeat);
            let is_lost = heartbeat.stands_still(count, Instant::now()) && !is_said(Standing::Member);
            match sources {
                Some(sources) => sources.is_majority_lost.store(is_lost, Ordering::Relaxed),
                None => self.explain_wait(replica),
            }
            sleep(ASK_AFTER).await;
        }
    }

    /// Resolves once a majority says that this node was removed. Its own log may still call it a voter.
    pub(super) async fn removed(&self, node: u64) {
        let Ok(Some(cluster)) = Cluster::of(&self.volume, node) else { return std::future::pending().await };
        loop {
            sleep(ASK_AFTER).await;
            if self.standings(cluster, node).await.iter().any(|(_, said)| *said == Standing::Stranger) {
                return;
            }
        }
    }

    /// Says what to do if the StatefulSet was scaled down while the cluster couldn't follow.
    fn explain_wait(&self, replica: &Replica) {
        let Some(set) = self.observed.borrow().stateful_set.clone() else { return };
        let Some(replicas) = Roster::of(replica).replicas_needed(&replica.known_members(), &set) else {
            return self.startup.set(StartupStage::WAITS_FOR_MAJORITY);
        };
        self.wait_for(format!(
            "most voters are in pods that are scaled away. Bring them back with `{}`, and scale down once they are ready. If their \
             volumes are lost: `{}`",
            self.kubectl(&format!("scale statefulset {} --replicas={replicas}", self.release.name)),
            self.kubectl(&format!("exec {} -- octelium-node recover --others-are-gone", self.settings.name)),
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_change_of_the_heartbeat_shows_a_leader() {
        let (mut heartbeat, now) = (Heartbeat::default(), Instant::now());
        let mut still = |count, seconds| heartbeat.stands_still(count, now + Duration::from_secs(seconds));
        assert!(!still(None, 0));
        assert!(still(Some(7), 0), "it may be years old");
        assert!(!still(Some(8), 1) && !still(Some(8), 5) && still(Some(8), 13));
        assert!(still(None, 17) && !still(None, 25), "one slow call changes nothing");
    }
}
