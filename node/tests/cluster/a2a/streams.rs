//! Streams, large messages, and agents that fail.

use octelium_api::{control::SetLockRequest, meta::ObjectReference};
use serde_json::{Value, json};

use super::{HOST, Setup, error, responses, result};
use crate::support::{
    fixtures::a2a::{call, events, message},
    upstream::{Reply, Seen, Upstream, answer},
};

const TASK: &str = r#"{"jsonrpc":"2.0","id":1,"result":{"task":{"id":"raw.task"}}}"#;

#[tokio::test]
async fn events_are_sealed_and_recorded_and_end_when_their_caller_is_locked() {
    let setup = Setup::start().await;
    let Setup { cluster, ann, .. } = &setup;
    let file = "A".repeat(300 << 10);
    let streamed = setup.call(ann, "SendStreamingMessage", message(&file, json!({}))).await;
    let task = result(&streamed)["task"].take();
    assert!(task["history"][0]["parts"][0]["text"] == file.as_str());
    assert_eq!(responses(&streamed).pop().unwrap()["result"]["statusUpdate"]["taskId"], task["id"]);
    assert!(result(&setup.call(ann, "GetTask", json!({ "id": task["id"] })).await) == task);

    let expected = json!({
        "method": "SendStreamingMessage",
        "protocolVersion": "1.0",
        "taskID": task["id"],
        "contextID": task["contextId"],
        "state": "TASK_STATE_COMPLETED",
    });
    cluster.record("the stream", |record| record["entry"]["info"]["http"]["a2a"] == expected).await;

    let open = setup.send(ann, json!({})).await;
    let mut connection = cluster.connect().await;
    connection.send(call(HOST, "SubscribeToTask", json!({ "id": open["id"] })).token(ann).bytes()).await;
    while !connection.received().contains("TASK_STATE_WORKING") {
        assert!(connection.more().await > 0);
    }
    let user = ObjectReference { name: "ann".to_owned(), ..Default::default() };
    let lock = SetLockRequest { kind: "User".to_owned(), r#ref: Some(user), is_locked: true };
    cluster.api.control().set_lock(lock).await.unwrap();
    assert_eq!(error(&connection.answer().await), "200 -32000 ACCESS_WITHDRAWN");
}

#[tokio::test]
async fn a_stream_without_a_type_gets_one_and_is_sealed() {
    let untyped = |_: &Seen| answer("200 OK", &[], format!("data: {TASK}\n\n"));
    let setup = Setup::before(Upstream::start(untyped).await).await;
    let streamed = setup.call(&setup.ann, "SendStreamingMessage", message("hi", json!({}))).await;
    assert_eq!(streamed.header("content-type"), Some("text/event-stream"));
    assert!(result(&streamed)["task"]["id"].as_str().is_some_and(|id| !id.contains("raw.")));
}

/// Fails in the way that the message's text names.
fn failing(seen: &Seen) -> Reply {
    let request: Value = serde_json::from_slice(&seen.body).unwrap();
    let after_task = |rest: &str| Reply::Last(events(&format!("data: {TASK}\n\n{rest}")));
    let declaring =
        |length: usize| Reply::Last(format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{TASK}").into());
    match request["params"]["message"]["parts"][0]["text"].as_str().unwrap() {
        "half an event" => after_task(&format!("data: {TASK}")),
        "bad event" => after_task("data: raw.task\n\n"),
        "huge event" => after_task(&format!("data: {}", "A".repeat(17 << 20))),
        "compressed" => answer("200 OK", &[("Content-Type", "text/event-stream"), ("Content-Encoding", "gzip")], TASK),
        "cut" => declaring(1000),
        "huge" => declaring(17 << 20),
        "page" => answer("200 OK", &[("Content-Type", "text/html")], "<p>raw.task"),
        "redirect" => answer("307 Temporary Redirect", &[("Location", "/rpc")], ""),
        "no such path" => answer("404 Not Found", &[], r#"{"detail":"Not Found"}"#),
        "own error" => answer("404 Not Found", &[], r#"{"id":1,"error":{"code":-32001}}"#),
        _ => answer("503 Service Unavailable", &[], r#"{"detail":"busy"}"#),
    }
}

#[tokio::test]
async fn a_stream_that_breaks_off_ends_with_an_error_event() {
    let setup = Setup::before(Upstream::start(failing).await).await;
    for (text, expected) in [
        ("half an event", "200 -32603 UPSTREAM_CLOSED"),
        ("bad event", "200 -32006 UPSTREAM_MALFORMED"),
        ("huge event", "200 -32006 UPSTREAM_MALFORMED"),
        // These fail before the stream begins.
        ("compressed", "502 -32006 UPSTREAM_MALFORMED"),
        ("cut", "502 -32603 UPSTREAM_CLOSED"),
        ("huge", "502 -32006 UPSTREAM_MALFORMED"),
        ("page", "502 -32006 UPSTREAM_MALFORMED"),
        ("redirect", "502 -32603 UPSTREAM_FAILED"),
        ("no such path", "502 -32603 UPSTREAM_FAILED"),
        ("own error", "404 -32001 -"),
        ("busy", "503 null -"),
    ] {
        let answer = setup.call(&setup.ann, "SendStreamingMessage", message(text, json!({}))).await;
        assert_eq!(error(&answer), expected, "{text}");
        assert_eq!(responses(&answer).len(), if answer.status == 200 { 2 } else { 1 }, "{text}");
        assert!(!answer.text().contains("raw."), "{text}");
    }
}
