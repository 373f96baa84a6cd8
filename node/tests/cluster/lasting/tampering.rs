//! `check records`. The tests of `node/records` have each kind of change.

use std::{fs, path::Path, time::Duration};

use octelium_api::{
    control::{
        CheckRecordsRequest, FinishUpgradeRequest, ListEventsRequest, RecordsCheck, RemoveNodeRequest,
        records_check::State,
    },
    core::event::Type,
};
use octelium_consensus::state::keyspace::RECORD_CHAINS;
use octelium_node::{
    config::{Config, Settings},
    node::Node,
};
use serde_json::{Value, json};
use tempfile::TempDir;
use tonic::Code;

use crate::{
    fixtures::{
        llm::Ctl,
        nodes::{Member, questions::Asker, voters},
        replay,
    },
    support::{
        api::Api,
        http::{Connection, get},
        llm::{Gateway, ask::chat},
        process::run,
        until,
    },
};

async fn check(api: &Api) -> Vec<RecordsCheck> {
    let mut request = CheckRecordsRequest::default();
    loop {
        let response = api.control().check_records(request).await.unwrap().into_inner();
        if response.next.is_empty() {
            return response.nodes;
        }
        request = CheckRecordsRequest { cursor: response.next };
    }
}

/// A busy machine can leave a node unchecked for a moment.
async fn check_until(api: &Api, expected: &[State]) -> Vec<RecordsCheck> {
    until(&format!("{expected:?}"), async || {
        let mut nodes = check(api).await;
        println!("{nodes:?}");
        nodes.sort_by_key(|node| node.state);
        nodes.iter().map(RecordsCheck::state).eq(expected.iter().copied()).then_some(nodes)
    })
    .await
}

/// Edits the lines of the file that has this text, and returns its name.
fn forge(data_dir: &Path, text: &str, change: impl FnOnce(&str) -> String) -> String {
    let files = fs::read_dir(data_dir.join("records")).unwrap().map(|entry| entry.unwrap().path());
    let mut decoded = files.filter_map(|path| {
        let lines = String::from_utf8(zstd::decode_all(&fs::read(&path).unwrap()[..]).ok()?).unwrap();
        Some((path, lines))
    });
    let (path, lines) = decoded.find(|(_, lines)| lines.contains(text)).unwrap();
    fs::write(&path, zstd::bulk::compress(change(&lines).as_bytes(), 1).unwrap()).unwrap();
    path.file_name().unwrap().to_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_removed_record_and_a_false_name_are_found_at_the_start_and_named() {
    let mut gateway = Gateway::start().await;
    gateway.apply(&[gateway.service("ai", json!({}))]).await;
    gateway.record(&gateway.ask(&chat("claude-ok")).await).await;
    let removed = gateway.record(&gateway.ask(&chat("claude-ok")).await).await;
    let id = removed["metadata"]["id"].as_str().unwrap();
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    // A search writes what is queued, and a check links it. A stop waits for neither on a busy machine.
    until("the record", async || ctl.run("logs --user ann -o json").await.contains(id).then_some(())).await;
    let passed = ctl.run("check records").await;
    assert!(passed.lines().nth(1).unwrap().contains(" ok "), "{passed}");

    gateway.nodes[0].process.take().unwrap().signal("TERM").await;
    let file = forge(&gateway.nodes[0].path("data"), id, |lines| {
        let others: String = lines.split_inclusive('\n').filter(|line| !line.contains(id)).collect();
        others.replace("\"ann\"", "\"bob\"")
    });
    gateway.nodes[0].restart().await;

    let api = gateway.api_at(0).await;
    until("the event", async || {
        let events = api.control().list_events(ListEventsRequest::default()).await.ok()?.into_inner().events;
        events.into_iter().find(|event| event.r#type() == Type::DataLost && event.key.ends_with("/records/tampering"))
    })
    .await;
    let ctl = Ctl::new(&gateway).await.unwrap();
    let logs = ctl.output("logs --since 1h", "").await;
    assert!(String::from_utf8_lossy(&logs.stderr).contains("may have false or missing records"), "{logs:?}");

    let failed = ctl.output("check records", "").await;
    let text = String::from_utf8_lossy(&failed.stdout);
    assert!(failed.status.code() == Some(1) && text.contains(&format!("changed: {file}, from 20")), "{failed:?}");
    let document: Value = serde_json::from_slice(&ctl.output("check records -o json", "").await.stdout).unwrap();
    let node = &document["nodes"][0];
    assert_eq!(
        [&node["result"], &node["findings"][0]["type"], &node["findings"][0]["file"]],
        ["failed", "changed", &file]
    );

    let refusal = api.control().check_records(CheckRecordsRequest { cursor: "?".to_owned() }).await.unwrap_err();
    assert_eq!(refusal.code(), Code::InvalidArgument);
}

#[tokio::test]
async fn a_silent_node_is_named_and_a_removed_one_leaves_its_files_and_no_anchor() {
    let asker = Asker::start().await;
    let api = &asker.cluster.api;
    let anchors = || asker.cluster.node.control.watch().borrow().key_names(RECORD_CHAINS).count();
    let mut member = Member::start(&["--join", &asker.invitation]).await;
    Connection::plain(member.process().http).await.call(&get("nobody", "/")).await;
    until("its file", async || fs::read_dir(member.data().join("records")).ok()?.next()).await.unwrap();
    check_until(api, &[State::Passed; 2]).await;
    assert_eq!(anchors(), 2);

    member.process.take().unwrap().kill().await;
    let nodes = check(api).await;
    let silent = nodes.iter().find(|node| node.node == member.id()).unwrap();
    assert!(silent.state() == State::Unchecked && silent.problem.contains("doesn't answer"), "{silent:?}");

    member.restart(&[]).await;
    let before = check_until(api, &[State::Passed; 2]).await;
    api.control().remove_node(RemoveNodeRequest { id: member.id(), force: false }).await.unwrap();
    let after = check_until(api, &[State::Passed]).await;
    let files = |nodes: &[RecordsCheck]| nodes.iter().filter_map(|node| node.intact).map(|it| it.count).sum::<u64>();
    assert!(files(&after) >= files(&before) && after[0].late.is_some(), "the kill stays known: {after:?}");
    assert_eq!(anchors(), 1);
}

#[tokio::test]
async fn a_chain_outlasts_a_new_sealing_key_and_recover() {
    let mut gateway = Gateway::with(&["--cluster-listen", "127.0.0.1:0"], &[]).await;
    voters(&gateway.api, 1).await;
    until("a chained file", async || check(&gateway.api).await[0].intact).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    ctl.run("rotate cluster sealing").await;

    gateway.nodes[0].process.take().unwrap().signal("TERM").await;
    let data_dir = gateway.nodes[0].path("data");
    let recovered = run(&["recover", "--data-dir", data_dir.to_str().unwrap(), "--others-are-gone"]).await;
    assert_eq!(recovered.code, Some(0), "{recovered:?}");
    let file = forge(&data_dir, "Authenticate", str::to_lowercase);
    gateway.nodes[0].restart().await;

    let nodes = check_until(&gateway.api_at(0).await, &[State::Failed]).await;
    assert_eq!(Vec::from_iter(nodes[0].findings.iter().map(|finding| &finding.file)), [&file]);
}

/// Starts a stored node that keeps its records for good.
async fn replayed(release: &str, domain: &str) -> (Node, TempDir, Api) {
    let resolve = Some(vec!["upstream.test=127.0.0.1:9".to_owned()]);
    let settings = Settings { resolve, records_keep: Some("1d".to_owned()), ..Settings::default() };
    let for_good = |config: &mut Config| config.records.as_mut().unwrap().keep = Duration::from_hours(100 * 365 * 24);
    let (node, directory) = replay::start_with(release, domain, settings, for_good).await;
    let api = Api::anonymous(node.addresses[1].address, &node.ca_file, &format!("octelium-api.{domain}"));
    let api = api.log_in(&node.control.rescue("a test", false).await.unwrap().token).await;
    (node, directory, api)
}

#[tokio::test]
async fn the_records_of_0_6_0_are_chained_only_once_the_upgrade_is_finished() {
    let (node, directory, api) = replayed("0.6.0", "octelium.test").await;
    let waiting = check(&api).await.remove(0);
    assert!(waiting.state() == State::NotChained && waiting.problem.contains("finish upgrade"), "{waiting:?}");
    assert_eq!(node.control.watch().borrow().way_back().unwrap().version, "0.6.0");
    assert!(!directory.path().join("data/record-chain").exists());

    api.control().finish_upgrade(FinishUpgradeRequest {}).await.unwrap();
    assert!(check_until(&api, &[State::Passed]).await[0].late.is_some());
    drop(api);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_stored_chain_still_proves_its_files_and_names_its_findings() {
    let (node, _directory, api) = replayed("chain", "octelium.localhost").await;
    let checked = check_until(&api, &[State::Failed]).await.remove(0);
    assert!(checked.intact.unwrap().count >= 2 && checked.late.is_none(), "{checked:?}");
    assert!(checked.finding_count == 1 && checked.findings[0].file.contains("-anonymous-"), "{checked:?}");
    drop(api);
    node.stop().await.unwrap();
}
