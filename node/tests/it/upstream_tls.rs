//! Certificates that upstreams really have, and what the gateway says about those that it can't trust.

use std::sync::Arc;

use octelium_tunnel::tls::server_builder;
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyPair, SanType};
use rustls::{
    crypto::aws_lc_rs::sign::any_supported_type,
    pki_types::{CertificateDer, PrivatePkcs8KeyDer, pem::PemObject},
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use serde_json::{Value, json};
use time::{Duration, OffsetDateTime};
use tokio_rustls::TlsAcceptor;

use crate::support::{
    api::violations,
    cluster::Cluster,
    http::get,
    manifest::service,
    upstream::{Authority, Upstream, answer},
};

/// As `openssl req -x509` makes them: an authority's certificate, with a common name and perhaps alternative names.
fn own(common: &str, names: &[&str]) -> CertificateParams {
    let mut params = CertificateParams::new(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()).unwrap();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

/// An upstream that shows this certificate, and the certificate.
async fn showing(params: CertificateParams) -> (Upstream, String) {
    let key = KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    let private = PrivatePkcs8KeyDer::from(key.serialize_der());
    let config = server_builder().with_no_client_auth();
    let config = config.with_single_cert(vec![certificate.der().clone()], private.into()).unwrap();
    let upstream = Upstream::behind(TlsAcceptor::from(Arc::new(config)), |_| answer("200 OK", &[], "trusted")).await;
    (upstream, certificate.pem())
}

fn trusting(url: &str, authorities: &[&str]) -> Value {
    service("svc", url, json!({ "config": { "tls": { "trustedCAs": authorities } } }))
}

#[tokio::test]
async fn a_certificate_that_is_listed_itself_is_trusted_for_its_names() {
    let cluster = Cluster::start().await;
    let token = cluster.api.caller("alice").await;
    let now = OffsetDateTime::now_utc();
    let mut ended = own("localhost", &[]);
    (ended.not_before, ended.not_after) = (now - Duration::days(9), now - Duration::days(2));
    let mut early = own("localhost", &[]);
    (early.not_before, early.not_after) = (now + Duration::days(2), now + Duration::days(9));
    let mut plain = own("localhost", &[]);
    plain.is_ca = IsCa::NoCa;
    for (what, params, host, fault) in [
        ("a common name", own("localhost", &[]), "localhost", ""),
        ("no authority's", plain, "localhost", ""),
        ("an alternative name", own("whatever", &["localhost"]), "localhost", ""),
        ("an address", own("whatever", &["127.0.0.1"]), "127.0.0.1", ""),
        ("an address as common name", own("127.0.0.1", &[]), "127.0.0.1", ""),
        ("another common name", own("other.test", &[]), "localhost", "has no alternative names"),
        (
            "a common name beside others",
            own("localhost", &["other.test"]),
            "localhost",
            "isn't for `localhost` but for",
        ),
        ("one that has ended", ended, "localhost", "ended on"),
        ("one that hasn't begun", early, "localhost", "begins on"),
    ] {
        let (upstream, pem) = showing(params).await;
        cluster.api.apply(&[trusting(&format!("https://{host}:{}", upstream.address.port()), &[&pem])]).await;
        let answer = cluster.call(&get("svc", "/").token(&token)).await;
        if fault.is_empty() {
            assert_eq!((answer.status, answer.text().as_str()), (200, "trusted"), "{what}");
        } else {
            assert_eq!(answer.short(), (502, "UPSTREAM_UNREACHABLE"), "{what}");
            let cause = cluster.record_of(&answer).await["error"]["cause"].as_str().unwrap().to_owned();
            assert!(cause.contains(fault), "{what}: {cause}");
        }
    }
}

#[tokio::test]
async fn what_is_wrong_with_an_upstreams_certificate_is_said_in_words() {
    let cluster = Cluster::start().await;
    let token = cluster.api.caller("alice").await;
    let (authority, other) = (Authority::new(), Authority::new());
    let signed = Upstream::tls(&authority, &["api.example.com"], |_| answer("200 OK", &[], "")).await;
    let (own, _) = showing(own("localhost", &["localhost"])).await;
    let localhost = |upstream: &Upstream| format!("https://localhost:{}", upstream.address.port());
    for (url, authorities, fault) in [
        (localhost(&signed), vec![&*authority.pem], "isn't for `localhost` but for"),
        (localhost(&signed), vec![&*other.pem], "by an authority that isn't trusted: add this authority"),
        (localhost(&own), vec![&*authority.pem], "must be listed itself in tls.trustedCAs"),
    ] {
        cluster.api.apply(&[trusting(&url, &authorities)]).await;
        let answer = cluster.call(&get("svc", "/").token(&token)).await;
        assert_eq!(answer.short(), (502, "UPSTREAM_UNREACHABLE"), "{fault}");
        let cause = cluster.record_of(&answer).await["error"]["cause"].as_str().unwrap().to_owned();
        assert!(cause.contains(fault), "{fault}: {cause}");
    }
}

/// Shows its certificate only to those who ask for a name below `internal`.
#[derive(Debug)]
struct ByName(Arc<CertifiedKey>);

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        hello.server_name()?.ends_with(".internal").then(|| self.0.clone())
    }
}

#[tokio::test]
async fn an_upstream_is_asked_and_accepted_under_other_names() {
    const ID: &str = "spiffe://example.com/api";
    let (cluster, authority, key) = (Cluster::start().await, Authority::new(), KeyPair::generate().unwrap());
    let mut params = CertificateParams::new(["api.internal".to_owned(), "*.pods.internal".to_owned()]).unwrap();
    params.subject_alt_names.push(SanType::URI(ID.try_into().unwrap()));
    let pem = authority.issue(params.serialize_request(&key).unwrap().der());
    let key = any_supported_type(&PrivatePkcs8KeyDer::from(key.serialize_der()).into()).unwrap();
    let shown = CertifiedKey::new(vec![CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()], key);
    let config = server_builder().with_no_client_auth().with_cert_resolver(Arc::new(ByName(Arc::new(shown))));
    let upstream = Upstream::behind(TlsAcceptor::from(Arc::new(config)), |_| answer("200 OK", &[], "")).await;
    let (token, stranger) = (cluster.api.caller("alice").await, Authority::new());
    let none = "none of the names in tls.subjectAltNames";
    // Each failure follows a success, whose connection it must not get.
    for (trusted, name, alt_names, fault) in [
        (&authority.pem, "api.internal", &[][..], ""),
        (&authority.pem, "other.internal", &[], "isn't for `other.internal`"),
        (&authority.pem, "other.internal", &["no.internal", ID], ""),
        (&authority.pem, "other.internal", &["a.pods.internal"], ""),
        (&authority.pem, "other.internal", &["*.pods.internal"], ""),
        (&authority.pem, "api.internal", &["no.internal", "*.internal", "spiffe://example.com/ap"], none),
        (&stranger.pem, "other.internal", &[ID], "by an authority that isn't trusted"),
        (&pem, "other.internal", &[ID], ""),
        (&pem, "api.internal", &["no.internal"], none),
    ] {
        let tls = json!({ "trustedCAs": [trusted], "serverName": name, "subjectAltNames": alt_names });
        let url = format!("https://{}", upstream.address);
        cluster.api.apply(&[service("svc", &url, json!({ "config": { "tls": tls } }))]).await;
        let answer = cluster.call(&get("svc", "/").token(&token)).await;
        assert_eq!(answer.status, if fault.is_empty() { 200 } else { 502 }, "{name} {alt_names:?}");
        if !fault.is_empty() {
            let cause = cluster.record_of(&answer).await["error"]["cause"].as_str().unwrap().to_owned();
            assert!(cause.contains(fault), "{fault}: {cause}");
        }
    }
    let plain = service("svc", &upstream.url(), json!({ "config": { "tls": { "serverName": "api.internal" } } }));
    let refused = cluster.api.try_apply(&plain.to_string()).await.unwrap_err();
    assert!(violations(&refused)[0].1.contains("need TLS"), "{refused}");
}
