//! The time of day that the nodes agree on. It decides the periods of budgets and the days of usage.

use std::{
    sync::atomic::{AtomicBool, AtomicI64, Ordering},
    time::Duration,
};

use octelium_consensus::boot_time_ns;
use tokio::time::{sleep, timeout};

/// A wall clock that is this close is better than a measurement over the network.
const TOLERANCE_NANOS: u64 = 2_000_000_000;
/// Two rounds of comparisons fit into this time, even if each waits for a member that is silent.
const COMPARED_WITHIN: Duration = Duration::from_secs(5);
const POLL_EVERY: Duration = Duration::from_millis(25);

/// The node doesn't know the cluster's time.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("this node's clock has jumped since its last run, and no other node has confirmed the date yet")]
pub struct InDoubt;

/// The cluster's time. It advances with the monotonic clock, so setting this node's wall clock doesn't move it.
#[derive(Default)]
pub struct ClusterClock {
    /// The Unix time in nanoseconds at which the monotonic clock was 0. With 0, the wall clock counts.
    origin: AtomicI64,
    /// Whether `origin` is only a guess. That can be so only from the start until the first comparison.
    is_in_doubt: AtomicBool,
}

impl ClusterClock {
    /// The cluster's time now. `wall_unix_nanos` is this node's.
    pub fn unix_nanos(&self, wall_unix_nanos: i64) -> i64 {
        let agreed = match self.origin.load(Ordering::Relaxed) {
            0 => return wall_unix_nanos,
            origin => origin.saturating_add_unsigned(boot_time_ns()),
        };
        if agreed.abs_diff(wall_unix_nanos) <= TOLERANCE_NANOS { wall_unix_nanos } else { agreed }
    }

    /// Sets the cluster's time; `None` for a node that is alone, and so follows its wall clock.
    pub fn set(&self, unix_nanos: Option<i64>) {
        self.origin.store(unix_nanos.map_or(0, |now| now.saturating_sub_unsigned(boot_time_ns())), Ordering::Relaxed);
        self.is_in_doubt.store(false, Ordering::Release);
    }

    /// Sets a time by which nothing may be dated. It must be called before the first request.
    pub fn guess(&self, unix_nanos: i64) {
        self.set(Some(unix_nanos));
        self.is_in_doubt.store(true, Ordering::Release);
    }

    /// Whether the time is only a [guess](Self::guess).
    #[inline]
    pub fn is_in_doubt(&self) -> bool {
        self.is_in_doubt.load(Ordering::Acquire)
    }

    /// Waits until the time is known.
    pub async fn known(&self) {
        while self.is_in_doubt() {
            sleep(POLL_EVERY).await;
        }
    }

    /// The same for a caller who waits.
    ///
    /// # Errors
    /// If no other node answers within a few seconds.
    pub async fn known_soon(&self) -> Result<(), InDoubt> {
        timeout(COMPARED_WITHIN, self.known()).await.map_err(|_| InDoubt)
    }
}
