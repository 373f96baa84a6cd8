//! Members that don't answer or are unwell, and a cluster that can't decide anything.

use std::time::Duration;

use octelium_api::{
    control::{Node, SelfCheck, self_check},
    core::{Event, event::Type},
};
use octelium_consensus::RETURN_WITHIN;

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
const FAULTS: [&str; 6] = ["disk", "stall", "check", "lag", "unready", "clock"];
/// The words for a title, and the remedy.
const FULL: (&str, &str) = ("has a full disk", "Free some space in its data directory.");
const STALLED: (&str, &str) = ("has a stalled disk", "Check the volume of its data directory.");

pub(super) async fn read(inner: &Inner) -> Found {
    let (cluster, mut found) = (nodes::cluster(inner).await, Found::new(inner));
    if let Some(status) = &cluster.archive {
        super::archive::add(status, &inner.store.domain, &mut found);
    }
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
        add_damage(node, &mut found);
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

/// It is an event of its own, since the node works again while its disk may be failing.
fn add_damage(node: &Node, found: &mut Found) {
    let key = format!("node/{}/damage", node.id);
    match &node.self_check {
        Some(check) if check.damage.is_empty() => {}
        Some(check) => found.add(Problem {
            kind: Type::NodeUnhealthy,
            key,
            is_critical: false,
            team: "",
            subject: &node.id,
            title: format!("Node {} has found a damaged file", node.id),
            detail: format!("{}. {}", check.damage.join(". "), nodes::self_check::CHECK_DISK),
            path: PAGE,
        }),
        None => _ = found.absent.insert(key, Outcome::Unknown),
    }
}

/// How long an event of the self-check stays open before people are told. A step has been tried twice by then.
pub(super) fn settle_time(event: &Event) -> Option<Duration> {
    match event.key.strip_prefix("node/")?.rsplit_once('/')?.1 {
        "check" => Some(Duration::from_secs(15)),
        "damage" => Some(Duration::ZERO),
        _ => None,
    }
}

fn failure(node: &Node) -> Option<&SelfCheck> {
    node.self_check.as_ref().filter(|check| check.result() == self_check::Result::Failed)
}

/// A node can't tell whether the others are down or it is cut off, so this speaks only of itself.
pub(crate) async fn no_quorum(inner: &Inner) -> Option<Event> {
    let (store, id) = (&inner.store, format!("{:016x}", inner.store.replica.node_id()));
    let cluster = nodes::look(&store.replica, &store.views.peers.all()).await;
    let (answering, all) = nodes::voters(&cluster.nodes);
    let missing = cluster.nodes.iter().filter(|node| !node.is_reachable).map(|node| &node.address);
    let cause = match answering > all / 2 {
        true => "No leader answers it. Check the nodes' disks and network".to_owned(),
        false => format!("It has no answer from {}. Either they are down, or it is cut off", words::some(missing)),
    };
    let own = cluster.nodes.iter().find(|node| node.id == id).and_then(failure);
    let cause = own.map_or(cause, |check| format!("It fails its self-check: {}", check.problems.join("; ")));
    let detail = format!(
        "It reaches {answering} of {all} voters. {cause}. It accepts no changes, and refuses Sessions once its data is older than \
         `viewAgeMax`. Run `octelium-node status` there."
    );
    outage(inner, format!("Node {id} has no quorum"), detail)
}

/// About this node, which leads.
pub(crate) fn no_disk(inner: &Inner) -> Option<Event> {
    let replica = &inner.store.replica;
    let (state, remedy) = if replica.disk_stall().is_zero() { FULL } else { STALLED };
    let detail = format!("It leads the cluster, so changes and log-ins wait or fail. {remedy}");
    outage(inner, format!("Node {:016x} {state}", replica.node_id()), detail)
}

/// About this node, which leads, and whose heartbeats still pass.
pub(crate) fn no_commit(inner: &Inner) -> Option<Event> {
    let replica = &inner.store.replica;
    let cause = replica.commit_stall_cause()?;
    let detail = format!("Changes and revocations wait: {cause}. Check the network to those nodes, and their disks.");
    outage(inner, format!("Node {:016x} can't commit changes", replica.node_id()), detail)
}

fn outage(inner: &Inner, title: String, detail: String) -> Option<Event> {
    let (mut found, subject) = (Found::new(inner), &format!("{:016x}", inner.store.replica.node_id()));
    let key = format!("outage/{subject}");
    found.add(Problem {
        kind: Type::NodeUnhealthy,
        key,
        is_critical: true,
        team: "",
        subject,
        title,
        detail,
        path: PAGE,
    });
    found.events().first().cloned()
}

/// Whether it was taken out of service on purpose, and may still come back in time.
fn is_expected_back(node: &Node) -> bool {
    let is_recent = node.silent_milliseconds.is_none_or(|silent| Duration::from_millis(silent) < RETURN_WITHIN);
    (node.is_stopping || node.is_drained) && is_recent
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
            let remedy = format!("Start it again, or run `octeliumctl delete node {id}` if it is gone for good.");
            let is_planned = is_expected_back(node);
            let cause = if is_planned { "it was stopped or drained" } else { unreachable_reason.as_str() };
            ("lost", !is_planned, "doesn't answer", format!("At {address}: {cause}. {remedy}"))
        }
        Node { is_disk_full: true, .. } => ("disk", true, FULL.0, FULL.1.to_owned()),
        Node { disk_stall_milliseconds: 1.., .. } => {
            let span = words::span(node.disk_stall_milliseconds / 1000);
            ("stall", true, STALLED.0, format!("A write has taken {span}. {}", STALLED.1))
        }
        _ if let Some(check) = failure(node) => (
            "check",
            true,
            "fails its self-check",
            format!("At {}, {}. {}", node.address, check.problems.join("; "), check.remedy),
        ),
        Node { lag: LAG_MAX.., .. } => {
            let detail = format!("It lacks {} log entries. Check its disk and network.", words::number(node.lag));
            ("lag", false, "lags behind", detail)
        }
        Node { is_heard: Some(true), is_ready: false, is_drained: false, is_stopping: false, .. } => (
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
        assert_eq!(hidden(&Node { is_disk_full: true, ..skewed }), ["stall", "check", "lag", "unready", "clock"]);
        assert_eq!(hidden(&Node::default()), FAULTS);
    }

    #[test]
    fn planned_work_is_critical_only_if_the_node_stays_away() {
        let is_critical = |node: &Node| fault_of(node).map(|fault| fault.1);
        for away in [Node { is_stopping: true, ..Node::default() }, Node { is_drained: true, ..Node::default() }] {
            assert_eq!(is_critical(&Node { is_reachable: true, is_heard: Some(true), ..away.clone() }), None);
            assert_eq!(is_critical(&Node { silent_milliseconds: Some(290_000), ..away.clone() }), Some(false));
            assert_eq!(is_critical(&Node { silent_milliseconds: Some(300_000), ..away }), Some(true));
        }
    }
}
