//! Whether the disk hangs or is slow, judged by how long the jobs of the log's writer take.

use std::time::{Duration, Instant};

/// A healthy disk may take some seconds once, but not a second again and again.
const HANGS_FROM: Duration = Duration::from_secs(5);
const SLOW_FROM: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct Latency {
    busy_since: Option<Instant>,
    /// Since when the probes have failed.
    failing_since: Option<Instant>,
    last_flushes: [Duration; 3],
}

impl Latency {
    pub fn begin(&mut self, now: Instant) {
        self.busy_since = Some(now);
    }

    /// A job without a flush may be quick on any disk.
    pub fn end(&mut self, now: Instant, has_flushed: bool) {
        if let Some(since) = self.busy_since.take().filter(|_| has_flushed) {
            self.last_flushes.rotate_right(1);
            self.last_flushes[0] = now - since;
        }
    }

    pub fn probed(&mut self, has_failed: bool) {
        self.failing_since = self.failing_since.or(self.busy_since).filter(|_| has_failed);
    }

    /// How long a write takes, or zero if that is healthy.
    pub fn stall(&self, now: Instant) -> Duration {
        let waiting = self.failing_since.or(self.busy_since).map(|since| now - since);
        let usual = self.last_flushes.into_iter().min();
        waiting.filter(|time| *time >= HANGS_FROM).max(usual.filter(|time| *time >= SLOW_FROM)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_sick_while_it_hangs_fails_or_stays_slow() {
        let (mut latency, start) = (Latency::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        latency.begin(at(0));
        assert_eq!([4, 75].map(|now| latency.stall(at(now)).as_secs()), [0, 75]);
        for (from, to, has_flushed, has_failed, stall) in [
            (0, 75, true, false, 0),
            (80, 82, true, false, 0),
            (82, 85, true, false, 2),
            (85, 85, false, false, 2),
            (90, 90, true, true, 0),
            (100, 100, true, true, 10),
            (110, 110, true, false, 0),
        ] {
            latency.begin(at(from));
            latency.probed(has_failed);
            latency.end(at(to), has_flushed);
            assert_eq!(latency.stall(at(to)).as_secs(), stall, "at {to}");
        }
    }
}
