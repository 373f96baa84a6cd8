//! Mirrors get copies of requests, never the primary's credential, and cost callers nothing.

use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::support::{
    api::violations,
    http::{Call, Connection, get, post},
    llm::{Gateway, ask::chat, model, with},
    manifest::{secret, service, text},
    mcp, until,
    upstream::{Reply, Seen, Upstream, answer},
};

/// A Service whose requests are copied to the configuration `copy`. `more` is laid over its spec, and `own` over that configuration.
fn mirrored(name: &str, primary: &Upstream, mirror: &str, more: Value, own: Value) -> Value {
    let spec = json!({
        "config": { "upstream": { "mirrors": [{ "config": "copy" }] } },
        "dynamicConfig": { "configs": [with(mcp::config("copy", mirror), own)] },
    });
    service(name, &primary.url(), with(spec, more))
}

async fn copy_of(mirror: &Upstream, target: &str) -> Seen {
    until("the copy", async || mirror.seen().into_iter().find(|seen| seen.target == target)).await
}

/// Waits until so many copies of a Service have had this outcome.
async fn counted(gateway: &Gateway, service: &str, outcome: &str, count: usize) {
    let parts = [format!("service=\"{service}.default\""), format!("outcome=\"{outcome}\"")];
    until(&format!("{count} {outcome} at {service}"), async || {
        let mut connection = Connection::plain(gateway.nodes[0].process().metrics.unwrap()).await;
        let page = connection.call(&get("metrics", "/metrics")).await.text();
        let mut lines = page.lines().filter(|line| line.starts_with("octelium_mirror_requests_total{"));
        let line = lines.find(|line| parts.iter().all(|part| line.contains(part)))?;
        line.ends_with(&format!("}} {count}")).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_copy_has_the_callers_request_and_only_the_mirrors_own_credential() {
    let (gateway, primary, mirror) = (Gateway::start().await, Upstream::ok().await, Upstream::ok().await);
    let script = r#"function onRequest(ctx) octelium.req.setRequestHeader("X-Signed", "primary-signature") end"#;
    let of_primary = json!({ "config": { "http": {
        "auth": { "custom": { "header": "X-Key", "value": { "fromSecret": "primary-key" } } },
        "header": { "identityToken": {}, "addRequestHeaders": [{ "key": "X-Tenant", "value": "primary-tenant" }] },
        "plugins": [{ "name": "sign", "condition": { "matchAny": true }, "lua": { "inline": script } }],
    } } });
    let own = json!({ "http": {
        "auth": { "bearer": { "fromSecret": "mirror-key" } },
        "header": { "addRequestHeaders": [{ "key": "X-User", "eval": "ctx.user.metadata.name" }] },
    } });
    let anonymous = json!({ "spec": { "isAnonymous": true, "authorization": null } });
    gateway
        .apply(&[
            secret("primary-key", "primary-secret"),
            secret("mirror-key", "mirror-secret"),
            mirrored("api", &primary, &mirror.url(), of_primary, own),
            with(mirrored("open", &primary, &mirror.url(), json!({}), json!({})), anonymous),
        ])
        .await;

    let body = "0123456789".repeat(30_000);
    let call = post("api", "/orders?a=1", &body).token(&gateway.ann).header("X-Trace", "7");
    assert_eq!(gateway.call(call.header("X_Tenant", "forged").header("X-Key", "forged")).await.status, 200);
    let (original, copy) = (primary.only(), copy_of(&mirror, "/orders?a=1").await);
    assert_eq!(original.header("x-key"), Some("primary-secret"));
    assert_eq!(original.header("x-signed"), Some("primary-signature"));
    assert!(original.headers.iter().any(|(name, _)| name.starts_with("x-octelium-")), "{:?}", original.headers);
    assert!(copy.method == "POST" && copy.body == body.as_bytes() && original.body == copy.body);
    assert_eq!(copy.header("authorization"), Some("Bearer mirror-secret"));
    assert_eq!((copy.header("x-user"), copy.header("x-trace")), (Some("ann"), Some("7")));
    for absent in ["primary", "forged", "x-octelium-", gateway.ann.as_str()] {
        assert!(!format!("{:?}", copy.headers).contains(absent), "{absent}: {:?}", copy.headers);
    }
    counted(&gateway, "api", "sent", 1).await;

    gateway.call(get("open", "/open").token("for-the-primary")).await;
    assert_eq!(primary.only().header("authorization"), Some("Bearer for-the-primary"));
    assert_eq!(copy_of(&mirror, "/open").await.header("authorization"), None);
}

#[tokio::test]
async fn only_a_share_of_allowed_requests_is_copied_and_each_once() {
    let (gateway, mirror) = (Gateway::start().await, Upstream::ok().await);
    let primary =
        Upstream::start(|seen| answer(if seen.target == "/retried" { "503 No" } else { "200 OK" }, &[], "")).await;
    let share =
        |percent: u8| json!({ "config": { "upstream": { "mirrors": [{ "config": "copy", "percent": percent }] } } });
    let retry = json!({ "config": { "http": { "retry": { "maxRetries": 3 } } } });
    let generated = json!({ "dynamicConfig": { "rules": [{ "condition": { "matchAny": true }, "eval": "{'parent': 'default'}" }] } });
    let services = [("api", retry), ("half", share(50)), ("none", share(0)), ("made", generated)];
    gateway.apply(&services.map(|(name, more)| mirrored(name, &primary, &mirror.url(), more, json!({})))).await;

    let websocket = get("api", "/socket")
        .header("Connection", "Upgrade")
        .header("Upgrade", "websocket")
        .header("Sec-WebSocket-Version", "13")
        .header("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==");
    let mut connection = Connection::plain(gateway.nodes[0].http).await;
    for _ in 0..100 {
        connection.call(&get("half", "/half").token(&gateway.ann)).await;
    }
    assert_eq!(connection.call(&get("api", "/denied")).await.status, 401);
    for call in [get("none", "/none"), get("api", "/retried"), get("made", "/made"), websocket] {
        connection.call(&call.token(&gateway.ann)).await;
    }
    counted(&gateway, "api", "sent", 1).await;
    counted(&gateway, "made", "sent", 1).await;
    let count = |upstream: &Upstream, target: &str| upstream.seen().iter().filter(|seen| seen.target == target).count();
    assert_eq!((count(&primary, "/retried"), count(&primary, "/socket")), (3, 1));
    assert_eq!(
        ["/retried", "/made", "/denied", "/none", "/socket"].map(|target| count(&mirror, target)),
        [1, 1, 0, 0, 0]
    );
    assert!((20..=80).contains(&count(&mirror, "/half")));
}

#[tokio::test]
async fn a_mirror_that_never_reads_or_answers_holds_up_nobody() {
    let (gateway, primary, well) = (Gateway::start().await, Upstream::ok().await, Upstream::ok().await);
    let (deaf, mute) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Upstream::start(|_| Reply::Hang).await);
    let brief = json!({ "http": { "timeouts": { "total": { "milliseconds": 50 } } } });
    let services = [
        ("deaf", format!("http://{}", deaf.local_addr().unwrap()), json!({})),
        ("mute", mute.url(), json!({})),
        ("brief", mute.url(), brief),
        ("well", well.url(), json!({})),
    ];
    gateway.apply(&services.map(|(name, url, own)| mirrored(name, &primary, &url, json!({}), own))).await;

    // One connection stays at one worker, which has 8 MiB and 64 copies for each Service.
    let mut connection = Connection::plain(gateway.nodes[0].http).await;
    let mut send = async |call: Call| assert_eq!(connection.call(&call.token(&gateway.ann)).await.status, 200);
    for _ in 0..4 {
        send(post("deaf", "/", vec![b'x'; 3 << 20])).await;
    }
    for _ in 0..70 {
        send(get("mute", "/")).await;
    }
    send(get("brief", "/")).await;
    send(post("well", "/large", vec![b'x'; (4 << 20) + 1])).await;
    send(post("well", "/small", "body")).await;
    for (service, outcome, count) in [
        ("deaf", "dropped", 2),
        ("mute", "dropped", 6),
        ("brief", "failed", 1),
        ("well", "dropped", 1),
        ("well", "sent", 1),
    ] {
        counted(&gateway, service, outcome, count).await;
    }
    assert_eq!(well.only().target, "/small");
}

#[tokio::test]
async fn a_streamed_body_is_copied_only_if_it_is_whole() {
    let (gateway, primary, mirror) = (Gateway::start().await, Upstream::ok().await, Upstream::ok().await);
    gateway.apply(&[mirrored("api", &primary, &mirror.url(), json!({}), json!({}))]).await;
    for (target, chunks, status) in
        [("/broken", "1\r\na\r\n", None), ("/whole", "1\r\na\r\n2\r\nbc\r\n0\r\n\r\n", Some(200))]
    {
        let (mut connection, before) = (Connection::plain(gateway.nodes[0].http).await, primary.connections());
        let head = Call::new("PUT", "api", target).header("Transfer-Encoding", "chunked").token(&gateway.ann);
        connection.send([&head.bytes()[..], chunks.as_bytes()].concat()).await;
        match status {
            Some(status) => assert_eq!(connection.answer().await.status, status),
            None => until("the primary", async || (primary.connections() > before).then_some(())).await,
        }
    }
    counted(&gateway, "api", "dropped", 1).await;
    counted(&gateway, "api", "sent", 1).await;
    let copy = mirror.only();
    assert_eq!((&*copy.target, &*copy.body), ("/whole", &b"abc"[..]));
}

/// The Service `ai`, whose configuration `ant` is mirrored to `name`.
fn models(gateway: &Gateway, mirror: &Upstream, name: &str, routes: Value) -> Value {
    let mut service = gateway.service("ai", json!({ "models": routes }));
    let configs = service["spec"]["dynamicConfig"]["configs"].as_array_mut().unwrap();
    configs[1]["upstream"]["mirrors"] = json!([{ "config": name }]);
    configs.push(mcp::config("copy", &mirror.url()));
    service
}

#[tokio::test]
async fn a_mirror_of_a_target_gets_the_call_as_the_provider_does() {
    let (gateway, mirror) = (Gateway::start().await, Upstream::ok().await);
    gateway.apply(&[models(&gateway, &mirror, "copy", json!([model("smart", &["ant/claude-ok"])]))]).await;
    assert_eq!(gateway.ask(&chat("smart")).await.status, 200);
    let (original, copy) = (gateway.anthropic.last(), copy_of(&mirror, "/v1/messages").await);
    assert_eq!(copy.body, original.body);
    assert!(original.header("x-api-key").is_some() && copy.header("anthropic-version").is_some());
    assert_eq!((copy.header("x-api-key"), copy.header("authorization")), (None, None));
}

#[tokio::test]
async fn a_mirror_that_cannot_work_is_refused() {
    let (gateway, upstream) = (Gateway::start().await, Upstream::ok().await);
    let with_own = |own| mirrored("api", &upstream, &upstream.url(), json!({}), own);
    let server = with(mcp::config("one", &upstream.url()), json!({ "upstream": { "mirrors": [{ "config": "two" }] } }));
    let capped =
        json!([{ "name": "smart", "targets": [{ "config": "ant" }, { "config": "oai", "maxConcurrent": 2 }] }]);
    for (document, words) in [
        (with_own(json!({ "parent": "default" })), "would inherit"),
        (with_own(json!({ "upstream": { "mirrors": [{ "config": "copy" }] } })), "a mirror has none"),
        (mcp::service(&[server, mcp::config("two", &upstream.url())], json!({})), "serves MCP"),
        (models(&gateway, &upstream, "oai", capped), "maxConcurrent"),
    ] {
        let found = violations(&gateway.api.try_apply(&text(&[document])).await.unwrap_err());
        assert!(found.iter().any(|(path, message)| path.contains("mirrors") && message.contains(words)), "{found:?}");
    }
}
