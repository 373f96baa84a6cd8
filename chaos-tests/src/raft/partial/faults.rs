//! The partial failures, and what each leaves to expect.

use std::{
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
use octelium_consensus::Start;
use tokio::time::{Duration, Instant, sleep};

use super::{Run, VIEW_AGE_MAX, node};

const LARGE_BYTES: usize = 1 << 20;
/// 1 Mbit/s.
const SLOW_BYTES_PER_SECOND: u64 = 125_000;

/// It hits the leader in half of the runs, unless it says whom.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Nothing is wrong, so there must be no event.
    Nothing,
    /// All links are slow, and a revocation follows a large change.
    SlowLinks,
    /// No request reaches the node, while its own do.
    ClosedPort,
    /// None of the node's requests arrives, while it answers the others'.
    NoWayOut,
    /// One follower's requests don't reach the leader.
    OneWay,
    /// The node's port takes no new connections.
    RefusedConnections,
    /// The node opens no new connections.
    HangingDns,
    /// The leader's long messages are lost.
    WrongMtu,
    /// The node's process is stopped.
    Paused,
    /// A bit flips in a file of a running node.
    FlippedBit,
    /// The same at the leader, which then has to send its files to a new node.
    FlippedBitAndJoin,
    /// A file of a running node is deleted, or all of them.
    VanishedFile,
    /// A node's log or snapshot is damaged while it is stopped.
    DamagedWhileStopped,
    /// A follower's disk is put back from an older copy.
    PutBack,
    /// A node whose disk was put back helps to elect a leader, while those that have the newer entries are off.
    ForkedHistory,
    /// A node's state changes in memory.
    SpoiltState,
    /// All nodes start at new addresses.
    NewAddresses,
}

impl Fault {
    /// Every fault.
    pub const ALL: [Self; 17] = [
        Self::Nothing,
        Self::SlowLinks,
        Self::ClosedPort,
        Self::NoWayOut,
        Self::OneWay,
        Self::RefusedConnections,
        Self::HangingDns,
        Self::WrongMtu,
        Self::Paused,
        Self::FlippedBit,
        Self::FlippedBitAndJoin,
        Self::VanishedFile,
        Self::DamagedWhileStopped,
        Self::PutBack,
        Self::ForkedHistory,
        Self::SpoiltState,
        Self::NewAddresses,
    ];
}

pub struct Injected {
    pub at: Instant,
    /// The nodes that an event may name.
    pub faulty: Vec<usize>,
    /// They needn't serve, and may stop.
    are_down: bool,
    pub needs_event: bool,
    /// Only the next comparison can show it.
    pub spoils_state: bool,
}

impl Injected {
    /// All nodes must serve, and there may be events about these.
    fn harmless(faulty: &[usize]) -> Self {
        Self { at: Instant::now(), faulty: faulty.to_vec(), are_down: false, needs_event: false, spoils_state: false }
    }

    fn announced(faulty: &[usize]) -> Self {
        Self { needs_event: true, ..Self::harmless(faulty) }
    }

    fn down(faulty: &[usize]) -> Self {
        Self { are_down: true, ..Self::announced(faulty) }
    }

    pub fn is_down(&self, number: usize) -> bool {
        self.are_down && self.faulty.contains(&number)
    }
}

impl Run {
    pub(super) async fn inject(&mut self, fault: Fault) -> anyhow::Result<Injected> {
        let leader = self.leader().await?;
        let all: Vec<usize> = (0..self.world.lock().nodes.len()).collect();
        let follower = self.pick(all.iter().copied().filter(|number| *number != leader).collect())?;
        let target = self.pick(vec![leader, follower])?;

        let to_target = all.iter().filter(|other| **other != target).map(|other| (*other, target));
        let from_target = to_target.clone().map(|(other, target)| (target, other));
        let machine = self.world.lock().nodes[target].machine.clone().context("it has no machine")?;

        Ok(match fault {
            Fault::Nothing => Injected::harmless(&[]),
            Fault::SlowLinks => self.slow_links(target, leader).await?,
            Fault::ClosedPort => {
                self.world.lock().defects.closed.extend(to_target);
                Injected::down(&[target])
            }
            Fault::NoWayOut => {
                self.world.lock().defects.closed.extend(from_target);
                Injected::down(&[target])
            }
            Fault::OneWay => {
                self.world.lock().defects.closed.insert((follower, leader));
                Injected::announced(&[follower, leader])
            }
            Fault::RefusedConnections => {
                self.world.lock().defects.no_new.extend(to_target);
                Injected::announced(&[target])
            }
            Fault::HangingDns => {
                self.world.lock().defects.no_new.extend(from_target);
                Injected::announced(&[target])
            }
            Fault::WrongMtu => {
                self.world.lock().defects.loses_long = Some(leader);
                let injected = Injected::harmless(&[leader]);
                // Its caller may or may not learn that the next leader has taken it.
                self.write(follower, "large".to_owned(), LARGE_BYTES / 8).await.ok();
                injected
            }
            Fault::Paused => {
                machine.pause();
                Injected::down(&[target])
            }
            // A file may also be replaced in the usual course of things, so only the last start shows that it was mended.
            Fault::FlippedBit => {
                self.flip_bit(&self.pick_file(target, &["snapshot", "vote", "purged", "node", "log", "log"])?)?;
                Injected::harmless(&[target])
            }
            Fault::FlippedBitAndJoin => self.flip_bit_and_join(&all).await?,
            Fault::VanishedFile => {
                let path = self.pick_file(target, &["snapshot", "vote", "committed", "log", ""])?;
                if path.is_dir() {
                    fs::remove_dir_all(&path)?
                } else {
                    fs::remove_file(&path)?
                }
                // Without its directory, a node that has to write a new file before its next check can only end.
                Injected { are_down: path.ends_with(format!("n{target}")), ..Injected::harmless(&[target]) }
            }
            Fault::DamagedWhileStopped => {
                self.stop(&[target]);
                let path = self.pick_file(target, &["snapshot", "log"])?;
                if self.pick(vec![false, true])? {
                    fs::remove_file(&path)?
                } else {
                    self.flip_bit(&path)?
                }
                self.start(&[target]).await;
                // A start deletes the purged part of the log unread.
                Injected { needs_event: self.replica(target)?.is_refetching(), ..Injected::harmless(&[target]) }
            }
            Fault::PutBack => {
                let copy = self.copy_disk(follower).await?;
                self.revoke(follower).await?;
                self.put_back(follower, &copy)?;
                self.start(&[follower]).await;
                Injected::down(&[follower])
            }
            Fault::ForkedHistory => self.fork(target, &all).await?,
            Fault::SpoiltState => {
                machine.spoil_state();
                let injected = Injected { spoils_state: true, ..Injected::down(&[target]) };
                self.revoke(leader).await?;
                injected
            }
            Fault::NewAddresses => self.move_all(&all).await?,
        })
    }

    fn pick<T>(&self, mut choices: Vec<T>) -> anyhow::Result<T> {
        ensure!(!choices.is_empty(), "there is nothing to choose from");
        Ok(choices.swap_remove(self.world.lock().random.below(choices.len() as u64) as usize))
    }

    /// `log` stands for any of its segments.
    fn pick_file(&self, number: usize, names: &[&str]) -> anyhow::Result<PathBuf> {
        let directory = self.world.lock().nodes[number].directory.clone();
        let path = self.pick(names.iter().map(|name| directory.join(name)).filter(|path| path.exists()).collect())?;
        if !path.ends_with("log") {
            return Ok(path);
        }

        let mut segments = fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<anyhow::Result<Vec<_>>>()?;
        segments.sort();
        self.pick(segments)
    }

    /// It spares the zeros behind a log's end, and a file's version, which a later release could have written.
    fn flip_bit(&self, path: &Path) -> anyhow::Result<()> {
        let bytes = fs::read(path)?;
        let end = bytes.iter().rposition(|byte| *byte != 0).context("the file is empty")?;
        let offset = self.pick((0..=end).filter(|offset| !(8..12).contains(offset)).collect())?;
        let bit = self.pick((0..8).collect::<Vec<u8>>())?;
        Ok(fs::File::options().write(true).open(path)?.write_all_at(&[bytes[offset] ^ 1 << bit], offset as u64)?)
    }

    async fn slow_links(&mut self, caller: usize, leader: usize) -> anyhow::Result<Injected> {
        let copies = self.running().len() as u64 - 1 + u64::from(caller != leader);
        let on_the_wire = Duration::from_millis(copies * LARGE_BYTES as u64 * 1_000 / SLOW_BYTES_PER_SECOND);
        self.world.lock().defects.bytes_per_second = Some(SLOW_BYTES_PER_SECOND);
        let injected = Injected::harmless(&[]);

        let revocation = async {
            sleep(on_the_wire / 3).await;
            self.write(caller, "revoked/behind".to_owned(), 1).await
        };
        let serving = async {
            while self.running().iter().all(|(number, _)| self.serves(*number)) {
                sleep(Duration::from_secs(1)).await;
            }
        };
        tokio::select! {
            biased;
            () = serving => anyhow::bail!("slow links: a node refuses keys"),
            // The protocols' headers and the heartbeats take their part too.
            () = sleep(on_the_wire * 3 / 2) => anyhow::bail!("slow links: {on_the_wire:?} on the wire take far longer"),
            (large, revoked) = async { tokio::join!(biased; self.write(caller, "large".to_owned(), LARGE_BYTES), revocation) } => {
                large.and(revoked).context("slow links")?;
            }
        }

        let mut world = self.world.lock();
        let sent = world.defects.sent_bytes;
        world.note(&format!("{on_the_wire:?} on the wire took {:?}, and {sent} bytes", injected.at.elapsed()));
        ensure!(sent < copies * LARGE_BYTES as u64 * 3 / 2, "slow links: {sent} bytes were sent");
        Ok(injected)
    }

    async fn flip_bit_and_join(&mut self, all: &[usize]) -> anyhow::Result<Injected> {
        // After a start, no entry is cached.
        self.stop(all);
        self.start(all).await;
        let leader = self.leader().await?;
        self.flip_bit(&self.pick_file(leader, &["snapshot", "log"])?)?;

        let new = node::add(&self.world)?;
        node::start(&self.world, new, Start::Join).await?;
        ensure!(node::join(&self.world, new, leader).await, "serves again: no node can join");
        Ok(Injected::harmless(&[leader]))
    }

    /// Copies the disk of a node, which is stopped for that.
    async fn copy_disk(&self, number: usize) -> anyhow::Result<PathBuf> {
        let directory = self.world.lock().nodes[number].directory.clone();
        let copy = directory.with_extension("copy");
        self.stop(&[number]);
        copy_folder(&directory, &copy)?;
        self.start(&[number]).await;
        Ok(copy)
    }

    fn put_back(&self, number: usize, copy: &Path) -> anyhow::Result<()> {
        self.stop(&[number]);
        let directory = self.world.lock().nodes[number].directory.clone();
        fs::remove_dir_all(&directory)?;
        Ok(fs::rename(copy, directory)?)
    }

    /// Each half makes a majority with `restored`, one after the other. The first half's revocation can't be saved.
    async fn fork(&mut self, restored: usize, all: &[usize]) -> anyhow::Result<Injected> {
        let others: Vec<usize> = all.iter().copied().filter(|number| *number != restored).collect();
        let (first, second) = others.split_at(others.len() / 2);

        self.stop(second);
        let copy = self.copy_disk(restored).await?;
        // Either history may have the later term, and the longer log.
        for _ in 0..self.pick(vec![0, 0, 3])? {
            let leader = self.leader().await?;
            self.stop(&[leader]);
            self.start(&[leader]).await;
        }
        for number in 0..self.pick(vec![1, 5])? {
            self.write(first[0], format!("revoked/first/{number}"), 1).await?;
        }
        sleep(Duration::from_secs(1)).await;
        self.stop(first);

        self.put_back(restored, &copy)?;
        self.start(&[second, &[restored]].concat()).await;
        for _ in 0..self.pick(vec![1, 5, 100])? {
            self.revoke(second[0]).await?;
        }
        sleep(VIEW_AGE_MAX).await;
        self.start(first).await;
        Ok(Injected::down(first))
    }

    /// The addresses are new or swapped, and the seeds name all of them or one.
    async fn move_all(&self, all: &[usize]) -> anyhow::Result<Injected> {
        self.stop(all);
        let are_swapped = self.pick(vec![false, true])?;
        let address =
            |number: &usize| if are_swapped { format!("n{}", (number + 1) % all.len()) } else { format!("m{number}") };
        let seeds = self.pick(vec![1, all.len()])?;
        {
            let mut world = self.world.lock();
            all.iter().for_each(|number| world.nodes[*number].address = address(number));
            world.seeds = all.iter().take(seeds).map(address).collect();
        }
        self.start(all).await;
        Ok(Injected::harmless(&[]))
    }
}

fn copy_folder(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let path = entry?.path();
        let copy = to.join(path.file_name().context("a file has no name")?);
        if path.is_dir() { copy_folder(&path, &copy)? } else { fs::copy(&path, &copy).map(drop)? }
    }
    Ok(())
}
