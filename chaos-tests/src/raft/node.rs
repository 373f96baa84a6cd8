//! A node: its disk, and the machine that runs on it just now.

use std::{
    path::PathBuf,
    sync::{Arc, Weak},
};

use anyhow::Context;
use octelium_consensus::{
    Error, Freshness, Options, Peers, Replica, Start, boot_time_ns,
    simulation::{Boot, InjectedBug, Machine, SimulatedDisk, at_boot_time},
};
use parking_lot::Mutex;
use tokio::{
    task::JoinHandle,
    time::{Duration, sleep},
};

use super::{Shared, World, network::Port};

/// A seat is given away after this silence.
pub const VOTER_GRACE: Duration = Duration::from_secs(3);
/// What ended has let go of the directory after so many tries.
const TRIES: usize = 1_000;

pub struct Node {
    pub directory: PathBuf,
    pub address: String,
    pub disk: SimulatedDisk,
    /// `None` after a power failure.
    pub boot: Option<Boot>,
    freshness: Freshness,
    pub machine: Option<Machine>,
    pub replica: Option<Replica>,
    pub id: u64,
    /// Counts its starts.
    pub starts: u64,
    /// The last index that was seen.
    pub seen: u64,
    /// It was removed from the group, and isn't started any more.
    pub is_gone: bool,
    /// Why it has ended by itself.
    pub failure: Option<String>,
    pub panics: u64,
}

impl Node {
    pub fn is_running(&self) -> bool {
        self.machine.as_ref().is_some_and(|machine| !machine.is_off())
    }

    pub fn age(&self) -> Duration {
        self.boot.map_or(Duration::MAX, |boot| at_boot_time(boot.time_ns(), || self.freshness.age()))
    }

    /// Ends its process; what it wrote stays with the system.
    pub fn switch_off(&mut self) {
        if let Some(machine) = self.machine.take() {
            machine.switch_off();
            self.panics += machine.panics();
        }
        self.replica = None;
    }
}

fn address(number: usize) -> String {
    format!("n{number}")
}

/// A founder, and others that join it.
pub async fn found(world: &Shared, nodes: usize) -> anyhow::Result<()> {
    add(world)?;
    start(world, 0, Start::Bootstrap).await?;
    for _ in 1..nodes {
        let number = add(world)?;
        start(world, number, Start::Join).await?;
        join(world, number, 0).await;
    }
    Ok(())
}

/// A new disk.
pub fn add(world: &Shared) -> anyhow::Result<usize> {
    let mut world = world.lock();
    let number = world.nodes.len();
    let directory = world.directory.join(address(number));
    let disk = SimulatedDisk::new(world.directory.join(format!("graves-{number}")))?;
    world.nodes.push(Node {
        directory,
        address: address(number),
        disk,
        boot: None,
        freshness: Freshness::default(),
        machine: None,
        replica: None,
        id: 0,
        starts: 0,
        seen: 0,
        is_gone: false,
        failure: None,
        panics: 0,
    });
    Ok(number)
}

/// Asks one node to take another in.
pub async fn join(world: &Shared, new: usize, old: usize) -> bool {
    let (id, asked) = {
        let world = world.lock();
        let (Some(machine), Some(replica)) = (&world.nodes[old].machine, &world.nodes[old].replica) else {
            return false;
        };
        let (replica, id) = (replica.clone(), world.nodes[new].id);
        let address = world.nodes[new].address.clone();
        (id, machine.spawn(async move { replica.add_member(id, &address).await }))
    };
    let joined = tokio::time::timeout(Duration::from_secs(20), asked).await;
    let is_joined = matches!(joined, Ok(Ok(Ok(()))));
    world.lock().note(&format!("n{new} ({id:x}) is taken in: {is_joined}"));
    is_joined
}

/// Starts a node; if its machine is switched off meanwhile, it isn't running afterwards.
pub async fn start(world: &Shared, number: usize, start: Start) -> anyhow::Result<()> {
    for _ in 0..TRIES {
        let (machine, options) = boot(world, number, start);
        let bug = world.lock().bug;
        let created = machine.spawn(create(options, bug)).await;
        match created {
            Ok(Ok((replica, freshness))) => {
                let readying = take(world, number, &machine, replica, freshness);
                if start == Start::Bootstrap {
                    readying.await.context("the founder ended")??;
                }
                return Ok(());
            }
            Ok(Err(Error::Locked { .. })) => {
                world.lock().nodes[number].switch_off();
                sleep(Duration::from_millis(1)).await;
            }
            Ok(Err(error)) => {
                refuse(world, number, &machine, error);
                return Ok(());
            }
            Err(_) => {
                world.lock().nodes[number].switch_off();
                return Ok(());
            }
        }
    }
    world.lock().breaks(format!("starts again: n{number} still holds its directory"));
    Ok(())
}

async fn create(options: Options, bug: Option<InjectedBug>) -> Result<(Replica, Freshness), Error> {
    let replica = Replica::create(options).await?;
    let freshness = Freshness::restore(&replica);
    if bug == Some(InjectedBug::RenewedAge) {
        freshness.confirmed(boot_time_ns());
    }
    Ok((replica, freshness))
}

fn boot(world: &Shared, number: usize, start: Start) -> (Machine, Options) {
    let mut held = world.lock();
    let (random, bug) = (held.random.next(), held.bug);
    let seeds = held.seeds.clone();
    let voter_grace = if held.is_partial { Duration::from_mins(10) } else { VOTER_GRACE };
    let node = &mut held.nodes[number];
    node.starts += 1;
    let machine = Machine::new(node.disk.clone(), *node.boot.get_or_insert(Boot::new(random)), random, bug);
    node.machine = Some(machine.clone());
    let peers = Peers {
        link: Arc::new(Port { world: Arc::downgrade(world), from: number }),
        address: node.address.clone(),
        seeds,
        seats: 5,
        voter_grace,
    };
    let directory = Options::new(&node.directory);
    (machine, Options { snapshot_after: 40, segment_bytes: 4_096, peers: Some(peers), start, ..directory })
}

fn take(
    world: &Shared,
    number: usize,
    machine: &Machine,
    replica: Replica,
    freshness: Freshness,
) -> JoinHandle<Result<(), Error>> {
    let shared = Arc::downgrade(world);
    let mut world = world.lock();
    world.note(&format!("n{number} started as {:x}", replica.node_id()));
    if replica.is_refetching() && !world.is_partial {
        world.breaks(format!("starts again: n{number} has found its files damaged"));
    }
    if !world.is_partial {
        world.stored_state.started(number, replica.state());
    }
    let node = &mut world.nodes[number];
    node.id = replica.node_id();
    // It may have been switched off meanwhile.
    if node.is_running() {
        node.replica = Some(replica.clone());
        node.freshness = freshness.clone();
        world.report.aged_starts += u64::from(world.nodes[number].age() < Duration::MAX);
    }
    world.tell_zone(number);
    machine.spawn(freshness.keep(replica.clone()));
    // Many nodes' greetings would be most of a run.
    if world.zoned_nodes.is_none() {
        machine.spawn(keep_greeting(replica.clone()));
        machine.spawn(replica.clone().search_voters());
        machine.spawn(replica.clone().keep_checking());
        machine.spawn(end_on_failure(shared, number, replica.clone()));
    }

    let address = world.nodes[number].address.clone();
    machine.spawn(async move {
        replica.ready().await?;
        if replica.known_members().iter().any(|member| member.id == replica.node_id() && member.address != address) {
            replica.add_member(replica.node_id(), &address).await?;
        }
        Ok(())
    })
}

async fn keep_greeting(replica: Replica) {
    loop {
        tokio::join!(biased; replica.greet(), sleep(Duration::from_millis(500)));
    }
}

/// Ends the node as its program would. A machine that was switched off runs this no further.
async fn end_on_failure(world: Weak<Mutex<World>>, number: usize, replica: Replica) {
    let reason = replica.failed().await;
    let Some(world) = world.upgrade() else { return };
    let mut world = world.lock();
    match world.is_partial {
        true => world.note(&format!("n{number} ends: {reason}")),
        false => world.breaks(format!("keeps running: n{number} ends: {reason}")),
    }

    let node = &mut world.nodes[number];
    node.failure = Some(reason);
    node.is_gone = true;
    node.switch_off();
}

fn refuse(world: &Shared, number: usize, machine: &Machine, error: Error) {
    let mut world = world.lock();
    let is_off = machine.is_off();
    if !is_off {
        world.nodes[number].is_gone = true;
        let error = anyhow::Error::from(error);
        world.breaks(format!("starts again: n{number} doesn't: {error:#}"));
    }
    world.nodes[number].switch_off();
}
