//! A listener with `?service=`.

use std::net::SocketAddr;

use octelium_node::config::Settings;
use serde_json::json;

use crate::support::{
    api::{Api, deletion},
    cluster::{Cluster, DOMAIN},
    http::{Connection, get},
    manifest::service,
    upstream::Upstream,
};

/// With the plain and the TLS address of `one.default`.
async fn start() -> (Cluster, SocketAddr, SocketAddr) {
    let listen = ["http://127.0.0.1:0", "https://127.0.0.1:0"];
    let listen = listen.map(str::to_owned).into_iter().chain(listen.map(|url| format!("{url}?service=one")));
    let cluster = Cluster::with(Settings { listen: Some(listen.collect()), ..Settings::default() }).await;
    let (plain, tls) = (cluster.node.addresses[2].address, cluster.node.addresses[3].address);
    (cluster, plain, tls)
}

async fn status(address: SocketAddr, host: &str, path: &str, token: &str) -> u16 {
    let call = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {token}\r\n\r\n");
    let mut connection = Connection::plain(address).await;
    connection.send(call).await;
    connection.answer().await.status
}

#[tokio::test]
async fn it_serves_its_service_under_any_name_and_nothing_else() {
    let ((cluster, plain, tls), one, other) = (start().await, Upstream::ok().await, Upstream::ok().await);
    cluster.api.apply(&[service("one", &one.url(), json!({})), service("other", &other.url(), json!({}))]).await;
    let token = cluster.api.caller("alice").await;
    let (of_other, of_api) = (format!("other.{DOMAIN}"), format!("octelium-api.{DOMAIN}"));
    let hosts = ["127.0.0.1:4000", "models.example.org", &of_other, &of_api, DOMAIN];
    for host in hosts {
        let path = "/.well-known/oauth-authorization-server";
        assert_eq!([status(plain, host, path, "wrong").await, status(plain, host, path, &token).await], [401, 200]);
    }
    assert_eq!((one.seen().len(), other.seen().len()), (hosts.len(), 0));

    let mut connection = Connection::tls(tls, "other", &cluster.node.ca_file).await;
    assert_eq!(connection.call(&get("other", "/").token(&token)).await.status, 200);
    assert!(other.seen().is_empty());
    let root = cluster.node.root_token.as_deref().unwrap();
    assert!(Api::anonymous(tls, &cluster.node.ca_file, &of_api).try_log_in(root, &[]).await.is_err());

    cluster.api.core().delete_service(deletion("one")).await.unwrap();
    assert_eq!(status(plain, &of_other, "/", &token).await, 404);
}

#[tokio::test]
async fn an_anonymous_service_refuses_names_that_a_web_page_could_own() {
    let ((cluster, plain, _), upstream) = (start().await, Upstream::ok().await);
    cluster.api.apply(&[service("one", &upstream.url(), json!({ "isAnonymous": true, "authorization": null }))]).await;
    let own = format!("one.{DOMAIN}");
    for (host, expected) in [("127.0.0.1:4000", 200), ("localhost", 200), (&own, 200), ("pages.example.org", 421)] {
        assert_eq!(status(plain, host, "/", "none").await, expected, "{host}");
    }
}
