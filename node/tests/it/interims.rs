//! Interim responses (1xx) and `Expect: 100-continue`, between callers and upstreams.

use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

use crate::support::{
    cluster::Cluster,
    http::{Connection, full, get},
    manifest::service,
    soon,
    upstream::{Reply, Upstream},
};

/// Sends the head of an upload that waits for a 100. Returns the caller's connection, and the upstream's after that head.
async fn upload(cluster: &Cluster) -> (Connection, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    cluster.api.apply(&[service("svc", &format!("http://{}", listener.local_addr().unwrap()), json!({}))]).await;
    let token = cluster.api.caller("alice").await;
    let mut caller = cluster.connect().await;
    let headers = format!("Authorization: Bearer {token}\r\nExpect: 100-continue\r\nContent-Length: 5");
    caller.send(format!("PUT / HTTP/1.1\r\nHost: {}\r\n{headers}\r\n\r\n", full("svc"))).await;
    let (mut upstream, _) = soon("the gateway's connection", listener.accept()).await.unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(soon("the head", upstream.read_u8()).await.unwrap().into());
    }
    assert!(head.contains("\r\nexpect: 100-continue\r\n"), "{head}");
    (caller, upstream)
}

#[tokio::test]
async fn an_upstream_rejects_an_upload_before_it_is_sent() {
    let cluster = Cluster::start().await;
    let (mut caller, mut upstream) = upload(&cluster).await;
    upstream.write_all(b"HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n").await.unwrap();
    assert_eq!(caller.answer().await.short(), (413, ""));
    let read = soon("the connection's end", upstream.read(&mut [0])).await.unwrap();
    assert_eq!(read, 0, "a connection that still owes a body isn't reused");
}

#[tokio::test]
async fn an_upload_goes_through_whether_the_upstream_asks_for_it_or_not() {
    for interim in ["HTTP/1.1 100 Continue\r\n\r\n", ""] {
        let cluster = Cluster::start().await;
        let (mut caller, mut upstream) = upload(&cluster).await;
        upstream.write_all(interim.as_bytes()).await.unwrap();
        assert_eq!(caller.answer().await.status, 100);
        caller.send("hello").await;
        let mut body = [0; 5];
        soon("the body", upstream.read_exact(&mut body)).await.unwrap();
        assert_eq!(&body, b"hello");
        upstream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        assert_eq!(caller.answer().await.status, 204);
    }
}

#[tokio::test]
async fn an_early_success_starts_the_upload() {
    let cluster = Cluster::start().await;
    let (mut caller, mut upstream) = upload(&cluster).await;
    upstream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n").await.unwrap();
    assert_eq!(caller.answer().await.status, 100);
    caller.send("hello").await;
    let mut body = [0; 5];
    soon("the body", upstream.read_exact(&mut body)).await.unwrap();
    upstream.write_all(&body).await.unwrap();
    assert_eq!(caller.answer().await.text(), "hello");
}

#[tokio::test]
async fn with_retries_the_gateway_asks_for_the_body_itself() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::echo().await);
    cluster.api.apply(&[service("svc", &upstream.url(), json!({ "config": { "http": { "retry": {} } } }))]).await;
    let headers = format!("Authorization: Bearer {}\r\nExpect: 100-continue", cluster.api.caller("alice").await);
    let mut caller = cluster.connect().await;
    caller.send(format!("PUT / HTTP/1.1\r\nHost: {}\r\n{headers}\r\nContent-Length: 5\r\n\r\n", full("svc"))).await;
    assert_eq!(caller.answer().await.status, 100);
    caller.send("hello").await;
    assert_eq!(caller.answer().await.text(), "hello");
    assert_eq!(upstream.only().header("expect"), None);
}

#[tokio::test]
async fn over_http1_only_interim_responses_that_were_asked_for_pass() {
    let responses = [
        "102 Processing\r\nSet-Cookie: a=b",
        "103 Early Hints\r\nLink: </a>",
        "104 Upload Resumption Supported\r\nLocation: /uploads/1\r\nUpload-Offset: 7\r\nSet-Cookie: a=b",
        "199 Unknown",
        "204 No Content",
    ];
    let responses = responses.map(|head| format!("HTTP/1.1 {head}\r\n\r\n")).concat();
    let (cluster, upstream) =
        (Cluster::start().await, Upstream::start(move |_| Reply::Bytes(responses.clone().into())).await);
    cluster.api.apply(&[service("svc", &upstream.url(), json!({}))]).await;
    let call = get("svc", "/").token(&cluster.api.caller("alice").await).header("Connection", "close");
    let mut caller = cluster.connect().await;
    caller.send(call.bytes()).await;
    assert!(caller.rest().await.starts_with("HTTP/1.1 204"));

    let mut caller = cluster.connect().await;
    caller.send(call.header("Prefer", "wait=5, processing").header("Upload-Complete", "?1").bytes()).await;
    let received = caller.rest().await;
    let heads: Vec<Vec<_>> = received.split_terminator("\r\n\r\n").map(|head| head.lines().collect()).collect();
    let statuses: Vec<_> = heads.iter().map(|head| &head[0][9..12]).collect();
    assert_eq!(statuses, ["102", "104", "204"]);
    assert_eq!(heads[0].len(), 1, "{received}");
    assert_eq!(heads[1][1..], ["location: /uploads/1", "upload-offset: 7"]);
}
