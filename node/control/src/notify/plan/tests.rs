use super::*;

/// A Notifier whose records are in memory, and whose clock the test moves.
#[derive(Default)]
struct Bench {
    planner: Planner,
    types: Vec<i32>,
    head: Head,
    told: BTreeMap<String, Told>,
    seconds: u64,
    is_incomplete: bool,
    is_down: bool,
    waiting: usize,
    /// The bytes that were stored, and the number of new records.
    written: usize,
    opened: usize,
}

impl Bench {
    /// Runs rounds that are `step` seconds apart. Returns the topic and the count of each message.
    fn rounds(&mut self, rounds: usize, step: u64, events: &[Event]) -> Vec<String> {
        let (events, mut all): (Vec<_>, _) = (events.iter().collect(), Vec::new());
        for _ in 0..rounds {
            self.seconds += step;
            let outcome = if self.is_incomplete { Outcome::Unknown } else { Outcome::Over };
            let changes = self.planner.plan(&Input {
                uid: "uid",
                is_of_team: false,
                types: &self.types,
                events: &events,
                outcome: &|_| outcome,
                head: &self.head,
                told: &self.told,
                waiting: self.waiting,
                page: "https://example.com",
                now: Duration::from_secs(self.seconds),
                unix: 0,
            });
            self.head.is_overflowing = changes.is_overflowing;
            self.head.skipped -= changes.skipped_told;
            self.waiting = if self.is_down { self.waiting + changes.messages.len() } else { 0 };
            let opened = changes.opened.into_iter().map(|told| {
                self.opened += 1;
                (format!("{:08}", self.opened), told)
            });
            for (key, told) in changes.shrunk.into_iter().chain(opened) {
                self.written += prost::Message::encoded_len(&told) + RECORD_BYTES;
                self.told.insert(key, told);
            }
            self.told.retain(|_, told| !told.fingerprints.is_empty());
            all.extend(changes.messages.iter().map(|message| format!("{} {}", message.topic, message.count)));
        }
        all
    }

    fn minute(&mut self, events: &[Event]) -> Vec<String> {
        self.rounds(6, 10, events)
    }
}

const NOTHING: [&str; 0] = [];

fn event(kind: Type, key: &str) -> Event {
    let severity = if kind == Type::BudgetSpent { Severity::Critical } else { Severity::Warning };
    let (key, title) = (key.to_owned(), format!("{key} needs attention"));
    Event { key, r#type: kind.into(), severity: severity.into(), title, ..Event::default() }
}

fn spent(count: usize) -> Vec<Event> {
    (0..count).map(|number| event(Type::BudgetSpent, &format!("budget/{number}#spent"))).collect()
}

#[test]
fn each_stage_is_told_once_and_so_is_the_end() {
    let (mut bench, near) = (Bench::default(), [event(Type::BudgetWarning, "budget/0#80")]);
    assert_eq!(bench.minute(&near), ["budget.warning 1"]);
    let written = bench.written;
    bench.planner = Planner::default();
    assert_eq!(bench.minute(&near), NOTHING, "a new leader repeats nothing");
    bench.is_incomplete = true;
    assert_eq!(bench.minute(&[]), NOTHING, "an incomplete reading ends nothing");
    bench.is_incomplete = false;
    assert!(bench.minute(&near).is_empty() && bench.written == written);
    assert_eq!(bench.rounds(1, 1, &spent(1)), ["budget.spent 1"]);
    assert_eq!(bench.minute(&[]), ["budget.spent.resolved 1"]);
    assert!(bench.told.is_empty());
    assert_eq!(bench.minute(&near), ["budget.warning 1"], "it can recur");

    let mut picky = Bench { types: vec![Type::BudgetWarning.into()], ..Bench::default() };
    assert_eq!([picky.minute(&near), picky.minute(&spent(1))].concat(), ["budget.warning 1"]);
    assert_eq!(picky.minute(&[]), ["budget.warning.resolved 1"]);
    let mut picky = Bench { types: vec![Type::BudgetSpent.into()], ..Bench::default() };
    assert_eq!([picky.minute(&spent(1)), picky.minute(&near)].concat(), ["budget.spent 1", "budget.spent.resolved 1"]);
}

#[test]
fn flapping_is_damped() {
    let (mut bench, warning) = (Bench::default(), [event(Type::ToolChanged, "tool")]);
    let critical = [Event { severity: Severity::Critical.into(), ..warning[0].clone() }];
    let all: Vec<_> = (0..50).flat_map(|_| [bench.minute(&warning), bench.minute(&[])].concat()).collect();
    assert_eq!(all, ["tool.changed 1", "tool.changed.resolved 1", "tool.changed 1"]);
    let all: Vec<_> = (0..50).flat_map(|_| [bench.minute(&critical), bench.minute(&warning)].concat()).collect();
    assert_eq!(all, ["tool.changed 1"]);
    assert_eq!(bench.rounds(12, 60, &[]), ["tool.changed.resolved 1"]);

    let away = |severity: Severity| [Event { severity: severity.into(), ..event(Type::NodeLost, "node/1") }];
    assert_eq!(bench.rounds(6, 60, &away(Severity::Warning)), NOTHING, "it was stopped on purpose");
    let lost = away(Severity::Critical);
    assert_eq!([bench.rounds(3, 2, &lost), bench.minute(&[])].concat(), NOTHING, "a restart is no news");
    assert_eq!(bench.rounds(3, 60, &lost), ["node.lost 1"]);
}

#[test]
fn ten_thousand_budgets_become_summaries() {
    let (mut bench, all) = (Bench::default(), spent(10_000));
    let growing: Vec<_> = [3_000, 6_000, 10_000].iter().flat_map(|end| bench.rounds(1, 2, &all[..*end])).collect();
    assert_eq!([growing, bench.rounds(2, 4, &all)].concat(), ["budget.spent 10000"]);
    assert!(bench.written < 100_000 && bench.told.len() < 40, "{} bytes", bench.written);
    let other = [all.clone(), vec![event(Type::KeyExpiring, "key")]].concat();
    assert_eq!(bench.rounds(1, 2, &other), ["key.expiring 1"], "other types don't wait");
    assert_eq!(bench.rounds(3, 10, &other[10_000..]), ["budget.spent.resolved 10000"]);

    let asked: Vec<_> = (0..7).map(|number| event(Type::ApprovalPending, &format!("approval/{number}"))).collect();
    let mut bench = Bench::default();
    assert_eq!(bench.rounds(2, 10, &asked[..6]), ["approval.pending 6"]);
    assert_eq!(bench.rounds(2, 10, &asked), NOTHING);
    assert_eq!(bench.rounds(1, 10, &asked), ["approval.pending 1"], "an approval can't wait for minutes");

    // One every ten seconds, for an hour.
    let mut bench = Bench::default();
    let mut messages: Vec<_> = (1..=360).flat_map(|end| bench.rounds(1, 10, &all[..end])).collect();
    messages.extend(bench.rounds(2, 300, &all[..360]));
    let counted: usize = messages.iter().map(|it| it["budget.spent ".len()..].parse::<usize>().unwrap()).sum();
    assert!(counted == 360 && messages.len() < 25, "{messages:?}");
}

#[test]
fn a_full_outbox_holds_events_back_and_says_so() {
    let mut bench = Bench { is_down: true, waiting: WAITING_MAX / 4 * 3, ..Bench::default() };
    let mut events = vec![Event { team: "shop".to_owned(), ..event(Type::KeyExpiring, "theirs") }];
    assert_eq!(bench.minute(&events), ["notifier.overflow 0"]);
    events.extend(spent(1));
    assert_eq!(bench.minute(&events), ["budget.spent 1"], "teams leave room for the cluster's own events");
    (bench.is_down, bench.head.skipped) = (false, 2);
    assert_eq!(bench.minute(&events), ["key.expiring 1", "notifier.overflow 0"]);
    assert!(!bench.head.is_overflowing && bench.head.skipped == 0);
}
