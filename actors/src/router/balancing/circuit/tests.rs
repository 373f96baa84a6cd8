use super::*;

const START: u64 = 1_000_000;
const OPEN_MS: u64 = Breaker::FOR_STANDBYS.open_ms;
const BAD: Option<Fault> = Some(Fault::Status(500));

fn circuit(trials: u32) -> Circuit {
    Circuit::new(Breaker { trials, refuses: true, ..Breaker::FOR_STANDBYS })
}

fn user(id: u64) -> Sender {
    Sender { party: Some(id), id }
}

fn member(id: u64) -> Sender {
    Sender { party: Some(1000), id }
}

fn address(id: u64) -> Sender {
    Sender { party: None, id }
}

fn begin(circuit: &mut Circuit, sender: Sender, now: u64) -> Option<Pass> {
    let pass = (circuit.wait_ms(sender, now) == 0).then_some(Pass { sender, is_trial: circuit.is_tripped(sender) })?;
    if pass.is_trial {
        circuit.begin_trial(sender, now);
    }
    Some(pass)
}

/// Returns how many of the requests were let through.
fn send(circuit: &mut Circuit, senders: impl IntoIterator<Item = Sender>, fault: Option<Fault>, now: u64) -> usize {
    let mut sent = 0;
    for sender in senders {
        let Some(pass) = begin(circuit, sender, now) else { continue };
        sent += 1;
        match fault {
            Some(fault) => circuit.failed(fault, pass, now),
            None => circuit.answered(pass, now),
        }
    }
    sent
}

#[test]
fn failures_count_for_those_who_cannot_be_their_victims() {
    let with_stray = [vec![user(1); 60], vec![user(2)]].concat();
    let with_addresses: Vec<_> = [user(1); 60].into_iter().chain((10..70).map(address)).collect();
    // Whether it is open for the first User, the second, a member of the team, and an anonymous caller.
    for (senders, fault, sent, expected) in [
        (vec![user(1); 60], BAD, 5, [true, false, false, false]),
        (with_stray, BAD, 6, [true, false, false, false]),
        (with_addresses, BAD, 7, [true, false, false, true]),
        (vec![member(10); 60], BAD, 5, [false; 4]),
        ((10..70).map(member).collect(), BAD, 5, [false, false, true, false]),
        (vec![address(10); 60], BAD, 5, [false; 4]),
        ((10..70).map(address).collect(), BAD, 5, [false, false, false, true]),
        ([user(3), user(4)].repeat(30), BAD, 5, [true; 4]),
        (vec![address(10); 60], Some(Fault::Unreachable), 5, [true; 4]),
    ] {
        let mut circuit = circuit(3);
        assert_eq!(send(&mut circuit, senders.clone(), fault, START), sent, "{senders:?}");
        let waits = [user(1), user(2), member(5), address(6)].map(|sender| circuit.wait_ms(sender, START));
        assert_eq!(waits, expected.map(|is_open| u64::from(is_open) * OPEN_MS), "{senders:?}");
    }
}

#[test]
fn a_callers_own_circuit_outlasts_the_responses_of_others() {
    let mut circuit = circuit(3);
    for round in 0..10 {
        assert_eq!(send(&mut circuit, [user(1)], BAD, START), usize::from(round < 5));
        assert_eq!(send(&mut circuit, [user(2)], None, START), 1);
    }
    assert_eq!(send(&mut circuit, [user(1); 9], BAD, START + OPEN_MS), 1);
    assert_eq!(send(&mut circuit, [user(1); 3], None, START + 2 * OPEN_MS), 3);
    assert!(circuit.suspects.is_empty() && !circuit.awaits_answer(user(1)));
}

#[test]
fn only_the_trials_pass_while_the_upstream_fails_or_hangs() {
    let mut circuit = circuit(3);
    send(&mut circuit, (1..9).map(user), BAD, START);
    assert_eq!(send(&mut circuit, (1..9).map(user), None, START + OPEN_MS - 1), 0);
    assert_eq!(send(&mut circuit, (1..9).map(user), BAD, START + OPEN_MS), 3);

    let later = START + 2 * OPEN_MS;
    assert_eq!((1..9).filter_map(|id| begin(&mut circuit, user(id), later)).count(), 3);
    assert_eq!((circuit.wait_ms(user(9), later), circuit.condition(later)), (1, Some(Condition::HalfOpen)));
    circuit.abandon_trial(user(1), later);
    assert_eq!((4..9).filter_map(|id| begin(&mut circuit, user(id), later)).count(), 1);

    assert_eq!(send(&mut circuit, (1..9).map(user), None, later + OPEN_MS), 8);
    assert_eq!(circuit.condition(later + OPEN_MS), None);
}

#[test]
fn nobody_keeps_it_open_by_taking_or_failing_trials() {
    let attackers: [Vec<Sender>; 3] =
        [vec![user(9); 9], (10..19).map(member).collect(), (10..19).map(address).collect()];
    for trials in [1, 3] {
        for (senders, hangs) in attackers.iter().flat_map(|senders| [(senders, false), (senders, true)]) {
            let mut circuit = circuit(trials);
            send(&mut circuit, (1..9).map(user), BAD, START);
            let now = START + OPEN_MS;
            for _ in 0..trials {
                for sender in senders {
                    if let Some(pass) = begin(&mut circuit, *sender, now).filter(|_| !hangs) {
                        circuit.failed(Fault::Broken, pass, now);
                    }
                }
                assert_eq!(send(&mut circuit, [user(1)], None, now), 1, "{trials} {senders:?}");
            }
            assert!(!circuit.is_shared(), "{trials} {senders:?}");
        }
    }
}

#[test]
fn few_callers_are_remembered() {
    let mut circuit = circuit(3);
    for id in 0..1000 {
        send(&mut circuit, [address(id); 5], BAD, START);
        send(&mut circuit, [user(1)], None, START);
    }
    assert_eq!(circuit.suspects.len(), PRIVATE_MAX);
}
