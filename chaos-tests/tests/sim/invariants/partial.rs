use std::time::Duration;

use octelium_chaos_tests::invariants::partial::*;

const FAULTY: usize = 2;

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn success(seconds: u64) -> Attempt {
    Attempt { ended: at(seconds), error: None }
}

fn failure(seconds: u64) -> Attempt {
    Attempt { ended: at(seconds), error: Some("503".to_owned()) }
}

fn health(viewer: usize, text: &str) -> Health {
    Health { viewer, text: text.to_owned() }
}

fn exit(message: &str) -> Option<Exit> {
    Some(Exit { at: at(20), message: message.to_owned() })
}

fn event(subject: &str, text: &str) -> Event {
    let kind = "node.unhealthy".to_owned();
    Event { at: at(60), kind, subject: subject.to_owned(), text: text.to_owned(), ..Event::default() }
}

fn state(keys: &[&'static str], resources: &[&str]) -> State {
    State { keys: keys.iter().copied().collect(), resources: Some(resources.iter().map(ToString::to_string).collect()) }
}

/// The last of three nodes is cut off after ten seconds, and all goes right.
fn right() -> Run {
    let node = |id: &str| Node {
        id: Some(id.to_owned()),
        requests: vec![success(11), failure(30), success(31), success(99)],
        changes: vec![success(11), success(99)],
        health: vec![health(0, "ok")],
        state: Some(state(&["valid"], &["Group a"])),
        restart: Some(Ok(state(&["valid"], &["Group a"]))),
        ..Node::default()
    };
    let faulty = Node {
        expected: Expected { fate: Fate::Runs, mention: Mention::Required, file: None },
        requests: vec![failure(99)],
        health: vec![health(0, "unreachable")],
        state: None,
        ..node("id-2")
    };
    Run {
        began: at(10),
        length: WITHIN,
        nodes: vec![node("id-0"), node("id-1"), faulty],
        events: vec![event("id-2", "Node id-0 can't reach it")],
        revocations: vec![Revocation { key: "revoked", asked: at(15), acknowledged: Some(at(35)) }],
        acknowledged: ["Group a".to_owned()].into(),
        large_change: None,
    }
}

fn broken_by(change: impl FnOnce(&mut Run)) -> Vec<String> {
    let mut run = right();
    change(&mut run);
    run.broken()
}

#[track_caller]
fn assert_allowed(change: impl FnOnce(&mut Run)) {
    assert_eq!(broken_by(change), Vec::<String>::new());
}

#[track_caller]
fn assert_caught(sentence: &str, change: impl FnOnce(&mut Run)) {
    let broken = broken_by(change);
    assert!(broken.iter().any(|found| found.contains(sentence)), "{broken:?}");
}

#[test]
fn a_cluster_that_stays_down_is_seen() {
    assert_allowed(|_| ());
    assert_eq!(recovered::since(&right()), Ok(at(31)));
    assert_caught("90s, node 0 doesn't commit", |run| run.nodes[0].changes = vec![failure(99), success(101)]);
    assert_caught("node 1 doesn't commit: no answer", |run| run.nodes[1].changes.clear());
    assert_caught("no event names the cause, and node 0 doesn't serve keys", |run| {
        run.nodes[0].requests.push(failure(100));
        run.events.clear();
    });
}

#[test]
fn a_revocation_that_waits_too_long_is_seen() {
    let large = |seconds, answer| Some(LargeChange { on_wire: at(seconds), answer: Some(answer) });
    assert_allowed(|run| run.large_change = large(17, success(30)));
    assert_caught("a revocation waited 20s", |run| run.large_change = large(10, success(30)));
    assert_caught("the large change failed", |run| run.large_change = large(17, failure(30)));
    assert_caught("no key could be revoked", |run| run.revocations[0].acknowledged = None);
}

#[test]
fn a_faulty_node_that_is_not_named_is_seen() {
    assert_caught("node 2 is at fault, but no event", |run| run.events.clear());
    assert_caught("node 2 is at fault, but no event", |run| run.events[0].at = at(101));
    assert_caught("at node 1 says ok", |run| run.nodes[FAULTY].health.push(health(1, "ok")));

    let damaged = |text: &'static str| {
        move |run: &mut Run| {
            run.nodes[FAULTY].expected.file = Some("vote".to_owned());
            run.events = vec![event("id-2", text)];
        }
    };
    assert_allowed(damaged("`raft/vote` was missing"));
    assert_caught("none names its file `vote`", damaged("It reaches 1 of 3 voters"));
}

#[test]
fn a_healthy_node_that_is_named_is_seen() {
    assert_caught("node 0 is healthy, but an event", |run| run.events.push(event("id-0", "It can't reach id-2")));
    assert_caught("node 1 is healthy, but an event", |run| run.events.push(event("octelium.test", "id-1 is lost")));
    assert_caught("node 1 is healthy, but `get nodes`", |run| run.nodes[1].health.push(health(0, "unreachable")));
    assert_allowed(|run| run.nodes[1].health.push(health(FAULTY, "unreachable")));
}

#[test]
fn different_states_are_seen() {
    assert_allowed(|run| run.nodes[FAULTY].admissions.push(("revoked", at(50))));
    assert_caught("accepted a key 16s after", |run| run.nodes[FAULTY].admissions.push(("revoked", at(51))));
    assert_caught("under the fault, node 0 accepts the keys", |run| {
        run.nodes[FAULTY].state = Some(State { keys: ["valid", "old-side"].into(), resources: None });
    });
    assert_caught("after the restart, only one of the nodes 0 and 1 lists Group b", |run| {
        run.nodes[1].restart = Some(Ok(state(&["valid"], &["Group a", "Group b"])));
    });
}

#[test]
fn a_loss_on_which_all_nodes_agree_is_seen() {
    let restart_with = |state: State| {
        move |run: &mut Run| run.nodes.iter_mut().for_each(|node| node.restart = Some(Ok(state.clone())))
    };
    assert_caught("after the restart, node 0 lacks Group a", restart_with(state(&["valid"], &[])));
    assert_caught("accepts the revoked key", restart_with(state(&["valid", "revoked"], &["Group a"])));
}

#[test]
fn a_node_that_ends_or_does_not_start_is_seen() {
    assert_caught("node 0 exited after 10 s", |run| run.nodes[0].exit = exit("join again"));
    assert_caught("node 2 doesn't serve after the restart", |run| run.nodes[FAULTY].restart = Some(Err(String::new())));
    assert_caught("exited without naming `snapshot`", |run| {
        let file = Some("snapshot".to_owned());
        run.nodes[FAULTY].expected = Expected { fate: Fate::ServesOrExits, mention: Mention::Allowed, file };
        run.nodes[FAULTY].exit = exit("join again");
    });
}

#[test]
fn a_node_that_goes_on_with_another_history_is_seen() {
    let forked = |exit: Option<Exit>, restart: Result<State, String>| {
        move |run: &mut Run| {
            let node = &mut run.nodes[FAULTY];
            node.expected.fate = Fate::Exits;
            node.exit = exit;
            node.restart = Some(restart);
        }
    };
    assert_allowed(forked(exit("join again"), Err(String::new())));
    assert_caught("keeps running", forked(None, Err(String::new())));
    assert_caught("without saying how to rejoin", forked(exit("assertion failed"), Err(String::new())));
    assert_caught("serves again", forked(exit("join again"), Ok(state(&["valid"], &["Group a"]))));
}

#[test]
fn any_event_or_failed_check_without_a_fault_is_seen() {
    let mut run = Run { nodes: right().nodes[..FAULTY].to_vec(), ..Run::default() };
    assert!(quiet::broken(&run).is_empty());

    run.events.push(Event { kind: "capacity.low".to_owned(), ..Event::default() });
    assert_eq!(quiet::broken(&run).len(), 1);

    run.nodes[1].health.extend([health(0, "check failed"), health(0, "ok")]);
    assert_eq!(quiet::broken(&run).len(), 2);
}
