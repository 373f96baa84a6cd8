//! All counters of this node, and the queue of those that need tokens.
//!
//! The log has the counts, so this table is a cache. A counter that was evicted asks the log again, and gains nothing.

use std::{
    borrow::Borrow,
    collections::BTreeMap,
    hash::{Hash, Hasher},
    num::NonZeroUsize,
    sync::{
        Arc,
        atomic::{
            AtomicBool, AtomicU64, AtomicUsize,
            Ordering::{Relaxed, SeqCst},
            fence,
        },
    },
    time::Duration,
};

use hashbrown::{DefaultHashBuilder, HashMap};
use octelium_consensus::command::LeaseRefund;
use octelium_http::{
    memory,
    occupancy::{Occupancy, WhenFull},
};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

use super::{Admission, CounterId, CounterName, Rule, SpendError, counter::LocalCounter, parts::Parts, shares::Shares};

/// The length of the queue of counters that need tokens. If it is full, a later request of the counter queues it.
const QUEUE_MAX: usize = 65_536;
/// A counter without a lease is kept for its window, and for no less than this.
const IDLE_NS: u64 = 60_000_000_000;
/// What a counter takes here with its name and a lease, and what it takes in the replicated state.
const COUNTER_BYTES: usize = 512;
const GRANTED_BYTES: usize = 256;

/// A counter as its own key in the map, which finds it by its id: the id isn't stored twice.
struct Named(Arc<LocalCounter>);

impl Borrow<CounterId> for Named {
    fn borrow(&self) -> &CounterId {
        &self.0.id
    }
}

impl Hash for Named {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.id.hash(state);
    }
}

impl PartialEq for Named {
    fn eq(&self, other: &Self) -> bool {
        self.0.id == other.0.id
    }
}

impl Eq for Named {}

fn address(counter: &LocalCounter) -> usize {
    std::ptr::from_ref(counter).addr()
}

/// Shared by the request path and the holder of leases.
pub struct LocalCounters {
    map: papaya::HashMap<Named, (), DefaultHashBuilder>,
    counters_max: usize,
    granted_max: usize,
    waiters_max: usize,
    waiters: AtomicUsize,
    counter_shares: Shares,
    waiter_shares: Shares,
    /// One for each counter with waiting requests, by the counter's address. The requests keep the counter alive, so that the address isn't
    /// reused.
    notifiers: Mutex<HashMap<usize, Arc<Notify>>>,
    queue: mpsc::Sender<Arc<LocalCounter>>,
    /// Only the holder of leases takes from it.
    queued: Mutex<mpsc::Receiver<Arc<LocalCounter>>>,
    /// Notified when something is in the queue.
    pub(super) wake: Notify,
    /// The holder of leases will soon look at the queue by itself, so counters that still have tokens don't wake it.
    is_gathering: AtomicBool,
    /// The last lease request wasn't committed, or the actor that sends them has ended.
    pub(super) last_request_failed: AtomicBool,
    /// A request has waited in vain, and the log hasn't answered since.
    pub(super) is_late: AtomicBool,
    /// The node has no quorum, so no request waits.
    pub(super) is_cut_off: AtomicBool,
    /// Those that aren't sent yet, by counter and lease.
    pub(super) refunds: Mutex<BTreeMap<(CounterId, u64), LeaseRefund>>,
    /// What limits with `onUnavailable: LOCAL` have admitted without tokens.
    pub parts: Arc<Parts>,
    /// Requests that were refused because there are too many counters or waiting requests.
    pub(super) rejected_at_capacity: AtomicU64,
    pub(super) metrics: Metrics,
}

/// Metrics of waiting requests and of the holder of leases.
#[derive(Debug, Default)]
pub struct Metrics {
    waits: [AtomicU64; 3],
    waited_ns: AtomicU64,
    /// Leases that are held.
    pub(super) leases: AtomicU64,
    /// Requests for leases that were sent.
    pub(super) requests: AtomicU64,
}

/// How a wait at the edge of a limit ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitOutcome {
    /// The request got a token.
    Admitted,
    /// The limit is reached.
    Exceeded,
    /// The log gave no answer in time, or too many requests waited.
    Unavailable,
}

impl WaitOutcome {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Admitted, Self::Exceeded, Self::Unavailable];
}

impl Metrics {
    /// How many waits ended with this outcome.
    pub fn waits(&self, waited: WaitOutcome) -> u64 {
        self.waits[waited as usize].load(Relaxed)
    }

    /// The time that requests waited, in all.
    pub fn waited(&self) -> Duration {
        Duration::from_nanos(self.waited_ns.load(Relaxed))
    }

    /// Leases that this node holds.
    pub fn leases(&self) -> u64 {
        self.leases.load(Relaxed)
    }

    /// Requests for leases that this node sent.
    pub fn requests(&self) -> u64 {
        self.requests.load(Relaxed)
    }

    pub(super) fn wait_ended(&self, waited: WaitOutcome, ns: u64) {
        self.waits[waited as usize].fetch_add(1, Relaxed);
        self.waited_ns.fetch_add(ns, Relaxed);
    }
}

/// The most counters and waiting requests that a node has.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Counters that this node knows at once.
    pub counters_max: NonZeroUsize,
    /// Counters in the replicated state, beyond which this node adds none.
    pub granted_max: NonZeroUsize,
    /// Requests that wait for a token at once.
    pub waiters_max: NonZeroUsize,
}

impl Default for Bounds {
    fn default() -> Self {
        let positive = |count| NonZeroUsize::new(count).unwrap_or(NonZeroUsize::MIN);
        Self {
            counters_max: positive(memory::COUNTERS.bytes() / COUNTER_BYTES),
            granted_max: positive(memory::GRANTS.bytes() / GRANTED_BYTES),
            waiters_max: positive(10_000),
        }
    }
}

impl LocalCounters {
    /// No counters yet.
    pub fn new(bounds: Bounds) -> Self {
        let (queue, queued) = mpsc::channel(QUEUE_MAX);
        Self {
            map: papaya::HashMap::with_hasher(DefaultHashBuilder::default()),
            counters_max: bounds.counters_max.get(),
            granted_max: bounds.granted_max.get(),
            waiters_max: bounds.waiters_max.get(),
            waiters: AtomicUsize::new(0),
            counter_shares: Shares::new(bounds.counters_max.get()),
            waiter_shares: Shares::new(bounds.waiters_max.get()),
            notifiers: Mutex::default(),
            queue,
            queued: Mutex::new(queued),
            wake: Notify::new(),
            is_gathering: AtomicBool::new(false),
            last_request_failed: AtomicBool::new(false),
            is_late: AtomicBool::new(false),
            is_cut_off: AtomicBool::new(false),
            refunds: Mutex::default(),
            parts: Arc::default(),
            rejected_at_capacity: AtomicU64::new(0),
            metrics: Metrics::default(),
        }
    }

    /// What was counted.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Requests that were refused because there are too many counters or waiting requests.
    pub fn rejected_at_capacity(&self) -> u64 {
        self.rejected_at_capacity.load(Relaxed)
    }

    /// The counters that wait for the holder of leases to look at them.
    pub fn backlog(&self) -> usize {
        QUEUE_MAX - self.queue.capacity()
    }

    /// How full its pools are.
    pub fn occupancy(&self) -> Vec<Occupancy> {
        vec![
            Occupancy::new("rate_limit_counters", WhenFull::Refuse, self.len(), self.counters_max),
            Occupancy::new("rate_limit_waiters", WhenFull::Refuse, self.waiters.load(Relaxed), self.waiters_max),
            Occupancy::new("rate_limit_queue", WhenFull::Wait, self.backlog(), QUEUE_MAX),
            self.parts.occupancy(),
        ]
    }

    /// The counters in the replicated state. Nothing evicts those before their windows have passed.
    pub fn granted(&self) -> Occupancy {
        Occupancy::new("rate_limit_granted_counters", WhenFull::Refuse, self.parts.granted(), self.granted_max)
    }

    /// How many counters there are.
    pub fn len(&self) -> usize {
        self.map.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.map.is_empty()
    }

    /// The counter with this id, if this node knows it.
    pub fn get(&self, id: &CounterId) -> Option<Arc<LocalCounter>> {
        self.map.pin().get_key_value(id).map(|(counter, ())| Arc::clone(&counter.0))
    }

    /// Takes a token of a counter that this node knows. A request that gets none isn't counted as demand yet: it is when it waits.
    pub fn take_known(&self, id: CounterId, rule: Rule, clock: &impl Fn() -> u64) -> Option<Admission> {
        self.with_known(id, |counter| self.take_held(counter, rule, clock, false))?
    }

    /// Lends a counter that this node knows. A clone would write to memory that all workers share.
    pub(super) fn with_known<T>(&self, id: CounterId, read: impl FnOnce(&Arc<LocalCounter>) -> T) -> Option<T> {
        self.map.pin().get_key_value(&id).map(|(counter, ())| read(&counter.0))
    }

    /// The counter with this id, which is created if it is new; `None` if there are too many, or its owner has.
    pub fn counter(
        &self,
        id: CounterId,
        rule: Rule,
        clock: &impl Fn() -> u64,
        name: impl FnOnce() -> Option<Box<CounterName>>,
    ) -> Option<Arc<LocalCounter>> {
        let map = self.map.pin();
        if let Some((counter, ())) = map.get_key_value(&id) {
            return Some(Arc::clone(&counter.0));
        }
        let counter = LocalCounter::new(id, rule, clock(), name());
        let owner = counter.owner();
        let fits_state = self.counter_shares.admits(owner, self.parts.granted(), self.granted_max)
            || self.parts.needs_no_room(id, clock());
        // Each concurrent request may exceed this bound by one.
        if !fits_state || !self.counter_shares.admits(owner, self.map.len(), self.counters_max) {
            self.rejected_at_capacity.fetch_add(1, Relaxed);
            // The holder of leases drops counters out of use.
            self.wake.notify_one();
            return None;
        }
        if map.try_insert(Named(Arc::new(counter)), ()).is_ok() {
            self.counter_shares.add(owner);
        }
        // Another request may have inserted it first, or it was dropped meanwhile.
        map.get_key_value(&id).map(|(counter, ())| Arc::clone(&counter.0))
    }

    /// Takes a token of this counter. `waited`: the request is one of those that wait.
    pub fn take(
        &self,
        counter: &Arc<LocalCounter>,
        rule: Rule,
        clock: &impl Fn() -> u64,
        waited: bool,
    ) -> Option<Admission> {
        let admission = self.take_held(counter, rule, clock, waited);
        if admission.is_none() && !waited {
            counter.missed();
            if counter.empty_for(clock()).is_none() {
                self.want(counter);
            }
        }
        admission
    }

    fn take_held(
        &self,
        counter: &Arc<LocalCounter>,
        rule: Rule,
        clock: &impl Fn() -> u64,
        waited: bool,
    ) -> Option<Admission> {
        if counter.follow(rule) {
            self.want(counter);
        }
        let taken = counter.take(clock, waited)?;
        if taken.is_low && self.enqueue(counter) && !self.is_gathering() {
            self.wake.notify_one();
        }
        let remaining = taken.left.min(counter.limit().saturating_sub(1));
        let empty_for = if remaining == 0 { counter.empty_for(clock()) } else { None };
        Some(Admission {
            remaining,
            reset: Duration::from_nanos(empty_for.unwrap_or(counter.window)),
            token: taken.token,
        })
    }

    /// Returns a token to its lease, without the log. That fails once the lease has been reported or has ended.
    pub(super) fn put_back(&self, id: CounterId, lease: u64, reported: u32) -> bool {
        let put_back = |counter: &Arc<LocalCounter>| {
            let is_back = counter.lease(lease).is_some_and(|lease| lease.put_back(reported));
            if is_back {
                counter.empty_until.store(0, Relaxed);
                self.wake_some(counter, 1);
                self.return_surplus(counter);
            }
            is_back
        };
        self.with_known(id, put_back).unwrap_or(false)
    }

    /// Has the next lease request give a token back.
    pub(super) fn refund(&self, id: CounterId, lease: u64, given_at: u64) {
        let mut refunds = self.refunds.lock();
        let Some(counter) = self.get(&id).filter(|_| refunds.len() < QUEUE_MAX) else { return };
        refunds.entry((id, lease)).or_insert(LeaseRefund { counter: id.0, lease, given_at, tokens: 0 }).tokens += 1;
        // The caller's next request waits for that token.
        counter.empty_until.store(0, Relaxed);
        self.wake.notify_one();
    }

    /// Whether the node has no quorum.
    pub fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Relaxed)
    }

    /// Why a request that finds no token is refused without a wait; `None` if it may wait for one.
    pub fn exceeded(&self, counter: &LocalCounter, rule: Rule, now: u64) -> Option<SpendError> {
        if rule.limit == 0 {
            return Some(SpendError::Exceeded { retry_after: rule.window });
        }
        let retry_after = Duration::from_nanos(counter.empty_for(now)?);
        Some(SpendError::Exceeded { retry_after })
    }

    /// Why a request is refused that has waited in vain since `since`.
    pub fn timed_out(&self, counter: &LocalCounter, since: u64, now: u64) -> SpendError {
        if counter.answered_at.load(Relaxed) <= since {
            return SpendError::Unavailable;
        }
        let soon = (counter.window / 20).min(1_000_000_000);
        SpendError::Exceeded { retry_after: Duration::from_nanos(counter.empty_for(now).unwrap_or(soon)) }
    }

    /// Whether the next answer of the log may bring tokens: it has never answered for this counter, or some tokens were free then.
    pub(super) fn may_have_more(&self, counter: &LocalCounter) -> bool {
        (counter.answered_at.load(Relaxed) == 0 || counter.free() > 0) && !self.last_request_failed.load(Relaxed)
    }

    /// Counts one more waiting request; returns `false` if there are too many. [`Self::end_wait`] reverts it.
    pub fn begin_wait(&self, counter: &LocalCounter) -> bool {
        if !self.waiter_shares.admits(counter.owner(), self.waiters.fetch_add(1, Relaxed), self.waiters_max) {
            self.waiters.fetch_sub(1, Relaxed);
            self.rejected_at_capacity.fetch_add(1, Relaxed);
            return false;
        }
        self.waiter_shares.add(counter.owner());
        let _notifiers = self.notifiers.lock();
        counter.begin_wait();
        true
    }

    /// Counts one waiting request less.
    pub fn end_wait(&self, counter: &LocalCounter) {
        let mut notifiers = self.notifiers.lock();
        if counter.end_wait() {
            notifiers.remove(&address(counter));
        }
        self.waiter_shares.remove(counter.owner());
        self.waiters.fetch_sub(1, Relaxed);
    }

    /// The notifier of this counter's waiting requests, which wakes the first one first. Only a waiting request may call this: the last one
    /// to end removes the entry.
    pub(super) fn notifier(&self, counter: &LocalCounter) -> Arc<Notify> {
        Arc::clone(self.notifiers.lock().entry(address(counter)).or_default())
    }

    /// Wakes at most this many waiting requests.
    pub(super) fn wake_some(&self, counter: &LocalCounter, most: u32) {
        let waiting = counter.waiting();
        if waiting == 0 {
            return;
        }
        let Some(notifier) = self.notifiers.lock().get(&address(counter)).cloned() else { return };
        for _ in 0..waiting.min(most) {
            notifier.notify_one();
        }
    }

    /// Wakes all waiting requests.
    pub(super) fn wake_all(&self, counter: &LocalCounter) {
        if counter.waiting() == 0 {
            return;
        }
        let notifier = self.notifiers.lock().get(&address(counter)).cloned();
        notifier.inspect(|notifier| notifier.notify_waiters());
    }

    /// Queues a counter that needs tokens, for the holder of leases.
    pub fn want(&self, counter: &Arc<LocalCounter>) {
        // It may have been queued without a notification.
        if self.enqueue(counter) || self.is_gathering() {
            self.wake.notify_one();
        }
    }

    /// Has the holder of leases return the tokens that were granted for requests which no longer need them.
    pub(super) fn return_surplus(&self, counter: &Arc<LocalCounter>) {
        if counter.has_surplus() {
            self.want(counter);
        }
    }

    /// Returns whether the counter wasn't in the queue before.
    fn enqueue(&self, counter: &Arc<LocalCounter>) -> bool {
        if counter.is_queued() || !counter.enqueue() {
            return false;
        }
        if self.queue.try_send(Arc::clone(counter)).is_err() {
            counter.dequeue();
        }
        true
    }

    fn is_gathering(&self) -> bool {
        // With the other fence: either the request sees that gathering has ended, or the holder sees its counter.
        fence(SeqCst);
        self.is_gathering.load(Relaxed)
    }

    /// Begins or ends gathering. After ending it, the holder of leases must empty the queue.
    pub(super) fn set_gathering(&self, is_so: bool) {
        self.is_gathering.store(is_so, Relaxed);
        fence(SeqCst);
    }

    /// Whether the queue has a counter.
    pub fn wants(&self) -> bool {
        self.queue.capacity() < self.queue.max_capacity()
    }

    /// Takes the next counter that needs tokens. Only the holder of leases calls this.
    pub(super) fn next(&self) -> Option<Arc<LocalCounter>> {
        let counter = self.queued.lock().try_recv().ok()?;
        // Before its demand is read, so that a later request queues it again.
        counter.dequeue();
        // It may have been evicted while a request was about to queue it.
        let map = self.map.pin();
        if !map.contains_key(&counter.id) && map.try_insert(Named(Arc::clone(&counter)), ()).is_ok() {
            self.counter_shares.add(counter.owner());
        }
        Some(counter)
    }

    /// Ends all leases that a former holder left behind.
    pub(super) fn end_all(&self) {
        for Named(counter) in self.map.pin().keys() {
            for lease in counter.leases() {
                counter.end(lease.id);
            }
        }
    }

    /// Forgets which limits are exhausted, and wakes the requests that wait for them.
    pub(super) fn forget_exhausted(&self) {
        for Named(counter) in self.map.pin().keys() {
            if counter.empty_until.swap(0, Relaxed) > 0 {
                self.wake_all(counter);
            }
        }
    }

    /// Drops the counters that weren't used for their window.
    pub fn sweep(&self, now: u64) {
        for Named(counter) in self.map.pin().keys() {
            let is_idle = used_at(counter).saturating_add(counter.window.max(IDLE_NS)) < now;
            if is_idle && !counter.is_leased() {
                self.remove(counter);
            }
        }
    }

    /// The counters to evict, so that the table stays under half full, where nobody is refused. Exhausted ones go last: they keep their
    /// callers from asking the log, and have the names by which they are reset.
    pub(super) fn surplus(&self, now: u64) -> Vec<Arc<LocalCounter>> {
        if self.len() <= self.counters_max * 7 / 16 {
            return Vec::new();
        }

        let map = self.map.pin();
        let idle = map.keys().map(|Named(counter)| counter).filter(|counter| !is_awaited(counter));
        let mut ranked: Vec<_> = idle.map(|it| ((it.empty_for(now).is_some(), used_at(it)), it)).collect();
        let count = self.len().saturating_sub(self.counters_max * 6 / 16);
        if count < ranked.len() {
            ranked.select_nth_unstable_by_key(count, |(rank, counter)| (*rank, counter.id));
        }
        ranked.into_iter().take(count).map(|(_, counter)| Arc::clone(counter)).collect()
    }

    /// Forgets a counter that has no lease, unless a request has just come for it. Only the holder of leases calls this.
    pub(super) fn remove(&self, counter: &LocalCounter) {
        if !is_awaited(counter) && self.map.pin().remove(&counter.id).is_some() {
            self.counter_shares.remove(counter.owner());
        }
    }
}

fn used_at(counter: &LocalCounter) -> u64 {
    counter.answered_at.load(Relaxed).max(counter.counted_at.load(Relaxed))
}

fn is_awaited(counter: &LocalCounter) -> bool {
    counter.is_queued() || counter.waiting() > 0
}
