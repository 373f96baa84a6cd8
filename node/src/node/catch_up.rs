//! A start without a quorum: when the node stops waiting for one, and what it puts off until there is one.

use std::{future::pending, net::IpAddr, sync::Arc, time::Duration};

use anyhow::Result;
use octelium_consensus::{Freshness, Replica};
use octelium_control::Control;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{ClusterStart, Membership, contacts::LastContacts},
    system::handover,
    tasks::{Monitor, Tasks},
    telemetry::metrics::readiness::Majority,
};

/// Nodes that start together find each other within this time.
const MAJORITY_WITHIN: Duration = Duration::from_secs(1);
/// A majority that answers has this long to elect a leader and bring the node up to date.
const LEADER_WITHIN: Duration = Duration::from_secs(10);
/// A node that has answered within this time counts as running.
const SILENT_AFTER: Duration = Duration::from_secs(5);
const AGAIN_AFTER: Duration = Duration::from_millis(250);

/// Resolves when the node should serve what it stored. A new node, a removed one and a copy go on waiting.
pub(crate) async fn give_up(entering: Option<&ClusterStart>, replica: &Replica, freshness: &Freshness) {
    let Some(entering) = entering else { return pending().await };
    let may_serve = || replica.known_members().len() > 1 && entering.may_serve_stored() && !replica.is_refetching();
    let began = Instant::now();
    // The previous program served without a quorum too, and asking silent nodes would keep its callers waiting.
    if handover::has_taken_over() && freshness.age() > SILENT_AFTER {
        sleep(MAJORITY_WITHIN).await;
        if may_serve() {
            return;
        }
    }
    loop {
        sleep(AGAIN_AFTER).await;
        // Nodes that still take this one for a copy look silent, and may stop doing so while they are asked.
        let was_accepted = may_serve();
        let Ok(has_majority) = replica.reaches_majority().await else { continue };
        let patience = if has_majority { LEADER_WITHIN } else { MAJORITY_WITHIN };
        if began.elapsed() >= patience && was_accepted && may_serve() {
            return;
        }
    }
}

/// Keeps a node unready that is only behind a majority which answers, so that a rolling restart waits for it.
pub fn follow_majority(
    replica: &Replica,
    freshness: &Freshness,
    contacts: &LastContacts,
    tasks: &mut Tasks,
) -> Arc<Mutex<Majority>> {
    let (replica, freshness, contacts) = (replica.clone(), freshness.clone(), contacts.clone());
    let is_behind = move || {
        let answers = |node| node == replica.node_id() || contacts.silent(node).is_some_and(|it| it < SILENT_AFTER);
        let voters = replica.known_members().into_iter().filter(|member| member.is_voter);
        let (running, silent): (Vec<_>, Vec<_>) = voters.partition(|voter| answers(voter.id));
        !freshness.has_caught_up() && running.len() > silent.len()
    };
    if !is_behind() {
        return Arc::default();
    }
    let majority = Arc::new(Mutex::new(Majority::Elsewhere));
    tasks.finishing("majority", (is_behind, majority.clone()), |(is_behind, majority)| async move {
        while is_behind() {
            sleep(AGAIN_AFTER).await;
        }
        *majority.lock() = Majority::Unknown;
    });
    majority
}

/// What each start writes to the log.
#[derive(Clone)]
pub struct Announcement {
    pub replica: Replica,
    pub control: Control,
    pub membership: Option<Arc<Membership>>,
    pub ips: Vec<IpAddr>,
}

impl Announcement {
    pub async fn send(&self) -> Result<()> {
        if let Some(membership) = &self.membership {
            Box::pin(membership.announce(&self.replica, &self.control)).await?;
        }
        if let Err(error) = Box::pin(self.control.announce(self.replica.node_id(), &self.ips)).await {
            tracing::warn!(%error, "this node's Gateway can't be written now");
        }
        Ok(())
    }

    pub async fn send_when_caught_up(self, monitor: Monitor) {
        if let Err(error) = Box::pin(self.replica.ready()).await {
            return monitor.fail(error.to_string());
        }
        while let Err(error) = self.send().await {
            tracing::warn!(error = %format!("{error:#}"), "trying again");
            sleep(LEADER_WITHIN).await;
        }
    }
}
