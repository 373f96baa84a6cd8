//! What the state knows of nodes beside Raft's own list: the authority of their certificates, join tokens, and which
//! nodes are drained.

pub(crate) mod self_check;
mod zones;

use std::{collections::BTreeMap, time::Duration};

use octelium_actors::membership::Peer;
use octelium_api::{
    Kind, Object,
    control::{Cluster, Node, node::Role},
    status::CALLS_IN_FLIGHT,
};
use octelium_consensus::{
    Member, Replica, Status, StatusError, Write, check::verdicts, drained_key, state::keyspace, stopping_key,
};
use octelium_tokens::seal;
use subtle::ConstantTimeEq;
use tokio::time::{Instant, timeout};
use tonic::Code;
use zeroize::Zeroizing;

pub use crate::change::keys::open_key;
use crate::{
    Control, Error, Inner,
    change::{
        plan::Actor,
        rejection::{Rejection, Violation},
        revision::Subject,
    },
    cluster::{archive, handover},
    reports::usage,
};

/// The key that signs the nodes' certificates, and what belongs to it.
pub const CA_KEY: &str = keyspace::NODES_CA_KEY;
/// See [`CA_KEY`].
pub const CA_CERTIFICATE: &str = keyspace::NODES_CA_CERTIFICATE;
/// During a rotation: the certificate of the next CA, and then of the last one. Nodes trust it too.
pub const CA_OTHER: &str = keyspace::NODES_CA_OTHER;
/// The id of the cluster, a UUID.
pub const CLUSTER_ID: &str = keyspace::CLUSTER_ID;
pub(crate) const JOIN_PREFIX: &str = keyspace::JOIN_TOKENS;
/// Tokens that wait to be used, at most.
const TOKENS_MAX: usize = 256;
/// How long a removal waits for the calls of a node that still gets new ones.
const CALLS_WITHIN: Duration = Duration::from_secs(3);
/// The same for one that is drained or stops. With the archive, it fits into the minute for which `octeliumctl` waits.
const LAST_CALLS_WITHIN: Duration = Duration::from_secs(40);
/// How long a removal waits for its node's records to be archived.
const ARCHIVED_WITHIN: Duration = Duration::from_secs(10);

/// When a token ends, and the digest of its secret.
fn parse(stored: &[u8]) -> Option<(i64, &[u8])> {
    let (until, digest) = stored.split_first_chunk::<8>()?;
    Some((i64::from_be_bytes(*until), digest))
}

fn actor(operation: &str) -> Actor {
    Actor { operation: operation.to_owned(), ..Actor::default() }
}

fn rejected(rejection: Rejection) -> Error {
    Error::Rejected(rejection.to_string())
}

impl Control {
    /// Lets one node join that shows a secret with this digest within `ttl`.
    ///
    /// # Errors
    /// If there are too many tokens, or the change can't be committed.
    pub async fn add_join_token(&self, id: &str, digest: &[u8; 32], ttl: Duration) -> Result<(), Error> {
        let store = &self.inner.store;
        let key = format!("{JOIN_PREFIX}{id}");
        let actor = actor("createJoinToken");
        let done = store.change(&actor, |plan| {
            let now = plan.now().unix();
            let mut waiting = 0;
            let state = plan.state().clone();
            for (name, sealed) in state.keys_with(JOIN_PREFIX) {
                let opened = seal::open_key(&store.sealing, name, sealed);
                match opened.as_deref().and_then(|opened| parse(opened)) {
                    Some((until, _)) if until > plan.now().confirmed().unix() => waiting += 1,
                    _ => plan.key(Write::DeleteKey { name: name.to_owned() }),
                }
            }
            if waiting >= TOKENS_MAX {
                return Err(Rejection::new(
                    Code::ResourceExhausted,
                    format!("{TOKENS_MAX} join tokens are still unused: wait until one is used or expires"),
                ));
            }
            let until = now.saturating_add(i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX));
            let stored = Zeroizing::new([&until.to_be_bytes()[..], digest].concat());
            plan.key(Write::PutKey { name: key.clone(), sealed: seal::seal_key(&store.sealing, &key, &stored) });
            Ok(())
        });
        done.await.map(drop).map_err(rejected)
    }

    /// Uses a token up.
    ///
    /// # Errors
    /// If it doesn't exist, was used, has expired or has another secret; or the change can't be committed.
    pub async fn take_join_token(&self, id: &str, digest: &[u8; 32]) -> Result<(), Error> {
        let store = &self.inner.store;
        let key = format!("{JOIN_PREFIX}{id}");
        let actor = actor("join");
        let done = store.change(&actor, |plan| {
            let refuse = |why: &str| Err(Rejection::new(Code::PermissionDenied, why));
            let opened = plan.state().key(&key).and_then(|sealed| seal::open_key(&store.sealing, &key, sealed));
            let Some((until, expected)) = opened.as_deref().and_then(|opened| parse(opened)) else {
                return refuse("the join token is unknown here or was used before: make a new one");
            };
            if !bool::from(expected.ct_eq(digest)) {
                return refuse("the join token is wrong: copy all of it");
            }
            if plan.now().unix() >= until {
                return refuse("the join token has expired: make a new one");
            }
            plan.key(Write::TakeKey { name: key.clone() });
            Ok(())
        });
        done.await.map(drop).map_err(rejected)
    }

    /// Sets and clears marks in one change. A mark is a key whose name says all, so that it is read without the sealing key.
    ///
    /// # Errors
    /// If the change can't be committed.
    pub async fn change_marks(&self, set: &[String], clear: &[String]) -> Result<(), Error> {
        let store = &self.inner.store;
        let actor = actor("markNode");
        let done = store.change(&actor, |plan| {
            for name in clear {
                plan.key(Write::DeleteKey { name: name.clone() });
            }
            for name in set {
                plan.key(Write::PutKey { name: name.clone(), sealed: seal::seal_key(&store.sealing, name, b"") });
            }
            Ok::<_, Rejection>(())
        });
        done.await.map(drop).map_err(rejected)
    }

    /// Takes a node out of the cluster, as `octeliumctl delete node` does.
    ///
    /// # Errors
    /// If there is no such node, it is the last one, its calls would go uncharged, or too few others could decide it.
    pub async fn remove_node(&self, node: u64) -> Result<(), Error> {
        remove(&self.inner, &actor("removeNode"), &format!("{node:016x}"), false).await.map_err(rejected)
    }

    /// The text of the file with the sealing key, for a node that joins.
    pub fn reveal_sealing_key(&self) -> Zeroizing<String> {
        self.inner.store.sealing.reveal()
    }

    /// The cluster's domain.
    pub fn domain(&self) -> &str {
        &self.inner.store.domain
    }
}

/// The nodes of the cluster.
pub(crate) async fn cluster(inner: &Inner) -> Cluster {
    let (store, peers) = (&inner.store, inner.store.views.peers.all());
    let (mut cluster, skews, archive) =
        tokio::join!(look(&store.replica, &peers), store.measure_skews(), archive::status(inner));
    cluster.archive = Some(archive);
    for node in &mut cluster.nodes {
        let id = u64::from_str_radix(&node.id, 16).ok();
        node.clock_skew_milliseconds = id.and_then(|id| skews.of_nodes.get(&id).copied());
    }
    cluster
}

/// The nodes of the cluster, as far as this one can tell: it needs neither a leader nor a majority. `peers`: what gossip says.
pub async fn look(replica: &Replica, peers: &BTreeMap<u64, Peer>) -> Cluster {
    let statuses = replica.statuses().await;
    let is_refused = statuses.iter().any(|(_, status)| matches!(status, Err(StatusError::NotMember(_))));
    let mut verdicts = verdicts(&statuses);
    let told = statuses.into_iter().map(|(member, status)| {
        let peer = peers.get(&member.id);
        let is_stopping = replica.is_stopping(member.id)
            || status.as_ref().map_or_else(|_| replica.has_announced_stop(member.id), |status| status.is_stopping);
        let self_check = verdicts.remove(&member.id).map(self_check::of);
        Node { self_check, ..node(member, status, peer, is_stopping) }
    });
    let mut nodes: Vec<Node> = told.collect();
    nodes.sort_by(|a, b| a.id.cmp(&b.id));
    // A removed node is refused by the others, which still have their majority. `recover` would make it a second
    // cluster beside them.
    let warning = if is_refused && lacks_majority(&nodes) {
        "the other nodes say that this one is no member of their cluster: it was removed, or is yet to join. If it was removed, stop it, \
         empty its data directory and let it join again"
            .to_owned()
    } else {
        warning(&nodes)
    };
    let state = replica.state();
    let way_back = state.way_back().map(|release| release.version.to_owned()).unwrap_or_default();
    Cluster { warning, zones: zones::status(&nodes), nodes, level: state.level().0, way_back, ..Cluster::default() }
}

/// How many of the nodes that vote answer, and how many there are.
pub fn voters(nodes: &[Node]) -> (usize, usize) {
    let voters = nodes.iter().filter(|node| matches!(node.role(), Role::Leader | Role::Voter));
    voters.fold((0, 0), |(answering, all), node| (answering + usize::from(node.is_reachable), all + 1))
}

fn lacks_majority(nodes: &[Node]) -> bool {
    let (answering, all) = voters(nodes);
    all > 0 && answering <= all / 2
}

/// Why the cluster can't decide anything, and the remedy; empty if it can.
fn warning(nodes: &[Node]) -> String {
    let (answering, all) = voters(nodes);
    if lacks_majority(nodes) {
        let missing = nodes.iter().filter(|node| node.role() != Role::Learner && !node.is_reachable);
        let missing: Vec<_> = missing.map(|node| format!("{} ({})", node.id, node.address)).collect();
        return format!(
            "no majority: {answering} of the {all} nodes that vote can be reached from here, so nothing can be changed; bring back {}, or, if they are \
             lost for good, run `octelium-node recover`",
            missing.join(" or ")
        );
    }
    if all > 0 && !nodes.iter().any(|node| node.role() == Role::Leader) {
        return format!(
            "no leader: {answering} of the {all} nodes that vote can be reached from here, and are electing one; try again in a few seconds"
        );
    }
    String::new()
}

fn node(member: Member, status: Result<Status, StatusError>, peer: Option<&Peer>, is_stopping: bool) -> Node {
    let role = match &member {
        Member { is_leader: true, .. } => Role::Leader,
        Member { is_voter: true, .. } => Role::Voter,
        _ => Role::Learner,
    };
    let is_reachable = status.is_ok();
    let unreachable_reason = status.as_ref().err().map(ToString::to_string).unwrap_or_default();
    let status = status.unwrap_or_default();
    Node {
        id: format!("{:016x}", member.id),
        address: member.address,
        zone: member.zone,
        role: role.into(),
        is_drained: member.is_drained,
        log_index: member.matched,
        lag: member.lag,
        silent_milliseconds: member.silent.map(|silent| u64::try_from(silent.as_millis()).unwrap_or(u64::MAX)),
        is_reachable,
        version: status.version,
        level: status.level.0,
        applied_index: status.applied,
        up_seconds: status.up.as_secs(),
        is_heard: peer.map(|peer| peer.is_live),
        is_ready: peer.is_some_and(|peer| peer.is_live && peer.is_ready),
        load: peer.map_or(0, |peer| peer.load),
        unreachable_reason,
        clock_skew_milliseconds: None,
        is_disk_full: status.is_disk_full,
        disk_stall_milliseconds: u64::try_from(status.disk_stall.as_millis()).unwrap_or(u64::MAX),
        is_stopping,
        is_key_unavailable: false,
        self_check: None,
    }
}

/// Notes whether a node is to have others lead and vote in its place.
///
/// # Errors
/// If there is no such node, or the change can't be committed.
pub(crate) async fn set_drained(inner: &Inner, actor: &Actor, id: &str, is_drained: bool) -> Result<(), Rejection> {
    let node = known(inner, id)?.id;
    let store = &inner.store;
    let key = drained_key(node);
    let done = store.change(actor, |plan| {
        match (plan.state().key(&key).is_some(), is_drained) {
            (false, true) => {
                plan.key(Write::PutKey { name: key.clone(), sealed: seal::seal_key(&store.sealing, &key, b"") });
            }
            (true, false) => plan.key(Write::DeleteKey { name: key.clone() }),
            _ => {}
        }
        plan.record(Subject::Node.act(&[id], if is_drained { "drained" } else { "undrained" }));
        Ok::<_, Rejection>(())
    });
    done.await.map(drop)
}

/// Takes a node out of the cluster.
///
/// # Errors
/// If there is no such node, it is the last one, its calls would go uncharged, or too few others could decide it.
pub(crate) async fn remove(inner: &Inner, actor: &Actor, id: &str, is_forced: bool) -> Result<(), Rejection> {
    let began = Instant::now();
    // Another node may have taken the drain a moment ago. Without a leader, the removal itself says so.
    timeout(CALLS_WITHIN, inner.store.catch_up()).await.ok();
    let member = known(inner, id)?;
    let node = member.id;
    let is_leaving = is_leaving(inner, node);
    // The operator has other work, and tries again by itself.
    let within = if is_leaving && !is_forced && actor.session.is_some() { LAST_CALLS_WITHIN } else { CALLS_WITHIN };

    settle_calls(inner, &member, within, is_forced).await?;
    match Box::pin(archive::settle(&inner.store.replica, &member, ARCHIVED_WITHIN)).await {
        Ok(()) => {}
        // The operator's pod ends either way, and a member that is gone counts against the quorum.
        Err(error) if is_forced || actor.session.is_none() => {
            tracing::warn!(node = id, error, "a removal leaves records that aren't archived");
        }
        Err(error) => {
            let reason = format!("node {id} has records that aren't archived ({error}); try again, or add `--force`");
            return Err(Rejection::new(Code::FailedPrecondition, reason));
        }
    }
    // The operator removes a node once it has stopped, and a pod hands over while it stops.
    if actor.session.is_some() && Box::pin(handover::settle(inner, &member, began, is_forced)).await? {
        // It has gone on serving meanwhile.
        settle_calls(inner, &member, CALLS_WITHIN, is_forced).await?;
    }
    tracing::info!(node = id, user = actor.user_uid, "a node is removed");
    inner.store.replica.remove_member(node).await.map_err(|error| match error {
        octelium_consensus::Error::Members { reason } => Rejection::new(Code::FailedPrecondition, reason),
        error => unavailable(error),
    })?;
    // A removed id never comes back, so its marks and its Gateway go too. A node that has removed itself can't change
    // anything any more, and they stay.
    let done = inner.store.change(actor, |plan| {
        for name in [drained_key(node), stopping_key(node)] {
            if plan.state().key(&name).is_some() {
                plan.key(Write::DeleteKey { name });
            }
        }
        let is_its = |object: &Object| match object {
            Object::Gateway(gateway) => gateway.status.as_ref().is_some_and(|status| status.id == id),
            _ => false,
        };
        let gateways: Vec<_> =
            plan.state().list(Kind::Gateway).filter(|stored| is_its(&stored.object)).cloned().collect();
        gateways.iter().for_each(|gateway| plan.drop(gateway));
        plan.record(Subject::Node.act(&[id], "removed"));
        Ok::<_, Rejection>(())
    });
    if let Err(rejection) = done.await {
        tracing::debug!(refusal = ?rejection, "the marks of a removed node can't be deleted now");
    }
    Ok(())
}

fn is_leaving(inner: &Inner, node: u64) -> bool {
    inner.store.state().key(&drained_key(node)).is_some() || inner.store.replica.has_announced_stop(node)
}

/// Waits until all of a member's calls to models are charged.
async fn settle_calls(inner: &Inner, member: &Member, within: Duration, is_forced: bool) -> Result<(), Rejection> {
    let id = format!("{:016x}", member.id);
    let is_leaving = is_leaving(inner, member.id);
    match Box::pin(usage::removal::settle(&inner.store.replica, member, within)).await {
        Ok(()) => {}
        Err(uncharged) if is_forced => tracing::warn!(node = id, %uncharged, "a removal leaves usage uncharged"),
        Err(uncharged @ usage::removal::Uncharged::Calls(_)) if is_leaving => {
            let message = format!(
                "node {id} still {uncharged}; try again to wait longer, stop it if callers still reach it, or add `--force` to leave them uncharged"
            );
            let violation = Violation::coded(Code::FailedPrecondition, "", message);
            return Err(Violation { reason: CALLS_IN_FLIGHT, ..violation }.into());
        }
        Err(uncharged) => {
            let remedy = match uncharged {
                usage::removal::Uncharged::Starting => "wait until it has started",
                _ if is_leaving => "stop it",
                _ => "drain or stop it",
            };
            let reason = format!(
                "node {id} {uncharged}, which would never be charged; {remedy} and try again, or add `--force`"
            );
            return Err(Rejection::new(Code::FailedPrecondition, reason));
        }
    }
    Ok(())
}

fn known(inner: &Inner, id: &str) -> Result<Member, Rejection> {
    let members = inner.store.replica.known_members();
    let found = members.iter().find(|member| format!("{:016x}", member.id) == id).cloned();
    found.ok_or_else(|| {
        let known: Vec<_> = members.iter().map(|member| format!("{:016x}", member.id)).collect();
        let shown: String = id.chars().take(40).collect::<String>().escape_default().collect();
        Rejection::new(Code::NotFound, format!("there is no node `{shown}`; the nodes are {}", known.join(", ")))
    })
}

#[allow(clippy::needless_pass_by_value, reason = "it is the form that `map_err` wants")]
fn unavailable(error: octelium_consensus::Error) -> Rejection {
    Rejection::new(Code::Unavailable, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_cluster_lacks_is_said_with_the_remedy() {
        let node = |id: &str, role: Role, is_reachable| Node {
            id: id.to_owned(),
            address: format!("{id}:7443"),
            role: role.into(),
            is_reachable,
            ..Node::default()
        };
        let of = |nodes: &[(&str, Role, bool)]| {
            warning(&nodes.iter().map(|(id, role, is_reachable)| node(id, *role, *is_reachable)).collect::<Vec<_>>())
        };
        use Role::{Leader, Learner, Voter};
        assert_eq!(of(&[]), "", "it belongs to no cluster yet");
        assert_eq!(of(&[("a", Leader, true)]), "");
        assert_eq!(of(&[("a", Leader, true), ("b", Voter, true), ("c", Voter, false), ("d", Learner, false)]), "");
        let lost = of(&[("a", Voter, true), ("b", Voter, false), ("c", Voter, false), ("d", Learner, true)]);
        assert!(lost.starts_with("no majority: 1 of the 3 nodes that vote"), "{lost}");
        assert!(lost.contains("bring back b (b:7443) or c (c:7443), or"), "{lost}");
        assert!(of(&[("a", Learner, true), ("b", Voter, false)]).starts_with("no majority: 0 of the 1"));
        assert!(
            of(&[("a", Voter, true), ("b", Voter, true), ("c", Voter, false)]).starts_with("no leader: 2 of the 3")
        );
    }
}
