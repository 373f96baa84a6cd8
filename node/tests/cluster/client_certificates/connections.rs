//! What a handshake proves, and for how long and for which hosts it counts.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use octelium_api::{control::SetLockRequest, meta::ObjectReference};
use octelium_node::config::Settings;
use rustls::{HandshakeKind, SignatureScheme, client::ResolvesClientCert, sign::CertifiedKey, version::TLS13};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;

use crate::{
    fixtures::client_certificates::support::{Ca, Certificate, Site, provider},
    support::{
        api::soon_over,
        http::{Connection, full, get},
        manifest::service,
        soon,
        upstream::{Reply, Upstream},
    },
};

/// Counts how often it is asked for a certificate of one CA, and has none.
#[derive(Debug, Default)]
struct Prompts(AtomicUsize);

impl ResolvesClientCert for Prompts {
    fn resolve(&self, authorities: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        assert!(matches!(authorities, [name] if name.ends_with(b"mesh")));
        self.0.fetch_add(1, Ordering::Relaxed);
        None
    }

    fn has_certs(&self) -> bool {
        true
    }
}

#[tokio::test]
async fn only_a_handshake_for_such_a_service_asks_and_it_resumes_no_session() {
    let site = Site::start().await;
    for version in rustls::ALL_VERSIONS {
        site.apply(&[service("late", &site.upstream.url(), json!({}))]).await;
        let (prompts, mut client) = (Arc::new(Prompts::default()), site.client(None, version));
        client.client_auth_cert_resolver = prompts.clone();
        let visit = async |host: &str| {
            let stream = site.handshake(host, &client).await.unwrap();
            let is_resumed = stream.get_ref().1.handshake_kind() == Some(HandshakeKind::Resumed);
            // A ticket comes before the first response.
            Connection::over(stream).call(&get(host, "/")).await;
            (is_resumed, prompts.0.swap(0, Ordering::Relaxed))
        };
        assert_eq!([visit("late").await, visit("late").await], [(false, 0), (true, 0)]);
        assert_eq!([visit("octelium-api").await, visit("octelium.test").await], [(false, 0); 2]);
        site.apply(&[site.service("late", json!({}))]).await;
        assert_eq!([visit("late").await, visit("late").await], [(false, 1); 2]);
    }
}

#[tokio::test]
async fn a_certificate_without_its_key_ends_the_handshake() {
    let site = Site::start().await;
    let owned = site.ca.svid(|_| {});
    assert_eq!(site.call(&owned, &get("api", "/")).await.status, 200);
    let copied = Certificate { key: rcgen::KeyPair::generate().unwrap(), ..owned };
    for version in rustls::ALL_VERSIONS {
        // With TLS 1.3, a client learns it only when it reads.
        let error = match site.handshake("api", &site.client(Some(&copied), version)).await {
            Ok(mut stream) => soon("an alert", stream.read_u8()).await.unwrap_err(),
            Err(error) => error,
        };
        assert!(error.to_string().contains("alert"), "{error}");
    }
}

#[tokio::test]
async fn a_connection_serves_other_hosts_only_if_they_have_its_providers() {
    let site = Site::start().await;
    let other = site.service("other", json!({ "authentication": { "certificateProviders": ["partner"] } }));
    let plain = service("plain", &site.upstream.url(), json!({}));
    site.apply(&[provider("partner", &[&Ca::new("partner")]), other, site.service("twin", json!({})), plain]).await;
    let token = site.cluster.api.caller("alice").await;
    let mut client = site.client(Some(&site.ca.svid(|_| {})), &TLS13);
    let mut connection = site.connect("api", &client).await;
    assert_eq!(connection.call(&get("other", "/").token(&token)).await.status, 200);
    site.assert_refused(&connection.call(&get("other", "/")).await, 421, "open a new connection").await;
    assert_eq!(site.connect("plain", &client).await.call(&get("api", "/")).await.short(), (421, "MISDIRECTED"));

    client.alpn_protocols = vec![b"h2".to_vec()];
    let (sender, driver) = h2::client::handshake(site.handshake("api", &client).await.unwrap()).await.unwrap();
    let driver = tokio::spawn(driver);
    for (host, status) in [("api", 200), ("twin", 200), ("other", 421), ("plain", 401), ("api", 200)] {
        let request = http::Request::get(format!("https://{}/", full(host))).body(()).unwrap();
        let (response, _) = sender.clone().ready().await.unwrap().send_request(request, true).unwrap();
        assert_eq!(soon(host, response).await.unwrap().status(), status, "{host}");
    }
    driver.abort();
}

#[tokio::test]
async fn the_certificate_of_a_trusted_proxy_is_not_that_of_its_callers() {
    let site = Site::with(Settings { trusted_hops: Some(vec!["127.0.0.1".to_owned()]), ..Settings::default() }).await;
    site.refuses(&site.ca.svid(|_| {}), "outside `trustedHops`").await;
}

/// An event stream that has begun, and a connection that waits after a request.
struct Open<'a> {
    site: &'a Site,
    path: &'a str,
    stream: Connection,
    idle: Connection,
}

impl<'a> Open<'a> {
    async fn new(site: &'a Site, certificate: &Certificate, path: &'a str) -> Self {
        let client = site.client(Some(certificate), &TLS13);
        let (mut stream, mut idle) = (site.connect("events", &client).await, site.connect("api", &client).await);
        assert_eq!(idle.call(&get("api", "/")).await.status, 200, "{path}");
        stream.send(get("events", path).bytes()).await;
        while !stream.received().contains("data: 1") {
            assert!(
                stream.more().await > 0 && !stream.received().contains("x-octelium-error"),
                "{}",
                stream.received()
            );
        }
        Self { site, path, stream, idle }
    }

    async fn ends(mut self, code: &str, status: u16, cause: &str) {
        let path = self.path;
        self.stream.rest().await;
        let is_it = |record: &Value| record["error"].is_object() && record.to_string().contains(&format!("\"{path}\""));
        assert_eq!(self.site.cluster.record(path, is_it).await["error"]["code"], code, "{path}");
        self.site.assert_refused(&self.idle.call(&get("api", "/")).await, status, cause).await;
    }
}

#[tokio::test]
async fn open_connections_and_streams_lose_what_is_withdrawn() {
    let site = Site::start().await;
    let start =
        b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n9\r\ndata: 1\n\n\r\n";
    let upstream = Upstream::start(|_| Reply::Bytes(start.to_vec())).await;
    let events = |more: Value| {
        site.service("events", json!({ "config": { "upstream": { "url": upstream.url() } }, "authentication": more }))
    };
    site.apply(&[events(json!({}))]).await;
    let (certificate, next) = (site.ca.svid(|_| {}), Ca::new("next"));
    let lock_user = async |is_locked| {
        let reference = Some(ObjectReference { name: "billing".to_owned(), ..ObjectReference::default() });
        let request = SetLockRequest { kind: "User".to_owned(), r#ref: reference, is_locked };
        site.cluster.api.control().set_lock(request).await.unwrap();
    };

    // A second CA doesn't end it: the record has the later reason.
    let open = Open::new(&site, &certificate, "/user").await;
    site.apply(&[provider("mesh", &[&next, &site.ca])]).await;
    assert_eq!(site.call(&next.svid(|_| {}), &get("api", "/")).await.status, 200);
    lock_user(true).await;
    open.ends("ACCESS_WITHDRAWN", 403, "USER_LOCKED").await;
    lock_user(false).await;

    let open = Open::new(&site, &certificate, "/ca").await;
    site.apply(&[provider("mesh", &[&next])]).await;
    open.ends("SESSION_REVOKED", 401, "isn't signed by a valid CA").await;

    let mut mesh = provider("mesh", &[&site.ca]);
    site.apply(std::slice::from_ref(&mesh)).await;
    let open = Open::new(&site, &certificate, "/provider").await;
    mesh["spec"]["isDisabled"] = true.into();
    site.apply(&[mesh]).await;
    open.ends("SESSION_REVOKED", 401, "disabled or locked").await;
    site.apply(&[provider("mesh", &[&site.ca])]).await;

    let ends = time::OffsetDateTime::from_unix_timestamp(soon_over().seconds + 2).unwrap();
    let short = site.ca.intermediate(|params| params.not_after = ends).svid(|_| {});
    Open::new(&site, &short, "/expiry").await.ends("SESSION_EXPIRED", 401, "is expired").await;

    let open = Open::new(&site, &certificate, "/list").await;
    let none = json!({ "certificateProviders": [] });
    site.apply(&[events(none.clone()), site.service("api", json!({ "authentication": none }))]).await;
    open.ends("ACCESS_WITHDRAWN", 401, "no credential").await;
}
