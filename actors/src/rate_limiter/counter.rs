//! One counter on this node: the tokens that requests take, without a lock.

use std::sync::{
    Arc,
    atomic::{AtomicU32, AtomicU64, Ordering::Relaxed, Ordering::SeqCst},
};

use arc_swap::ArcSwapOption;

use super::{CounterId, CounterName, Owner, Rule, Token};

/// A lease as its holder has it: tokens that this node may spend until a moment of its own clock.
pub struct LocalLease {
    /// Its id in the log.
    pub id: u64,
    /// When it expires, by [`octelium_consensus::boot_time_ns`]: from then on no token of it admits a request.
    pub until: u64,
    /// The tokens that it had at first.
    pub granted: u32,
    /// The log time of its grant.
    pub(super) given_at: u64,
    /// Its [`Tokens`], in one word, so that none is put back while a report counts it.
    tokens: AtomicU64,
}

/// What has become of a lease's tokens.
#[derive(Clone, Copy)]
struct Tokens {
    left: u32,
    /// How many were reported as spent.
    reported: u32,
}

impl Tokens {
    /// Those of a lease that has ended. Its last report counts all that were taken.
    const STOPPED: Self = Self { left: 0, reported: u32::MAX };

    fn pack(self) -> u64 {
        (u64::from(self.reported) << 32) | u64::from(self.left)
    }

    fn unpack(word: u64) -> Self {
        Self { left: word as u32, reported: (word >> 32) as u32 }
    }
}

impl LocalLease {
    /// A fresh lease.
    pub fn new(id: u64, until: u64, granted: u32) -> Self {
        Self { id, until, granted, given_at: 0, tokens: AtomicU64::new(Tokens { left: granted, reported: 0 }.pack()) }
    }

    fn tokens(&self) -> Tokens {
        Tokens::unpack(self.tokens.load(SeqCst))
    }

    /// Returns the tokens as they were, unless `change` leaves them alone.
    #[inline]
    fn update(&self, change: impl Fn(Tokens) -> Option<Tokens>) -> Option<Tokens> {
        let before = self.tokens.try_update(SeqCst, SeqCst, |word| change(Tokens::unpack(word)).map(Tokens::pack));
        before.ok().map(Tokens::unpack)
    }

    /// Takes one token. The request counts as admitted at `now`, which is before `until` and before any [`Self::stop`]. That holds however
    /// long the thread has been suspended since, so a token that is taken always admits its request.
    fn take(&self, now: u64) -> Option<Token> {
        if now >= self.until {
            return None;
        }
        let before = self.update(|tokens| Some(Tokens { left: tokens.left.checked_sub(1)?, ..tokens }))?;
        Some(Token::Leased { lease: self.id, given_at: self.given_at, reported: before.reported })
    }

    /// Undoes a take, unless a report has counted it since. The token would then return a window after that report, however late it
    /// is spent again.
    pub(super) fn put_back(&self, reported: u32) -> bool {
        self.update(|tokens| (tokens.reported == reported).then(|| Tokens { left: tokens.left + 1, reported }))
            .is_some()
    }

    /// Ends the lease: later requests find it empty. Returns how many tokens were spent.
    pub fn stop(&self) -> u32 {
        self.granted - Tokens::unpack(self.tokens.swap(Tokens::STOPPED.pack(), SeqCst)).left
    }

    /// Tokens that are spent.
    pub fn spent(&self) -> u32 {
        self.granted - self.tokens().left
    }

    /// The tokens that were spent at the last [`Self::news`].
    pub(super) fn reported(&self) -> u32 {
        self.tokens().reported
    }

    /// The tokens that are spent, if there are more of them than at the last call.
    pub(super) fn news(&self) -> Option<u32> {
        let spent = |tokens: Tokens| self.granted - tokens.left;
        let report =
            |tokens: Tokens| (tokens.reported < spent(tokens)).then(|| Tokens { reported: spent(tokens), ..tokens });
        self.update(report).map(spent)
    }
}

/// An immutable list of leases, the oldest first. A change makes a new list.
struct Link {
    lease: Arc<LocalLease>,
    next: Option<Arc<Link>>,
    /// What remains of the limit beside these leases, as far as this node knows. It is replaced together with them, so that no
    /// request counts a new lease twice or not at all.
    unleased: u32,
}

fn listed(first: Option<&Arc<Link>>) -> impl Iterator<Item = &Arc<LocalLease>> {
    std::iter::successors(first, |link| link.next.as_ref()).map(|link| &link.lease)
}

fn linked(leases: Vec<Arc<LocalLease>>, unleased: u64) -> Option<Arc<Link>> {
    let unleased = u32::try_from(unleased).unwrap_or(u32::MAX);
    leases.into_iter().rev().fold(None, |next, lease| Some(Arc::new(Link { lease, next, unleased })))
}

/// A flag in [`LocalCounter::waiting`], beside the number of waiting requests: the counter is in the queue of the holder of leases.
const QUEUED: u32 = 1 << 31;
/// A crash loses a node's unspent tokens for a whole window. For windows longer than this, it holds only a few.
const LONG_WINDOW_NS: u64 = 3_600_000_000_000;
/// The part of such a limit that a node asks for ahead of its requests.
const AHEAD_OF_LONG: u64 = 256;

/// What a request learns when it takes a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Taken {
    /// The tokens that this node still holds, and those that the cluster can still grant.
    pub left: u64,
    /// The holder of leases should ask for more.
    pub is_low: bool,
    pub token: Token,
}

/// What this node knows of one counter of a strict limit, shared by the request path and the holder of leases. There may be a million
/// of them, so it is kept small. (Limits of `mode: LOCAL` have none: the request path counts them by itself.)
pub struct LocalCounter {
    /// Its id.
    pub id: CounterId,
    /// What it counts, for display; absent if its creator didn't say.
    pub name: Option<Box<CounterName>>,
    /// The limit's window, in nanoseconds.
    pub window: u64,
    limit: AtomicU64,
    revision: AtomicU64,
    leases: ArcSwapOption<Link>,
    /// More tokens are requested once no more than this many are left.
    low_water: AtomicU32,
    /// The number of requests that wait for a token, and the flag [`QUEUED`].
    waiting: AtomicU32,
    /// Leases that expire within this time don't count for the low water mark; in microseconds.
    renew_us: AtomicU32,
    /// Requests that found no token, and tokens spent of leases that are over. It wraps around.
    past_demand: AtomicU32,
    /// The cluster can grant nothing before this time, as far as this node knows.
    pub(super) empty_until: AtomicU64,
    /// What the cluster could grant when this node last heard of it; the highest number stands for more.
    free: AtomicU32,
    /// When the log last answered a lease request for it; 0: never.
    pub(super) answered_at: AtomicU64,
    // Only the holder of leases writes the fields below.
    /// The last measurement of the demand: the count, its time, and the rate in tokens a second.
    pub(super) counted: AtomicU32,
    pub(super) counted_at: AtomicU64,
    pub(super) rate: AtomicU32,
    /// The version of the limit that was last sent to the log: the low half of its number.
    told_revision: AtomicU32,
}

const _: () = assert!(size_of::<LocalCounter>() == 112);

impl LocalCounter {
    /// A counter without leases.
    pub fn new(id: CounterId, rule: Rule, now: u64, name: Option<Box<CounterName>>) -> Self {
        let window = u64::try_from(rule.window.as_nanos()).unwrap_or(u64::MAX);
        Self {
            id,
            name,
            window,
            limit: AtomicU64::new(rule.limit),
            revision: AtomicU64::new(rule.revision),
            leases: ArcSwapOption::empty(),
            low_water: AtomicU32::new(0),
            waiting: AtomicU32::new(0),
            renew_us: AtomicU32::new(0),
            past_demand: AtomicU32::new(0),
            empty_until: AtomicU64::new(0),
            free: AtomicU32::new(0),
            answered_at: AtomicU64::new(0),
            counted: AtomicU32::new(0),
            counted_at: AtomicU64::new(now),
            rate: AtomicU32::new(0),
            told_revision: AtomicU32::new(rule.revision as u32),
        }
    }

    /// The limit, by the newest rule that a request had.
    pub fn limit(&self) -> u64 {
        self.limit.load(Relaxed)
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision.load(Relaxed)
    }

    /// Takes over a newer version of the limit; returns whether it was newer. Two versions that come at the same time may mix. The next
    /// request corrects that, and until then the limit in the log counts.
    pub(super) fn follow(&self, rule: Rule) -> bool {
        if rule.revision <= self.revision.load(Relaxed) {
            return false;
        }
        self.limit.store(rule.limit, Relaxed);
        self.revision.fetch_max(rule.revision, Relaxed);
        self.empty_until.store(0, Relaxed);
        true
    }

    /// Tokens that can be taken at `now`.
    pub fn left(&self, now: u64) -> u64 {
        let leases = self.leases.load();
        let valid = listed(leases.as_ref()).filter(|lease| now < lease.until);
        valid.map(|lease| u64::from(lease.tokens().left)).sum()
    }

    /// The most tokens to request beside those of waiting requests, if the window is long.
    pub(super) fn ahead_max(&self) -> Option<u64> {
        (self.window > LONG_WINDOW_NS).then(|| (self.limit() / AHEAD_OF_LONG).max(1))
    }

    /// Whether it holds more tokens than a crash may lose. A lease and its renewal may overlap.
    pub(super) fn has_surplus(&self) -> bool {
        self.ahead_max().is_some_and(|ahead| {
            // This is read first, since a request stops waiting only after it has taken its token.
            let waiting = u64::from(self.waiting());
            self.left(0) > waiting + 2 * ahead
        })
    }

    /// Takes a token. `waited`: the request is one of those that wait. Other requests leave enough tokens for these.
    pub(super) fn take(&self, clock: &impl Fn() -> u64, waited: bool) -> Option<Taken> {
        let leases = self.leases.load();
        let first = leases.as_ref()?;
        let leases = Some(first);
        let now = clock();
        if !waited {
            let waiting = u64::from(self.waiting());
            if waiting > 0 && self.left(now) <= waiting {
                return None;
            }
        }
        // The oldest lease expires first.
        let token = listed(leases).find_map(|lease| lease.take(now))?;
        let soon = now.saturating_add(u64::from(self.renew_us.load(Relaxed)) * 1_000);
        let (mut left, mut lasting) = (u64::from(first.unleased), 0);
        for lease in listed(leases) {
            let its = u64::from(lease.tokens().left);
            left += its;
            lasting += if soon < lease.until { its } else { 0 };
        }
        Some(Taken { left, is_low: lasting <= self.low_water.load(Relaxed).into(), token })
    }

    /// Takes up to `wanted` tokens that no request waits for, and returns how many.
    pub(super) fn take_spare(&self, wanted: u64, now: u64) -> u64 {
        let wanted = wanted.min(self.left(now).saturating_sub(self.waiting().into()));
        self.leases().iter().filter(|lease| now < lease.until).fold(0, |taken, lease| {
            let rest = u32::try_from(wanted - taken).unwrap_or(u32::MAX);
            let before = lease.update(|tokens| Some(Tokens { left: tokens.left.saturating_sub(rest), ..tokens }));
            taken + u64::from(before.map_or(0, |tokens| tokens.left).min(rest))
        })
    }

    /// For how long the cluster can grant nothing; `None` if it may have something now.
    pub(super) fn empty_for(&self, now: u64) -> Option<u64> {
        self.empty_until.load(Relaxed).checked_sub(now).filter(|left| *left > 0)
    }

    /// The number of all requests so far, admitted or not, but for those whose tokens were put back. It wraps around.
    pub(super) fn demand(&self) -> u32 {
        let leases = self.leases.load();
        let spent = listed(leases.as_ref()).map(|lease| lease.spent());
        spent.fold(self.past_demand.load(Relaxed), u32::wrapping_add)
    }

    /// How many requests wait for a token.
    pub(super) fn waiting(&self) -> u32 {
        self.waiting.load(SeqCst) & !QUEUED
    }

    /// Counts one more waiting request.
    pub(super) fn begin_wait(&self) {
        self.waiting.fetch_add(1, SeqCst);
    }

    /// Counts one waiting request less; returns whether it was the last.
    pub(super) fn end_wait(&self) -> bool {
        self.waiting.fetch_sub(1, SeqCst) & !QUEUED == 1
    }

    /// Whether it is in the queue of the holder of leases.
    pub(super) fn is_queued(&self) -> bool {
        self.waiting.load(SeqCst) & QUEUED != 0
    }

    /// Marks it as queued; returns whether it wasn't before.
    pub(super) fn enqueue(&self) -> bool {
        self.waiting.fetch_or(QUEUED, SeqCst) & QUEUED == 0
    }

    /// Marks it as taken out of the queue.
    pub(super) fn dequeue(&self) {
        self.waiting.fetch_and(!QUEUED, SeqCst);
    }

    /// What the cluster could grant when this node last heard of it.
    pub(super) fn free(&self) -> u64 {
        self.free.load(Relaxed).into()
    }

    /// Notes what the cluster can grant.
    pub(super) fn set_free(&self, tokens: u64) {
        self.free.store(u32::try_from(tokens).unwrap_or(u32::MAX), Relaxed);
        if self.is_leased() && self.unleased() != self.free() {
            self.leases.store(linked(self.leases(), tokens));
        }
    }

    fn unleased(&self) -> u64 {
        self.leases.load().as_ref().map_or(0, |first| first.unleased.into())
    }

    /// Whose share it takes.
    pub(super) fn owner(&self) -> Owner {
        self.name.as_ref().map(|name| name.owner).unwrap_or_default()
    }

    /// Sets when more is requested: once no more than `tokens` are left in leases that last longer than `renew_ns`.
    pub(super) fn set_low_water(&self, tokens: u64, renew_ns: u64) {
        self.low_water.store(u32::try_from(tokens).unwrap_or(u32::MAX), Relaxed);
        self.renew_us.store(u32::try_from(renew_ns / 1_000).unwrap_or(u32::MAX), Relaxed);
    }

    /// Whether the present version of the limit was sent to the log.
    pub(super) fn is_told(&self) -> bool {
        self.told_revision.load(Relaxed) == self.revision() as u32
    }

    /// Notes that this version of the limit is sent to the log; returns whether it wasn't before.
    pub(super) fn tell(&self, revision: u64) -> bool {
        self.told_revision.swap(revision as u32, Relaxed) != revision as u32
    }

    /// Counts a request that found no token.
    pub(super) fn missed(&self) {
        self.past_demand.fetch_add(1, Relaxed);
    }

    /// Whether it holds any lease.
    pub(super) fn is_leased(&self) -> bool {
        self.leases.load().is_some()
    }

    /// The leases. Only the holder of leases calls this, and the functions that add and end them.
    pub(super) fn leases(&self) -> Vec<Arc<LocalLease>> {
        listed(self.leases.load().as_ref()).cloned().collect()
    }

    /// The lease `id`, if it is held.
    pub(super) fn lease(&self, id: u64) -> Option<Arc<LocalLease>> {
        listed(self.leases.load().as_ref()).find(|lease| lease.id == id).cloned()
    }

    /// Adds a lease.
    pub fn add(&self, lease: Arc<LocalLease>) {
        self.add_granted(lease, self.free());
    }

    /// Adds a lease after which the cluster has `free` tokens left.
    pub(super) fn add_granted(&self, lease: Arc<LocalLease>, free: u64) {
        let mut leases = self.leases();
        leases.push(lease);
        self.leases.store(linked(leases, free));
    }

    /// Ends the lease `id`; returns it, and how many of its tokens were spent.
    pub(super) fn end(&self, id: u64) -> Option<(Arc<LocalLease>, u32)> {
        let mut leases = self.leases();
        let place = leases.iter().position(|lease| lease.id == id)?;
        let lease = leases.remove(place);
        let spent = lease.stop();
        // Its unspent tokens go back to the cluster.
        self.leases.store(linked(leases, self.unleased() + u64::from(lease.granted - spent)));
        self.past_demand.fetch_add(spent, Relaxed);
        Some((lease, spent))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn counter() -> LocalCounter {
        LocalCounter::new(CounterId([0; 16]), Rule { limit: 10, window: Duration::from_secs(1), revision: 1 }, 0, None)
    }

    fn take(counter: &LocalCounter, now: u64) -> Option<u64> {
        counter.take(&|| now, false).map(|taken| taken.left)
    }

    #[test]
    fn more_is_asked_for_before_the_last_token_and_before_the_end() {
        let counter = counter();
        counter.set_low_water(1, 20_000);
        counter.add(Arc::new(LocalLease::new(1, 100_000, 4)));
        let token = |lease| Token::Leased { lease, given_at: 0, reported: 0 };
        let taken = |lease, left, is_low| Some(Taken { left, is_low, token: token(lease) });
        assert_eq!(counter.take(&|| 79_999, false), taken(1, 3, false));
        assert_eq!(counter.take(&|| 80_000, false), taken(1, 2, true));
        counter.add(Arc::new(LocalLease::new(2, 200_000, 3)));
        assert_eq!(counter.take(&|| 81_000, false), taken(1, 4, false));
        assert_eq!(counter.take(&|| 100_000, false), taken(2, 3, false), "of the second lease");
        assert_eq!(counter.take(&|| 101_000, false), taken(2, 2, true));
    }

    #[test]
    fn tokens_are_taken_until_the_lease_is_over() {
        let counter = counter();
        assert_eq!(counter.take(&|| 0, false), None);
        counter.add(Arc::new(LocalLease::new(1, 100, 2)));
        counter.add(Arc::new(LocalLease::new(2, 200, 1)));
        assert_eq!((counter.left(0), take(&counter, 99)), (3, Some(2)));
        assert_eq!((counter.left(100), take(&counter, 100)), (1, Some(1)), "of the second lease");
        assert_eq!((counter.left(100), take(&counter, 199)), (0, None));
        let end = |id| counter.end(id).map(|(_, spent)| spent);
        assert_eq!((end(1), end(1), end(2)), (Some(1), None, Some(1)));
        assert_eq!(counter.demand(), 2);
    }

    #[test]
    fn a_lease_that_expires_while_its_token_is_taken_loses_none() {
        let counter = counter();
        counter.add(Arc::new(LocalLease::new(1, 100, 2)));
        let clock = std::cell::Cell::new(99);

        assert!(counter.take(&|| clock.replace(100), false).is_some());
        assert_eq!(take(&counter, 100), None);
        assert_eq!(counter.end(1).map(|(_, spent)| spent), Some(1));
    }

    #[test]
    fn a_token_is_put_back_only_until_a_report_counts_it() {
        let lease = LocalLease::new(1, 100, 3);
        let take = || match lease.take(0) {
            Some(Token::Leased { reported, .. }) => reported,
            other => panic!("{other:?}"),
        };
        assert!(lease.put_back(take()));
        assert_eq!(lease.news(), None);

        let early = take();
        assert_eq!(lease.news(), Some(1));
        let late = take();
        assert!(!lease.put_back(early), "the report would stand for the later token");
        assert_eq!(lease.stop(), 2);
        assert!(!lease.put_back(late));
    }

    #[test]
    fn those_who_wait_come_first() {
        let counter = counter();
        counter.begin_wait();
        counter.begin_wait();
        counter.add(Arc::new(LocalLease::new(1, 100, 3)));
        assert_eq!(take(&counter, 0), Some(2));
        assert_eq!(take(&counter, 0), None);
        assert_eq!(counter.take(&|| 0, true).map(|taken| taken.left), Some(1));
    }

    #[test]
    fn of_many_threads_each_token_admits_one_and_a_stop_counts_them_all() {
        for round in 0..50 {
            let counter = counter();
            counter.add(Arc::new(LocalLease::new(1, 100, 5_000)));
            let (admitted, ended) = std::thread::scope(|scope| {
                let threads: Vec<_> = (0..3)
                    .map(|_| scope.spawn(|| (0..2_000).filter(|_| counter.take(&|| 1, false).is_some()).count()))
                    .collect();
                while counter.left(1) > 4_900 - round * 90 {
                    std::hint::spin_loop();
                }
                let ended = counter.end(1).map(|(_, spent)| u64::from(spent));
                (threads.into_iter().map(|thread| thread.join().unwrap() as u64).sum::<u64>(), ended)
            });
            assert_eq!(ended, Some(admitted));
        }
    }
}
