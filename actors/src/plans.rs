//! Keeps the plans of recent callers: what of their policies is left to decide for each request.

use std::{
    collections::{HashMap, HashSet},
    hash::{BuildHasherDefault, Hasher},
    sync::{Arc, Weak},
};

use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_policy::{Context, Decision, Plan, Policy};

use crate::{router::Route, sessions::SessionEntry};

/// The most plans in each half of the cache.
const HALF: usize = 4096;
/// The fewest misses between two sweeps.
const SWEEP_MISSES_MIN: usize = 8;

/// The plans of one worker: nothing is shared, so nothing is locked.
///
/// A plan belongs to one [`SessionEntry`] at one [`Route`], and is found by their memory addresses. Both are made anew
/// by whatever changes them or what they depend on, so a plan is never used for anything else: an entry keeps both
/// addresses from being reused.
pub struct Plans {
    /// Used since the halves were last changed.
    young: Half,
    /// Not used since then; forgotten when `young` is full.
    old: Half,
    half: usize,
    misses_until_sweep: usize,
}

type Half = HashMap<Key, Entry, BuildHasherDefault<AddressHasher>>;

/// The addresses of Session (0: none) and Route.
type Key = (usize, usize);

struct Entry {
    plan: Plan,
    session: Option<Weak<SessionEntry>>,
    route: Weak<Route>,
}

impl Entry {
    /// Whether a request can still ask for it.
    fn is_alive(&self) -> bool {
        self.route.strong_count() > 0 && self.session.as_ref().is_none_or(|session| session.strong_count() > 0)
    }
}

impl Default for Plans {
    fn default() -> Self {
        Self::of(HALF)
    }
}

impl Plans {
    fn of(half: usize) -> Self {
        Self { young: Half::default(), old: Half::default(), half, misses_until_sweep: SWEEP_MISSES_MIN }
    }

    /// Decides by the policies of Service, User and Session. `ctx` is what [`crate::context_of`] makes of them.
    pub fn decide(&mut self, route: &Arc<Route>, session: Option<&Arc<SessionEntry>>, ctx: &Context<'_>) -> Decision {
        let key = (session.map_or(0, |session| Arc::as_ptr(session).addr()), Arc::as_ptr(route).addr());
        if let Some(entry) = self.young.get(&key) {
            return entry.plan.decide(ctx);
        }
        let entry = self.old.remove(&key).unwrap_or_else(|| entry(route, session, ctx));
        let decision = entry.plan.decide(ctx);

        self.misses_until_sweep -= 1;
        if self.misses_until_sweep == 0 {
            self.sweep();
        }
        if self.young.len() >= self.half {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.insert(key, entry);
        decision
    }

    /// Drops the plans of ended Sessions and replaced Routes, which hold kilobytes of their policies.
    #[cold]
    fn sweep(&mut self) {
        self.young.retain(|_, entry| entry.is_alive());
        self.old.retain(|_, entry| entry.is_alive());
        // So a miss pays for looking at about five entries.
        self.misses_until_sweep = SWEEP_MISSES_MIN.max((self.young.len() + self.old.len()) / 4);
    }

    /// How many plans are kept.
    pub fn occupancy(&self) -> Occupancy {
        Occupancy::new("policy_plans", WhenFull::Evict, self.young.len() + self.old.len(), 2 * self.half)
    }
}

fn entry(route: &Arc<Route>, session: Option<&Arc<SessionEntry>>, ctx: &Context<'_>) -> Entry {
    Entry {
        plan: Plan::new(policies_of(route, session.map(AsRef::as_ref)).into_iter(), ctx),
        session: session.map(Arc::downgrade),
        route: Arc::downgrade(route),
    }
}

/// The policies that decide about a caller at a Service: those of Service, User and Session. One that is attached in
/// several places is listed once, so that it is evaluated and paid for once.
pub fn policies_of<'a>(route: &'a Route, session: Option<&'a SessionEntry>) -> Vec<&'a Arc<Policy>> {
    let of_caller = session.map(|session| session.user.policies.iter().chain(&session.policies)).into_iter().flatten();
    // An anonymous route needs no grant, and is open to a team's User without a share.
    let of_caller = of_caller.filter(|policy| !(route.is_anonymous_variant() && policy.is_grant()));
    let mut seen = HashSet::new();
    route.policies.iter().chain(of_caller).filter(|policy| seen.insert(Arc::as_ptr(policy))).collect()
}

/// Addresses need no more than a good mix: nobody outside chooses them.
#[derive(Default)]
struct AddressHasher(u64);

impl Hasher for AddressHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_usize(usize::from(*byte));
        }
    }

    fn write_usize(&mut self, address: usize) {
        // Fibonacci hashing; the rotation brings the upper bits, which are the good ones, to where the table looks.
        self.0 = (self.0 ^ address as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(26);
    }
}

#[cfg(test)]
mod tests {
    use octelium_policy::Effect;

    use super::*;
    use crate::tests::{deny_all, route};

    fn is_allowed(plans: &mut Plans, route: &Arc<Route>) -> bool {
        plans.decide(route, None, &crate::context_of(route, None, None, 0)).effect == Effect::Allow
    }

    #[test]
    fn no_plan_is_used_for_another_route() {
        let mut plans = Plans::of(4);
        for round in 0..200 {
            // Dropped at once: its address is free for the next one, were it not for the cache.
            let mut route = route();
            if round % 2 == 0 {
                route.policies.push(deny_all());
            }
            let route = Arc::new(route);
            for _ in 0..2 {
                assert_eq!(is_allowed(&mut plans, &route), round % 2 == 1, "round {round}");
            }
        }
    }

    #[test]
    fn plans_of_replaced_routes_do_not_accumulate() {
        let mut plans = Plans::default();
        for _ in 0..200 {
            assert!(is_allowed(&mut plans, &Arc::new(route())));
        }
        assert!(plans.young.len() < 16 && plans.old.is_empty());
    }

    #[test]
    fn unused_plans_stay_few_beside_those_in_use() {
        let mut plans = Plans::of(64);
        let mut routes: Vec<_> = (0..100).map(|_| Arc::new(route())).collect();
        assert!(routes.iter().all(|route| is_allowed(&mut plans, route)));

        // These are the old half.
        routes.drain(..64);
        for round in 0..100 {
            assert!(is_allowed(&mut plans, &Arc::new(route())));
            assert!(round < 25 || (36..=45).contains(&plans.occupancy().used), "round {round}");
        }
    }

    #[test]
    fn there_are_never_more_plans_than_two_halves() {
        let mut plans = Plans::of(4);
        let routes: Vec<_> = (0..100).map(|_| Arc::new(route())).collect();
        for route in &routes {
            assert!(is_allowed(&mut plans, route));
            // The one that is used all the time stays.
            assert!(is_allowed(&mut plans, &routes[0]));
            assert!(plans.young.len() <= 4 && plans.old.len() <= 4);
            let key = (0, Arc::as_ptr(&routes[0]).addr());
            assert!(plans.young.contains_key(&key));
        }
    }
}
