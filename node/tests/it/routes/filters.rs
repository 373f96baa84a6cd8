//! What a configuration does differently in a Service that stands for a route.

use serde_json::{Value, json};

use crate::{
    ports,
    support::{
        http::{Call, get},
        routes::{self, call, gateway, listening, put, route},
        until,
        upstream::{Upstream, answer},
    },
};

const HOST: &str = "shop.example.org:8080";

/// The header rules of every route, with more.
fn header(more: Value) -> Value {
    let mut header = json!({
        "host": { "preserve": true },
        "authorizationMode": "PASS",
        "forwardedMode": "SET",
        "keepUpstreamAddresses": true,
    });
    crate::support::manifest::merge(&mut header, more);
    header
}

#[tokio::test]
async fn a_route_changes_only_what_its_filters_say() {
    let (cluster, address) = (routes::cluster().await, ports::free());
    let upstream = Upstream::start(|seen| match seen.target.strip_prefix("/status/") {
        Some(status) => answer(&format!("{status} Failed"), &[], ""),
        None => answer("200 OK", &[("Access-Control-Allow-Origin", "*"), ("Server", "own")], ""),
    })
    .await;
    let (mirror, server) = (Upstream::ok().await, Upstream::start(|_| answer("401 Unauthorized", &[], "")).await);
    put(&cluster, &[gateway("web", json!([{ "name": "http", "port": 8080, "localPort": address.port() }]))]).await;
    listening(address).await;
    let serve = async |spec: Value| put(&cluster, &[route("shop", &upstream.url(), spec)]).await;

    let rules = header(json!({
        "addRequestHeaders": [{ "key": "X-Forwarded-Proto", "value": "https" }],
        "addResponseHeaders": [{ "key": "Server", "value": "shop" }],
    }));
    let http = json!({ "header": rules, "path": { "removePrefix": "/api" } });
    serve(json!({
        "config": { "upstream": { "mirrors": [{ "config": "m0" }] }, "http": http },
        "dynamicConfig": { "configs": [{ "name": "m0", "upstream": { "url": mirror.url() }, "http": http }] },
    }))
    .await;
    let preflight = Call::new("OPTIONS", HOST, "/api/a?b").header("Origin", "http://shop.example.org:8080");
    let preflight = preflight.header("Access-Control-Request-Method", "PUT").header("Authorization", "Basic eDp5");
    let answer = call(address, &preflight).await;
    let names = ["access-control-allow-origin", "vary", "server"];
    assert_eq!((answer.status, names.map(|name| answer.header(name))), (200, [Some("*"), None, Some("shop")]));
    for seen in [upstream.only(), until("the copy", async || mirror.seen().pop()).await] {
        assert_eq!(seen.target, "/a?b");
        for (name, value) in [
            ("host", Some(HOST)),
            ("authorization", Some("Basic eDp5")),
            ("x-forwarded-for", Some("127.0.0.1")),
            ("x-forwarded-proto", Some("https")),
            ("x-forwarded-prefix", None),
            ("user-agent", None),
        ] {
            assert_eq!(seen.header(name), value, "{name}");
        }
    }

    let retry = json!({ "maxRetries": 3, "statusCodes": [500], "initialInterval": { "milliseconds": 1 } });
    serve(json!({ "config": { "http": { "retry": retry } } })).await;
    for status in [500, 503] {
        assert_eq!(call(address, &get(HOST, &format!("/status/{status}"))).await.status, status);
    }
    let targets: Vec<_> = upstream.seen().into_iter().map(|seen| seen.target).collect();
    assert_eq!(targets, ["/status/500", "/status/500", "/status/500", "/status/503"]);

    // The listener's port counts, whatever the caller writes.
    let elsewhere = get("shop.example.org:1", "/a?b");
    for (http, location) in [
        (json!({ "response": { "redirect": { "hostname": "b.test" } } }), "http://b.test:8080/a?b"),
        (json!({ "response": { "redirect": { "scheme": "http" } } }), "http://shop.example.org/a?b"),
        (json!({ "redirectToHTTPS": true }), "https://shop.example.org/a?b"),
    ] {
        serve(json!({ "config": { "http": http } })).await;
        assert_eq!(call(address, &elsewhere).await.header("location"), Some(location));
    }

    let ask =
        json!({ "name": "ask", "condition": { "matchAny": true }, "externalAuthorization": { "config": "auth" } });
    let auth = json!({ "name": "auth", "upstream": { "url": server.url() } });
    serve(json!({ "config": { "http": { "plugins": [ask] } }, "dynamicConfig": { "configs": [auth] } })).await;
    assert_eq!(call(address, &elsewhere).await.status, 401);
    assert_eq!(server.only().header("x-original-url"), Some("http://shop.example.org:8080/a?b"));

    // As an Ingress has its source ranges.
    for (range, status) in [("127.0.0.0/8", 200), ("10.0.0.0/8", 403)] {
        let outside = format!("!['fd00::/8', '{range}'].exists(r, net.isIPInRange(ctx.request.ip, r))");
        let (condition, direct) = (json!({ "match": outside }), json!({ "statusCode": 403 }));
        let plugin = json!({ "name": "ranges", "phase": "PRE_AUTH", "condition": condition, "direct": direct });
        serve(json!({ "config": { "http": { "plugins": [plugin] } } })).await;
        assert_eq!(call(address, &get(HOST, "/")).await.status, status, "{range}");
    }
}
