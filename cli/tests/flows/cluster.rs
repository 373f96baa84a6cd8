use octelium_api::control::{Node, SelfCheck, node::Role, self_check};
use serde_json::Value;

use crate::{log_in, server::Server};

fn server() -> Server {
    let server = Server::start();
    log_in(&server);
    let node = |id: &str, role: Role| Node {
        id: id.to_owned(),
        address: "10.0.0.1:7443".to_owned(),
        role: role.into(),
        log_index: 42,
        is_reachable: true,
        version: "0.1.0".to_owned(),
        applied_index: 41,
        up_seconds: 90,
        self_check: Some(SelfCheck { result: self_check::Result::Passed.into(), ..SelfCheck::default() }),
        clock_skew_milliseconds: Some(if role == Role::Leader { 8_639_999_990 } else { -400 }),
        ..Node::default()
    };
    server.put_node(node("00000000000000a1", Role::Leader));
    let address = "node-b.example:7443".to_owned();
    server.put_node(Node { is_heard: Some(true), is_ready: true, address, ..node("00000000000000b2", Role::Voter) });
    let gone = Node {
        is_reachable: false,
        silent_milliseconds: Some(65_000),
        lag: 7,
        is_heard: Some(false),
        address: "10.0.0.3:7443".to_owned(),
        ..node("00000000000000b3", Role::Learner)
    };
    server.put_node(gone);
    server.put_node(Node { address: "10.0.0.4:7443".to_owned(), ..node("c0ffee0000000000", Role::Learner) });
    server
}

#[test]
fn the_nodes_are_shown_to_people_and_programs() {
    let server = server();
    let text = server.run(&["cluster", "status"]).out;
    for part in [
        "NODE",
        "00000000000000a1",
        "leader",
        "ok",
        "silent for 65s",
        "learner",
        "90s",
        "GOSSIP",
        "ready",
        "silent ",
        "SKEW",
        "+100d",
        " 0s",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let json: Value = serde_json::from_str(&server.run(&["cluster", "status", "-o", "json"]).out).unwrap();
    assert_eq!((&json["nodes"][0]["role"], &json["nodes"][2]["lag"]), (&"LEADER".into(), &7.into()));
    assert_eq!(json["nodes"][2]["isReachable"], false);

    assert!(!text.contains("ZONE"), "{text}");
    server.put_node(Node { id: "d4".to_owned(), zone: "eu-1a".to_owned(), ..Node::default() });
    let text = server.run(&["get", "nodes"]).out;
    assert!(text.contains("ZONE") && text.contains("eu-1a"), "{text}");

    let problems = vec!["2 nodes can't reach it".to_owned()];
    let failed = SelfCheck {
        result: self_check::Result::Failed.into(),
        problems,
        remedy: "Look.".to_owned(),
        ..SelfCheck::default()
    };
    server.put_node(Node { id: "e5".to_owned(), is_reachable: true, self_check: Some(failed), ..Node::default() });
    let text = server.run(&["get", "nodes"]).out;
    assert!(text.contains(" failed ") && text.contains("\nNode e5: 2 nodes can't reach it\n  Look.\n"), "{text}");
}

#[test]
fn nodes_are_drained_and_removed_by_any_of_their_names() {
    let server = server();
    for name in ["00000000000000a", "00000000000000A1", "10.0.0.1:7443", "10.0.0.1"] {
        let run = server.run(&["cluster", "drain", name]);
        assert!(run.out.starts_with("Node 00000000000000a1 drained: others lead"), "{}{}", run.out, run.err);
    }
    assert!(server.run(&["cluster", "status"]).out.contains("drained"));
    assert_eq!(server.run(&["cluster", "undrain", "00000000000000a1"]).out, "Node 00000000000000a1 undrained\n");
    let run = server.run(&["cluster", "remove", "node-b.example:7443"]);
    assert!(run.out.starts_with("Node 00000000000000b2 removed"), "{}", run.err);
    for id in ["00000000000000b3", "c0ffee0000000000"] {
        assert!(server.run(&["cluster", "remove", id]).out.starts_with(&format!("Node {id} removed")));
    }
    let run = server.run(&["cluster", "remove", "00000000000000a1"]);
    assert!(run.code != 0 && run.err.contains("it is the last one: stop it instead"), "{}", run.err);
}

#[test]
fn a_shortened_id_removes_nothing_unasked() {
    let server = server();
    for (name, expected) in [
        ("00000000000000b", "can be any of 2 nodes: 00000000000000b2 (node-b.example:7443, ok), 00000000000000b3"),
        ("x", "there is no node `x`; the nodes are 00000000000000a1"),
        ("", "there is no node ``"),
        ("c0f", "an id needs at least 4 characters; it matches c0ffee0000000000 (10.0.0.4:7443, ok)"),
        ("c0ff", "is the node c0ffee0000000000 (10.0.0.4:7443, ok), and there is no terminal"),
    ] {
        let run = server.run(&["cluster", "remove", name]);
        assert_eq!((run.code, run.err.contains(expected)), (2, true), "{}", run.err);
    }
    let run = server.run(&["cluster", "remove", "c0ff", "--yes"]);
    assert!(run.out.starts_with("Node c0ffee0000000000 removed"), "{}", run.err);
}

#[test]
fn a_rotation_whose_node_dies_says_how_to_go_on() {
    let server = server();
    for (calls, code, expected) in [
        (0, 7, "answered; run the command again"),
        (1, 7, "no rotation was started"),
        (2, 7, "the rotation may have started: `octeliumctl rotate cluster --status`"),
        (3, 0, "waiting for the node; the rotation goes on"),
    ] {
        server.die_after(calls);
        let run = server.run(&["cluster", "rotate", "gossip"]);
        let parts = ["the connection to the server broke before it answered", expected, "the --address of another"];
        assert!(run.code == code && parts.iter().all(|part| run.err.contains(part)), "{calls}: {run:?}");
    }
}
