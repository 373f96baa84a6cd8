//! Services of mode GRPC: whatever happens to a call, it ends with a status.

use std::{sync::atomic::Ordering, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use octelium_node::config::Settings;
use serde_json::{Value, json};
use tokio::net::TcpSocket;

use crate::{
    fixtures::grpc::peers::{Ended, HI, Server, open, unary},
    support::{
        cluster::Cluster,
        http::{get, post},
        manifest::{merge, only, rule, service},
        soon, until,
    },
};

fn grpc_service(name: &str, url: &str, mut more: Value) -> Value {
    more["mode"] = json!("GRPC");
    service(name, url, more)
}

fn anonymous(name: &str, url: &str, config: Value) -> Value {
    grpc_service(name, url, json!({ "isAnonymous": true, "authorization": null, "port": 80, "config": config }))
}

fn all_but_denied() -> Value {
    only(&[rule("ALLOW", "ctx.request.grpc.method != 'Denied'")])
}

/// A cluster with the anonymous Service `svc`.
async fn start(config: Value) -> (Cluster, std::sync::Arc<Server>) {
    let (cluster, server) = (Cluster::start().await, Server::start().await);
    cluster.api.apply(&[anonymous("svc", &server.url, config)]).await;
    (cluster, server)
}

async fn record_of(cluster: &Cluster, method: &str) -> Value {
    cluster.record(method, |record| record["entry"]["info"]["grpc"]["method"] == method).await
}

#[tokio::test]
async fn h_a9_messages_and_statuses_pass_and_are_recorded() {
    let (cluster, server) = start(json!({})).await;
    for (method, messages, status, message) in
        [("Say", HI, 0, ""), ("Fail", b"", 3, "no good"), ("FailLate", HI, 9, "")]
    {
        let ended = unary(&cluster, "svc", &format!("/a.v1.B/{method}"), &[]).await;
        assert_eq!((&ended.messages[..], ended.status().0), (messages, status));
        let mut record = record_of(&cluster, method).await;
        assert_eq!([&record["error"], &record["isAborted"]], [&Value::Null; 2]);
        let info = &mut record["entry"]["info"]["grpc"];
        assert_eq!(info["http"].take()["response"]["bodyBytes"], messages.len());
        let expected = json!({
            "http": null, "package": "a.v1", "service": "B", "serviceFullName": "a.v1.B", "method": method,
            "status": status, "message": message,
        });
        assert_eq!(*info, expected);
    }
    assert_eq!(server.seen.lock()[0]["te"], "trailers");
    assert_eq!(unary(&cluster, "svc", "/NoPackage/Say", &[]).await.status(), (0, ""));
    let ended = unary(&cluster, "svc", "/a.B/ManyTrailers", &[]).await;
    assert_eq!((ended.status(), ended.trailers.len()), ((0, ""), 101));
}

#[tokio::test]
async fn h_d3_refusals_are_statuses() {
    let (cluster, server) = (Cluster::start().await, Server::start().await);
    let services = [
        ("svc", all_but_denied()),
        ("off", json!({ "isDisabled": true })),
        ("reads", only(&[rule("ALLOW", "size(ctx.request.grpc.http.body) > 0")])),
    ];
    cluster.api.apply(&services.map(|(name, more)| grpc_service(name, &server.url, more))).await;
    let token = cluster.api.caller("alice").await;
    let identity = ("x-octelium-auth", token.as_str());
    for (host, path, headers, expected) in [
        ("svc", "/a.B/Say", &[][..], (16, "UNAUTHENTICATED")),
        ("svc", "/a.B/Denied", &[identity], (7, "DENIED")),
        ("svc", "/a.B/Say?/a.B/Denied", &[identity], (12, "NOT_FOUND")),
        ("svc", "/a.B/Denied/", &[identity], (12, "NOT_FOUND")),
        ("svc", "/a.B/Denied;x", &[identity], (12, "NOT_FOUND")),
        ("svc", "/a.B/Denied%00", &[identity], (12, "PATH_INVALID")),
        ("svc", "/a.B/Say", &[identity, ("grpc-timeout", "soon")], (13, "REQUEST_MALFORMED")),
        ("off", "/a.B/Say", &[identity], (14, "SERVICE_DISABLED")),
        ("reads", "/a.B/Say", &[identity, ("grpc-encoding", "gzip")], (12, "BODY_ENCODED")),
    ] {
        let ended = unary(&cluster, host, path, headers).await;
        assert_eq!((ended.status(), ended.messages.len()), (expected, 0), "{path}");
        assert_eq!(ended.trailers["x-octelium-error"], expected.1);
    }
    let over_http1 = post("svc", "/a.B/Say", HI).token(&token).header("Content-Type", "application/grpc");
    assert_eq!(cluster.call(&over_http1).await.short(), (200, "HTTP2_NEEDED"));
    // Other clients would take a 200 for a success. The same rules hold for them.
    assert_eq!(cluster.call(&post("svc", "/a.B/Denied", "{}").token(&token)).await.short(), (403, "DENIED"));
    assert_eq!(cluster.call(&get("svc", "/").token(&token)).await.short(), (404, "NOT_FOUND"));
    // A rule about the body can't see a Connect message that is in the query or compressed.
    let in_query = get("reads", "/a.B/Say?encoding=json&message=%7B%7D").token(&token);
    assert_eq!(cluster.call(&in_query).await.short(), (404, "NOT_FOUND"));
    let stream = post("reads", "/a.B/Say", HI).token(&token).header("Content-Type", "application/connect+proto");
    assert_eq!(cluster.call(&stream.header("Connect-Content-Encoding", "gzip")).await.code(), "BODY_ENCODED");
    assert_eq!(server.seen.lock().len(), 0);
    assert_eq!(unary(&cluster, "reads", "/a.B/Say", &[identity]).await.messages, HI);
}

#[tokio::test]
async fn plugins_see_the_method_and_their_answers_are_statuses() {
    let plugin = |method: &str, mut block: Value| {
        let condition = json!({ "match": format!("ctx.request.grpc.method == '{method}'") });
        merge(&mut block, json!({ "name": method, "condition": condition }));
        block
    };
    let status = |code| json!({ "key": "grpc-status", "value": code });
    let is_grpc = json!({ "key": "content-type", "value": "application/grpc" });
    let plugins = [
        plugin(
            "closed",
            json!({ "phase": "PRE_AUTH", "direct": { "statusCode": 503, "body": { "inline": "back at noon\n" } } }),
        ),
        plugin("chosen", json!({ "direct": { "statusCode": 400, "headers": [status("5")] } })),
        plugin(
            "mocked",
            json!({ "direct": { "headers": [is_grpc, status("0")], "body": { "inlineBytes": STANDARD.encode(HI) } } }),
        ),
        plugin(
            "limited",
            json!({ "rateLimit": { "limit": 1, "window": { "hours": 1 }, "mode": "LOCAL", "key": { "eval": "ctx.request.grpc.service" } } }),
        ),
    ];
    let (cluster, _server) = start(json!({ "http": { "plugins": plugins } })).await;
    for (method, messages, expected) in [
        ("closed", &b""[..], (14, "back at noon")),
        ("chosen", b"", (5, "")),
        ("mocked", HI, (0, "")),
        ("limited", HI, (0, "")),
        ("limited", b"", (8, "RATE_LIMITED")),
    ] {
        let ended = unary(&cluster, "svc", &format!("/a.B/{method}"), &[]).await;
        assert_eq!((&ended.messages[..], ended.status()), (messages, expected), "{method}");
    }
}

#[tokio::test]
async fn the_method_chooses_the_configuration() {
    let (cluster, first, second) = (Cluster::start().await, Server::start().await, Server::start().await);
    let mut service = anonymous("svc", &first.url, json!({}));
    let config = json!({ "upstream": { "url": second.url } });
    service["spec"]["dynamicConfig"] = json!({
        "configs": [{ "name": "second", "upstream": config["upstream"] }],
        "rules": [
            { "condition": { "match": "ctx.request.grpc.http.path.startsWith('/a.Named/')" }, "configName": "second" },
            { "condition": { "match": "ctx.request.grpc.service == 'Made'" }, "eval": config.to_string() },
        ],
    });
    cluster.api.apply(&[service]).await;
    for path in ["/a.Named/Say", "/a.Made/Say", "/a.Other/Say"] {
        assert_eq!(unary(&cluster, "svc", path, &[]).await.status(), (0, ""), "{path}");
    }
    assert_eq!((first.seen.lock().len(), second.seen.lock().len()), (1, 2));
}

#[tokio::test]
async fn failures_of_the_upstream_are_statuses() {
    let (cluster, _server) = start(json!({})).await;
    let not_listening = TcpSocket::new_v4().unwrap();
    not_listening.bind(([127, 0, 0, 1], 0).into()).unwrap();
    cluster
        .api
        .apply(&[anonymous("down", &format!("grpc://{}", not_listening.local_addr().unwrap()), json!({}))])
        .await;
    for (host, path, expected) in [
        ("down", "/a.B/Say", (14, "UPSTREAM_UNREACHABLE")),
        ("svc", "/a.B/Page", (14, "the response is not gRPC")),
        ("svc", "/a.B/Empty", (13, "UPSTREAM_MALFORMED")),
        ("svc", "/a.B/NoStatus", (13, "UPSTREAM_MALFORMED")),
    ] {
        assert_eq!(unary(&cluster, host, path, &[]).await.status(), expected, "{path}");
    }
}

#[tokio::test]
async fn a_reset_gets_the_status_of_its_error_code() {
    let (cluster, server) = start(json!({})).await;
    for (code, status) in [(0, 13), (1, 13), (2, 13), (7, 14), (8, 1), (11, 8), (12, 7)] {
        let ended = unary(&cluster, "svc", &format!("/a.B/ResetAtOnce{code}"), &[]).await;
        assert_eq!(ended.status(), (status, "UPSTREAM_CLOSED"), "{code}");
        let (response, mut stream) = open(&cluster, "svc", &format!("/a.B/Reset{code}"), &[], false).await;
        let mut response = soon("a response", response).await.unwrap();
        assert_eq!(soon("a message", response.body_mut().data()).await.unwrap().unwrap(), HI);
        stream.send_data(Default::default(), true).unwrap();
        assert_eq!(Ended::of(response).await.status(), (status, "UPSTREAM_CLOSED"), "{code}");
        assert_eq!(record_of(&cluster, &format!("Reset{code}")).await["grpcStatus"], status);
    }
    // A caller that cancels before the response has broken nothing.
    server.seen.lock().clear();
    let (_response, mut stream) = open(&cluster, "svc", "/a.B/Hang", &[], false).await;
    until("the call arrives", async || server.seen.lock().pop()).await;
    stream.send_reset(h2::Reason::CANCEL);
    assert_eq!(record_of(&cluster, "Hang").await["grpcStatus"], 1);
}

#[tokio::test]
async fn a_deadline_is_passed_on_and_enforced() {
    let (cluster, server) = start(json!({})).await;
    assert_eq!(unary(&cluster, "svc", "/a.B/Say", &[("grpc-timeout", "90S")]).await.status(), (0, ""));
    let left = octelium_proxy::grpc::timeout::parse(server.seen.lock()[0]["grpc-timeout"].as_bytes()).unwrap();
    assert!((Duration::from_secs(60)..Duration::from_secs(90)).contains(&left), "{left:?}");
    assert_eq!(unary(&cluster, "svc", "/a.B/Say", &[("grpc-timeout", "99999999H")]).await.status(), (0, ""));
    // Before the response, within it, and while the caller gives no window.
    for method in ["Hang", "Chat", "Flood"] {
        let (response, _stream) =
            open(&cluster, "svc", &format!("/a.B/{method}"), &[("grpc-timeout", "300m")], false).await;
        assert_eq!(Ended::of(soon("a response", response).await.unwrap()).await.status(), (4, "REQUEST_TIMEOUT"));
        assert_eq!(record_of(&cluster, method).await["error"]["cause"], "the call's grpc-timeout is over");
    }
}

#[tokio::test]
async fn a_reader_that_pauses_too_long_is_told_and_recorded() {
    let (write_timeout, event_stream_idle_timeout) = (Some("100ms".into()), Some("600ms".into()));
    let settings = Settings { write_timeout, event_stream_idle_timeout, ..Settings::default() };
    let (cluster, server) = (Cluster::with(settings).await, Server::start().await);
    cluster.api.apply(&[anonymous("svc", &server.url, json!({}))]).await;
    let began = std::time::Instant::now();
    let (response, _stream) = open(&cluster, "svc", "/a.B/Flood", &[], true).await;
    assert_eq!(Ended::of(soon("a response", response).await.unwrap()).await.status(), (4, "REQUEST_TIMEOUT"));
    assert!(began.elapsed() >= Duration::from_millis(600), "the timeout of live streams applies");
    let record = record_of(&cluster, "Flood").await;
    assert!(record["error"]["cause"].as_str().unwrap().starts_with("the caller stopped reading"), "{record}");
}

#[tokio::test]
async fn a_stream_ends_with_what_allowed_it() {
    let (cluster, server) = (Cluster::start().await, Server::start().await);
    cluster.api.apply(&[grpc_service("svc", &server.url, json!({}))]).await;
    let login = cluster.api.login("alice", json!({}), &[]).await;
    let begin = async |path| {
        let (response, stream) = open(&cluster, "svc", path, &[("x-octelium-auth", &login.access)], false).await;
        (soon("a response", response).await.unwrap(), stream)
    };
    let (denied, quiet, unread) = (begin("/a.B/Denied").await, begin("/a.B/Chat").await, begin("/a.B/Flood").await);

    drop(begin("/a.B/Left").await);
    assert_eq!(record_of(&cluster, "Left").await["entry"]["info"]["grpc"]["status"], 1);
    cluster.api.apply(&[grpc_service("svc", &server.url, all_but_denied())]).await;
    assert_eq!(Ended::of(denied.0).await.status(), (7, "ACCESS_WITHDRAWN"));
    cluster.api.log_out(&login.refresh).await.unwrap();
    for response in [quiet.0, unread.0] {
        assert_eq!(Ended::of(response).await.status(), (16, "SESSION_REVOKED"));
    }
    until("the upstream's calls end", async || (server.cancelled.load(Ordering::SeqCst) == 4).then_some(())).await;
}

#[tokio::test]
async fn grpc_web_is_translated() {
    let (cluster, server) = start(json!({})).await;
    let call = async |content_type, body: &[u8]| {
        let answer = cluster.call(&post("svc", "/a.B/Say", body).header("Content-Type", content_type)).await;
        assert!(answer.header("content-type").unwrap().starts_with(content_type));
        answer
    };
    let expected = [HI, b"\x80\0\0\0\x0fgrpc-status:0\r\n"].concat();
    assert_eq!(call("application/grpc-web+proto", HI).await.body, expected);
    assert_eq!(server.seen.lock()[0]["content-type"], "application/grpc+proto");

    let in_parts = STANDARD.encode(&HI[..4]) + &STANDARD.encode(&HI[4..]);
    let text = call("application/grpc-web-text", in_parts.as_bytes()).await.body;
    assert_eq!(text.chunks(4).flat_map(|part| STANDARD.decode(part).unwrap()).collect::<Vec<_>>(), expected);
    for wrong in ["not base64!!", "AAAAA"] {
        let broken = post("svc", "/a.B/Hang", wrong).header("Content-Type", "application/grpc-web-text");
        let answer = cluster.call(&broken).await;
        assert_eq!((answer.header("grpc-status"), answer.code()), (Some("13"), "BODY_BROKEN"));
    }
}

#[tokio::test]
async fn calls_go_to_the_endpoints_that_are_serving() {
    let (cluster, first, second) = (Cluster::start().await, Server::start().await, Server::start().await);
    let balanced = |name, checked| {
        let check = json!({ "service": checked, "interval": { "seconds": 1 } });
        let balance = json!({ "endpoints": [{ "url": first.url }, { "url": second.url }], "grpcHealthCheck": check });
        anonymous(name, "", json!({ "upstream": { "url": null, "loadbalance": balance } }))
    };
    cluster.api.apply(&[balanced("svc", "orders"), balanced("none-serves", "other"), balanced("stock", "stock")]).await;
    for (host, serving, draining) in [("svc", &first, &second), ("svc", &second, &first), ("stock", &first, &second)] {
        serving.is_serving.store(host == "svc", Ordering::SeqCst);
        draining.is_serving.store(host != "svc", Ordering::SeqCst);
        until("all calls go to one endpoint", async || {
            draining.seen.lock().clear();
            for _ in 0..25 {
                assert_eq!(unary(&cluster, host, "/a.B/Say", &[]).await.status(), (0, ""));
            }
            draining.seen.lock().is_empty().then_some(())
        })
        .await;
    }
    assert_eq!(unary(&cluster, "none-serves", "/a.B/Say", &[]).await.status(), (0, ""));

    let mut of_http = balanced("web", "");
    of_http["spec"]["mode"] = json!("HTTP");
    let refused = cluster.api.try_apply(&of_http.to_string()).await.unwrap_err();
    assert!(refused.message().contains("needs mode GRPC"), "{refused:?}");
    cluster.stop().await;
}

#[cfg(feature = "lua")]
#[tokio::test]
async fn a_script_that_stops_a_response_withholds_its_messages() {
    for (text, messages, status) in [
        ("octelium.req.setResponseHeader('x-seen', '1')", HI, 0),
        ("octelium.req.setResponseHeader('grpc-status', '9')", b"", 9),
        ("octelium.req.exit(403) error('afterwards')", b"", 7),
    ] {
        let lua = json!({ "inline": format!("function onResponse() {text} end") });
        let plugin = json!({ "name": "script", "condition": { "matchAny": true }, "onError": "ALLOW", "lua": lua });
        let (cluster, _server) = start(json!({ "http": { "plugins": [plugin] } })).await;
        let ended = unary(&cluster, "svc", "/a.B/Say", &[]).await;
        assert_eq!((&ended.messages[..], ended.status().0), (messages, status), "{text}");
    }
}
