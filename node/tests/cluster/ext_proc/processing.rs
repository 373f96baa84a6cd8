//! What a processor sees and changes.

use std::sync::atomic::Ordering;

use serde_json::json;
use tokio::sync::mpsc;

use self::mock::{Message, Server, Stage, field, number, set, set_with};
use crate::{
    fixtures::ext_proc::{BODY_MODES, anonymous, assert_failed, bodies, mock, plugin, serve, start, with},
    support::{
        api::violations,
        cluster::Cluster,
        http::{Call, full, get, post},
        manifest::service,
        soon, until,
        upstream::{Reply, Upstream, answer},
    },
};

#[tokio::test]
async fn p_e01_headers_and_bodies_are_edited_both_ways() {
    let upstream = Upstream::start(|_| answer("200 OK", &[], "pong")).await;
    let cluster = start(&upstream, &Server::answering(Message::edit).await, bodies("BUFFERED")).await;
    let answer = cluster.call(&post("svc", "/", "ping")).await;
    let seen = upstream.only();
    assert_eq!((seen.header("x-processed"), &seen.body[..]), (Some("yes"), &b"PING"[..]));
    assert_eq!((answer.header("x-processed"), &*answer.text()), (Some("yes"), "PONG"));
    let head = cluster.call(&Call::new("HEAD", "svc", "/")).await;
    assert_eq!((head.header("x-processed"), head.header("content-length")), (Some("yes"), Some("4")));
}

#[tokio::test]
async fn p_e02_a_request_for_which_no_processor_runs_is_untouched() {
    let (cluster, upstream, processor) =
        (Cluster::start().await, Upstream::echo().await, Server::answering(Message::edit).await);
    let mut plugin = plugin(&processor.address, bodies("BUFFERED"));
    plugin["condition"] = json!({ "match": "ctx.request.http.path == '/other'" });
    serve(&cluster, &upstream, &[plugin]).await;
    let answer = cluster.call(&post("svc", "/", "ping")).await;
    assert_eq!((answer.header("x-processed"), &*answer.text()), (None, "ping"));
    assert_eq!(processor.connections.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn p_e03_a_response_that_is_not_buffered_arrives_before_its_end() {
    let upstream = Upstream::start(|_| {
        Reply::Bytes(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nfirst\r\n".into())
    })
    .await;
    let (cluster, processor) = (Cluster::start().await, Server::answering(Message::edit).await);
    for (mode, first) in [("NONE", "first"), ("STREAMED", "FIRST"), ("FULL_DUPLEX_STREAMED", "FIRST")] {
        serve(&cluster, &upstream, &[plugin(&processor.address, bodies(mode))]).await;
        let mut connection = cluster.connect().await;
        connection.send(get("svc", "/").bytes()).await;
        while !connection.received().contains(first) {
            assert!(connection.more().await > 0, "{mode}");
        }
        assert!(connection.received().contains("x-processed: yes"), "{mode}");
    }
}

#[tokio::test]
async fn p_e04_a_slow_processor_is_502_and_the_upstream_is_not_asked() {
    let processor = Server::processor(async |mut stream| while stream.next().await.is_some() {}).await;
    let upstream = Upstream::ok().await;
    let cluster = start(&upstream, &processor, json!({ "messageTimeout": null })).await;
    let answer = cluster.call(&get("svc", "/")).await;
    assert_failed(&cluster, &answer, "messageTimeout").await;
    assert!(answer.text().contains("external processor failed"), "{}", answer.text());
    assert!(upstream.seen().is_empty());
}

#[tokio::test]
async fn a_large_body_passes_two_processors_in_any_two_modes() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::echo().await);
    let next = |body: bytes::Bytes| body.iter().map(|byte| byte + 1).collect::<Vec<_>>();
    let processor = Server::answering(move |message| message.answer(&[], message.body().map(next).as_deref())).await;
    let body = |first: u8| (first..first + 251).cycle().take(1 << 20).collect::<Vec<_>>();
    for modes in BODY_MODES.into_iter().flat_map(|first| BODY_MODES.map(|second| [first, second])) {
        let [first, second] = modes.map(|mode| plugin(&processor.address, bodies(mode)));
        serve(&cluster, &upstream, &[with(first, json!({ "name": "first" })), second]).await;
        assert!(cluster.call(&post("svc", "/", body(0))).await.body == body(4), "{modes:?}");
    }
}

#[tokio::test]
async fn streams_share_a_connection_and_end_in_order() {
    let (ended, mut ends) = mpsc::channel(1);
    let processor = Server::processor(move |mut stream| {
        let ended = ended.clone();
        async move {
            stream.answer_all(Message::edit).await;
            ended.send(stream.was_reset).await.unwrap();
        }
    })
    .await;
    let (cluster, upstream) = (Cluster::start().await, Upstream::echo().await);
    for block in
        BODY_MODES.map(bodies).into_iter().chain([json!({ "processingMode": { "responseHeaderMode": "SKIP" } })])
    {
        serve(&cluster, &upstream, &[plugin(&processor.address, block)]).await;
        assert_eq!(cluster.call(&post("svc", "/", "ping")).await.status, 200);
        assert_eq!(soon("the stream's end", ends.recv()).await, Some(false));
    }
    assert_eq!(processor.connections.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_processor_sees_the_request_id_that_the_upstream_gets() {
    let processor = Server::answering(|message| {
        let Some(id) = message.header("x-request-id") else { return message.pass() };
        let attribute = [field(1, "request.id"), field(2, field(3, &id))].concat();
        let has_attribute = message.whole.windows(attribute.len()).any(|window| window == attribute);
        message.answer(&set("x-seen", &format!("{id} {has_attribute}")), None)
    })
    .await;
    let upstream = Upstream::ok().await;
    let cluster = start(&upstream, &processor, json!({ "requestAttributes": ["request.id"] })).await;
    cluster.call(&get("svc", "/").header("X-Request-Id", "forged")).await;
    let seen = upstream.only();
    assert_eq!(seen.header("x-seen").unwrap(), format!("{} true", seen.header("x-request-id").unwrap()));
}

#[tokio::test]
async fn each_service_has_its_own_connections_and_a_share_of_the_streams() {
    const SHARE: usize = 8192;
    const PLUGINS: usize = 256;
    let (stuck, upstream) = (Upstream::start(|_| Reply::Hang).await, Upstream::ok().await);
    let processor = Server::answering(Message::pass).await;
    let cluster = start(&upstream, &processor, json!({})).await;
    let for_response = plugin(&processor.address, json!({ "processingMode": { "requestHeaderMode": "SKIP" } }));
    let many: Vec<_> = (0..PLUGINS).map(|n| with(for_response.clone(), json!({ "name": format!("p{n}") }))).collect();
    let second = anonymous("second", &upstream.url(), &[for_response]);
    cluster.api.apply(&[anonymous("greedy", &stuck.url(), &many), second]).await;
    let mut waiting = Vec::new();
    while waiting.len() < SHARE / PLUGINS {
        let mut connection = cluster.connect().await;
        connection.send(get("greedy", "/").bytes()).await;
        waiting.push(connection);
        until("the request", async || (stuck.seen().len() == waiting.len()).then_some(())).await;
    }
    assert_eq!(cluster.call(&get("greedy", "/")).await.short(), (503, "OVERLOADED"));
    for service in ["svc", "second", "svc"] {
        assert_eq!(cluster.call(&get(service, "/")).await.status, 200);
    }
    assert_eq!(processor.connections.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn each_append_action_is_applied() {
    let cases = [
        ("x-plain", Vec::new(), "new", "new"),
        ("x-append", field(2, number(1, 1)), "old,new", "new"),
        ("x-if-absent", number(3, 1), "old", "new"),
        ("x-overwrite", number(3, 2), "new", "new"),
        ("x-if-exists", number(3, 3), "new", ""),
    ];
    let edits: Vec<u8> = cases.iter().flat_map(|(name, options, ..)| set_with(name, "new", options.clone())).collect();
    let upstream = Upstream::ok().await;
    let cluster =
        start(&upstream, &Server::answering(move |message| message.answer(&edits, None)).await, json!({})).await;
    for (name, _, if_present, if_absent) in cases {
        let joined = |headers: &[(String, String)]| {
            headers.iter().filter(|(found, _)| found == name).map(|(_, value)| &**value).collect::<Vec<_>>().join(",")
        };
        let answer = cluster.call(&get("svc", "/").header(name, "old")).await;
        assert_eq!([joined(&upstream.only().headers), joined(&answer.headers)], [if_present, if_absent], "{name}");
    }
}

#[tokio::test]
async fn framing_host_and_identity_are_not_a_processors_to_change() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::echo().await);
    let call = async |stage: Stage, edits: Vec<u8>| {
        let answer =
            move |message: &Message| if message.stage == stage { message.answer(&edits, None) } else { message.pass() };
        serve(&cluster, &upstream, &[plugin(&Server::answering(answer).await.address, json!({}))]).await;
        cluster.call(&post("svc", "/", "ping")).await
    };
    let refused = [
        set("Transfer-Encoding", "chunked"),
        set("transfer_encoding", "chunked"),
        set("connection", "close"),
        set("host", "other"),
        set(":authority", "other"),
        set(":scheme", "https"),
        set("x-octelium-user", "root"),
        set(":method", "CONNECT"),
        set(":path", "/a/../admin"),
        set(":path", "/a b"),
        set(":status", "101"),
        set("x-a", "1\r\nx-b: 2"),
        set("x a", "1"),
        field(2, ":path"),
        field(2, "host"),
        set("x-a", "1").repeat(257),
        field(1, []).repeat(100_000),
    ];
    for stage in [Stage::RequestHeaders, Stage::ResponseHeaders] {
        assert!(upstream.seen().is_empty());
        for (index, edits) in refused.iter().enumerate() {
            assert_eq!(call(stage, edits.clone()).await.short(), (500, "EDIT_REFUSED"), "{stage:?} {index}");
        }
    }
    assert_eq!(call(Stage::RequestHeaders, set(":authority", &full("svc"))).await.text(), "ping");
    assert_eq!(call(Stage::RequestHeaders, set("content-length", "2")).await.text(), "ping");
    assert_eq!(call(Stage::ResponseHeaders, set("content-length", "2")).await.text(), "ping");
}

#[tokio::test]
async fn a_processor_sees_earlier_edits_and_no_credential() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let token = cluster.api.caller("alice").await;
    let hidden = [token.clone(), "forged".to_owned()];
    let processor = Server::answering(move |message| {
        let leaks = hidden.iter().any(|text| String::from_utf8_lossy(&message.whole).contains(text));
        message.answer(&set("x-leaks", &format!("{}{leaks};", message.header("x-leaks").unwrap_or_default())), None)
    })
    .await;
    let plugin = plugin(&processor.address, json!({}));
    let plugins = [with(plugin.clone(), json!({ "name": "early", "phase": "PRE_AUTH" })), plugin];
    cluster
        .api
        .apply(&[service("svc", &upstream.url(), json!({ "config": { "http": { "plugins": plugins } } }))])
        .await;
    let answer = cluster.call(&get("svc", "/").token(&token).header("X-Octelium-User", "forged")).await;
    assert_eq!([upstream.only().header("x-leaks"), answer.header("x-leaks")], [Some("false;false;"); 2]);
}

#[tokio::test]
async fn a_mode_override_is_checked() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    for (phase, mode, cause) in [("PRE_AUTH", 2, "PRE_AUTH"), ("POST_AUTH", 3, "isn't supported")] {
        let processor = Server::answering(move |message| [message.pass(), field(9, number(3, mode))].concat()).await;
        let plugin = plugin(&processor.address, json!({ "allowModeOverride": true }));
        serve(&cluster, &upstream, &[with(plugin, json!({ "phase": phase }))]).await;
        assert_failed(&cluster, &cluster.call(&post("svc", "/", "ping")).await, cause).await;
    }
}

#[tokio::test]
async fn an_immediate_response_stands_even_where_errors_are_allowed() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let processor = Server::answering(|message| {
        let edits = set(&message.header(":path").unwrap()[1..], "1");
        field(7, [field(2, edits), field(3, "100% no"), field(4, number(1, 7))].concat())
    })
    .await;
    serve(&cluster, &upstream, &[with(plugin(&processor.address, json!({})), json!({ "onError": "ALLOW" }))]).await;
    let plain = cluster.call(&get("svc", "/x-a")).await;
    assert_eq!((plain.status, plain.header("x-a"), &*plain.text()), (403, Some("1"), "100% no"));
    let grpc = cluster.call(&post("svc", "/x-a", "").header("Content-Type", "application/grpc")).await;
    assert_eq!(
        (grpc.status, grpc.header("grpc-status"), grpc.header("grpc-message")),
        (200, Some("7"), Some("100%25 no"))
    );
    assert_eq!(cluster.call(&get("svc", "/connection")).await.short(), (403, "DENIED"));
    assert!(upstream.seen().is_empty());
}

#[tokio::test]
async fn a_server_that_is_no_processor_fails_or_is_skipped() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::echo().await);
    let web = Server::start(async |_, mut respond| respond.send_response(http::Response::new(()), true).is_ok()).await;
    let closing = Upstream::start(|_| Reply::Reset).await;
    for (address, cause) in
        [(web.address, "not as a gRPC server"), (closing.address.to_string(), "calling the processor")]
    {
        for mode in BODY_MODES {
            let plugin = plugin(&address, bodies(mode));
            serve(&cluster, &upstream, &[with(plugin.clone(), json!({ "onError": "ALLOW" }))]).await;
            assert_eq!(cluster.call(&post("svc", "/", vec![7; 500_000])).await.body.len(), 500_000, "{mode} {cause}");
            serve(&cluster, &upstream, &[plugin]).await;
            assert_failed(&cluster, &cluster.call(&post("svc", "/", "ping")).await, cause).await;
        }
    }
}

#[tokio::test]
async fn a_websocket_passes_only_where_no_body_is_to_be_processed() {
    let upgrade = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
        Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n";
    let (upstream, processor) =
        (Upstream::start(|_| Reply::Last(upgrade.to_vec())).await, Server::answering(Message::edit).await);
    let call = get("svc", "/").header("Connection", "Upgrade").header("Upgrade", "websocket");
    let call = call.header("Sec-WebSocket-Version", "13").header("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==");
    let cluster = start(&upstream, &processor, bodies("BUFFERED")).await;
    assert_failed(&cluster, &cluster.call(&call).await, "WebSocket").await;
    serve(&cluster, &upstream, &[plugin(&processor.address, json!({}))]).await;
    let mut connection = cluster.connect().await;
    connection.send(call.bytes()).await;
    let head = connection.rest().await;
    assert!(head.starts_with("HTTP/1.1 101") && head.contains("x-processed: yes"), "{head}");
}

#[tokio::test]
async fn apply_names_what_is_wrong_with_a_block() {
    let cluster = Cluster::start().await;
    for (phase, block, member, words) in [
        ("POST_AUTH", json!({ "address": null, "container": { "image": "x" } }), "container.port", "1 to 65535"),
        ("POST_AUTH", json!({ "requestAttributes": ["response.code"] }), "requestAttributes[0]", "request.path"),
        ("POST_AUTH", json!({ "tls": { "clientCertificate": { "fromSecret": "gone" } } }), "fromSecret", "gone"),
        ("PRE_AUTH", bodies("STREAMED"), "processingMode", "POST_AUTH"),
    ] {
        let plugin = with(plugin("processor.test:9000", block), json!({ "phase": phase }));
        let status =
            cluster.api.try_apply(&anonymous("svc", "http://upstream.test", &[plugin]).to_string()).await.unwrap_err();
        assert!(
            violations(&status).iter().any(|(path, text)| path.ends_with(member) && text.contains(words)),
            "{status:?}"
        );
    }
}

#[tokio::test]
async fn a_processor_that_reads_responses_gets_them_whole() {
    let (upstream, processor) = (Upstream::ok().await, Server::answering(Message::edit).await);
    for (mode, range) in [("NONE", Some("bytes=0-1")), ("BUFFERED", None)] {
        start(&upstream, &processor, bodies(mode)).await.call(&get("svc", "/").header("Range", "bytes=0-1")).await;
        assert_eq!(upstream.only().header("range"), range);
    }
}
