use super::*;
use crate::{
    Accounting, Command, State, Write,
    state::{apply, grants::RECALL_TIMEOUT_NS},
};

const SECOND: u64 = 1_000_000_000;
const ID: CounterDigest = [7; 16];
const LIMIT: u64 = 1 << 40;

#[derive(Default)]
struct Log {
    state: State,
    now: u64,
    is_upgraded: bool,
}

fn report(period: &str) -> Report {
    let name = Name { id: ID.to_vec(), period: period.to_owned(), window: 60 * SECOND, ..Name::default() };
    Report { name, limit: LIMIT, revision: 1, spare_wanted: u64::MAX, ..Report::default() }
}

fn needing(least: u64, most: u64) -> Report {
    Report { needs: vec![Need { least, most }], ..report("") }
}

impl Log {
    /// Applies a report twice through its stored form, and goes on from a snapshot.
    fn send(&mut self, sender: u64, report: Report) -> Answer {
        let sequence = self.state.budgets().receipt(sender).map_or(0, |receipt| receipt.sequence) + 1;
        let request = BudgetRequest {
            sender,
            sequence,
            at: self.now,
            reports: vec![report],
            node: self.is_upgraded.then_some(sender),
            ..BudgetRequest::default()
        };
        let command = Command::decode(&Command::of_accounting(Accounting::Budgets(request)).encode()).unwrap();
        apply(&mut self.state, 0, &command);
        let once = self.state.hash();
        apply(&mut self.state, 0, &command);
        let restored = State::of_records(0, self.state.records());
        assert_eq!(restored.hash(), once);
        assert_eq!(
            (&restored.budgets.recalled, &restored.budgets.ends),
            (&self.state.budgets.recalled, &self.state.budgets.ends)
        );
        self.state = restored;
        self.state.budgets().receipt(sender).unwrap().answers[0].clone()
    }

    fn account(&self) -> Arc<Account> {
        self.state.budgets().get(&ID).unwrap()
    }
}

#[test]
fn a_count_is_carried_once_and_late_reports_follow_it() {
    let series = |name: &str| Series { name: name.to_owned(), window: 60 * SECOND, ..Series::default() };
    let id = |name| account_id(Unit::Tokens, 60 * SECOND, Some(jiff::civil::date(2026, 12, 1)), ["", name, "", ""]);
    let carry = |log: &mut Log, from, to| {
        let carries = vec![Carry { from: series(from), to: series(to), ..Carry::default() }];
        apply(&mut log.state, 0, &Command::new(0, vec![Write::CarryBudgets { carries }]));
    };
    let counted = |log: &Log| -> Vec<_> {
        log.state.budgets().current().map(|(id, account)| (*id, account.used(0), account.held(0))).collect()
    };
    let name = Name { id: id("a").to_vec(), shared_as: "a".to_owned(), ..report("2026-12").name };
    let of_a = |used, kept| Report { name: name.clone(), used, kept, spare_wanted: 0, ..report("") };
    let mut log = Log { is_upgraded: true, ..Log::default() };
    log.send(1, of_a(5, 30));
    log.send(2, of_a(0, 100));
    for (from, to) in [("a", "b"), ("a", "b"), ("b", "a"), ("a", "b"), ("b", "c")] {
        carry(&mut log, from, to);
        assert_eq!(counted(&log), [(id(to), 5, 130)], "{from} to {to}");
    }
    log.send(1, of_a(20, 0));
    assert_eq!(counted(&log), [(id("c"), 25, 100)]);
    log.state.budgets.release_node(2, 0);
    assert_eq!(counted(&log), [(id("c"), 25, 0)]);
}

#[test]
fn all_nodes_together_have_a_small_part_to_spare() {
    let mut log = Log::default();
    let spare: u64 = (0..20).map(|sender| log.send(sender, report("")).spare_max).sum();
    assert!((LIMIT / 256..=LIMIT / 128).contains(&spare), "{spare}");
}

#[test]
fn less_than_the_most_is_granted_only_after_spare_was_recalled() {
    let mut log = Log::default();
    let refill = log.send(1, report("")).refill;
    assert_eq!(log.send(2, needing(1, LIMIT)).granted, 0);
    assert_eq!(log.state.budgets().recalled_from(1).collect::<Vec<_>>(), [(ID, LIMIT)]);
    log.now += RECALL_TIMEOUT_NS;
    assert_eq!(log.send(2, needing(1, LIMIT)).granted, LIMIT - refill, "a silent node keeps its share");
}

#[test]
fn a_need_that_cannot_be_met_recalls_nothing() {
    let mut log = Log::default();
    log.send(1, Report { used: LIMIT / 2, ..report("") });
    assert_eq!(log.send(2, needing(LIMIT, LIMIT)).granted, 0);
    assert_eq!(log.state.budgets().recalled_from(1).count(), 0);
}

#[test]
fn use_counts_for_a_window_from_the_admission() {
    let mut log = Log::default();
    log.send(1, Report { used: 5, age: 50 * SECOND, spare_wanted: 0, ..report("") });
    assert_eq!((log.account().used(10 * SECOND), log.account().used(11 * SECOND)), (5, 0));
    log.now = 11 * SECOND;
    log.send(1, Report { name: Name { id: vec![8; 16], ..report("").name }, ..report("") });
    assert!(log.state.budgets().get(&ID).is_none());
}

#[test]
fn debt_closes_every_share_until_a_reset() {
    let mut log = Log::default();
    log.send(1, report("2026-12"));
    assert!(!log.send(2, Report { used: u64::MAX, ..report("2026-12") }).is_open);
    assert_eq!(log.state.budgets().recalled_from(1).count(), 1);
    assert!(!log.send(1, report("2026-12")).is_open);
    apply(&mut log.state, 0, &Command::new(0, vec![Write::ResetCounters { counters: vec![ID] }]));
    assert!(log.send(1, report("2026-12")).is_open);
}

#[test]
fn each_warning_is_given_to_one_node_once() {
    let mut log = Log::default();
    let using = |used| Report { used, limit: 100, warn_at: vec![50, 80, 100], ..report("2026-12") };
    let crossed = [(1, 49), (2, 1), (1, 1), (1, 60), (2, 9)].map(|(node, used)| log.send(node, using(used)).crossed);
    assert_eq!(crossed, [vec![], vec![50], vec![], vec![80, 100], vec![]]);
}

#[test]
fn a_state_without_budgets_and_usage_has_no_record_of_them() {
    assert_eq!(State::default().records().count(), 0);
}

#[test]
fn a_silent_nodes_share_lapses_unless_it_is_a_ceilings() {
    for is_ceiling in [false, true] {
        let holding = |kept| Report { used: 1, kept, spare_wanted: 0, is_ceiling, ..report("2026-12") };
        let mut log = Log::default();
        log.send(1, holding(5));
        log.is_upgraded = true;
        log.send(2, holding(7));
        assert_eq!([44, 45].map(|at| log.account().held(at * SECOND)), [12, if is_ceiling { 12 } else { 0 }]);
        log.state.budgets.release_node(2, 0);
        assert_eq!(log.account().held(0), 5);
        log.state.budgets.release(&[ID], 0);
        assert_eq!((log.account().used(0), log.account().held(0)), (2, 0));
    }
}
