//! Moves what this node's workers count to its disk, and reads both as one.

use std::{
    io,
    ops::{Range, RangeInclusive},
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use octelium_actors::traffic::{STEP, Step, Traffic, rows_max};
use octelium_consensus::{spawn::spawn_blocking, tick};
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_records::{
    gaps::{self, Cause, Data, Gap, Gaps},
    reserve::Reserve,
    statistics::{Files, PENDING_BYTES_MAX, Store, TIERS, Tier},
};
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::{Control, change::clock::Clock};

const SAVE_EVERY: Duration = Duration::from_secs(1);
const MERGE_EVERY: Duration = Duration::from_secs(300);
/// After a failure, or once so many bytes are pending: every answer decodes those.
const MERGE_EARLY: Duration = Duration::from_secs(30);
const MERGE_EARLY_BYTES: usize = 512 << 10;
/// A hanging disk doesn't hold up a stop.
const LAST_SAVE_WITHIN: Duration = Duration::from_secs(5);

/// This node's statistics.
pub struct Statistics {
    directory: PathBuf,
    reserve: Reserve,
    gaps: Arc<Gaps>,
    /// When the node started, in Unix seconds.
    started: u64,
    /// The first blocking thread that needs it opens it, so a start doesn't wait.
    store: OnceLock<Store>,
    /// Held while steps are neither the workers' nor the store's.
    handover: Mutex<()>,
    /// Why the last save has failed, and the last merge.
    failures: Mutex<[Option<String>; 2]>,
    /// The Services and tools of this week at the last merge, or of a fuller step since.
    rows: AtomicUsize,
}

impl Statistics {
    pub fn new(directory: PathBuf, reserve: Reserve, gaps: Arc<Gaps>) -> Arc<Self> {
        let (store, handover, failures) = Default::default();
        Arc::new(Self {
            directory,
            reserve,
            gaps,
            started: Clock::system().unix().as_secs(),
            store,
            handover,
            failures,
            rows: AtomicUsize::new(0),
        })
    }

    fn store(&self) -> &Store {
        self.store.get_or_init(|| {
            Store::open_with_gaps(self.directory.clone(), self.reserve, self.started, self.gaps.clone())
        })
    }

    /// When counting began, in Unix seconds.
    pub(super) fn began(&self) -> u64 {
        self.store.get().map_or(self.started, Store::began)
    }

    /// Why they can't be written.
    pub(super) fn failure(&self) -> Option<String> {
        self.failures.lock().iter().flatten().next().cloned()
    }

    /// Names the gaps of a period. Damage spares the steps of other lengths, so it counts only if [`Self::read`] has met it.
    pub(super) fn losses(&self, period: &Range<u64>, is_complete: bool) -> Vec<String> {
        let nanos = |seconds: u64| i64::try_from(seconds).unwrap_or(i64::MAX).saturating_mul(1_000_000_000);
        let is_met = |gap: &Gap| {
            gap.overlaps(nanos(period.start)..=nanos(period.end)) && (gap.cause() != Cause::Damage || !is_complete)
        };
        gaps::describe(self.gaps.list(&|gap| gap.data() == Data::Statistics && is_met(gap)))
    }

    fn pending_bytes(&self) -> usize {
        self.store.get().map_or(0, Store::pending_bytes)
    }

    pub(crate) fn occupancy(&self) -> Occupancy {
        Occupancy::new("statistics_bytes", WhenFull::Drop, self.pending_bytes(), PENDING_BYTES_MAX)
    }

    /// Visits the encoded steps of a period, and returns whether none is known to be lost. It blocks.
    pub(super) fn read(
        &self,
        traffic: &Traffic,
        tier: &Tier,
        period: &Range<u64>,
        visit: &mut dyn FnMut(u64, &[u8]),
    ) -> bool {
        let store = self.store();
        let handover = self.handover.lock();
        let (closed, open) = traffic.take_closed_and_copy_open();
        closed.into_iter().for_each(|(time, step)| store.push(time, step));
        let reader = store.reader();
        drop(handover);
        reader.read(tier, period, open, visit)
    }

    /// How many rows this week has, and how many it may have.
    pub(crate) fn capacity(&self) -> [usize; 2] {
        [self.rows.load(Relaxed), rows_max()]
    }

    fn count_rows(&self, now: u64) {
        let [.., weeks] = &TIERS;
        let mut rows = 0;
        self.store().reader().read(weeks, &(weeks.step_start(now)..now), None, &mut |_, step| {
            rows = rows.max(named_rows(step));
        });
        self.rows.store(rows, Relaxed);
    }

    /// Its files, for a handover. It blocks.
    pub(crate) fn files(&self) -> Files<'_> {
        Files { store: self.store(), sum }
    }

    /// Puts all that was counted into those files. It blocks.
    pub(crate) fn merge_now(&self, control: &Control) {
        let traffic = &control.inner.store.views.traffic;
        let (earliest, latest) = control.time_span_unix();
        traffic.close_after(Duration::ZERO);
        self.write(traffic, Store::save, Some(earliest.unsigned_abs()..=latest.unsigned_abs()));
    }

    /// With `merge_at`, which is what the time may be, it also merges and deletes. It blocks.
    fn write(&self, traffic: &Traffic, save: fn(&Store) -> io::Result<()>, merge_at: Option<RangeInclusive<u64>>) {
        let store = self.store();
        let handover = self.handover.lock();
        for (time, step) in traffic.take_closed() {
            self.rows.fetch_max(named_rows(&step), Relaxed);
            store.push(time, step);
        }
        drop(handover);
        let had_failed = self.failure().is_some();
        let saved = save(store);
        self.failures.lock()[0] = saved.err().map(|error| error.to_string());
        if let Some(now) = merge_at {
            store.expire(now.clone());
            let merged = store.merge(*now.start(), sum);
            self.count_rows(*now.end());
            self.failures.lock()[1] = merged.err().map(|error| error.to_string());
        }
        let directory = self.directory.display();
        match (had_failed, self.failure()) {
            (false, Some(error)) => {
                tracing::warn!(%directory, error, "statistics can't be written, and wait in memory")
            }
            (true, None) => tracing::info!(%directory, "statistics are written again"),
            _ => {}
        }
    }
}

/// Any caller can make up the names of tools, which displace nothing.
fn named_rows(step: &[u8]) -> usize {
    Step::read(step).rows.iter().filter(|row| !row.is_unlisted).count()
}

fn sum(tier: &Tier, parts: &[Bytes]) -> Vec<u8> {
    Step::sum(parts, tier.step_bytes_for(rows_max()))
}

impl Control {
    /// Writes this node's statistics, for as long as it runs.
    pub async fn keep_statistics(self) {
        let Some(statistics) = &self.inner.hooks.statistics else { return std::future::pending().await };
        let (traffic, mut merged) = (&self.inner.store.views.traffic, None::<Instant>);
        loop {
            let is_urgent = statistics.failure().is_some() || statistics.pending_bytes() >= MERGE_EARLY_BYTES;
            let is_due = merged.is_none_or(|at| at.elapsed() >= if is_urgent { MERGE_EARLY } else { MERGE_EVERY });
            // A reader may have taken the closed steps, so what is pending counts too.
            if traffic.close_after(STEP) || is_due || statistics.pending_bytes() > 0 {
                let (earliest, latest) = self.time_span_unix();
                let merge_at = is_due.then_some(earliest.unsigned_abs()..=latest.unsigned_abs());
                let (statistics, traffic) = (statistics.clone(), traffic.clone());
                if spawn_blocking(move || statistics.write(&traffic, Store::save, merge_at)).await.is_err() {
                    return;
                }
            }
            if is_due {
                merged = Some(Instant::now());
            }
            // Requests wake no task, so this looks for what they have counted.
            tick::sleep(SAVE_EVERY).await;
        }
    }

    /// Saves the last counts, once the workers have ended.
    pub async fn finish_statistics(&self) {
        let Some(statistics) = self.inner.hooks.statistics.clone() else { return };
        let traffic = self.inner.store.views.traffic.clone();
        traffic.close_after(Duration::ZERO);
        if timeout(LAST_SAVE_WITHIN, spawn_blocking(move || statistics.write(&traffic, Store::save_last, None)))
            .await
            .is_err()
        {
            tracing::warn!("the last statistics may be lost: the disk is too slow");
        }
    }
}
