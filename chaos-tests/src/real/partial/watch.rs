//! The phases in which a cluster is observed: under its fault, when that is lifted, and after a restart of all nodes.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures_util::future::join_all;
use octelium_consensus::spawn::boxed;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    callers::{REVOKED, VALID},
    cluster::Cluster,
};
use crate::{
    invariants::partial::{Exit, Fate, Health, Node, State, agreed},
    real::patiently,
};

/// By then, a large change is on the wire.
const REVOKE_AFTER: Duration = Duration::from_secs(5);
const ROUND: Duration = Duration::from_secs(1);
/// A failed check that shows for less than this time may be missed.
const LIST_EVERY: Duration = Duration::from_secs(10);
/// A node that wakes up or is reached again has this long to show an old state.
const LIFTED_LENGTH: Duration = Duration::from_secs(5);
const SERVES_WITHIN: Duration = Duration::from_secs(60);

/// Calls all nodes for so long, and then notes their health and their states.
pub async fn under_fault(cluster: &mut Cluster, length: Duration) -> Result<()> {
    let callers = begin_calls(cluster, length);
    note_exits(cluster, length).await?;
    conclude(cluster, callers).await;
    Ok(())
}

/// The same, with a look at `get nodes` every few seconds.
pub async fn without_fault(cluster: &mut Cluster, length: Duration) -> Result<()> {
    let callers = begin_calls(cluster, length);
    let end = Instant::now() + length;
    for viewer in (0..cluster.nodes.len()).cycle().take_while(|_| Instant::now() < end) {
        note_exits(cluster, LIST_EVERY).await?;
        note_health(cluster, viewer).await;
    }
    conclude(cluster, callers).await;
    Ok(())
}

/// Mends the network and wakes paused nodes. Damaged files stay as the nodes have left them.
pub async fn lift(cluster: &mut Cluster) -> Result<()> {
    let mut callers = JoinSet::new();
    for node in 0..cluster.nodes.len() {
        cluster.nodes.network.mend(node)?;
        if !cluster.nodes.has_ended(node)? {
            cluster.nodes.signal(node, "CONT")?;
        }
        callers.spawn(boxed(cluster.callers.clone().keep_requesting(node)));
    }
    note_exits(cluster, LIFTED_LENGTH).await
}

/// Kills all nodes, starts those that may run and those that must refuse to, and notes what they serve.
pub async fn restart(cluster: &mut Cluster) -> Result<()> {
    let earlier_events = cluster.callers.run.lock().events.len();
    cluster.nodes.kill_all().await?;
    let started = numbers(cluster, |node| match node.expected.fate {
        Fate::Serves | Fate::Runs | Fate::Exits => true,
        Fate::ServesOrExits => node.exit.is_none(),
        Fate::Killed => false,
    });
    for node in &started {
        cluster.nodes.start(*node, None, &[])?;
    }

    let deadline = Instant::now() + SERVES_WITHIN;
    let mut serving = Vec::new();
    for node in started {
        match wait_until_serving(cluster, node, deadline).await {
            Ok(()) => serving.push(node),
            Err(error) => cluster.callers.run.lock().nodes[node].restart = Some(Err(format!("{error:#}"))),
        }
    }
    for (node, state) in settled_states(cluster, &serving).await {
        cluster.callers.run.lock().nodes[node].restart = Some(state.map_err(|error| format!("{error:#}")));
    }

    // Every node was down, so any of them may rightly have been named since.
    cluster.callers.run.lock().events.truncate(earlier_events);
    Ok(())
}

fn begin_calls(cluster: &Cluster, length: Duration) -> JoinSet<()> {
    let callers = cluster.callers.clone();
    callers.run.lock().began = callers.now();
    callers.run.lock().length = length;

    let mut tasks = JoinSet::new();
    for node in 0..cluster.nodes.len() {
        tasks.spawn(boxed(callers.clone().keep_requesting(node)));
        tasks.spawn(boxed(callers.clone().keep_changing(node)));
    }
    let serving = numbers(cluster, |node| node.expected.fate == Fate::Serves);
    tasks.spawn(boxed(async move {
        sleep(REVOKE_AFTER).await;
        callers.revoke(REVOKED, &serving).await;
    }));
    tasks
}

async fn conclude(cluster: &Cluster, mut callers: JoinSet<()>) {
    callers.shutdown().await;

    // Every call to a paused node would wait for its timeout.
    let all = 0..cluster.nodes.len();
    let answers = join_all(all.clone().map(|node| cluster.callers.request(node, VALID))).await;
    let answering: Vec<_> = all.filter(|node| answers[*node].is_ok()).collect();
    for viewer in &answering {
        let has_all_ids = numbers(cluster, |node| node.id.is_none()).is_empty();
        if !has_all_ids && let Ok(members) = cluster.members(*viewer).await {
            cluster.note_ids(&members);
        }
    }
    join_all(answering.iter().map(|viewer| note_health(cluster, *viewer))).await;

    for (node, state) in settled_states(cluster, &answering).await {
        cluster.callers.run.lock().nodes[node].state = state.ok();
    }
}

/// Waits for so long, and notes which nodes end meanwhile.
async fn note_exits(cluster: &mut Cluster, length: Duration) -> Result<()> {
    let end = Instant::now() + length;
    while Instant::now() < end {
        for node in numbers(cluster, |node| node.exit.is_none() && node.expected.fate != Fate::Killed) {
            if cluster.nodes.has_ended(node)? {
                let exit = Exit { at: cluster.callers.now(), message: cluster.nodes.last_error(node) };
                cluster.callers.run.lock().nodes[node].exit = Some(exit);
            }
        }
        sleep(ROUND).await;
    }
    Ok(())
}

async fn note_health(cluster: &Cluster, viewer: usize) {
    // A command that fails doesn't show its own node as `ok`.
    let failure = |error| vec![(viewer, Health { viewer, text: format!("{error:#}") })];
    for (node, health) in cluster.get_nodes(viewer).await.unwrap_or_else(failure) {
        cluster.callers.run.lock().nodes[node].health.push(health);
    }
}

/// What these nodes serve. They get `viewAgeMax` to agree, since a change may have been on its way.
async fn settled_states(cluster: &Cluster, nodes: &[usize]) -> Vec<(usize, Result<State>)> {
    let mut states = Vec::new();
    let agree = async || {
        states = join_all(nodes.iter().map(async |node| (*node, cluster.callers.state(*node).await))).await;
        let served: Vec<_> = states.iter().filter_map(|(node, state)| Some((*node, state.as_ref().ok()?))).collect();
        ensure!(agreed::difference(&served).is_none());
        Ok(())
    };
    // A difference that remains is for the judge to report.
    patiently(agreed::VIEW_AGE_MAX, agree).await.ok();
    states
}

/// Waits until a node serves keys and lists resources, which needs a quorum.
async fn wait_until_serving(cluster: &mut Cluster, node: usize, deadline: Instant) -> Result<()> {
    loop {
        ensure!(!cluster.nodes.has_ended(node)?, "{}", cluster.nodes.last_error(node));
        let serves = cluster.callers.state(node).await.and_then(|state| {
            ensure!(state.resources.is_some(), "it lists no resources");
            Ok(())
        });
        if serves.is_ok() || Instant::now() >= deadline {
            return serves;
        }
        sleep(ROUND).await;
    }
}

fn numbers(cluster: &Cluster, is_wanted: impl Fn(&Node) -> bool) -> Vec<usize> {
    let run = cluster.callers.run.lock();
    (0..run.nodes.len()).filter(|node| is_wanted(&run.nodes[*node])).collect()
}
