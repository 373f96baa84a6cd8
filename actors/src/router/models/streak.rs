//! When a target has failed so persistently that people are told. Times are those of [`boot_time_ns`].
//!
//! [`boot_time_ns`]: octelium_consensus::boot_time_ns

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

const MINUTE: u64 = 60_000_000_000;
const FAILURES_MIN: u32 = 3;
/// Failures that one caller may have provoked count once they are so many, and have lasted so long.
const OF_ONE_CALLER: (u32, u64) = (10, 5 * MINUTE);
/// The successes that make up for a failure, so that a target that fails now and then doesn't recover between its failures.
const OWED_FOR_EACH: u32 = 10;
const OWED_MAX: u32 = 100;
/// How long it counts as failing after its last failure, if a success has followed and if none has.
const QUIET: u64 = MINUTE;
const FORGOTTEN: u64 = 60 * MINUTE;
const EVERYBODY: u64 = 0;

#[derive(Default)]
pub(super) struct Streak {
    /// Since the last success.
    failures: AtomicU32,
    first_at: AtomicU64,
    last_at: AtomicU64,
    /// The only caller of those failures, or [`EVERYBODY`].
    caller: AtomicU64,
    /// The successes until it has recovered; 0 if it is well.
    owed: AtomicU32,
}

impl Streak {
    pub fn is_failing(&self, now: u64) -> bool {
        let lasts = if self.failures.load(Relaxed) == 0 { QUIET } else { FORGOTTEN };
        self.owed.load(Relaxed) > 0 && now.saturating_sub(self.last_at.load(Relaxed)) < lasts
    }

    /// It writes nothing while the target is well.
    pub fn succeeded(&self) {
        if self.failures.load(Relaxed) > 0 {
            self.failures.store(0, Relaxed);
        }
        if let Some(owed) = self.owed.load(Relaxed).checked_sub(1) {
            self.owed.store(owed, Relaxed);
        }
    }

    /// `caller` is `None` for a failure that no request can provoke.
    pub fn failed(&self, caller: Option<u64>, now: u64) {
        let (was_failing, caller) = (self.is_failing(now), caller.unwrap_or(EVERYBODY));
        if now.saturating_sub(self.last_at.swap(now, Relaxed)) >= FORGOTTEN {
            self.failures.store(0, Relaxed);
        }
        let failures = self.failures.fetch_add(1, Relaxed).saturating_add(1);
        if failures == 1 {
            self.first_at.store(now, Relaxed);
            self.caller.store(caller, Relaxed);
        } else if self.caller.load(Relaxed) != caller {
            self.caller.store(EVERYBODY, Relaxed);
        }
        let begins = match self.caller.load(Relaxed) {
            EVERYBODY => failures >= FAILURES_MIN,
            _ => failures >= OF_ONE_CALLER.0 && now.saturating_sub(self.first_at.load(Relaxed)) >= OF_ONE_CALLER.1,
        };
        let owed = match (was_failing, begins) {
            (true, _) => OWED_MAX.min(self.owed.load(Relaxed) + OWED_FOR_EACH),
            (false, true) => FAILURES_MIN * OWED_FOR_EACH,
            (false, false) => 0,
        };
        self.owed.store(owed, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_takes_two_callers_or_five_minutes_and_outlasts_single_successes() {
        let (shared, single) = (Streak::default(), Streak::default());
        (0..20).for_each(|_| [&shared, &single].into_iter().for_each(|streak| streak.failed(Some(1), MINUTE)));
        assert!(!shared.is_failing(MINUTE));
        shared.failed(Some(2), MINUTE);
        single.failed(Some(1), 6 * MINUTE);
        assert!(single.is_failing(60 * MINUTE) && !single.is_failing(66 * MINUTE));
        for _ in 0..50 {
            (0..5).for_each(|_| shared.succeeded());
            assert!(shared.is_failing(MINUTE), "every sixth call still fails");
            shared.failed(Some(2), MINUTE);
        }
        shared.succeeded();
        assert!(!shared.is_failing(2 * MINUTE));
        shared.failed(None, 2 * MINUTE);
        assert!(!shared.is_failing(2 * MINUTE), "after a recovery it begins anew");
    }
}
