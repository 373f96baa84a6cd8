//! The counters of limits that this process keeps alone. `LOCAL` counts exactly, in every span of one window; `SMOOTH` is
//! in [`super::smooth`].

use std::{collections::VecDeque, time::Duration};

use hashbrown::HashMap;
use octelium_consensus::boot_time_ns;
use octelium_plugins::rate_limit::Pace;
use parking_lot::Mutex;

use super::{Admission, CounterId, Owner, SpendError, shares::Shares, smooth::Backlog};

/// Shards, each with a lock of its own, so that workers seldom wait for each other.
const SHARDS: usize = 64;
/// The most counters, over all shards.
const COUNTERS_MAX: usize = 262_144;
/// The shortest time between two sweeps of a full shard.
const SWEEP_EVERY_NS: u64 = 100_000_000;
/// Admissions within one part in this many of a window share an entry.
const PARTS: u64 = 64;

/// Counters of one process.
pub struct LocalLimits {
    shards: [Mutex<Shard>; SHARDS],
    shares: Shares,
}

#[derive(Default)]
struct Shard {
    counters: HashMap<CounterId, Counter>,
    swept_ns: u64,
}

impl Default for LocalLimits {
    fn default() -> Self {
        Self { shards: std::array::from_fn(|_| Mutex::default()), shares: Shares::new(COUNTERS_MAX) }
    }
}

/// A counter uses one of its two parts, by the mode of its limit.
#[derive(Default)]
struct Counter {
    ring: Ring,
    backlog: Backlog,
    owner: Owner,
}

/// The admissions of the last window.
#[derive(Default)]
struct Ring {
    parts: VecDeque<Part>,
    admitted: u64,
    window_ns: u64,
}

/// Admissions close together, kept as one entry. All count until a window after the last.
struct Part {
    first_ns: u64,
    last_ns: u64,
    count: u64,
}

impl LocalLimits {
    /// Takes one of `limit` admissions in `window`. `owner` is called if the counter is new.
    ///
    /// # Errors
    /// If there is none, or no room to count.
    pub fn spend(
        &self,
        counter: CounterId,
        limit: u64,
        window: Duration,
        owner: impl FnOnce() -> Owner,
    ) -> Result<Admission, SpendError> {
        self.spend_at(counter, limit, window, owner, boot_time_ns())
    }

    /// The same at a steady rate.
    ///
    /// # Errors
    /// If the request comes too early, or there is no room to count.
    pub fn spend_smoothly(
        &self,
        counter: CounterId,
        pace: Pace,
        owner: impl FnOnce() -> Owner,
    ) -> Result<Admission, SpendError> {
        // The clock is read under the lock: a request that has waited for it would look early otherwise.
        self.with_counter(counter, owner, boot_time_ns, |counter| counter.backlog.spend(pace, boot_time_ns()))
    }

    fn spend_at(
        &self,
        counter: CounterId,
        limit: u64,
        window: Duration,
        owner: impl FnOnce() -> Owner,
        now: u64,
    ) -> Result<Admission, SpendError> {
        let window_ns = u64::try_from(window.as_nanos()).unwrap_or(u64::MAX);
        self.with_counter(counter, owner, || now, |counter| counter.ring.spend(limit, window_ns, now))
    }

    fn with_counter(
        &self,
        counter: CounterId,
        owner: impl FnOnce() -> Owner,
        now: impl FnOnce() -> u64,
        spend: impl FnOnce(&mut Counter) -> Result<Admission, SpendError>,
    ) -> Result<Admission, SpendError> {
        // The ids are digests: any byte will do.
        let shard = usize::from(counter.digest()[0]) % SHARDS;
        let Some(shard) = self.shards.get(shard) else { return Err(SpendError::Unavailable) };
        let mut shard = shard.lock();
        let Shard { counters, swept_ns } = &mut *shard;
        if let Some(known) = counters.get_mut(&counter) {
            return spend(known);
        }
        let (owner, now) = (owner(), now());
        let has_room = |used| self.shares.admits(owner, used, COUNTERS_MAX / SHARDS);
        // A flood of new keys must not sweep each time.
        if !has_room(counters.len()) && swept_ns.saturating_add(SWEEP_EVERY_NS) <= now {
            *swept_ns = now;
            let idle = counters.extract_if(|_, counter| !counter.ring.counts(now) && !counter.backlog.counts(now));
            idle.for_each(|(_, counter)| self.shares.remove(counter.owner));
        }
        if !has_room(counters.len()) {
            return Err(SpendError::Unavailable);
        }
        self.shares.add(owner);
        spend(counters.entry(counter).or_insert(Counter { owner, ..Counter::default() }))
    }
}

impl Ring {
    fn spend(&mut self, limit: u64, window: u64, now: u64) -> Result<Admission, SpendError> {
        self.window_ns = window;
        while let Some(part) = self.parts.front()
            && part.last_ns.saturating_add(window) <= now
        {
            self.admitted -= part.count;
            self.parts.pop_front();
        }
        let comes_back = |parts: &VecDeque<Part>| {
            let at = parts.front().map_or(now, |part| part.last_ns.saturating_add(window));
            Duration::from_nanos(at.saturating_sub(now))
        };
        if self.admitted >= limit {
            return Err(SpendError::Exceeded { retry_after: comes_back(&self.parts) });
        }
        match self.parts.back_mut() {
            Some(part) if now.saturating_sub(part.first_ns) <= window / PARTS => {
                part.last_ns = now;
                part.count += 1;
            }
            _ => self.parts.push_back(Part { first_ns: now, last_ns: now, count: 1 }),
        }
        self.admitted += 1;
        Ok(Admission { remaining: limit - self.admitted, reset: comes_back(&self.parts) })
    }

    /// Whether anything that was admitted still counts.
    fn counts(&self, now: u64) -> bool {
        self.parts.back().is_some_and(|part| part.last_ns.saturating_add(self.window_ns) > now)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const WINDOW: Duration = Duration::from_secs(3);

    fn counter() -> CounterId {
        CounterId::new("service", "plugin", "key", WINDOW)
    }

    #[test]
    fn two_in_three_seconds() {
        let limits = LocalLimits::default();
        let at = |milliseconds: u64| limits.spend_at(counter(), 2, WINDOW, Owner::default, milliseconds * 1_000_000);
        assert_eq!(at(1_000).unwrap().remaining, 1);
        assert_eq!(at(2_000).unwrap().remaining, 0);
        assert_eq!(at(2_500), Err(SpendError::Exceeded { retry_after: Duration::from_millis(1_500) }));
        // Refusals don't count.
        assert!(at(4_000).is_ok());
        assert!(at(4_999).is_err());
        assert!(at(5_000).is_ok());
    }

    #[test]
    fn a_flood_of_keys_leaves_room_for_other_callers_and_services() {
        let limits = LocalLimits::default();
        // All in one shard.
        let mut keys = (0..).map(|key: u128| CounterId::from_digest(key.to_be_bytes()));
        let mut fill = |service, caller, now| {
            let has_room =
                |key: &CounterId| limits.spend_at(*key, 1, WINDOW, || Owner::numbered(service, caller), now).is_ok();
            keys.by_ref().take_while(has_room).count()
        };
        // As if the other shards had been filled too.
        (0..COUNTERS_MAX / 2).for_each(|_| limits.shares.add(Owner::numbered(1, 1)));
        assert_eq!([fill(1, 1, 1), fill(1, 2, 1), fill(2, 3, 1)], [3072, 512, 512]);
        assert_eq!(fill(1, 1, 4_000_000_000), 3072, "a window later");
    }

    proptest! {
        #[test]
        fn no_window_has_more_than_the_limit(
            limit in 1..200_u64, gaps in proptest::collection::vec(0..100_000_000_u64, 1..600)
        ) {
            let limits = LocalLimits::default();
            let window = u64::try_from(WINDOW.as_nanos()).unwrap();
            let mut now = 1;
            let mut admitted = Vec::new();
            for gap in gaps {
                now += gap;
                if limits.spend_at(counter(), limit, WINDOW, Owner::default, now).is_ok() {
                    admitted.push(now);
                }
            }
            for (index, start) in admitted.iter().enumerate() {
                let within = admitted[index..].iter().take_while(|at| **at < start + window).count();
                prop_assert!(within as u64 <= limit);
            }
        }
    }
}
