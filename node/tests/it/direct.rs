//! Answers without an upstream.

use serde_json::{Value, json};

use crate::support::{
    cluster::Cluster,
    http::{Call, full, get, post},
    manifest::{only, rule, service},
    upstream::Upstream,
};

fn fixed(direct: Value) -> Value {
    json!({ "config": { "upstream": null, "http": { "response": { "direct": direct } } } })
}

/// Exactly that status, type and body.
#[tokio::test]
async fn a_fixed_answer_needs_no_upstream() {
    let cluster = Cluster::start().await;
    let token = cluster.api.caller("alice").await;
    let (long, largest) = ("x".repeat(400), "é".repeat(25_000));
    for (direct, status, content_type, body) in [
        (
            json!({ "statusCode": 209, "contentType": "application/vnd.custom+json", "inline": long }),
            209,
            Some("application/vnd.custom+json"),
            long.as_bytes(),
        ),
        (json!({ "inline": "ok" }), 200, None, b"ok"),
        (json!({ "inline": "" }), 200, None, b""),
        (json!({ "statusCode": 204, "inline": "" }), 204, None, b""),
        (
            json!({ "statusCode": 599, "contentType": "text/plain; charset=utf-8", "inline": "é" }),
            599,
            Some("text/plain; charset=utf-8"),
            "é".as_bytes(),
        ),
        (json!({ "contentType": "image/png", "inlineBytes": "AAH/" }), 200, Some("image/png"), &[0, 1, 255]),
        (json!({ "inline": largest }), 200, None, largest.as_bytes()),
    ] {
        cluster.api.apply(&[service("svc", "", fixed(direct.clone()))]).await;
        let mut connection = cluster.connect().await;
        for call in [get("svc", "/any/path?x=1"), post("svc", "/", "ignored"), Call::new("DELETE", "svc", "/")] {
            let answer = connection.call(&call.token(&token)).await;
            assert_eq!((answer.status, answer.header("content-type")), (status, content_type), "{direct:.80}");
            assert!(answer.body == body, "{direct:.80}");
            assert_eq!(answer.header("server"), Some("octelium"));
        }
        let head = connection.call(&Call::new("HEAD", "svc", "/").token(&token)).await;
        assert_eq!((head.status, head.body.len()), (status, 0));
        let length = (!body.is_empty()).then(|| body.len().to_string());
        assert_eq!(head.header("content-length"), length.as_deref(), "{direct:.80}");
    }
}

/// It stands where the upstream would: whoever may not pass doesn't see it, and the rules for headers hold.
#[tokio::test]
async fn a_fixed_answer_is_given_to_those_who_may_pass() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let mut spec = only(&[rule("ALLOW", r#"ctx.request.http.path != "/denied""#)]);
    spec["config"] = json!({ "http": {
        "response": { "direct": { "statusCode": 503, "inline": "closed" } },
        "header": {
            "addResponseHeaders": [{ "key": "X-For", "eval": "ctx.user.metadata.name" }, { "key": "Retry-After", "value": "60" }],
        },
        "path": { "addPrefix": "/v1" },
    }});
    cluster.api.apply(&[service("svc", &upstream.url(), spec)]).await;
    let token = cluster.api.caller("alice").await;
    assert_eq!(cluster.call(&get("svc", "/")).await.short(), (401, "UNAUTHENTICATED"));
    assert_eq!(cluster.call(&get("svc", "/denied").token(&token)).await.short(), (403, "DENIED"));
    let answer = cluster.call(&get("svc", "/open").token(&token)).await;
    assert_eq!((answer.short(), answer.text().as_str()), ((503, ""), "closed"));
    assert_eq!((answer.header("x-for"), answer.header("retry-after")), (Some("alice"), Some("60")));
    assert!(upstream.seen().is_empty(), "even where there is one");
    let record = cluster.record("open", |record| record["entry"]["info"]["http"]["request"]["path"] == "/open").await;
    assert_eq!(record["entry"]["common"]["status"], "ALLOWED");
    assert_eq!(record["entry"]["info"]["http"]["response"], json!({ "code": 503, "bodyBytes": 6 }));
}

/// For some requests only, by `dynamicConfig`.
#[tokio::test]
async fn a_rule_can_choose_a_fixed_answer() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let direct = json!({ "statusCode": 404, "contentType": "application/json", "inline": "{}" });
    let eval =
        r#"{"http": {"response": {"direct": {"statusCode": 200, "inline": "hello " + ctx.user.metadata.name}}}}"#;
    let spec = json!({ "dynamicConfig": {
        "configs": [{ "name": "gone", "http": { "response": { "direct": direct } } }],
        "rules": [
            { "condition": { "match": r#"ctx.request.http.path.endsWith(".php")"# }, "configName": "gone" },
            { "condition": { "match": r#"ctx.request.http.path == "/hello""# }, "eval": eval },
        ],
    }});
    cluster.api.apply(&[service("svc", &upstream.url(), spec)]).await;
    let token = cluster.api.caller("alice").await;
    for (path, status, body) in
        [("/index.php", 404, "{}"), ("/hello", 200, "hello alice"), ("/", 200, r#"{"upstream":"ok"}"#)]
    {
        let answer = cluster.call(&get("svc", path).token(&token)).await;
        assert_eq!((answer.status, answer.text().as_str()), (status, body), "{path}");
    }
    assert_eq!(upstream.seen().len(), 1);
}

#[tokio::test]
async fn a_redirect_changes_the_parts_of_the_url_that_it_names() {
    let cluster = Cluster::start().await;
    let token = cluster.api.caller("alice").await;
    let moved = json!({ "removePrefix": "/old", "addPrefix": "/new" });
    let cases = [
        (json!({}), moved, "/old/a%2Fb?q=%0D", 302, "http://HOST:8080/new/a%2Fb?q=%0D"),
        (json!({}), json!({ "removePrefix": "/old" }), "/old//evil.test", 302, "http://HOST:8080//evil.test"),
        (json!({ "scheme": "https", "statusCode": 301 }), Value::Null, "/a", 301, "https://HOST/a"),
        (json!({ "scheme": "https", "port": 8443 }), Value::Null, "/a", 302, "https://HOST:8443/a"),
        (json!({ "hostname": "b.test", "port": 80 }), json!({ "replace": "/b" }), "/a?q", 302, "http://b.test/b?q"),
        (json!({ "url": "/app?x=1", "statusCode": 307 }), Value::Null, "/a?q", 307, "/app?x=1"),
    ];
    let services = cases.iter().enumerate().map(|(index, (redirect, path, ..))| {
        let http = json!({ "response": { "redirect": redirect }, "path": path });
        service(&format!("svc{index}"), "", json!({ "config": { "upstream": null, "http": http } }))
    });
    cluster.api.apply(&services.collect::<Vec<_>>()).await;
    for (index, (_, _, target, status, location)) in cases.into_iter().enumerate() {
        let host = full(&format!("svc{index}"));
        let answer = cluster.call(&get(&format!("{host}:8080"), target).token(&token)).await;
        assert_eq!((answer.status, answer.header("location")), (status, Some(&*location.replace("HOST", &host))));
    }
    assert_eq!(cluster.call(&get("svc0", "/")).await.short(), (401, "UNAUTHENTICATED"));
}

#[tokio::test]
async fn callers_are_sent_to_https_before_they_are_asked_who_they_are() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let spec = json!({ "config": { "http": { "redirectToHTTPS": true, "path": { "addPrefix": "/v1" } } } });
    cluster.api.apply(&[service("svc", &upstream.url(), spec)]).await;
    let answer = cluster.call(&post("svc", "/a?b=1", "body")).await;
    let location = answer.header("location").unwrap();
    assert_eq!(answer.status, 308);
    assert!(location.starts_with(&format!("https://{}", full("svc"))), "{location}");
    assert!(location.ends_with("/a?b=1") && !location.contains("v1"), "{location}");
    let call = get("svc", "/a").token(&cluster.api.caller("alice").await);
    assert_eq!(cluster.connect_tls("svc").await.call(&call).await.status, 200);
    assert_eq!(upstream.only().target, "/v1/a");
}
