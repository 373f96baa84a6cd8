//! The upstream is shown a token that an OAuth2 server issues to the gateway.

use std::{
    net::TcpListener,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use base64::{Engine, engine::general_purpose::STANDARD};
use futures_util::future::join_all;
use octelium_node::config::Settings;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::{
    cluster::Cluster,
    http::get,
    manifest::{secret, service},
    soon, until,
    upstream::{Authority, Reply, Seen, Upstream, answer},
};

fn with_client(upstream: &str, client_id: &str, token_url: &str) -> Value {
    let client = json!({ "clientID": client_id, "clientSecret": { "fromSecret": "key" }, "tokenURL": token_url });
    service("svc", upstream, json!({ "config": { "http": { "auth": { "oauth2ClientCredentials": client } } } }))
}

fn issues(token: &str, life: Value) -> Reply {
    let body = json!({ "access_token": token, "token_type": "Bearer", "expires_in": life });
    answer("200 OK", &[("Content-Type", "application/json")], body.to_string())
}

/// Issues `token-1`, `token-2` and so on, each for `life` seconds.
async fn issuer(life: u64) -> Upstream {
    let count = AtomicUsize::new(0);
    Upstream::start(move |_| issues(&format!("token-{}", 1 + count.fetch_add(1, Ordering::SeqCst)), json!(life))).await
}

fn basic(seen: &Seen) -> Option<String> {
    let pair = STANDARD.decode(seen.header("authorization")?.strip_prefix("Basic ")?).unwrap();
    Some(String::from_utf8(pair).unwrap())
}

#[tokio::test]
async fn the_upstream_is_shown_an_issued_token_which_is_kept() {
    let (cluster, upstream, issuer) = (Cluster::start().await, Upstream::ok().await, issuer(3600).await);
    let mut svc = with_client(&upstream.url(), "my client", &format!("{}/oauth2/token?tenant=a", issuer.url()));
    svc["spec"]["config"]["http"]["auth"]["oauth2ClientCredentials"]["scopes"] = json!(["read", "write"]);
    cluster.api.apply(&[secret("key", "s3cret&+%\n"), svc]).await;
    let token = cluster.api.caller("alice").await;
    for _ in 0..3 {
        assert_eq!(cluster.call(&get("svc", "/").token(&token)).await.status, 200);
        let seen = upstream.only();
        assert_eq!(seen.header("authorization"), Some("Bearer token-1"));
        assert!(!seen.text().contains(&token) && !seen.text().contains("s3cret"), "{seen:?}");
    }
    let asked = issuer.only();
    assert_eq!((asked.method.as_str(), asked.target.as_str()), ("POST", "/oauth2/token?tenant=a"));
    assert_eq!(asked.header("content-type"), Some("application/x-www-form-urlencoded"));
    assert_eq!(asked.header("host"), Some(issuer.address.to_string().as_str()));
    // RFC 6749 §2.3.1: id and secret are form-encoded before they are joined.
    assert_eq!(basic(&asked).as_deref(), Some("my+client:s3cret%26%2B%25"));
    assert_eq!(String::from_utf8_lossy(&asked.body), "grant_type=client_credentials&scope=read+write");
}

/// The very next request has a token that was issued for the new Secret.
#[tokio::test]
async fn a_changed_secret_asks_for_another_token_at_once() {
    let (cluster, upstream, issuer) = (Cluster::start().await, Upstream::ok().await, issuer(3600).await);
    cluster.api.apply(&[secret("key", "first"), with_client(&upstream.url(), "id", &issuer.url())]).await;
    let token = cluster.api.caller("alice").await;
    for (value, shown) in [("first", "Bearer token-1"), ("second", "Bearer token-2")] {
        cluster.api.apply(&[secret("key", value)]).await;
        assert_eq!(cluster.call(&get("svc", "/").token(&token)).await.status, 200);
        assert_eq!(upstream.only().header("authorization"), Some(shown));
        assert_eq!(basic(&issuer.only()), Some(format!("id:{value}")));
    }
}

#[tokio::test]
async fn a_server_may_want_id_and_secret_in_the_body() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let issuer = Upstream::start(|seen| match seen.header("authorization") {
        Some(_) => answer("401 Unauthorized", &[], r#"{"error":"invalid_client"}"#),
        // Some write the number as text, and no type.
        None => answer("200 OK", &[], r#"{"access_token":"token-1","expires_in":"3600"}"#),
    })
    .await;
    cluster.api.apply(&[secret("key", "a&b"), with_client(&upstream.url(), "id", &issuer.url())]).await;
    let token = cluster.api.caller("alice").await;
    assert_eq!(cluster.call(&get("svc", "/").token(&token)).await.status, 200);
    assert_eq!(upstream.only().header("authorization"), Some("Bearer token-1"));
    let asked = issuer.seen();
    let bodies: Vec<_> = asked.iter().map(|seen| String::from_utf8_lossy(&seen.body).into_owned()).collect();
    let form = "grant_type=client_credentials";
    assert_eq!(bodies, [form.to_owned(), format!("{form}&client_id=id&client_secret=a%26b")]);
}

/// One question for all workers, and nobody waits in vain.
#[tokio::test]
async fn requests_that_wait_share_one_token() {
    let settings = Settings { workers: Some(2), ..Settings::default() };
    let (cluster, upstream) = (Cluster::with(settings).await, Upstream::ok().await);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    cluster.api.apply(&[secret("key", "s3cret"), with_client(&upstream.url(), "id", &url)]).await;
    let token = cluster.api.caller("alice").await;
    let mut callers = join_all((0..20).map(|_| cluster.connect())).await;
    for caller in &mut callers {
        caller.send(get("svc", "/").token(&token).bytes()).await;
    }
    // The first one goes away: the others don't start again.
    drop(callers.remove(0));
    let issuer = tokio::net::TcpListener::from_std(listener.try_clone().unwrap()).unwrap();
    let (mut stream, _) = soon("the question for a token", issuer.accept()).await.unwrap();
    let mut asked = Vec::new();
    while !asked.ends_with(b"grant_type=client_credentials") {
        soon("the question's end", stream.read_buf(&mut asked)).await.unwrap();
    }
    let Reply::Bytes(bytes) = issues("token-1", json!(3600)) else { unreachable!() };
    stream.write_all(&bytes).await.unwrap();
    for caller in &mut callers {
        assert_eq!(caller.answer().await.status, 200);
    }
    assert!(listener.accept().is_err(), "nobody asked again");
    assert!(upstream.seen().iter().all(|seen| seen.header("authorization") == Some("Bearer token-1")));
}

#[tokio::test]
async fn a_token_is_replaced_before_it_ends_and_when_it_is_withdrawn() {
    let (cluster, issuer) = (Cluster::start().await, issuer(2).await);
    let upstream = Upstream::ok().await;
    cluster.api.apply(&[secret("key", "s3cret"), with_client(&upstream.url(), "id", &issuer.url())]).await;
    let token = cluster.api.caller("alice").await;
    until("the third token", async || {
        assert_eq!(cluster.call(&get("svc", "/").token(&token)).await.status, 200);
        (upstream.only().header("authorization") == Some("Bearer token-3")).then_some(())
    })
    .await;

    // Long-lived, and yet refused: the upstream's answer is relayed, and the next token is tried after a pause.
    let issuer = self::issuer(3600).await;
    let upstream = Upstream::start(|seen| match seen.header("authorization") {
        Some("Bearer token-2") => answer("200 OK", &[], "ok"),
        _ => answer("401 Unauthorized", &[], "withdrawn"),
    })
    .await;
    cluster.api.apply(&[with_client(&upstream.url(), "id", &issuer.url())]).await;
    let answer = cluster.call(&get("svc", "/").token(&token)).await;
    assert_eq!((answer.short(), answer.text().as_str()), ((401, ""), "withdrawn"));
    until("a token that is accepted", async || {
        (cluster.call(&get("svc", "/").token(&token)).await.status == 200).then_some(())
    })
    .await;
    assert_eq!(issuer.seen().len(), 2);
}

/// Nothing is sent without a token; the server isn't flooded, and asked again soon.
#[tokio::test]
async fn while_there_is_no_token_nothing_is_sent() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let is_up = Arc::new(AtomicBool::new(false));
    let up = is_up.clone();
    let issuer = Upstream::start(move |_| match up.load(Ordering::SeqCst) {
        true => issues("token-1", json!(3600)),
        false => answer("503 Service Unavailable", &[], "s3cret"),
    })
    .await;
    cluster.api.apply(&[secret("key", "s3cret"), with_client(&upstream.url(), "id", &issuer.url())]).await;
    let token = cluster.api.caller("alice").await;
    for _ in 0..20 {
        assert_eq!(cluster.call(&get("svc", "/").token(&token)).await.short(), (502, "TOKEN_UNAVAILABLE"));
    }
    assert!(issuer.seen().len() < 4, "{}", issuer.seen().len());
    assert!(upstream.seen().is_empty());
    is_up.store(true, Ordering::SeqCst);
    until("a token", async || (cluster.call(&get("svc", "/").token(&token)).await.status == 200).then_some(())).await;
    assert_eq!(upstream.only().header("authorization"), Some("Bearer token-1"));
}

#[tokio::test]
async fn the_record_says_what_the_server_answered_and_nothing_secret() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    cluster.api.apply(&[secret("key", "s3cret")]).await;
    let token = cluster.api.caller("alice").await;
    let body = |text: &str| text.to_owned();
    let long = format!(r#"{{"access_token":"{}"}}"#, "a".repeat(70_000));
    for (index, (status, text, cause)) in [
        (
            "401 Unauthorized",
            body(r#"{"error":"invalid_client","error_description":"s3cret"}"#),
            "answered 401 (`invalid_client`)",
        ),
        ("400 Bad Request", body(r#"{"error":"invalid_scope"}"#), "answered 400 (`invalid_scope`)"),
        ("400 Bad Request", body(r#"{"error":"s3cret"}"#), "answered 400"),
        ("200 OK", body(r#"{"error":"access_denied"}"#), "answered 200 (`access_denied`)"),
        ("302 Found", body(""), "answered 302"),
        ("200 OK", body("<html>s3cret"), "answered 200 with something other than a token"),
        ("200 OK", body("{}"), "answered 200 without a token"),
        (
            "200 OK",
            body(r#"{"access_token":"s3cret","token_type":"mac"}"#),
            "answered 200 with a token of another type than Bearer",
        ),
        (
            "200 OK",
            body(r#"{"access_token":"s3cret\r\nx: y"}"#),
            "answered 200 with a token that isn't valid in a header",
        ),
        ("200 OK", long, "answered 200, and then: body is too large"),
    ]
    .into_iter()
    .enumerate()
    {
        let issuer = Upstream::start(move |_| answer(status, &[("Location", "/elsewhere")], &text)).await;
        cluster.api.apply(&[with_client(&upstream.url(), &format!("id-{index}"), &issuer.url())]).await;
        let answer = cluster.call(&get("svc", "/").token(&token)).await;
        assert_eq!(answer.short(), (502, "TOKEN_UNAVAILABLE"), "{cause}");
        let record = cluster.record_of(&answer).await;
        assert_eq!(record["error"]["cause"], format!("the OAuth2 server at `{}` {cause}", issuer.address));
    }
    // Who can't prove who he is gets no secret.
    let issuer = Upstream::tls(&Authority::new(), &["localhost"], |_| issues("token-1", json!(3600))).await;
    let url = format!("https://localhost:{}/token", issuer.address.port());
    cluster.api.apply(&[with_client(&upstream.url(), "id", &url)]).await;
    let answer = cluster.call(&get("svc", "/").token(&token)).await;
    assert_eq!(answer.short(), (502, "TOKEN_UNAVAILABLE"));
    let cause = cluster.record_of(&answer).await["error"]["cause"].as_str().unwrap().to_owned();
    assert!(cause.contains("can't be asked") && issuer.seen().is_empty(), "{cause}");
    assert!(upstream.seen().is_empty());
}
