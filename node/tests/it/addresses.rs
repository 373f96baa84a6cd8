//! What upstreams learn of where callers asked, and what callers read of where upstreams are.

use octelium_node::config::Settings;
use serde_json::{Value, json};

use crate::support::{
    cluster::Cluster,
    http::{Answer, Call, get},
    manifest::{merge, service},
    upstream::{Seen, Upstream, answer},
};

fn with(name: &str, url: &str, header: Value, path: Value) -> Value {
    let mut more = json!({ "isAnonymous": true, "authorization": null });
    merge(&mut more, json!({ "config": { "http": { "header": header, "path": path } } }));
    service(name, url, more)
}

/// Names and values of what tells where a request came from, sorted.
fn told(seen: &Seen) -> Vec<(String, String)> {
    let is_told = |name: &str| name.starts_with("x-forwarded-") || matches!(name, "forwarded" | "x-real-ip" | "host");
    let lines = seen.headers.iter().map(|(name, value)| (name.to_ascii_lowercase(), value.clone()));
    let mut told: Vec<_> = lines.filter(|(name, _)| is_told(name)).collect();
    told.sort();
    told
}

fn pairs(lines: &[(&str, &str)]) -> Vec<(String, String)> {
    lines.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// What applications behind nginx or Traefik go by.
#[tokio::test]
async fn an_upstream_is_told_who_asks_and_where_with_the_port() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let header = json!({ "forwardedMode": "SET", "host": { "preserve": true } });
    cluster.api.apply(&[with("svc", &upstream.url(), header, json!({ "removePrefix": "/v1" }))]).await;
    let call = |host: &str| {
        let forged = get(host, "/v1/x").header("X-Forwarded-For", "192.0.2.9").header("X_Forwarded_Host", "forged");
        forged.header("X-Forwarded-Proto", "https").header("Forwarded", "for=192.0.2.9")
    };
    assert_eq!(cluster.call(&call("svc.octelium.test:8080")).await.status, 200);
    let expected = [
        ("forwarded", "for=127.0.0.1;proto=http;host=\"svc.octelium.test:8080\""),
        ("host", "svc.octelium.test:8080"),
        ("x-forwarded-for", "127.0.0.1"),
        ("x-forwarded-host", "svc.octelium.test:8080"),
        ("x-forwarded-port", "8080"),
        ("x-forwarded-prefix", "/v1"),
        ("x-forwarded-proto", "http"),
        ("x-real-ip", "127.0.0.1"),
    ];
    assert_eq!(told(&upstream.only()), pairs(&expected));

    let mut connection = cluster.connect_tls("svc").await;
    assert_eq!(connection.call(&call("svc.default.octelium.test")).await.status, 200);
    let expected = [
        ("forwarded", "for=127.0.0.1;proto=https;host=svc.default.octelium.test"),
        ("host", "svc.octelium.test"),
        ("x-forwarded-for", "127.0.0.1"),
        ("x-forwarded-host", "svc.default.octelium.test"),
        ("x-forwarded-port", "443"),
        ("x-forwarded-prefix", "/v1"),
        ("x-forwarded-proto", "https"),
        ("x-real-ip", "127.0.0.1"),
    ];
    assert_eq!(told(&upstream.only()), pairs(&expected));
}

#[tokio::test]
async fn a_trusted_hop_says_who_asks_and_by_which_protocol() {
    let settings = Settings { trusted_hops: Some(vec!["127.0.0.1".to_owned()]), ..Settings::default() };
    let (cluster, upstream) = (Cluster::with(settings).await, Upstream::ok().await);
    cluster.api.apply(&[with("svc", &upstream.url(), json!({ "forwardedMode": "SET" }), Value::Null)]).await;
    let call = get("svc", "/").header("X-Forwarded-For", "2001:db8::7").header("X-Forwarded-Proto", "https");
    assert_eq!(cluster.call(&call).await.status, 200);
    let seen = upstream.only();
    assert_eq!(seen.header("x-forwarded-for"), Some("2001:db8::7"));
    assert_eq!(seen.header("x-forwarded-port"), Some("443"));
    assert_eq!(seen.header("forwarded"), Some("for=\"[2001:db8::7]\";proto=https;host=svc.octelium.test"));
}

#[tokio::test]
async fn a_made_up_caller_asks_at_the_true_port() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    cluster.api.apply(&[with("svc", &upstream.url(), json!({ "forwardedMode": "OBFUSCATE" }), Value::Null)]).await;
    assert_eq!(cluster.call(&get("svc.octelium.test:8443", "/")).await.status, 200);
    let seen = upstream.only();
    assert_eq!(seen.header("x-forwarded-host"), Some("svc.octelium.test:8443"));
    assert_eq!(seen.header("x-forwarded-port"), Some("8443"));
    assert!(seen.header("forwarded").unwrap().ends_with(";host=\"svc.octelium.test:8443\""), "{seen:?}");
}

/// Answers with the headers that it is asked for.
async fn parrot() -> Upstream {
    Upstream::start(|seen| {
        let of = |name: &str| seen.header(&format!("x-{name}")).map(|value| (name.to_owned(), value.to_owned()));
        let headers: Vec<_> =
            ["location", "content-location", "refresh", "set-cookie"].into_iter().filter_map(of).collect();
        let headers: Vec<_> = headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        answer("302 Found", &headers, "")
    })
    .await
}

async fn asked(cluster: &Cluster, call: Call, name: &str, value: &str) -> String {
    let answer: Answer = cluster.call(&call.header(&format!("X-{name}"), value)).await;
    assert_eq!(answer.status, 302, "{name} {value}");
    answer.header(name).unwrap().to_owned()
}

#[tokio::test]
async fn an_upstreams_own_address_becomes_the_callers() {
    let (cluster, upstream) = (Cluster::start().await, parrot().await);
    let url = upstream.url();
    let paths = json!({ "removePrefix": "/v1", "addPrefix": "/app" });
    cluster
        .api
        .apply(&[
            with("plain", &url, Value::Null, Value::Null),
            with("paths", &url, Value::Null, paths.clone()),
            with("kept", &url, json!({ "keepUpstreamAddresses": true }), paths),
            with("named", &url, json!({ "host": { "value": "app.internal:81" } }), Value::Null),
        ])
        .await;
    let own = |rest: &str| format!("{url}{rest}");
    for (host, sent, expected) in [
        ("plain", own("/login?next=/a#b"), "http://plain.octelium.test:8080/login?next=/a#b"),
        ("plain", own(""), "http://plain.octelium.test:8080"),
        ("plain", format!("//{}/x", upstream.address), "http://plain.octelium.test:8080/x"),
        ("paths", own("/app/login"), "http://paths.octelium.test:8080/v1/login"),
        ("paths", own("/app/v1/login"), "http://paths.octelium.test:8080/v1/login"),
        ("named", "http://APP.internal:81/x".to_owned(), "http://named.octelium.test:8080/x"),
        ("named", own("/x"), "http://named.octelium.test:8080/x"),
    ] {
        let call = || get(&format!("{host}.octelium.test:8080"), "/v1/x");
        assert_eq!(asked(&cluster, call(), "location", &sent).await, expected, "{host} {sent}");
        assert_eq!(asked(&cluster, call(), "content-location", &sent).await, expected, "{host} {sent}");
        assert_eq!(
            asked(&cluster, call(), "refresh", &format!("5; URL='{sent}'")).await,
            format!("5; URL='{expected}'")
        );
    }
    for (host, sent) in [
        ("plain", "/login".to_owned()),
        ("paths", "/login".to_owned()),
        ("plain", "https://login.example.com/?back=http://127.0.0.1/".to_owned()),
        ("plain", "http://127.0.0.1:1/other-port".to_owned()),
        ("plain", "http://plain.octelium.test:8080/front".to_owned()),
        ("plain", "myapp://callback".to_owned()),
        ("kept", own("/app/login")),
    ] {
        let call = get(&format!("{host}.octelium.test:8080"), "/v1/x");
        assert_eq!(asked(&cluster, call, "location", &sent).await, sent, "{host}");
    }
}

/// An application that was told the public name, but not that callers use https.
#[tokio::test]
async fn an_upstream_that_knows_its_public_name_needs_not_know_the_protocol() {
    let (cluster, upstream) = (Cluster::start().await, parrot().await);
    let header = json!({ "host": { "preserve": true } });
    cluster.api.apply(&[with("svc", &upstream.url(), header, json!({ "removePrefix": "/v1" }))]).await;
    let mut connection = cluster.connect_tls("svc").await;
    for (sent, expected) in [
        ("http://svc.octelium.test:8443/login", "https://svc.octelium.test:8443/v1/login"),
        ("https://svc.octelium.test:8443/front", "https://svc.octelium.test:8443/front"),
    ] {
        let call = get("svc.octelium.test:8443", "/v1/x").header("X-Location", sent);
        assert_eq!(connection.call(&call).await.header("location"), Some(expected));
    }
    // A balancer before the node may speak TLS without our knowing.
    let front = "https://svc.octelium.test/front";
    assert_eq!(asked(&cluster, get("svc", "/v1/x"), "location", front).await, front);
}

/// Browsers take no cookie for another host than the one that they asked.
#[tokio::test]
async fn a_cookie_for_the_upstreams_name_is_one_for_the_callers() {
    let upstream = parrot().await;
    let resolve = Some(vec![format!("app.corp.example={}", upstream.address)]);
    let cluster = Cluster::with(Settings { resolve, ..Settings::default() }).await;
    let url = "http://app.corp.example";
    cluster.api.apply(&[with("svc", url, Value::Null, json!({ "addPrefix": "/app" }))]).await;
    for (sent, expected) in [
        (
            "a=Domain=app.corp.example; Domain=app.corp.example; Secure",
            "a=Domain=app.corp.example; Domain=svc.octelium.test; Secure",
        ),
        ("a=1;domain=.Corp.example", "a=1; Domain=svc.octelium.test"),
        ("a=1; Domain=octelium.test", "a=1; Domain=octelium.test"),
        ("a=1; Domain=other.example", "a=1; Domain=other.example"),
        ("a=1; Path=/app/x", "a=1; Path=/x"),
        ("a=1; Path=/", "a=1; Path=/"),
        ("a=1", "a=1"),
    ] {
        assert_eq!(asked(&cluster, get("svc", "/"), "set-cookie", sent).await, expected);
    }
}

#[tokio::test]
async fn a_long_log_in_url_passes_in_both_directions_and_protocols() {
    let upstream =
        Upstream::start(|seen| answer("302 Found", &[("Location", &format!("https://idp.test{}", seen.target))], ""))
            .await;
    let cluster = Cluster::start().await;
    cluster.api.apply(&[with("svc", &upstream.url(), Value::Null, Value::Null)]).await;
    let mut client = crate::fixtures::http2::plain(cluster.http).await;
    for length in [12_000, 30_000] {
        let target = format!("/sso?SAMLRequest={}", "x".repeat(length));
        let (url, location) = (format!("http://svc.octelium.test{target}"), format!("https://idp.test{target}"));
        let answer = cluster.call(&get("svc", &target).header("Referer", &url)).await;
        assert!(answer.header("location") == Some(&location), "{}", answer.status);
        client = client.ready().await.unwrap();
        let request = http::Request::get(&url).header("referer", &url).body(()).unwrap();
        let answer = client.send_request(request, true).unwrap().0.await.unwrap();
        assert!(answer.headers().get("location").is_some_and(|found| *found == location), "{}", answer.status());
    }
}

#[tokio::test]
async fn a_426_names_the_protocol_that_is_needed() {
    let headers = [("Upgrade", "websocket"), ("Connection", "Upgrade")];
    let (cluster, upstream) = (
        Cluster::start().await,
        Upstream::start(move |seen| answer(&format!("{} X", &seen.target[1..]), &headers, "")).await,
    );
    cluster.api.apply(&[with("svc", &upstream.url(), Value::Null, Value::Null)]).await;
    for (call, status, upgrade, connection) in [
        (get("svc", "/426"), 426, Some("websocket"), Some("upgrade, keep-alive")),
        (get("svc", "/200"), 200, None, None),
        (get("octelium-api", "/").header("Connection", "close"), 426, Some("HTTP/2.0"), Some("upgrade, close")),
    ] {
        let answer = cluster.call(&call).await;
        assert_eq!(
            (answer.status, answer.header("upgrade"), answer.header("connection")),
            (status, upgrade, connection)
        );
    }
}
