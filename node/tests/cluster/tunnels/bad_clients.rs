//! Clients that don't keep to the protocol. Others go on being served.

use std::net::SocketAddrV4;

use futures_util::future::join_all;
use octelium_api::user::connect_request::Type;
use octelium_tunnel::Datagram;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UdpSocket,
};
use tonic::Code;

use super::raw::{NAME_SERVER, open, serving_all};
use crate::{
    fixtures::{
        metrics::{ask, value, with_metrics},
        tunnels::{of_clients, program::Machine, served},
    },
    support::{
        api::Api,
        cluster::{Cluster, DOMAIN},
        http::{get, post},
        manifest::{resource, service},
        soon, until,
        upstream::Upstream,
    },
};

async fn metric(cluster: &Cluster, name: &str) -> f64 {
    value(&ask(cluster, "/metrics").await.text(), name)
}

#[tokio::test]
async fn a_client_serves_only_what_names_its_user_and_what_its_scopes_reach() {
    let cluster = Cluster::start().await;
    let scoped = cluster.api.login("host", of_clients(), &["api:user", "service:other"]).await;
    let stranger = cluster.api.login("stranger", of_clients(), &[]).await;
    cluster.api.apply(&[served("svc", "http://inside.test", json!({}))]).await;
    for login in [scoped, stranger] {
        let opened = open(&cluster.api.with(&login.access), serving_all()).await.unwrap();
        assert_eq!(opened.state.service_options.as_ref().unwrap().services, []);
        let client = opened.carry();
        assert_eq!(cluster.call(&get("svc", "/")).await.short(), (502, "UPSTREAM_DISCONNECTED"));
        assert!(client.accepted.is_empty());
    }
}

#[tokio::test]
async fn a_client_cannot_pose_as_another_or_reach_it() {
    let (cluster, upstream) = (with_metrics().await, Upstream::ok().await);
    cluster.api.apply(&[service("web", &upstream.url(), json!({ "port": 80 }))]).await;
    let connect = async |user: &str| {
        open(&cluster.api.with(&cluster.api.login(user, of_clients(), &[]).await.access), serving_all()).await.unwrap()
    };
    let mut victim = connect("admin").await.carry();
    let web = SocketAddrV4::new(victim.ask("web.local.octelium.test").await.1.unwrap(), 80);
    let (poser, curious) = (connect("poser").await.carry_as(victim.address), connect("curious").await.carry());
    let tried =
        tokio::join!(poser.tunnel.connect(web), curious.tunnel.connect(SocketAddrV4::new(victim.address, 23_000)));
    assert!(tried.0.is_err() && tried.1.is_err() && victim.accepted.is_empty());
    assert!(metric(&cluster, "octelium_tunnel_spoofed_packets_total").await >= 1.0);
    assert_eq!(metric(&cluster, "octelium_tunnel_buffer_bytes").await, 0.0);
    assert!(victim.tunnel.connect(web).await.is_ok());
}

#[tokio::test]
async fn garbage_and_half_answers_are_failures() {
    let cluster = Cluster::start().await;
    let login = cluster.api.login("host", of_clients(), &[]).await;
    cluster.api.apply(&[served("svc", "http://inside.test", json!({}))]).await;
    let mut client = open(&cluster.api.with(&login.access), serving_all()).await.unwrap().carry();
    let mut answer_with = async |bytes: &[u8]| {
        let mut connection = cluster.connect().await;
        connection.send(post("svc", "/", "").bytes()).await;
        let mut stream = soon("the gateway's connection", client.accepted.recv()).await.unwrap();
        assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
        stream.write_all(bytes).await.unwrap();
        (connection, stream)
    };
    assert_eq!(answer_with(b"\x16\x03garbage\r\n\r\n").await.0.answer().await.short(), (502, "UPSTREAM_MALFORMED"));

    // Only the end of the connection ends this body.
    let (mut connection, stream) = answer_with(b"HTTP/1.1 200 OK\r\n\r\nhalf").await;
    crate::fixtures::streams::until_received(&mut connection, "half\r\n").await;
    stream.abort();
    assert!(connection.rest().await.ends_with("half\r\n"), "no last chunk");
}

#[tokio::test]
async fn a_safe_request_is_sent_to_the_only_client_three_times_at_most() {
    let cluster = Cluster::start().await;
    let login = cluster.api.login("host", of_clients(), &[]).await;
    cluster.api.apply(&[served("svc", "http://inside.test", json!({}))]).await;
    let mut client = open(&cluster.api.with(&login.access), serving_all()).await.unwrap().carry();
    let answer = b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n";
    for (last, expected) in [(Some(answer), (204, "")), (None, (502, "UPSTREAM_CLOSED"))] {
        let mut connection = cluster.connect().await;
        connection.send(get("svc", "/").bytes()).await;
        for answer in [None, None, last] {
            let mut stream = soon("the gateway's connection", client.accepted.recv()).await.unwrap();
            assert!(soon("the request", stream.read(&mut [0; 4096])).await.unwrap() > 0);
            match answer {
                Some(answer) => stream.write_all(answer).await.unwrap(),
                None => stream.abort(),
            }
        }
        assert_eq!(connection.answer().await.short(), expected);
        assert!(client.accepted.is_empty());
    }
}

#[tokio::test]
async fn a_client_that_floods_and_never_reads_holds_up_nobody() {
    let (cluster, upstream) = (with_metrics().await, Upstream::ok().await);
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    cluster.api.apply(&[served("svc", &upstream.url(), json!({}))]).await;
    let _honest = machine.connect(&["--serve-all", "--transport", "udp"]).await;
    let token = cluster.api.login("flooder", of_clients(), &[]).await.access;
    let apart = || Api::anonymous(cluster.https, &cluster.node.ca_file, &format!("octelium-api.{DOMAIN}")).with(&token);

    let deaf = open(&apart(), serving_all()).await.unwrap();
    let port = u16::try_from(deaf.state.gateways[0].wireguard.as_ref().unwrap().port).unwrap();
    // Pings of 1 000 bytes, each of which is answered.
    let mut ping = vec![0x45, 0, 3, 0xe8, 0, 0, 0, 0, 64, 1, 0, 0];
    ping.extend(deaf.address().octets().into_iter().chain(NAME_SERVER.ip().octets()).chain([8]));
    ping.resize(1000, 0);
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    for round in 0..400_u32 {
        deaf.requests.try_send(Type::Packets(ping.repeat(60))).ok();
        for (kind, length) in [(1, 148), (2, 92), (3, 64), (4, 1312), (9, 1)] {
            let mut message = [[kind, 0, 0, 0], round.to_le_bytes()].concat();
            message.resize(length, 0xaa);
            socket.send_to(&message, (cluster.https.ip(), port)).await.unwrap();
        }
        if round % 4 == 0 {
            assert_eq!(cluster.call(&get("svc", "/")).await.status, 200);
        }
    }

    let mut noisy = open(&apart(), serving_all()).await.unwrap();
    noisy.requests.send(Type::Packets(vec![0x45; 60_000])).await.unwrap();
    noisy.requests.send(Type::Initialize(serving_all())).await.unwrap();
    assert_eq!(noisy.event().await.unwrap_err().code(), Code::InvalidArgument);

    let mut asking = open(&apart(), serving_all()).await.unwrap().carry();
    let from = SocketAddrV4::new(asking.address, 1);
    asking.tunnel.send(&Datagram { from, to: NAME_SERVER, payload: vec![0xc0; 100] });
    assert!(asking.ask("svc.local.octelium.test").await.1.is_some());
    asking.tunnel.close();
    until("only the honest tunnel", async || (metric(&cluster, "octelium_tunnels").await == 1.0).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_clients_connect_at_once() {
    const CLIENTS: usize = 200;
    let cluster = with_metrics().await;
    let login = cluster.api.login("host", of_clients(), &[]).await;
    let many = resource("User", "host", json!({ "type": "WORKLOAD", "session": { "maxPerUser": 1000 } }));
    cluster.api.apply(&[many, served("svc", "http://inside.test", json!({}))]).await;
    let mut apis = Vec::new();
    for _ in 0..CLIENTS {
        apis.push(
            Api::anonymous(cluster.https, &cluster.node.ca_file, &format!("octelium-api.{DOMAIN}"))
                .log_in(&login.shown)
                .await,
        );
    }
    let opened = join_all(apis.iter().map(|api| open(api, serving_all()))).await;
    assert!(opened.iter().all(Result::is_ok));
    assert_eq!(metric(&cluster, "octelium_tunnels").await, CLIENTS as f64);
    drop(opened);
    until("no Session to serve", async || {
        let is_over = metric(&cluster, "octelium_tunnels").await == 0.0;
        (is_over && cluster.call(&get("svc", "/")).await.code() == "UPSTREAM_DISCONNECTED").then_some(())
    })
    .await;
}
