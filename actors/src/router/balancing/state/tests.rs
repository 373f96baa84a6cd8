use super::*;

const START: u64 = 1_000_000;
const BAD: Fault = Fault::Status(503);

fn caller(id: u64, key: u64) -> Caller {
    Caller { id, key, is_sticky: true, sender: Sender::default() }
}

fn rotation(state: &State, id: u64, now: u64) -> Rotation {
    state.standing(caller(id, 0), now).rotation
}

fn fail(state: &mut State, fault: Fault, callers: &[u64], now: u64) {
    for caller in callers {
        let begun = state.begin(*caller, now);
        state.failed(fault, begun, now);
    }
}

fn share(state: &State, now: u64) -> usize {
    (0..100).filter(|key| state.standing(caller(9, *key), now).rotation == Rotation::In).count()
}

#[test]
fn one_callers_failures_are_its_own_until_another_fails() {
    let (mut state, mut now) = (State::default(), START);
    fail(&mut state, BAD, &[1; 4], now);
    assert_eq!(rotation(&state, 1, now), Rotation::In);
    for _ in 0..4 {
        now += EJECTION_MAX_MS;
        fail(&mut state, BAD, &[1], now);
        assert_eq!((rotation(&state, 1, now), rotation(&state, 2, now)), (Rotation::Ejected, Rotation::In));
    }
    let mut cleared = state.clone();
    cleared.answered(now, now);
    assert_eq!((cleared.condition(now), share(&cleared, now)), (Condition::Ready, 100));

    fail(&mut state, BAD, &[2], now);
    assert_eq!((state.condition(now), rotation(&state, 3, now)), (Condition::Ejected(BAD), Rotation::Ejected));
    assert_eq!(rotation(&state, 3, now + EJECTION_FIRST_MS), Rotation::In, "the long time was the first caller's");
}

#[test]
fn ejections_grow_and_one_request_tries() {
    for (fault, times) in [(Fault::Unreachable, &[1, 2, 4, 8, 16, 30, 30][..]), (BAD, &[5, 10, 20, 30, 30])] {
        let (mut state, mut now) = (State::default(), START);
        fail(&mut state, fault, &[1, 2, 1, 2, 1, 2, 1, 2], now);
        for (caller, seconds) in (3..).zip(times) {
            now += seconds * 1000;
            assert!(rotation(&state, caller, now - 1) >= Rotation::Ejected, "{fault} {seconds}");
            assert_eq!(rotation(&state, caller, now), Rotation::In, "{fault} {seconds}");
            let trial = state.begin(caller, now);
            assert!(rotation(&state, 99, now) >= Rotation::Ejected);
            state.failed(fault, trial, now);
        }
    }
}

#[test]
fn the_caller_that_failed_last_leaves_the_trial_to_others() {
    let mut state = State::default();
    fail(&mut state, BAD, &[2, 1, 1, 1, 1], START);
    let end = START + EJECTION_FIRST_MS;
    assert_eq!((rotation(&state, 1, end), rotation(&state, 2, end)), (Rotation::Ejected, Rotation::In));
    assert_eq!(rotation(&state, 1, end + OTHERS_FIRST_MS), Rotation::In);

    let mut state = State::default();
    fail(&mut state, Fault::Unreachable, &[2], START);
    fail(&mut state, BAD, &[1], START + 1000);
    assert_eq!(rotation(&state, 2, START + 1000), Rotation::In, "it can be reached again");
}

#[test]
fn a_caller_that_abandons_its_trial_leaves_the_next_to_others() {
    let mut state = State::default();
    fail(&mut state, Fault::Unreachable, &[2], START);
    assert!(state.begin(1, START + UNREACHABLE_FIRST_MS).is_trial);
    let next = START + 2 * UNREACHABLE_FIRST_MS;
    assert_eq!((rotation(&state, 1, next), rotation(&state, 2, next)), (Rotation::Unreachable, Rotation::In));
}

#[test]
fn an_endpoint_returns_gradually_and_a_relapse_takes_longer() {
    let mut state = State::default();
    fail(&mut state, BAD, &[1, 2, 3, 4, 5], START);
    state.answered(START - 1, START + 1);
    assert_eq!(state.condition(START + 1), Condition::Ejected(BAD), "that request was under way");
    let back = START + EJECTION_FIRST_MS;
    state.answered(back, back);
    assert_eq!([0, 5000, 10_000].map(|later| share(&state, back + later)), [10, 55, 100]);
    for (later, expected) in [(1000, Rotation::Ejected), (RELAPSE_MS, Rotation::In)] {
        let mut state = state.clone();
        fail(&mut state, BAD, &[1, 2, 3, 4, 5], back + later);
        assert_eq!(rotation(&state, 9, back + later + EJECTION_FIRST_MS), expected);
    }
}

#[test]
fn a_check_ends_only_the_ejection_of_what_was_unreachable() {
    for (fault, expected) in [(Fault::Unreachable, Condition::Recovering), (BAD, Condition::Ejected(BAD))] {
        let mut state = State::default();
        fail(&mut state, fault, &[1, 2, 3, 4, 5], START);
        state.checked(Err(Fault::Silent), START);
        assert_eq!(state.condition(START), Condition::Unhealthy(Fault::Silent));
        state.checked(Ok(()), START + 1);
        assert_eq!(state.condition(START + 1), expected);
    }
}

#[test]
fn a_third_of_the_endpoints_stay() {
    for (well, ejected, expected) in [(1, 1, 1), (1, 4, 1), (1, 8, 3), (4, 5, 4), (0, 9, 0)] {
        let out = Standing { rotation: Rotation::Ejected, ..Standing::default() };
        let mut all = [vec![Standing::default(); well], vec![out; ejected]].concat();
        Standing::limit_ejections(&mut all);
        assert_eq!(all.iter().filter(|one| one.rotation == Rotation::In).count(), expected);
    }
}
