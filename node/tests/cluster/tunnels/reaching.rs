//! What stands between a program and the node: a forward proxy, or a load balancer without a node behind it.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use serde_json::json;
use tokio::{
    io::{AsyncReadExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

use super::proxy::{CREDENTIALS, Proxy};
use crate::{
    fixtures::tunnels::{program::Machine, served},
    ports::free,
    support::{cluster::Cluster, http::get, upstream::Upstream},
};

/// The machine, with a name for the node that only a proxy knows.
fn behind(machine: &Machine, variable: &'static str, url: &str) -> Machine {
    let mut machine = machine.another();
    let cleared = ["HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"].map(|name| (name, String::new()));
    machine.environment.extend(cleared);
    machine.environment.extend([("OCTELIUM_ADDRESS", "gateway.test:443".to_owned()), (variable, url.to_owned())]);
    machine
}

#[tokio::test]
async fn both_programs_reach_the_node_through_a_proxy() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    cluster.api.apply(&[served("svc", &upstream.url(), json!({}))]).await;
    let proxy = Proxy::start(cluster.https).await;
    for (variable, scheme) in [("https_proxy", "http"), ("ALL_PROXY", "socks5")] {
        let mut machine = behind(&machine, variable, &format!("{scheme}://{CREDENTIALS}@{}", proxy.address));
        let client = machine.connect(&["--serve-all", "--transport", "tls"]).await;
        assert_eq!(cluster.call(&get("svc", "/")).await.status, 200);
        let Some(octeliumctl) = crate::support::process::client_program("octeliumctl") else { return };
        machine.program = vec![octeliumctl];
        let (code, output) = machine.run(&["whoami"]).await;
        assert!(code == 0 && output.contains("host"), "{output}");
        client.send("TERM").await;
        assert_eq!(client.ended().await.0, 0);
    }
    assert!(proxy.asked.lock().iter().all(|asked| asked == "gateway.test:443"));
}

#[tokio::test]
async fn errors_name_the_proxy_and_loopback_needs_none() {
    let cluster = Cluster::start().await;
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    let address = Proxy::start(cluster.https).await.address;
    let named = format!("through the proxy {address} of HTTPS_PROXY: the proxy");
    for (url, expected) in [
        (format!("http://me:hidden@{address}"), format!("{named} answered 407")),
        (format!("socks5://me:hidden@{address}"), format!("{named} wants a valid user and password")),
        (format!("ftp://me:hidden@{address}"), "HTTPS_PROXY: expected a URL like".to_owned()),
    ] {
        let (code, output) = behind(&machine, "HTTPS_PROXY", &url).run(&["connect", "--serve-all"]).await;
        assert!(code != 0 && output.contains(&expected) && !output.contains("hidden"), "{output}");
    }
    let mut direct = machine;
    direct.environment.push(("HTTPS_PROXY", format!("http://{}", free())));
    assert_eq!(direct.run(&["status"]).await.0, 0);
}

/// Ends each connection within the handshake, by turns with a reset and in order, until `is_up` is set.
async fn balancer(node: SocketAddr, is_up: Arc<AtomicBool>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        for bytes in [1, 1 << 16].into_iter().cycle() {
            let (mut client, _) = listener.accept().await.unwrap();
            if is_up.load(Relaxed) {
                tokio::spawn(
                    async move { copy_bidirectional(&mut client, &mut TcpStream::connect(node).await?).await },
                );
            } else {
                client.read_buf(&mut Vec::with_capacity(bytes)).await.ok();
            }
        }
    });
    address
}

#[tokio::test]
async fn a_client_waits_for_a_balancer_to_find_a_node() {
    let cluster = Cluster::start().await;
    let Some(mut machine) = Machine::of(&cluster, "host").await else { return };
    let is_up = Arc::new(AtomicBool::new(false));
    machine.address = balancer(cluster.https, is_up.clone()).await;
    // Without a Session its first call is the log-in, and with one it is `Connect`.
    for told in ["the server is unavailable", "ended during the TLS handshake"] {
        is_up.store(false, Relaxed);
        let client = machine.start(&["connect", "--serve-all"]);
        client.says(told).await;
        is_up.store(true, Relaxed);
        client.says("Connected").await;
        client.kill().await;
    }
}
