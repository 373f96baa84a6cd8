use super::*;
use crate::{
    Accounting, Command, State,
    state::{apply, usage::UsageBatch},
};

fn row(day: u32, user: &str, model: &str) -> Row {
    let (user, model) = (user.to_owned(), model.to_owned());
    let labels = Labels { day, groups: vec![format!("of-{user}")], user, model, ..Labels::default() };
    Row { labels, sums: Sums { requests: 1, micro_dollars: 7, ..Sums::default() } }
}

/// Applies a batch twice through its stored form, and goes on from a snapshot.
fn send(state: &mut State, rows: impl IntoIterator<Item = Row>) {
    let sequence = state.index() + 1;
    let batch = UsageBatch { sender: 1, sequence, rows: rows.into_iter().collect() };
    let command = Command::decode(&Command::of_accounting(Accounting::Usage(batch)).encode()).unwrap();
    apply(state, sequence, &command);
    let once = state.hash();
    apply(state, sequence, &command);
    let restored = State::of_records(sequence, state.records());
    assert_eq!(restored.hash(), once);
    *state = restored;
}

fn dollars(state: &State) -> u64 {
    state.usage().legacy.since(0).map(|(_, sums)| sums.micro_dollars).sum()
}

#[test]
fn a_user_who_invents_models_takes_few_rows() {
    let mut state = State::default();
    send(&mut state, (0..500).map(|model| row(9, "eve", &model.to_string())).chain([row(9, "fay", "fast")]));
    assert_eq!((state.usage().legacy.rows.len(), dollars(&state)), (ROWS_OF_A_USER_MAX + 2, 501 * 7));
    assert!(state.usage().legacy.rows.contains_key(&row(9, "fay", "fast").labels));
}

#[test]
fn a_full_table_gives_up_the_oldest_names_and_no_money() {
    let mut state = State::default();
    for day in 0..40 {
        send(&mut state, (0..30).map(|user| row(day, &user.to_string(), "fast")));
        assert!(state.usage().legacy.rows.len() <= ROWS_MAX);
        assert_eq!(dollars(&state), u64::from(day + 1) * 30 * 7);
        assert!(state.usage().detailed_since() <= day);
    }
    send(&mut state, (0..500).map(|user| row(40, &user.to_string(), "fast")));
    assert!(state.usage().legacy.rows.len() <= ROWS_MAX);
    assert_eq!(dollars(&state), 1_700 * 7);
}

#[test]
fn old_days_expire_but_not_by_one_wrong_clock() {
    let mut state = State::default();
    send(&mut state, [1, 2, 3, 9_000].map(|day| row(day, "ann", "fast")));
    assert_eq!(dollars(&state), 4 * 7);
    send(&mut state, [396, 397].map(|day| row(day, "ann", "fast")));
    assert_eq!(state.usage().legacy.since(0).next().map(|(labels, _)| labels.day), Some(3));
}
