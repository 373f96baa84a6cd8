//! A node that was killed under an earlier release starts with its data directory and serves. What else is held of old formats is in
//! `consensus/tests/replay.rs` and `node/control/tests/control/replay.rs`.

mod people_and_models;
mod spending_and_agents;
mod support;

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::Path,
};

use octelium_api::{
    Kind,
    control::{GetRotationRequest, rotation::Step},
};
use octelium_node::{
    config::{Config, Settings},
    node::Node,
};
use tempfile::TempDir;

use crate::support::{
    api::Api,
    http::{Connection, get},
    until,
};

const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../consensus/tests/replay");

/// With the modes that a node gives to its files, which a checkout doesn't keep.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    fs::set_permissions(to, Permissions::from_mode(0o700)).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), &target).unwrap();
            fs::set_permissions(&target, Permissions::from_mode(0o600)).unwrap();
        }
    }
}

/// Starts a node on a copy of a release's data. It listens for HTTP, and then for HTTPS.
async fn start(release: &str, domain: &str) -> (Node, TempDir) {
    start_with(release, domain, Settings::default(), |_| {}).await
}

/// The same with `more` settings. `adjust` changes what no setting can.
async fn start_with(release: &str, domain: &str, more: Settings, adjust: fn(&mut Config)) -> (Node, TempDir) {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    copy(&Path::new(RELEASES).join(release).join("data"), &data);
    let settings = Settings {
        domain: Some(domain.to_owned()),
        data_dir: Some(data),
        listen: Some(vec!["http://127.0.0.1:0".to_owned(), "https://127.0.0.1:0".to_owned()]),
        cluster_listen: Some("127.0.0.1:0".to_owned()),
        access_log: Some("off".to_owned()),
        workers: Some(1),
        ..more
    };
    let mut config = settings.check().unwrap();
    adjust(&mut config);
    let node = Node::start(&config).await.unwrap();
    assert!(!node.is_new_cluster);
    (node, directory)
}

/// Checks the status of each request.
async fn serves(release: &str, requests: &[(&str, &str, u16)]) {
    let (node, _directory) = start(release, "octelium.localhost").await;
    let address = node.addresses[0].address;
    for (service, path, expected) in requests {
        let answer =
            Connection::plain(address).await.call(&get(&format!("{service}.octelium.localhost:80"), path)).await;
        assert_eq!(answer.status, *expected, "{service} {path}");
    }
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_data_directory_of_format_1_serves_what_it_held() {
    serves("format-1", &[("api.shop", "/", 401), ("nobody", "/", 404)]).await;
}

#[cfg(all(feature = "lua", feature = "opa"))]
#[tokio::test]
async fn the_rules_and_scripts_that_0_2_0_stored_decide_as_they_did() {
    serves("0.2.0", &[("rules", "/", 200), ("rules", "/cel", 403), ("rules", "/rego", 403), ("rules", "/lua", 418)])
        .await;
}

#[tokio::test]
async fn a_rotation_that_was_cut_off_is_finished() {
    let ((node, directory), stored) =
        (start("rotation", "octelium.localhost").await, Path::new(RELEASES).join("rotation"));
    let api = Api::anonymous(node.addresses[1].address, &node.ca_file, "octelium-api.octelium.localhost");
    let api = api.log_in(&node.control.rescue("a test", false).await.unwrap().token).await;
    until("the rotation's end", async || {
        let rotation = api.control().get_rotation(GetRotationRequest {}).await.unwrap().into_inner();
        (rotation.step() == Step::Done).then_some(())
    })
    .await;
    let lines = |data: &Path| fs::read_to_string(data.join("data/sealing.key")).unwrap().lines().count();
    assert_eq!((lines(&stored), lines(directory.path())), (2, 1));
    let state = node.control.watch().borrow().clone();
    let secret = node.control.open_data(state.by_name(Kind::Secret, "upstream-key").unwrap());
    assert_eq!(secret.unwrap().as_slice(), b"for-the-upstream");
    drop(api);
    node.stop().await.unwrap();
}
