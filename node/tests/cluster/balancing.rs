//! Several upstreams for one Service.

use serde_json::{Value, json};

use octelium_node::config::Settings;

use crate::support::{
    cluster::Cluster,
    http::{get, post},
    manifest::{merge, service},
    until,
    upstream::{Authority, Reply, Seen, Upstream, answer},
};

/// Nobody listens there.
const REFUSES: [&str; 3] = ["http://127.0.0.9:1", "http://127.0.0.9:2", "http://127.0.0.9:3"];

fn balanced(urls: &[&str], more: Value) -> Value {
    let endpoints: Vec<_> = urls.iter().map(|url| json!({ "url": url })).collect();
    let upstream = json!({ "url": null, "loadbalance": { "endpoints": endpoints } });
    let mut service = service("svc", "", json!({ "port": 80, "config": { "upstream": upstream } }));
    merge(&mut service["spec"], more);
    service
}

fn echo(seen: &Seen) -> Reply {
    match seen.target.as_str() {
        "/hangs" => Reply::Hang,
        "/resets" => Reply::Reset,
        _ => answer("200 OK", &[], &seen.body),
    }
}

#[tokio::test]
async fn requests_go_to_all_upstreams_that_can_be_reached() {
    let cluster = Cluster::start().await;
    let upstreams = [Upstream::start(echo).await, Upstream::start(echo).await];
    let urls = [REFUSES[0], &upstreams[0].url(), REFUSES[1], &upstreams[1].url(), REFUSES[2]];
    cluster.api.apply(&[balanced(&urls, json!({}))]).await;
    let token = cluster.api.caller("alice").await;
    // More than is read at once: it streams, and is whole all the same after others refused the connection.
    let body = "0123456789abcdef".repeat(20_000);
    let mut connection = cluster.connect().await;
    for number in 0..60 {
        let body = if number % 10 == 0 { &body } else { "short" };
        let answer = connection.call(&post("svc", &format!("/{number}"), body).token(&token)).await;
        assert_eq!((answer.status, answer.text() == body), (200, true), "{number}: {}", answer.short().1);
    }
    for upstream in &upstreams {
        let seen = upstream.seen();
        assert!(!seen.is_empty());
        assert!(seen.iter().all(|seen| seen.header("host") == Some(&upstream.address.to_string())));
    }
    assert_eq!(upstreams.iter().map(|upstream| upstream.seen().len()).sum::<usize>(), 60);
    assert_eq!(cluster.stop().await.len(), 60, "one record for each request, however many upstreams it tried");
}

#[tokio::test]
async fn the_less_busy_upstream_is_asked() {
    let cluster = Cluster::start().await;
    let upstreams = [Upstream::start(echo).await, Upstream::start(echo).await];
    let urls = upstreams.each_ref().map(Upstream::url);
    cluster.api.apply(&[balanced(&urls.each_ref().map(String::as_str), json!({}))]).await;
    let token = cluster.api.caller("alice").await;
    let mut waits = cluster.connect().await;
    waits.send(get("svc", "/hangs").token(&token).bytes()).await;
    let busy =
        until("the request that waits", async || upstreams.iter().position(|upstream| !upstream.seen().is_empty()))
            .await;
    let mut connection = cluster.connect().await;
    for _ in 0..30 {
        assert_eq!(connection.call(&get("svc", "/").token(&token)).await.status, 200);
    }
    assert_eq!((upstreams[busy].seen().len(), upstreams[1 - busy].seen().len()), (1, 30));
    // Its caller leaves: it is as good as the other one again.
    drop(waits);
    until("the upstream that was busy", async || {
        assert_eq!(connection.call(&get("svc", "/").token(&token)).await.status, 200);
        (upstreams[busy].seen().len() > 1).then_some(())
    })
    .await;
}

#[tokio::test]
async fn what_may_have_had_an_effect_goes_to_no_other_upstream() {
    let cluster = Cluster::start().await;
    let upstreams = [Upstream::start(echo).await, Upstream::start(echo).await];
    let urls = upstreams.each_ref().map(Upstream::url);
    cluster.api.apply(&[balanced(&urls.each_ref().map(String::as_str), json!({}))]).await;
    let token = cluster.api.caller("alice").await;
    for number in 1..=10 {
        let answer = cluster.call(&post("svc", "/resets", "once").token(&token)).await;
        assert_eq!(answer.short(), (502, "UPSTREAM_CLOSED"));
        assert_eq!(upstreams.iter().map(|upstream| upstream.seen().len()).sum::<usize>(), number);
    }
    assert_eq!(
        cluster.call(&get("svc", "/").token(&token)).await.status,
        200,
        "all are left out, and asked all the same"
    );
}

#[tokio::test]
async fn an_upstream_that_comes_back_is_used_at_once_if_there_is_no_other() {
    let cluster = Cluster::start().await;
    // Bound and not listening: connections are refused, and nobody else can take the port.
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
    socket.bind(&std::net::SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap().as_socket().unwrap());
    cluster.api.apply(&[balanced(&[REFUSES[0], &url, REFUSES[1]], json!({}))]).await;
    let token = cluster.api.caller("alice").await;
    for _ in 0..5 {
        assert_eq!(cluster.call(&get("svc", "/").token(&token)).await.short(), (502, "UPSTREAM_UNREACHABLE"));
    }
    socket.listen(16).unwrap();
    socket.set_nonblocking(true).unwrap();
    let upstream = Upstream::at(tokio::net::TcpListener::from_std(socket.into()).unwrap(), echo);
    for _ in 0..20 {
        assert_eq!(cluster.call(&get("svc", "/").token(&token)).await.status, 200);
    }
    assert_eq!(upstream.seen().len(), 20);
}

#[tokio::test]
async fn each_upstream_proves_its_own_name() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let authority = Authority::new();
    let names = ["one.example.com", "two.example.com"];
    let one = Upstream::tls(&authority, &names[..1], echo).await;
    let two = Upstream::tls(&authority, &names[1..], echo).await;
    let resolve = [(names[0], &one), (names[1], &two)].map(|(name, upstream)| format!("{name}={}", upstream.address));
    let cluster = Cluster::with(Settings { resolve: Some(resolve.into()), ..Settings::default() }).await;
    let urls = names.map(|name| format!("https://{name}"));
    let tls = json!({ "config": { "tls": { "trustedCAs": [authority.pem] } } });
    cluster.api.apply(&[balanced(&urls.each_ref().map(String::as_str), tls)]).await;
    let token = cluster.api.caller("alice").await;
    for _ in 0..40 {
        assert_eq!(cluster.call(&get("svc", "/").token(&token)).await.status, 200);
    }
    for (name, upstream) in [(names[0], &one), (names[1], &two)] {
        assert!(upstream.seen().iter().all(|seen| seen.header("host") == Some(name)));
        assert!(!upstream.seen().is_empty());
    }
}
