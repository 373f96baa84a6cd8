//! `why`, policy tests and `diff --impact` about operations, their tools, and approvals.

use std::fs;

use octelium_api::{
    control::{
        Explanation, ReplayAccessLogRequest, SampleCaller, SampleRequest,
        explanation::{Cause, Verdict},
        impact::Effect,
    },
    user::{DecideApprovalRequest, decide_approval_request::Decision},
};
use serde_json::{Value, json};

use super::{
    assert_lines, explained,
    samples::{request, try_sample, user},
};
use crate::support::{
    cluster::Cluster,
    http::{Call, get, post},
    llm::{person, with},
    manifest::{self, at, resource, rule, service},
    mcp::{self, Client, MODERN},
    process,
    shell::shell,
    soon, until,
    upstream::Upstream,
};

const LARGE: &str = "ctx.request.openapi.operation == 'refund' && ctx.request.http.bodyMap.amount > 100";

fn named(name: &str, rule: Value) -> Value {
    with(rule, json!({ "name": name }))
}

fn asking(name: &str, group: &str, expression: &str) -> Value {
    with(rule("ALLOW", expression), json!({ "name": name, "approval": { "group": group } }))
}

/// The document of `orders`, in which DELETE has this operation.
fn document(deleting: &str) -> Value {
    let operation = |id: &str| json!({ "operationId": id, "responses": { "200": { "description": "Done" } } });
    let id = json!([{ "name": "id", "in": "path", "required": true, "schema": { "type": "integer" } }]);
    let schema = json!({ "type": "object", "required": ["amount"], "properties": { "amount": { "type": "integer" } } });
    let body = json!({ "requestBody": { "required": true, "content": { "application/json": { "schema": schema } } } });
    let paths = json!({
        "/orders/{id}": { "parameters": id, "get": operation("getOrder"), "delete": operation(deleting) },
        "/refunds": { "post": with(operation("refund"), body) },
    });
    let document = json!({ "openapi": "3.1.0", "info": { "title": "Orders", "version": "1" }, "paths": paths });
    with(resource("Config", "orders", json!({})), json!({ "data": { "value": document.to_string() } }))
}

/// The Policy `orders`: a rule that allows everything, and then these.
fn policy(more: &[Value]) -> Value {
    let all = [named("everybody", rule("ALLOW", "ctx.request.http.method != 'TRACE'"))];
    resource("Policy", "orders", json!({ "rules": ([&all[..], more].concat()) }))
}

/// The document, the Groups that approve, the API `orders` and its `tools`.
fn shop(upstream: &str, rules: &[Value]) -> Vec<Value> {
    let api = json!({
        "authorization": { "policies": ["orders"] },
        "config": { "http": { "openapi": { "fromConfig": "orders" } } },
    });
    let tools = mcp::service(&[], json!({ "servers": [{ "service": "orders" }] }));
    vec![
        document("deleteOrder"),
        resource("Group", "finance", json!({})),
        resource("Group", "audit", json!({})),
        policy(rules),
        service("orders", upstream, api),
        with(tools, json!({ "spec": { "dynamicConfig": null } })),
    ]
}

fn no_deletes() -> Value {
    named("no-deletes", rule("DENY", "ctx.request.openapi.operation == 'deleteOrder'"))
}

fn refund(body: &str, token: &str) -> Call {
    post("orders", "/refunds", body).header("Content-Type", "application/json").token(token)
}

async fn sent(cluster: &Cluster, call: &Call) -> Explanation {
    explained(&cluster.api, cluster.call(call).await.header("x-request-id").unwrap()).await
}

#[tokio::test]
async fn one_rule_on_an_operation_is_named_for_curl_and_for_its_tool() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let not_seven = "ctx.request.openapi.mcpService != '' && ctx.request.openapi.parameters.id == 7";
    cluster.api.apply(&shop(&upstream.url(), &[no_deletes(), named("not-seven", rule("DENY", not_seven))])).await;
    let token = cluster.api.caller("ci").await;
    let sample = async |request| try_sample(&cluster.api, user("ci"), request).await.unwrap();
    let tool = |name: &str, arguments: &str| SampleRequest {
        tool: format!("orders_{name}"),
        body: arguments.into(),
        ..request("", "tools")
    };

    let curl = sent(&cluster, &Call::new("DELETE", "orders", "/orders/1").token(&token)).await;
    assert_eq!((curl.present(), curl.is_unchanged), (Verdict::Denied, true), "{curl:?}");
    for explanation in [&curl, &sample(request("DELETE", "orders/orders/1")).await] {
        let lines = [
            "DENIED    The rule `no-deletes` of Policy `orders` denies it.",
            "Operation deleteOrder",
            r#"ctx.request.openapi.operation = "deleteOrder""#,
        ];
        assert_lines(&octelium_api::why::text(explanation), &lines);
    }
    assert_lines(
        &octelium_api::why::text(&sample(tool("deleteOrder", r#"{"id": 1}"#)).await),
        &[
            "DENIED    At Service `orders.default`, the rule `no-deletes` of Policy `orders` denies it.",
            "Operation deleteOrder",
            "Note      The tool sends `DELETE /orders/1` to Service `orders.default`.",
        ],
    );
    assert_eq!(sample(tool("getOrder", r#"{"id": 1}"#)).await.verdict(), Verdict::Allowed);
    for (asked, has_hint) in [(request("", "tools"), true), (tool("getOrder", r#"{"id": 1}"#), false)] {
        assert_eq!(sample(asked).await.notes.concat().contains("`--tool NAME`"), has_hint);
    }
    assert_eq!(sample(tool("getOrder", "{}")).await.verdict(), Verdict::Refused);

    let client = Client::connect(cluster.http, MODERN, Some(&token)).await;
    let answer = client.call("orders_getOrder", json!({ "id": 7 })).await;
    let call = explained(&cluster.api, answer.header("x-request-id").unwrap()).await;
    assert_eq!((call.verdict(), call.cause()), (Verdict::Denied, Cause::Policy), "{call:?}");
    let made = explained(&cluster.api, call.advice.trim_end_matches(['`', '.']).rsplit(' ').next().unwrap()).await;
    assert_eq!(made.summary, "The rule `not-seven` of Policy `orders` denies it.");
    assert_eq!(made.unknown, ["parameters"]);
    assert!(made.notes.concat().contains("A tool of Service `tools.default`"), "{made:?}");

    for (call, code, field) in [
        (refund("{}", &token), "BODY_MISMATCH", "amount"),
        (get("orders", "/orders/x").token(&token), "PARAMETER_MISMATCH", "id"),
        (post("orders", "/refunds", "1").header("Content-Type", "text/csv").token(&token), "MEDIA_TYPE_MISMATCH", ""),
        (get("orders", "/other").token(&token), "OPERATION_UNKNOWN", ""),
    ] {
        let refused = sent(&cluster, &call).await;
        assert_eq!((refused.verdict(), refused.cause(), &*refused.code), (Verdict::Refused, Cause::Schema, code));
        assert!(refused.summary.contains("OpenAPI document") && refused.detail.contains(field), "{refused:?}");
    }
    let unsent = sample(SampleRequest { body: "{}".into(), ..request("POST", "orders/refunds") }).await;
    assert!(unsent.code == "BODY_MISMATCH" && unsent.detail.contains("amount"), "{unsent:?}");
    assert!(upstream.seen().is_empty());

    // Under another name, the operation escapes the rule.
    let changes = manifest::read(&document("removeOrder").to_string()).unwrap();
    let replay =
        cluster.api.control().replay_access_log(ReplayAccessLogRequest { changes, ..Default::default() }).await;
    let impacts = replay.unwrap().into_inner().impacts;
    let allowed = impacts.iter().find(|impact| impact.effect() == Effect::Allowed);
    assert_eq!(allowed.and_then(|it| it.example.as_ref()).map(|it| &it.decision_id), Some(&curl.decision_id));
    cluster.api.apply(&[document("removeOrder")]).await;
    let changed = explained(&cluster.api, &curl.decision_id).await;
    assert_eq!((changed.present(), &changed.changes[..]), (Verdict::Allowed, &["the OpenAPI document".to_owned()][..]));
}

#[tokio::test]
async fn an_approval_is_explained_before_and_after_a_person_decides() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let Some(shell) = shell(&cluster).await else { return };
    let reading = |group| asking("reading", group, "ctx.request.openapi.operation == 'getOrder'");
    let rules = |group| [asking("large", "finance", LARGE), reading(group)];
    cluster.api.apply(&shop(&upstream.url(), &rules("finance"))).await;
    let open = json!({ "isAnonymous": true, "authorization": { "enableAnonymous": true } });
    let open = with(manifest::only(&[asking("anybody", "finance", "ctx.request.http.method == 'GET'")]), open);
    let own = manifest::only(&[asking("own", "", "ctx.request.http.method == 'GET'")]);
    cluster.api.apply(&[service("open", &upstream.url(), open), service("own", &upstream.url(), own)]).await;
    let (token, bob) = (cluster.api.caller("ci").await, person(&cluster.api, "bob", &["finance"]).await);
    let decide = async |id: &str, decision: Decision| {
        let request = DecideApprovalRequest { id: id.to_owned(), decision: decision.into(), ..Default::default() };
        cluster.api.with(&bob).user().decide_approval(request).await.unwrap();
    };
    let why = async |body: &str| shell.run(&["why", "--as", "ci", "orders/refunds", "-d", body]).await.ok();

    let summary =
        "The rule `large` of Policy `orders` allows it only with the approval of somebody else in Group `finance`.";
    assert_lines(
        &why(r#"{"amount": 500}"#).await,
        &[
            &format!("APPROVAL  {summary}"),
            "ALLOW     `everybody` of Policy `orders` matches",
            "ALLOW     `large` of Policy `orders` matches and decides",
            "ctx.request.http.bodyMap.amount = 500",
        ],
    );
    assert!(why(r#"{"amount": 5}"#).await.starts_with("ALLOWED"));
    assert!(why(r#"{"amount": "5"}"#).await.starts_with("DENIED    The rule `large` of Policy `orders` fails"));
    let anonymous = try_sample(&cluster.api, SampleCaller::default(), request("GET", "open")).await.unwrap();
    let program = try_sample(&cluster.api, user("ci"), request("GET", "own")).await.unwrap();
    let recorded = [sent(&cluster, &get("open", "/")).await, sent(&cluster, &get("own", "/").token(&token)).await];
    for denied in [anonymous, program].into_iter().chain(recorded) {
        assert_eq!((denied.verdict(), denied.cause()), (Verdict::Denied, Cause::Approval), "{denied:?}");
    }

    let large = refund(r#"{"amount": 500}"#, &token);
    let waiting = sent(&cluster, &large).await;
    assert_eq!((waiting.verdict(), &*waiting.summary), (Verdict::NeedsApproval, summary));
    // The record lacks the body that the rule reads.
    assert_eq!((waiting.present(), &waiting.unknown[..]), (Verdict::Unknown, &["body".to_owned()][..]));
    decide(&waiting.approval_id, Decision::Approve).await;
    let approved = sent(&cluster, &large).await;
    assert_eq!((approved.verdict(), &approved.approval_id), (Verdict::Allowed, &waiting.approval_id));
    assert_eq!(approved.summary, "The rule `large` of Policy `orders` allows it, as it was approved by `bob`.");
    let read = get("orders", "/orders/1").token(&token);
    decide(&sent(&cluster, &read).await.approval_id, Decision::Reject).await;
    let rejected = sent(&cluster, &read).await;
    assert_eq!((rejected.verdict(), rejected.cause()), (Verdict::Denied, Cause::Approval), "{rejected:?}");
    sent(&cluster, &Call::new("DELETE", "orders", "/orders/1").token(&token)).await;

    let impact = async |rules: &[Value]| {
        fs::write(shell.path("policy.yaml"), policy(rules).to_string()).unwrap();
        let text = shell.run(&["diff", "--impact", &shell.path("policy.yaml")]).await.out;
        let lines = text.lines().skip_while(|line| !line.starts_with("Impact"));
        lines.filter(|line| line.starts_with(['-', '+', '!'])).collect::<Vec<_>>().join("\n")
    };
    let deletes = asking("deletes", "audit", "ctx.request.http.method == 'DELETE'");
    assert_eq!(
        impact(&[&rules("finance")[..], &[deletes]].concat()).await,
        "! 1 request of `ci` to `orders` would now need approval"
    );
    assert_eq!(impact(&rules("audit")).await, "! 2 requests of `ci` to `orders` would now need approval");
    assert_eq!(impact(&[]).await, "+ 4 requests of `ci` to `orders` would now be allowed");

    let soon = with(asking("soon", "audit", "ctx.request.http.method == 'GET'"), json!({ "isShadow": true }));
    cluster.api.apply(&[policy(&[soon])]).await;
    let shadowed = until("the shadow", async || Some(sent(&cluster, &read).await).filter(|it| it.status == 200)).await;
    assert!(shadowed.notes.concat().contains("would have asked for approval"), "{shadowed:?}");
    assert!(shadowed.rules.iter().any(|rule| rule.is_shadow && rule.approval.contains("audit")), "{shadowed:?}");
}

#[tokio::test]
async fn a_test_without_a_cluster_tells_approval_from_allow_and_deny() {
    let tests = "\
kind: PolicyTest
metadata: {name: right}
spec:
  tests:
  - caller: {email: ann@example.com}
    allow:
    - {request: orders/refunds, json: {amount: 5}}
    - {request: tools, tool: orders_getOrder, arguments: {id: 1}, rule: everybody}
    - {request: orders/refunds, json: {amount: 500}, headers: {X-Exempt: 'yes'}, rule: exempt}
    needsApproval:
    - {request: orders/refunds, json: {amount: 5000}, rule: large}
    - {request: orders/refunds, json: {amount: 5000}, rule: huge, policy: orders}
    - {request: tools, tool: orders_refund, arguments: {amount: 500}, rule: large}
    deny:
    - {request: tools, tool: orders_deleteOrder, arguments: {id: 1}, rule: no-deletes}
---
kind: PolicyTest
metadata: {name: wrong}
spec:
  tests:
  - caller: {email: ann@example.com}
    allow:
    - {request: orders/refunds, json: {amount: 500}}
    - {request: tools, tool: orders_deleteOrder}
    - orders/orders/2
    needsApproval: [orders/orders/1]
    deny: [{request: orders/refunds, json: {amount: 5000}}]
";
    let rules = [
        no_deletes(),
        asking("large", "finance", LARGE),
        asking("huge", "audit", &LARGE.replace("100", "1000")),
        asking("remote", "audit", "ctx.request.http.path == '/orders/2' && ctx.request.ip != '10.0.0.1'"),
        at(-1, named("exempt", rule("ALLOW", "ctx.request.http.headers['x-exempt'] == 'yes'"))),
    ];
    let (directory, manifests) = (tempfile::tempdir().unwrap(), shop("http://127.0.0.1:9", &rules));
    fs::write(directory.path().join("tests.yaml"), tests).unwrap();
    let run = async |manifests: &[Value]| {
        fs::write(directory.path().join("shop.yaml"), manifest::text(manifests)).unwrap();
        let mut command = process::command(&["test", directory.path().to_str().unwrap()]);
        let output = soon("the end of the tests", command.output()).await.unwrap();
        (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    };

    let (code, text) = run(&manifests).await;
    for part in [
        "ok    right: 7 requests",
        "FAIL  wrong: 5 of 5 requests",
        "it needs approval by the rule `large` of Policy `orders`\n",
        "it is refused with PARAMETER_MISMATCH before any rule is evaluated",
        "the decision depends on what the test leaves out: address",
        "needs approval to use orders/orders/1: it is allowed by the rule `everybody`",
        "it needs approval by the rule `large` of Policy `orders` and the rule `huge` of Policy `orders`",
    ] {
        assert!(code == Some(1) && text.contains(part), "no `{part}` in:\n{text}");
    }
    let (code, text) = run(&manifests[1..]).await;
    assert!(code == Some(2) && text.contains("there is no Config `orders`"), "{text}");
}
