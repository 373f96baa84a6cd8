//! One caller or Service can't take all of a pool.

use octelium_api::control::{AccessLogFilter, ReadAccessLogRequest};
use octelium_node::config::Settings;
use serde_json::json;

use super::{anonymous, hanging, hold};
use crate::support::{
    cluster::{Cluster, DOMAIN},
    http::{Answer, Call, Connection, get, post},
    manifest::{merge, service},
    process::Process,
    until,
    upstream::Upstream,
};

/// Sends requests that hang, each over a connection of its own, until one is refused.
async fn fill(address: std::net::SocketAddr, upstream: &Upstream, call: &Call) -> (Vec<Connection>, Answer) {
    let mut held = Vec::new();
    loop {
        let (mut connection, before) = (Connection::plain(address).await, upstream.seen().len());
        connection.send(call.bytes()).await;
        tokio::select! {
            refused = connection.answer() => return (held, refused),
            () = until("the request", async || (upstream.seen().len() > before).then_some(())) => {}
        }
        held.push(connection);
    }
}

#[tokio::test]
async fn a_user_leaves_requests_for_other_users_and_services() {
    for (settings, setting) in [
        (Settings { requests_max: Some(32), ..Settings::default() }, "requestsMax"),
        (Settings { requests_per_address_max: Some(32), ..Settings::default() }, "requestsPerAddressMax"),
        (Settings { connections_max: Some(32), ..Settings::default() }, "connectionsMax"),
    ] {
        let (cluster, upstream) = (Cluster::with(settings).await, hanging().await);
        cluster.api.apply(&["slow", "fast"].map(|name| service(name, &upstream.url(), json!({})))).await;
        let (alice, bob) = (cluster.api.caller("alice").await, cluster.api.caller("bob").await);
        let (held, refused) = fill(cluster.http, &upstream, &get("slow", "/hang").token(&alice)).await;
        assert_eq!((held.len(), refused.short()), (30, (503, "OVERLOADED")), "{setting}");
        let cause = format!("{setting}: this caller or Service has used up its share, or its team has");
        assert_eq!(cluster.record_of(&refused).await["error"]["cause"], cause);
        for (name, token) in [("slow", &bob), ("fast", &alice)] {
            assert_eq!(cluster.call(&get(name, "/").token(token)).await.status, 200, "{setting}, {name}");
        }
    }
}

#[tokio::test]
async fn a_service_with_many_callers_leaves_requests_for_other_services() {
    let trusted_hops = Some(vec!["127.0.0.1".to_owned()]);
    let cluster = Cluster::with(Settings { requests_max: Some(64), trusted_hops, ..Settings::default() }).await;
    let upstream = hanging().await;
    cluster.api.apply(&["slow", "fast"].map(|name| service(name, &upstream.url(), anonymous()))).await;
    let mut held = Vec::new();
    for last in 1..=10 {
        let call = get("slow", "/hang").header("X-Forwarded-For", &format!("192.0.2.{last}"));
        held.extend(fill(cluster.http, &upstream, &call).await.0);
    }
    assert_eq!(held.len(), 61);
    assert_eq!(cluster.call(&get("fast", "/")).await.status, 200);
}

/// In a process of its own: the nodes of one process share their memory for bodies.
#[tokio::test]
async fn a_service_leaves_memory_for_the_bodies_of_others() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    for more in [&[][..], &["--trusted-hops", "127.0.0.1"]] {
        let (directory, upstream) = (tempfile::tempdir().unwrap(), hanging().await);
        let arguments = [&["--buffered-bytes-max", "1048576"], more].concat();
        let node = Process::start(directory.path(), &arguments, &[]).await.unwrap();
        let mut spec = anonymous();
        merge(&mut spec, json!({ "config": { "http": { "enableRequestBuffering": true } } }));
        node.api().await.apply(&["slow", "fast"].map(|name| service(name, &upstream.url(), spec.clone()))).await;
        let (held, refused) = fill(node.http, &upstream, &post("slow", "/hang", [b'x'; 8192])).await;
        assert!(held.len() >= 64 && refused.short() == (503, "OVERLOADED"), "{} {refused:?}", held.len());
        let answer = Connection::plain(node.http).await.call(&post("fast", "/", [b'x'; 8192])).await;
        assert_eq!(answer.status, 200, "{more:?}");
    }
}

/// With several workers, the idle connection is mostly another worker's.
#[tokio::test]
async fn a_new_connection_replaces_an_idle_one_of_its_address() {
    let settings = Settings { connections_per_address_max: Some(2), workers: Some(4), ..Settings::default() };
    let (cluster, upstream) = (Cluster::with(settings).await, hanging().await);
    cluster.api.apply(&[service("svc", &upstream.url(), anonymous())]).await;
    let call = get("svc", "/");
    let mut other = Connection::plain_from([127, 0, 0, 2], cluster.http).await;
    assert_eq!(other.call(&call).await.status, 200);
    let _busy = hold(cluster.connect().await, &upstream, &get("svc", "/hang")).await;
    // A connection counts as idle a moment after its caller has the response.
    let replace = async || {
        until("a place", async || {
            let stream = tokio::net::TcpStream::connect(cluster.http).await.ok()?;
            let (mut client, connection) = h2::client::handshake(stream).await.ok()?;
            tokio::spawn(async move { connection.await.ok() });
            let request = http::Request::get("http://svc.octelium.test/").body(()).unwrap();
            client.send_request(request, true).ok()?.0.await.ok().map(|_| client)
        })
        .await
    };

    let mut used = cluster.connect().await;
    assert_eq!(used.call(&call).await.status, 200);
    let http2 = replace().await;
    assert!(used.closed().await, "HTTP/1.1");
    let _next = replace().await;
    until("the end of HTTP/2", async || http2.clone().ready().await.err()).await;
    assert_eq!(other.call(&call).await.status, 200, "another address keeps its connection");
}

#[tokio::test]
async fn a_new_connection_replaces_a_silent_one_with_and_without_tls() {
    let cluster = Cluster::with(Settings { connections_per_address_max: Some(1), ..Settings::default() }).await;
    for (address, from) in [(cluster.http, [127, 0, 0, 2]), (cluster.https, [127, 0, 0, 3])] {
        let mut silent = Connection::plain_from(from, address).await;
        let mut new = Connection::plain_from(from, address).await;
        if address == cluster.https {
            new = new.secure(DOMAIN, &cluster.node.ca_file).await;
        }
        assert_eq!(new.call(&get(DOMAIN, "/")).await.status, 404);
        assert!(silent.closed().await);
    }
}

#[tokio::test]
async fn a_busy_service_leaves_the_recent_records_of_others() {
    let cluster = Cluster::with(Settings { recent_records_bytes_max: Some(2 << 20), ..Settings::default() }).await;
    cluster.api.apply(&[service("quiet", "http://127.0.0.1:9", json!({}))]).await;
    let mut connection = cluster.connect().await;
    let first = connection.call(&get("quiet", "/")).await;
    // Records within their rate, 256 and then 16 a second, may displace others once they fill half of the ring. With
    // pipelining, the requests don't wait for the scheduler one by one, and stay far above that rate on a busy machine.
    for _ in 0..35 {
        connection.send(get("nobody", "/").bytes().repeat(100)).await;
        for _ in 0..100 {
            assert_eq!(connection.answer().await.status, 404);
        }
    }
    cluster.record_of(&connection.call(&get("nobody", "/")).await).await;
    let filter = Some(AccessLogFilter { service: "quiet".to_owned(), ..AccessLogFilter::default() });
    let request = ReadAccessLogRequest { filter, ..ReadAccessLogRequest::default() };
    let page = cluster.api.control().read_access_log(request).await.unwrap().into_inner().pages.remove(0);
    assert!(page.end > 2 << 20 && page.records[0].contains(first.decision()), "{page:?}");
}
