//! The ports of an Ingress class: the client certificates of hosts, and what applications expect of ingress-nginx.

use std::{io, net::SocketAddr, sync::Arc};

use octelium_node::config::Settings;
use octelium_tunnel::tls::provider;
use rcgen::DnType;
use rustls::{
    ClientConfig, HandshakeKind, RootCertStore, SupportedProtocolVersion,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
    version::{TLS12, TLS13},
};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::{
    fixtures::client_certificates::support::{Ca, Certificate},
    ports::free,
    support::{
        cluster::Cluster,
        http::{Answer, Call, Connection, get, post},
        manifest::merge,
        routes::{call, certificate, full_name, gateway, listening, route, set},
        soon, translated,
        upstream::{Authority, Reply, Upstream, answer},
    },
};

const SHOP: &str = "shop.example.org";
const OPEN: &str = "open.example.org";

struct Site {
    cluster: Cluster,
    authority: Authority,
    upstream: Upstream,
    http: SocketAddr,
    https: SocketAddr,
}

impl Site {
    /// `more` is laid over the listener with TLS.
    async fn start(settings: Settings, more: Value) -> Self {
        let cluster = Cluster::adjusted(settings, |config| config.opens_route_ports = true).await;
        let upstream = Upstream::start(|seen| match seen.header("upgrade") {
            Some(asked) => {
                let protocol = if seen.target == "/other" { "h2c" } else { asked };
                Reply::Bytes(format!("HTTP/1.1 101 X\r\nConnection: upgrade\r\nUpgrade: {protocol}\r\n\r\n").into())
            }
            None => answer("200 OK", &[("Strict-Transport-Security", "max-age=1")], "ok"),
        })
        .await;
        let site = Self { cluster, authority: Authority::new(), upstream, http: free(), https: free() };
        let mut tls = json!({ "name": "https", "port": 443, "localPort": site.https.port(), "isTLS": true });
        tls["certificates"] = json!([full_name("pair")]);
        merge(&mut tls, more);
        let mut class = gateway("web", json!([{ "name": "http", "port": 80, "localPort": site.http.port() }, tls]));
        class["spec"]["config"] = json!({ "http": { "errorPages": [{ "statusCodes": [404], "inline": "nobody" }] } });
        let owned = set("IngressClass", "web", &[certificate("pair", &site.authority, &[SHOP, OPEN]), class]);
        assert_eq!(site.cluster.node.control.change_routes(vec![owned]).await, [Ok(())]);
        assert!(site.put("open", json!({})).await && site.put("shop", json!({})).await);
        listening(site.http).await;
        listening(site.https).await;
        site
    }

    /// Stores the Ingress of `NAME.example.org`, and says whether it is accepted.
    async fn put(&self, name: &str, more: Value) -> bool {
        let parents = json!([{ "service": full_name("web"), "listeners": ["http", "https"] }]);
        let mut spec =
            json!({ "route": { "parents": parents, "hostnames": [format!("{name}.example.org")], "isIngress": true } });
        merge(&mut spec, more);
        let owned = set("Ingress", name, &[route(name, &self.upstream.url(), spec)]);
        self.cluster.node.control.change_routes(vec![owned]).await[0].is_ok()
    }

    async fn demand(&self, ca: &Ca, more: Value) -> bool {
        let mut block = json!({ "trustedCAs": [ca.pem], "maxIntermediates": 1 });
        merge(&mut block, more);
        self.put("shop", json!({ "route": { "callerCertificate": block } })).await
    }

    fn client(&self, own: Option<&Certificate>, version: &'static SupportedProtocolVersion) -> ClientConfig {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.authority.pem.as_bytes()).unwrap()).unwrap();
        let builder = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(roots);
        let Some(own) = own else { return builder.with_no_client_auth() };
        builder
            .with_client_auth_cert(own.chain.clone(), PrivateKeyDer::try_from(own.key.serialize_der()).unwrap())
            .unwrap()
    }

    async fn handshake(&self, name: &'static str, client: &ClientConfig) -> io::Result<TlsStream<TcpStream>> {
        let (connector, stream) = (TlsConnector::from(Arc::new(client.clone())), TcpStream::connect(self.https).await?);
        soon("a handshake", connector.connect(ServerName::try_from(name).unwrap(), stream)).await
    }

    async fn connect(&self, client: &ClientConfig) -> Connection {
        Connection::over(self.handshake(SHOP, client).await.unwrap())
    }

    async fn call(&self, own: Option<&Certificate>) -> Answer {
        self.connect(&self.client(own, &TLS13)).await.call(&forging()).await
    }
}

fn shop(path: &str) -> Call {
    get("shop.example.org:443", path)
}

fn forging() -> Call {
    let call = shop("/").header("ssl-client-verify", "forged").header("SSL_Client_Subject_DN", "forged");
    call.header("ssl-client-cert", "forged").header("Connection", "ssl-client-verify")
}

async fn upgrade(connection: &mut Connection, call: Call, protocol: &str) -> Answer {
    connection.send(call.header("Connection", "Upgrade").header("Upgrade", protocol).bytes()).await;
    connection.answer_to("HEAD").await
}

#[tokio::test]
async fn no_connection_gets_past_the_certificate_that_a_host_demands() {
    let (site, ca) = (Site::start(Settings::default(), json!({})).await, Ca::new("callers"));
    let ann = ca.issue(&[], |params| params.serial_number = Some(7_u64.into()));
    let strangers = [site.client(None, &TLS12), site.client(None, &TLS13)];
    let mut earlier = Vec::new();
    for client in &strangers {
        for kind in [HandshakeKind::Full, HandshakeKind::Resumed] {
            let stream = site.handshake(SHOP, client).await.unwrap();
            assert_eq!(stream.get_ref().1.handshake_kind(), Some(kind));
            let mut connection = Connection::over(stream);
            assert_eq!(connection.call(&shop("/")).await.status, 200);
            earlier.push(connection);
        }
    }
    assert!(site.demand(&ca, json!({})).await);
    for connection in &mut earlier {
        assert_eq!(connection.call(&shop("/")).await.status, 421);
    }
    let mut nameless = site.client(Some(&ann), &TLS13);
    nameless.enable_sni = false;
    for client in strangers.iter().chain([&nameless]) {
        assert_eq!(site.connect(client).await.call(&forging()).await.code(), "CERTIFICATE_REQUIRED");
    }
    assert_eq!(call(site.http, &forging()).await.code(), "CERTIFICATE_REQUIRED");

    let mut client = site.client(Some(&ann), &TLS13);
    client.alpn_protocols = vec![b"h2".to_vec()];
    for (name, status) in [(OPEN, 421), (SHOP, 200)] {
        let (sender, driver) = h2::client::handshake(site.handshake(name, &client).await.unwrap()).await.unwrap();
        let driver = tokio::spawn(driver);
        for (host, status) in [(OPEN, 200), (SHOP, status)] {
            let request = http::Request::get(format!("https://{host}/")).body(()).unwrap();
            let (response, _) = sender.clone().ready().await.unwrap().send_request(request, true).unwrap();
            assert_eq!(soon(host, response).await.unwrap().status(), status, "{name} {host}");
        }
        driver.abort();
    }

    let client = site.client(Some(&ann), &TLS12);
    let (mut idle, mut upgraded) = (site.connect(&client).await, site.connect(&client).await);
    assert_eq!(idle.call(&shop("/")).await.status, 200);
    assert_eq!(upgrade(&mut upgraded, shop("/"), "websocket").await.status, 101);
    assert!(site.demand(&ca, json!({ "revocationLists": ca.revoking(7, 2999) })).await);
    assert_eq!(idle.call(&shop("/")).await.status, 400);
    assert!(upgraded.closed().await);

    assert!(!site.demand(&ca, json!({ "revocationLists": "nonsense" })).await);
    assert_eq!(site.call(Some(&ann)).await.code(), "ROUTE_INVALID");
}

#[tokio::test]
async fn the_backend_learns_what_a_caller_or_a_trusted_proxy_has_shown() {
    let settings = Settings { trusted_hops: Some(vec!["127.0.0.1".to_owned()]), ..Settings::default() };
    let (site, ca) = (Site::start(settings, json!({})).await, Ca::new("callers"));
    let middle = ca.intermediate(|params| params.serial_number = Some(7_u64.into()));
    let ann = ca.issue(&[], |params| params.distinguished_name.push(DnType::CommonName, "ann, é\n"));
    let (deep, foreign) = (middle.issue(&[], |_| {}), Ca::new("others").issue(&[], |_| {}));
    let expired = ca.issue(&[], |params| params.not_after = rcgen::date_time_ymd(2001, 1, 1));
    let lists = |serial, year| json!({ "trustedCAs": [ca.pem, middle.pem], "revocationLists": ca.revoking(serial, year) + &middle.revoking(1, 2999) });
    for (block, statuses) in [
        (json!({}), [400, 200, 200, 400, 400]),
        (json!({ "maxIntermediates": 0 }), [400, 200, 400, 400, 400]),
        (json!({ "mode": "OPTIONAL" }), [200, 200, 200, 400, 400]),
        (json!({ "mode": "ANY_AUTHORITY" }), [200, 200, 200, 200, 400]),
        (json!({ "mode": "NOT_ASKED" }), [200; 5]),
        (json!({ "subjectRegex": "CN=ann", "errorURL": "https://example.org/no" }), [302, 200, 403, 302, 302]),
        (lists(1, 2999), [400, 200, 200, 400, 400]),
        (lists(7, 2999), [400, 200, 400, 400, 400]),
        (lists(1, 2002), [400; 5]),
    ] {
        assert!(site.demand(&ca, block.clone()).await);
        let callers = [
            (None, "NONE"),
            (Some(&ann), "SUCCESS"),
            (Some(&deep), "SUCCESS"),
            (Some(&foreign), "FAILED:"),
            (Some(&expired), ""),
        ];
        for ((own, told), status) in callers.into_iter().zip(statuses) {
            assert_eq!(site.call(own).await.status, status, "{told} {block}");
            if status == 200 {
                let (seen, told) = (site.upstream.only(), if block["mode"] == "NOT_ASKED" { "NONE" } else { told });
                assert!(seen.header("ssl-client-verify").unwrap().starts_with(told), "{seen:?}");
                assert!(seen.headers.iter().all(|(_, value)| value != "forged"), "{seen:?}");
            }
        }
    }
    assert!(site.demand(&ca, json!({ "forward": true })).await);
    assert_eq!(call(site.http, &shop("/").header("X-Forwarded-Proto", "https")).await.status, 400);
    site.call(Some(&ann)).await;
    let seen = site.upstream.only();
    assert_eq!(seen.header("ssl-client-subject-dn"), Some(r"CN=ann\, \C3\A9\0A,O=corp"));
    assert_eq!(seen.header("ssl-client-issuer-dn"), Some("CN=callers"));
    let escaped =
        " \n+/=".chars().fold(ann.pem.clone(), |pem, sign| pem.replace(sign, &format!("%{:02X}", u32::from(sign))));
    assert_eq!(seen.header("ssl-client-cert"), Some(&*escaped));
}

#[tokio::test]
async fn headers_upgrades_and_probes_work_as_behind_ingress_nginx() {
    let site =
        Site::start(Settings::default(), json!({ "strictTransportSecurity": "max-age=9", "requireTLS13": true })).await;
    assert!(site.handshake(SHOP, &site.client(None, &TLS12)).await.is_err());
    let got = site.call(None).await;
    assert_eq!(got.header("strict-transport-security"), Some("max-age=9"));
    let (seen, names) = (site.upstream.only(), ["x-request-id", "traceparent", "x-scheme", "x-original-forwarded-for"]);
    assert_eq!(names.map(|name| seen.header(name)), [got.header("x-octelium-request-id"), None, Some("https"), None]);

    let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00";
    let own = shop("/").header("X-Request-ID", "mine").header("traceparent", parent).header("X-Scheme", "https");
    let got = call(site.http, &own.header("X-Forwarded-For", "192.0.2.1")).await;
    let seen = site.upstream.only();
    assert_eq!(names.map(|name| seen.header(name)), ["mine", parent, "http", "192.0.2.1"].map(Some));
    assert_eq!(got.header("x-request-id"), got.header("x-octelium-request-id"));
    assert_eq!(got.header("strict-transport-security"), Some("max-age=1"));

    for (path, protocol, status) in [
        ("/ts2021", "tailscale-control-protocol", 101),
        ("/exec", "SPDY/3.1", 101),
        ("/other", "SPDY/3.1", 502),
        ("/", "H2C", 200),
        ("/", "SPDY/3.1, h2c", 200),
        ("/", "TLS/1.2", 200),
    ] {
        let mut connection = Connection::plain(site.http).await;
        let got = upgrade(&mut connection, post("shop.example.org:80", path, ""), protocol).await;
        assert_eq!((got.status, got.header("upgrade")), (status, (status == 101).then_some(protocol)));
        if status == 101 {
            let inside = connection.call(&shop("/")).await;
            assert_eq!((&*inside.text(), inside.header("x-request-id")), ("ok", None), "the bytes pass as they are");
        }
    }

    let bare = |path| get("127.0.0.1:80", path);
    for (request, status, text) in
        [(bare("/healthz"), 200, ""), (bare("/"), 404, "nobody"), (shop("/healthz"), 200, "ok")]
    {
        let got = call(site.http, &request).await;
        assert_eq!((got.status, &*got.text()), (status, text));
    }
    let config = json!({ "http": { "redirectToHTTPS": true, "httpsRedirectCode": 301 } });
    let block = json!({ "hostnames": [], "callerCertificate": { "trustedCAs": [Ca::new("callers").pem] } });
    assert!(site.put("any", json!({ "config": config, "route": block })).await);
    assert_eq!((call(site.http, &bare("/")).await.status, call(site.http, &bare("/healthz")).await.status), (301, 200));
}

#[tokio::test]
async fn proxy_ssl_verifies_the_backend_and_shows_it_a_certificate() {
    let authority = Authority::new();
    let (backend, (chain, key)) =
        (Upstream::mutual_tls(&authority, &["right.org"]).await, authority.certificate(&["gateway"]));
    let (chain, key) = (chain.pem(), key.serialize_pem());
    let secret = translated::secret("shop/tls", &[("ca.crt", &authority.pem), ("tls.crt", &chain), ("tls.key", &key)]);
    let ingress = |name: &str| {
        let annotations = [
            ("backend-protocol", "HTTPS"),
            ("proxy-ssl-secret", "shop/tls"),
            ("proxy-ssl-verify", "on"),
            ("proxy-ssl-name", name),
        ];
        translated::ingress(&format!("shop/{name}"), (name, "/"), backend.address, &annotations)
    };
    let site =
        translated::Site::start(&[translated::class(&[]), secret, ingress("right.org"), ingress("wrong.org")]).await;
    assert_eq!(call(site.http, &get("right.org:80", "/")).await.status, 200);
    assert_eq!(call(site.http, &get("wrong.org:80", "/")).await.code(), "UPSTREAM_UNREACHABLE");
}

#[tokio::test]
async fn a_balancer_that_ends_tls_says_so_by_its_port() {
    let listen = ["http://127.0.0.1:0?proxyProtocol=true", "https://127.0.0.1:0"].map(str::to_owned);
    let balancers = Some(vec!["127.0.0.1/32".to_owned()]);
    let settings = Settings { listen: Some(listen.into()), proxy_protocol_from: balancers, ..Settings::default() };
    let site = Site::start(settings, json!({})).await;
    assert!(site.put("shop", json!({ "config": { "http": { "redirectToHTTPS": true } } })).await);

    for (port, status) in [(80, 308), (443, 200)] {
        let mut connection = Connection::plain(site.http).await;
        connection.send(format!("PROXY TCP4 192.0.2.7 192.0.2.1 50000 {port}\r\n")).await;
        assert_eq!(connection.call(&shop("/")).await.status, status);
    }
    assert_eq!(site.upstream.only().header("x-scheme"), Some("https"));
}
