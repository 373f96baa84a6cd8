//! Each caller reaches only its own tasks and contexts, although the agent shows all.

use serde_json::{Value, json};

use super::{HOST, Setup, error, result};
use crate::support::{
    fixtures::a2a::{agent, call, message, service},
    http::{Connection, get, post},
    llm::Gateway,
    until,
};

const UNKNOWN: &str = "200 -32001 A2A_TASK_UNKNOWN";

async fn listed(setup: &Setup, token: &str, context: &Value) -> Value {
    let list = result(&setup.call(token, "ListTasks", json!({ "contextId": context })).await);
    list["tasks"].as_array().unwrap().iter().map(|task| task["id"].clone()).collect()
}

#[tokio::test]
async fn nobody_reaches_the_tasks_and_contexts_of_another() {
    let setup = Setup::start().await;
    let ann = &setup.ann;
    let bob = setup.cluster.api.caller("bob").await;
    let narrow = setup.cluster.api.task(ann, json!({ "services": [HOST] })).await.token;
    let task = setup.send(ann, json!({})).await;
    assert_eq!(setup.agent.only().header("authorization"), None);

    for (token, id) in
        [(&bob, &task["id"]), (&narrow, &task["id"]), (ann, &json!("raw.task0")), (ann, &task["contextId"])]
    {
        for method in ["GetTask", "CancelTask", "SubscribeToTask", "tasks/get", "tasks/cancel", "tasks/resubscribe"] {
            assert_eq!(error(&setup.call(token, method, json!({ "id": id })).await), UNKNOWN, "{method}");
        }
        for (method, more) in [
            ("SendMessage", json!({ "taskId": id })),
            ("SendStreamingMessage", json!({ "task_id": id })),
            ("message/send", json!({ "referenceTaskIds": [id] })),
            ("message/stream", json!({ "reference_task_ids": [id] })),
        ] {
            assert_eq!(error(&setup.call(token, method, message("hello", more)).await), UNKNOWN, "{method}");
        }
    }
    setup.cluster.api.apply(&[service("other", &setup.agent.url(), json!({}))]).await;
    let elsewhere = call("other", "GetTask", json!({ "id": task["id"] })).token(ann);
    assert_eq!(error(&setup.cluster.call(&elsewhere).await), UNKNOWN);
    assert!(setup.agent.seen().is_empty());

    let continued = setup.send(ann, json!({ "taskId": task["id"], "contextId": task["contextId"] })).await;
    assert_eq!(continued["history"][1]["taskId"], task["id"]);
    assert_eq!(listed(&setup, ann, &task["contextId"]).await, json!([task["id"]]));
    assert_eq!(listed(&setup, &bob, &task["contextId"]).await, json!([]));
    assert_eq!(listed(&setup, &bob, &json!("raw.context0")).await, json!([]));

    for token in [ann, &bob, &narrow] {
        let own = setup.send(token, json!({ "contextId": "mine" })).await;
        assert_eq!(own["contextId"], "mine");
        assert_eq!(listed(&setup, token, &own["contextId"]).await, json!([own["id"]]));
    }

    // She sees what her narrow task has made, by the same IDs. Referring to it gives that task nothing of hers.
    let made = setup.send(&narrow, json!({})).await;
    assert_eq!(result(&setup.call(ann, "GetTask", json!({ "id": made["id"] })).await), made);
    let referring = setup.send(ann, json!({ "referenceTaskIds": [made["id"]] })).await;
    assert_eq!(error(&setup.call(&narrow, "GetTask", json!({ "id": referring["id"] })).await), UNKNOWN);
    let revealing = message("hello", json!({ "taskId": made["id"], "referenceTaskIds": [task["id"]] }));
    assert_eq!(error(&setup.call(ann, "SendMessage", revealing).await), UNKNOWN);
}

#[tokio::test]
async fn what_would_bypass_ownership_is_not_sent() {
    let setup = Setup::start().await;
    let push = json!({ "message": {}, "configuration": { "taskPushNotificationConfig": {} } });
    for (method, params, expected) in [
        ("ListTasks", json!({ "contextId": "" }), "200 -32004 A2A_UNSUPPORTED"),
        ("CreateTaskPushNotificationConfig", json!({}), "200 -32003 A2A_UNSUPPORTED"),
        ("SendMessage", push, "200 -32003 A2A_UNSUPPORTED"),
        ("ListTasks", json!({ "contextId": "a", "context_id": "b" }), "200 -32600 A2A_INVALID"),
        ("tasks/list", json!({}), "200 -32601 A2A_INVALID"),
    ] {
        let answer = setup.call(&setup.ann, method, params).await;
        assert_eq!(error(&answer), expected);
        assert_eq!(answer.json()["id"], 1);
    }

    let typed = |target, body| post(HOST, target, body).header("Content-Type", "application/json");
    for (request, expected) in [
        (get(HOST, "/tasks"), (404, "NOT_FOUND")),
        (typed("/message:send", "{}"), (404, "NOT_FOUND")),
        (get(HOST, "/"), (405, "METHOD_NOT_ALLOWED")),
        (post(HOST, "/", "{}"), (415, "MEDIA_TYPE_UNSUPPORTED")),
        (typed("/", "[]"), (200, "A2A_INVALID")),
        (typed("/", ""), (200, "A2A_INVALID")),
    ] {
        assert_eq!(setup.cluster.call(&request.token(&setup.ann)).await.short(), expected);
    }
    assert!(setup.agent.seen().is_empty());

    let request = post(HOST, "/", call(HOST, "SendMessage", message("hello", json!({}))).body);
    let request = request.header("Content-Type", "application/json; charset=utf-7").header("Accept-Encoding", "gzip");
    result(&setup.cluster.call(&request.token(&setup.ann)).await);
    let seen = setup.agent.only();
    assert_eq!(seen.header("content-type"), Some("application/json"));
    assert_eq!(seen.header("accept-encoding"), Some("identity"));
}

#[tokio::test]
async fn ids_open_at_every_node_and_after_a_kill() {
    let mut gateway = Gateway::three().await;
    let agent = agent().await;
    gateway.apply(&[service(HOST, &agent.url(), json!({}))]).await;
    let send = call(HOST, "SendMessage", message("hello", json!({ "contextId": "mine" }))).token(&gateway.ann);
    let task = result(&Connection::plain(gateway.nodes[2].http).await.call(&send).await)["task"].take();

    gateway.nodes[2].process.take().unwrap().kill().await;
    gateway.nodes[2].restart().await;
    let read = call(HOST, "GetTask", json!({ "id": task["id"] })).token(&gateway.ann);
    for node in &gateway.nodes {
        let served = async || Some(Connection::plain(node.http).await.call(&read).await).filter(|it| it.status == 200);
        assert_eq!(result(&until("the node to serve", served).await), task);
    }
}
