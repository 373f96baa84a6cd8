//! Stale responses. The upstream's `Age` makes them so, without waiting.

use serde_json::json;

use crate::{
    fixtures::cache::{Manual, anonymous, asking, begin, plugin, scripted, start, told, with_http},
    support::{
        cluster::Cluster,
        http::{Call, get},
        manifest::secret,
        until,
    },
};

/// Fetches a response that has been stale for 100 seconds.
fn aged(target: &str, directives: &str) -> Call {
    asking(target, &[("cache-control", &format!("max-age=100, {directives}")), ("age", "200"), ("etag", "\"a\"")])
}

#[tokio::test]
async fn a_304_renews_the_stored_response() {
    let (cluster, upstream) = start(json!({})).await;
    cluster.call(&aged("/", "public")).await;
    let call = asking("/", &[("status", "304"), ("x-new", "1")]).header("If-None-Match", "\"the caller's\"");
    let renewed = cluster.call(&call).await;
    assert_eq!(upstream.seen()[1].header("if-none-match"), Some("\"a\""));
    assert_eq!((renewed.status, told(&renewed)), (200, "fwd=stale; fwd-status=304"));
    let hit = cluster.call(&get("svc", "/")).await;
    assert_eq!((told(&hit), &*hit.text(), hit.header("x-new")), ("hit", "response 1", Some("1")));
}

#[tokio::test]
async fn a_304_that_is_personal_or_about_another_response_renews_nothing() {
    let (cluster, _upstream) = start(json!({})).await;
    for (name, value) in [("set-cookie", "id=1"), ("cache-control", "private"), ("vary", "x-a"), ("etag", "\"b\"")] {
        let target = format!("/{name}");
        cluster.call(&aged(&target, "public")).await;
        let answer = cluster.call(&asking(&target, &[("status", "304"), (name, value)])).await;
        assert_eq!((answer.status, answer.header(name)), (200, Some(if name == "etag" { "\"a\"" } else { value })));
        assert_eq!(told(&cluster.call(&get("svc", &target)).await), crate::fixtures::cache::STORED, "{name}");
    }
}

#[tokio::test]
async fn a_stale_response_stands_in_for_an_error_where_it_says_so() {
    let (cluster, _upstream) = start(json!({})).await;
    for (target, directives, failure, status) in [
        ("/1", "stale-if-error=900", "503", 200),
        ("/2", "stale-if-error=900", "reset", 200),
        ("/3", "stale-if-error=900", "403", 403),
        ("/4", "stale-if-error=50", "503", 503),
        ("/5", "stale-if-error=900, must-revalidate", "reset", 502),
        ("/6", "public", "reset", 502),
        ("/7", "stale-if-error=900, no-cache", "reset", 502),
        ("/8", "stale-if-error=900, proxy-revalidate", "reset", 502),
        ("/9", "stale-if-error=900, s-maxage=100", "reset", 200),
        ("/10", "s-maxage=100", "reset", 502),
    ] {
        let stored = cluster.call(&aged(target, directives)).await;
        let answer = cluster.call(&asking(target, &[("status", failure)])).await;
        assert_eq!((answer.status, answer.body == stored.body), (status, status == 200), "{target}");
        assert_eq!(told(&answer).ends_with("detail=stale-if-error"), status == 200);
    }
}

#[tokio::test]
async fn s_maxage_forbids_only_the_staleness_that_the_response_does_not_allow() {
    let (cluster, _upstream) = start(json!({})).await;
    for (target, directives, is_hit) in [
        ("/1", "s-maxage=1, stale-while-revalidate=900", true),
        ("/2", "s-maxage=1, stale-while-revalidate=59", false),
        ("/3", "s-maxage=1, stale-while-revalidate=900, proxy-revalidate", false),
    ] {
        cluster.call(&aged(target, directives)).await;
        let answer = cluster.call(&get("svc", target).header("Cache-Control", "max-stale")).await;
        assert_eq!(told(&answer) == "hit", is_hit, "{directives}");
    }
}

#[tokio::test]
async fn callers_do_not_wait_for_the_one_revalidation_in_the_background() {
    let cluster = Cluster::start().await;
    let (upstream, call) = (Manual::behind(&cluster).await, get("svc", "/"));
    let mut first = begin(&cluster, &call).await;
    Manual::respond(upstream.next().await, "max-age=0, stale-while-revalidate=900", "old").await;
    first.answer().await;
    for _ in 0..5 {
        assert_eq!(cluster.call(&call).await.text(), "old");
    }
    Manual::respond(upstream.next().await, "max-age=900", "new").await;
    until("the new response", async || (cluster.call(&call).await.text() == "new").then_some(())).await;
    assert!(upstream.0.into_std().unwrap().accept().is_err(), "there was another request");
}

#[tokio::test]
async fn a_request_in_the_background_passes_later_plugins_header_rules_and_credentials() {
    let (cluster, upstream) = (Cluster::start().await, scripted().await);
    let token = cluster.api.caller("alice").await;
    for (phase, caller) in [
        ("POST_AUTH", json!({ "key": "X-User", "eval": "ctx.user.metadata.name" })),
        ("PRE_AUTH", json!({ "key": "X-User", "value": "alice" })),
    ] {
        let http = json!({
            "pluginOrder": "AS_WRITTEN",
            "plugins": [
                plugin("before", json!({ "phase": phase, "path": { "addPrefix": "/before" } })),
                plugin("cache", json!({ "phase": phase, "cache": {} })),
                plugin("behind", json!({ "path": { "addPrefix": "/behind" } })),
            ],
            "header": { "addRequestHeaders": [caller] },
            "auth": { "bearer": { "fromSecret": "key" } },
        });
        let service = with_http(&upstream.url(), http);
        cluster.api.apply(&[secret("key", "k1"), if phase == "PRE_AUTH" { anonymous(service) } else { service }]).await;
        let old = cluster.call(&aged("/a", "stale-while-revalidate=900").token(&token)).await;
        upstream.only();
        let call = get("svc", "/a").token(&token);
        let part = cluster.call(&call.clone().header("Range", "bytes=0-0")).await;
        assert_eq!((part.status, told(&part)), (206, "hit"));
        until("the new response", async || (cluster.call(&call).await.body != old.body).then_some(())).await;
        let seen = upstream.only();
        assert_eq!((&*seen.target, seen.header("range")), ("/behind/before/a", None));
        assert_eq!((seen.header("x-user"), seen.header("authorization")), (Some("alice"), Some("Bearer k1")));
    }
}
