//! TLS at the ports of Gateways.

use std::{io, net::SocketAddr, sync::Arc};

use octelium_tunnel::tls::client_builder;
use rustls::{
    HandshakeKind, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::{
    ports::free,
    support::{
        cluster::DOMAIN,
        http::{Connection, get, tls_client},
        routes::{certificate, cluster, full_name, gateway, listening, put, route},
        soon,
        upstream::{Authority, Upstream},
    },
};

const SHOP: &str = "shop.example.org";

fn listener(name: &str, (port, address): (u16, SocketAddr), hostname: &str, secrets: &[&str]) -> Value {
    let secrets: Vec<_> = secrets.iter().map(|secret| full_name(secret)).collect();
    json!({ "name": name, "port": port, "localPort": address.port(), "hostname": hostname, "isTLS": true, "certificates": secrets })
}

/// A route for all hosts of these listeners of the Gateway `web`.
async fn route_at(listeners: &[&str]) -> Value {
    let parents = json!([{ "service": full_name("web"), "listeners": listeners }]);
    route("all", &Upstream::ok().await.url(), json!({ "route": { "parents": parents } }))
}

/// Trusts only `trusted`, and shows a certificate of `own`.
fn client(trusted: &Authority, own: Option<&Authority>) -> TlsConnector {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(trusted.pem.as_bytes()).unwrap()).unwrap();
    let builder = client_builder().with_root_certificates(roots);
    let config = match own.map(|own| own.certificate(&["caller"])) {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => {
            let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
            builder.with_client_auth_cert(vec![chain.der().clone()], key).unwrap()
        }
    };
    Arc::new(config).into()
}

async fn connect(client: &TlsConnector, address: SocketAddr, host: &str) -> io::Result<TlsStream<TcpStream>> {
    let name = ServerName::try_from(host.to_owned()).unwrap();
    soon("a handshake", client.connect(name, TcpStream::connect(address).await?)).await
}

/// The status of a request over a new connection, and how that began. `None` if TLS fails.
async fn visit(client: &TlsConnector, address: SocketAddr, host: &str) -> Option<(u16, HandshakeKind)> {
    let (mut stream, mut start) = (connect(client, address, host).await.ok()?, [0; 12]);
    stream.write_all(&get(&format!("{host}:443"), "/").bytes()).await.ok()?;
    soon("a response", stream.read_exact(&mut start)).await.ok()?;
    Some((String::from_utf8_lossy(&start[9..]).parse().unwrap(), stream.get_ref().1.handshake_kind().unwrap()))
}

async fn status(client: &TlsConnector, address: SocketAddr, host: &str) -> Option<u16> {
    visit(client, address, host).await.map(|(status, _)| status)
}

#[tokio::test]
async fn the_most_specific_listener_shows_its_first_certificate_that_fits() {
    let (cluster, address) = (cluster().await, free());
    let [exact, wild, second, renewed] = std::array::from_fn(|_| Authority::new());
    let mut broken = certificate("broken", &wild, &["broken.example.org"]);
    broken["data"] = certificate("broken", &wild, &["broken.example.org"])["data"].take();
    let listeners = json!([
        listener("any", (443, address), "", &[]),
        listener("wild", (443, address), "*.example.org", &["missing", "broken", "wild", "second"]),
        listener("exact", (443, address), SHOP, &["exact"]),
        listener("broken", (443, address), "broken.example.org", &["broken"]),
    ]);
    let documents = [
        certificate("exact", &exact, &[SHOP]),
        certificate("wild", &wild, &["*.example.org"]),
        certificate("second", &second, &["*.example.org", "a.b.example.org"]),
        broken,
        gateway("web", listeners),
        route_at(&["any", "wild", "exact", "broken"]).await,
    ];
    put(&cluster, &documents).await;
    listening(address).await;
    for (host, authority) in [(SHOP, &exact), ("blog.example.org", &wild), ("a.b.example.org", &second)] {
        assert_eq!(status(&client(authority, None), address, host).await, Some(200), "{host}");
    }
    assert_eq!(status(&client(&wild, None), address, "broken.example.org").await, None, "no other listener stands in");

    put(&cluster, &[certificate("exact", &renewed, &[SHOP])]).await;
    assert_eq!(status(&client(&renewed, None), address, SHOP).await, Some(200));

    // The listener without certificates shows the node's, which covers the API's name. The API isn't here.
    let (ca, api) = (&cluster.node.ca_file, format!("octelium-api.{DOMAIN}"));
    let mut own = Connection::tls_as(cluster.https, &api, ca).await;
    assert_ne!(own.call(&get(&api, "/openapi.json")).await.status, 404);
    let refused = Connection::tls_as(address, &api, ca).await.call(&get(&api, "/openapi.json")).await;
    assert_eq!(refused.status, 404);
    let record = cluster.record_of(&refused).await;
    assert!(record.to_string().contains(&full_name("web")), "{record}");
    let stream = connect(&tls_client(ca, b"h2"), address, DOMAIN).await.unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
}

#[tokio::test]
async fn callers_are_validated_as_their_port_says_now() {
    let (cluster, [first, second]) = (cluster().await, [free(), free()]);
    let [server, staff, strangers] = std::array::from_fn(|_| Authority::new());
    let web = |validations: [Value; 2]| {
        let mut listeners =
            [listener("first", (443, first), "", &["shop"]), listener("second", (8443, second), "", &["shop"])];
        for (listener, validation) in listeners.iter_mut().zip(validations).filter(|(_, it)| !it.is_null()) {
            listener["clientValidation"] = validation;
        }
        gateway("web", json!(listeners))
    };
    let documents = [certificate("shop", &server, &[SHOP]), route_at(&["first", "second"]).await];
    put(&cluster, &documents).await;
    put(&cluster, &[web([Value::Null, Value::Null])]).await;
    listening(first).await;
    listening(second).await;
    let [anonymous, employee, stranger] = [None, Some(&staff), Some(&strangers)].map(|own| client(&server, own));
    let is_resumed = async |address| visit(&anonymous, address, SHOP).await.unwrap().1 == HandshakeKind::Resumed;
    assert!(!is_resumed(first).await);
    assert!(!is_resumed(second).await, "a session belongs to its port");
    assert!(is_resumed(second).await);
    let mut earlier = Vec::new();
    for address in [second, first] {
        let mut connection = Connection::over(connect(&anonymous, address, SHOP).await.unwrap());
        assert_eq!(connection.call(&get("shop.example.org:443", "/")).await.status, 200);
        earlier.push(connection);
    }

    let cas = json!([staff.pem]);
    put(&cluster, &[web([json!({ "trustedCAs": cas }), json!({ "trustedCAs": cas, "isOptional": true })])]).await;
    for connection in &mut earlier {
        assert!(connection.closed().await, "it began under other terms");
    }
    // The first offers a session from before the change.
    for (client, expected) in [(&anonymous, None), (&employee, Some(200)), (&stranger, None)] {
        assert_eq!(status(client, first, SHOP).await, expected);
        assert_eq!(status(client, second, SHOP).await, Some(200));
    }
    assert_ne!(visit(&employee, first, SHOP).await.unwrap().1, HandshakeKind::Resumed);
}
