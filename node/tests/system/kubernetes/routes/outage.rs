//! Routes at a node that has neither a quorum nor the API server.

use std::{fs, path::Path};

use serde_json::json;

use super::{
    FLAGS, HOST,
    site::{Site, request},
};
use crate::{
    fixtures::{
        containers::eventually,
        nodes::{ALONE, Member, voters},
    },
    kubernetes::server::Release,
    support::{http::Connection, process::run},
};

/// Leaves the node as a cluster of its own. `authority` has signed the Gateway's certificate.
pub async fn survive(site: Site, shop: &Release, service: &str, authority: &Path) -> Site {
    let (plain, secure) =
        (shop.leads_to(service, 80, &["gateway-1"]).await, shop.leads_to(service, 443, &["gateway-1"]).await);
    let (flags, home) = ([&FLAGS[..], &ALONE[..2]].concat(), request(HOST, "/home"));
    let site = site.restart(&flags, async || {}).await;
    let data = site.node.data_dir.display().to_string();
    lose_quorum(&site, &data).await;

    site.run_pod(2, true).await;
    site.run_pod(1, false).await;
    assert_eq!(shop.leads_to(service, 80, &["gateway-2"]).await, plain);

    // This Service goes while the node is down, so only the first list can tell.
    let (pay, cart) = (shop.server.namespace("pay"), request("pay.example.org", "/cart"));
    let file = site.node.data_dir.join("endpoints.json");
    let is_stored = || fs::read_to_string(&file).is_ok_and(|text| text.contains("192.0.2.12:"));
    eventually("the last change is stored", async || is_stored().then_some(())).await;
    let meanwhile = async || {
        pay.delete("service", "app").await;
        shop.server.stop().await;
    };
    let site = site.restart_without_quorum(&flags, meanwhile).await;
    assert_eq!((plain.call(&home).await.status, plain.call(&cart).await.status), (200, 200));
    assert_eq!(Connection::tls_as(secure.0, HOST, authority).await.call(&home).await.status, 200);

    shop.server.start().await;
    plain.answers(&cart, 503).await;
    assert_eq!(plain.call(&home).await.status, 200);
    // A pod that is created anew has another address.
    let moved = json!({ "podIP": "192.0.2.99", "podIPs": [{ "ip": "192.0.2.99" }] });
    site.release.patch("pod", "gateway-2", json!({ "status": moved })).await;
    let slice = format!("{service}-octelium-ipv4");
    shop.wait("endpointslice", &slice, |slice| slice["endpoints"][2]["addresses"] == json!(["192.0.2.99"])).await;

    let recover = async || {
        let exit = run(&["recover", "--data-dir", &data, "--others-are-gone"]).await;
        assert_eq!(exit.code, Some(0), "{exit:?}");
        fs::write(&file, "torn").unwrap();
    };
    let site = site.restart(&flags, recover).await;
    plain.answers(&home, 200).await;
    site
}

async fn lose_quorum(site: &Site, data: &str) {
    let mut others = Vec::new();
    for _ in 0..2 {
        let invitation = run(&["token", "create", "--data-dir", data]).await.out;
        others.push(Member::start(&["--join", invitation.trim()]).await);
    }
    voters(&site.api, 3).await;
    for other in &mut others {
        other.process.take().unwrap().kill().await;
    }
    eventually("the loss is noticed", async || site.log().contains("no majority").then_some(())).await;
}
