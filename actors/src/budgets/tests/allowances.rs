//! Allowances and eviction, with holders that are told the time.

use octelium_api::{Object, core, level::Level, meta::Metadata};
use octelium_consensus::{
    Accounting, Command, Expected, State, Write,
    state::{
        apply,
        budgets::{BudgetRequest, REPORTS_MAX, WEIGHT_TOTAL},
    },
};

use super::*;

const SECOND: u64 = 1_000_000_000;
/// Each of two nodes has an allowance of 1,000.
const LIMIT: u64 = 8_000;

struct Fixture {
    nodes: Vec<(Budgets, holder::Holder)>,
    budget: Budget,
    revision: u64,
    state: State,
    /// All since the nodes got their allowances.
    requests: Vec<BudgetRequest>,
    now: u64,
}

impl Fixture {
    fn new() -> Self {
        let shared_as = Some("budget/team".into());
        let mut this = Self {
            nodes: Vec::new(),
            budget: Budget { shared_as, is_ceiling: false, on_unavailable: OnUnavailable::Local, ..monthly(LIMIT) },
            revision: 0,
            state: State::default(),
            requests: Vec::new(),
            now: boot_time_ns(),
        };
        this.write(Write::RaiseLevel(Level::CAPACITY));
        this.set_limit(LIMIT, Expected::Absent);
        this.join();
        this.join();
        this.requests.clear();
        this
    }

    /// Adds a node, whose first call waits. That call's share is returned.
    fn join(&mut self) {
        let budgets = Budgets::default();
        let node = self.nodes.len();
        let holder = holder::Holder::new(&budgets, node as u64 + 1, node as u64);
        self.nodes.push((budgets, holder));
        self.nodes.iter_mut().for_each(|(_, holder)| holder.set_members(node + 1));

        self.reserve(node, "first", 1).unwrap().settle(0);
        self.run(60);
    }

    fn append(&mut self, command: &Command) {
        let index = self.state.index() + 1;
        apply(&mut self.state, index, &Command::decode(&command.encode()).unwrap());
    }

    fn write(&mut self, write: Write) {
        self.append(&Command::new(0, vec![write]));
    }

    fn set_limit(&mut self, limit: u64, expected: Expected) {
        let object = Object::from(core::Budget {
            metadata: Some(Metadata { uid: "uid".into(), name: "team".into(), ..Default::default() }),
            spec: Some(core::budget::Spec { per_user: limit.to_string(), ..Default::default() }),
            ..Default::default()
        });
        self.write(Write::Put { object: object.into(), expected, sealed: None });
        self.budget.limit = limit;
        self.revision = self.state.index();
    }

    fn poll(&mut self, node: usize) {
        let log_time = self.state.grants().log_time();
        let Some(request) = self.nodes[node].1.poll(self.state.budgets(), log_time, self.now) else { return };
        self.requests.push(request.clone());
        self.append(&Command::of_accounting(Accounting::Budgets(BudgetRequest { at: self.now, ..request })));
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..10 * seconds {
            self.now += SECOND / 10;
            (0..self.nodes.len()).for_each(|node| self.poll(node));
        }
    }

    fn enqueue(&mut self, node: usize, key: &str, amount: u64) -> Ticket {
        let service_uid = &"ai".into();
        let revision = self.revision;
        let claim =
            Claim { service_uid, service_name: "ai", revision, key, unix_nanos: 0, least: amount, most: amount };
        let budgets = &self.nodes[node].0;
        let (ticket, mut mail) = budgets.seat(&self.budget, &claim, 1_000 * MINUTE, Owner::default()).unwrap();
        if let Mail::Waits(_, _, waiter) = &mut mail {
            waiter.since = self.now;
        }

        budgets.cluster.inbox.send(mail);
        self.poll(node);
        ticket
    }

    /// `None` if the call would have to wait.
    fn advance(&mut self, node: usize, key: &str, amount: u64) -> Option<Hold> {
        self.enqueue(node, key, amount).try_answer().map(Result::unwrap)
    }

    fn reserve(&mut self, node: usize, key: &str, amount: u64) -> Result<Hold, Refused> {
        let mut ticket = self.enqueue(node, key, amount);
        self.run(1);
        ticket.try_answer().unwrap()
    }

    fn used(&self) -> u64 {
        self.state.budgets().iter().map(|(_, account)| account.used(self.now)).sum()
    }

    fn cached(&self) -> usize {
        self.nodes[0].0.cluster.purses.len()
    }
}

#[test]
fn a_rare_call_costs_one_item_of_a_report_however_long_it_takes() {
    let mut cluster = Fixture::new();
    let keys = (0..=REPORTS_MAX).map(|number| format!("user:{number}"));
    let holds: Vec<_> = keys.map(|key| cluster.advance(0, &key, 900).unwrap()).collect();
    assert_eq!(holds[0].remaining(), LIMIT - 900);
    cluster.run(25);
    holds.into_iter().for_each(|hold| hold.settle(7));
    cluster.run(1);

    let items = cluster.requests.iter().map(|request| request.reports.len()).filter(|items| *items > 0);
    assert_eq!(Vec::from_iter(items), [REPORTS_MAX + 1]);
    assert_eq!(cluster.used(), 7 * (REPORTS_MAX as u64 + 1));
    assert_eq!([cluster.cached(), cluster.state.budgets().with_holds().count()], [0, 0]);
}

#[test]
fn ceilings_plugins_deny_and_large_calls_get_no_advance() {
    let mut cluster = Fixture::new();
    assert!(cluster.advance(0, "large", 1_001).is_none());

    let usual = cluster.budget.clone();
    let others = [
        ("ceiling", Budget { is_ceiling: true, on_unavailable: OnUnavailable::Allow, ..usual.clone() }),
        ("deny", Budget { on_unavailable: OnUnavailable::Deny, ..usual.clone() }),
        ("plugin", Budget { shared_as: None, ..usual }),
    ];
    for (key, budget) in others {
        cluster.budget = budget;
        assert!(cluster.advance(0, key, 1).is_none(), "{key}");
    }
}

#[test]
fn the_last_call_gets_what_advances_have_left_even_after_a_reset() {
    let mut cluster = Fixture::new();
    cluster.reserve(1, "k", 2_000).unwrap().settle(2_000);
    cluster.run(11);
    let hold = cluster.advance(0, "k", 1_000).unwrap();
    cluster.write(Write::ResetCounters { counters: vec![cluster.budget.account_id("", "k", 0)] });

    let mut too_much = cluster.enqueue(1, "k", 7_001);
    cluster.run(2);
    assert!(too_much.try_answer().is_none());
    hold.settle(1_000);
    cluster.run(1);
    assert!(matches!(too_much.try_answer(), Some(Err(Refused::Exceeded { left: 7_000, .. }))));
    assert!(cluster.reserve(1, "k", 7_000).is_ok());
}

#[test]
fn a_lower_limit_counts_what_other_nodes_have_advanced() {
    for is_ceiling in [false, true] {
        let mut cluster = Fixture::new();
        cluster.advance(0, "k", 1_000).unwrap().settle(1_000);
        cluster.set_limit(800, Expected::Version(String::new()));
        cluster.budget.is_ceiling = is_ceiling;
        assert!(matches!(cluster.reserve(1, "k", 1), Err(Refused::Exceeded { left: 0, .. })));
    }
}

#[test]
fn a_node_that_joins_gets_its_weight_once_larger_advances_are_reported() {
    let mut cluster = Fixture::new();
    let _hold = cluster.advance(0, "k", 1_000).unwrap();
    cluster.join();

    let accounts = cluster.state.budgets();
    assert_eq!(Vec::from_iter(accounts.allowances(cluster.now).map(|(_, it)| it.weight)), [WEIGHT_TOTAL / 3; 3]);
    assert_eq!(accounts.get(&cluster.budget.account_id("", "k", 0)).unwrap().held(cluster.now), 1_000);
}

#[test]
fn an_allowance_ends_without_answers_and_without_calls() {
    let mut cluster = Fixture::new();
    cluster.now += 31 * SECOND;
    assert!(cluster.advance(0, "k", 1).is_none());

    cluster.now += 3_600 * SECOND;
    cluster.run(60);
    assert!(cluster.nodes.iter().all(|(_, holder)| holder.is_empty()));
    assert!(!cluster.state.budgets().is_in_use());
}

#[test]
fn a_full_cache_evicts_and_forgives_nothing() {
    let mut cluster = Fixture::new();
    cluster.budget.is_ceiling = true;
    cluster.nodes[0].1.set_capacity(2);
    for number in 0..20 {
        cluster.reserve(0, &number.to_string(), LIMIT).unwrap().settle(LIMIT);
        assert!(cluster.cached() <= 4, "{}", cluster.cached());
    }
    assert!(matches!(cluster.reserve(0, "0", 1), Err(Refused::Exceeded { left: 0, .. })));
    assert_eq!(cluster.used(), 20 * LIMIT);
}

/// Each node may have one request waiting to be applied. With entries of a megabyte, the views of busy nodes aged until calls were refused.
#[test]
fn a_flood_of_rare_callers_is_reported_in_entries_of_a_moderate_size() {
    const CALLERS: u64 = 2_500;
    let mut cluster = Fixture::new();
    let holds: Vec<_> = (0..CALLERS).map(|number| cluster.advance(0, &number.to_string(), 1).unwrap()).collect();
    for (number, hold) in holds.into_iter().enumerate() {
        let names = Names { user: &number.to_string(), ..Names::default() };
        let call = cluster.nodes[0].0.usage().begin(names, Sums::default(), std::iter::empty());
        call.settle(Sums { requests: 1, ..Sums::default() }, [(hold, 1)].into_iter());
    }
    cluster.run(15);

    let rows = cluster.requests.iter().map(|request| request.rows.len());
    let reports = cluster.requests.iter().map(|request| request.reports.len());
    assert_eq!([cluster.used(), rows.clone().sum::<usize>() as u64], [CALLERS; 2]);
    let largest = [rows.max().unwrap(), reports.max().unwrap()];
    assert!(largest[0] <= 768 && largest[1] <= 1_536, "{largest:?}");
}
