//! Long work of each protocol on a node that stops or restarts.

use std::time::Duration;

use serde_json::json;
use tokio::{io::AsyncWriteExt, net::TcpListener, time::timeout};

use super::restart::{open, restart};
use crate::{
    fixtures::{
        grpc::peers::{Ended, HI, Server},
        http2,
        mcp::Federation,
        streams::{head, until_received, upgrade, websocket_echo},
    },
    support::{
        http::{Connection, full, get, post},
        llm::{Gateway, Node, ask::chat, exchange::Exchange, with},
        manifest::service,
        mcp::{MODERN, response, result, text},
        soon, until,
        upstream::{Reply, Upstream},
    },
};

const PATIENT: [&str; 4] = ["--drain-timeout", "300ms", "--model-drain-timeout", "1h"];
const EVENTS: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n";

/// Sends SIGTERM, and waits until `drainTimeout` has passed.
async fn terminate(node: &Node) {
    node.process().send("TERM").await;
    until("drainTimeout", async || node.read("errors").contains("other long work").then_some(())).await;
}

#[tokio::test]
async fn a_lone_node_serves_others_until_its_long_work_has_finished() {
    let mut all = Federation::on(Gateway::with(&PATIENT, &[]).await, json!({})).await;
    let (gateway, web, files) = (&all.gateway, Upstream::ok().await, TcpListener::bind("127.0.0.1:0").await.unwrap());
    let (at, url) = (gateway.nodes[0].http, format!("http://{}", files.local_addr().unwrap()));
    gateway.apply(&[gateway.service("ai", json!({})), open("web", &web.url()), open("files", &url)]).await;
    let mut model = gateway.open(&chat("gpt-stalled").stream()).await;
    model.read_until(|text| text.contains("Hello")).await;
    let client = all.ann(MODERN).await;
    let tool = client.open(&client.tool_request("m1_slow", json!({}))).await;
    until("the tool call", async || (all.calls() == 1).then_some(())).await;
    let mut download = Exchange::open(at, get("files", "/")).await;
    let mut file = soon("the download", files.accept()).await.unwrap().0;
    head(&mut file).await;
    file.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n").await.unwrap();
    download.read_until(|text| text == "a").await;

    terminate(&gateway.nodes[0]).await;
    let refused = gateway.ask(&chat("gpt-ok")).await;
    assert_eq!((refused.short(), refused.header("retry-after")), ((503, "NODE_STOPPING"), Some("3")));
    gateway.openai.release(1);
    assert!(model.finish().await.text().contains("[DONE]"));
    assert_eq!(client.text("m1_add", crate::fixtures::mcp::one_and_two()).await, "3");
    all.m1.release();
    assert!(result(&tool.finish().await).is_object());
    assert_eq!(gateway.call(get("web", "/")).await.status, 200);
    let mut health = Connection::plain(gateway.nodes[0].process().metrics.unwrap()).await;
    assert_eq!(health.call(&get("node", "/readyz")).await.status, 200, "a load balancer would take the only node out");
    file.write_all(b"1\r\nb\r\n0\r\n\r\n").await.unwrap();
    assert_eq!(download.finish().await.text(), "ab");
    assert_eq!(all.gateway.nodes[0].process.take().unwrap().ended().await.code, Some(0));
}

/// Sends a POST to the Service `orders`, runs `meanwhile`, and answers later than a node waits for its last reads.
async fn assert_slow_write_finishes(node: &Node, orders: &TcpListener, meanwhile: impl Future<Output = ()>) {
    let mut write = Box::pin(Exchange::open(node.http, post("orders", "/", "")).await.finish());
    let mut order = soon("the order", orders.accept()).await.unwrap().0;
    head(&mut order).await;

    meanwhile.await;
    assert!(timeout(Duration::from_secs(11), &mut write).await.is_err(), "the write was cut");
    order.write_all(b"HTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n").await.unwrap();
    assert_eq!(write.await.status, 201);
}

#[tokio::test]
async fn what_was_sent_on_finishes_and_new_calls_wait_for_the_next_program() {
    let gateway = Gateway::with(&PATIENT, &[]).await;
    let orders = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", orders.local_addr().unwrap());
    gateway.apply(&[gateway.service("ai", json!({})), open("orders", &url), service("other", &url, json!({}))]).await;
    let node = &gateway.nodes[0];
    let begin = async || {
        let mut stream = gateway.open(&chat("gpt-stalled").stream()).await;
        stream.read_until(|text| text.contains("Hello")).await;
        stream
    };
    let finish = async |stream: Exchange| {
        gateway.openai.release(1);
        assert!(stream.finish().await.text().contains("[DONE]"));
    };

    let stream = begin().await;
    let multiplexed = http2::plain(node.http).await;
    let callers = Box::pin(async {
        until("the backlog", async || node.read("errors").contains("wait for the next program").then_some(())).await;
        until("GOAWAY", async || multiplexed.clone().ready().await.err()).await;
        let call = chat("gpt-ok").anonymous().token(&gateway.ann);
        let secure = async |host| Connection::tls(node.process().https, host, &node.process().ca_file()).await;
        let assert_waits = async |mut connection: Connection| {
            assert_eq!(connection.call(&call).await.short(), (200, ""));
            until("the next program", async || (node.read("errors").matches(" ready ").count() == 2).then_some(()))
                .await;
        };
        tokio::join!(
            async { assert_waits(Connection::plain(node.http).await).await },
            async { assert_waits(secure("ai").await).await },
            assert_slow_write_finishes(node, &orders, async {
                assert_eq!(secure("other").await.call(&get("other", "/")).await.status, 401);
                assert_eq!(gateway.openai.calls(), 1);
                finish(stream).await;
            })
        );
    });
    tokio::join!(restart(node.process()), callers);

    let stream = begin().await;
    node.process().send("TERM").await;
    until("the stop", async || (node.read("errors").matches("other long work").count() == 2).then_some(())).await;
    assert_slow_write_finishes(node, &orders, finish(stream)).await;
}

#[tokio::test]
async fn what_must_end_says_why_in_its_protocol() {
    let all = Federation::on(Gateway::with(&["--drain-timeout", "300ms"], &[]).await, json!({})).await;
    let events = Upstream::start(|seen| match &*seen.target {
        "/whole" => Reply::Bytes([EVENTS, b"9\r\ndata: 1\n\n\r\n"].concat()),
        _ => Reply::Bytes([EVENTS, b"8\r\ndata: 1\n\r\n"].concat()),
    });
    let (gateway, events, grpc) = (&all.gateway, events.await, Server::start().await);
    let rpc = service("rpc", &grpc.url, json!({ "mode": "GRPC", "isAnonymous": true, "authorization": null }));
    let silent = Upstream::start(|_| Reply::Hang).await;
    let mute = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let unary =
        with(open("unary", &format!("http://{}", mute.local_addr().unwrap())), json!({ "spec": { "mode": "GRPC" } }));
    gateway.apply(&[open("silent", &silent.url()), unary]).await;
    gateway.apply(&[open("events", &events.url()), open("chat", &websocket_echo().await), rpc]).await;
    let (at, client) = (gateway.nodes[0].http, all.ann(MODERN).await);

    let tool = client.open(&client.tool_request("m1_slow", json!({}))).await;
    until("the tool call", async || (all.calls() == 1).then_some(())).await;
    let (mut whole, mut half) =
        tokio::join!(Exchange::open(at, get("events", "/whole")), Exchange::open(at, get("events", "/half")));
    for stream in [&mut whole, &mut half] {
        stream.read_until(|text| text.contains("data: 1")).await;
    }
    let mut sockets = Vec::new();
    for frame in [b"\x81\x02hi", b"\x81\x09hi"] {
        let mut socket = Connection::plain(at).await;
        socket.send(upgrade("chat", "/").bytes()).await;
        until_received(&mut socket, "\r\n\r\n").await;
        socket.send(frame).await;
        until_received(&mut socket, "hi").await;
        sockets.push(socket);
    }
    let request =
        http::Request::post(format!("http://{}/a.B/Echo", full("rpc"))).header("content-type", "application/grpc");
    let (call, mut sending) = http2::plain(at).await.send_request(request.body(()).unwrap(), false).unwrap();
    sending.send_data(HI.into(), false).unwrap();
    let call = soon("the call's head", call).await.unwrap();

    let read = Exchange::open(at, get("silent", "/")).await;
    let write = Exchange::open(at, post("silent", "/", "once")).await;
    until("both requests", async || (silent.seen().len() == 2).then_some(())).await;
    let request =
        http::Request::post(format!("http://{}/a.B/Say", full("unary"))).header("content-type", "application/grpc");
    let (unary, mut message) = http2::plain(at).await.send_request(request.body(()).unwrap(), false).unwrap();
    message.send_data(HI.into(), true).unwrap();
    let _unanswered = soon("the unary call", mute.accept()).await.unwrap();

    let ((), call) = tokio::join!(restart(gateway.nodes[0].process()), Ended::of(call));
    assert_eq!(call.status(), (14, "NODE_STOPPING"));
    assert_eq!(Ended::of(unary.await.unwrap()).await.status(), (13, "OUTCOME_UNKNOWN"));
    assert_eq!(read.finish().await.short(), (503, "NODE_STOPPING"));
    let write = write.finish().await;
    assert_eq!((write.short(), write.header("retry-after")), ((500, "OUTCOME_UNKNOWN"), None));
    assert!(response(&tool.finish().await)["error"]["message"].as_str().unwrap().contains("may have taken effect"));
    let (whole, half) = (whole.finish().await, half.finish().await);
    assert!(whole.is_whole && whole.text().starts_with("data: 1\n\n: NODE_STOPPING"), "{}", whole.text());
    assert!(!half.is_whole && half.text() == "data: 1\n", "{}", half.text());
    assert!(sockets[0].rest().await.ends_with(&*String::from_utf8_lossy(b"hi\x88\x0f\x03\xe9NODE_STOPPING")));
    assert!(sockets[1].rest().await.ends_with("hi"), "no Close frame within another frame");
    assert_eq!(gateway.nodes[0].records("NODE_STOPPING").len(), 9);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_restarts_and_then_stays_for_a_call_that_continues_at_another_node() {
    let mut gateway = Gateway::with(&["--cluster-listen", "127.0.0.1:0", "--view-age-max", "1h"], &[]).await;
    gateway.join(tempfile::tempdir().unwrap(), &[&PATIENT[..], &["--view-age-max", "1h"]].concat()).await;
    restart(gateway.nodes[1].process()).await;
    let mut all = Federation::on(gateway, json!({})).await;
    let client = all.ann(MODERN).await;
    let asked = result(&client.at(all.gateway.nodes[1].http).call("m0_ask", json!({})).await);

    terminate(&all.gateway.nodes[1]).await;
    let answers = json!({ "question": { "action": "accept", "content": { "name": "Ann" } } });
    let params =
        json!({ "name": "m0_ask", "arguments": {}, "requestState": asked["requestState"], "inputResponses": answers });
    assert!(text(&client.ask("tools/call", params).await).contains("Ann"));
    assert_eq!(all.gateway.nodes[1].process.take().unwrap().ended().await.code, Some(0));
}
