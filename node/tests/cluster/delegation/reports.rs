//! What records and pages tell of a task, and to whom. A call of `gpt-ok` costs a dollar.

use octelium_api::control::{
    AccessLogFilter, GetTaskRequest, ListTasksRequest, ReadAccessLogRequest, TaskReport, access_log_filter::View,
};
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::{
    fixtures::{
        console::support::{open, visit},
        teams::Teams,
    },
    support::{
        api::Api,
        http::get,
        llm::{Gateway, ask::chat},
        manifest::{inline, rule},
        mcp::{self, MODERN, server::Server},
        until,
    },
};

fn models() -> Value {
    json!({ "models": [{ "name": "gpt-ok", "targets": [{ "config": "oai", "price": { "request": 1 } }] }] })
}

/// Asks again only while the answer says that a node's records may be missing.
async fn complete<T: std::fmt::Debug>(ask: impl AsyncFn() -> T) -> T {
    let is_complete = |answer: &T| {
        let text = format!("{answer:?}");
        ["is busy", "still indexing", "t answer", "Unavailable"].iter().all(|fault| !text.contains(fault))
    };
    until("a complete answer", async || Some(ask().await).filter(is_complete)).await
}

async fn page(api: &Api, task: &str, steps: u32, cursor: &str) -> Result<TaskReport, Status> {
    let request = GetTaskRequest { task: task.to_owned(), steps, cursor: cursor.to_owned() };
    Ok(complete(async || api.control().get_task(request.clone()).await).await?.into_inner())
}

async fn report(api: &Api, task: &str) -> TaskReport {
    page(api, task, 100, "").await.unwrap()
}

async fn is_hidden(api: &Api, task: &str) -> bool {
    page(api, task, 100, "").await.is_err_and(|status| status.code() == Code::NotFound)
}

async fn ended(api: &Api, all: bool) -> Vec<String> {
    let request = ListTasksRequest { all, ended: true, ..Default::default() };
    let list = complete(async || api.control().list_tasks(request.clone()).await).await.unwrap().into_inner();
    list.items.into_iter().map(|task| task.grant.unwrap().name).collect()
}

/// Sorted, because a request can begin at one worker before another has noted the end of the last.
fn steps(report: &TaskReport) -> Vec<String> {
    assert!(report.steps.is_sorted_by_key(|step| step.ended_at.map(|at| (at.seconds, at.nanos))));
    let mut all =
        Vec::from_iter(report.steps.iter().map(|it| format!("{:?} {} {:?}", it.r#type(), it.name, it.outcome())));
    all.sort();
    all
}

#[tokio::test]
async fn records_alone_describe_an_ended_task_to_those_with_the_right() {
    let (mut gateway, server) = (Gateway::serving(models()).await, Server::start("one", MODERN).await);
    gateway.apply(&[mcp::service(&[mcp::config("one", &server.url())], json!({}))]).await;
    let api = &gateway.api;
    let top = api.task(&gateway.ann, json!({ "name": "top", "budget": "50", "tools": ["one_add"] })).await;
    let child = api.task(&top.token, json!({ "name": "child", "services": ["ai"] })).await;
    let leaf = api.task(&child.token, json!({ "name": "leaf" })).await;
    let other = api.task(&gateway.ann, json!({ "name": "other" })).await;
    for task in [&top, &leaf, &other] {
        assert_eq!(gateway.ask(&chat("gpt-ok").by(&task.token)).await.status, 200);
    }
    let client = mcp::Client::connect(gateway.nodes[0].http, MODERN, Some(&gateway.ann)).await;
    for task in [&top, &child] {
        client.by(&task.token).call("one_add", json!({ "a": 1, "b": 2 })).await;
    }
    let running = report(&api.with(&top.token), &top.id).await;
    assert_eq!([running.model_calls, running.tool_calls, running.refusals], [2, 1, 1], "{running:?}");
    let all = steps(&running);
    assert!(all.len() == 7 && all.contains(&"Tool one_add Ok".to_owned()), "{all:?}");
    assert!(is_hidden(&api.with(&child.token), &top.id).await && is_hidden(&api.with(&child.token), "top").await);

    let methods = rule("ALLOW", "ctx.request.grpc.method.startsWith('Get')");
    let getter = api.caller_of("getter", json!({ "authorization": inline(&[methods]) })).await;
    let bare = report(&api.with(&getter), &top.id).await;
    assert!(bare.steps.is_empty() && bare.warnings[0].contains("ReadAccessLog"), "{bare:?}");

    let node = gateway.nodes[0].process();
    let browser = open(api, &[node.https], &node.ca_file()).await;
    let shown = visit(&browser, &format!("/tasks?id={}", top.id)).await;
    assert_eq!(shown.element("state"), "Running");
    for _ in 0..2 {
        assert_eq!(browser.submit(&shown, "/console/tasks", &[]).await.element("state"), "Ended");
    }
    assert_eq!(gateway.ask(&chat("gpt-ok").by(&leaf.token)).await.status, 401);
    gateway.nodes[0].process.take().unwrap().signal("TERM").await;
    gateway.nodes[0].restart().await;

    let root = gateway.api_at(0).await;
    let ann = root.with(&gateway.ann);
    for (api, which) in [(&ann, "top"), (&ann, top.id.as_str()), (&root, top.id.as_str())] {
        let past = report(api, which).await;
        assert_eq!(past.steps, running.steps);
        let (task, children) = (past.task.unwrap(), past.children);
        let grant = task.grant.unwrap();
        assert!(task.has_ended && grant.budget.starts_with("50") && grant.tools == ["one_add"], "{grant:?}");
        assert_eq!((&*task.spent, children.len(), &*children[0].spent), ("2", 1, "1"));
    }
    assert_eq!(Vec::from_iter(report(&ann, "leaf").await.parent_refs.into_iter().map(|it| it.name)), ["top", "child"]);
    let last = page(&ann, "top", 4, "").await.unwrap();
    let first = page(&ann, "top", 4, &last.cursor).await.unwrap();
    assert_eq!([first.steps, last.steps].concat(), running.steps);
    assert_eq!(
        [ended(&ann, false).await.len(), ended(&root, true).await.len(), ended(&root, false).await.len()],
        [3, 3, 0]
    );
    for stranger in [&gateway.bob, &other.token, &getter].map(|token| root.with(token)) {
        assert!(is_hidden(&stranger, &top.id).await && is_hidden(&stranger, "top").await);
        assert!(ended(&stranger, true).await.is_empty());
    }
    for (task, steps, cursor) in [("", 1, ""), ("top", 1001, ""), ("other", 1, "no cursor")] {
        assert_eq!(page(&ann, task, steps, cursor).await.unwrap_err().code(), Code::InvalidArgument);
    }
    for (task, expected) in [("top", Ok(7)), (child.id.as_str(), Ok(4)), ("to", Err(Code::NotFound))] {
        let filter = Some(AccessLogFilter { task: task.to_owned(), view: View::Traffic.into(), ..Default::default() });
        let request = ReadAccessLogRequest { filter, limit: 100, ..Default::default() };
        let found = complete(async || root.control().read_access_log(request.clone()).await).await;
        assert_eq!(found.map(|it| it.into_inner().records.len()).map_err(|it| it.code()), expected, "{task}");
    }
}

#[tokio::test]
async fn a_call_that_has_just_ended_at_another_node_is_counted() {
    let mut gateway = Gateway::with(&["--cluster-listen", "127.0.0.1:0"], &[]).await;
    gateway.join(tempfile::tempdir().unwrap(), &[]).await;
    let task = gateway.api.task(&gateway.ann, json!({})).await;
    gateway.apply(&[gateway.service("ai", models())]).await;
    let mut ask = chat("gpt-ok");
    ask.node = 1;
    until("the Service at the second node", async || (gateway.ask(&ask).await.status == 200).then_some(())).await;
    let ask = ask.by(&task.token);
    for calls in 1..=3 {
        assert_eq!(gateway.ask(&ask).await.status, 200);
        let report = page(&gateway.api.with(&task.token), &task.id, 0, "").await.unwrap();
        assert_eq!((report.model_calls, report.task.unwrap().spent), (calls, calls.to_string()));
    }
}

#[tokio::test]
async fn a_team_sees_only_what_a_task_did_at_its_services() {
    let teams = Teams::start().await;
    let (cluster, api) = (&teams.cluster, &teams.cluster.api);
    api.apply(&[teams.orders(json!({}))]).await;
    let carl = api.caller_of("carl", json!({})).await;
    let task = api.task(&carl, json!({ "name": "audit", "budget": "7" })).await;
    assert_eq!(cluster.call(&get("orders.payments", "/seen").token(&task.token)).await.status, 200);
    let seen = report(&teams.vic, &task.id).await;
    assert_eq!(steps(&seen), ["Request GET /seen Ok"]);
    let grant = seen.task.unwrap().grant.unwrap();
    assert_eq!([grant.name, grant.budget], ["audit", ""]);
    assert!(is_hidden(&teams.bea, &task.id).await);
}
