//! The rounds that nobody asks for. The leader probes all that is free. Each node follows up the failures that it has found, so
//! an election ends no event.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use octelium_api::Kind as Resource;
use octelium_consensus::tick;
use tokio::time::Instant;

use super::{
    Id, Kind, Mode,
    dependency::{self, Dependencies, Dependency},
};
use crate::{Control, Inner, cluster::archive::Destination};

/// How often the clocks are read.
pub(super) const TICK: Duration = Duration::from_secs(1);
/// Servers that start together with the node have this long. It is shorter than the time for which a restart leaves events open.
const FIRST_AFTER: Duration = Duration::from_secs(120);

/// When the next round is due.
pub(super) struct Schedule {
    interval: Duration,
    due: Instant,
    last_unix: i64,
}

impl Schedule {
    pub fn new(inner: &Inner, first_after: Duration, interval: Duration) -> Self {
        Self { interval, due: Instant::now() + first_after.min(interval), last_unix: inner.store.now().unix() }
    }

    /// Whether a round is due, which the caller must then run. Credentials expire by the wall clock, which also moves while a
    /// machine is suspended.
    pub fn take_round(&mut self, inner: &Inner) -> bool {
        let has_jumped = inner.store.now().unix().abs_diff(self.last_unix) > self.interval.as_secs();
        let is_due = has_jumped || Instant::now() >= self.due;
        if is_due {
            *self = Self::new(inner, self.interval, self.interval);
        }
        is_due
    }
}

pub(super) async fn run(control: &Control, archive: &Arc<dyn Destination>) {
    let inner = &control.inner;
    let Some(interval) = inner.probes.interval() else { return };
    let failures = &inner.probes.failures;
    let mut of_node = Schedule::new(inner, FIRST_AFTER, interval);
    let mut of_leader = Schedule::new(inner, FIRST_AFTER, interval);
    let mut pruned_at = None;

    loop {
        tick::sleep(TICK).await;

        let indexes = [Resource::Service, Resource::IdentityProvider, Resource::ClusterConfig]
            .map(|kind| inner.store.state().changed_index(kind));
        let has_changed = pruned_at.replace(indexes) != Some(indexes);
        let mut due = without_key(failures.lock().due(Instant::now()));
        if has_changed || !due.is_empty() {
            forget_removed(control, archive);
        }

        due.extend(of_node.take_round(inner).then(|| Id::of_node(inner, Kind::Archive)));
        let is_whole = inner.store.replica.is_leader() && of_leader.take_round(inner);
        if !is_whole && due.is_empty() {
            continue;
        }

        let mut cursor = String::new();
        loop {
            let mut wanted = free(control, archive);
            wanted.retain(|_, it| due.contains(&it.id) || is_whole && it.id.kind != Kind::Archive);
            cursor = dependency::probe_page(control, wanted, &cursor, Mode::Regular).await.1;
            if cursor.is_empty() {
                break;
            }
        }
    }
}

/// The sealing key has its [own](super::own) rounds.
fn without_key<'a>(ids: impl Iterator<Item = &'a Id>) -> BTreeSet<Id> {
    ids.filter(|id| id.kind != Kind::SealingKey).cloned().collect()
}

fn forget_removed(control: &Control, archive: &Arc<dyn Destination>) {
    let failures = &control.inner.probes.failures;
    let failing = without_key(failures.lock().ids());
    if failing.is_empty() {
        return;
    }

    let present = free(control, archive);
    for id in failing.iter().filter(|id| !present.contains_key(&id.key())) {
        failures.lock().forget(id);
    }
}

fn free(control: &Control, archive: &Arc<dyn Destination>) -> Dependencies {
    let mut all = dependency::shared(control);
    all.extend(Dependency::archive(&control.inner, archive).map(|archive| (archive.id.key(), archive)));
    all.retain(|_, dependency| dependency.is_free);
    all
}
