//! The nodes' self-checks as the API, `octeliumctl check` and events show them.

use std::time::Duration;

use octelium_api::control::{Cluster, DependencyFault, Node, SelfCheck, self_check};
use octelium_consensus::check::{Health, Verdict};
use tokio::time::{Instant, sleep};

use crate::Inner;

/// A node's first check follows its start by a moment, which a script that asks at once shouldn't notice.
const FIRST_WITHIN: Duration = Duration::from_secs(3);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);

pub(super) fn of(verdict: Verdict) -> SelfCheck {
    let result = match verdict.health {
        Health::Pending => self_check::Result::Pending,
        Health::Passed => self_check::Result::Passed,
        Health::Blocked => self_check::Result::Blocked,
        Health::Failed => self_check::Result::Failed,
    };
    SelfCheck {
        result: result.into(),
        age_seconds: verdict.age.unwrap_or_default().as_secs(),
        problems: verdict.problems,
        remedy: verdict.remedy.to_owned(),
        damage: verdict.damage,
    }
}

/// The cluster, after a short wait for the first check of nodes that have just started.
pub(crate) async fn cluster_once_checked(inner: &Inner) -> Cluster {
    let is_new = |node: &Node| {
        let is_pending = node.self_check.as_ref().is_some_and(|check| check.result() == self_check::Result::Pending);
        is_pending && node.up_seconds < 10 * FIRST_WITHIN.as_secs()
    };

    let deadline = Instant::now() + FIRST_WITHIN;
    loop {
        let cluster = super::cluster(inner).await;
        if !cluster.nodes.iter().any(is_new) || Instant::now() >= deadline {
            return cluster;
        }
        sleep(ASK_AGAIN_AFTER).await;
    }
}

/// What keeps a node from being `ok` in `octeliumctl check`.
pub(crate) fn fault(node: &Node) -> Option<DependencyFault> {
    let fault =
        |problem: String, remedy: &str, is_warning| DependencyFault { problem, remedy: remedy.to_owned(), is_warning };
    let Some(check) = &node.self_check else {
        return Some(match node.is_reachable {
            true => fault("it runs an older version, which doesn't check itself".to_owned(), "Upgrade it.", true),
            false => {
                fault(format!("it doesn't answer: {}", node.unreachable_reason), "See `octeliumctl get nodes`.", false)
            }
        });
    };

    match check.result() {
        self_check::Result::Passed if check.damage.is_empty() => None,
        self_check::Result::Passed => Some(fault(check.damage.join(". "), CHECK_DISK, true)),
        self_check::Result::Failed | self_check::Result::Blocked => {
            Some(fault(check.problems.join("; "), &check.remedy, false))
        }
        self_check::Result::Pending | self_check::Result::Unset => {
            Some(fault("its first check hasn't ended".to_owned(), "Try again when it has caught up.", true))
        }
    }
}

pub(crate) const CHECK_DISK: &str = "Check its disk, and what else writes to its data directory.";
