//! The endpoints of one Service, which all workers read and update without a lock.

use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};

use arc_swap::ArcSwap;

use super::state::{Begun, Caller, Condition, Fault, Standing, State};
use crate::router::{Delivery, Share, share};

/// From so many endpoints on, those are dropped that have been idle for [`IDLE_MS`].
const TIDY_MIN: usize = 256;
/// From so many on, all are dropped that have neither a request nor a health check.
const KNOWN_MAX: usize = 8192;
const IDLE_MS: u64 = 60_000;
/// How long a new endpoint may wait for its first health check to begin.
const FIRST_CHECK_MS: u64 = 3000;

type Known = Vec<(u64, Arc<Endpoint>)>;

/// Endpoints by [`Delivery::id_of`].
#[derive(Default)]
pub struct Table {
    /// Sorted, and copied for each change. A concurrent map takes 17 KB when empty, and there are thousands of Services.
    all: ArcSwap<Known>,
    troubled_until: AtomicU64,
    tidy_at: AtomicUsize,
}

/// An upstream, a pod or a connected Session.
pub struct Endpoint {
    origin: Box<str>,
    group: u64,
    created_at: u64,
    state: ArcSwap<State>,
    /// The time of its last good response.
    answered_at: AtomicU64,
    /// The longest that recent good responses have taken to begin.
    slowest_ms: AtomicU64,
}

/// A pool key begins with the origin.
pub(super) fn origin(pool_key: &str) -> &str {
    pool_key.split(' ').next().unwrap_or_default()
}

fn lookup(known: &Known, id: u64) -> Option<&Arc<Endpoint>> {
    known.binary_search_by_key(&id, |(id, _)| *id).ok().map(|at| &known[at].1)
}

impl Table {
    /// The endpoint, if anything is known of it.
    pub fn find(&self, id: u64) -> Option<Arc<Endpoint>> {
        lookup(&self.all.load(), id).cloned()
    }

    /// The endpoint with this ID and pool key, which is added if need be.
    pub fn get(&self, delivery: &Delivery, (id, pool_key): (u64, &str), now: u64) -> Arc<Endpoint> {
        if let Some(known) = self.find(id) {
            return known;
        }
        let check_ends = delivery.health_check.as_ref().map(|check| now + check.timeout.as_millis() as u64);
        let pending_until = check_ends.map_or(0, |ends| ends + FIRST_CHECK_MS);
        let new = Arc::new(Endpoint {
            origin: origin(pool_key).into(),
            group: delivery.group,
            created_at: now,
            state: ArcSwap::from_pointee(State::new(pending_until, delivery.breaker)),
            answered_at: AtomicU64::new(0),
            slowest_ms: AtomicU64::new(0),
        });
        let before = self.all.rcu(|known| {
            if lookup(known, id).is_some() {
                return known.clone();
            }
            let is_tidied = known.len() >= self.tidy_at.load(Relaxed).max(TIDY_MIN);
            let is_kept = |one: &Arc<Endpoint>| {
                !is_tidied || Arc::strong_count(one) > 1 || known.len() < KNOWN_MAX && one.is_recent(now)
            };
            let mut next = Known::with_capacity(known.len() + 1);
            next.extend(known.iter().filter(|(_, one)| is_kept(one)).cloned());
            if is_tidied {
                self.tidy_at.store(2 * next.len(), Relaxed);
            }
            next.insert(next.partition_point(|(other, _)| *other < id), (id, new.clone()));
            Arc::new(next)
        });
        lookup(&before, id).cloned().unwrap_or(new)
    }

    /// Drops an endpoint that is no longer checked, so that its last result doesn't stay.
    pub fn forget(&self, id: u64) {
        self.all.rcu(|known| known.iter().filter(|(other, _)| *other != id).cloned().collect::<Known>());
    }

    /// The standing of each endpoint, by ID and pool key. It is empty, and costs nothing, while all are well, and none is checked or
    /// has a circuit.
    pub fn standings<'k>(
        &self,
        delivery: &Delivery,
        endpoints: impl Iterator<Item = ((u64, &'k str), Share)>,
        caller: Caller,
        now: u64,
    ) -> Vec<Standing> {
        if delivery.health_check.is_none() && delivery.breaker.is_none() && now >= self.troubled_until.load(Relaxed) {
            return Vec::new();
        }
        let known = self.all.load();
        let standing = |((id, pool_key), share): ((u64, &str), Share)| {
            let caller = Caller { key: share::mix(caller.key ^ !id), ..caller };
            let mut standing = match lookup(&known, id) {
                Some(endpoint) => endpoint.state.load().standing(caller, now),
                None if delivery.health_check.is_none() => Standing::default(),
                None => self.get(delivery, (id, pool_key), now).state.load().standing(caller, now),
            };
            standing.is_standby = share.is_standby;
            standing
        };
        let mut all: Vec<_> = endpoints.map(standing).collect();
        Standing::limit_ejections(&mut all);
        all
    }

    /// Those of a group that are checked or in use, by origin.
    pub(super) fn conditions_in(&self, group: u64, now: u64) -> Vec<(String, Condition)> {
        let known = self.all.load();
        let all = known.iter().map(|(_, one)| one);
        let used = all.filter(|one| one.group == group && (Arc::strong_count(one) > 1 || one.is_recent(now)));
        let mut all: Vec<_> = used.map(|one| (one.origin.to_string(), one.condition(now))).collect();
        all.sort_by(|one, other| one.0.cmp(&other.0));
        all
    }

    /// A caller's request is sent to the endpoint; `None` if its circuit breaker refuses that.
    pub fn begin(&self, endpoint: &Endpoint, caller: Caller, now: u64) -> Option<Begun> {
        self.update(endpoint, |state| state.admit(caller, now))
    }

    /// It has ended without a result.
    pub fn abandoned(&self, endpoint: &Endpoint, begun: Begun) {
        self.update(endpoint, |state| state.abandoned(begun));
    }

    /// It has a good response.
    pub fn answered(&self, endpoint: &Endpoint, begun: Begun, now: u64) {
        // Only changes are written, so that the workers' caches can share the line.
        if endpoint.answered_at.load(Relaxed) < now {
            endpoint.answered_at.store(now, Relaxed);
        }
        let slowest = endpoint.slowest_ms.load(Relaxed);
        let next = now.saturating_sub(begun.at).max(slowest - slowest / 64);
        if next != slowest {
            endpoint.slowest_ms.store(next, Relaxed);
        }
        self.update(endpoint, |state| state.succeeded(begun, now));
    }

    /// It has failed.
    pub fn failed(&self, delivery: &Delivery, endpoint: &Endpoint, fault: Fault, begun: Begun, now: u64) {
        self.update(endpoint, |state| state.failed(fault, begun, now));
        if endpoint.state.load().rate.is_high() {
            let is_outlier = self.are_others_well(delivery, endpoint, now);
            self.update(endpoint, |state| state.rate.judge(fault, is_outlier, now));
        }
    }

    /// Whether at least half of the other endpoints in use rarely fail. If not, the cause is elsewhere, and ejections only add load.
    fn are_others_well(&self, delivery: &Delivery, endpoint: &Endpoint, now: u64) -> bool {
        // Several lists may have one group. Pods and Sessions are known only by theirs.
        let is_list = delivery.kubernetes.is_none() && delivery.endpoints.iter().all(|one| one.user.is_none());
        let is_member =
            |id: u64| !is_list || delivery.shares.iter().any(|share| !share.is_standby && delivery.id_of(share) == id);
        let (mut others, mut well) = (0, 0);
        for (id, other) in self.all.load().iter() {
            let is_other = other.group == endpoint.group && !std::ptr::eq(Arc::as_ptr(other), endpoint);
            if is_other && other.has_answered_since(now.saturating_sub(IDLE_MS)) && is_member(*id) {
                others += 1;
                well += usize::from(other.state.load().rate.is_low(now) && other.condition(now).fault().is_none());
            }
        }
        well > 0 && 2 * well >= others
    }

    /// The endpoint's health check has ended.
    pub fn checked(&self, endpoint: &Endpoint, result: Result<(), Fault>, now: u64) {
        self.update(endpoint, |state| state.checked(result, now));
    }

    fn update<T>(&self, endpoint: &Endpoint, change: impl Fn(&mut State) -> T) -> T {
        loop {
            let known = endpoint.state.load();
            let mut next = State::clone(&known);
            let result = change(&mut next);
            if next == **known {
                return result;
            }
            let troubled_until = next.troubled_until();
            if Arc::ptr_eq(&endpoint.state.compare_and_swap(&*known, Arc::new(next)), &known) {
                self.troubled_until.fetch_max(troubled_until, Relaxed);
                return result;
            }
        }
    }
}

impl Endpoint {
    /// Whether it has had a good response since then.
    pub fn has_answered_since(&self, time: u64) -> bool {
        self.answered_at.load(Relaxed) > time
    }

    /// The longest that its recent good responses have taken to begin.
    pub fn slowest_ms(&self) -> u64 {
        self.slowest_ms.load(Relaxed)
    }

    pub(super) fn condition(&self, now: u64) -> Condition {
        self.state.load().condition(now)
    }

    pub(super) fn is_down(&self) -> bool {
        self.state.load().is_down()
    }

    fn is_recent(&self, now: u64) -> bool {
        now < self.created_at.max(self.answered_at.load(Relaxed)).max(self.state.load().failed_at()) + IDLE_MS
    }
}
