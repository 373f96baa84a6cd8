use proptest::prelude::*;

use super::*;

const HOUR: Duration = Duration::from_secs(3600);
const ANN: Hash = [1; 16];
const BOB: Hash = [2; 16];

/// A response after items of 1,000 bytes each.
fn record(key: u8, items: impl IntoIterator<Item = u8>) -> Record {
    let items = items.into_iter().map(|byte| vec![byte; 1000].into()).collect();
    Record { key: vec![key; 16], json: "{}".into(), base: Vec::new(), items, expires_in_millis: u64::MAX, team: None }
}

fn deletion(key: u8) -> Record {
    Record { json: Bytes::new(), ..record(key, []) }
}

#[test]
fn a_conversation_is_stored_and_copied_in_linear_size() {
    let ([store, copy], now) = ([(); 2].map(|()| Store::new(1 << 20, HOUR)), Instant::now());
    for turn in 0..100 {
        let added = store.put(ANN, &record(turn, 0..=turn), now).unwrap();
        assert_eq!(added.items.len(), 1);
        copy.put(ANN, &added, now).unwrap();
    }
    assert!(store.state.lock().sizes.total() < 160_000);
    assert_eq!(store.export(ANN, now).iter().map(|record| record.items.len()).sum::<usize>(), 100);
    assert_eq!(copy.get(ANN, [99; 16], true, now).unwrap().items, record(0, 0..100).items);
    assert_eq!(copy.get(BOB, [99; 16], true, now), None);
    assert_eq!(copy.put(BOB, &store.export(ANN, now)[1], now), Err(PutError::BaseMissing));
}

#[test]
fn those_who_store_most_lose_what_they_used_least() {
    let (store, now) = (Store::new(100_000, HOUR), Instant::now());
    store.put(ANN, &record(0, 0..5), now).unwrap();
    for key in 0..200 {
        for owner in [BOB, [3; 16], [4; 16]] {
            store.put(owner, &record(key, [key]), now).unwrap();
        }
        assert!(store.get(BOB, [0; 16], false, now).is_some());
    }
    assert_eq!(store.put(ANN, &record(1, 0..50), now), Err(PutError::TooLarge));
    assert!(store.get(ANN, [0; 16], false, now).is_some());
    assert_eq!(store.get(BOB, [1; 16], false, now), None);
}

#[test]
fn the_users_of_a_team_have_one_share() {
    let (store, now) = (Store::new(100_000, HOUR), Instant::now());
    store.put(ANN, &record(0, 0..20), now).unwrap();
    for user in 2..100 {
        let added = store.put([user; 16], &Record { team: Some(1), ..record(0, [0]) }, now).unwrap();
        assert_eq!(added.team, Some(1), "its copies count alike");
    }
    assert!(store.get(ANN, [0; 16], false, now).is_some());
}

#[test]
fn a_response_stays_deleted_and_expires_without_harm_to_later_turns() {
    let (store, now) = (Store::new(1 << 20, HOUR), Instant::now());
    for record in [record(0, [0]), record(1, [0, 1]), deletion(0), record(0, [0])] {
        store.put(ANN, &record, now).unwrap();
    }
    assert_eq!(store.get(ANN, [0; 16], true, now).unwrap().bytes(), 0);
    store.put(ANN, &record(2, 0..3), now + HOUR / 2).unwrap();
    assert_eq!(store.get(ANN, [1; 16], true, now + HOUR), None);
    store.sweep(now + HOUR);
    assert_eq!(store.get(ANN, [2; 16], true, now + HOUR).unwrap().items.len(), 3);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn the_bounds_hold_and_all_memory_is_freed(
        steps in prop::collection::vec((0..3_u8, 0..12_u8, prop::collection::vec(0..2_u8, 0..8)), 0..60),
    ) {
        let (store, now) = (Store::new(40_000, HOUR), Instant::now());
        for (owner, key, items) in steps {
            store.put([owner; 16], &if items.is_empty() { deletion(key) } else { record(key, items) }, now).unwrap();
            let state = store.state.lock();
            prop_assert!(state.sizes.total() <= 40_000 && state.partitions.values().all(|it| it.bytes <= 20_000));
        }
        store.sweep(now + HOUR);
        prop_assert_eq!(store.state.lock().sizes.total(), 0);
    }
}
