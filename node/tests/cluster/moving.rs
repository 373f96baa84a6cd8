//! Upstreams that move: the addresses of a name, and one address with changing servers behind it.

use std::{cell::Cell, fs, net::SocketAddr, path::PathBuf, process::Stdio};

use futures_util::future::join_all;
use serde_json::json;
use socket2::{Domain, Socket, Type};
use tempfile::TempDir;
use tokio::{
    net::{TcpListener, TcpStream},
    process::Command,
    sync::watch,
};

use crate::support::{
    api::violations,
    http::{get, post},
    manifest::text,
    pod::{Front, Pod, distinct, open},
    process::command,
    skip, soon, until,
    upstream::{Authority, Seen, Upstream, answer},
};

/// Like a ClusterIP, it gives each new connection to the next of the present pods, and leaves older connections alone.
async fn cluster_ip(pods: watch::Receiver<Vec<SocketAddr>>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        for turn in 0..usize::MAX {
            let (mut caller, _) = listener.accept().await.unwrap();
            let present = pods.borrow().clone();
            let mut pod = TcpStream::connect(present[turn % present.len()]).await.unwrap();
            [&caller, &pod].iter().for_each(|stream| stream.set_nodelay(true).unwrap());
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut caller, &mut pod).await });
        }
    });
    address
}

/// Sends requests that can't be repeated until exactly these pods answer them.
async fn reaches(front: &Front, service: &str, expected: &[&str]) {
    until(&format!("{service} at {expected:?}"), async || {
        (distinct(front.answerers(vec![post(service, "/", "once"); 100]).await) == expected).then_some(())
    })
    .await;
}

#[tokio::test]
async fn traffic_follows_the_pods_behind_one_address_and_loses_no_request() {
    join_all(["http", "h2c"].map(async |scheme| {
        let pods = join_all(["blue", "g1", "g2", "g3", "g4"].map(Pod::start)).await;
        let present = watch::Sender::new(vec![pods[0].address]);
        let resolve = format!("--resolve=app.team.svc={}", cluster_ip(present.subscribe()).await);
        let front = Front::start(&["--upstream-age-max=1s", &resolve]).await;
        front.api.apply(&[open("svc", json!({ "url": format!("{scheme}://app.team.svc") }), json!({}))]).await;
        let mut long = front.connect().await;
        long.send(get("svc", "/held").bytes()).await;
        until("the long request", async || (pods[0].held() == 1).then_some(())).await;

        let is_done = Cell::new(false);
        let load = join_all((0..2).map(async |_| {
            while !is_done.get() {
                front.answerers(vec![post("svc", "/", "once"); 20]).await;
            }
        }));
        let changes = async {
            for chosen in [&pods[1..2], &pods[1..], &pods[4..]] {
                present.send_replace(chosen.iter().map(|pod| pod.address).collect());
                reaches(&front, "svc", &chosen.iter().map(|pod| pod.name).collect::<Vec<_>>()).await;
            }
            is_done.set(true);
        };
        tokio::join!(load, changes);
        pods[0].release();
        assert_eq!(long.answer().await.text(), "blue", "a retired connection finishes its requests");
    }))
    .await;
}

/// A node with a `/etc/hosts` of its own.
struct Named {
    front: Front,
    hosts: PathBuf,
    _directory: TempDir,
}

impl Named {
    /// `None` means that the test is skipped.
    async fn start(hosts: &str, flags: &[&str]) -> Option<Self> {
        let directory = tempfile::tempdir().unwrap();
        let (file, sources) = (directory.path().join("hosts"), directory.path().join("nsswitch.conf"));
        fs::write(&file, hosts).unwrap();
        fs::write(&sources, "hosts: files\n").unwrap();
        let unshare = || {
            let script =
                r#"mount --bind "$0" /etc/hosts && mount --bind "$1" /etc/nsswitch.conf && shift && exec "$@""#;
            let mut command = Command::new("unshare");
            command.args(["-m", "sh", "-c", script]).args([&file, &sources]).env_clear().kill_on_drop(true);
            command.envs([("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"), ("NO_COLOR", "1"), ("RESOLV_MULTI", "on")]);
            command
        };
        if !unshare().arg("true").stderr(Stdio::null()).status().await.is_ok_and(|status| status.success()) {
            skip("a mount namespace needs root");
            return None;
        }
        let mut node = unshare();
        node.arg(command(&[]).as_std().get_program());
        Some(Self { front: Front::start_by(node, flags).await, hosts: file, _directory: directory })
    }
}

fn hosts(name: &str, last_bytes: &[u8]) -> String {
    last_bytes.iter().map(|last| format!("127.0.41.{last} {name}\n")).collect()
}

/// Pods at 127.0.41.1 and the following addresses, and their common port.
async fn pods(names: &[&'static str]) -> u16 {
    let mut port = 0;
    for (at, name) in names.iter().enumerate() {
        port = Pod::at(name, &format!("127.0.41.{}:{port}", at + 1)).await.address.port();
    }
    port
}

async fn serve(front: &Front, host: &str, port: u16) {
    let service = |scheme| open(scheme, json!({ "url": format!("{scheme}://{host}:{port}") }), json!({}));
    front.api.apply(&["http", "h2c"].map(service)).await;
}

#[tokio::test]
async fn the_addresses_of_a_name_share_the_load_and_may_change() {
    let Some(named) = Named::start(&hosts("app.test", &[1, 2, 3]), &["--upstream-age-max=3s"]).await else { return };
    serve(&named.front, "app.test", pods(&["a", "b", "c", "d"]).await).await;
    for service in ["http", "h2c"] {
        let names = named.front.answerers(vec![get(service, "/"); 300]).await;
        for name in ["a", "b", "c"] {
            let count = names.iter().filter(|other| *other == name).count();
            assert!((50..=150).contains(&count), "{service}: {name} got {count} of 300");
        }
    }
    fs::write(&named.hosts, hosts("app.test", &[3, 4])).unwrap();
    join_all(["http", "h2c"].map(|service| reaches(&named.front, service, &["c", "d"]))).await;
}

#[tokio::test]
async fn an_address_that_cannot_be_reached_fails_no_request_and_is_used_once_it_is_back() {
    // The second address refuses, the third is silent, and nobody listens on IPv6.
    let all = hosts("app.test", &[1, 2, 3]) + "::1 app.test localhost\n" + &hosts("localhost", &[1]);
    let Some(named) = Named::start(&all, &["--upstream-age-max=1s"]).await else { return };
    let port = pods(&["a"]).await;
    let (silent, address) =
        (Socket::new(Domain::IPV4, Type::STREAM, None).unwrap(), SocketAddr::from(([127, 0, 41, 3], port)));
    silent.bind(&address.into()).unwrap();
    silent.listen(0).unwrap();
    let _fills_its_queue = TcpStream::connect(address).await.unwrap();
    for host in ["localhost", "app.test"] {
        serve(&named.front, host, port).await;
        for service in ["http", "h2c"] {
            assert_eq!(distinct(named.front.answerers(vec![post(service, "/", "once"); 100]).await), ["a"]);
        }
    }
    Pod::at("b", &format!("127.0.41.2:{port}")).await;
    join_all(["http", "h2c"].map(|service| reaches(&named.front, service, &["a", "b"]))).await;
}

#[tokio::test]
async fn an_address_without_the_certificate_fails_no_request() {
    let all = hosts("app.test", &[1]) + "127.0.0.1 app.test\n";
    let Some(named) = Named::start(&all, &[]).await else { return };
    let authority = Authority::new();
    // Each request needs a new connection.
    let reply = |_: &Seen| answer("200 OK", &[("Connection", "close")], "a");
    let port = Upstream::tls(&authority, &["app.test"], reply).await.address.port();
    let other = TcpListener::bind(("127.0.41.1", port)).await.unwrap();
    let closing = tokio::spawn(async move { drop(other.accept().await) });
    let tls = json!({ "tls": { "trustedCAs": [authority.pem] } });
    named.front.api.apply(&[open("svc", json!({ "url": format!("https://app.test:{port}") }), tls)]).await;
    assert_eq!(distinct(named.front.answerers(vec![post("svc", "/", "once"); 30]).await), ["a"]);
    soon("a connection to the other address", closing).await.unwrap();
}

#[tokio::test]
async fn an_address_whose_handshake_hangs_fails_no_request() {
    let all = hosts("app.test", &[1]) + "127.0.0.1 app.test\n";
    let Some(named) = Named::start(&all, &[]).await else { return };
    let authority = Authority::new();
    let reply = |_: &Seen| answer("200 OK", &[("Connection", "close")], "a");
    let port = Upstream::tls(&authority, &["app.test"], reply).await.address.port();
    let frozen = TcpListener::bind(("127.0.41.1", port)).await.unwrap();
    let config = json!({ "tls": { "trustedCAs": [authority.pem] }, "http": { "timeouts": { "connect": "4s" } } });
    named.front.api.apply(&[open("svc", json!({ "url": format!("https://app.test:{port}") }), config)]).await;
    assert_eq!(distinct(named.front.answerers(vec![post("svc", "/", "once"); 30]).await), ["a"]);
    soon("a connection to the other address", frozen.accept()).await.unwrap();
}

#[tokio::test]
async fn a_kubernetes_service_is_refused_outside_kubernetes() {
    let front = Front::start(&[]).await;
    let upstream = json!({ "kubernetesService": { "name": "app", "namespace": "team", "port": 8080 } });
    let refused = front.api.try_apply(&text(&[open("svc", upstream, json!({}))])).await.unwrap_err();
    let [(path, message)] = &violations(&refused)[..] else { panic!("{refused:?}") };
    assert!(
        path.ends_with("upstream.kubernetesService") && message.contains("doesn't run on Kubernetes"),
        "{refused:?}"
    );
}
