//! Members that don't answer or are unwell, and a cluster that can't decide anything.

use octelium_api::{control::Node, core::event::Type};

use super::{
    Outcome,
    found::{Found, Problem},
    words,
};
use crate::{Inner, cluster::nodes};

const PAGE: &str = "/console/cluster";
/// Log entries that a node may lack.
const LAG_MAX: u64 = 1000;
const SKEW_MILLISECONDS_MAX: u64 = 5000;
/// The faults in the keys of a node that answers, the worst first.
const FAULTS: [&str; 4] = ["disk", "lag", "unready", "clock"];

pub(super) async fn read(inner: &Inner) -> Found {
    let (cluster, mut found) = (nodes::cluster(inner).await, Found::new(inner));
    if !cluster.warning.is_empty() {
        found.add(Problem {
            kind: Type::NodeUnhealthy,
            key: "cluster".to_owned(),
            is_critical: true,
            team: "",
            subject: &inner.store.domain,
            title: "The cluster can't make changes".to_owned(),
            detail: cluster.warning.clone(),
            path: PAGE,
        });
    }
    for node in &cluster.nodes {
        let Some((fault, is_critical, state, detail)) = fault_of(node) else { continue };
        let unknown = |hidden| (format!("node/{}/{hidden}", node.id), Outcome::Unknown);
        found.absent.extend(hidden_by(fault).iter().map(unknown));
        found.add(Problem {
            kind: if node.is_reachable { Type::NodeUnhealthy } else { Type::NodeLost },
            key: format!("node/{}/{fault}", node.id),
            is_critical,
            team: "",
            subject: &node.id,
            title: format!("Node {} {state}", node.id),
            detail,
            path: PAGE,
        });
    }
    found
}

/// Only a node's worst fault is reported, so nothing is known of the lesser ones.
fn hidden_by(fault: &str) -> &'static [&'static str] {
    &FAULTS[FAULTS.iter().position(|it| *it == fault).map_or(0, |at| at + 1)..]
}

/// The fault's name, whether it is critical, its words in a title, and the detail.
fn fault_of(node: &Node) -> Option<(&'static str, bool, &'static str, String)> {
    let skew = node.clock_skew_milliseconds.unwrap_or_default().unsigned_abs();
    Some(match node {
        Node { is_reachable: false, id, address, unreachable_reason, .. } => {
            let remedy = format!("Start it again, or run `octeliumctl cluster remove {id}` if it is gone for good.");
            ("lost", true, "doesn't answer", format!("At {address}: {unreachable_reason}. {remedy}"))
        }
        Node { is_disk_full: true, .. } => {
            ("disk", true, "has a full disk", "Free some space in its data directory.".to_owned())
        }
        Node { lag: LAG_MAX.., .. } => {
            let detail = format!("It lacks {} log entries. Check its disk and network.", words::number(node.lag));
            ("lag", false, "lags behind", detail)
        }
        Node { is_heard: Some(true), is_ready: false, is_drained: false, .. } => (
            "unready",
            false,
            "isn't ready",
            "Send callers to other nodes, and run `octelium-node status` there.".to_owned(),
        ),
        _ if skew > SKEW_MILLISECONDS_MAX => {
            let detail = format!("It is off by {}. Check its time service.", words::span(skew / 1000));
            ("clock", false, "has a wrong clock", detail)
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_hides_only_lesser_ones() {
        let hidden = |node: &Node| hidden_by(fault_of(node).unwrap().0);
        let skewed = Node { is_reachable: true, clock_skew_milliseconds: Some(9000), ..Node::default() };
        assert!(hidden(&skewed).is_empty());
        assert_eq!(hidden(&Node { is_disk_full: true, ..skewed }), ["lag", "unready", "clock"]);
        assert_eq!(hidden(&Node::default()), FAULTS);
    }
}
