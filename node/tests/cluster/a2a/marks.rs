//! Marks follow tasks and contexts from one of a User's callers to the next.

use serde_json::{Value, json};

use super::{HOST, Setup, error, result};
use crate::support::{
    fixtures::a2a::{call, message},
    http::get,
    manifest::service,
    upstream::Upstream,
};

const ASKS: &str = "APPROVAL_REQUIRED";

/// Reading `hr` marks a caller, and `mail` holds a marked one back. So does the agent, for `CancelTask`.
struct Site {
    setup: Setup,
    _upstream: Upstream,
}

impl Site {
    async fn start() -> Self {
        let setup = Setup::start().await;
        let upstream = Upstream::ok().await;
        let asking = json!({ "marked": ["private"], "approval": {} });
        let hr = service("hr", &upstream.url(), json!({ "require": [{ "mark": "private" }] }));
        let mail = service("mail", &upstream.url(), json!({ "require": [asking] }));
        setup.cluster.api.apply(&[hr, mail]).await;

        let when = "ctx.request.a2a.method == 'CancelTask'";
        setup.serve(json!({ "require": [{ "when": when, "marked": ["private"], "approval": {} }] })).await;
        Self { setup, _upstream: upstream }
    }

    /// The token of another caller of the same User, without marks.
    async fn new_caller(&self) -> String {
        self.setup.cluster.api.task(&self.setup.ann, json!({})).await.token
    }

    async fn mark(&self, token: &str) {
        assert_eq!(self.setup.cluster.call(&get("hr", "/").token(token)).await.status, 200);
    }

    async fn is_marked(&self, token: &str) -> bool {
        self.setup.cluster.call(&get("mail", "/").token(token)).await.code() == ASKS
    }

    /// Whether this call leaves a new caller marked.
    async fn marks(&self, method: &str, params: Value) -> bool {
        let token = self.new_caller().await;
        result(&self.setup.call(&token, method, params).await);
        self.is_marked(&token).await
    }
}

#[tokio::test]
async fn whoever_reads_or_continues_a_task_gets_the_marks_of_those_who_added_to_it() {
    let site = Site::start().await;
    let setup = &site.setup;
    let writer = site.new_caller().await;
    let only_read = setup.send(&writer, json!({})).await;
    let continued = setup.send(&writer, json!({})).await;

    site.mark(&writer).await;
    result(&setup.call(&writer, "GetTask", json!({ "id": only_read["id"] })).await);
    setup.send(&writer, json!({ "taskId": continued["id"] })).await;
    let whole = setup.send(&writer, json!({})).await;
    let named = setup.send(&writer, json!({ "contextId": "mine" })).await;
    let stream = setup.call(&writer, "SendStreamingMessage", message("hello", json!({}))).await;
    let streamed = result(&stream)["task"].take();

    for (task, expected) in [(&only_read, false), (&continued, true), (&whole, true), (&named, true), (&streamed, true)]
    {
        assert_eq!(site.marks("GetTask", json!({ "id": task["id"] })).await, expected, "{task}");
        let next = message("hello", json!({ "contextId": task["contextId"] }));
        assert_eq!(site.marks("SendMessage", next).await, expected, "{task}");
    }
    assert!(site.marks("ListTasks", json!({ "contextId": "mine" })).await);
    assert!(site.marks("SendMessage", message("hello", json!({ "referenceTaskIds": [whole["id"]] }))).await);
    assert!(!site.marks("SendMessage", message("hello", json!({}))).await);

    // Rules see the marks for the very request that inherits them.
    let cancelled = setup.call(&site.new_caller().await, "CancelTask", json!({ "id": whole["id"] })).await;
    assert_eq!(error(&cancelled), format!("200 -32000 {ASKS}"));
}

#[tokio::test]
async fn a_response_or_event_carries_the_marks_of_its_tasks_context() {
    let site = Site::start().await;
    let setup = &site.setup;
    let writer = site.new_caller().await;
    let earlier = setup.send(&writer, json!({})).await;
    site.mark(&writer).await;
    setup.send(&writer, json!({ "contextId": earlier["contextId"] })).await;
    assert!(site.marks("GetTask", json!({ "id": earlier["id"] })).await);

    let reader = site.new_caller().await;
    let mut connection = setup.cluster.connect().await;
    connection.send(call(HOST, "SubscribeToTask", json!({ "id": earlier["id"] })).token(&reader).bytes()).await;
    while !connection.received().contains("TASK_STATE_WORKING") {
        assert!(connection.more().await > 0);
    }
    assert!(site.is_marked(&reader).await);
}

#[tokio::test]
async fn a_list_carries_the_marks_of_its_tasks() {
    let site = Site::start().await;
    let setup = &site.setup;
    let writer = site.new_caller().await;
    let task = setup.send(&writer, json!({})).await;
    let context = json!({ "contextId": task["contextId"] });
    assert!(!site.marks("ListTasks", context.clone()).await);

    // The agent responds to this method with an error, which names no context, so only the task is marked.
    site.mark(&writer).await;
    setup.call(&writer, "message/stream", message("hello", json!({ "taskId": task["id"] }))).await;
    assert!(!site.marks("SendMessage", message("hello", context.clone())).await);
    assert!(site.marks("ListTasks", context).await);
}
