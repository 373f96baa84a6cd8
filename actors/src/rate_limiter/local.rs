//! The counters of limits that this process keeps alone. `LOCAL` counts exactly, in every span of one window; `SMOOTH` is
//! in [`super::smooth`]. Nothing else has these counts, so a counter is evicted only once its requests have left the window.

use std::time::Duration;

use hashbrown::HashMap;
use octelium_consensus::boot_time_ns;
use octelium_http::{
    memory,
    occupancy::{Occupancy, WhenFull},
};
use octelium_plugins::rate_limit::{Pace, Slot};
use parking_lot::Mutex;
use smallvec::SmallVec;

use super::{Admission, CounterId, Owner, SpendError, Token, shares::Shares, smooth::Backlog};

/// Shards, each with a lock of its own, so that workers seldom wait for each other.
const SHARDS: usize = 64;
/// Even a small node has room for so many counters, over all shards.
const COUNTERS_MIN: usize = 262_144;
/// What the counter of a rare caller takes, with the free part of its table.
const COUNTER_BYTES: usize = 160;
/// The shortest time between two sweeps of a shard.
const SWEEP_EVERY_NS: u64 = 100_000_000;
/// Measuring sweeps a shard again after this time for each of its counters, so that it takes a fixed part of the CPU.
const MEASURED_FOR_NS: u64 = 2_000_000;
/// Admissions within one part in this many of a window share an entry.
const BATCHES: u64 = 64;

/// Counters of one process.
pub struct LocalLimits {
    shards: [Mutex<Shard>; SHARDS],
    shares: Shares,
    counters_max: usize,
}

#[derive(Default)]
struct Shard {
    counters: HashMap<CounterId, Counter>,
    swept_ns: u64,
}

impl Shard {
    fn sweep(&mut self, shares: &Shares, now: u64) {
        self.swept_ns = now;
        let idle = self.counters.extract_if(|_, counter| !counter.counts(now));
        idle.for_each(|(_, counter)| shares.remove(counter.owner));
        self.counters.shrink_to(2 * self.counters.len());
    }
}

impl Default for LocalLimits {
    fn default() -> Self {
        Self::new((memory::COUNTERS.bytes() / COUNTER_BYTES).max(COUNTERS_MIN))
    }
}

/// A counter uses one of its three parts, by the mode of its limit.
#[derive(Default)]
struct Counter {
    ring: Ring,
    backlog: Backlog,
    slot: Option<Slot>,
    owner: Owner,
}

impl Counter {
    fn counts(&self, now: u64) -> bool {
        self.ring.counts(now) || self.backlog.counts(now) || self.under_way() > 0
    }

    fn under_way(&self) -> u64 {
        self.slot.as_ref().map_or(0, |slot| Slot::strong_count(slot) as u64 - 1)
    }
}

/// The admissions of the last window.
#[derive(Default)]
pub(super) struct Ring {
    /// Most callers are rare, and need no allocation.
    batches: SmallVec<Batch, 1>,
    admitted: u64,
    window_ns: u64,
}

/// Admissions close together, kept as one entry. All count until a window after the last.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Batch {
    #[prost(uint64, tag = "1")]
    pub first_ns: u64,
    #[prost(uint64, tag = "2")]
    pub last_ns: u64,
    #[prost(uint64, tag = "3")]
    pub count: u64,
}

impl LocalLimits {
    fn new(counters_max: usize) -> Self {
        Self { shards: std::array::from_fn(|_| Mutex::default()), shares: Shares::new(counters_max), counters_max }
    }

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

    /// Admits one of `limit` requests at a time, until the result is dropped.
    ///
    /// # Errors
    /// If so many are under way, or there is no room to count.
    pub fn hold(&self, counter: CounterId, limit: u64, owner: impl FnOnce() -> Owner) -> Result<Slot, SpendError> {
        self.with_counter(counter, owner, boot_time_ns, |counter| match counter.under_way() < limit {
            true => Ok(counter.slot.get_or_insert_default().clone()),
            false => Err(SpendError::Exceeded { retry_after: Duration::from_secs(1) }),
        })
    }

    /// Gives back the admission of a request that was refused after all. Tokens of strict limits are ignored.
    pub fn refund(&self, counter: CounterId, token: Token) {
        let mut shard = self.shards[usize::from(counter.digest()[0]) % SHARDS].lock();
        match (shard.counters.get_mut(&counter), token) {
            (Some(counter), Token::Local { at }) => counter.ring.refund(at),
            (Some(counter), Token::Smooth { until, period }) if boot_time_ns() < until => {
                counter.backlog.refund(period)
            }
            _ => {}
        }
    }

    /// How many counters are in use.
    pub fn occupancy(&self) -> Occupancy {
        let now = boot_time_ns();
        let used = |shard: &Mutex<Shard>| {
            let mut shard = shard.lock();
            if now.saturating_sub(shard.swept_ns) >= MEASURED_FOR_NS * shard.counters.len() as u64 {
                shard.sweep(&self.shares, now);
            }
            shard.counters.len()
        };
        let used: usize = self.shards.iter().map(used).sum();
        Occupancy::new("per_node_rate_limit_counters", WhenFull::Refuse, used, self.counters_max)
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

    fn with_counter<T>(
        &self,
        counter: CounterId,
        owner: impl FnOnce() -> Owner,
        now: impl FnOnce() -> u64,
        spend: impl FnOnce(&mut Counter) -> Result<T, SpendError>,
    ) -> Result<T, SpendError> {
        // The ids are digests: any byte will do.
        let shard = usize::from(counter.digest()[0]) % SHARDS;
        let Some(shard) = self.shards.get(shard) else { return Err(SpendError::Unavailable) };
        let mut shard = shard.lock();
        if let Some(known) = shard.counters.get_mut(&counter) {
            return spend(known);
        }
        let (owner, now) = (owner(), now());
        let has_room = |used| self.shares.admits(owner, used, self.counters_max / SHARDS);
        // Idle counters also go before the table grows, so that memory follows those in use.
        let is_cramped = !has_room(shard.counters.len()) || shard.counters.len() == shard.counters.capacity();
        // A flood of new keys must not sweep each time.
        if is_cramped && shard.swept_ns.saturating_add(SWEEP_EVERY_NS) <= now {
            shard.sweep(&self.shares, now);
        }
        if !has_room(shard.counters.len()) {
            return Err(SpendError::Unavailable);
        }
        self.shares.add(owner);
        spend(shard.counters.entry(counter).or_insert(Counter { owner, ..Counter::default() }))
    }
}

impl Ring {
    pub(super) fn of(batches: Vec<Batch>, window_ns: u64) -> Self {
        Self { admitted: batches.iter().map(|batch| batch.count).sum(), batches: batches.into(), window_ns }
    }

    pub(super) fn batches(&self) -> impl Iterator<Item = Batch> {
        self.batches.iter().copied()
    }

    /// How many were admitted within the last `span`.
    pub(super) fn within(&self, span: u64, now: u64) -> u64 {
        self.batches().filter(|batch| batch.last_ns.saturating_add(span) > now).map(|batch| batch.count).sum()
    }

    /// Forgets the admission of this time.
    pub(super) fn refund(&mut self, at: u64) {
        if let Some(place) = self.batches.iter().position(|batch| (batch.first_ns..=batch.last_ns).contains(&at)) {
            self.forget(place, 1);
        }
    }

    pub(super) fn forget_newest(&mut self, mut count: u64) {
        while count > 0 && !self.batches.is_empty() {
            count -= self.forget(self.batches.len() - 1, count);
        }
    }

    /// Forgets up to `most` admissions of a batch, and returns how many.
    fn forget(&mut self, place: usize, most: u64) -> u64 {
        let count = self.batches[place].count.min(most);
        self.admitted -= count;
        self.batches[place].count -= count;
        if self.batches[place].count == 0 {
            self.batches.remove(place);
        }
        count
    }

    pub(super) fn spend(&mut self, limit: u64, window: u64, now: u64) -> Result<Admission, SpendError> {
        self.window_ns = window;
        while let Some(batch) = self.batches.first()
            && batch.last_ns.saturating_add(window) <= now
        {
            self.admitted -= batch.count;
            self.batches.remove(0);
        }
        let comes_back = |batches: &[Batch]| {
            let at = batches.first().map_or(now, |batch| batch.last_ns.saturating_add(window));
            Duration::from_nanos(at.saturating_sub(now))
        };
        if self.admitted >= limit {
            return Err(SpendError::Exceeded { retry_after: comes_back(&self.batches) });
        }
        match self.batches.last_mut() {
            Some(batch) if now.saturating_sub(batch.first_ns) <= window / BATCHES => {
                batch.last_ns = batch.last_ns.max(now);
                batch.count += 1;
            }
            _ => self.batches.push(Batch { first_ns: now, last_ns: now, count: 1 }),
        }
        self.admitted += 1;
        Ok(Admission {
            remaining: limit - self.admitted,
            reset: comes_back(&self.batches),
            token: Token::Local { at: now },
        })
    }

    /// Whether anything that was admitted still counts.
    pub(super) fn counts(&self, now: u64) -> bool {
        self.batches.last().is_some_and(|batch| batch.last_ns.saturating_add(self.window_ns) > now)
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
        let limits = LocalLimits::new(COUNTERS_MIN);
        // All in one shard.
        let mut keys = (0..).map(|key: u128| CounterId::from_digest(key.to_be_bytes()));
        let mut fill = |service, caller, now| {
            let has_room =
                |key: &CounterId| limits.spend_at(*key, 1, WINDOW, || Owner::numbered(service, caller), now).is_ok();
            keys.by_ref().take_while(has_room).count()
        };
        // As if the other shards had been filled too.
        (0..COUNTERS_MIN / 2).for_each(|_| limits.shares.add(Owner::numbered(1, 1)));
        assert_eq!([fill(1, 1, 1), fill(1, 2, 1), fill(2, 3, 1)], [3072, 512, 512]);
        assert_eq!(fill(1, 1, 4_000_000_000), 3072, "a window later");
    }

    #[test]
    fn keys_that_never_return_take_no_more_memory_over_time() {
        let limits = LocalLimits::default();
        for second in 1..1000_u64 {
            let key = CounterId::from_digest(u128::from(second).to_be_bytes());
            let spend = || limits.spend_at(key, 1, WINDOW, Owner::default, second * 1_000_000_000).is_ok();
            assert_eq!([spend(), spend()], [true, false]);
        }
        assert!(limits.shards[0].lock().counters.capacity() < 16);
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
