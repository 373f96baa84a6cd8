//! What the controller of Kubernetes' routes would store, without Kubernetes.

use std::net::SocketAddr;

use octelium_api::{
    manifest::{Limits, parse},
    name::{self, ROUTES_NAMESPACE},
};
use octelium_control::owned::{
    Refusal,
    routes::{Owner, Set},
};
use octelium_node::config::Settings;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use super::{
    cluster::Cluster,
    http::{Answer, Call, Connection},
    manifest::{merge, resource},
    until,
    upstream::Authority,
};

/// A node that opens the ports of Gateways.
pub async fn cluster() -> Cluster {
    Cluster::adjusted(Settings::default(), |config| config.opens_route_ports = true).await
}

/// `web` becomes `web.octelium-routes`. A name with a dot stays.
pub fn full_name(name: &str) -> String {
    if name.contains('.') { name.to_owned() } else { format!("{name}.{ROUTES_NAMESPACE}") }
}

/// The Service of a Gateway. `crate::ports::free()` has an address for each `localPort`.
pub fn gateway(name: &str, listeners: Value) -> Value {
    let spec = json!({ "mode": "HTTP", "isPublic": true, "isAnonymous": true, "listeners": listeners });
    resource("Service", &full_name(name), spec)
}

/// A Secret for a listener.
pub fn certificate(name: &str, authority: &Authority, hosts: &[&str]) -> Value {
    let (chain, key) = authority.certificate(hosts);
    let mut secret = resource("Secret", &full_name(name), json!({ "data": { "value": chain.pem() } }));
    secret["data"] = json!({ "value": key.serialize_pem() });
    secret
}

/// An open route that sends all requests at the listener `http` of the Gateway `web` to `url`. `more` is laid over its spec.
pub fn route(name: &str, url: &str, more: Value) -> Value {
    let mut spec = json!({
        "mode": "HTTP",
        "isPublic": true,
        "isAnonymous": true,
        "config": { "upstream": { "url": url } },
        "route": {
            "parents": [{ "service": full_name("web"), "listeners": ["http"] }],
            "rules": [{ "backends": [{ "weight": 1 }] }],
        },
    });
    merge(&mut spec, more);
    resource("Service", &full_name(name), spec)
}

/// What the object `shop/NAME` of this kind owns. It is a team's if one of the documents is.
pub fn set(kind: &str, name: &str, documents: &[Value]) -> Set {
    let read = |document: &Value| parse("route.yaml", &document.to_string(), &Limits::default()).unwrap().remove(0);
    let resources: Vec<_> = documents.iter().map(|document| read(document).object).collect();
    let team = resources.iter().filter_map(|it| name::suffix(it.name())).find(|suffix| *suffix != ROUTES_NAMESPACE);
    let team = team.map(str::to_owned);
    Set { owner: Owner { kind: kind.to_owned(), object: format!("shop/{name}") }, team, resources }
}

/// A document as all that its own object has: a Gateway, HTTPRoute or Secret `shop/NAME`.
fn alone(document: &Value) -> Set {
    let kind = match &document["spec"] {
        spec if spec["listeners"].is_array() => "Gateway",
        spec if spec["route"].is_object() => "HTTPRoute",
        _ => "Secret",
    };
    let name = document["metadata"]["name"].as_str().unwrap();
    set(kind, name::split_service(name).0, std::slice::from_ref(document))
}

/// Stores one document. A route that is refused is stored closed.
pub async fn try_put(cluster: &Cluster, document: &Value) -> Result<(), Refusal> {
    cluster.node.control.change_routes(vec![alone(document)]).await.remove(0)
}

/// Stores the documents. Requests see them at once, but a new port opens a moment later: see [`listening`].
pub async fn put(cluster: &Cluster, documents: &[Value]) {
    let outcomes = cluster.node.control.change_routes(documents.iter().map(alone).collect()).await;
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
}

/// Deletes what [`put`] has stored.
pub async fn remove(cluster: &Cluster, document: &Value) {
    let gone = Set { resources: Vec::new(), ..alone(document) };
    assert_eq!(cluster.node.control.change_routes(vec![gone]).await, [Ok(())]);
}

/// Waits until the node listens there.
pub async fn listening(address: SocketAddr) {
    until("a Gateway's port", async || TcpStream::connect(address).await.ok()).await;
}

/// Stores a Gateway with the one listener `http`, for any host at port 80, and waits until it listens at `address`.
pub async fn open_gateway(cluster: &Cluster, name: &str, address: SocketAddr) {
    put(cluster, &[gateway(name, json!([{ "name": "http", "port": 80, "localPort": address.port() }]))]).await;
    listening(address).await;
}

/// One request without TLS. `get` adds the cluster's domain to a host without a port, so write `shop.example.org:80`.
pub async fn call(address: SocketAddr, call: &Call) -> Answer {
    Connection::plain(address).await.call(call).await
}
