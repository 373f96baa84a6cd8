//! Wildcards by DNS-01: with a webhook and Pebble's DNS server, and with dynamic updates of Knot.

use std::{fs, net::SocketAddr, process::Stdio};

use hickory_proto::{
    op::{Message, Query},
    rr::{Name, RecordType},
};
use octelium_api::control::certificate::State;
use serde_json::{Value, json};
use tokio::{net::UdpSocket, process::Command};

use super::{
    WIKI, is, node,
    pebble::{Options, Pebble, listening, manage_dns},
    protected, row, shown, until_shown,
};
use crate::{
    ports::free,
    support::{
        cluster::DOMAIN,
        http::full,
        manifest::{resource, secret},
        soon, tool, until,
        upstream::{Upstream, answer},
    },
};

const KEY: &str = "dGhpcyBrZXkgaXMgb25seSBmb3IgdGVzdHM/Pz8+Pj4=";

/// Case 45, with a CA that needs an external account.
#[tokio::test]
async fn a_webhook_presents_both_values_where_the_cname_leads() {
    let url_safe = KEY.replace('+', "-").replace('/', "_").replace('=', "");
    let config = json!({ "externalAccountBindingRequired": true, "externalAccountMACKeys": { "customer": url_safe } });
    let Some(pebble) = Pebble::start(Options { config: Some(config), ..Options::default() }).await else { return };
    let (management, target) = (pebble.dns_management, "proofs.other.test.");
    manage_dns(management, "/set-cname", &json!({ "host": format!("_acme-challenge.{DOMAIN}."), "target": target }));
    let webhook = Upstream::start(move |seen| {
        let record: Value = serde_json::from_slice(&seen.body).unwrap();
        if seen.target == "/dns/present" {
            manage_dns(management, "/set-txt", &json!({ "host": record["fqdn"], "value": record["value"] }));
        }
        answer("200 OK", &[], "")
    })
    .await;
    let directory = tempfile::tempdir().unwrap();
    let (node, api) = node(directory.path(), &[]).await;
    pebble.https.lead_to(&[node.https]);
    let solver = json!({ "url": format!("{}/dns/", webhook.url()), "auth": { "bearer": { "fromSecret": "hook" } } });
    let mut acme = json!({
        "dns01": { "webhook": solver, "resolvers": [pebble.dns] },
        "externalAccount": { "keyID": "customer", "key": { "fromSecret": "eab" } },
    });
    let (namespace, config) = (resource("Namespace", "prod", json!({})), pebble.config(acme.clone()));
    api.apply(&[secret("hook", "token\n"), secret("eab", &url_safe), namespace, protected("wiki", &[WIKI]), config])
        .await;

    for name in [DOMAIN, &full("wiki"), &full("wiki.default"), &full("any.prod"), WIKI] {
        until_shown(node.https, name, &pebble.root()).await;
    }
    assert_eq!(pebble.orders(), 4, "the domain, two Namespaces and one host name");
    let calls = |path: &str| {
        let seen = webhook.seen().into_iter().filter(|seen| seen.target == path && seen.text().contains(target));
        seen.map(|seen| seen.body).collect::<std::collections::BTreeSet<_>>()
    };
    assert_eq!((calls("/dns/present").len(), calls("/dns/present")), (2, calls("/dns/cleanup")));
    assert!(webhook.seen().iter().all(|seen| seen.header("authorization") == Some("Bearer token")));

    let api_host = full("octelium-api");
    assert!(shown(node.https, &api_host, &node.ca_file()).await.is_some(), "the wildcard locks no administrator out");
    acme["includeAPI"] = json!(true);
    api.apply(&[pebble.config(acme)]).await;
    until_shown(node.https, &api_host, &pebble.root()).await;
}

async fn texts(server: SocketAddr, name: &str) -> Vec<String> {
    let mut query = Message::query();
    query.add_query(Query::query(Name::from_ascii(name).unwrap(), RecordType::TXT));
    let (socket, mut response) = (UdpSocket::bind("127.0.0.1:0").await.unwrap(), [0; 512]);
    socket.send_to(&query.to_vec().unwrap(), server).await.unwrap();
    let length = soon("a DNS response", socket.recv(&mut response)).await.unwrap();
    Message::from_vec(&response[..length]).unwrap().answers.iter().map(|record| record.data.to_string()).collect()
}

#[tokio::test]
async fn signed_updates_add_values_beside_those_of_others() {
    let (Some(knotd), Some(libraries)) = (tool("acme/knot/usr/sbin/knotd"), tool("acme/libraries")) else { return };
    let (directory, server) = (tempfile::tempdir().unwrap(), free());
    let (folder, port) = (directory.path().display(), server.port());
    // The wildcard CNAME also answers at `_acme-challenge.default`, and mustn't be followed.
    let zone = "@ 60 SOA ns admin 1 60 60 60 1\n@ 60 NS ns\nns 60 A 127.0.0.1\n_acme-challenge 60 TXT kept\n* 60 CNAME balancer.other.test.\n";
    let config = format!(
        "server:\n  listen: 127.0.0.1@{port}\n  rundir: {folder}\n  udp-workers: 1\n  tcp-workers: 1\n  background-workers: 1\n\
         database:\n  storage: {folder}\n\
         key:\n  - id: acme\n    algorithm: hmac-sha512\n    secret: {KEY}\n\
         acl:\n  - id: update\n    key: acme\n    action: update\n\
         zone:\n  - domain: {DOMAIN}\n    file: {folder}/zone\n    acl: update\n"
    );
    fs::write(directory.path().join("zone"), zone).unwrap();
    fs::write(directory.path().join("knot.conf"), config).unwrap();
    let mut knot = Command::new(knotd);
    knot.arg("-c").arg(directory.path().join("knot.conf")).env_clear().env("LD_LIBRARY_PATH", libraries);
    let _knot = knot.stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    listening(server).await;
    let challenge = format!("_acme-challenge.{DOMAIN}.");
    until("the zone", async || (texts(server, &challenge).await == ["kept"]).then_some(())).await;

    let Some(pebble) = Pebble::start(Options { dns: Some(server), ..Options::default() }).await else { return };
    let (node, api) = node(directory.path(), &["--resolve", &format!("ns.{DOMAIN}={server}")]).await;
    let solver = json!({ "server": format!("ns.{DOMAIN}:53"), "keyName": "acme", "algorithm": "HMAC_SHA512", "key": { "fromSecret": "tsig" } });
    let config = pebble.config(json!({ "dns01": { "rfc2136": solver, "resolvers": [server] } }));
    api.apply(&[secret("tsig", "d3Jvbmcga2V5"), config]).await;
    let failed = row(&api, DOMAIN, is(State::Failing)).await;
    assert!(failed.last_error.contains("check the key"), "{failed:?}");

    api.apply(&[secret("tsig", KEY)]).await;
    for name in [DOMAIN, &full("any"), &full("any.default")] {
        until_shown(node.https, name, &pebble.root()).await;
    }
    assert_eq!(texts(server, &challenge).await, ["kept"]);
    assert_eq!(pebble.orders(), 2, "the orders outlast the wrong key");
    let log = fs::read_to_string(directory.path().join("errors")).unwrap();
    assert!(!log.contains("d3Jvbmcga2V5") && !log.contains(KEY), "{log}");
}
