use std::time::Duration;

use futures_util::FutureExt;
use octelium_consensus::{Command, State, state::apply};

use super::*;
use crate::rate_limiter::{Admission, CounterName, Owner, Rule, SpendError, Waiter, counters::Bounds};

const MS: u64 = 1_000_000;

/// A log and the nodes that it has; each ask is applied and seen at once, unless a test does so by hand.
struct Cluster {
    state: State,
    now: u64,
    nodes: Vec<Node>,
}

struct Node {
    counters: Arc<LocalCounters>,
    leases: Leases,
}

fn rule(limit: u64) -> Rule {
    Rule { limit, window: Duration::from_secs(10), revision: 1 }
}

fn id(key: &str) -> CounterId {
    CounterId::new("uid", "plugin", key, Duration::from_secs(10))
}

impl Cluster {
    fn of(nodes: u64) -> Self {
        let node = |node| {
            let counters = Arc::new(LocalCounters::new(Bounds::default()));
            Node { leases: Leases::new(counters.clone(), node, 1), counters }
        };
        Self { state: State::default(), now: 1_000 * MS, nodes: (0..nodes).map(node).collect() }
    }

    /// As a limiter does, before it waits.
    fn spend(&self, node: usize, key: &str, rule: Rule) -> Option<Admission> {
        let (counters, clock) = (&self.nodes[node].counters, || self.now);
        counters.take_known(id(key), rule, &clock).or_else(|| {
            let counter = counters.counter(id(key), rule, &clock, || None)?;
            counters.take(&counter, rule, &clock, false)
        })
    }

    fn refused(&self, node: usize, key: &str, rule: Rule) -> Option<SpendError> {
        let counters = &self.nodes[node].counters;
        counters.exceeded(&counters.get(&id(key)).unwrap(), rule, self.now)
    }

    /// How many leases the log counts, all nodes'.
    fn granted_leases(&self) -> usize {
        self.state.grants().counters().map(|(_, counter)| counter.leases.len()).sum()
    }

    fn request(&mut self, node: usize) -> Option<LeaseRequest> {
        self.nodes[node].leases.next_request(self.state.grants(), self.now)
    }

    fn apply(&mut self, request: LeaseRequest) {
        let index = self.state.index() + 1;
        apply(&mut self.state, index, &Command::of_lease_request(LeaseRequest { at: self.now, ..request }));
    }

    fn absorb(&mut self) {
        for node in &mut self.nodes {
            node.leases.absorb(self.state.grants(), self.now);
        }
    }

    /// Lets some ticks pass.
    fn turn(&mut self, ticks: u64) {
        for _ in 0..ticks {
            self.now += 5 * MS;
            for node in 0..self.nodes.len() {
                if let Some(request) = self.request(node) {
                    self.apply(request);
                    self.absorb();
                }
            }
        }
    }

    /// Whether a request at a node is admitted within 50 ms, as one that waits.
    fn admits(&mut self, node: usize, key: &str, rule: Rule) -> bool {
        if self.spend(node, key, rule).is_some() {
            return true;
        }
        let counters = self.nodes[node].counters.clone();
        let counter = counters.get(&id(key)).unwrap();
        if counters.exceeded(&counter, rule, self.now).is_some() || !counters.begin_wait(&counter) {
            return false;
        }
        let mut admitted = false;
        for _ in 0..10 {
            counters.want(&counter);
            self.turn(1);
            admitted = counters.take(&counter, rule, &|| self.now, true).is_some();
            if admitted || counters.exceeded(&counter, rule, self.now).is_some() {
                break;
            }
        }
        counters.end_wait(&counter);
        admitted
    }
}

#[test]
fn a_cold_counter_gets_tokens_with_the_next_tick_and_serves_the_next_requests_at_once() {
    let mut cluster = Cluster::of(1);
    assert_eq!(cluster.spend(0, "a", rule(100)), None);
    cluster.turn(1);
    let admission = cluster.spend(0, "a", rule(100)).unwrap();
    assert_eq!((admission.remaining, admission.reset), (99, Duration::from_secs(10)));
    assert!(cluster.spend(0, "a", rule(100)).is_some());
    assert!(cluster.request(0).is_none(), "there is a reserve");
}

#[test]
fn renewals_are_gathered_only_while_no_lease_is_urgent() {
    let mut cluster = Cluster::of(1);
    assert!(cluster.admits(0, "ample", rule(1_000_000)));
    assert!(cluster.nodes[0].leases.may_gather(cluster.now));
    assert!(cluster.admits(0, "tight", rule(10)));
    assert!(!cluster.nodes[0].leases.may_gather(cluster.now));
    cluster.turn(2_000);
    assert!(cluster.nodes[0].leases.may_gather(cluster.now));
}

#[test]
fn a_request_without_a_token_interrupts_the_gathering() {
    let (mut cluster, rule) = (Cluster::of(1), rule(1_000_000));
    assert!(cluster.admits(0, "a", rule));
    let counters = cluster.nodes[0].counters.clone();
    let was_woken = || counters.wake.notified().now_or_never().is_some();
    assert!(was_woken());
    counters.set_gathering(true);
    while cluster.spend(0, "a", rule).is_some() {
        assert!(!was_woken());
    }
    assert!(was_woken() && counters.backlog() == 1);
}

#[test]
fn exactly_the_limit_is_admitted_to_one_who_hops_and_then_a_flood_is_refused_without_asking() {
    for limit in [1, 2, 3, 10, 57] {
        let mut cluster = Cluster::of(3);
        let admitted = (0..limit + 20).filter(|turn| cluster.admits(*turn as usize % 3, "a", rule(limit))).count();
        assert_eq!(admitted as u64, limit);
        cluster.turn(3);
        let index = cluster.state.index();
        for request in 0..1_000 {
            assert!(!cluster.admits(request % 3, "a", rule(limit)));
        }
        assert_eq!(cluster.state.index(), index, "nobody asks while it is known to be of no use");
        let Some(SpendError::Exceeded { retry_after }) = cluster.refused(0, "a", rule(limit)) else { panic!() };
        assert!(retry_after <= Duration::from_millis(10_600), "{retry_after:?}");
        cluster.now += u64::try_from(retry_after.as_nanos()).unwrap() + MS;
        assert!(cluster.admits(0, "a", rule(limit)), "{limit}");
    }
}

#[test]
fn a_lease_counts_from_the_sending_of_its_request_and_is_returned_after_its_end() {
    let mut cluster = Cluster::of(1);
    cluster.spend(0, "a", rule(100));
    let request = cluster.request(0).unwrap();
    assert_eq!(request.demands[0].class, LeaseClass::Long);
    cluster.now += 4_999 * MS;
    cluster.apply(request);
    cluster.absorb();
    assert!(cluster.spend(0, "a", rule(100)).is_some());
    cluster.now += MS;
    assert_eq!(cluster.spend(0, "a", rule(100)), None);
    let request = cluster.request(0).unwrap();
    assert_eq!((request.reports[0].spent, request.reports[0].done), (1, true));
    cluster.apply(request);
    cluster.absorb();
    assert_eq!(cluster.nodes[0].leases.closing.len(), 0);
}

#[test]
fn what_another_start_was_granted_is_not_spent() {
    let mut cluster = Cluster::of(1);
    cluster.spend(0, "a", rule(10));
    let late = cluster.request(0).unwrap();
    let counters = cluster.nodes[0].counters.clone();
    cluster.nodes[0].leases = Leases::new(counters, 0, 2);
    cluster.apply(late);
    cluster.absorb();
    assert_eq!(cluster.granted_leases(), 1);
    assert_eq!((cluster.spend(0, "a", rule(10)), cluster.nodes[0].leases.held()), (None, 0));
}

#[test]
fn a_new_holder_ends_what_the_one_before_left() {
    let mut cluster = Cluster::of(1);
    cluster.spend(0, "a", rule(10));
    cluster.turn(1);
    let counters = cluster.nodes[0].counters.clone();
    cluster.nodes[0].leases = Leases::new(counters, 0, 2);
    assert_eq!(cluster.spend(0, "a", rule(10)), None);
}

#[test]
fn a_request_that_failed_and_is_applied_after_all_does_no_harm() {
    let mut cluster = Cluster::of(1);
    cluster.spend(0, "a", rule(10));
    let counter = cluster.nodes[0].counters.get(&id("a")).unwrap();
    assert!(cluster.nodes[0].counters.begin_wait(&counter));
    let first = cluster.request(0).unwrap();
    cluster.now += 5 * MS;
    cluster.nodes[0].leases.failed(first.sequence);
    let second = cluster.request(0).unwrap();
    assert_eq!((second.sequence, second.demands.len()), (2, 1));
    cluster.apply(first.clone());
    cluster.apply(second.clone());
    cluster.apply(first);
    cluster.apply(second);
    cluster.absorb();
    assert!(cluster.nodes[0].leases.in_flight().is_none());
    let mut admitted = 0;
    while cluster.spend(0, "a", rule(10)).is_some() {
        admitted += 1;
    }
    assert!((1..=10).contains(&admitted));
}

#[test]
fn a_return_is_repeated_until_the_log_has_it() {
    let mut cluster = Cluster::of(1);
    cluster.spend(0, "a", rule(10));
    cluster.turn(1);
    cluster.spend(0, "a", rule(10));
    cluster.now += 6_000 * MS;
    for _ in 0..3 {
        let lost = cluster.request(0).unwrap();
        assert_eq!((lost.reports.len(), lost.reports[0].spent), (1, 1));
        cluster.nodes[0].leases.failed(lost.sequence);
    }
    cluster.turn(1);
    assert!(!cluster.nodes[0].leases.is_busy());
    assert_eq!(cluster.granted_leases(), 0);
}

#[test]
fn a_hot_counter_asks_ahead_and_seldom() {
    let mut cluster = Cluster::of(1);
    let (mut admitted, mut missed) = (0, 0);
    let limit = rule(1_000_000);
    for _ in 0..400 {
        for _ in 0..10 {
            if cluster.spend(0, "a", limit).is_some() { admitted += 1 } else { missed += 1 }
        }
        cluster.turn(1);
    }
    assert!(missed < 100 && admitted > 3_900, "{admitted} {missed}");
    assert!(cluster.state.index() < 120, "{} asks in 2 s", cluster.state.index());
}

#[test]
fn a_lowered_limit_takes_effect_with_the_next_request() {
    let mut cluster = Cluster::of(2);
    let raised = Rule { limit: 1_000, ..rule(0) };
    assert!((0..300).filter(|_| cluster.admits(0, "a", raised)).count() == 300);
    let lowered = Rule { limit: 10, revision: 2, ..raised };
    cluster.spend(0, "a", lowered);
    cluster.turn(4);
    assert_eq!(cluster.spend(0, "a", lowered), None);
    assert_eq!(cluster.spend(0, "a", raised), None, "a request that still has the older rule");
    let none = Rule { limit: 0, revision: 3, ..raised };
    assert_eq!(cluster.refused(0, "a", none), Some(SpendError::Exceeded { retry_after: none.window }));
}

#[test]
fn there_is_a_bound_to_counters_and_to_those_who_wait() {
    use std::num::NonZeroUsize;
    let two = NonZeroUsize::new(2).unwrap();
    let counters = LocalCounters::new(Bounds { counters_max: two, waiters_max: two, ..Bounds::default() });
    for key in ["a", "b"] {
        assert!(counters.counter(id(key), rule(1), &|| 0, || None).is_some());
    }
    assert!(counters.counter(id("c"), rule(1), &|| 0, || None).is_none());
    let counter = counters.get(&id("a")).unwrap();
    assert!(counters.begin_wait(&counter) && counters.begin_wait(&counter) && !counters.begin_wait(&counter));
    counters.end_wait(&counter);
    assert!(counters.begin_wait(&counter));
    // What is out of use makes room, but not what somebody waits for.
    counters.sweep(50_000 * MS);
    assert_eq!(counters.len(), 2);
    counters.sweep(70_000 * MS);
    assert_eq!(counters.len(), 1);
}

impl Cluster {
    fn bounded(counters_max: usize, granted_max: usize) -> Self {
        let [counters_max, granted_max] = [counters_max, granted_max].map(|count| count.try_into().unwrap());
        let counters = Arc::new(LocalCounters::new(Bounds { counters_max, granted_max, ..Bounds::default() }));
        Self { nodes: vec![Node { leases: Leases::new(counters.clone(), 0, 1), counters }], ..Self::of(0) }
    }

    /// Whether a request that waits for the log is admitted.
    fn admits_waiting(&mut self, key: usize, rule: Rule) -> bool {
        let counters = self.nodes[0].counters.clone();
        counters.parts.follow(self.state.grants(), 1, self.now);
        let Some(counter) = counters.counter(id(&key.to_string()), rule, &|| self.now, || None) else { return false };
        assert!(counters.begin_wait(&counter));
        counters.want(&counter);
        self.turn(1);
        counters.end_wait(&counter);
        counters.take(&counter, rule, &|| self.now, true).is_some()
    }
}

#[test]
fn eviction_makes_room_and_neither_renews_nor_loses_tokens() {
    let mut cluster = Cluster::bounded(16, 1_000);
    let rounds = [(); 4].map(|()| (0..50).filter(|key| cluster.admits_waiting(*key, rule(3))).count());
    assert_eq!((rounds, cluster.nodes[0].counters.rejected_at_capacity()), ([50, 50, 50, 0], 0));
}

#[test]
fn a_full_log_serves_its_counters_and_takes_new_ones_once_those_have_expired() {
    let mut cluster = Cluster::bounded(16, 40);
    assert_eq!([(); 2].map(|()| (0..50).filter(|key| cluster.admits_waiting(*key, rule(3))).count()), [30, 30]);
    cluster.nodes[0].counters.parts.follow(cluster.state.grants(), 1, cluster.now);
    cluster.now += 60_000 * MS;
    assert!((50..70).all(|key| cluster.admits_waiting(key, rule(3))));
}

#[test]
fn a_flood_of_keys_leaves_counters_and_places_to_other_callers_and_services() {
    let most = std::num::NonZeroUsize::new(640).unwrap();
    let counters = LocalCounters::new(Bounds { counters_max: most, waiters_max: most, ..Bounds::default() });
    let make = |service: u16, caller: u16, key: usize| {
        let owner = Owner::numbered(service, caller);
        let name = CounterName { owner, ..CounterName::new(&"uid".into(), &"plugin".into(), "") };
        counters.counter(id(&format!("{caller} {key}")), rule(1), &|| 0, || Some(Box::new(name)))
    };
    let fill = |service, caller| (0..).map_while(|key| make(service, caller, key)).count();
    assert_eq!([fill(1, 1), fill(1, 2)], [480, 10]);
    assert_eq!((3..20).map(|caller| fill(1, caller)).sum::<usize>(), 70);
    assert_eq!(fill(2, 20), 10);
    counters.sweep(70_000 * MS);
    assert_eq!(fill(1, 2), 480, "the shares were given back");

    let wait = |counter: Arc<LocalCounter>| (0..).take_while(|_| counters.begin_wait(&counter)).count();
    assert_eq!([wait(make(1, 2, 0).unwrap()), wait(make(2, 20, 0).unwrap())], [480, 10]);
}

#[test]
fn a_request_that_is_woken_by_a_lease_knows_what_is_left_beside_it() {
    let mut cluster = Cluster::of(1);
    assert_eq!(cluster.spend(0, "a", rule(100)), None);
    let request = cluster.request(0).unwrap();
    cluster.apply(request);
    // The first half of `absorb`, which wakes the requests on other threads.
    cluster.nodes[0].leases.take_in_all(id("a"), cluster.state.grants(), cluster.now);
    assert_eq!(cluster.spend(0, "a", rule(100)).unwrap().remaining, 99);
}

#[test]
fn names_of_counters_differ_in_every_part() {
    let second = Duration::from_secs(1);
    let ids = [
        CounterId::new("ab", "c", "d", second),
        CounterId::new("a", "bc", "d", second),
        CounterId::new("ab", "c", "e", second),
        CounterId::new("ab", "c", "d", second * 2),
    ];
    assert!(ids.iter().enumerate().all(|(at, id)| !ids[..at].contains(id)));
}

#[test]
fn a_remembered_name_of_a_counter_is_the_one_that_all_nodes_use() {
    let second = Duration::from_secs(1);
    for key in (0..10_000).chain(0..10_000).map(|number: u32| number.to_string()) {
        let text = CounterId::text("uid", "plugin", &key, second);
        assert_eq!(CounterId::new("uid", "plugin", &key, second), CounterId::by_sha256(&text));
    }
}

#[test]
fn the_less_of_a_limit_is_needed_the_longer_it_is_held() {
    let minute = 60 * SECOND;
    // rate, limit, free, nodes
    let cases = [
        ("unknown, a small limit", (0, 100, 100, 1), (LeaseClass::Long, 4)),
        ("unknown, little is free", (0, 100, 20, 1), (LeaseClass::Long, 0)),
        ("unknown, one of five nodes", (0, 100, 100, 5), (LeaseClass::Long, 2)),
        ("a limit of thousands", (0, 10_000, 10_000, 1), (LeaseClass::Longest, 10)),
        ("which is used up by half", (0, 10_000, 4_999, 1), (LeaseClass::Long, 10)),
        ("seldom", (2, 100_000, 100_000, 1), (LeaseClass::Longest, 240)),
        ("more often", (10, 100_000, 100_000, 1), (LeaseClass::Long, 300)),
        ("often", (100, 100_000, 100_000, 1), (LeaseClass::Short, 100)),
        ("often, of a huge limit", (100, 100_000_000, 100_000_000, 5), (LeaseClass::Longest, 12_000)),
    ];
    for (name, (rate, limit, free, nodes), (class, tokens)) in cases {
        assert_eq!(supply(rate, minute, limit, free, nodes), Supply { class, tokens }, "{name}");
    }
}

#[test]
fn a_counter_that_is_in_use_is_asked_for_before_its_lease_is_over() {
    let mut cluster = Cluster::of(1);
    assert!(cluster.admits(0, "a", rule(100)));
    // Half a window is 5 s, a quarter of that is left after 3.75 s.
    cluster.now += 3_800 * MS;
    assert!(cluster.spend(0, "a", rule(100)).is_some());
    cluster.turn(1);
    cluster.now += 2_000 * MS;
    assert!(cluster.spend(0, "a", rule(100)).is_some(), "of the second lease, without a wait");
}

#[test]
fn a_token_that_arrives_with_its_recall_goes_to_the_request_that_waits_for_it() {
    let mut cluster = Cluster::of(2);
    let waiting = [0, 1].map(|node| {
        assert_eq!(cluster.spend(node, "a", rule(1)), None);
        let counters = cluster.nodes[node].counters.clone();
        let counter = counters.get(&id("a")).unwrap();
        assert!(counters.begin_wait(&counter));
        let request = cluster.request(node).unwrap();
        cluster.apply(request);
        (counters, counter)
    });
    assert_eq!(cluster.state.grants().recalled_from(0).count(), 1);
    cluster.absorb();
    let (counters, counter) = &waiting[0];
    assert!(counters.take(counter, rule(1), &|| cluster.now, true).is_some());
    counters.end_wait(counter);
    cluster.turn(4);
    assert!(cluster.refused(1, "a", rule(1)).is_some());
}

#[test]
fn a_token_that_a_slow_node_returns_late_is_used_at_once() {
    let mut cluster = Cluster::of(2);
    assert_eq!(cluster.spend(0, "a", rule(1)), None);
    cluster.turn(1);
    assert_eq!(cluster.spend(1, "a", rule(1)), None);
    let counters = cluster.nodes[1].counters.clone();
    let counter = counters.get(&id("a")).unwrap();
    assert!(counters.begin_wait(&counter));
    // The first node sees nothing of the recall.
    for pause in [0, 1_100 * MS] {
        cluster.now += pause;
        let request = cluster.request(1).unwrap();
        cluster.apply(request);
        cluster.nodes[1].leases.absorb(cluster.state.grants(), cluster.now);
    }
    counters.end_wait(&counter);
    assert!(cluster.refused(1, "a", rule(1)).is_some());
    cluster.absorb();
    cluster.turn(1);
    assert!(cluster.admits(1, "a", rule(1)));
}

#[test]
fn a_refund_reaches_a_node_that_knew_the_limit_to_be_exhausted() {
    let mut cluster = Cluster::of(2);
    assert_eq!(cluster.spend(0, "a", rule(1)), None);
    cluster.turn(1);
    let token = cluster.spend(0, "a", rule(1)).unwrap().token;
    assert!(!cluster.admits(1, "a", rule(1)));
    crate::rate_limiter::Limiter { counters: cluster.nodes[0].counters.clone() }.refund(id("a"), token);
    cluster.turn(1);
    assert_eq!([1, 1, 0].map(|node| cluster.admits(node, "a", rule(1))), [true, false, false]);
}

fn monthly(limit: u64) -> Rule {
    Rule { limit, window: Duration::from_secs(30 * 86_400), revision: 1 }
}

impl Cluster {
    /// What the log counts as spent or held, and so would not grant after a crash of the node.
    fn used(&self, key: &str) -> u64 {
        self.state.grants().counter(&id(key).digest()).map_or(0, |counter| counter.used)
    }
}

#[test]
fn a_crash_at_any_point_of_a_burst_loses_less_than_a_hundredth_of_a_month() {
    let mut cluster = Cluster::of(1);
    let rule = monthly(1_000);
    let mut admitted = 0;
    while admitted < 1_000 {
        assert!(cluster.admits(0, "a", rule), "after {admitted}");
        admitted += 1;
        admitted += (0..50).filter(|_| cluster.spend(0, "a", rule).is_some()).count() as u64;
        cluster.turn(1);
        assert!(cluster.used("a") <= admitted + 7, "{} after {admitted}", cluster.used("a"));
    }
    assert!(!cluster.admits(0, "a", rule));
}

#[test]
fn the_tokens_of_waiting_requests_that_go_away_are_returned_at_once() {
    let mut cluster = Cluster::of(1);
    assert_eq!(cluster.spend(0, "a", monthly(1_000)), None);
    let counters = cluster.nodes[0].counters.clone();
    let counter = counters.get(&id("a")).unwrap();
    let waiters = Vec::from_iter((0..300).map(|_| {
        assert!(counters.begin_wait(&counter));
        Waiter { counters: counters.clone(), counter: counter.clone(), rule: monthly(1_000), since: 0 }
    }));
    cluster.turn(2);
    assert!(cluster.used("a") >= 300, "one lease serves all of them");

    drop(waiters);
    cluster.turn(1);
    assert!(cluster.used("a") <= 7, "{}", cluster.used("a"));
}
