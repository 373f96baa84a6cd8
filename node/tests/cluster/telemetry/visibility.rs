//! Headers and bodies in access records.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use crate::{
    fixtures::telemetry::anonymous,
    support::{
        cluster::Cluster,
        collector::assert_has,
        http::{Call, get, post},
        manifest::{secret, service},
        upstream::{Upstream, answer},
    },
};

/// `entry.info.http` of a request's record.
async fn recorded(cluster: &Cluster, call: &Call) -> Value {
    let id = cluster.call(call).await.header("x-request-id").unwrap().to_owned();
    cluster.record(&id, |record| record["requestId"] == id).await["entry"]["info"]["http"].take()
}

#[tokio::test]
async fn headers_are_recorded_as_asked_and_credentials_never() {
    let cluster = Cluster::start().await;
    let headers = [("X-Served", "1"), ("Set-Cookie", "a=hidden"), ("Location", "/?hidden"), ("X-Upstream", "hidden")];
    let upstream = Upstream::start(move |_| answer("200 OK", &headers, "")).await;
    let with = |visibility: Value| {
        let auth = json!({ "custom": { "header": "X-Upstream", "value": { "fromSecret": "key" } } });
        json!({ "config": { "http": { "visibility": visibility, "auth": auth } } })
    };
    let all = json!({ "includeAllRequestHeaders": true, "includeAllResponseHeaders": true, "excludeRequestHeaders": ["X-PRIVATE"] });
    let listed = json!({ "includeRequestHeaders": ["x-TENANT", "Authorization", "Cookie", "Idempotency-Key"] });
    let services = [("all", all), ("listed", listed)].map(|(name, block)| service(name, &upstream.url(), with(block)));
    cluster.api.apply(&[&services[..], &[secret("key", "hidden")]].concat()).await;
    let token = cluster.api.caller("alice").await;
    let call = |host, token| {
        let call = get(host, "/")
            .token(token)
            .header("X-Tenant", "\"a\"")
            .header("X-Tenant", "b")
            .header("Idempotency-Key", "1");
        let names = [
            "Cookie",
            "X_Api_Key",
            "X-AccessToken",
            "X-Original-URI",
            "X-Private",
            "X-Upstream",
            "Proxy-Authorization",
        ];
        names.into_iter().fold(call, |call, name| call.header(name, "hidden"))
    };

    let expected = json!({ "host": "all.octelium.test", "x-tenant": "\"a\"" });
    let http = recorded(&cluster, &call("all", &token)).await;
    assert_eq!((&http["request"]["headers"], &http["response"]["headers"]["x-served"]), (&expected, &json!("1")));
    let refused = recorded(&cluster, &call("all", "hidden")).await;
    assert_has(&refused, json!({ "request": { "headers": expected }, "response": { "code": 401 } }));
    let http = recorded(&cluster, &call("listed", &token)).await;
    assert_eq!(http["request"]["headers"], json!({ "X-Tenant": "\"a\"", "Idempotency-Key": "1" }));
    assert_eq!(http["response"].get("headers"), None);
    let (_, text) = cluster.stop_with_text().await;
    assert!(!text.contains("hidden") && !text.contains(&token), "{text}");
}

#[tokio::test]
async fn bodies_are_recorded_up_to_their_limit_and_pass_whole() {
    const LIMIT: usize = 32 << 10;
    let (cluster, upstream) = (Cluster::start().await, Upstream::echo().await);
    let all = json!({ "enableRequestBody": true, "enableRequestBodyMap": true, "enableResponseBody": true, "enableResponseBodyMap": true });
    for is_buffered in [false, true] {
        let http = json!({ "visibility": all, "enableRequestBuffering": is_buffered });
        cluster.api.apply(&[anonymous("api", &upstream.url(), json!({ "http": http }))]).await;
        let deep = format!("{{\"a\":{}{}}}", "[".repeat(20), "]".repeat(20));
        let padded = |bytes: usize| format!("{:bytes$}", "{\"a\":1}");
        for (body, is_map) in [(padded(LIMIT), true), (padded(LIMIT + 1), false), ("[1]".into(), false), (deep, false)]
        {
            let (map, prefix) = (is_map.then(|| json!({ "a": 1 })), STANDARD.encode(&body[..body.len().min(LIMIT)]));
            assert_has(
                &recorded(&cluster, &post("api", "/", &body)).await,
                json!({
                    "request": { "body": (body.len() <= LIMIT).then_some(&prefix), "bodyMap": map },
                    "response": { "body": prefix, "bodyMap": map, "bodyBytes": body.len() },
                }),
            );
            assert_eq!(upstream.only().body, body.as_bytes());
        }
    }
}
