use std::{collections::BTreeMap, fs::File, ops::RangeInclusive, os::unix::fs::FileExt, path::Path};

use octelium_api::core::ClusterConfig;
use proptest::prelude::*;

use super::*;
use crate::{
    Accounting, Command, Expected, Write,
    log_store::disk::Disk,
    raft::SnapshotMeta,
    snapshot::{self, Snapshots},
};

/// 2026-01-01.
const JANUARY: u32 = 20_454;
const FEBRUARY: u32 = JANUARY + 31;
const MONTHS: Selection = Selection { needs_days: false, ..Selection::ALL };
const USERS: Selection = Selection { needs_models: false, needs_end_users: false, ..Selection::ALL };
const MODELS: Selection = Selection { needs_users: false, needs_end_users: false, ..Selection::ALL };

fn row(day: u32, user: impl ToString, model: impl ToString, end_user: impl ToString) -> Row {
    let (user, model, end_user) = (user.to_string(), model.to_string(), end_user.to_string());
    let (key, payer, groups) = (format!("key-{user}"), "eng".to_owned(), vec!["eng".to_owned()]);
    let labels = Labels { day, user, key, payer, groups, model, end_user, ..Labels::default() };
    Row { labels, sums: Sums { requests: 1, ..Sums::default() } }
}

fn add(usage: &mut Usage, rows: impl IntoIterator<Item = Row>) {
    rows.into_iter().collect::<Vec<_>>().chunks(BATCH_ROWS_MAX).for_each(|rows| usage.add(rows));
}

fn add_daily(usage: &mut Usage, days: RangeInclusive<u32>) {
    days.for_each(|day| add(usage, [row(day, "ann", "fast", "")]));
}

fn requests<K: Ord>(usage: &Usage, selection: &Selection, by: impl Fn(&Labels, Span) -> K) -> BTreeMap<K, u64> {
    let mut found = BTreeMap::new();
    usage.scan(selection, |labels, sums, span| *found.entry(by(labels, span)).or_default() += sums.requests).unwrap();
    found
}

/// All tables must agree on it.
fn total(usage: &Usage) -> u64 {
    let totals =
        [Selection::ALL, MONTHS, USERS, MODELS].map(|all| requests(usage, &all, |_, _| ()).values().sum::<u64>());
    assert_eq!(totals, [totals[0]; 4]);
    totals[0]
}

fn transferred(state: &State) -> State {
    let mut bytes = Vec::new();
    snapshot::write_to(&mut bytes, &SnapshotMeta::default(), state).unwrap();
    snapshot::read_from(Path::new("sent"), bytes.as_slice(), &State::default()).unwrap().1
}

#[test]
fn months_follow_the_calendar() {
    let mut first = 0;
    for year in 1970..2401 {
        let february = 28 + u32::from(year % 4 == 0 && (year % 100 != 0 || year % 400 == 0));
        for length in [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31] {
            let last = first + length - 1;
            assert_eq!((month_of(first), month_of(last)), (first..=last, first..=last));
            first = last + 1;
        }
    }
    assert!(month_of(u32::MAX).contains(&u32::MAX));
}

#[test]
fn a_scan_for_one_name_finds_all_its_rows_and_skips_other_blocks() {
    let mut usage = Usage::default();
    for day in JANUARY..JANUARY + 10 {
        add(&mut usage, [row(day, ["ann", "bob.shop"][day as usize % 2], "fast", "")]);
    }
    let mut users = Vec::new();
    usage.scan_for(&Selection::ALL, &[".shop".to_owned()], |labels, _, _| users.push(labels.user.clone())).unwrap();
    let count = |name: &str| users.iter().filter(|user| *user == name).count();
    // One of Ann's days is still open.
    assert_eq!((count("bob.shop"), count("ann")), (5, 1));

    // A paged report finds its months in this way.
    let mut days = 0;
    let nameless = Selection { needs_users: false, needs_models: false, needs_end_users: false, ..Selection::ALL };
    usage.scan_for(&nameless, &[".shop".to_owned()], |_, _, _| days += 1).unwrap();
    assert_eq!(days, 10);
}

#[test]
fn a_scan_for_one_user_finds_all_their_rows_among_few_others() {
    let mut usage = Usage::default();
    for day in JANUARY..JANUARY + 5 {
        add(&mut usage, (0..200).flat_map(|user| ["fast", "best"].map(|model| row(day, user, model, ""))));
    }
    // A late row comes after the blocks of its day.
    add(&mut usage, [row(JANUARY, 17, "fast", "")]);

    for (user, expected) in [("0", 10), ("17", 11), ("199", 10), ("200", 0)] {
        for selection in [Selection::ALL, MONTHS, USERS] {
            let mut found = 0;
            let count = |labels: &Labels, sums: &Sums, _| found += if labels.user == user { sums.requests } else { 0 };
            usage.scan_user(&selection, user, count).unwrap();
            assert_eq!(found, expected, "{user} {selection:?}");
        }
    }

    let visits = |day, user| {
        let mut visits = 0;
        usage.scan_user(&Selection { days: day..=day, ..USERS }, user, |_, _, _| visits += 1).unwrap();
        visits
    };
    // The last day is open, and the second is one block, whose Users all come before this one.
    assert!((1..=12).contains(&visits(JANUARY + 4, "17")));
    assert_eq!(visits(JANUARY + 1, "200"), 0);
    assert!((1..=8).contains(&visits(JANUARY + 1, "17")));
}

#[test]
fn a_small_installation_keeps_its_days_for_thirteen_months() {
    let mut usage = Usage::default();
    add_daily(&mut usage, JANUARY..=JANUARY + 440);
    let mut rows = usage.rows().unwrap();
    rows.sort_by_key(|row| row.labels.day);
    assert_eq!(rows, (FEBRUARY..=JANUARY + 440).map(|day| row(day, "ann", "fast", "")).collect::<Vec<_>>());
    assert_eq!(total(&usage), 410);
}

#[test]
fn a_large_installation_gives_up_days_and_no_names() {
    let mut usage = Usage::default();
    for day in JANUARY..FEBRUARY + 3 {
        add(&mut usage, (0..200).map(|number| row(day, number / 10, number % 10, "")));
    }
    assert_eq!(total(&usage), 34 * 200);
    let names = |labels: &Labels, span| (labels.clone(), span == Span::Month);
    let folded = requests(&usage, &Selection { days: JANUARY + 4..=JANUARY + 4, ..Selection::ALL }, names);
    let expected = (0..200).map(|number| ((row(JANUARY, number / 10, number % 10, "").labels, true), 31));
    assert_eq!(folded, expected.collect());
    for selection in [USERS, MODELS, Selection { days: FEBRUARY - 1..=u32::MAX, ..Selection::ALL }] {
        assert!(requests(&usage, &selection, |labels, _| labels.day).values().all(|count| *count == 200));
    }
    assert!(usage.open.iter().all(|open| open.of_days(0..=FEBRUARY - 1).next().is_none()), "January is closed");
}

#[test]
fn a_caller_who_invents_names_folds_only_its_own_rows() {
    let mut usage = Usage::default();
    add(&mut usage, (0..1_000).flat_map(|name| [row(JANUARY, "eve", name, ""), row(JANUARY, "eve", "0", name)]));
    let mut others: Vec<_> =
        (0..usage.limits.end_user_rows() / 2).map(|name| row(JANUARY, "chat", "fast", name)).collect();
    others.push(row(JANUARY, "eve", "fast", "fay"));
    others.last_mut().unwrap().labels.key = "another".to_owned();
    add(&mut usage, others.clone());
    let (own, rest): (Vec<_>, Vec<_>) = usage.rows().unwrap().into_iter().partition(|row| row.labels.key == "key-eve");
    assert!(others.iter().all(|row| rest.contains(row)));
    assert!(own.len() <= MODEL_ROWS_MAX + usage.limits.end_user_rows() + 2, "{}", own.len());
    assert!(own.iter().all(|row| row.labels.user == "eve" && row.labels.payer == "eng"));
    assert_eq!(total(&usage), 2_000 + others.len() as u64);
}

#[test]
fn end_users_give_up_their_models_before_their_names() {
    let mut usage = Usage::default();
    add(&mut usage, (0..400).map(|number| row(JANUARY, "chat", number % 10, number / 10)));
    let by_end_user = requests(&usage, &MONTHS, |labels, _| labels.end_user.clone());
    assert_eq!(by_end_user.into_values().collect::<Vec<_>>(), [10; 40]);
    let by_model = requests(&usage, &Selection { needs_end_users: false, ..MONTHS }, |labels, _| labels.model.clone());
    assert_eq!(by_model.into_values().collect::<Vec<_>>(), [40; 10]);
}

#[test]
fn more_users_than_memory_holds_keep_their_names() {
    let mut usage = Usage::default();
    add(&mut usage, (0..3_000).map(|user| row(JANUARY, user, "fast", "")));
    for (table, open) in Table::OPEN.into_iter().zip(&usage.open) {
        assert!(open.of_days(0..=u32::MAX).count() <= usage.limits.open_rows(table));
    }
    assert_eq!((requests(&usage, &USERS, |labels, _| labels.user.clone()).len(), total(&usage)), (3_000, 3_000));
}

fn report(state: &mut State, rows: impl Iterator<Item = Row>) {
    for rows in Vec::from_iter(rows).chunks(BATCH_ROWS_MAX) {
        let index = state.index() + 1;
        let batch = UsageBatch { sender: 1, sequence: index, rows: rows.to_vec() };
        crate::state::apply(state, index, &Command::of_accounting(Accounting::Usage(batch)));
    }
}

/// Five models for each key, and an application with half as many end users.
fn company(day: u32) -> impl Iterator<Item = Row> {
    let people = (0..500 * table::THOUSAND).map(move |number| row(day, number / 5, number % 5, ""));
    people.chain((0..250 * table::THOUSAND).map(move |number| row(day, "chat", number % 5, number / 5)))
}

fn has_other(state: &State) -> bool {
    state.usage.rows().unwrap().iter().any(|row| row.labels.model == OTHER || row.labels.end_user == OTHER)
}

#[test]
fn a_company_keeps_all_names_over_the_end_of_a_month_from_its_level_on() {
    let mut older = State { recorded_level: Some(Level(Level::CAPACITY.0 - 1)), ..State::default() };
    report(&mut older, company(JANUARY));
    assert!(has_other(&older));

    let mut state = State { recorded_level: Some(Level::CAPACITY), ..State::default() };
    report(&mut state, company(FEBRUARY - 1));
    let mut joined = transferred(&state);
    report(&mut state, company(FEBRUARY));
    report(&mut joined, company(FEBRUARY));
    assert_eq!((has_other(&state), total(&state.usage), state.hash()), (false, 3_000, joined.hash()));
    assert_eq!(state.usage_fullness().map(|it| (it.rows, it.limit)), [(1_005, 3_990), (500, 1_000)]);
    assert_eq!(state.usage.open[0].of_days(0..=JANUARY).count(), 0, "January has left the memory");
}

#[test]
fn the_setting_decides_how_many_rows_a_month_has() {
    let mut config = ClusterConfig::default();
    config.spec.get_or_insert_default().max_usage_rows = 700;
    let metadata = config.metadata.get_or_insert_default();
    metadata.name = "default".into();
    metadata.uid = "1".into();
    let put = Write::Put { object: Arc::new(config.into()), expected: Expected::Absent, sealed: None };
    let mut state = State { recorded_level: Some(Level::CAPACITY), ..State::default() };
    crate::state::apply(&mut state, 1, &Command::new(0, vec![put]));

    report(&mut state, (0..710).map(|user| row(JANUARY, user, "fast", "")));
    assert_eq!(requests(&state.usage, &MODELS, |labels, _| labels.model.clone())[OTHER], 10);
}

#[test]
fn a_late_row_counts_in_its_closed_month() {
    let mut usage = Usage::default();
    add_daily(&mut usage, JANUARY..=FEBRUARY + 5);
    add_daily(&mut usage, JANUARY..=JANUARY);
    assert_eq!(requests(&usage, &MONTHS, |labels, _| labels.day)[&JANUARY], 32);
    add_daily(&mut usage, FEBRUARY + 6..=FEBRUARY + 9);
    assert_eq!((requests(&usage, &MONTHS, |labels, _| labels.day)[&JANUARY], total(&usage)), (32, 42));
}

#[test]
fn a_wrong_clock_closes_and_expires_nothing() {
    let mut usage = Usage::default();
    for day in (JANUARY..JANUARY + 10).flat_map(|day| [day, day + 9_000]) {
        add_daily(&mut usage, day..=day);
    }
    assert_eq!((usage.closed.months().count(), total(&usage)), (0, 20));
    add_daily(&mut usage, JANUARY + 9_010..=JANUARY + 9_029);
    assert_eq!(total(&usage), 40, "nothing expires although no other clock is heard");
}

#[test]
fn rows_from_below_the_level_stay_as_they_were() {
    let mut usage = Usage::default();
    let mut rows = vec![row(JANUARY, "ann", "fast", ""), row(JANUARY + 1, "ann", "fast", "")];
    usage.apply(&UsageBatch { sender: 1, sequence: 1, rows: rows.clone() }, Level::ACCOUNTING);
    for (sequence, user) in [(2, "ann"), (3, "bob")] {
        let mut new = row(JANUARY + 1, user, "fast", "");
        new.sums.unpriced_requests = Some(0);
        rows.push(new.clone());
        usage.apply(&UsageBatch { sender: 1, sequence, rows: vec![new] }, Level::LEDGER);
        assert_eq!(total(&usage), rows.len() as u64);
    }
    assert!(usage.legacy.rows.is_empty());
    assert_eq!(usage.rows().unwrap(), rows);
}

#[tokio::test]
async fn closed_rows_are_read_from_the_newest_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let open = || Snapshots::open(Disk::default(), directory.path(), Arc::new(tempfile::tempfile().unwrap())).unwrap();
    let mut state = State::default();
    add_daily(&mut state.usage, JANUARY..=FEBRUARY + 5);
    open().save_over(SnapshotMeta::default(), state.clone()).await.unwrap();
    let (_, earlier) = open().load().unwrap().unwrap();
    assert_eq!(earlier.hash(), state.hash());
    add_daily(&mut state.usage, FEBRUARY + 6..=FEBRUARY + 9);
    open().save_over(SnapshotMeta::default(), state.clone()).await.unwrap();
    let (_, restarted) = open().load().unwrap().unwrap();
    assert_eq!([&earlier, &state, &restarted, &transferred(&state)].map(|state| total(&state.usage)), [37, 41, 41, 41]);

    let file = File::options().write(true).open(directory.path().join("snapshot")).unwrap();
    file.write_all_at(&vec![0; file.metadata().unwrap().len() as usize], 0).unwrap();
    assert!(state.usage.rows().is_err() && restarted.usage.rows().is_err());
    add_daily(&mut state.usage, JANUARY..=JANUARY + 3);
    assert_ne!(state.hash(), restarted.hash(), "applying needs no disk");
}

#[test]
fn a_later_backup_replaces_an_earlier_one_once_it_is_complete() {
    let source = |cluster: &str, index| Source { cluster: cluster.to_owned(), index };
    let (mut old, mut new) = (Usage::default(), State::default());
    add_daily(&mut new.usage, JANUARY..=JANUARY);
    for index in 0..2 {
        add_daily(&mut old, JANUARY..=JANUARY + 39);
        let source = source("old", index);
        for _attempt in 0..2 {
            old.export(&source).for_each(|block| new.usage.import(block.unwrap()));
        }
        new = transferred(&new);
        assert_eq!((total(&new.usage), new.usage.has_imported(&source)), (1 + 40 * index, false));
        new.usage.finish_import(&source);
        assert_eq!(total(&new.usage), 41 + 40 * index);
    }
    assert!(new.usage.has_imported(&source("old", 0)));
    let mut sources: Vec<_> = new.usage.export(&source("new", 7)).map(|block| block.unwrap().source).collect();
    sources.dedup();
    assert_eq!(sources, [source("old", 1), source("new", 7)]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn a_node_that_starts_from_a_snapshot_goes_on_like_the_others(
        batches in prop::collection::vec((0..70_u32, 0..2_u8, 1..60_u32), 1..12),
    ) {
        let (mut one, mut other, mut sent) = (State::default(), State::default(), 0);
        for (day, user, count) in batches {
            let rows: Vec<_> = (sent..sent + count).map(|name| row(JANUARY + day, user, name % 30, name)).collect();
            one.usage.add(&rows);
            other = transferred(&other);
            other.usage.add(&rows);
            sent += count;
        }
        prop_assert_eq!((one.hash(), total(&other.usage)), (other.hash(), u64::from(sent)));
    }

    #[test]
    fn a_block_keeps_its_rows_and_a_changed_one_is_refused_or_read_whole(name in ".{0,9}", amount: u64, byte: u8) {
        let mut rows = vec![row(7, &name, "fast", &name), row(7, "ann", &name, "")];
        rows[0].sums = Sums { estimated_micro_dollars: amount, unpriced_requests: Some(amount / 2), ..rows[0].sums };
        rows[1].sums = Sums { cache_saved_micro_dollars: amount as i64, cache_priced_tokens: amount, ..rows[1].sums };
        let block = block::encode(Table::Days, rows.clone().into_iter()).next().unwrap();
        let decode = |block: &Block| {
            let mut rows = Vec::new();
            block.decode(|labels, sums| rows.push(Row { labels: labels.clone(), sums: *sums })).ok().map(|()| rows)
        };
        prop_assert_eq!(decode(&block), Some(rows));
        for at in 0..block.data.len() {
            let mut data = block.data.to_vec();
            data[at] = byte;
            let changed = Block { data: data.into(), ..block.clone() };
            prop_assert_eq!(changed.is_valid(), changed == block);
            prop_assert!(decode(&changed).is_none_or(|rows| rows.len() == 2));
        }
    }
}

#[test]
fn savings_are_stored_only_at_their_level_and_add_up() {
    let mut plain = ["ann", "bob", "cy"].map(|user| row(JANUARY, user, "fast", ""));
    plain[1].sums.cache_write_tokens = 100;
    let mut saving = plain.clone();
    saving[1].sums = saving[1].sums.with_cache_saving(Some(-25));
    let batch = |sequence, rows: &[Row]| UsageBatch { sender: 1, sequence, rows: rows.to_vec() };

    // An older member doesn't see the new fields.
    let [mut newer, mut older] = <[State; 2]>::default();
    newer.usage.apply(&batch(1, &saving), Level::ESTIMATES);
    older.usage.apply(&batch(1, &plain), Level::ESTIMATES);
    assert_eq!(newer.hash(), older.hash());

    for sequence in [2, 3] {
        newer.usage.apply(&batch(sequence, &saving), Level::CACHING);
    }
    add_daily(&mut newer.usage, FEBRUARY..=FEBRUARY + 5);
    assert!(newer.usage.closed_blocks().next().is_some());
    let restored = transferred(&newer);
    for selection in [Selection::ALL, MONTHS, USERS, MODELS] {
        let mut total = Sums::default();
        restored.usage.scan(&selection, |_, sums, _| total.add(sums)).unwrap();
        assert_eq!(
            (total.cache_write_tokens, total.cache_priced_tokens, total.cache_saved_micro_dollars),
            (300, 200, -50)
        );
    }
}

#[test]
fn uids_are_stored_only_at_their_level() {
    let plain = vec![row(JANUARY, "ann", "fast", ""), row(JANUARY, "bob", "fast", "")];
    let mut marked = plain.clone();
    (marked[0].labels.user_uid, marked[0].labels.service_team_uid) = ("1".to_owned(), "2".to_owned());
    for (level, expected) in [(Level::NOTIFIERS, &plain), (Level::MEMBERS, &marked)] {
        let (mut usage, mut restored) = (Usage::default(), Usage::default());
        usage.apply(&UsageBatch { sender: 1, sequence: 1, rows: marked.clone() }, level);
        usage.open.iter().flat_map(OpenRows::blocks).for_each(|block| restored.restore_open(&block).unwrap());
        assert_eq!(restored.rows().unwrap(), *expected);
    }
}
