//! A token that is sent to an anonymous route keeps its duties, and changes nothing else.

use octelium_api::{
    control::{
        ExplainDecisionRequest, ExplainRequestRequest, Explanation, GetTaskRequest, SampleCaller, SampleRequest,
        explanation::Verdict, task_step::Outcome,
    },
    user::{DecideApprovalRequest, ListApprovalRequest, decide_approval_request::Decision},
};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::{
    fixtures::teams::{key, team},
    support::{
        cluster::Cluster,
        http::{get, post},
        llm::{person, with},
        manifest::{at, inline, resource, rule},
        soon, until,
        upstream::{Upstream, answer},
    },
};

const ASKS: &str = "APPROVAL_REQUIRED";

/// They share a node. No Service lists Ann.
#[tokio::test]
async fn a_token_keeps_its_duties_at_an_anonymous_route() {
    let cluster = Cluster::start().await;
    let ann = person(&cluster.api, "ann", &[]).await;
    marks_and_approvals_bind_a_task(&cluster, &ann).await;
    rules_bind_but_no_right_is_needed(&cluster).await;
    only_the_gateways_tokens_count(&cluster, &ann).await;
    the_upstream_learns_nothing_of_the_caller(&cluster, &ann).await;
    caches_keep_their_bounds(&cluster, &ann).await;
    a_request_ends_with_its_task(&cluster, &ann).await;
}

/// A Service whose `/hook` is open. `more` is laid over its spec.
fn shop(name: &str, url: &str, more: Value) -> Value {
    let routes = json!([{ "path": "/hook", "isAnonymous": true }]);
    resource("Service", name, with(json!({ "upstream": url, "allow": { "users": ["root"] }, "routes": routes }), more))
}

/// What `why` says of a POST.
async fn why(cluster: &Cluster, caller: SampleCaller, url: &str) -> Explanation {
    let request = SampleRequest { method: "POST".to_owned(), url: url.to_owned(), ..SampleRequest::default() };
    let question = ExplainRequestRequest { caller: Some(caller), request: Some(request) };
    cluster.api.control().explain_request(question).await.unwrap().into_inner()
}

async fn marks_and_approvals_bind_a_task(cluster: &Cluster, ann: &str) {
    let api = &cluster.api;
    let upstream = Upstream::ok().await;
    let bob = person(api, "bob", &["leads"]).await;
    let require = json!([
        { "when": "ctx.request.http.path == '/hook/inbox'", "mark": "private" },
        { "when": "ctx.request.http.method == 'POST'", "marked": ["private"], "approval": { "group": "leads" } },
    ]);
    api.apply(&[shop("asks", &upstream.url(), json!({ "require": require }))]).await;

    // A sandbox's relay sends the token in this header.
    let task = api.task(ann, json!({})).await;
    let send = post("asks", "/hook", "event").header("X-Octelium-Auth", &task.token);
    assert_eq!(cluster.call(&send).await.status, 200);
    assert_eq!(cluster.call(&get("asks", "/hook/inbox").token(&task.token)).await.status, 200);
    assert_eq!(api.marks_of(&task.id).await, "private");

    let refused = cluster.call(&send).await;
    assert_eq!((refused.code(), upstream.seen().len()), (ASKS, 2));
    assert_eq!(cluster.call(&post("asks", "/hook", "event")).await.status, 200);

    let mut approver = api.with(&bob).user();
    let asked = approver.list_approval(ListApprovalRequest::default()).await.unwrap().into_inner().items.remove(0);
    let approval = DecideApprovalRequest { id: asked.id, decision: Decision::Approve.into(), reason: String::new() };
    approver.decide_approval(approval).await.unwrap();
    for expected in ["", ASKS] {
        assert_eq!(cluster.call(&send).await.code(), expected);
    }

    until("the request on the task's page", async || {
        let request = GetTaskRequest { task: task.id.clone(), steps: 100, cursor: String::new() };
        let page = api.control().get_task(request).await.ok()?.into_inner();
        page.steps.iter().any(|step| step.outcome() == Outcome::NeedsApproval).then_some(())
    })
    .await;

    cluster.record_of(&refused).await;
    let question = ExplainDecisionRequest { id: refused.decision().to_owned() };
    let told = api.control().explain_decision(question).await.unwrap().into_inner();
    assert_eq!((told.user.as_str(), told.present()), ("ann", Verdict::NeedsApproval), "{told:?}");

    let marked = SampleCaller { user: "ann".to_owned(), marks: vec!["private".to_owned()], ..SampleCaller::default() };
    let with_jwt = SampleCaller { claims: r#"{"sub": "ann"}"#.to_owned(), ..marked.clone() };
    for (caller, verdict) in [(marked, Verdict::NeedsApproval), (with_jwt, Verdict::Allowed)] {
        assert_eq!(why(cluster, caller, "asks/hook").await.verdict(), verdict);
    }
}

async fn rules_bind_but_no_right_is_needed(cluster: &Cluster) {
    let api = &cluster.api;
    let upstream = Upstream::ok().await;
    api.apply(&[
        resource("Group", "red-leads", json!({})),
        team("red", json!({})),
        shop("plain", &upstream.url(), json!({ "authentication": { "minAAL": "AAL2" } })),
        shop("closed", &upstream.url(), json!({ "authorization": inline(&[rule("DENY", "true")]) })),
    ])
    .await;

    let read_only = json!({ "inlinePolicies": [{ "spec": { "require": [{ "readOnly": true }] } }] });
    let exempt = inline(&[at(-1, rule("ALLOW", "ctx.service.metadata.name == 'closed.default'"))]);
    for (name, spec, service, is_allowed) in [
        ("stranger", json!({}), "plain", true),
        ("narrow", json!({ "scope": { "services": ["closed"] } }), "plain", true),
        ("bot.red", json!({}), "plain", true),
        ("reader", json!({ "authorization": read_only }), "plain", false),
        ("barred", json!({ "authorization": inline(&[rule("DENY", "true")]) }), "plain", false),
        ("exempt", json!({ "authorization": exempt }), "closed", false),
    ] {
        let token = key(api, name, spec).await.unwrap();
        let sent = cluster.call(&post(service, "/hook", "").token(&token)).await;
        assert_eq!(sent.short(), if is_allowed { (200, "") } else { (403, "DENIED") }, "{name}");

        let caller = SampleCaller { key: name.to_owned(), ..SampleCaller::default() };
        let told = why(cluster, caller, &format!("{service}/hook")).await;
        let deciding = told.rules.iter().find(|rule| rule.is_deciding).expect(name);
        assert_eq!(told.verdict(), if is_allowed { Verdict::Allowed } else { Verdict::Denied }, "{told:?}");
        assert_eq!(deciding.effect == "ALLOW", is_allowed, "{told:?}");
    }

    let scoped = api.login("scoped", json!({}), &["service:closed"]).await;
    assert_eq!(cluster.call(&post("plain", "/hook", "").token(&scoped.access)).await.status, 200);
}

async fn only_the_gateways_tokens_count(cluster: &Cluster, ann: &str) {
    let api = &cluster.api;
    let upstream = Upstream::ok().await;
    let more = json!({ "config": { "http": { "header": { "authorizationMode": "PASS" } } } });
    api.apply(&[shop("passes", &upstream.url(), more)]).await;

    for foreign in ["Bearer of-a-webhook", "Bearer eyJhbGciOiJub25lIn0.e30.c2ln", "Basic YTpi"] {
        assert_eq!(cluster.call(&get("passes", "/hook").header("Authorization", foreign)).await.status, 200);
        assert_eq!(upstream.seen().pop().unwrap().header("authorization"), Some(foreign));
    }

    let task = api.task(ann, json!({})).await;
    let call = get("passes", "/hook").token(&task.token);
    assert_eq!(cluster.call(&call).await.status, 200);
    assert_eq!(upstream.seen().pop().unwrap().header("authorization"), None);

    api.with(ann).end_task(&task.id).await.unwrap();
    for call in [call, get("passes", "/hook").header("X-Octelium-Auth", "of-a-retired-key")] {
        assert_eq!(cluster.call(&call).await.code(), "UNAUTHENTICATED");
    }
}

async fn the_upstream_learns_nothing_of_the_caller(cluster: &Cluster, ann: &str) {
    let upstream = Upstream::ok().await;
    let is_known = json!({ "match": "has(ctx.user)" });
    let header = json!({
        "addRequestHeaders": [{ "key": "X-User", "eval": "ctx.user.metadata.name" }],
        "identityToken": { "header": "Authorization" },
    });
    let greeting = json!({ "name": "greet", "condition": is_known, "direct": { "statusCode": 418 } });
    let role = json!({ "header": { "addRequestHeaders": [{ "key": "X-Role", "value": "member" }] } });
    let more = json!({
        "config": { "http": { "header": header, "plugins": [greeting] } },
        "dynamicConfig": {
            "configs": [{ "name": "members", "parent": "default", "http": role }],
            "rules": [{ "condition": is_known, "configName": "members" }],
        },
    });
    cluster.api.apply(&[shop("discreet", &upstream.url(), more)]).await;

    // The token comes in a header that the route withholds.
    let sent = cluster.call(&get("discreet", "/hook").token(ann)).await;
    assert_eq!(sent.status, 200);
    let seen = upstream.only();
    for name in ["authorization", "x-octelium-auth", "x-user", "x-role"] {
        assert_eq!(seen.header(name), None, "{name}");
    }

    let id = sent.header("x-octelium-request-id").unwrap();
    let record = cluster.record("the request", |record| record["metadata"]["id"] == id).await;
    assert_eq!(record["entry"]["common"]["userRef"]["name"], "ann");
}

async fn caches_keep_their_bounds(cluster: &Cluster, ann: &str) {
    let api = &cluster.api;
    let upstream =
        Upstream::start(|seen| answer("200 OK", &[("Cache-Control", "public, max-age=600")], &seen.target)).await;
    let insider = api.caller("insider").await;
    let cached = |plugin: Value| json!({ "config": { "http": { "plugins": [plugin] } } });
    let shared = cached(json!({ "name": "cache", "cache": { "key": { "eval": "'one for all paths'" } } }));
    let shared = with(shared, json!({ "allow": { "users": ["insider"] } }));
    let early = cached(json!({ "name": "cache", "phase": "PRE_AUTH", "cache": {} }));
    api.apply(&[shop("shared", &upstream.url(), shared), shop("early", &upstream.url(), early)]).await;

    assert_eq!(cluster.call(&get("shared", "/private").token(&insider)).await.text(), "/private");
    assert_eq!(cluster.call(&get("shared", "/hook").token(ann)).await.text(), "/hook");

    let barred = api.caller_of("shut-out", json!({ "authorization": inline(&[rule("DENY", "true")]) })).await;
    for _ in 0..2 {
        assert_eq!(cluster.call(&get("early", "/hook")).await.status, 200);
    }
    assert_eq!(upstream.seen().len(), 3);
    assert_eq!(cluster.call(&get("early", "/hook").token(&barred)).await.code(), "DENIED");
}

async fn a_request_ends_with_its_task(cluster: &Cluster, ann: &str) {
    let api = &cluster.api;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    api.apply(&[shop("slow", &url, json!({}))]).await;

    let task = api.task(ann, json!({})).await;
    let mut connection = cluster.connect().await;
    connection.send(get("slow", "/hook").token(&task.token).bytes()).await;
    let _held = soon("the request", silent.accept()).await.unwrap();

    // This has it checked again, and the Service's `allow` still has no say.
    api.apply(&[shop("slow", &url, json!({ "attrs": { "version": 2 } }))]).await;
    api.with(ann).end_task(&task.id).await.unwrap();
    assert_eq!(connection.answer().await.code(), "SESSION_REVOKED");
}
