//! Gathers the readings of all bounded pools, queues and caches. A new one belongs here, and in the table of `docs/src/metrics.md`.

use std::{
    cmp::Ordering,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use octelium_actors::rate_limiter::local::LocalLimits;
use octelium_api::{capacity, control::Capacity};
use octelium_control::{Control, access_log::Ring};
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_proxy::{
    llm::{content, conversations::Conversations},
    mcp,
};
use octelium_records::access::QUEUE_BYTES_MAX;

use super::Sources;
use crate::{certificates::Certificates, outbound, telemetry::access_log};

/// What has pools, and no other metrics.
#[derive(Clone)]
pub struct Owners {
    pub control: Control,
    pub certificates: Arc<Certificates>,
    pub local_limits: Arc<LocalLimits>,
    pub mcp: Arc<mcp::Memory>,
    pub conversations: Arc<Conversations>,
    pub content: Arc<content::Store>,
    pub recent_records: Option<Arc<Ring>>,
    pub access_log_bytes: Arc<AtomicUsize>,
}

/// The row of the limits that aren't `STRICT` in the table of capacity.
pub(crate) fn capacity_of(limits: &LocalLimits) -> Capacity {
    let Occupancy { used, limit, .. } = limits.occupancy();
    // The last quarter is kept for callers who have few, so refusals begin before it.
    let unreserved = limit / 4 * 3;
    let remedy = "Give the node more memory, or key the limits by fewer values.";
    capacity::count("Counters of other limits", used as u64, unreserved as u64, remedy)
}

impl Sources {
    /// One reading for each series.
    pub(super) fn occupancy(&self) -> Vec<Occupancy> {
        let (owners, views, registry) = (&self.pool_owners, &self.views, &self.telemetry.registry);
        let queued = owners.access_log_bytes.load(Relaxed);
        let mut all = vec![
            Occupancy::new("access_log_bytes", WhenFull::Drop, queued, access_log::QUEUE_BYTES_MAX),
            Occupancy::new("metric_series", WhenFull::Drop, registry.most_series(), registry.series_max()),
            outbound::occupancy(),
            owners.certificates.occupancy(),
            owners.local_limits.occupancy(),
            views.sessions.occupancy(),
            views.sessions.key_uses.occupancy(),
        ];
        all.extend(octelium_proxy::pools::of_process());
        all.extend(self.workers.iter().flat_map(|worker| worker.read().pools));
        all.extend(self.connections.occupancy());
        all.extend(self.tunnels.occupancy());
        all.extend(self.replica.queues().map(|(name, used, limit)| Occupancy::new(name, WhenFull::Wait, used, limit)));
        all.extend(views.cache.occupancy());
        all.extend(views.limiter.counters().occupancy());
        all.extend(views.slots.occupancy(&views.routes.load_full()));
        all.extend(views.budgets.occupancy());
        all.extend(octelium_actors::stored::occupancy(&self.replica.state()));
        all.extend(owners.control.occupancy());
        all.extend(owners.mcp.occupancy());
        all.extend(owners.conversations.occupancy());
        all.extend(owners.content.occupancy());
        all.extend(owners.recent_records.as_deref().map(Ring::occupancy));
        if let Some(stats) = self.records.as_ref().map(|store| store.stats()) {
            all.push(Occupancy::new("record_queue_bytes", WhenFull::Drop, stats.queued_bytes, QUEUE_BYTES_MAX));
            all.push(Occupancy::new(
                "record_file_bytes",
                WhenFull::Evict,
                stats.bytes as usize,
                stats.bytes_max as usize,
            ));
        }
        all.extend(self.telemetry.queues().iter().map(|queue| {
            Occupancy::new("export_bytes", WhenFull::Drop, queue.stats().bytes, queue.bytes_max())
                .with_label("octelium.receiver", &queue.receiver)
                .with_label("octelium.signal", queue.signal.name())
        }));
        fullest(all, registry.series_max())
    }
}

/// Keeps the fullest reading of each series, since a sum would hide one exhausted worker, and the fullest `series_max` series of each pool.
fn fullest(mut all: Vec<Occupancy>, series_max: usize) -> Vec<Occupancy> {
    // A pool that is off or unlimited has no ratio to alert on.
    all.retain(|one| (1..usize::MAX).contains(&one.limit));
    all.sort_by(|a, b| (a.pool, &a.labels).cmp(&(b.pool, &b.labels)).then_with(|| fuller_first(a, b)));
    all.dedup_by(|a, b| a.pool == b.pool && a.labels == b.labels);
    all.sort_by(|a, b| a.pool.cmp(b.pool).then_with(|| fuller_first(a, b)));
    all.chunk_by(|a, b| a.pool == b.pool).flat_map(|pool| pool.iter().take(series_max)).cloned().collect()
}

fn fuller_first(a: &Occupancy, b: &Occupancy) -> Ordering {
    (b.used as u128 * a.limit as u128).cmp(&(a.used as u128 * b.limit as u128))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fullest_readings_and_series_are_kept() {
        let pool = |name, used, limit| Occupancy::new(name, WhenFull::Wait, used, limit);
        let slots = |service, used| pool("slots", used, 4).with_label("service", service);
        let mut all =
            vec![pool("jobs", 5, 100), pool("jobs", 1, 2), pool("off", 0, 0), pool("unlimited", 1, usize::MAX)];
        all.extend([slots("a", 1), slots("b", 4), slots("c", 2)]);
        let kept: Vec<_> = fullest(all, 2).iter().map(|one| (one.pool, one.used)).collect();
        assert_eq!(kept, [("jobs", 1), ("slots", 4), ("slots", 2)]);
    }
}
