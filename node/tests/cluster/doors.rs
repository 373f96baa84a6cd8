//! What strangers, idle callers and unread logs can't do to a node, and what a node that stops doesn't do to its callers.

use std::{net::SocketAddr, path::Path, process::Stdio};

use bytes::Bytes;
use http::Request;
use octelium_api::core::{Group, group};
use octelium_node::config::Settings;
use prost::Message;
use rustls::pki_types::ServerName;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    process::Command,
};
use tokio_rustls::client::TlsStream;

use crate::support::{
    api::by_name,
    cluster::{Cluster, DOMAIN},
    http::{Connection, full, get, tls_client},
    manifest::{merge, service, workload},
    process::{Process, command},
    soon, until,
    upstream::{Reply, Upstream},
};

fn crypto() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
}

/// A connection on which nothing was said but TLS.
async fn silent(address: SocketAddr, ca: &Path, host: &str, alpn: &[u8]) -> TlsStream<TcpStream> {
    let stream = TcpStream::connect(address).await.unwrap();
    let name = ServerName::try_from(full(host)).unwrap();
    tls_client(ca, alpn).connect(name, stream).await.unwrap()
}

#[tokio::test]
async fn callers_leave_the_node_the_descriptors_that_it_needs() {
    crypto();
    let directory = tempfile::tempdir().unwrap();
    let mut limited = Command::new("/bin/sh");
    // What is set softly is raised.
    limited.args(["-c", "ulimit -Sn 64 && ulimit -Hn 400 && exec \"$@\"", "sh", env!("CARGO_BIN_EXE_octelium-node")]);
    limited.env_clear().kill_on_drop(true);
    let node = Process::start_by(limited, directory.path(), &[], &[]).await.unwrap();
    let api = node.api().await;
    let mut idle = Vec::new();
    for _ in 0..500 {
        idle.push(TcpStream::connect(node.http).await.unwrap());
    }
    let mut other = Connection::plain_from([127, 0, 0, 2], node.http).await;
    assert_eq!(other.call(&get("nobody", "/")).await.status, 404);
    api.apply(&[workload("alice")]).await;
    let exit = node.signal("TERM").await;
    assert_eq!(exit.code, Some(0), "{}", exit.errors);
    assert!(exit.errors.contains("is too low for connectionsMax 20000"), "{}", exit.errors);
    assert!(!exit.errors.contains("can't be accepted"), "{}", exit.errors);
}

#[tokio::test]
async fn nobody_has_to_read_what_a_node_writes() {
    let directory = tempfile::tempdir().unwrap();
    let free = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let [http, https] = free.each_ref().map(|listener| listener.local_addr().unwrap());
    drop(free);
    let (data, listen) = (directory.path().join("data"), format!("http://{http},https://{https}"));
    let arguments = ["start", "--domain", DOMAIN, "--workers", "1", "--log", "trace", "--drain-timeout", "2s"];
    let mut child = command(&arguments)
        .args(["--listen", &listen, "--data-dir", data.to_str().unwrap()])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    until("the node to listen", async || TcpStream::connect(http).await.ok()).await;

    // More than a pipe holds, on both.
    let mut connection = Connection::plain(http).await;
    let call = get("nobody", "/").header("User-Agent", &"x".repeat(1000));
    for _ in 0..300 {
        assert_eq!(connection.call(&call).await.status, 404);
    }
    for _ in 0..700 {
        let mut stranger = Connection::plain(https).await;
        stranger.send("this is not TLS\r\n\r\n").await;
        stranger.rest().await;
    }
    assert_eq!(connection.call(&call).await.status, 404);
    crate::support::process::send(&child, "TERM").await;
    assert_eq!(soon("the node's end", child.wait()).await.unwrap().code(), Some(0));
}

/// Half a call holds a place for requests, and a stranger can begin many.
#[tokio::test]
async fn the_control_api_waits_for_nobody_for_ever() {
    let settings = Settings {
        requests_max: Some(2),
        body_idle_timeout: Some("2s".to_owned()),
        head_timeout: Some("2s".to_owned()),
        idle_timeout: Some("2s".to_owned()),
        ..Settings::default()
    };
    let cluster = Cluster::with(settings).await;
    let connect = || silent(cluster.https, &cluster.node.ca_file, "octelium-api", b"h2");
    let (mut client, connection) = h2::client::handshake(connect().await).await.unwrap();
    tokio::spawn(async move { connection.await.ok() });
    let mut half = Vec::new();
    for _ in 0..2 {
        let method = "octelium.api.main.auth.v1.MainService/AuthenticateWithAuthenticationToken";
        let call = Request::post(format!("https://octelium-api.{DOMAIN}/{method}"));
        let call = call.header("content-type", "application/grpc").body(()).unwrap();
        client = client.ready().await.unwrap();
        half.push(client.send_request(call, false).unwrap());
    }
    let ask = async || cluster.call(&get("nobody", "/")).await.status;
    until("all places to be taken", async || (ask().await == 503).then_some(())).await;
    until("places to be given back", async || (ask().await == 404).then_some(())).await;

    // The same for connections on which nothing is said, or nothing more.
    let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let begun = [&octelium_http2::PREFACE[..], &settings].concat();
    for said in [&b""[..], &octelium_http2::PREFACE[..10], &begun] {
        let mut stream = connect().await;
        stream.write_all(said).await.unwrap();
        // However it ends.
        soon("the connection's end", stream.read_to_end(&mut Vec::new())).await.ok();
    }
    drop((half, client));
}

/// All that has reached this machine before the signal: on connections that were used, and on those that nobody has accepted yet.
#[tokio::test]
async fn a_node_that_stops_answers_the_requests_that_have_arrived() {
    crypto();
    let directory = tempfile::tempdir().unwrap();
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    let call = get("nobody", "/");
    let mut connections = Vec::new();
    for number in 0..60 {
        let mut connection = Connection::plain(node.http).await;
        if number % 2 == 0 {
            assert_eq!(connection.call(&call).await.status, 404);
        }
        connections.push(connection);
    }
    node.send("STOP").await;
    for _ in 0..60 {
        connections.push(Connection::plain(node.http).await);
    }
    for connection in &mut connections {
        connection.send(call.bytes()).await;
    }
    node.send("TERM").await;
    node.send("CONT").await;
    for connection in &mut connections {
        assert_eq!(connection.answer().await.status, 404);
    }
    assert_eq!(node.ended().await.code, Some(0));
}

#[tokio::test]
async fn who_says_nothing_holds_up_no_stop() {
    crypto();
    let directory = tempfile::tempdir().unwrap();
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    let ca = node.ca_file();
    until("the certificate", async || ca.exists().then_some(())).await;
    let plain = [TcpStream::connect(node.http).await.unwrap(), TcpStream::connect(node.https).await.unwrap()];
    let secure = [
        silent(node.https, &ca, "octelium-api", b"h2").await,
        silent(node.https, &ca, DOMAIN, b"h2").await,
        silent(node.https, &ca, DOMAIN, b"http/1.1").await,
    ];
    let exit = node.signal("TERM").await;
    assert_eq!(exit.code, Some(0), "{}", exit.errors);
    assert!(!exit.errors.contains("connections were cut"), "{}", exit.errors);
    drop((plain, secure));
}

#[tokio::test]
async fn idle_connections_make_room_for_new_ones() {
    let cluster = Cluster::with(Settings { connections_max: Some(4), ..Settings::default() }).await;
    let mut kept = Vec::new();
    for _ in 0..12 {
        let mut connection = cluster.connect().await;
        assert_eq!(connection.call(&get("nobody", "/")).await.status, 404);
        kept.push(connection);
    }
    assert!(kept[0].closed().await, "the first ones had to go");
}

#[tokio::test]
async fn the_log_tells_what_the_end_of_the_node_cut_off() {
    let cluster = Cluster::with(Settings { drain_timeout: Some("200ms".to_owned()), ..Settings::default() }).await;
    let upstream = Upstream::start(|_| Reply::Hang).await;
    let anonymous = json!({ "isAnonymous": true, "authorization": null });
    cluster.api.apply(&[service("svc", &upstream.url(), anonymous)]).await;
    let mut connection = cluster.connect().await;
    connection.send(get("svc", "/").bytes()).await;
    until("the request at the upstream", async || (upstream.seen().len() == 1).then_some(())).await;
    let records = cluster.stop().await;
    assert_eq!(records[0]["error"]["code"], "NODE_STOPPING", "{records:?}");
}

/// What a call may do is asked again once its message is whole: who was shut out meanwhile finishes nothing.
#[tokio::test]
async fn a_call_that_was_begun_before_its_caller_was_shut_out_is_not_made() {
    let cluster = Cluster::start().await;
    let may = json!({ "authorization": { "policies": ["octelium-api-full-access"] } });
    let login = cluster.api.login("alice", may, &[]).await;
    let stream = silent(cluster.https, &cluster.node.ca_file, "octelium-api", b"h2").await;
    let (mut client, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(async move { connection.await.ok() });
    // All of a call but its end.
    let mut begin = async |name: &str| {
        let metadata = octelium_api::meta::Metadata { name: name.to_owned(), ..Default::default() };
        let group = Group { metadata: Some(metadata), spec: Some(group::Spec::default()), ..Default::default() };
        let group = group.encode_to_vec();
        let message = [&[0][..], &u32::try_from(group.len()).unwrap().to_be_bytes(), &group].concat();
        let method = "octelium.api.main.core.v1.MainService/CreateGroup";
        let call = Request::post(format!("https://octelium-api.{DOMAIN}/{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("authorization", format!("Bearer {}", login.access));
        client = client.clone().ready().await.unwrap();
        let (answer, mut sending) = client.send_request(call.body(()).unwrap(), false).unwrap();
        sending.send_data(message.into(), false).unwrap();
        (answer, sending)
    };
    let mut late = begin("late").await;
    let mut prompt = begin("prompt").await;
    prompt.1.send_data(Bytes::new(), true).unwrap();
    // Once this one is answered, the other has been let in.
    let answer = soon("an answer", prompt.0).await.unwrap();
    assert!(!answer.headers().contains_key("grpc-status"), "{answer:?}");
    until("the group", async || cluster.api.core().get_group(by_name("prompt")).await.ok()).await;
    let mut alice = workload("alice");
    merge(&mut alice["spec"], json!({ "isDisabled": true }));
    cluster.api.apply(&[alice]).await;
    late.1.send_data(Bytes::new(), true).unwrap();
    let answer = soon("a refusal", late.0).await.unwrap();
    assert_eq!(answer.headers()["grpc-status"], "16", "{answer:?}");
    assert!(cluster.api.core().get_group(by_name("late")).await.is_err());
}
