//! Rate limits without a quorum, and their refunds.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use octelium_api::control::{ListRateLimitsRequest, RateLimitSelector};
use serde_json::{Value, json};

use crate::{
    ports::free,
    support::{
        api::{Api, violations},
        cluster::DOMAIN,
        http::{Connection, get},
        llm::{Gateway, ask::chat, model, with},
        manifest::service,
        until,
    },
};

const SURVIVOR: usize = 2;

fn hourly(name: &str, limit: Value) -> Value {
    let limit = with(json!({ "window": { "hours": 1 } }), limit);
    json!({ "name": name, "condition": { "matchAny": true }, "rateLimit": limit })
}

/// An anonymous Service with a counter for each path.
fn limited(name: &str, limit: Value) -> Value {
    let plugin = hourly("paths", with(json!({ "key": { "eval": "ctx.request.http.path" } }), limit));
    let http = json!({ "plugins": [plugin], "response": { "direct": { "inline": "ok" } } });
    service(
        name,
        "",
        json!({ "isAnonymous": true, "authorization": null, "config": { "upstream": null, "http": http } }),
    )
}

/// How many requests the survivor admits, and the status of the next.
async fn use_up(gateway: &Gateway, service: &str, path: &str) -> (usize, u16) {
    let mut connection = Connection::plain(gateway.nodes[SURVIVOR].process().http).await;
    for admitted in 0..100 {
        let status = connection.call(&get(service, path)).await.status;
        if status != 200 {
            return (admitted, status);
        }
    }
    panic!("{service} has no limit");
}

/// Waits until the log has counted so many requests, and returns its count.
async fn counted(gateway: &Gateway, path: &str, least: u64) -> u64 {
    let (node, root) = (gateway.nodes[SURVIVOR].process(), gateway.nodes[0].read("data/root.token"));
    let api = Api::anonymous(node.https, &node.ca_file(), &format!("octelium-api.{DOMAIN}"));
    let api = api.with(&until("a log-in", async || api.try_log_in(&root, &[]).await.ok()).await.access_token);
    until("the requests to be counted", async || {
        let selector = Some(RateLimitSelector { key: format!("eval:{path}"), ..Default::default() });
        let request = ListRateLimitsRequest { selector, ..Default::default() };
        let listed = api.control().list_rate_limits(request).await.ok()?.into_inner().rate_limits;
        listed.first().map(|counter| counter.used).filter(|used| *used >= least)
    })
    .await
}

#[tokio::test]
async fn without_a_quorum_a_node_enforces_its_part_or_refuses_at_once() {
    let mut gateway = Gateway::three_at([free(), free(), free()]).await;
    let local = |limit| json!({ "limit": limit, "onUnavailable": "LOCAL" });
    gateway
        .apply(&[limited("local", local(30)), limited("tiny", local(2)), limited("strict", json!({ "limit": 5 }))])
        .await;
    until("the strict limit", async || (use_up(&gateway, "strict", "/spent").await.1 == 429).then_some(())).await;
    let mut elsewhere = Connection::plain(gateway.nodes[0].process().http).await;
    for _ in 0..15 {
        until("a token", async || (elsewhere.call(&get("local", "/half")).await.status == 200).then_some(())).await;
    }
    counted(&gateway, "/half", 3).await;

    for node in &mut gateway.nodes[..SURVIVOR] {
        node.process.take().unwrap().kill().await;
    }
    assert_eq!(use_up(&gateway, "local", "/first").await, (10, 429), "before the loss is noticed");
    assert_eq!(use_up(&gateway, "tiny", "/").await, (1, 429));
    assert!(use_up(&gateway, "local", "/half").await.0 < 10, "a part of what was left");
    until("a refusal before `rateLimitWait`", async || {
        let (mut connection, began) = (Connection::plain(gateway.nodes[SURVIVOR].process().http).await, Instant::now());
        let refused = connection.call(&get("strict", "/new")).await;
        assert_eq!(refused.short(), (503, "RATE_LIMIT_UNAVAILABLE"));
        assert!(refused.text().contains("`onUnavailable: LOCAL`"), "{}", refused.text());
        (began.elapsed() < Duration::from_secs(1)).then_some(())
    })
    .await;

    gateway.nodes[SURVIVOR].process.take().unwrap().signal("TERM").await;
    gateway.nodes[SURVIVOR].restart().await;
    assert_eq!(use_up(&gateway, "local", "/first").await, (0, 429), "a restart renews no part");
    assert_eq!(use_up(&gateway, "local", "/second").await, (10, 429));
    assert_eq!(use_up(&gateway, "strict", "/spent").await, (0, 503));

    gateway.nodes[1].restart().await;
    until("the strict limit to serve", async || (use_up(&gateway, "strict", "/back").await.0 > 0).then_some(())).await;
    assert_eq!(counted(&gateway, "/second", 10).await, 10);
}

#[tokio::test]
async fn a_call_that_gets_no_slot_uses_up_no_rate_limit() {
    let gateway = Gateway::with(&["--rate-limit-wait", "5s"], &[]).await;
    let mut own = model("own", &["oai/gpt-stalled"]);
    own["targets"][0]["maxConcurrent"] = 1.into();
    let models = [own, model("quick", &["oai/gpt-ok"])];
    let plugins = [
        hourly("strict", json!({ "limit": 2 })),
        hourly("local", json!({ "limit": 2, "mode": "LOCAL" })),
        hourly("smooth", json!({ "limit": 1, "mode": "SMOOTH", "burst": 1 })),
    ];
    let queued = |queue: Value| gateway.service("ai", json!({ "models": models, "plugins": plugins, "queue": queue }));
    gateway.apply(&[queued(json!({ "size": 0 }))]).await;
    let mut running = gateway.open(&chat("own").stream()).await;
    running.read_until(|text| text.contains("Hello")).await;

    for (queue, code) in [(json!({ "timeout": "50ms" }), "QUEUE_TIMEOUT"), (json!({ "size": 0 }), "QUEUE_FULL")] {
        gateway.apply(&[queued(queue)]).await;
        for _ in 0..3 {
            assert_eq!(gateway.ask(&chat("quick")).await.short(), (429, code));
        }
    }
    running.leave();
    until("the slot", async || (gateway.ask(&chat("quick")).await.status == 200).then_some(())).await;
    assert_eq!(gateway.ask(&chat("quick")).await.short(), (429, "RATE_LIMITED"), "what was served counts");

    let idle = limited("idle", json!({ "limit": 1, "mode": "SMOOTH", "onUnavailable": "LOCAL" }));
    let found = violations(&gateway.api.try_apply(&idle.to_string()).await.unwrap_err());
    assert!(found.len() == 1 && found[0].0.ends_with("onUnavailable"), "{found:?}");
}

/// How many requests pass if twenty clients send so many each.
async fn burst(gateway: &Gateway, service: &str, each: usize) -> usize {
    let client = async || {
        let mut connection = Connection::plain(gateway.nodes[0].process().http).await;
        let mut admitted = 0_usize;
        for _ in 0..each {
            admitted += usize::from(connection.call(&get(service, "/")).await.status == 200);
        }
        admitted
    };
    join_all((0..20).map(|_| client())).await.into_iter().sum()
}

#[tokio::test]
async fn a_crash_after_a_burst_takes_less_than_a_hundredth_of_a_month() {
    let mut gateway = Gateway::with(&["--rate-limit-wait", "30s"], &[]).await;
    gateway.apply(&[limited("monthly", json!({ "limit": 1_000, "window": { "hours": 720 } }))]).await;
    assert_eq!(burst(&gateway, "monthly", 20).await, 400);

    gateway.nodes[0].process.take().unwrap().kill().await;
    gateway.nodes[0].restart().await;
    let rest = burst(&gateway, "monthly", 35).await;
    assert!((591..=600).contains(&rest), "{rest}");
}
