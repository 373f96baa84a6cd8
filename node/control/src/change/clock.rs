//! The time of a call: read once, so that everything a call writes agrees.

pub mod counted;

use std::{
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use prost_types::Timestamp;

/// Where the time comes from; tests bring their own.
#[derive(Clone)]
pub struct Clock {
    /// The time of day, which may be set, also to a wrong value.
    pub wall: Arc<dyn Fn() -> SystemTime + Send + Sync>,
    /// The time since some moment in the past, which nobody can set.
    pub monotonic: Arc<dyn Fn() -> Duration + Send + Sync>,
}

impl Default for Clock {
    fn default() -> Self {
        Self::system()
    }
}

impl Clock {
    /// The system's clocks.
    #[allow(clippy::disallowed_methods, reason = "this is the edge: all else is told the time")]
    pub fn system() -> Self {
        let monotonic = Arc::new(|| Duration::from_nanos(octelium_consensus::boot_time_ns()));
        Self { wall: Arc::new(SystemTime::now), monotonic }
    }

    /// The wall clock as Unix time; a time before 1970 counts as 1970.
    pub(crate) fn unix(&self) -> Duration {
        (self.wall)().duration_since(UNIX_EPOCH).unwrap_or_default()
    }
}

pub(crate) fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

/// A moment, by the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    wall: Duration,
    counted: Duration,
}

impl Now {
    /// A moment in Unix time, where there is no cluster that counts it.
    pub fn at(unix: Duration) -> Self {
        Self { wall: unix, counted: unix }
    }

    /// The same moment by the [`counted`] time.
    pub fn counted(self) -> Self {
        Self { wall: self.counted, ..self }
    }

    /// The latest moment that has passed by both the wall clock and the [`counted`] time. The wall clock decides what
    /// is refused, and this decides what is deleted.
    pub fn confirmed(self) -> Self {
        Self { wall: self.wall.min(self.counted), ..self }
    }

    /// In seconds of Unix time.
    pub fn unix(self) -> i64 {
        i64::try_from(self.wall.as_secs()).unwrap_or(i64::MAX)
    }

    /// In nanoseconds of Unix time.
    pub fn unix_nanos(self) -> i64 {
        i64::try_from(self.wall.as_nanos()).unwrap_or(i64::MAX)
    }

    /// As resources hold it.
    pub fn timestamp(self) -> Timestamp {
        let nanos = i32::try_from(self.wall.subsec_nanos()).unwrap_or_default();
        Timestamp { seconds: self.unix(), nanos }
    }

    /// As resources hold it, later by `by`.
    pub fn later(self, by: Duration) -> Timestamp {
        Self { wall: self.wall.saturating_add(by), ..self }.timestamp()
    }

    /// As the system has it.
    pub fn system_time(self) -> SystemTime {
        UNIX_EPOCH + self.wall
    }
}
