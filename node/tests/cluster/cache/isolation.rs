//! No caller gets another's response, and none chooses what others get.

use proptest::{collection::vec, prelude::Strategy, sample::select, strategy::ValueTree, test_runner::TestRunner};
use serde_json::json;

use crate::{
    fixtures::cache::{STORED, anonymous, asking, begin, cached, plugin, scripted, shared, start, told, with_http},
    support::{
        cluster::Cluster,
        http::{Call, get, post},
        manifest::merge,
        upstream::{Reply, Seen, Upstream, answer},
    },
};

const USERS: [&str; 3] = ["alice", "bob", "carol"];

/// Responds with the caller's name, under one `ETag` for all, and as cacheable as the request asks.
fn personal(seen: &Seen) -> Reply {
    let user =
        ["x-user", "authorization", "cookie", "x-api-key", "x-unkeyed"].iter().find_map(|name| seen.header(name));
    let (user, control) = (user.unwrap(), seen.header("reply-cache-control").unwrap());
    let headers = [("Cache-Control", control), ("ETag", "\"same\""), ("Vary", "X-User"), ("X-For", user)];
    match () {
        () if seen.header("fail").is_some() => answer("503 Down", &headers[3..], ""),
        () if seen.header("if-none-match").is_some() => answer("304 Not Modified", &headers, ""),
        () => answer("200 OK", &headers, if seen.method == "HEAD" { "" } else { user }),
    }
}

/// Batches of requests that are under way together, each with the number of its caller.
fn batches() -> impl Strategy<Value = Vec<Vec<(usize, &'static str, Call)>>> {
    let control = select(&[
        "public, max-age=600",
        "s-maxage=600",
        "public, no-cache",
        "private, max-age=600",
        "public, max-age=0, stale-while-revalidate=600",
        "public, max-age=0, stale-if-error=600",
    ]);
    let header = select(&[
        ("Accept", "*/*"),
        ("Fail", "1"),
        ("Range", "bytes=0-"),
        ("If-None-Match", "\"same\""),
        ("Cache-Control", "no-cache"),
        ("Cache-Control", "max-stale"),
        ("X_User", "alice"),
        ("Connection", "x-user"),
    ]);
    let request =
        (0..USERS.len(), select(&["GET", "GET", "GET", "GET", "HEAD", "POST"]), select(&["/a", "/b"]), control, header);
    let request = request.prop_map(|(user, method, target, control, (name, value))| {
        (user, method, Call::new(method, "svc", target).header("reply-cache-control", control).header(name, value))
    });
    vec(vec(request, 1..8), 50)
}

#[tokio::test]
async fn no_identity_ever_gets_the_response_of_another() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::start(personal).await);
    let mut tokens = Vec::new();
    for user in USERS {
        tokens.push(cluster.api.caller(user).await);
    }
    let by_default = cached(&upstream.url(), json!({ "allowUnsafeMethods": true }));
    let rule = json!({ "addRequestHeaders": [{ "key": "X-User", "eval": "ctx.user.metadata.name" }] });
    let by_vary = json!({ "plugins": [plugin("cache", json!({ "cache": shared() }))], "header": rule });
    let mut runner = TestRunner::deterministic();
    // In each case one thing alone tells callers apart: the Session, `Vary`, or a credential for the upstream.
    for (service, header) in [
        (by_default.clone(), "X-Unkeyed"),
        (with_http(&upstream.url(), by_vary), "X-Unkeyed"),
        (anonymous(by_default.clone()), "Authorization"),
        (anonymous(by_default.clone()), "Cookie"),
        (anonymous(by_default), "X-Api-Key"),
    ] {
        cluster.api.apply(&[service]).await;
        let mut hits = 0;
        for batch in batches().new_tree(&mut runner).unwrap().current() {
            let mut pending = Vec::new();
            for (user, method, call) in batch {
                let call = call.header("X-Octelium-Auth", &tokens[user]).header(header, USERS[user]);
                pending.push((USERS[user], method, begin(&cluster, &call).await));
            }
            for (user, method, mut connection) in pending {
                let answer = connection.answer_to(method).await;
                // Of another caller's failure it gets the status alone.
                let is_bare = answer.status == 503 && answer.header("x-for").is_none();
                assert!(is_bare || answer.header("x-for") == Some(user), "{header}: {user}: {answer:?}");
                assert!(answer.body.is_empty() || answer.text() == user, "{header}: {answer:?}");
                hits += usize::from(told(&answer) == "hit");
            }
        }
        assert!(hits > 10, "{header}: {hits} hits prove nothing");
    }
}

#[tokio::test]
async fn header_rules_are_applied_once_and_for_each_caller_of_a_shared_response() {
    let (cluster, upstream) = (Cluster::start().await, scripted().await);
    let rules = json!({ "addResponseHeaders": [
        { "key": "X-You", "eval": "ctx.user.metadata.name", "append": true },
        { "key": "Cache-Control", "value": "public" },
    ] });
    let http = json!({ "plugins": [plugin("cache", json!({ "cache": shared() }))], "header": rules });
    cluster.api.apply(&[with_http(&upstream.url(), http)]).await;
    for user in USERS {
        let token = cluster.api.caller(user).await;
        let answer = cluster.call(&get("svc", "/").token(&token)).await;
        assert_eq!((&*answer.text(), answer.header("x-you")), ("response 1", Some(user)));
        let private = cluster.call(&asking("/private", &[("cache-control", "private")]).token(&token)).await;
        assert_eq!(told(&private), "fwd=uri-miss", "a rule doesn't make it public");
    }
}

#[tokio::test]
async fn what_one_caller_sends_does_not_poison_the_response_of_others() {
    let (cluster, upstream) = start(json!({})).await;
    let call = || get("svc", "/");
    let lasting = |status| asking("/", &[("status", status), ("cache-control", "max-age=600")]);
    let varying = |vary| asking("/", &[("vary", vary)]);
    let attempts = [
        call().header("X-Forwarded-Host", "other.example").bytes(),
        call().header("X-HTTP-Method-Override", "DELETE").bytes(),
        call().header("X_Original_URL", "/other").bytes(),
        call().header("Origin", "https://other.example").bytes(),
        call().header("Authorization", "Basic YTpi").bytes(),
        [call().header("Content-Length", "3").bytes(), b"a=b".to_vec()].concat(),
        get("svc.octelium.test:1", "/").bytes(),
        get("svc", "/?").bytes(),
        post("svc", "/", "").bytes(),
        Call::new("HEAD", "svc", "/").bytes(),
        Call::new("OPTIONS", "svc", "/").bytes(),
        lasting("206").header("Range", "bytes=0-9").bytes(),
        lasting("200").header("reply-content-range", "bytes 0-9/99").bytes(),
        lasting("304").header("If-None-Match", "*").bytes(),
        lasting("400").bytes(),
        lasting("501").bytes(),
        asking("/", &[("status", "404")]).bytes(),
        asking("/", &[("set-cookie", "id=1"), ("cache-control", "public")]).bytes(),
        asking("/", &[("cache-control", "a=\", PRIVATE")]).bytes(),
        asking("/", &[("content-type", "text/event-stream")]).bytes(),
        varying("X-Lang").header("X-Lang", "xx").bytes(),
        varying("X-Lang").header("X-Lang", "").bytes(),
        varying("X-Lang").header("X_Lang", "xx").bytes(),
        varying("Accept").header("reply-vary", "x-lang").header("X-Lang", "xx").bytes(),
        varying("X-Lang; Accept").header("X-Lang", "xx").bytes(),
        varying("Accept, *").bytes(),
    ];
    for block in [json!({}), json!({ "key": { "eval": "ctx.request.http.uri + '.'" } })] {
        cluster.api.apply(&[anonymous(cached(&upstream.url(), block))]).await;
        for attempt in &attempts {
            let (mut connection, text) = (cluster.connect().await, String::from_utf8_lossy(attempt));
            connection.send(attempt).await;
            connection.answer_to(text.split(' ').next().unwrap()).await;
            let other = cluster.call(&call().header("Cache-Control", "only-if-cached")).await;
            assert_eq!(other.status, 504, "{text}");
        }
        assert!(told(&cluster.call(&call()).await).ends_with("stored"));
    }
}

#[tokio::test]
async fn a_response_that_breaks_off_or_has_trailers_is_not_stored() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::start(|seen| {
        let rest = match &*seen.target {
            "/short" => "Content-Length: 9\r\n\r\nhalf",
            "/chunked" => "Transfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n",
            _ => "Transfer-Encoding: chunked\r\n\r\n3\r\nall\r\n0\r\nX-Sum: 1\r\n\r\n",
        };
        Reply::Last(format!("HTTP/1.1 200 OK\r\n{rest}").into())
    })
    .await;
    cluster.api.apply(&[anonymous(cached(&upstream.url(), json!({})))]).await;
    for target in ["/short", "/chunked", "/trailers"] {
        begin(&cluster, &get("svc", target).header("Connection", "close")).await.rest().await;
    }
    let stats = crate::fixtures::cache::stats(&cluster.api).await;
    assert_eq!((stats.misses, stats.entries), (3, 0));
}

#[tokio::test]
async fn what_the_gateway_asks_the_upstream_in_another_way_is_stored_apart() {
    let (cluster, upstream) = (Cluster::start().await, scripted().await);
    let when = |name: &str| json!({ "match": format!("'{name}' in ctx.request.http.headers") });
    let prefix = |name: &str| plugin(name, json!({ "condition": when(name), "path": { "addPrefix": "/other" } }));
    let http = json!({
        "pluginOrder": "AS_WRITTEN",
        "plugins": [prefix("before"), plugin("cache", json!({ "cache": {} })), prefix("behind")],
        "header": { "addRequestHeaders": [{ "key": "X-Plan", "eval": "'rule' in ctx.request.http.headers ? 'a' : 'b'" }] },
    });
    let generated = "{'parent': 'default', 'http': {'path': {'addPrefix': ctx.request.http.headers['generated']}}}";
    let dynamic = json!({
        "configs": [{ "name": "named", "parent": "default" }],
        "rules": [{ "condition": when("named"), "configName": "named" }, { "condition": when("generated"), "eval": generated }],
    });
    let mut service = anonymous(with_http(&upstream.url(), http));
    merge(&mut service["spec"], json!({ "dynamicConfig": dynamic }));
    cluster.api.apply(&[service]).await;
    let names = ["plain", "before", "behind", "rule", "named", "generated", "generated"];
    for wanted in [STORED, "hit"] {
        for (number, name) in (1..).zip(names) {
            let answer = cluster.call(&get("svc", "/").header(name, &format!("/{number}"))).await;
            assert_eq!((told(&answer), answer.text()), (wanted, format!("response {number}")), "{name}");
        }
    }
}
