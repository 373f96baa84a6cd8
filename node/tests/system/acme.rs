//! Certificates by ACME, from Pebble: the challenges, renewals, and a cluster that loses its leader.

mod dns;
mod failures;
mod lagging;
mod pebble;

use std::{fs, net::SocketAddr, path::Path};

use octelium_api::{
    control::{Certificate, ListCertificatesRequest, certificate::State, node::Role},
    core::secret::spec::data::Type,
};
use octelium_node::config::Settings;
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use self::pebble::{Options, Pebble};
use crate::{
    fixtures::nodes::{Member, three, voters},
    ports::free,
    support::{
        api::{Api, by_name, deletion},
        cluster::{Cluster, DOMAIN},
        http::{Connection, full, get, tls_client},
        manifest::{resource, service},
        process::Process,
        shell::shell,
        until,
    },
};

const WIKI: &str = "wiki.other.test";

/// A Service that needs a token.
fn protected(name: &str, hostnames: &[&str]) -> Value {
    service(name, "http://127.0.0.1:1", json!({ "hostnames": hostnames }))
}

/// The certificate that callers of `host` get, if `ca` has signed it.
async fn shown(address: SocketAddr, host: &str, ca: &Path) -> Option<Vec<u8>> {
    let (stream, name) = (TcpStream::connect(address).await.unwrap(), ServerName::try_from(host.to_owned()).unwrap());
    let stream = tls_client(ca, b"h2").connect(name, stream).await.ok()?;
    Some(stream.get_ref().1.peer_certificates()?[0].to_vec())
}

async fn until_shown(address: SocketAddr, host: &str, ca: &Path) -> Vec<u8> {
    until(&format!("the certificate of {host}"), async || shown(address, host, ca).await).await
}

/// The row of `name` in `get certificate`, once it `matches`.
async fn row(api: &Api, name: &str, matches: impl Fn(&Certificate) -> bool) -> Certificate {
    let mut last = None;
    until(&format!("the row of {name}"), async || {
        let all = api.control().list_certificates(ListCertificatesRequest {}).await.ok()?.into_inner().certificates;
        let found = all.into_iter().find(|row| row.name == name)?;
        // It shows if the wait is in vain.
        if last.replace(found.clone()).as_ref() != Some(&found) {
            println!("{found:?}");
        }
        matches(&found).then_some(found)
    })
    .await
}

fn is(state: State) -> impl Fn(&Certificate) -> bool {
    move |row| row.state() == state
}

async fn node(directory: &Path, flags: &[&str]) -> (Process, Api) {
    let node = Process::start(directory, flags, &[]).await.unwrap();
    let api = node.api().await;
    (node, api)
}

/// Case 44. The leader dies after it has asked the CA to validate, and before any challenge is answered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_place_one_order_for_each_certificate_although_the_leader_is_killed() {
    let Some(pebble) = Pebble::start(Options::default()).await else { return };
    let mut members = three(&[]).await;
    let api = members[0].api(&members[0]).await;
    let nodes = voters(&api, 3).await.nodes;
    let leader = &nodes.iter().find(|node| node.role() == Role::Leader).unwrap().id;
    let leader = members.iter().position(|member| member.id() == *leader).unwrap();
    let survivors: Vec<_> = [1, 2].iter().map(|step| members[(leader + step) % 3].process().https).collect();
    let api = members[(leader + 1) % 3].api(&members[0]).await;

    let names = [DOMAIN, &full("wiki"), WIKI, "docs.other.test"];
    api.apply(&[protected("wiki", &names[2..]), pebble.config(json!({}))]).await;
    until("the validations", async || (pebble.logged("Pulled a task") == names.len()).then_some(())).await;
    members[leader].process.take().unwrap().kill().await;
    pebble.https.lead_to(&survivors);

    for name in names {
        assert_eq!(row(&api, name, is(State::Valid)).await.last_error, "");
    }
    assert!(survivors.iter().all(|node| pebble.https.used.lock().unwrap().contains(node)), "each has answered");
    members[leader].restart(&[]).await;
    for name in names {
        let first = until_shown(survivors[0], name, &pebble.root()).await;
        for member in &members {
            assert_eq!(until_shown(member.process().https, name, &pebble.root()).await, first);
        }
    }
    assert_eq!((pebble.orders(), pebble.logged("accounts in memory")), (names.len(), 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_flags_of_any_member_are_enough_until_it_restarts_without_them() {
    let Some(pebble) = Pebble::start(Options::default()).await else { return };
    let leader = Member::start(&[]).await;
    pebble.https.lead_to(&[leader.process().https]);
    let (invitation, ca_file) = (leader.invitation("10m").await, pebble.ca_file().display().to_string());
    let flags = ["--acme-email", "ops@example.com", "--acme-agree", "--acme-directory", &pebble.directory];
    let mut other = Member::start(&[&flags[..], &["--acme-ca-file", &ca_file, "--join", &invitation]].concat()).await;
    until_shown(other.process().https, DOMAIN, &pebble.root()).await;

    other.process.take().unwrap().signal("TERM").await;
    other.restart(&[]).await;
    row(&leader.api(&leader).await, DOMAIN, is(State::Unused)).await;
    until_shown(other.process().https, DOMAIN, &pebble.root()).await;
}

#[tokio::test]
async fn certificates_follow_the_services_and_octeliumctl_shows_them() {
    let Some(pebble) = Pebble::start(Options::default()).await else { return };
    let cluster = Cluster::with(Settings {
        acme_agree: Some(true),
        acme_directory: Some(pebble.directory.clone()),
        acme_ca_file: Some(pebble.ca_file()),
        metrics_listen: Some("127.0.0.1:0".to_owned()),
        ..Settings::default()
    })
    .await;
    pebble.https.lead_to(&[cluster.https]);
    let Some(shell) = shell(&cluster).await else { return };
    let own = rcgen::generate_simple_self_signed(["own.other.test".to_owned()]).unwrap();
    let mut secret = resource("Secret", "crt-ns-own", json!({ "data": { "value": own.cert.pem() } }));
    secret["data"] = json!({ "value": own.signing_key.serialize_pem() });
    let private = service("inner", "http://127.0.0.1:1", json!({ "isPublic": false }));
    let results = cluster.api.apply(&[secret, protected("wiki", &[WIKI, "own.other.test"]), private]).await.results;
    assert!(results[..2].iter().all(|result| result.warnings.is_empty()), "{results:?}");

    // Strangers cause no order, nor do they get a challenge's certificate.
    for (host, alpn) in [("stranger.other.test", &b"http/1.1"[..]), ("stranger.other.test", b"acme-tls/1")] {
        let (stream, name) = (TcpStream::connect(cluster.https).await.unwrap(), ServerName::try_from(host).unwrap());
        let error = tls_client(&cluster.node.ca_file, alpn).connect(name, stream).await.err().unwrap();
        assert!(!error.to_string().contains("certificate"), "{error}");
    }
    for name in [DOMAIN, &full("wiki"), WIKI] {
        until_shown(cluster.https, name, &pebble.root()).await;
    }
    row(&cluster.api, &full("octelium-api"), is(State::Valid)).await;
    let table = shell.run(&["get", "certificate"]).await.ok();
    let rows: Vec<Vec<_>> = table.lines().map(|line| line.split_whitespace().take(3).collect()).collect();
    let api_host = full("octelium-api");
    let expected = [
        ["NAME", "STATE", "ISSUER"],
        [&api_host, "VALID", "Pebble"],
        [DOMAIN, "VALID", "Pebble"],
        ["own.other.test", "VALID", "rcgen"],
        [&full("wiki"), "VALID", "Pebble"],
        [WIKI, "VALID", "Pebble"],
    ];
    assert_eq!(rows, expected, "{table}");
    let one: Value = shell.run(&["get", "cert", WIKI, "-o", "json"]).await.ok().parse().unwrap();
    assert!(one["items"][0]["expiresAt"].is_string() && one["items"][1].is_null(), "{one}");
    assert!(shell.run(&["get", "cert", "no.test"]).await.errors.contains("no certificate covers `no.test`"));
    assert!(!shell.run(&["export", "-o", "yaml"]).await.ok().contains("crt-ns-acme-"));
    let metrics = cluster.node.metrics.as_ref().unwrap().address;
    let metrics = Connection::plain(metrics).await.call(&get("localhost", "/metrics")).await.text();
    for line in ["certificate_end_timestamp_seconds 1", "certificates_expiring 0", "orders_failing 0"] {
        assert!(metrics.contains(&format!("\noctelium_acme_{line}")), "{line}");
    }

    // A name that is removed loses its certificate, and gets it back without an order.
    let before = shown(cluster.https, WIKI, &pebble.root()).await;
    cluster.api.apply(&[protected("wiki", &[])]).await;
    assert_eq!(shown(cluster.https, WIKI, &pebble.root()).await, None);
    let source = row(&cluster.api, WIKI, is(State::Unused)).await.source;
    cluster.api.apply(&[protected("wiki", &[WIKI])]).await;
    assert_eq!((shown(cluster.https, WIKI, &pebble.root()).await, pebble.orders()), (before.clone(), 4));

    cluster.api.core().delete_secret(deletion(source.trim_start_matches("Secret "))).await.unwrap();
    until("a new certificate", async || {
        shown(cluster.https, WIKI, &pebble.root()).await.filter(|now| Some(now) != before.as_ref())
    })
    .await;
}

/// A load balancer that terminates TLS would hide the first challenge so.
#[tokio::test]
async fn http_01_follows_a_failed_tls_alpn_01_and_renews_without_a_restart() {
    let profiles = json!({ "profiles": { "short": { "validityPeriod": 15 }, "long": { "validityPeriod": 86_400 } } });
    let Some(pebble) = Pebble::start(Options { config: Some(profiles), ..Options::default() }).await else { return };
    let (directory, port_80) = (tempfile::tempdir().unwrap(), free());
    let (node, api) = node(directory.path(), &["--listen", &format!("http://{port_80}?redirect=true")]).await;
    pebble.https.lead_to(&[]);
    pebble.http.lead_to(&[port_80, node.http]);
    api.apply(&[protected("wiki", &[WIKI]), pebble.config(json!({ "profile": "short" }))]).await;
    let first = until_shown(node.https, WIKI, &pebble.root()).await;
    let unused = row(&api, &full("wiki"), is(State::Valid)).await.source;
    api.apply(&[protected("wiki", &[]), protected("other", &[WIKI])]).await;
    api.core().delete_service(deletion("wiki.default")).await.unwrap();

    until("the renewal", async || shown(node.https, WIKI, &pebble.root()).await.filter(|now| *now != first)).await;
    assert!(pebble.logged("is a replacement of") > 0);
    assert!(
        pebble.logged("set INVALID by completed challenge") <= 4,
        "a renewal begins with the challenge that worked"
    );
    let secret = unused.trim_start_matches("Secret ");
    until("the end of an unused certificate", async || api.core().get_secret(by_name(secret)).await.err()).await;
}

#[tokio::test]
async fn a_certificate_is_renewed_early_when_the_ca_suggests_it() {
    let Some(pebble) = Pebble::start(Options::default()).await else { return };
    let directory = tempfile::tempdir().unwrap();
    let (first, api) = node(directory.path(), &[]).await;
    pebble.https.lead_to(&[first.https]);
    api.apply(&[pebble.config(json!({}))]).await;
    let before = until_shown(first.https, DOMAIN, &pebble.root()).await;
    let source = row(&api, DOMAIN, is(State::Valid)).await.source;
    let secret = api.core().get_secret(by_name(source.trim_start_matches("Secret "))).await.unwrap().into_inner();
    let Some(Type::Value(chain)) = secret.spec.unwrap().data.unwrap().r#type else { panic!("it has no chain") };
    let window = json!({ "suggestedWindow": { "start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z" } });
    pebble.manage("/set-renewal-info/", Some(json!({ "Certificate": chain, "ARIResponse": window.to_string() }))).await;

    // A leader asks about the certificates that it finds.
    first.kill().await;
    let second = Process::start(directory.path(), &[], &[]).await.unwrap();
    pebble.https.lead_to(&[second.https]);
    until("the renewal", async || shown(second.https, DOMAIN, &pebble.root()).await.filter(|now| *now != before)).await;
    assert!(!fs::read_to_string(directory.path().join("errors")).unwrap().contains("PRIVATE KEY"));
}
