//! The cache plugin: what it stores, and what it answers with.

#[cfg(feature = "lua")]
mod scripts;

use octelium_node::config::Settings;
use serde_json::json;

use crate::{
    fixtures::cache::{
        Manual, STORED, anonymous, asking, begin, cached, plugin, scripted, shared, start, stats, told, with_http,
    },
    support::{
        cluster::Cluster,
        http::{Call, get, post},
        until,
        upstream::{Reply, Upstream},
    },
};

#[tokio::test]
async fn p_g07_a_response_is_served_again_until_its_ttl_is_over() {
    let (cluster, _upstream) = start(json!({ "ttl": { "seconds": 2 }, "useXCacheHeader": true })).await;
    let call = asking("/", &[("status", "203"), ("x-custom", "kept"), ("cache-control", "max-age=3600")]);
    let mut fetched = cluster.call(&call).await;
    assert_eq!(fetched.header("x-cache"), Some("MISS"));
    for wanted in ["HIT", "MISS", "HIT"] {
        until(wanted, async || {
            let answer = cluster.call(&call).await;
            assert_eq!((answer.status, answer.header("x-custom")), (203, Some("kept")));
            assert_eq!(answer.body == fetched.body, answer.header("x-cache") == Some("HIT"));
            fetched = answer;
            (fetched.header("x-cache") == Some(wanted)).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn p_g08_a_hit_passes_the_whole_pipeline() {
    let cluster = Cluster::start().await;
    let text = "compressible ".repeat(500);
    let chunk = format!("{:x}\r\n{text}\r\n", text.len());
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nVary: Accept-Encoding\r\nTransfer-Encoding: chunked";
    let upstream =
        Upstream::start(move |_| Reply::Bytes(format!("{head}\r\n\r\n{chunk}{chunk}0\r\n\r\n").into())).await;
    let limit = json!({ "rateLimit": { "limit": 4, "window": { "hours": 1 }, "mode": "LOCAL" } });
    let http = json!({
        "plugins": [plugin("cache", json!({ "cache": {} })), plugin("limit", limit), plugin("unused", json!({ "cache": shared() }))],
        "compression": {},
    });
    cluster.api.apply(&[with_http(&upstream.url(), http)]).await;
    let plain = get("svc", "/").token(&cluster.api.caller("alice").await);
    let mut connection = cluster.connect_tls("svc").await;
    for (call, coding) in [(plain.clone(), None), (plain.clone().header("Accept-Encoding", "gzip"), Some("gzip"))] {
        let (miss, hit) = (connection.call(&call).await, connection.call(&call).await);
        assert_eq!((told(&hit), hit.header("content-encoding")), ("hit", coding));
        assert_eq!(hit.text() == text.repeat(2), coding.is_none());
        assert!(hit.header("age").is_some() && hit.header("x-cache").is_none());
        assert_ne!(hit.header("x-request-id"), miss.header("x-request-id"));
    }
    assert_eq!(upstream.seen().len(), 2);
    assert_eq!(connection.call(&plain).await.status, 429, "hits are counted");
    assert_eq!(cluster.call(&get("svc", "/")).await.status, 401);
}

#[tokio::test]
async fn ranges_conditions_and_head_are_answered_from_the_whole_response() {
    let (cluster, upstream) = start(json!({})).await;
    cluster.call(&asking("/", &[("etag", "\"a\"")])).await;
    for (headers, status, body, range) in [
        (&[("Range", "bytes=1-3")][..], 206, "esp", Some("bytes 1-3/10")),
        (&[("Range", "bytes=-1")], 206, "1", Some("bytes 9-9/10")),
        (&[("Range", "bytes=7-99999999999999999999999")], 206, "e 1", Some("bytes 7-9/10")),
        (&[("Range", "bytes=10-")], 416, "", Some("bytes */10")),
        (&[("Range", "bytes=0-,0-,0-")], 200, "response 1", None),
        (&[("Range", "bytes=3-1")], 200, "response 1", None),
        (&[("Range", "bytes=0-0"), ("If-Range", "\"a\"")], 206, "r", Some("bytes 0-0/10")),
        (&[("Range", "bytes=0-0"), ("If-Range", "W/\"a\"")], 200, "response 1", None),
        (&[("If-None-Match", "\"b\", W/\"a\"")], 304, "", None),
        (&[("If-None-Match", "\"b\"")], 200, "response 1", None),
    ] {
        let got =
            cluster.call(&headers.iter().fold(get("svc", "/"), |call, (name, value)| call.header(name, value))).await;
        assert_eq!((got.status, &*got.text(), got.header("content-range")), (status, body, range), "{headers:?}");
    }
    let head = cluster.call(&Call::new("HEAD", "svc", "/")).await;
    assert_eq!((told(&head), head.header("content-length")), ("hit", Some("10")));
    assert_eq!(cluster.call(&get("svc", "/other").header("Cache-Control", "only-if-cached")).await.status, 504);
    upstream.only();
}

#[tokio::test]
async fn an_encoded_response_varies_by_accept_encoding_without_saying_so() {
    let (cluster, _upstream) = start(json!({})).await;
    for (target, vary) in [("/silent", "x-other"), ("/other", "vary")] {
        let gzip = asking(target, &[("content-encoding", "gzip"), (vary, "Origin")]).header("Accept-Encoding", "gzip");
        assert_eq!([told(&cluster.call(&gzip).await), told(&cluster.call(&gzip).await)], [STORED, "hit"]);
        let plain = cluster.call(&get("svc", target)).await;
        assert_eq!((told(&plain), plain.header("content-encoding")), ("fwd=vary-miss; stored", None));
    }
}

#[tokio::test]
async fn the_tag_of_a_compressed_response_is_confirmed_from_the_cache() {
    let (cluster, upstream) = (Cluster::start().await, scripted().await);
    for phase in ["PRE_AUTH", "POST_AUTH"] {
        let plugins = [plugin("cache", json!({ "phase": phase, "cache": {} }))];
        let http = json!({ "plugins": plugins, "compression": { "minSize": 1 } });
        cluster.api.apply(&[anonymous(with_http(&upstream.url(), http))]).await;
        let call = asking("/", &[("etag", "\"a\""), ("content-type", "text/plain")]).header("Accept-Encoding", "br");
        let first = cluster.call(&call).await;
        let again = cluster.call(&call.header("If-None-Match", first.header("etag").unwrap())).await;
        assert_eq!((again.status, told(&again), again.header("etag")), (304, "hit", first.header("etag")), "{phase}");
    }
}

#[tokio::test]
async fn some_requests_bypass_the_cache() {
    let (cluster, _upstream) = start(json!({ "key": { "eval": "ctx.request.http.headers['x-key']" } })).await;
    let call = || get("svc", "/").header("X-Key", "a");
    cluster.call(&call()).await;
    for (call, detail) in [
        (get("svc", "/"), "key"),
        (get("svc", "/").header("X-Key", ""), "key"),
        (call().header("Cache-Control", "No-Store"), "no-store"),
        (call().header("If-Match", "\"a\""), "precondition"),
        (call().header("Accept", "text/html, text/event-stream"), "stream"),
        (call().header("X-Accel-Buffering", "no"), "stream"),
    ] {
        assert_eq!(told(&cluster.call(&call).await), format!("fwd=bypass; detail={detail}"));
    }
    assert_eq!(cluster.call(&get("svc", "/any").header("X-Key", "a")).await.text(), "response 1");
    assert_eq!(told(&cluster.call(&call().header("Pragma", "no-cache")).await), "fwd=request; stored");
}

#[tokio::test]
async fn responses_to_unsafe_methods_are_stored_by_their_body_where_that_is_allowed() {
    let (cluster, upstream) = start(json!({ "allowUnsafeMethods": true })).await;
    for (body, response) in [("a", "response 1"), ("b", "response 2"), ("a", "response 1"), ("", "response 3")] {
        assert_eq!(cluster.call(&post("svc", "/", body)).await.text(), response);
    }
    assert_eq!(told(&cluster.call(&post("svc", "/", "a").header("Content-Type", "text/csv")).await), STORED);
    assert_eq!(told(&cluster.call(&get("svc", "/")).await), STORED);
    let large = vec![b'x'; (128 << 10) + 1];
    assert_eq!(told(&cluster.call(&post("svc", "/", &large)).await), "fwd=bypass; detail=body");
    assert_eq!(upstream.seen().pop().unwrap().body, large);
}

#[tokio::test]
async fn before_authentication_only_anonymous_services_are_cached() {
    let (cluster, upstream) = (Cluster::start().await, scripted().await);
    let http = json!({
        "plugins": [plugin("cache", json!({ "phase": "PRE_AUTH", "cache": shared() }))],
        "header": { "addResponseHeaders": [{ "key": "X-Rule", "value": "once", "append": true }] },
    });
    let service = with_http(&upstream.url(), http);
    cluster.api.apply(&[anonymous(service.clone())]).await;
    for wanted in [STORED, "hit"] {
        let answer = cluster.call(&get("svc", "/")).await;
        assert_eq!((told(&answer), answer.header("x-rule")), (wanted, Some("once")));
    }
    cluster.api.apply(&[service]).await;
    let call = get("svc", "/").token(&cluster.api.caller("alice").await);
    assert_eq!(told(&cluster.call(&call).await), "fwd=bypass; detail=phase");
    assert_eq!(cluster.call(&get("svc", "/")).await.status, 401);
}

#[tokio::test]
async fn many_callers_cause_one_request_unless_its_response_is_private() {
    let cluster = Cluster::with(Settings { workers: Some(2), ..Settings::default() }).await;
    let upstream = Manual::behind(&cluster).await;
    for (control, requests) in [("public", 1), ("private", 20)] {
        let mut callers = Vec::new();
        for _ in 0..20 {
            callers.push(begin(&cluster, &get("svc", &format!("/{control}"))).await);
        }
        for number in 0..requests {
            Manual::respond(upstream.next().await, control, &number.to_string()).await;
        }
        let mut bodies = std::collections::HashSet::new();
        for mut caller in callers {
            bodies.insert(caller.answer().await.text());
        }
        assert_eq!(bodies.len(), requests);
    }
}

#[tokio::test]
async fn a_request_that_hangs_holds_others_up_for_a_bounded_time() {
    let cluster = Cluster::start().await;
    let upstream = Manual::behind(&cluster).await;
    let _hanging = (begin(&cluster, &get("svc", "/")).await, upstream.next().await);
    let mut second = begin(&cluster, &get("svc", "/")).await;
    Manual::respond(upstream.next().await, "public", "own").await;
    assert_eq!(second.answer().await.text(), "own");
}

#[tokio::test]
async fn bodies_variants_and_the_store_are_bounded() {
    let cluster = Cluster::with(Settings { cache_bytes_max: Some(1 << 20), ..Settings::default() }).await;
    let upstream = Upstream::start(|seen| {
        let body = "x".repeat(seen.header("size").unwrap().parse().unwrap());
        let head = "HTTP/1.1 200 OK\r\nVary: Size\r\nTransfer-Encoding: chunked";
        Reply::Bytes(format!("{head}\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n", body.len()).into())
    })
    .await;
    cluster.api.apply(&[anonymous(cached(&upstream.url(), json!({ "maxSize": 100_000 })))]).await;
    let fetch = async |target: &str, size: usize| {
        assert_eq!(cluster.call(&get("svc", target).header("Size", &size.to_string())).await.body.len(), size);
    };
    fetch("/large", 100_001).await;
    assert_eq!(stats(&cluster.api).await.entries, 0);
    for size in 1..40 {
        fetch("/", size).await;
    }
    assert_eq!(stats(&cluster.api).await.entries, 16);
    for number in 0..30 {
        fetch(&format!("/{number}"), 100_000).await;
    }
    let bytes = stats(&cluster.api).await.bytes;
    assert!((800_000..=1 << 20).contains(&bytes), "{bytes}");
    crate::fixtures::cache::purge::purge(&cluster.api, ["", "", ""]).await;
    until("an empty store", async || (stats(&cluster.api).await.bytes == 0).then_some(())).await;
    until("the memory to be of use again", async || {
        let entries = stats(&cluster.api).await.entries;
        fetch(&format!("/{entries}"), 100_000).await;
        (entries == 8).then_some(())
    })
    .await;
}
