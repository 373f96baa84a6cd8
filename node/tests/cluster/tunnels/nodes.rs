//! Three nodes as processes: any of them reaches a client, and the loss of one costs no request that is safe to repeat.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use octelium_api::{
    control::{
        GetRotationRequest, PrepareRotationRequest, StartRotationRequest,
        rotation::{Key, Step},
    },
    core::ListSessionOptions,
};
use parking_lot::Mutex;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

use crate::{
    fixtures::{
        nodes::{Member, three, voters},
        tunnels::{of_clients, program::Machine, served},
    },
    support::{
        api::Api,
        http::{Connection, get, post},
        until,
        upstream::Upstream,
    },
};

/// Three nodes with the Service `svc`, and a machine that reaches the node in the returned cell, as by a load balancer.
pub async fn start_with(settings: &[&str]) -> Option<(Vec<Member>, Api, Machine, Arc<Mutex<SocketAddr>>)> {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let members = three(settings).await;
    let api = members[2].api(&members[0]).await;
    voters(&api, 3).await;
    let token = api.login("host", of_clients(), &[]).await.shown;
    api.apply(&[served("svc", &Upstream::echo().await.url(), json!({}))]).await;
    let (balancer, target) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::new(Mutex::new(members[0].process().https)));
    let machine = Machine::new(balancer.local_addr().unwrap(), &members[0].process().ca_file(), &token)?;
    let chosen = target.clone();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = balancer.accept().await {
            let target = *chosen.lock();
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(target).await?).await
            });
        }
    });
    Some((members, api, machine, target))
}

pub async fn is_served(at: SocketAddr, host: &str) {
    until("the Service", async || {
        (Connection::plain(at).await.call(&get(host, "/")).await.status == 200).then_some(())
    })
    .await;
}

/// Calls the Service on four connections until `event` is over and they have gone on for a while. Each call must succeed.
async fn under_load(at: SocketAddr, event: impl Future<Output = ()>) {
    let answered = AtomicUsize::new(0);
    let call = async || {
        let mut connection = Connection::plain(at).await;
        loop {
            assert_eq!(connection.call(&get("svc", "/")).await.short(), (200, ""));
            answered.fetch_add(1, Relaxed);
        }
    };
    let more = async || {
        let wanted = answered.load(Relaxed) + 50;
        until("more answers", async || (answered.load(Relaxed) >= wanted).then_some(())).await;
    };
    let happening = async {
        more().await;
        event.await;
        more().await;
    };
    tokio::select! { _ = futures_util::future::join_all([call(), call(), call(), call()]) => {}, () = happening => {} }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_reaches_a_client_and_holds_requests_while_it_moves() {
    for signal in ["KILL", "TERM"] {
        let Some((mut members, _, machine, target)) = start_with(&[]).await else { return };
        let client = machine.connect(&["--serve-all"]).await;
        let body = vec![7; 2 << 20];
        for member in &members {
            is_served(member.process().http, "svc").await;
            assert!(Connection::plain(member.process().http).await.call(&post("svc", "/", &body)).await.body == body);
        }
        *target.lock() = members[1].process().https;
        let (gateway, at) = (members[0].process.take().unwrap(), members[2].process().http);
        under_load(at, async { drop(gateway.signal(signal).await) }).await;

        // `disconnect` works at any node.
        let mut elsewhere = machine;
        elsewhere.address = members[2].process().https;
        assert_eq!(elsewhere.run(&["disconnect"]).await.0, 0);
        assert_eq!(client.ended().await.0, 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_client_costs_nothing_and_a_killed_nodes_sessions_are_closed() {
    let Some((mut members, api, machine, _)) = start_with(&[]).await else { return };
    let mut other = machine.another();
    other.address = members[1].process().https;
    let (first, second) = (machine.connect(&["--serve-all"]).await, other.connect(&["--serve-all"]).await);
    let at = members[2].process().http;
    is_served(at, "svc").await;
    under_load(at, first.kill()).await;

    // Nobody is left to report this one.
    second.send("STOP").await;
    members[1].process.take().unwrap().kill().await;
    let is_closed = async || {
        let sessions = api.core().list_session(ListSessionOptions::default()).await.ok()?.into_inner().items;
        sessions.iter().all(|session| !session.status.as_ref().unwrap().is_connected).then_some(())
    };
    let waiting = async {
        while is_closed().await.is_none() {
            assert_eq!(
                Connection::plain(at).await.call(&get("svc", "/")).await.short(),
                (502, "UPSTREAM_DISCONNECTED")
            );
        }
    };
    tokio::time::timeout(3 * crate::support::PATIENCE, waiting).await.unwrap();
}

async fn start_rotation(api: &Api, is_compromised: bool) {
    let keys = [Key::Sealing, Key::Tokens, Key::NodesCa, Key::Gossip, Key::CallersCa].map(i32::from).into();
    let request = PrepareRotationRequest { keys, is_compromised, ca_overlap_seconds: None };
    let id = api.control().prepare_rotation(request).await.unwrap().into_inner().id;
    let started = api.control().start_rotation(StartRotationRequest { id }).await;
    // After a theft, the call may outlast its own Session.
    assert!(started.is_ok() || is_compromised, "{started:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tunnel_outlives_a_rotation_of_keys_but_not_a_theft() {
    let Some((members, api, machine, _)) = start_with(&[]).await else { return };
    let _client = machine.connect(&["--serve-all"]).await;
    let at = members[2].process().http;
    is_served(at, "svc").await;
    under_load(at, async {
        start_rotation(&api, false).await;
        let step = async || api.control().get_rotation(GetRotationRequest {}).await.unwrap().into_inner().step();
        until("the rotation's end", async || (step().await == Step::Done).then_some(())).await;
    })
    .await;

    start_rotation(&api, true).await;
    let call = async || Connection::plain(at).await.call(&get("svc", "/")).await;
    until("the tunnel's end", async || (call().await.short() == (502, "UPSTREAM_DISCONNECTED")).then_some(())).await;
}
