//! The part of `system/mcp/bridge/people.rs` that needs a program that only `.ci/run full` installs.

use std::process::Stdio;

use serde_json::json;
use tokio::process::Command;

use crate::{
    LAST_RELEASE, RELEASE_0_3, RELEASE_0_4, RELEASE_0_5,
    fixtures::mcp::bridge::{people::note, start},
    support::{
        mcp::{Client, LEGACY, MODERN, config, service},
        process::Process,
        tool,
    },
};

#[tokio::test]
async fn people_stay_apart_behind_a_node_of_the_last_release() {
    assert_people_stay_apart(LAST_RELEASE).await;
}

#[tokio::test]
async fn people_stay_apart_behind_a_node_of_release_0_5() {
    assert_people_stay_apart(RELEASE_0_5).await;
}

#[tokio::test]
async fn people_stay_apart_behind_a_node_of_release_0_4() {
    assert_people_stay_apart(RELEASE_0_4).await;
}

#[tokio::test]
async fn people_stay_apart_behind_a_node_of_release_0_3() {
    assert_people_stay_apart(RELEASE_0_3).await;
}

async fn assert_people_stay_apart(release: &str) {
    let Some(release) = tool(release) else { return };
    let Some(bridge) = start(&[]).await else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let (directory, mut command) = (tempfile::tempdir().unwrap(), Command::new(release));
    command.env_clear().env("NO_COLOR", "1").stdin(Stdio::null()).kill_on_drop(true);
    let node = Process::start_by(command, directory.path(), &[], &[]).await.unwrap();
    let api = node.api().await;
    api.apply(&[service(&[config("own", &bridge.url())], json!({}))]).await;
    for name in ["ann", "bob"] {
        let token = api.caller(name).await;
        for version in [MODERN, LEGACY] {
            let client = Client::connect(node.http, version, Some(&token)).await;
            assert_eq!([note(&client, name).await, note(&client, "").await], [name; 2]);
        }
    }
}
