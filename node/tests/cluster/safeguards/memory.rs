//! The control plane refuses what doesn't fit into `memoryBytesMax`.

use octelium_api::{
    control::{ApplyRequest, CompareAccessRequest},
    core::event::Type,
    meta::DeleteOptions,
};
use prost::encoding::bytes;
use serde_json::json;

use crate::{
    fixtures::{
        events,
        memory::{apply, assert_exhausted, large_configs},
        teams::team,
    },
    support::{
        llm::person,
        manifest::{read, resource, workload},
        process::Process,
    },
};

/// `value` as the field with this number.
fn field(number: u32, value: Vec<u8>) -> Vec<u8> {
    let mut message = Vec::new();
    bytes::encode(number, &value, &mut message);
    message
}

#[tokio::test]
async fn what_does_not_fit_is_refused_and_access_can_still_be_ended() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let directory = tempfile::tempdir().unwrap();
    let start = async |limit| Process::start(directory.path(), &["--memory-bytes-max", limit], &[]).await.unwrap();
    let node = start("192MiB").await;
    let api = node.api().await;

    // These are short, and would take hundreds of megabytes once decoded.
    let changes = vec![read(&workload("many").to_string()).unwrap().remove(0); 50_000];
    let dry_run = ApplyRequest { changes: changes.clone(), dry_run: true, ..Default::default() };
    assert_exhausted(api.control().apply(dry_run).await, "checking this change needs about");
    let comparison = CompareAccessRequest { changes, take_over: false };
    assert_exhausted(api.control().compare_access(comparison).await, "this check needs about");
    let empty_changes = field(3, Vec::new()).repeat(1_000_000);
    assert_exhausted(api.raw("/octelium.control.v1.ControlService/Apply", empty_changes).await, "reading this request");

    let ann = person(&api, "ann", &["payments-leads"]).await;
    let owner = api.with(&ann);
    api.apply(&[team("payments", json!({}))]).await;
    // This change needs 61 MiB, which is more than a third of the memory even if all of it is free.
    assert_exhausted(apply(&owner, large_configs(0..4, ".payments", b'a')).await, "your share");

    // The allocator keeps a varying part of what the refused calls have used, and that counts as taken.
    node.kill().await;
    let node = start("192MiB").await;
    let api = node.api().await;
    let owner = api.with(&ann);
    apply(&api, large_configs(0..4, ".payments", b'a')).await.unwrap();
    apply(&owner, large_configs(4..5, ".payments", b'a')).await.unwrap();

    // Each is 1 % of the memory.
    for number in 5..41 {
        apply(&api, large_configs(number..number + 1, "", b'a')).await.unwrap();
    }
    api.caller("bob").await;

    // Now the state alone exceeds the limit.
    node.kill().await;
    let node = start("64MiB").await;
    let api = node.api().await;
    events::expect(&api, Type::CapacityLow, &["Resources need"]).await;
    assert_exhausted(api.try_apply(&workload("carol").to_string()).await, "more than 70 %");
    api.apply(&[resource("User", "bob", json!({ "type": "WORKLOAD", "isDisabled": true }))]).await;
    api.versions().await;
    let named = |name: &str| DeleteOptions { name: name.to_owned(), ..Default::default() };
    api.core().delete_user(named("bob")).await.unwrap();
    api.core().delete_config(named("large-7")).await.unwrap();
}
