//! The partial failures: their names, how each is injected, and what should then become of each node.

use std::{
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use octelium_api::control::{
    GetRotationRequest, PrepareRotationRequest, StartRotationRequest,
    rotation::{Key, Step},
};
use octelium_consensus::spawn::boxed;
use tokio::time::timeout;

use super::{
    callers::{NEW_SIDE, OLD_SIDE},
    cluster::Cluster,
};
use crate::{
    invariants::partial::{Expected, Fate, LargeChange, Mention, names_file},
    real::{network::run, nodes::CLUSTER, patiently},
};

const LINK_BITS_PER_SECOND: u64 = 1_000_000;
const LARGE_BYTES: usize = 2 << 20;
/// An entry of this size doesn't fit into a node's cache of its log, and is most of a new cluster's files.
const UNCACHED_BYTES: usize = 256 << 10;
/// A node keeps this much of its log behind a snapshot, and sends a snapshot only to a node that needs more.
const KEPT_LOG_BYTES: usize = 64 << 20;
const STEP_WITHIN: Duration = Duration::from_secs(90);

/// A node that keeps running, but can't do all of its work.
const IMPAIRED: Expected = Expected { fate: Fate::Runs, mention: Mention::Required, file: None };
/// A node that must serve, although an event may name it.
const AFFECTED: Expected = Expected { fate: Fate::Serves, mention: Mention::Allowed, file: None };
/// A node that may catch up with the others, or give up.
const DOUBTFUL: Expected = Expected { fate: Fate::ServesOrExits, mention: Mention::Allowed, file: None };

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    None,
    SlowChange,
    SlowSnapshot,
    InboundDropped,
    OutboundDropped,
    NewConnectionsRefused,
    DnsHangs,
    DnsHangsEverywhere,
    Paused,
    Flipped(File),
    FlippedThenRestart(File),
    FlippedThenReplace(File),
    FlippedWhileStopped(File),
    Vanished(File),
    VanishedDirectory,
    PutBack,
    Forked,
    Moved,
}

/// A file in a node's directory `raft`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum File {
    Log,
    Snapshot,
    Vote,
}

/// The node that a fault strikes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    Leader,
    Follower,
}

const LEADER: &[Target] = &[Target::Leader];
const FOLLOWER: &[Target] = &[Target::Follower];
const EITHER: &[Target] = &[Target::Leader, Target::Follower];

/// Those that need the most preparation come first, so that they don't end a run alone.
const FAULTS: [(&str, Fault, &[Target]); 24] = [
    ("slow-snapshot", Fault::SlowSnapshot, LEADER),
    ("flipped-snapshot-then-replace", Fault::FlippedThenReplace(File::Snapshot), LEADER),
    ("flipped-log-then-replace", Fault::FlippedThenReplace(File::Log), LEADER),
    ("slow-change", Fault::SlowChange, EITHER),
    ("forked", Fault::Forked, FOLLOWER),
    ("moved", Fault::Moved, LEADER),
    ("inbound-dropped", Fault::InboundDropped, EITHER),
    ("outbound-dropped", Fault::OutboundDropped, EITHER),
    ("new-connections-refused", Fault::NewConnectionsRefused, EITHER),
    ("dns-hangs", Fault::DnsHangs, EITHER),
    ("dns-hangs-everywhere", Fault::DnsHangsEverywhere, LEADER),
    ("paused", Fault::Paused, EITHER),
    ("flipped-log", Fault::Flipped(File::Log), EITHER),
    ("flipped-snapshot", Fault::Flipped(File::Snapshot), EITHER),
    ("flipped-log-then-restart", Fault::FlippedThenRestart(File::Log), LEADER),
    ("flipped-snapshot-then-restart", Fault::FlippedThenRestart(File::Snapshot), LEADER),
    ("flipped-log-while-stopped", Fault::FlippedWhileStopped(File::Log), FOLLOWER),
    ("flipped-snapshot-while-stopped", Fault::FlippedWhileStopped(File::Snapshot), FOLLOWER),
    ("vanished-log", Fault::Vanished(File::Log), EITHER),
    ("vanished-snapshot", Fault::Vanished(File::Snapshot), EITHER),
    ("vanished-vote", Fault::Vanished(File::Vote), EITHER),
    ("vanished-directory", Fault::VanishedDirectory, EITHER),
    ("put-back", Fault::PutBack, EITHER),
    ("none", Fault::None, LEADER),
];

/// One fault at one node.
#[derive(Clone)]
pub struct Case {
    pub name: String,
    pub fault: Fault,
    target: Target,
    /// The name without the target.
    family: &'static str,
}

/// The cases with these names, or without a name all that have a fault.
pub fn select(names: &[String]) -> Result<Vec<Case>> {
    let mut cases = Vec::new();
    for (family, fault, targets) in FAULTS {
        for target in targets {
            let suffix = match target {
                _ if targets.len() == 1 => "",
                Target::Leader => "-leader",
                Target::Follower => "-follower",
            };
            cases.push(Case { name: format!("{family}{suffix}"), fault, target: *target, family });
        }
    }

    let is_called = |case: &Case, name: &String| case.name == *name || case.family == name;
    for name in names {
        let known = FAULTS.map(|(family, ..)| family).join(", ");
        ensure!(cases.iter().any(|case| is_called(case, name)), "there is no fault `{name}`; the faults are {known}");
    }
    cases.retain(|case| match names {
        [] => case.fault != Fault::None,
        _ => names.iter().any(|name| is_called(case, name)),
    });
    Ok(cases)
}

/// Gives the healthy cluster the files that a fault needs.
pub async fn prepare(cluster: &Cluster, fault: Fault) -> Result<()> {
    match fault {
        Fault::SlowSnapshot | Fault::FlippedThenReplace(File::Snapshot) => purge_log(cluster).await,
        Fault::Flipped(file)
        | Fault::FlippedThenRestart(file)
        | Fault::FlippedThenReplace(file)
        | Fault::FlippedWhileStopped(file)
        | Fault::Vanished(file) => {
            cluster.callers.put_config(0, UNCACHED_BYTES).await?;
            // Damage to the last entry could pass for a torn write.
            cluster.callers.create_group(0, "after-the-config").await?;
            if file == File::Snapshot { make_snapshots(cluster).await } else { Ok(()) }
        }
        _ => Ok(()),
    }
}

/// A rotation of the sealing key ends only when every node has written a snapshot.
async fn make_snapshots(cluster: &Cluster) -> Result<()> {
    let mut control = cluster.callers.world.api(0).await?.control();
    let request = PrepareRotationRequest { keys: vec![Key::Sealing.into()], ..PrepareRotationRequest::default() };
    let id = control.prepare_rotation(request).await?.into_inner().id;
    control.start_rotation(StartRotationRequest { id }).await?;

    let is_done = async || {
        let step = control.get_rotation(GetRotationRequest {}).await?.into_inner().step();
        ensure!(step == Step::Done, "the rotation is at {step:?}");
        Ok(())
    };
    patiently(STEP_WITHIN, is_done).await
}

/// Writes until a node that joins needs a snapshot, which then has one large Config.
async fn purge_log(cluster: &Cluster) -> Result<()> {
    for _ in 0..=KEPT_LOG_BYTES / LARGE_BYTES {
        cluster.callers.put_config(0, LARGE_BYTES).await?;
    }
    make_snapshots(cluster).await?;

    let is_purged = async || {
        let has_purged = |node| cluster.nodes.data(node).join("raft/purged").exists();
        ensure!((0..cluster.nodes.len()).all(has_purged), "a node keeps its whole log");
        Ok(())
    };
    patiently(STEP_WITHIN, is_purged).await
}

/// Returns as soon as the fault is in place.
pub async fn inject(cluster: &mut Cluster, case: &Case) -> Result<()> {
    let all = 0..cluster.nodes.len();
    let leader = cluster.leader().await?;
    let followers: Vec<_> = all.clone().filter(|node| *node != leader).collect();
    let node = if case.target == Target::Leader { leader } else { followers[0] };

    let network = &cluster.nodes.network;
    let expected = match case.fault {
        Fault::None => Expected::default(),
        Fault::SlowChange => return slow_change(cluster, node, case.target),
        Fault::SlowSnapshot => return slow_snapshot(cluster).await,
        Fault::InboundDropped => network.drop_inbound(node, CLUSTER).map(|()| IMPAIRED)?,
        Fault::OutboundDropped => network.drop_outbound(node, CLUSTER).map(|()| IMPAIRED)?,
        Fault::NewConnectionsRefused => network.refuse_new(node, CLUSTER).map(|()| IMPAIRED)?,
        Fault::DnsHangs => network.hang_dns(node).map(|()| IMPAIRED)?,
        Fault::DnsHangsEverywhere => {
            all.clone().for_each(|node| cluster.expect(node, AFFECTED));
            return all.into_iter().try_for_each(|node| network.hang_dns(node));
        }
        Fault::Paused => cluster.nodes.signal(node, "STOP").map(|()| IMPAIRED)?,
        Fault::Flipped(file) => repaired(flip(&path(cluster, node, file)?)?),
        Fault::FlippedThenRestart(file) => flip_then_restart(cluster, node, file).await?,
        Fault::FlippedThenReplace(file) => flip_then_replace(cluster, node, file, followers[0]).await?,
        Fault::FlippedWhileStopped(file) => {
            cluster.nodes.kill(node).await?;
            let name = flip(&path(cluster, node, file)?)?;
            cluster.nodes.start(node, None, &[])?;
            Expected { file: Some(name), ..DOUBTFUL }
        }
        Fault::Vanished(file) => {
            let path = path(cluster, node, file)?;
            fs::remove_file(&path)?;
            repaired(file_name(&path))
        }
        Fault::VanishedDirectory => {
            fs::remove_dir_all(cluster.nodes.data(node).join("raft"))?;
            Expected { mention: Mention::Required, ..DOUBTFUL }
        }
        Fault::PutBack => {
            copy_disk(cluster, node)?;
            cluster.callers.create_group(node, "after-the-copy").await?;
            // A majority without this node may have committed it, and the node should have acknowledged it too.
            cluster.wait_until_healthy().await?;
            put_disk_back(cluster, node).await?;
            cluster.nodes.start(node, None, &[])?;
            DOUBTFUL
        }
        Fault::Forked => return Box::pin(fork(cluster, leader, &followers)).await,
        Fault::Moved => return move_all(cluster).await,
    };
    cluster.expect(node, expected);
    Ok(())
}

/// A running node repairs its file, and an event names both.
fn repaired(file: String) -> Expected {
    Expected { fate: Fate::Serves, mention: Mention::Required, file: Some(file) }
}

fn narrow_links(cluster: &Cluster) -> Result<()> {
    (0..cluster.nodes.len()).try_for_each(|node| cluster.nodes.network.narrow(node, LINK_BITS_PER_SECOND))
}

fn slow_change(cluster: &mut Cluster, node: usize, target: Target) -> Result<()> {
    narrow_links(cluster)?;
    (0..cluster.nodes.len()).for_each(|node| cluster.expect(node, AFFECTED));

    // A follower first sends the change to the leader.
    let hops = if target == Target::Leader { 1 } else { 2 };
    let on_wire = Duration::from_millis(hops * 8_000 * LARGE_BYTES as u64 / LINK_BITS_PER_SECOND);
    cluster.callers.run.lock().large_change = Some(LargeChange { on_wire, answer: None });
    cluster.tasks.spawn(boxed(cluster.callers.clone().make_large_change(node, LARGE_BYTES)));
    Ok(())
}

async fn slow_snapshot(cluster: &mut Cluster) -> Result<()> {
    let invitation = cluster.nodes.invitation().await?;
    narrow_links(cluster)?;
    let joiner = cluster.join(&invitation)?;
    cluster.expect(joiner, AFFECTED);
    Ok(())
}

/// The command may repair the file and restart the node, or refuse and name the file.
async fn flip_then_restart(cluster: &Cluster, node: usize, file: File) -> Result<Expected> {
    let name = flip(&path(cluster, node, file)?)?;
    let restart =
        timeout(STEP_WITHIN, cluster.nodes.administer(node, &["restart"])).await.context("`restart` hangs")?;
    if let Err(error) = restart {
        ensure!(names_file(&error.to_string(), &name), "`restart` fails for another reason: {error}");
    }
    Ok(AFFECTED)
}

async fn flip_then_replace(cluster: &mut Cluster, leader: usize, file: File, dead: usize) -> Result<Expected> {
    let invitation = cluster.nodes.invitation().await?;
    let name = flip(&path(cluster, leader, file)?)?;
    cluster.nodes.kill(dead).await?;
    cluster.expect(dead, Expected { fate: Fate::Killed, ..IMPAIRED });
    cluster.join(&invitation)?;
    Ok(repaired(name))
}

/// A bare majority revokes a key. One of it is put back, and elects a leader with the rest, who revoke another key. Then
/// the nodes with the first revocation return.
///
/// No majority has the first revocation any more, so it doesn't count as acknowledged.
async fn fork(cluster: &mut Cluster, leader: usize, followers: &[usize]) -> Result<()> {
    let (new_side, witnesses) = followers.split_at(followers.len() / 2 + 1);
    let (put_back, absent) = new_side.split_first().context("there is no follower")?;
    let old_side = [&[leader], witnesses].concat();

    copy_disk(cluster, *put_back)?;
    for node in absent {
        cluster.nodes.kill(*node).await?;
    }
    patiently(STEP_WITHIN, async || cluster.callers.delete_key(leader, OLD_SIDE).await).await?;
    // The leader tells the other nodes of a commit with its next entry at the latest.
    cluster.callers.world.apply(leader, "kind: Group\nmetadata: {name: old-side}\nspec: {}\n").await?;
    cluster.nodes.kill_all().await?;

    put_disk_back(cluster, *put_back).await?;
    for node in new_side {
        cluster.expect(*node, AFFECTED);
        cluster.nodes.start(*node, None, &[])?;
    }
    timeout(STEP_WITHIN, cluster.callers.revoke(NEW_SIDE, new_side)).await.context("the new side elects nobody")?;
    // Its log becomes the longer one, so that the old side can't simply be behind or ahead.
    for number in 0..5 {
        cluster.callers.create_group(*put_back, &format!("new-side-{number}")).await?;
    }

    for node in old_side {
        cluster.expect(node, Expected { fate: Fate::Exits, ..IMPAIRED });
        cluster.nodes.start(node, None, &[])?;
    }
    Ok(())
}

async fn move_all(cluster: &mut Cluster) -> Result<()> {
    cluster.nodes.kill_all().await?;
    cluster.nodes.network.move_all()?;
    cluster.update_addresses();

    let all = 0..cluster.nodes.len();
    let seeds: Vec<_> = all.clone().map(|node| cluster.nodes.cluster_address(node)).collect();
    cluster.nodes.arguments.push(format!("--gossip-seeds={}", seeds.join(",")));
    for node in all {
        cluster.expect(node, AFFECTED);
        cluster.nodes.start(node, None, &[])?;
    }
    Ok(())
}

/// Copies a data directory at one instant, as the snapshot of a volume does.
fn copy_disk(cluster: &Cluster, node: usize) -> Result<()> {
    let data = cluster.nodes.data(node);
    cluster.nodes.signal(node, "STOP")?;
    run("cp", &["-a", &data.to_string_lossy(), &data.with_extension("copy").to_string_lossy()])?;
    cluster.nodes.signal(node, "CONT")
}

async fn put_disk_back(cluster: &mut Cluster, node: usize) -> Result<()> {
    cluster.nodes.kill(node).await?;
    let data = cluster.nodes.data(node);
    fs::remove_dir_all(&data)?;
    Ok(fs::rename(data.with_extension("copy"), data)?)
}

/// For the log, it is the oldest segment.
fn path(cluster: &Cluster, node: usize, file: File) -> Result<PathBuf> {
    let raft = cluster.nodes.data(node).join("raft");
    match file {
        File::Snapshot => Ok(raft.join("snapshot")),
        File::Vote => Ok(raft.join("vote")),
        File::Log => {
            let segments = fs::read_dir(raft.join("log"))?.flatten().map(|entry| entry.path());
            segments.min().context("the log has no segment")
        }
    }
}

/// Flips a bit in the middle of a file, not counting the zeros that a log writes ahead. Returns the file's name.
fn flip(path: &Path) -> Result<String> {
    let bytes = fs::read(path).with_context(|| path.display().to_string())?;
    let middle = bytes.iter().rposition(|byte| *byte != 0).context("the file is empty")? / 2;
    fs::OpenOptions::new().write(true).open(path)?.write_all_at(&[bytes[middle] ^ 1], middle as u64)?;
    Ok(file_name(path))
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
