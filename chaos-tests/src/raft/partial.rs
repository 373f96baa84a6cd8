//! One partial failure that stays, in a cluster of three or five nodes.
//!
//! Within 90 seconds, the healthy nodes must serve and commit again, and an event must name a faulty node that stays faulty. No event
//! names a healthy node, no two nodes serve different states, and nothing acknowledged is lost. `events` stands in for the control plane.

mod events;
mod faults;

use std::sync::Arc;

use anyhow::{Context, bail};
use octelium_consensus::{Command, Outcome, Replica, Write, simulation::InjectedBug};
use parking_lot::Mutex;
use tokio::time::{Duration, Instant, sleep};

pub use self::faults::Fault;
use self::{events::Events, faults::Injected};
use super::{Report, Shared, World, clients, node, settle, simulate};

const WITHIN: Duration = Duration::from_secs(90);
/// The default of `viewAgeMax`: a node that no leader has confirmed for longer refuses keys.
const VIEW_AGE_MAX: Duration = Duration::from_secs(15);
/// The pause of the leader's rounds of events.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// A run goes on for this long after all is as it should be, so that a late false event shows.
const AFTERMATH: Duration = Duration::from_secs(20);

/// The fault of a seed. Each has its turn, with three nodes and with five.
pub fn fault_of(seed: u64) -> Fault {
    Fault::ALL[(seed % Fault::ALL.len() as u64) as usize]
}

/// Runs a seed.
///
/// # Errors
/// If there is no room for the disks.
pub fn run(seed: u64, bug: Option<InjectedBug>) -> anyhow::Result<Report> {
    simulate(async |directory| {
        let world: Shared =
            Arc::new(Mutex::new(World { is_partial: true, ..World::new(seed, bug, false, None, directory) }));
        let nodes = if (seed / Fault::ALL.len() as u64).is_multiple_of(2) { 3 } else { 5 };
        node::found(&world, nodes).await?;

        let mut run = Run { world: world.clone(), revoked: Vec::new() };
        if let Err(error) = run.suffer(fault_of(seed), nodes).await {
            world.lock().breaks(format!("{error:#}"));
        }

        let mut world = world.lock();
        world.nodes.iter_mut().for_each(node::Node::switch_off);
        Ok(world.report())
    })
}

struct Run {
    world: Shared,
    /// The keys that were acknowledged, and when. Each stands for a revocation.
    revoked: Vec<(String, Instant)>,
}

impl Run {
    async fn suffer(&mut self, fault: Fault, nodes: usize) -> anyhow::Result<()> {
        self.warm_up(nodes).await.context("the run can't begin")?;
        let injected = self.inject(fault).await?;
        self.world.lock().report.faults += 1;
        self.world.lock().note(&format!("{fault:?} at {:?}", injected.faulty));

        let callers = clients::begin(&self.world);
        let outcome = self.watch(&injected).await;
        callers.iter().for_each(tokio::task::JoinHandle::abort);
        outcome?;

        self.restart_all().await?;
        for (number, replica) in self.running() {
            if let Some((name, _)) = self.revoked.iter().find(|(name, _)| replica.state().key(name).is_none()) {
                bail!("loses nothing: n{number} lacks `{name}` in the end");
            }
        }
        Ok(())
    }

    /// All nodes vote and have a snapshot, and the checks are anywhere in their period.
    async fn warm_up(&mut self, nodes: usize) -> anyhow::Result<()> {
        sleep(Duration::from_secs(3)).await;
        let leader = self.leader().await?;
        for _ in 0..60 {
            self.revoke(leader).await?;
        }

        let phase = self.world.lock().random.below(45_000);
        sleep(Duration::from_millis(phase)).await;
        let voters = self.replica(leader)?.group_status().voters;
        anyhow::ensure!(voters == nodes, "{voters} of {nodes} nodes vote");
        Ok(())
    }

    async fn watch(&mut self, injected: &Injected) -> anyhow::Result<()> {
        let mut events = Events::default();
        let mut well_since = None;
        loop {
            sleep(LOOK_EVERY).await;
            let is_late = injected.at.elapsed() > WITHIN;
            if !injected.spoils_state || is_late {
                self.check_equal_states()?;
            }
            self.check_healthy_run(injected)?;

            events.read(self, injected).await;
            if let Some((number, text)) = events.sent.iter().find(|(number, _)| !injected.faulty.contains(number)) {
                bail!("blames no healthy node: n{number}: {text}");
            }

            let lacks_event = injected.needs_event && events.sent.is_empty();
            let outage = match well_since {
                None => self.outage(injected).await,
                Some(_) => None,
            };
            match outage {
                Some(outage) if is_late => bail!("serves again: after {WITHIN:?}, {outage}"),
                None if lacks_event && is_late => bail!("names the cause: there is no event after {WITHIN:?}"),
                None if !lacks_event => _ = well_since.get_or_insert_with(Instant::now),
                _ => {}
            }

            // Without an event, only time shows that the check has had its turn.
            let has_ended = is_late || !events.sent.is_empty();
            if has_ended && well_since.is_some_and(|since| since.elapsed() >= AFTERMATH) {
                return self
                    .outage(injected)
                    .await
                    .map_or(Ok(()), |outage| bail!("serves again: in the end, {outage}"));
            }
        }
    }

    /// What keeps a node that should work from serving keys or committing.
    async fn outage(&mut self, injected: &Injected) -> Option<String> {
        let healthy: Vec<_> = self.running().into_iter().filter(|(number, _)| !injected.is_down(*number)).collect();
        if let Some((number, _)) = healthy.iter().find(|(number, _)| !self.serves(*number)) {
            return Some(format!("n{number} refuses keys"));
        }

        let pick = self.world.lock().random.below(healthy.len() as u64);
        self.revoke(healthy[pick as usize].0).await.err().map(|error| format!("{error:#}"))
    }

    fn check_healthy_run(&self, injected: &Injected) -> anyhow::Result<()> {
        for (number, node) in self.world.lock().nodes.iter().enumerate() {
            if let Some(failure) = node.failure.as_ref().filter(|_| !injected.is_down(number)) {
                bail!("keeps running: n{number} ends: {failure}");
            }
        }
        Ok(())
    }

    fn check_equal_states(&self) -> anyhow::Result<()> {
        let serving = self.running().into_iter().filter(|(number, _)| self.serves(*number));
        let states: Vec<_> = serving.map(|(number, replica)| (number, replica.state())).collect();
        let due = || self.revoked.iter().filter(|(_, at)| at.elapsed() > VIEW_AGE_MAX);

        for (number, state) in &states {
            if let Some((name, _)) = due().find(|(name, _)| state.key(name).is_none()) {
                bail!("equal states: n{number} serves without `{name}`");
            }
            let (other, first) =
                states.iter().find(|(_, other)| other.index() == state.index()).context("it has itself")?;
            if other != number && !first.keys().eq(state.keys()) {
                bail!("equal states: n{number} and n{other} serve different ones at entry {}", state.index());
            }
        }
        Ok(())
    }

    /// Lifts the fault, and starts every node from its own files.
    async fn restart_all(&mut self) -> anyhow::Result<()> {
        self.world.lock().heal();
        let running: Vec<usize> = self.running().into_iter().map(|(number, _)| number).collect();
        self.stop(&running);
        self.start(&running).await;

        if let Some((number, _)) = self.running().into_iter().find(|(_, replica)| replica.is_refetching()) {
            bail!("mends its files: those of n{number} are still damaged");
        }
        settle::settle(&self.world).await
    }

    fn running(&self) -> Vec<(usize, Replica)> {
        let world = self.world.lock();
        world.nodes.iter().enumerate().filter_map(|(number, node)| Some((number, node.replica.clone()?))).collect()
    }

    fn replica(&self, number: usize) -> anyhow::Result<Replica> {
        self.world.lock().nodes[number].replica.clone().with_context(|| format!("n{number} doesn't run"))
    }

    fn serves(&self, number: usize) -> bool {
        self.world.lock().nodes[number].age() <= VIEW_AGE_MAX
    }

    async fn leader(&self) -> anyhow::Result<usize> {
        for _ in 0..100 {
            let leading =
                self.running().into_iter().find(|(number, replica)| replica.is_leader() && self.serves(*number));
            match leading {
                Some((number, _)) => return Ok(number),
                None => sleep(Duration::from_millis(200)).await,
            }
        }
        bail!("elects: no node leads")
    }

    fn stop(&self, numbers: &[usize]) {
        numbers.iter().for_each(|number| super::faults::off(&self.world, *number, false));
    }

    async fn start(&self, numbers: &[usize]) {
        for number in numbers {
            super::faults::restart(&self.world, *number).await;
        }
    }

    /// Runs on a node's machine.
    fn at<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        number: usize,
        work: impl FnOnce(Replica) -> F,
    ) -> anyhow::Result<tokio::task::JoinHandle<T>> {
        let replica = self.replica(number)?;
        let machine = self.world.lock().nodes[number].machine.clone().context("it has no machine")?;
        Ok(machine.spawn(work(replica)))
    }

    async fn write(&self, number: usize, name: String, bytes: usize) -> anyhow::Result<()> {
        let command = Command::new(1, vec![Write::PutKey { name, sealed: vec![1; bytes] }]);
        match self.at(number, async |replica| replica.propose(command).await)?.await {
            Ok(Ok(Outcome::Applied { .. })) => Ok(()),
            other => bail!("n{number} doesn't commit: {other:?}"),
        }
    }

    async fn revoke(&mut self, number: usize) -> anyhow::Result<()> {
        let name = format!("revoked/{}", self.revoked.len());
        self.write(number, name.clone(), 1).await?;
        self.revoked.push((name, Instant::now()));
        self.world.lock().report.writes += 1;
        Ok(())
    }
}
