//! The life of the key of owned IDs.

use futures_util::future::join_all;
use octelium_api::core::credential_token;
use serde_json::json;

use crate::{
    fixtures::llm::{
        Ctl,
        owned::{after, answered, ask, assert_not_found, knows_secret, start},
    },
    support::{api::Api, cluster::DOMAIN, llm::Gateway, responses::Accounts, until},
};

/// Logs root and ann in again, once the node has the CA and the keys that these files belong to.
async fn log_in(gateway: &mut Gateway, ca: &std::path::Path, root: &str) {
    let anonymous = || Api::anonymous(gateway.nodes[0].process().https, ca, &format!("octelium-api.{DOMAIN}"));
    until("the new CA", async || anonymous().try_log_in(root.trim(), &[]).await.ok()).await;
    gateway.api = anonymous().log_in(root).await;
    let credential_token::Type::AuthenticationToken(token) = gateway.api.generate("ann").await else {
        panic!("another type")
    };
    gateway.ann = gateway.api.try_log_in(&token.authentication_token, &[]).await.unwrap().access_token;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_ids_of_a_cluster_hold_on_every_node() {
    let (gateway, accounts) = (Gateway::three().await, Accounts::start().await);
    gateway.apply(&[accounts.service(&gateway, "ai", json!({}))]).await;
    let asks = [0, 1, 2].map(|node| ask("both").saying("secret").on(node));
    for first in join_all(asks.iter().map(|ask| answered(&gateway, ask))).await {
        for node in 0..3 {
            assert!(knows_secret(&gateway, &after(&first, "both").on(node)).await);
        }
    }
}

#[tokio::test]
async fn ids_outlast_a_rotation_and_a_restore_but_not_a_theft() {
    let (mut gateway, _accounts) = start(json!({})).await;
    let second = after(&answered(&gateway, &ask("both").saying("secret")).await, "both");
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    ctl.run("cluster rotate").await;
    assert!(knows_secret(&gateway, &second).await);
    let [backup, passphrase, saved] = ["backup", "passphrase", "saved"].map(|name| gateway.nodes[0].path(name));
    std::fs::write(&passphrase, "a passphrase that is long enough").unwrap();
    std::fs::set_permissions(&passphrase, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    let files = format!("{} --passphrase-file {}", backup.display(), passphrase.display());
    ctl.run(&format!("backup {files}")).await;

    // This cluster has a key of its own.
    let (mut other, _accounts) = start(json!({})).await;
    answered(&other, &ask("one")).await;
    let restoring = Ctl::new(&other).await.unwrap();
    restoring.run("delete user ann").await;
    restoring.run(&format!("restore {files} --yes")).await;
    let root = other.nodes[0].read("data/root.token");
    log_in(&mut other, &gateway.nodes[0].process().ca_file(), &root).await;
    assert!(knows_secret(&other, &second).await);

    ctl.run(&format!("cluster rotate --compromised --yes --save-to {}", saved.display())).await;
    let saved = std::fs::read_dir(saved).unwrap().next().unwrap().unwrap().path();
    log_in(&mut gateway, &saved.join("ca.pem"), &std::fs::read_to_string(saved.join("root.token")).unwrap()).await;
    assert_not_found(&gateway, &second).await;
    answered(&gateway, &after(&answered(&gateway, &ask("both")).await, "both")).await;
}
