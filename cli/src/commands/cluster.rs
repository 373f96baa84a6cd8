//! The nodes, how they are, and how they leave.

mod archive;
mod capacity;
mod removal;
pub mod rotate;
pub mod upgrade;

use std::time::Duration;

use clap::Subcommand;
use octelium_api::{
    control::{
        Cluster as Nodes, GetClusterRequest, Node, RemoveNodeRequest, SetNodeDrainedRequest, node::Role, self_check,
    },
    name,
};
use serde_json::{Value, json};

use crate::{
    UsageError,
    exit::{self, Exit},
    listing::{Listing, Row, Verb, View},
    output::{self, plain},
    prompt,
    session::Cluster,
    time,
};

/// `--watch` asks this often.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// So many characters of an id can name a node.
const PREFIX_MIN: usize = 4;
const COLUMNS: [&str; 12] =
    ["Node", "Address", "Role", "Health", "Gossip", "Log", "Lag", "Applied", "Version", "Up", "Skew", "Zone"];

/// The earlier spellings, with the noun first.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the nodes with their role, health and position in the log, and show whether backups are running
    Status(Get),
    /// Hand over the leadership and vote of a node before you stop or remove it
    Drain(NodeArguments),
    /// Undo `drain`
    Undrain(NodeArguments),
    /// Remove a node permanently. It can join again only as a new node
    Remove(Delete),
    /// Replace the cluster's keys while it serves
    Rotate(rotate::Arguments),
}

/// Which nodes to print.
#[derive(Debug, clap::Args)]
pub struct Get {
    /// Only the node with this id, address or host
    node: Option<String>,
    #[command(flatten)]
    view: View,
    /// Print the list again whenever it changes
    #[arg(short, long)]
    pub watch: bool,
}

/// Which node to remove.
#[derive(Debug, clap::Args)]
pub struct Delete {
    #[command(flatten)]
    which: NodeArguments,
    /// Do not ask for confirmation if the id is abbreviated
    #[arg(short, long)]
    yes: bool,
    /// Remove it even if it has calls to models in flight, which are then never charged, or records that it can't archive
    #[arg(long)]
    force: bool,
}

/// Which node.
#[derive(Debug, clap::Args)]
pub struct NodeArguments {
    /// The node's id, address, host or Gateway name, or a unique prefix of its id with at least 4 characters
    node: String,
}

impl Arguments {
    /// Whether it goes on until somebody ends it.
    pub fn watches(&self) -> bool {
        matches!(self.command, Command::Status(Get { watch: true, .. }))
    }
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such node, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    match &arguments.command {
        Command::Status(arguments) => get(cluster, arguments, Verb::Get).await,
        Command::Rotate(arguments) => Box::pin(rotate::run(cluster, arguments)).await,
        Command::Drain(which) => drain(cluster, which, true).await,
        Command::Undrain(which) => drain(cluster, which, false).await,
        Command::Remove(arguments) => delete(cluster, arguments).await,
    }
}

/// Prints the nodes.
///
/// # Errors
/// As [`run`].
pub(crate) async fn get(cluster: &mut Cluster, arguments: &Get, verb: Verb) -> anyhow::Result<()> {
    if !arguments.watch {
        return Ok(output::result(&shown(&selected(cluster, arguments).await?, &arguments.view, verb)?)?);
    }
    tokio::select! {
        ended = follow(cluster, arguments, verb) => ended,
        interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
    }
}

async fn selected(cluster: &mut Cluster, arguments: &Get) -> anyhow::Result<Nodes> {
    let mut all = nodes(cluster).await?;
    if let Some(wanted) = &arguments.node {
        all.nodes = vec![choose(all.nodes, wanted)?.0];
    }
    Ok(all)
}

/// Removes a node.
///
/// # Errors
/// As [`run`].
pub(crate) async fn delete(cluster: &mut Cluster, Delete { which, yes, force }: &Delete) -> anyhow::Result<()> {
    let (node, is_whole) = find(cluster, which).await?;
    if !is_whole && !yes {
        agree(&node, which)?;
    }
    let id = node.id;
    let request = RemoveNodeRequest { id: id.clone(), force: *force };
    removal::remove(cluster, &request).await?;
    Ok(output::result(&format!("Node {id} removed; stop it, and empty its data directory before it joins again\n"))?)
}

/// Drains a node, or undoes that.
///
/// # Errors
/// As [`run`].
pub(crate) async fn drain(cluster: &mut Cluster, which: &NodeArguments, is_drained: bool) -> anyhow::Result<()> {
    let id = find(cluster, which).await?.0.id;
    let request = SetNodeDrainedRequest { id: id.clone(), is_drained };
    cluster.control(async |control| control.set_node_drained(request.clone()).await).await?;
    let text = match is_drained {
        true => format!(
            "Node {id} drained: others lead and vote in its place where they can; it serves until it is stopped\n"
        ),
        false => format!("Node {id} undrained\n"),
    };
    Ok(output::result(&text)?)
}

async fn nodes(cluster: &mut Cluster) -> anyhow::Result<Nodes> {
    cluster.control(async |control| control.get_cluster(GetClusterRequest {}).await).await
}

/// The node that is meant, and whether it was named as a whole.
async fn find(cluster: &mut Cluster, which: &NodeArguments) -> anyhow::Result<(Node, bool)> {
    Ok(choose(nodes(cluster).await?.nodes, &which.node)?)
}

fn choose(nodes: Vec<Node>, wanted: &str) -> Result<(Node, bool), UsageError> {
    let wanted = wanted.to_ascii_lowercase();
    let is_named = |node: &Node| {
        let gateway = format!("{}-{}", name::DEFAULT_REGION, node.id.get(..8).unwrap_or(&node.id));
        let host = node.address.rsplit_once(':').map_or(node.address.as_str(), |(host, _)| host);
        [&node.id, &node.address, host, host.trim_matches(['[', ']']), &gateway]
            .iter()
            .any(|name| !name.is_empty() && name.eq_ignore_ascii_case(&wanted))
    };
    let begins = |node: &Node| !wanted.is_empty() && node.id.starts_with(&wanted);
    let is_whole = nodes.iter().any(is_named);
    let (mut found, others): (Vec<_>, Vec<_>) =
        nodes.into_iter().partition(|node| if is_whole { is_named(node) } else { begins(node) });
    let shown = plain(&wanted).into_owned();
    let list = |nodes: &[Node]| nodes.iter().map(called).collect::<Vec<_>>().join(", ");
    match found.len() {
        0 => Err(UsageError(format!("there is no node `{shown}`; the nodes are {}", list(&others)))),
        1 if is_whole || wanted.len() >= PREFIX_MIN => Ok((found.remove(0), is_whole)),
        1 => Err(UsageError(format!(
            "`{shown}` is too short: an id needs at least {PREFIX_MIN} characters; it matches {}",
            list(&found)
        ))),
        _ => Err(UsageError(format!("`{shown}` can be any of {} nodes: {}", found.len(), list(&found)))),
    }
}

/// A node for people who are to tell it from others.
fn called(node: &Node) -> String {
    format!("{} ({}, {})", plain(&node.id), plain(&node.address), health(node))
}

/// Asks whether the node that a shortened id led to is the one that is to go.
fn agree(node: &Node, which: &NodeArguments) -> anyhow::Result<()> {
    let called = called(node);
    if !prompt::possible() {
        let text = format!(
            "`{}` is the node {called}, and there is no terminal to confirm it: pass its full id, or --yes",
            plain(&which.node)
        );
        return Err(UsageError(text).into());
    }
    if prompt::confirmed(&format!("Remove the node {called} from the cluster permanently?"))? {
        return Ok(());
    }
    Err(exit::Error::new(Exit::Failed, "nothing was changed").into())
}

async fn follow(cluster: &mut Cluster, arguments: &Get, verb: Verb) -> anyhow::Result<()> {
    let mut last = String::new();
    loop {
        let nodes = selected(cluster, arguments).await?;
        let (now, text) = (essence(&nodes), shown(&nodes, &arguments.view, verb)?);
        if now != last && !output::part(&text)? {
            return Ok(());
        }
        last = now;
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

/// What is worth telling again when it changes: not the time, and not each log entry.
fn essence(nodes: &Nodes) -> String {
    let parts = nodes.nodes.iter().map(|node| {
        format!(
            "{} {} {} {} {} {} {}\n",
            node.id,
            node.address,
            node.zone,
            role(node),
            health(node),
            gossip(node),
            skew(node)
        )
    });
    nodes.warning.clone()
        + &zones(nodes)
        + &upgrade::text(nodes)
        + &capacity::remedies(&nodes.capacity)
        + &parts.collect::<String>()
        + &nodes.archive.as_ref().map(archive::essence).unwrap_or_default()
}

fn shown(nodes: &Nodes, view: &View, verb: Verb) -> anyhow::Result<String> {
    let has_zones = nodes.nodes.iter().any(|node| !node.zone.is_empty());
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(!has_zones)];
    let rows = nodes.nodes.iter().map(|node| Row::new(&node.id, cells(node)[..columns.len()].to_vec())).collect();
    let text = view.text(verb, Listing { columns, rows, document: document(nodes), empty: "" })?;
    if !view.is_for_person() {
        return Ok(text);
    }
    let text = text + &findings(nodes) + &zones(nodes) + &capacity::text(&nodes.capacity);
    let text = text + &nodes.archive.as_ref().map(archive::text).unwrap_or_default() + &upgrade::text(nodes);
    Ok(if nodes.warning.is_empty() { text } else { format!("{}\n{text}", plain(&nodes.warning)) })
}

fn zones(nodes: &Nodes) -> String {
    nodes.zones.as_ref().map(|zones| format!("\n{}\n", plain(&zones.message))).unwrap_or_default()
}

fn cells(node: &Node) -> Vec<String> {
    let of_reachable = |text: String| if node.is_reachable { text } else { String::new() };
    vec![
        node.id.clone(),
        node.address.clone(),
        role(node).to_owned(),
        health(node),
        gossip(node).to_owned(),
        node.log_index.to_string(),
        node.lag.to_string(),
        of_reachable(node.applied_index.to_string()),
        node.version.clone(),
        of_reachable(time::span(Duration::from_secs(node.up_seconds))),
        skew(node),
        node.zone.clone(),
    ]
}

fn role(node: &Node) -> &'static str {
    match node.role() {
        Role::Leader => "leader",
        Role::Voter => "voter",
        Role::Learner => "learner",
        Role::Unset => "unknown",
    }
}

/// In a word; more only where something is amiss.
fn health(node: &Node) -> String {
    let silent = || node.silent_milliseconds.map(|milliseconds| time::span(Duration::from_millis(milliseconds)));
    match (node.is_reachable, node.is_drained) {
        (true, _) if node.is_key_unavailable => "key unavailable".to_owned(),
        (true, _) if node.is_disk_full => "disk full".to_owned(),
        (true, _) if node.disk_stall_milliseconds > 0 => {
            format!("disk stalled for {}", time::span(Duration::from_millis(node.disk_stall_milliseconds)))
        }
        (true, _) if node.is_stopping => "stopping".to_owned(),
        (true, is_drained) => checked_health(node, is_drained),
        (false, _) => {
            let what = silent().map_or_else(|| "unreachable".to_owned(), |silent| format!("silent for {silent}"));
            match node.unreachable_reason.as_str() {
                "" => what,
                reason => format!("{what}: {}", plain(reason)),
            }
        }
    }
}

/// It is `ok` only if it has proved that.
fn checked_health(node: &Node, is_drained: bool) -> String {
    let word = match node.self_check.as_ref().map(|check| check.result()) {
        Some(self_check::Result::Failed) => "failed",
        _ if is_drained => "drained",
        Some(self_check::Result::Passed) => "ok",
        Some(self_check::Result::Blocked) => "blocked",
        Some(self_check::Result::Pending) => "checking",
        Some(self_check::Result::Unset) | None => "not checked",
    };
    word.to_owned()
}

/// What the self-checks have found, a paragraph for each node. Without a leader, the warning says all.
fn findings(nodes: &Nodes) -> String {
    let mut text = String::new();
    for (node, check) in nodes.nodes.iter().filter_map(|node| Some((node, node.self_check.as_ref()?))) {
        let is_explained = check.result() == self_check::Result::Blocked && !nodes.warning.is_empty();
        if !check.problems.is_empty() && !is_explained {
            text += &format!("\nNode {}: {}\n  {}\n", node.id, check.problems.join("; "), check.remedy);
        }
        if !check.damage.is_empty() {
            text += &format!("\nNode {}: {}.\n", node.id, check.damage.join(". "));
        }
    }
    plain(&text).into_owned()
}

/// How far its clock is ahead or behind, in whole seconds.
fn skew(node: &Node) -> String {
    let Some(seconds) =
        node.clock_skew_milliseconds.map(|milliseconds| milliseconds.saturating_add(500).div_euclid(1_000))
    else {
        return String::new();
    };
    let sign = match seconds {
        ..0 => "-",
        0 => "",
        1.. => "+",
    };
    format!("{sign}{}", time::span(Duration::from_secs(seconds.unsigned_abs())))
}

/// What gossip says; nothing of the node that was asked.
fn gossip(node: &Node) -> &'static str {
    match (node.is_heard, node.is_ready) {
        (None, _) => "",
        (Some(false), _) => "silent",
        (Some(true), false) => "not ready",
        (Some(true), true) => "ready",
    }
}

fn document(cluster: &Nodes) -> Value {
    let nodes = cluster.nodes.iter().map(|node| {
        json!({
            "id": node.id,
            "address": node.address,
            "zone": node.zone,
            "role": role(node).to_ascii_uppercase(),
            "isReachable": node.is_reachable,
            "unreachableReason": node.unreachable_reason,
            "isDrained": node.is_drained,
            "isKeyUnavailable": node.is_key_unavailable,
            "isDiskFull": node.is_disk_full,
            "diskStallMilliseconds": node.disk_stall_milliseconds,
            "isStopping": node.is_stopping,
            "selfCheck": node.self_check.as_ref().map(|check| json!({
                "result": check.result().as_str_name(),
                "ageSeconds": check.age_seconds,
                "problems": check.problems,
                "remedy": check.remedy,
                "damage": check.damage,
            })),
            "logIndex": node.log_index,
            "lag": node.lag,
            "silentMilliseconds": node.silent_milliseconds,
            "appliedIndex": node.applied_index,
            "version": node.version,
        "level": node.level,
            "upSeconds": node.up_seconds,
            "isHeard": node.is_heard,
            "isReady": node.is_ready,
            "load": node.load,
            "clockSkewMilliseconds": node.clock_skew_milliseconds,
        })
    });
    let (nodes, archive) = (nodes.collect::<Vec<_>>(), cluster.archive.as_ref().map(archive::document));
    let zones = cluster.zones.as_ref().map(|zones| {
        json!({ "survivesLoss": zones.survives_loss, "criticalZones": zones.critical_zones, "message": zones.message })
    });
    json!({
        "nodes": nodes,
        "level": cluster.level,
        "wayBack": cluster.way_back,
        "warning": cluster.warning,
        "zones": zones,
        "archive": archive,
        "capacity": capacity::document(&cluster.capacity),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_says_why_a_node_is_not_reached() {
        let reason = "connecting to 10.0.0.7:7443: Connection refused".to_owned();
        let lost = Node { silent_milliseconds: Some(12_000), unreachable_reason: reason, ..Node::default() };
        assert_eq!(health(&lost), "silent for 12s: connecting to 10.0.0.7:7443: Connection refused");
        assert_eq!(health(&Node { unreachable_reason: String::new(), ..lost }), "silent for 12s", "of an older node");
        assert_eq!(health(&Node { is_reachable: true, ..Node::default() }), "not checked", "of an older node");
        assert_eq!(health(&Node { is_reachable: true, is_disk_full: true, ..Node::default() }), "disk full");
        let stopping = Node { is_reachable: true, is_stopping: true, ..Node::default() };
        assert_eq!(health(&stopping), "stopping");
        assert_eq!(health(&Node { disk_stall_milliseconds: 12_000, ..stopping }), "disk stalled for 12s");
    }
}
