//! The ports of Gateways come and go with their Services.

use std::net::SocketAddr;

use octelium_node::{config::Settings, node::Node};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};

use crate::{
    fixtures::streams::{until_received, upgrade, websocket_echo},
    ports::free,
    support::{
        cluster::Cluster,
        http::{Connection, get},
        routes::{call, cluster, full_name, gateway, listening, open_gateway, put, remove, route},
        soon, until,
        upstream::{Upstream, answer},
    },
};

const SHOP: &str = "shop.example.org:80";

fn plain(name: &str, address: SocketAddr) -> Value {
    gateway(name, json!([{ "name": "http", "port": 80, "localPort": address.port() }]))
}

/// A route at this Gateway, whose upstream answers with the Gateway's name.
async fn route_at(name: &'static str) -> Value {
    let upstream = Upstream::start(move |_| answer("200 OK", &[], name)).await;
    let parents = json!([{ "service": full_name(name), "listeners": ["http"] }]);
    route(&format!("at-{name}"), &upstream.url(), json!({ "route": { "parents": parents } }))
}

async fn closed(address: SocketAddr) {
    until("the port's end", async || TcpStream::connect(address).await.err()).await;
}

#[tokio::test]
async fn each_gateway_has_its_own_port_for_as_long_as_it_exists() {
    let settings = Settings { workers: Some(2), ..Settings::default() };
    let cluster = Cluster::adjusted(settings, |config| config.opens_route_ports = true).await;
    let (web, other) = (free(), free());
    // A port that is taken is opened once it is free, and holds up no other.
    let taken = TcpListener::bind(other).await.unwrap();
    put(&cluster, &[plain("web", web), plain("other", other), route_at("web").await, route_at("other").await]).await;
    listening(web).await;
    drop(taken);
    listening(other).await;
    // Some reach each worker.
    for _ in 0..8 {
        assert_eq!(call(web, &get(SHOP, "/")).await.text(), "web");
        assert_eq!(call(other, &get(SHOP, "/")).await.text(), "other");
    }

    let (mut client, connection) = h2::client::handshake(TcpStream::connect(web).await.unwrap()).await.unwrap();
    let request = http::Request::get("http://shop.example.org/").body(()).unwrap();
    let (response, _) = client.send_request(request, true).unwrap();
    tokio::select! {
        response = soon("a response by h2c", response) => assert_eq!(response.unwrap().status(), 200),
        ended = connection => panic!("{ended:?}"),
    }

    remove(&cluster, &plain("web", web)).await;
    closed(web).await;
    assert_eq!(call(other, &get(SHOP, "/")).await.text(), "other");
}

#[tokio::test]
async fn a_port_passes_to_another_gateway_without_its_connections() {
    let (cluster, address) = (cluster().await, free());
    open_gateway(&cluster, "web", address).await;
    let chat = route("chat", &websocket_echo().await, json!({ "route": { "hostnames": ["chat.example.org"] } }));
    put(&cluster, &[chat, route_at("web").await, route_at("other").await]).await;
    let (mut idle, mut busy) = (Connection::plain(address).await, Connection::plain(address).await);
    assert_eq!(idle.call(&get(SHOP, "/")).await.text(), "web");
    busy.send(upgrade("chat.example.org:80", "/").bytes()).await;
    until_received(&mut busy, "\r\n\r\n").await;
    busy.send("a frame").await;
    until_received(&mut busy, "a frame").await;

    remove(&cluster, &plain("web", address)).await;
    put(&cluster, &[plain("other", address)]).await;
    assert!(idle.closed().await);
    assert!(busy.rest().await.ends_with("a frame"));
    listening(address).await;
    assert_eq!(call(address, &get(SHOP, "/")).await.text(), "other");
}

#[tokio::test]
async fn ports_drain_with_the_node_and_are_open_when_it_has_started_with_routes() {
    let (address, mut kept) = (free(), None);
    let settings = Settings { drain_timeout: Some("60s".to_owned()), ..Settings::default() };
    let cluster = Cluster::adjusted(settings, |config| {
        config.opens_route_ports = true;
        kept = Some(config.clone());
    })
    .await;
    let (mut config, slow) = (kept.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    open_gateway(&cluster, "web", address).await;
    let hosts = json!({ "route": { "hostnames": ["slow.example.org"] } });
    put(&cluster, &[route("slow", &format!("http://{}", slow.local_addr().unwrap()), hosts), route_at("web").await])
        .await;
    let (mut idle, mut busy) = (Connection::plain(address).await, Connection::plain(address).await);
    assert_eq!(idle.call(&get(SHOP, "/")).await.text(), "web");
    busy.send(get("slow.example.org:80", "/").bytes()).await;
    let mut upstream = Connection::over(soon("the request", slow.accept()).await.unwrap().0);
    until_received(&mut upstream, "\r\n\r\n").await;

    // As a member of a cluster does. A lone node would serve on.
    cluster.node.shutdown().enter(octelium_proxy::shutdown::Phase::Draining);
    drop(cluster.api);
    let finishing = async {
        assert!(idle.closed().await);
        closed(address).await;
        upstream.send("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nlate").await;
        assert_eq!(busy.answer().await.text(), "late");
        assert!(busy.closed().await);
    };
    tokio::join!(Box::pin(cluster.node.stop()), finishing).0.unwrap();

    let node = Node::start(&config).await.unwrap();
    assert_eq!(call(address, &get(SHOP, "/")).await.text(), "web");
    node.stop().await.unwrap();

    config.opens_route_ports = false;
    let node = Node::start(&config).await.unwrap();
    assert!(TcpStream::connect(address).await.is_err());
    node.stop().await.unwrap();
}

#[tokio::test]
async fn ports_take_the_proxy_protocol_if_the_first_address_does() {
    let listen = ["http://127.0.0.1:0?proxyProtocol=true", "https://127.0.0.1:0"].map(str::to_owned);
    let balancers = Some(vec!["127.0.0.1/32".to_owned()]);
    let settings = Settings { listen: Some(listen.into()), proxy_protocol_from: balancers, ..Settings::default() };
    let (cluster, address) = (Cluster::adjusted(settings, |config| config.opens_route_ports = true).await, free());
    open_gateway(&cluster, "web", address).await;
    let mut balanced = Connection::plain(address).await;
    balanced.send("PROXY TCP4 192.0.2.7 192.0.2.1 50000 80\r\n").await;
    let unmatched = balanced.call(&get(SHOP, "/")).await;
    assert_eq!(unmatched.status, 404);
    assert!(cluster.record_of(&unmatched).await.to_string().contains("192.0.2.7"));

    let mut direct = Connection::plain(address).await;
    direct.send(get(SHOP, "/").bytes()).await;
    assert!(direct.closed().await);
}
