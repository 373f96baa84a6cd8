//! Finds out why a pod hears no leader: it was removed, it is cut off, or the cluster has lost its majority.

use std::time::Duration;

use anyhow::anyhow;
use octelium_consensus::Replica;
use octelium_k8s::members::{record::Record, roster::Roster, stop};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Pod,
    enter::RECORD_TIMEOUT,
    majority::{self, Outage, Survey},
    peers::{Cluster, Standing},
};
use crate::{served::Served, startup::StartupStage, telemetry::metrics::readiness::Majority};

const CHECK_EVERY: Duration = Duration::from_millis(250);
/// A pod that has heard no leader for this long asks the other pods and the API server, and again at this interval.
const ASK_AFTER: Duration = Duration::from_millis(1_500);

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
        let mut outage = Outage::default();
        loop {
            if let Some(restart) = self.restart.get() {
                return self.start_again(&restart.0).await;
            }
            let caught_up = sources.filter(|sources| sources.view_age.freshness.has_caught_up());
            if let Some(sources) = caught_up.filter(|sources| sources.view_age.freshness.age() < ASK_AFTER)
                && !is_other(self.observed.borrow().record.as_ref())
            {
                outage = Outage::default();
                *sources.majority.lock() = Majority::Elsewhere;
                if let Some(control) = served.control.get() {
                    stop::clear_mark(replica, control).await.ok(); // repeated in the next round
                }
                sleep(CHECK_EVERY).await;
                continue;
            }
            // Those that are asked.
            let pods = self.observed.borrow().pods.clone();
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
            let advice = self.advice(replica);
            if let Some(sources) = sources {
                let is_worse_off = sources.view_age.is_too_old() && is_said(Standing::Unknown);
                let sessions = if is_worse_off { sources.view_age.max } else { Duration::ZERO };
                let survey = Survey {
                    heartbeat: record.map(|record| record.unwrap_or_default().heartbeat),
                    has_majority: is_said(Standing::Member),
                    patience: match caught_up {
                        Some(_) => Duration::ZERO,
                        None => majority::patience(&self.settings.name, &pods, sessions),
                    },
                };
                let is_lost = outage.is_majority_lost(survey, Instant::now());
                let found = if is_lost { Majority::Lost { advice } } else { Majority::Elsewhere };
                let before = std::mem::replace(&mut *sources.majority.lock(), found.clone());
                if found != before
                    && let Majority::Lost { advice: Some(advice) } = found
                {
                    tracing::warn!("{advice}");
                }
            } else if let Some(advice) = advice {
                self.wait_for(advice);
            } else {
                self.startup.set(StartupStage::WAITS_FOR_MAJORITY);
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
    fn advice(&self, replica: &Replica) -> Option<String> {
        let set = self.observed.borrow().stateful_set.clone()?;
        let replicas = Roster::of(replica).replicas_needed(&replica.known_members(), &set)?;
        Some(format!(
            "most voters are in pods that are scaled away. Bring them back with `{}`, and scale down once they are ready. If their \
             volumes are lost: `{}`",
            self.kubectl(&format!("scale statefulset {} --replicas={replicas}", self.release.name)),
            self.kubectl(&format!("exec {} -- octelium-node recover --others-are-gone", self.settings.name)),
        ))
    }
}
