//! Requests under way finish when a client or a node stops.

use std::{net::SocketAddr, sync::Arc};

use octelium_node::config::Settings;
use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
};

use super::{
    nodes::{is_served, start_with},
    raw::{open, serving_all},
};
use crate::{
    fixtures::{
        grpc::peers::{Server, unary},
        tunnels::{of_clients, program::Machine, served},
    },
    ports::free,
    support::{
        cluster::Cluster,
        http::{Connection, get, post},
        manifest::service,
        soon, until,
    },
};

/// Longer than a test's patience, so that a drain that only ends by its limit fails the test.
const DRAIN_TIMEOUT: &str = "60s";
const WAITING: &str = "waiting for requests under way";
const BODY_BYTES: usize = 1 << 20;

/// An upstream that holds requests for `/slow` until the test lets them finish, and answers all others at once.
struct Slow {
    url: String,
    arrived: Semaphore,
    finished: Semaphore,
}

impl Slow {
    async fn start() -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let this = Arc::new(Self { url, arrived: Semaphore::new(0), finished: Semaphore::new(0) });
        let shared = this.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(shared.clone().serve(BufReader::new(stream)));
            }
        });
        this
    }

    async fn serve(self: Arc<Self>, mut stream: BufReader<TcpStream>) -> Option<()> {
        loop {
            let (mut head, mut length) = (String::new(), 0);
            while !head.ends_with("\r\n\r\n") {
                stream.read_line(&mut head).await.ok().filter(|read| *read > 0)?;
            }
            if head.starts_with("POST /slow ") {
                self.arrived.add_permits(1);
                self.finished.acquire().await.unwrap().forget();
                length = BODY_BYTES;
            }
            let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{}", "x".repeat(length));
            stream.write_all(response.as_bytes()).await.ok()?;
        }
    }

    /// Sends a request that the upstream holds. It also leaves idle connections all along the way, which are returned second.
    async fn begin(&self, at: SocketAddr, host: &str) -> (Connection, Connection) {
        let (mut held, mut idle) = (Connection::plain(at).await, Connection::plain(at).await);
        held.send(post(host, "/slow", "").bytes()).await;
        soon("the request", self.arrived.acquire()).await.unwrap().forget();
        assert_eq!(idle.call(&get(host, "/")).await.status, 200);
        (held, idle)
    }

    async fn finish(&self, held: &mut [&mut Connection]) {
        self.finished.add_permits(held.len());
        for connection in held {
            let answer = connection.answer().await;
            assert_eq!((answer.short(), answer.body.len()), ((200, ""), BODY_BYTES));
        }
    }
}

#[tokio::test]
async fn a_client_that_stops_finishes_what_it_serves_and_publishes() {
    let (cluster, upstream, grpc) = (Cluster::start().await, Slow::start().await, Server::start().await);
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    let services = [
        served("svc", &upstream.url, json!({})),
        served("grpc", &grpc.url, json!({ "mode": "GRPC" })),
        service("private", &upstream.url, json!({ "isPublic": false })),
    ];
    cluster.api.apply(&services).await;
    for transport in ["udp", "tls"] {
        let local = free();
        let client =
            machine.connect(&["--serve-all", "-p", &format!("private:{local}"), "--transport", transport]).await;
        assert_eq!(unary(&cluster, "grpc", "/a.v1.B/Echo", &[]).await.status().0, 0);
        let (mut serving, _idle) = upstream.begin(cluster.http, "svc").await;
        let (mut published, mut idle) = upstream.begin(local, "localhost:1").await;

        client.send("TERM").await;
        until("new requests to be refused", async || {
            (cluster.call(&post("svc", "/", "")).await.code() == "UPSTREAM_DISCONNECTED").then_some(())
        })
        .await;
        assert!(idle.closed().await && TcpStream::connect(local).await.is_err());
        client.says(WAITING).await;
        upstream.finish(&mut [&mut serving, &mut published]).await;
        let (code, output) = client.ended().await;
        assert!(code == 0 && !output.contains("were cut"), "{output}");
    }
}

#[tokio::test]
async fn a_clients_drain_ends_with_its_time_limit_or_a_second_signal() {
    let (cluster, upstream) = (Cluster::start().await, Slow::start().await);
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    cluster.api.apply(&[served("svc", &upstream.url, json!({}))]).await;
    for (limit, expected) in [("1s", (0, "requests were cut")), (DRAIN_TIMEOUT, (1, "by a second signal"))] {
        let client = machine.connect(&["--serve-all", "--drain-timeout", limit]).await;
        let (mut held, _idle) = upstream.begin(cluster.http, "svc").await;
        client.send("INT").await;
        if limit == DRAIN_TIMEOUT {
            client.says(WAITING).await;
            client.send("TERM").await;
        }
        let (code, output) = client.ended().await;
        assert!(code == expected.0 && output.contains(expected.1), "{code}: {output}");
        assert_eq!(held.answer().await.status, 502);
    }
}

#[tokio::test]
async fn a_node_that_stops_finishes_the_requests_in_its_tunnels() {
    let settings = Settings { workers: Some(3), drain_timeout: Some(DRAIN_TIMEOUT.into()), ..Settings::default() };
    let (cluster, upstream) = (Cluster::with(settings).await, Slow::start().await);
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    let private = service("private", &upstream.url, json!({ "isPublic": false }));
    cluster.api.apply(&[served("svc", &upstream.url, json!({})), private]).await;
    let local = free();
    let _client = machine.connect(&["--serve-all", "-p", &format!("private:{local}"), "--transport", "udp"]).await;
    let (mut serving, _idle) = upstream.begin(cluster.http, "svc").await;
    let (mut published, mut idle) = upstream.begin(local, "localhost:1").await;
    let finishing = async {
        assert_eq!(idle.call(&get("localhost:1", "/")).await.status, 200, "a lone node serves while it waits");
        upstream.finish(&mut [&mut serving, &mut published]).await;
    };
    tokio::join!(soon("the node's end", Box::pin(cluster.stop())), finishing);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_serves_through_the_next_node_while_relayed_requests_finish() {
    let timeouts = ["--drain-timeout", "300ms", "--model-drain-timeout", DRAIN_TIMEOUT];
    let Some((mut members, api, machine, target)) = start_with(&timeouts).await else {
        return;
    };
    let upstream = Slow::start().await;
    api.apply(&[served("slow", &upstream.url, json!({}))]).await;
    let client = machine.connect(&["--serve-all"]).await;
    let (next, at) = (members[1].process().https, members[2].process().http);
    client.says("Serving slow.default").await;
    is_served(at, "slow").await;
    let (mut held, mut other) = upstream.begin(at, "slow").await;

    *target.lock() = next;
    let gateway = members[0].process.take().unwrap();
    gateway.send("TERM").await;
    until("the next tunnel", async || (client.output().matches("Connected to").count() == 2).then_some(())).await;
    let log = || std::fs::read_to_string(members[0].directory.path().join("errors")).unwrap();
    until("drainTimeout", async || log().contains("other long work").then_some(())).await;
    assert_eq!(other.call(&post("slow", "/", "")).await.status, 200);
    upstream.finish(&mut [&mut held]).await;
    assert_eq!(gateway.ended().await.code, Some(0));

    // The node that only relays.
    let (mut held, mut idle) = upstream.begin(at, "slow").await;
    let relay = members[2].process.take().unwrap();
    relay.send("TERM").await;
    assert!(idle.closed().await);
    upstream.finish(&mut [&mut held]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_cannot_move_goes_on_serving_while_its_node_drains() {
    const RESPONSE: &[u8] = b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n";
    let Some((mut members, api, ..)) = start_with(&["--drain-timeout", DRAIN_TIMEOUT]).await else { return };
    let token = api.login("host", of_clients(), &[]).await.access;
    let at_gateway = members[0].api(&members[0]).await.with(&token);
    let opened = until("the Session", async || open(&at_gateway, serving_all()).await.ok()).await;
    let (mut client, at) = (opened.carry(), members[2].process().http);
    let mut begin = async || loop {
        let mut caller = Connection::plain(at).await;
        caller.send(post("svc", "/", "").bytes()).await;
        // At first the other node may not know the tunnel yet.
        tokio::select! {
            Some(mut stream) = client.accepted.recv() => {
                assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
                return (caller, stream);
            }
            _ = caller.answer() => {}
        }
    };
    let held = soon("a request", begin()).await;

    let gateway = members[0].process.take().unwrap();
    gateway.send("TERM").await;
    until("the node to release the tunnel", async || {
        let sessions = api.core().list_session(octelium_api::core::ListSessionOptions::default()).await.ok()?;
        let mut tunnels = sessions.into_inner().items.into_iter().filter_map(|session| session.status?.connection);
        tunnels.any(|tunnel| tunnel.node_id.is_empty()).then_some(())
    })
    .await;
    for (mut caller, mut stream) in [soon("a new request", begin()).await, held] {
        stream.write_all(RESPONSE).await.unwrap();
        assert_eq!(caller.answer().await.status, 204);
    }
    assert_eq!(gateway.ended().await.code, Some(0));
}
