//! Log time: the clock of the replicated log. No wall clock has a say in it.

use crate::raft::LeaderId;

/// Stamps lease requests with log time while this node leads. Pure: it is told the time.
///
/// The clock is set when the first entry of a new leader is applied: to the log time of the state, which from then on moves
/// with this node's monotonic clock.
///
/// Log time never runs faster than real time, but for the drift of one clock. Earlier leaders made their stamps before the new
/// one was elected, so before the clock was set. This holds only if an entry enters the log under the very leader that stamped
/// it, or not at all. The whole argument stands in `docs/src/developing.md`.
#[derive(Debug, Clone, Copy, Default)]
pub struct LogClock {
    leader: Option<LeaderId>,
    /// The log time at which the clock was set.
    log_time: u64,
    /// When it was set, by this node's clock.
    since: u64,
    /// The newest log time that was applied, and when.
    seen: (u64, u64),
}

impl LogClock {
    /// Notes that an entry of `leader` was applied at `now`, and that the state then had `log_time`. Only the first entry of a leader
    /// sets the clock. `now`: nanoseconds of a clock that only goes forward, over sleep too.
    pub fn applied(&mut self, leader: LeaderId, now: u64, log_time: u64) {
        if Some(leader) > self.leader {
            *self = Self { leader: Some(leader), log_time, since: now, ..*self };
        }
        if log_time > self.seen.0 {
            self.seen = (log_time, now);
        }
    }

    /// An estimate of log time at `now`, for display only: nothing may be granted by it.
    pub fn about(&self, now: u64) -> u64 {
        self.seen.0.saturating_add(now.saturating_sub(self.seen.1))
    }

    /// Log time at `now`, as `leader` stamps it; `None` until an entry of that leader was applied.
    pub fn stamp(&self, leader: LeaderId, now: u64) -> Option<u64> {
        (self.leader == Some(leader)).then(|| self.log_time.saturating_add(now.saturating_sub(self.since)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leader(term: u64) -> LeaderId {
        LeaderId { term, node_id: 1 }
    }

    #[test]
    fn it_goes_on_from_the_applied_state_with_the_own_clock() {
        let mut clock = LogClock::default();
        assert_eq!(clock.stamp(leader(0), 5), None);
        clock.applied(leader(3), 1_000, 70);
        clock.applied(leader(3), 9_000, 800);
        assert_eq!(clock.stamp(leader(3), 1_250), Some(320));
        assert_eq!(clock.stamp(leader(3), 900), Some(70), "a clock that went back changes nothing");
        assert_eq!((clock.stamp(leader(2), 1_250), clock.stamp(leader(4), 1_250)), (None, None));
        clock.applied(leader(4), 10_000, 810);
        assert_eq!((clock.about(10_500), clock.about(9_000)), (1_310, 810));
        assert_eq!((clock.stamp(leader(3), 10_001), clock.stamp(leader(4), 10_001)), (None, Some(811)));
    }
}
