//! Names that point elsewhere, and CAs that fail.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use octelium_api::{
    control::{Certificate, certificate::State},
    meta::DeleteOptions,
};
use serde_json::json;
use tokio::net::TcpListener;

use super::{
    WIKI, is, node,
    pebble::{Options, Pebble, manage_dns},
    protected, row, shown, until_shown,
};
use crate::{
    ports::free,
    support::{
        cluster::DOMAIN,
        http::{Connection, get},
        until,
        upstream::{Authority, Upstream, answer},
    },
};

fn fails_with(text: &str) -> impl Fn(&Certificate) -> bool {
    move |row| row.state() == State::Failing && row.last_error.contains(text)
}

#[tokio::test]
async fn names_that_point_elsewhere_delay_no_other() {
    let Some(pebble) = Pebble::start(Options::default()).await else { return };
    let directory = tempfile::tempdir().unwrap();
    let (node, api) = node(directory.path(), &["--metrics-listen", "127.0.0.1:0"]).await;
    pebble.https.lead_to(&[node.https]);
    // It never answers, so the CA waits for each of these names until its own time limit.
    let _silent = TcpListener::bind(("127.0.0.2", pebble.https.address.port())).await.unwrap();
    let silent: Vec<_> = (0..10).map(|number| format!("a{number}.other.test")).collect();
    let mut names: Vec<_> = silent.iter().map(String::as_str).collect();
    for (name, address) in names.iter().map(|name| (*name, "127.0.0.2")).chain([("closed.other.test", "127.0.0.3")]) {
        manage_dns(pebble.dns_management, "/add-a", &json!({ "host": name, "addresses": [address] }));
    }
    names.extend(["closed.other.test", WIKI]);
    api.apply(&[protected("wiki", &names), pebble.config(json!({}))]).await;

    until_shown(node.https, WIKI, &pebble.root()).await;
    let failed = row(&api, "closed.other.test", fails_with("HTTP-01 failed: ")).await;
    assert!(failed.last_error.contains("127.0.0.3") && failed.retry_at.is_some(), "{failed:?}");
    assert!(shown(node.https, "closed.other.test", &node.ca_file()).await.is_some(), "the cluster's CA stands in");
    let is_failing = async || {
        let text = Connection::plain(node.metrics.unwrap()).await.call(&get("localhost", "/metrics")).await.text();
        !text.contains("\noctelium_acme_orders_failing 0")
    };
    until("the metric", async || is_failing().await.then_some(())).await;
    api.apply(&[protected("wiki", &[WIKI])]).await;
    until("the end of the failures", async || (!is_failing().await).then_some(())).await;
}

#[tokio::test]
async fn a_ca_that_fails_is_asked_again_later_and_present_certificates_stay() {
    const PAUSE: Duration = Duration::from_secs(6);
    let Some(pebble) = Pebble::start(Options::default()).await else { return };
    let Some(picky) = Pebble::start(Options { rejects_nonces: true, ..Options::default() }).await else { return };
    let directory = tempfile::tempdir().unwrap();
    let (first, api) = node(directory.path(), &[]).await;
    pebble.https.lead_to(&[first.https]);
    api.apply(&[pebble.config(json!({}))]).await;
    let certificate = until_shown(first.https, DOMAIN, &pebble.root()).await;

    // Each other CA has to issue the certificate anew.
    api.apply(&[pebble.config(json!({ "directoryURL": format!("https://{}/dir", free()) }))]).await;
    row(&api, DOMAIN, fails_with("can't be reached")).await;
    api.apply(&[picky.config(json!({}))]).await;
    row(&api, DOMAIN, fails_with("badNonce")).await;
    until("another attempt", async || (picky.logged("GET /dir") > 1).then_some(())).await;

    let (authority, orders) = (Authority::new(), Arc::new(Mutex::new(Vec::new())));
    let noted = orders.clone();
    let limited = Upstream::tls(&authority, &["127.0.0.1"], move |seen| {
        let url = |path: &str| format!("https://{}/{path}", seen.header("host").unwrap());
        if seen.target == "/order" {
            noted.lock().unwrap().push(Instant::now());
            let problem = json!({ "type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many\norders" });
            return answer(
                "429 Too Many Requests",
                &[("Retry-After", &PAUSE.as_secs().to_string())],
                problem.to_string(),
            );
        }
        let directory = json!({ "newNonce": url("nonce"), "newAccount": url("account"), "newOrder": url("order") });
        let body = if seen.target == "/dir" { directory.to_string() } else { String::new() };
        answer("200 OK", &[("Replay-Nonce", "nonce"), ("Location", &url("me"))], body)
    })
    .await;
    let settings =
        json!({ "directoryURL": format!("https://{}/dir", limited.address), "tls": { "trustedCAs": [authority.pem] } });
    api.apply(&[pebble.config(settings)]).await;
    row(&api, DOMAIN, fails_with("429 Too Many Requests: too many orders (rateLimited)")).await;
    first.kill().await;
    let (second, api) = node(directory.path(), &[]).await;
    let [one, two] = until("a second order", async || orders.lock().unwrap().first_chunk().copied()).await;
    assert!(two - one >= PAUSE, "the pause survives a restart");
    assert_eq!(shown(second.https, DOMAIN, &pebble.root()).await, Some(certificate));

    let names: Vec<_> = (0..16).map(|number| format!("n{number}.other.test")).collect();
    api.apply(&[protected("many", &names.iter().map(String::as_str).collect::<Vec<_>>())]).await;
    row(&api, "n9.other.test", fails_with("several orders for its rate limits")).await;
    assert!(orders.lock().unwrap().len() < names.len());
    api.core().delete_service(DeleteOptions { name: "many".into(), ..DeleteOptions::default() }).await.unwrap();

    api.apply(&[pebble.config(json!({}))]).await;
    row(&api, DOMAIN, is(State::Valid)).await;
    assert_eq!(pebble.orders(), 1);
}
