//! Certificates of the operator's own: renewed while the node runs, chosen by name, and told of where callers would refuse them.

use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use rcgen::{CertificateParams, KeyPair};
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use time::{Duration, OffsetDateTime};
use tokio::net::TcpStream;

use crate::support::{
    api::{deletion, violations},
    cluster::{Cluster, DOMAIN},
    http::{Connection, full, get, tls_client},
    manifest::{resource, secret, service, text},
    process::{Exit, Process, run},
    until,
};

/// A pair in `directory`, valid from and to so many days from now.
fn make(directory: &Path, names: &[&str], begin: i64, end: i64) -> [String; 2] {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    fs::create_dir_all(directory).unwrap();
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()).unwrap();
    let now = OffsetDateTime::now_utc();
    (params.not_before, params.not_after) = (now + Duration::days(begin), now + Duration::days(end));
    let files = [directory.join("tls.crt"), directory.join("tls.key")];
    fs::write(&files[0], params.self_signed(&key).unwrap().pem()).unwrap();
    fs::write(&files[1], key.serialize_pem()).unwrap();
    files.map(|file| file.display().to_string())
}

/// Whether callers of `host` are shown the certificate in this file.
async fn is_shown(address: SocketAddr, host: &str, certificate: &Path) -> bool {
    let stream = TcpStream::connect(address).await.unwrap();
    let name = ServerName::try_from(host.to_owned()).unwrap();
    tls_client(certificate, b"http/1.1").connect(name, stream).await.is_ok()
}

/// Kubernetes mounts Secrets so, and certbot has such links too.
#[tokio::test]
async fn a_renewed_certificate_is_shown_without_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let names = [DOMAIN, &format!("*.{DOMAIN}")];
    let host = full("svc");
    make(&at("..1"), &names, -1, 60);
    symlink("..1", at("..data")).unwrap();
    symlink("..data/tls.crt", at("tls.crt")).unwrap();
    symlink("..data/tls.key", at("tls.key")).unwrap();
    let turn_to = |version: &str| {
        symlink(version, at("..new")).unwrap();
        fs::rename(at("..new"), at("..data")).unwrap();
    };
    let files = ["tls.crt", "tls.key"].map(|name| at(name).display().to_string());
    let flags = ["--tls-certificate", &files[0], "--tls-key", &files[1]];
    let node = Process::start(directory.path(), &flags, &[]).await.unwrap();
    let old = at("..1/tls.crt");
    assert!(is_shown(node.https, &host, &old).await);
    let mut open = Connection::tls(node.https, "svc", &old).await;
    assert_eq!(open.call(&get("svc", "/")).await.status, 404);

    // Nobody has to say so.
    make(&at("..2"), &names, -1, 90);
    turn_to("..2");
    until("the new certificate", async || is_shown(node.https, &host, &at("..2/tls.crt")).await.then_some(())).await;
    assert_eq!(open.call(&get("svc", "/")).await.status, 404, "what is open stays");

    // A pair that doesn't fit together changes nothing, and SIGHUP has the reason told at once.
    make(&at("..3"), &names, -1, 90);
    fs::copy(at("..2/tls.key"), at("..3/tls.key")).unwrap();
    turn_to("..3");
    node.send("HUP").await;
    let errors = directory.path().join("errors");
    until("the reason", async || {
        let text = fs::read_to_string(&errors).unwrap();
        text.contains("tls.key isn't the key of any certificate in").then_some(())
    })
    .await;
    assert!(is_shown(node.https, &host, &at("..2/tls.crt")).await);
    make(&at("..4"), &names, -1, 90);
    turn_to("..4");
    node.send("HUP").await;
    until("the mended one", async || is_shown(node.https, &host, &at("..4/tls.crt")).await.then_some(())).await;
    assert_eq!(node.signal("TERM").await.code, Some(0));
}

#[tokio::test]
async fn of_several_certificates_callers_see_the_one_for_their_name() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let all = make(&at("all"), &[DOMAIN, &format!("*.{DOMAIN}")], -1, 60);
    let below = make(&at("below"), &[&format!("*.prod.{DOMAIN}")], -1, 60);
    let pairs = format!("{}={},{}={}", all[0], all[1], below[0], below[1]);
    let node = Process::start(directory.path(), &["--tls-certificates", &pairs], &[]).await.unwrap();
    for (host, certificate) in [(full("svc"), &all[0]), (format!("svc.prod.{DOMAIN}"), &below[0])] {
        assert!(is_shown(node.https, &host, Path::new(certificate)).await, "{host}");
    }
    assert_eq!(node.signal("TERM").await.code, Some(0));
}

/// A Secret with the pair in these files.
fn secret_of(name: &str, [chain, key]: &[String; 2]) -> Value {
    let mut secret = secret(name, &fs::read_to_string(key).unwrap());
    secret["spec"] = json!({ "data": { "value": fs::read_to_string(chain).unwrap() } });
    secret
}

#[tokio::test]
async fn certificates_in_secrets_are_served_renewed_and_withdrawn() {
    let directory = tempfile::tempdir().unwrap();
    let (wildcard, host) = (format!("*.prod.{DOMAIN}"), format!("web.prod.{DOMAIN}"));
    let pair = |name: &str, end| make(&directory.path().join(name), &[&wildcard], -90, end);
    let (first, second, expired) = (pair("first", 60), pair("second", 90), pair("expired", -1));
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    let api = node.api().await;
    let public = |name: &str| service(name, "http://127.0.0.1:1", json!({}));
    let warnings = async |documents: &[Value]| -> Vec<String> {
        let results = api.apply(documents).await.results;
        results.into_iter().flat_map(|result| result.warnings).filter(|text| !text.starts_with("spec.auth")).collect()
    };
    let serves = async |address: SocketAddr, file: &Path| {
        until("the certificate", async || is_shown(address, &host, file).await.then_some(())).await;
    };
    assert_eq!(warnings(&[public("early")]).await, [""; 0], "without certificates, the cluster's CA is intended");

    let namespace = resource("Namespace", "prod", json!({}));
    let found = warnings(&[namespace, public("web.prod"), public("other"), secret_of("crt-ns-prod", &first)]).await;
    assert!(matches!(&found[..], [one] if one.contains(&format!("covers `other.{DOMAIN}`"))), "{found:?}");
    serves(node.https, Path::new(&first[0])).await;

    let foreign = make(&directory.path().join("foreign"), &["other.example"], -1, 60);
    let found = warnings(&[secret_of("crt-ns-other", &foreign)]).await;
    assert!(matches!(&found[..], [one] if one.contains("is for other.example, but")), "{found:?}");
    let named = service("named.prod", "http://127.0.0.1:1", json!({ "hostnames": ["other.example", "bare.example"] }));
    let found = warnings(&[secret_of("crt-ns-other", &foreign), named]).await;
    assert!(matches!(&found[..], [one] if one.contains("covers `bare.example`")), "{found:?}");
    assert!(is_shown(node.https, "other.example", Path::new(&foreign[0])).await);
    let mixed = secret_of("crt-ns-prod", &[second[0].clone(), first[1].clone()]);
    let rejected = api.try_apply(&text(&[mixed])).await.unwrap_err();
    assert!(violations(&rejected)[0].1.contains("isn't the key of any"), "{rejected:?}");

    let found = warnings(&[secret_of("crt-ns-prod", &expired)]).await;
    assert!(matches!(&found[..], [one] if one.contains("Secret crt-ns-prod expired on")), "{found:?}");
    serves(node.https, &node.ca_file()).await;

    assert_eq!(warnings(&[secret_of("crt-ns-prod", &second)]).await, [""; 0]);
    serves(node.https, Path::new(&second[0])).await;
    node.kill().await;
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    assert!(is_shown(node.https, &host, Path::new(&second[0])).await, "from the first connection on");
    node.api().await.core().delete_secret(deletion("crt-ns-prod")).await.unwrap();
    serves(node.https, &node.ca_file()).await;
}

#[tokio::test]
async fn octeliumctl_stores_no_certificate_that_is_broken_or_would_lock_it_out() {
    let cluster = Cluster::start().await;
    let Some(shell) = crate::support::shell::shell(&cluster).await else { return };
    let pair = |name: &str| make(Path::new(&shell.path(name)), &[&format!("*.{name}")], -1, 60);
    let (api, prod) = (pair(DOMAIN), pair(&format!("prod.{DOMAIN}")));
    let store = async |verb, chain: &str, key: &str| {
        shell.run(&[verb, "secret", "crt-ns-prod", "--cert", chain, "--cert-key", key]).await
    };
    store("create", &prod[0], &prod[1]).await.ok();
    for (chain, key, reason) in [(&prod[0], &api[1], "isn't the key of any"), (&api[0], &api[1], "lock you out")] {
        let rejected = store("update", chain, key).await;
        assert!(rejected.code != 0 && rejected.errors.contains(reason), "{rejected:?}");
    }
}

#[tokio::test]
async fn a_caller_without_sni_gets_the_certificate_of_the_domain() {
    let cluster = Cluster::start().await;
    let mut config = tls_client(&cluster.node.ca_file, b"http/1.1").config().as_ref().clone();
    config.enable_sni = false;
    let stream = TcpStream::connect(cluster.https).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(std::sync::Arc::new(config));
    connector.connect(ServerName::try_from(DOMAIN).unwrap(), stream).await.unwrap();
}

/// A restart must not take a gateway away because a certificate ended last night; a check may refuse it.
#[tokio::test]
async fn a_certificate_that_callers_refuse_is_told_of() {
    let directory = tempfile::tempdir().unwrap();
    let names = [DOMAIN, &format!("*.{DOMAIN}")];
    let check = async |[certificate, key]: &[String; 2]| {
        let arguments = ["check", "--domain", DOMAIN, "--tls-certificate", certificate, "--tls-key", key];
        run(&arguments).await
    };
    for (case, names, begin, end, code, expected) in [
        ("fine", &names[..], -1, 60, 0, ""),
        ("ended", &names, -90, -2, 1, "2 days ago: callers reject it"),
        ("early", &names, 2, 90, 1, "by this machine's clock"),
        ("near", &names, -60, 20, 0, "in 19 days: renew it"),
        ("other", &["other.example"], -1, 60, 1, "is for other.example, but this cluster needs"),
        ("partial", &names[..1], -1, 60, 0, "warning: no certificate covers *."),
    ] {
        let Exit { code: found, errors, .. } = check(&make(&directory.path().join(case), names, begin, end)).await;
        assert_eq!(found, Some(code), "{case}: {errors}");
        assert!(errors.contains(expected) && errors.is_empty() == expected.is_empty(), "{case}: {errors}");
    }

    let ended: PathBuf = directory.path().join("ended");
    let files = ["tls.crt", "tls.key"].map(|name| ended.join(name).display().to_string());
    let flags = ["--tls-certificate", &files[0], "--tls-key", &files[1], "--metrics-listen", "127.0.0.1:0"];
    let node = Process::start(directory.path(), &flags, &[]).await.unwrap();
    let mut metrics = Connection::plain(node.metrics.unwrap()).await;
    let text = metrics.call(&get("localhost", "/metrics")).await.text();
    let end = text.lines().find_map(|line| line.strip_prefix("octelium_certificate_end_timestamp_seconds ")).unwrap();
    let days = (end.parse::<f64>().unwrap() - OffsetDateTime::now_utc().unix_timestamp() as f64) / 86_400.0;
    assert!((-2.1..-1.9).contains(&days), "{days}");
    let exit = node.signal("TERM").await;
    assert!(exit.errors.contains("ERROR tlsCertificate: ") && exit.errors.contains("days ago"), "{}", exit.errors);
}
