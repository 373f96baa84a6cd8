//! Requests whose Session is newer than the routes that their node had when they arrived.

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::{
    fixtures::marks::{Lagging, marking},
    support::{
        http::{Call, get},
        llm::{Gateway, ask::chat, exchange::Exchange, with},
        manifest::{only, resource, service},
        until,
    },
};

async fn start() -> Lagging {
    Lagging::join(Gateway::with(&["--cluster-listen", "127.0.0.1:0"], &[]).await).await
}

fn plugin(name: &str, more: Value) -> Value {
    with(json!({ "name": name, "condition": { "matchAny": true } }), more)
}

fn hourly(limit: u32) -> Value {
    plugin("hourly", json!({ "rateLimit": { "limit": limit, "window": { "hours": 1 }, "key": { "perUser": true } } }))
}

fn web(lagging: &Lagging, name: &str, plugins: &[Value], more: Value) -> Value {
    service(name, &lagging.upstream.url(), with(json!({ "config": { "http": { "plugins": plugins } } }), more))
}

/// Holds the log back from the lagging node while `change` runs, and until the calls that it returns have arrived there.
async fn send_behind(lagging: &Lagging, change: impl Future<Output = Vec<Call>>) -> Vec<Exchange> {
    let held = lagging.hold.write().await;
    let open = join_all(change.await.into_iter().map(|call| Exchange::open(lagging.behind, call))).await;
    assert!(lagging.seems_unmarked(&lagging.gateway.bob).await);
    drop(held);
    join_all(open.into_iter().map(Exchange::finish)).await
}

fn passed(answers: &[Exchange]) -> usize {
    answers.iter().filter(|answer| answer.status == 200).count()
}

#[tokio::test]
async fn new_callers_meet_what_was_made_before_them() {
    let lagging = start().await;
    let gateway = &lagging.gateway;
    let guard = plugin(
        "guard",
        json!({ "guardrail": { "leg": "REQUEST", "patterns": [{ "regex": "PRJ-[0-9]+", "action": "DENY" }] } }),
    );
    let in_query = json!({ "authentication": { "keyParameters": ["key"] } });
    let services = |names: [&str; 3], guards: &[Value], limits: &[Value]| {
        [
            gateway.service(names[0], json!({ "plugins": guards })),
            web(&lagging, names[1], limits, json!({})),
            web(&lagging, names[2], limits, in_query.clone()),
        ]
    };
    let guards = [guard];
    let limits = [hourly(1)];
    // A first use of a feature may ask every node for its version, which the lagging one would not answer.
    gateway.api.task(&gateway.ann, json!({})).await;
    gateway.apply(&services(["first", "second", "third"], &guards, &limits)).await;
    gateway.apply(&services(["ai", "web", "query"], &[], &[])).await;

    let answers = send_behind(&lagging, async {
        gateway.api.apply(&services(["ai", "web", "query"], &guards, &limits)).await;
        let key = gateway.api.caller("tom").await;
        let task = gateway.api.task(&gateway.ann, json!({})).await;
        let secret = chat("gpt-ok").saying("PRJ-7");
        let mut calls = vec![
            secret.call(&key),
            secret.call(&task.token),
            secret.anonymous().header("x-api-key", &key),
            chat("gpt-ok").anonymous().header("x-api-key", &key),
        ];
        calls.extend(vec![get("web", "/").token(&key); 4]);
        calls.extend(vec![get("query", &format!("/?key={key}&page=2")); 4]);
        calls
    })
    .await;

    let codes: Vec<_> = answers[..4].iter().map(|answer| answer.code()).collect();
    assert_eq!(codes, ["GUARD_DENIED", "GUARD_DENIED", "GUARD_DENIED", ""]);
    assert_eq!(gateway.openai.last_json()["messages"][0]["content"], "hi");
    assert_eq!([passed(&answers[4..8]), passed(&answers[8..])], [1, 1]);
    for seen in lagging.upstream.seen() {
        assert!(seen.header("authorization").is_none() && !seen.target.contains("key="), "{seen:?}");
    }
}

#[tokio::test]
async fn a_request_that_cannot_start_over_is_refused() {
    let lagging = start().await;
    let gateway = &lagging.gateway;
    let early = plugin(
        "early",
        json!({ "phase": "PRE_AUTH", "rateLimit": { "limit": 99, "window": { "hours": 1 }, "key": { "eval": "'all'" } } }),
    );
    let marks = only(&[marking("untrusted", "true")]);
    let services = |limits: &[Value]| {
        [
            web(&lagging, "early", &[std::slice::from_ref(&early), limits].concat(), json!({})),
            web(&lagging, "marking", limits, marks.clone()),
            web(&lagging, "same", std::slice::from_ref(&early), json!({})),
        ]
    };
    gateway.apply(&services(&[])).await;
    let task = gateway.api.task(&gateway.ann, json!({})).await;
    until("the task at both nodes", async || lagging.seems_unmarked(&task.token).await.then_some(())).await;
    let marked = gateway.api.task(&gateway.ann, json!({})).await;
    assert_eq!(gateway.call(get("marking", "/").token(&marked.token)).await.status, 200);

    let mut calls = Vec::new();
    let answers = send_behind(&lagging, async {
        gateway.api.apply(&services(&[hourly(9)])).await;
        let key = gateway.api.caller("tom").await;
        assert_eq!(gateway.call(get("marking", "/").token(&task.token)).await.status, 200);
        calls =
            vec![get("early", "/").token(&key), get("marking", "/").token(&task.token), get("same", "/").token(&key)];
        calls.clone()
    })
    .await;

    // A request that the node has read only after the log meets the limit at once.
    let is_limited = |answer: &Exchange| answer.headers.iter().any(|(_, value)| value.starts_with("\"hourly\""));
    for (answer, call) in answers.iter().zip(&calls).take(2) {
        if !is_limited(answer) {
            assert_eq!(answer.short(), (503, "VIEW_TOO_OLD"));
            assert!(answer.text().contains("Send the request again."), "{}", answer.text());
            assert!(is_limited(&Exchange::open(lagging.behind, call.clone()).await.finish().await));
        }
    }
    assert_eq!(answers[2].status, 200);
}

#[tokio::test]
async fn only_a_callers_own_new_budget_refuses_a_newly_marked_call() {
    let lagging = start().await;
    let Lagging { gateway, upstream, .. } = &lagging;
    let marks = only(&[marking("untrusted", "true")]);
    let models = ["ai", "capped"].map(|name| with(gateway.service(name, json!({})), json!({ "spec": marks })));
    let budget = |name: &str, more: Value| resource("Budget", name, with(json!({ "every": "DAY", "total": 0 }), more));
    gateway.apply(&models).await;
    gateway
        .apply(&[
            service("marking", &upstream.url(), marks),
            resource("Group", "staff", json!({})),
            budget("first", json!({ "for": { "user": "bob" } })),
        ])
        .await;

    let mut tokens = Vec::new();
    for (name, groups) in [("free", vec![]), ("user", vec![]), ("key", vec![]), ("member", vec!["staff"])] {
        let key = gateway.api.caller_of(name, json!({ "groups": groups })).await;
        let task = gateway.api.task(&key, json!({})).await;
        until("the task at both nodes", async || lagging.seems_unmarked(&task.token).await.then_some(())).await;
        tokens.push(task.token);
    }

    let answers = send_behind(&lagging, async {
        let budgets = [
            budget("of-user", json!({ "for": { "user": "user" } })),
            budget("of-key", json!({ "for": { "key": "key-key" } })),
            budget("of-staff", json!({ "for": { "group": "staff" } })),
            budget("of-service", json!({ "services": ["capped"] })),
        ];
        gateway.api.apply(&budgets).await;
        for token in &tokens {
            assert_eq!(gateway.call(get("marking", "/").token(token)).await.status, 200);
        }
        let calls = tokens.iter().map(|token| chat("gpt-ok").call(token));
        calls.chain([chat("gpt-ok").at("capped").call(&tokens[0])]).collect()
    })
    .await;

    assert_eq!(answers[0].short(), (200, ""));
    for answer in &answers[1..] {
        assert!(["VIEW_TOO_OLD", "BUDGET_EXCEEDED"].contains(&answer.code()), "{}", answer.text());
    }
}
