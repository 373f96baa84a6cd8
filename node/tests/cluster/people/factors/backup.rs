//! What a restore does to people's factors.

use octelium_api::core::ListAuthenticatorOptions;

use super::{App, asked, assert_arrived, enforce, type_code};
use crate::{
    fixtures::people::support::Office,
    support::{api::deletion, cluster::Cluster, shell::shell},
};

#[tokio::test]
async fn factors_move_to_a_new_cluster_and_deleted_ones_stay_deleted() {
    let (old, cluster) = (Office::start().await, Cluster::start().await);
    enforce(&old.cluster.api).await;
    let (app, codes) = App::add(&old.logged_in("alice").await).await;
    let (Some(at_old), Some(at_new)) = (shell(&old.cluster).await, shell(&cluster).await) else { return };
    let (file, passphrase) = (at_old.path("saved"), [("OCTELIUM_BACKUP_PASSPHRASE", "correct horse battery")]);
    at_old.run_with(&["backup", &file], &passphrase, "").await.ok();
    at_new.run_with(&["restore", &file, "--yes"], &passphrase, "").await.ok();

    let mut core = old.cluster.api.core();
    for factor in core.list_authenticator(ListAuthenticatorOptions::default()).await.unwrap().into_inner().items {
        core.delete_authenticator(deletion(&factor.metadata.unwrap().name)).await.unwrap();
    }
    at_old.run_with(&["restore", &file, "--yes"], &passphrase, "").await.ok();
    assert_eq!(core.list_authenticator(ListAuthenticatorOptions::default()).await.unwrap().into_inner().items, []);

    drop((at_old, at_new));
    let new = Office { cluster, ..old };
    for code in [&app.code(1), &codes[0]] {
        let (browser, page) = asked(&new, "alice").await;
        assert_arrived(&type_code(&browser, &page, code).await);
    }
}
