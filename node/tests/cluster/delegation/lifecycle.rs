//! How tasks begin and end, and what they may call of the control plane.

use std::time::Duration;

use octelium_api::{
    Kind,
    control::ListTasksRequest,
    core::{ListSessionOptions, session::spec::Authorization},
    descriptor, task,
    user::{DecideApprovalRequest, ListApprovalRequest, decide_approval_request::Decision},
};
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    fixtures::tasks::leave_no_state,
    support::{
        api::{Api, deletion},
        cluster::Cluster,
        http::get,
        llm::person,
        manifest::{inline, only, resource, rule, service},
        until,
        upstream::Upstream,
    },
};

async fn site() -> (Cluster, Upstream) {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let closed = service("payroll", &upstream.url(), only(&[rule("DENY", "true")]));
    let [orders, wiki] = ["orders", "wiki"].map(|name| service(name, &upstream.url(), json!({})));
    cluster.api.apply(&[orders, wiki, closed]).await;
    (cluster, upstream)
}

async fn status(cluster: &Cluster, token: &str) -> u16 {
    cluster.call(&get("orders", "/").token(token)).await.status
}

fn stored_tasks(cluster: &Cluster) -> usize {
    cluster.node.control.watch().borrow().list(Kind::Session).filter(|it| task::of(&it.object).is_some()).count()
}

async fn names(api: &Api, all: bool) -> Vec<String> {
    let list = api.control().list_tasks(ListTasksRequest { all, ..Default::default() }).await.unwrap();
    list.into_inner().items.into_iter().map(|task| task.grant.unwrap().name).collect()
}

#[tokio::test]
async fn a_child_gets_no_more_than_its_parent_has() {
    let (cluster, _upstream) = site().await;
    let (api, key) = (&cluster.api, cluster.api.caller("alice").await);
    let limits = json!({ "name": "top", "services": ["orders"], "models": ["gpt-*"], "tools": ["get"], "budget": "$5", "durationSeconds": 600 });
    let top = api.task(&key, limits).await.token;
    let middle = api.task(&top, json!({})).await.token;
    let last = api.task(&middle, json!({ "models": ["gpt-5*"], "budget": "5" })).await.token;
    assert_eq!(status(&cluster, &last).await, 200);
    let (more, bad) = (Code::PermissionDenied, Code::InvalidArgument);
    for (parent, fields, code, end) in [
        (&middle, json!({ "services": ["wiki"] }), more, "more than task `top` has: `orders.default`"),
        (&middle, json!({ "models": ["gpt*"] }), more, "has: `gpt-*`"),
        (&middle, json!({ "tools": ["get*"] }), more, "has: `get`"),
        (&middle, json!({ "budget": "5.01" }), more, "has: $5"),
        (&middle, json!({ "durationSeconds": 601 }), more, "leave the duration out"),
        (&key, json!({ "durationSeconds": 5 * 3600 }), more, "leave the duration out"),
        (&last, json!({}), more, "from its parent"),
        (&key, json!({ "services": ["ordres"] }), bad, "did you mean `orders`?"),
        (&key, json!({ "services": ["payroll"] }), bad, "no Service `payroll` that you may use"),
        (&key, json!({ "services": ["payrol"] }), bad, "no Service `payrol` that you may use"),
        (&key, json!({ "tools": ["*_get"] }), bad, "only at its end"),
        (&key, json!({ "budget": "-1" }), bad, "like `2.50`"),
        (&key, json!({ "isCeiling": true }), bad, "needs an amount"),
        (&key, json!({ "name": "a\nb" }), bad, "`-_.:/#@+`"),
        (&key, json!({ "durationSeconds": 700_000 }), bad, "7 days"),
    ] {
        let refusal = api.try_task(parent, fields).await.unwrap_err();
        assert!(refusal.code() == code && refusal.message().ends_with(end), "{end}: {refusal:?}");
    }

    let session = api.session_of(&cluster, &top).await;
    let [mut longer, mut wider, mut stripped] = [(); 3].map(|()| session.clone());
    longer.spec.as_mut().unwrap().expires_at.as_mut().unwrap().seconds += 60;
    wider.spec.as_mut().unwrap().authorization =
        Some(Authorization { policies: vec!["allow-all".to_owned()], ..Default::default() });
    for edited in [longer, wider] {
        assert!(api.core().update_session(edited).await.unwrap_err().message().contains("a task"));
    }
    // As from a client that doesn't know the field.
    stripped.status.as_mut().unwrap().task = None;
    stripped.spec.as_mut().unwrap().expires_at.as_mut().unwrap().seconds -= 60;
    assert_eq!(api.core().update_session(stripped).await.unwrap().into_inner().status, session.status);
}

#[tokio::test]
async fn an_administrators_task_calls_only_what_concerns_itself() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let admin =
        api.login("admin", json!({ "authorization": { "policies": ["octelium-api-full-access"] } }), &[]).await.access;
    let (one, two) =
        (api.task(&admin, json!({ "name": "one" })).await, api.task(&admin, json!({ "name": "two" })).await);
    let (as_one, mut open) = (api.with(&one.token), Vec::new());
    for path in descriptor::method_paths().filter(|path| !path.contains(".auth.") && !path.contains("LoginService")) {
        if !as_one.knock(path.clone()).await.is_err_and(|status| status.code() == Code::PermissionDenied) {
            open.push(path.rsplit('/').next().unwrap().to_owned());
        }
    }
    open.sort();
    assert_eq!(
        open.join(" "),
        "CreateTask DecideApproval EndTask GetApproval GetService GetStatus GetTask ListApproval ListNamespace ListService ListTasks"
    );
    assert!(api.refresh(&one.token).await.is_err() && api.log_out(&one.token).await.is_err());
    assert!(api.try_log_in(&one.token, &[]).await.is_err());
    assert_eq!(cluster.node.control.logins().console_link(&one.token, Duration::from_secs(60)), None);

    // The empty message has started a child.
    assert_eq!(names(&as_one, true).await, ["task", "one"]);
    let parent = api.session_of(&cluster, &admin).await.metadata.unwrap().uid;
    let stranger = api.with(&api.caller("bob").await);
    for (caller, which) in [(&as_one, &*two.id), (&as_one, "two"), (&as_one, &*parent), (&stranger, &*two.id)] {
        assert_eq!(caller.end_task(which).await.unwrap_err().code(), Code::NotFound);
    }
    assert!(names(&stranger, true).await.is_empty() && names(api, false).await.is_empty());
    let reader = api.caller_of("reader", json!({ "authorization": { "policies": ["octelium-api-read-only"] } })).await;
    api.task(&reader, json!({ "name": "read" })).await;
    assert_eq!(names(&api.with(&reader), true).await, ["read", "task", "two", "one"]);
    assert_eq!(api.with(&reader).end_task(&two.id).await.unwrap_err().code(), Code::PermissionDenied);
    let sessions = api.core().list_session(ListSessionOptions::default()).await.unwrap().into_inner().items;
    assert!(sessions.iter().all(|session| session.status.as_ref().unwrap().task.is_none()));
    api.end_task(&two.id).await.unwrap();
    as_one.end_task("one").await.unwrap();
    assert_eq!(stored_tasks(&cluster), 1);

    let denial = inline(&[rule("DENY", "ctx.request.grpc.method == 'CreateTask'")]);
    let denied = api.caller_of("denied", json!({ "authorization": denial })).await;
    assert_eq!(api.try_task(&denied, json!({})).await.unwrap_err().code(), Code::PermissionDenied);
}

#[tokio::test]
async fn tasks_end_with_their_parent_however_that_ends() {
    let (cluster, _upstream) = site().await;
    let api = &cluster.api;
    for way in ["logout", "session", "credential", "user", "rotation"] {
        let login = api.login(way, json!({}), &["service:orders"]).await;
        let root = if way == "rotation" { api.caller(way).await } else { login.access };
        let child = api.task(&api.task(&root, json!({})).await.token, json!({})).await.token;
        assert_eq!(status(&cluster, &child).await, 200);
        let session = api.session_of(&cluster, &root).await.metadata.unwrap().name;
        match way {
            "logout" => api.log_out(&login.refresh).await.unwrap(),
            "session" => drop(api.core().delete_session(deletion(&session)).await.unwrap()),
            "credential" => drop(api.core().delete_credential(deletion(&login.credential)).await.unwrap()),
            "user" => drop(api.core().delete_user(deletion(way)).await.unwrap()),
            _ => drop(api.generate("rotation-key").await),
        }
        assert_eq!((status(&cluster, &child).await, stored_tasks(&cluster)), (401, 0), "{way}");
    }
    // Longer than its access token.
    api.task(&api.login("long", json!({}), &[]).await.access, json!({ "durationSeconds": 5 * 3600 })).await;
    let brief = api.task(&api.caller("alice").await, json!({ "durationSeconds": 1 })).await;
    until("the sweeper", async || cluster.node.control.sweep().await.ok().filter(|_| stored_tasks(&cluster) == 1))
        .await;
    assert_eq!(status(&cluster, &brief.token).await, 401);
}

#[tokio::test]
async fn a_task_of_a_disabled_key_can_be_ended_before_it_resumes() {
    let (cluster, _upstream) = site().await;
    let api = &cluster.api;
    let task = api.task(&api.caller("alice").await, json!({})).await;
    let disabled = json!({ "type": "ACCESS_TOKEN", "user": "alice", "isDisabled": true });
    api.apply(&[resource("Credential", "alice-key", disabled)]).await;
    assert_eq!(status(&cluster, &task.token).await, 401);
    assert_eq!(names(api, true).await, ["task"]);
    api.end_task(&task.id).await.unwrap();
    assert_eq!(stored_tasks(&cluster), 0);
}

#[tokio::test]
async fn one_task_takes_neither_all_room_for_tasks_nor_that_of_logins() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let login = api.login("alice", json!({}), &[]).await;
    api.apply(&[resource("User", "alice", json!({ "type": "WORKLOAD", "session": { "maxPerUser": 2 } }))]).await;
    let greedy = api.task(&login.access, Value::Null).await.token;
    for _ in 0..100 {
        api.task(&greedy, Value::Null).await;
    }
    assert_eq!(api.try_task(&greedy, Value::Null).await.unwrap_err().code(), Code::ResourceExhausted);
    api.try_log_in(&login.shown, &[]).await.unwrap();
    api.task(&login.access, Value::Null).await;
    assert_eq!(api.with(&login.access).end_task("task").await.unwrap_err().code(), Code::FailedPrecondition);
}

#[tokio::test]
async fn neither_a_task_nor_its_root_approves_its_request() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let api = &cluster.api;
    let root = person(api, "ann", &["finance"]).await;
    let other = person(api, "bea", &["finance"]).await;
    let mut asking = rule("ALLOW", "true");
    asking["approval"] = json!({ "group": "finance", "allowSelf": true });
    api.apply(&[service("orders", &upstream.url(), only(&[asking]))]).await;
    let (asker, sibling) = (api.task(&root, json!({})).await.token, api.task(&root, json!({})).await.token);
    assert_eq!(status(&cluster, &asker).await, 403);
    let pending = api.with(&asker).user().list_approval(ListApprovalRequest::default()).await.unwrap().into_inner();
    for (token, code) in [
        (&asker, Code::PermissionDenied),
        (&sibling, Code::NotFound),
        (&root, Code::PermissionDenied),
        (&other, Code::Ok),
    ] {
        let request = DecideApprovalRequest {
            id: pending.items[0].id.clone(),
            decision: Decision::Approve.into(),
            reason: String::new(),
        };
        assert_eq!(
            api.with(token).user().decide_approval(request).await.map_or_else(|it| it.code(), |_| Code::Ok),
            code
        );
    }
    assert_eq!((status(&cluster, &sibling).await, status(&cluster, &asker).await), (403, 200));
}

#[tokio::test]
async fn ended_tasks_leave_no_state() {
    leave_no_state(20).await;
}
