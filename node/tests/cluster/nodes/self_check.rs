//! Real nodes prove their work, repair their files, and find each other again. `chaos-tests` has the faults of the network.

use std::{
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use octelium_api::{
    control::{CheckDependenciesRequest, DependencyFault, SelfCheck, self_check},
    core::event::Type,
};

use super::three_at;
use crate::{
    fixtures::{
        events::expect,
        nodes::{ALONE, Member, everywhere, has, nodes, voters},
    },
    ports::free,
    support::{
        api::Api,
        http::{Connection, get},
        manifest::workload,
        process::{Exit, run},
        until,
    },
};

fn first_segment(member: &Member) -> PathBuf {
    fs::read_dir(member.data().join("raft/log")).unwrap().map(|entry| entry.unwrap().path()).min().unwrap()
}

/// The offset lies in the first entry, which a restarted node doesn't have in memory.
fn flip_bit(path: &Path) {
    let byte = fs::read(path).unwrap()[70];
    fs::File::options().write(true).open(path).unwrap().write_all_at(&[byte ^ 1], 70).unwrap();
}

/// The result of `octeliumctl check` for the only node.
async fn checked(api: &Api) -> Option<DependencyFault> {
    let response = api.control().check_dependencies(CheckDependenciesRequest::default()).await.unwrap();
    response.into_inner().checks.into_iter().find(|check| check.kind == "node").unwrap().fault
}

async fn all_passed(api: &Api) -> Vec<SelfCheck> {
    until("every self-check", async || {
        let checks = nodes(api).await.nodes.into_iter().map(|node| node.self_check);
        checks.map(|check| check.filter(|check| check.result() == self_check::Result::Passed)).collect()
    })
    .await
}

async fn restart(member: &Member) -> Exit {
    run(&["restart", "--data-dir", member.data().to_str().unwrap()]).await
}

#[tokio::test]
async fn a_single_node_repairs_its_files_and_says_so() {
    let mut member = Member::start(&[]).await;
    member.api(&member).await.apply(&[workload("alice")]).await;
    member.process.take().unwrap().kill().await;
    member.restart(&["--metrics-listen", "127.0.0.1:0"]).await;
    let api = member.api(&member).await;
    assert_eq!(checked(&api).await, None);

    let segment = first_segment(&member);
    flip_bit(&segment);
    let fault = checked(&api).await.unwrap();
    assert!(fault.is_warning && fault.problem.contains(segment.to_str().unwrap()), "{fault:?}");
    expect(&api, Type::NodeUnhealthy, &["has found a damaged file"]).await;

    flip_bit(&member.data().join("raft/snapshot"));
    assert!(checked(&api).await.unwrap().problem.contains("snapshot` is damaged"));
    let metrics = Connection::plain(member.process().metrics.unwrap()).await.call(&get("metrics", "/metrics")).await;
    for line in ["octelium_damaged_files_total 2\n", "octelium_self_check_passed 1.0\n"] {
        assert!(metrics.text().contains(line), "{line}");
    }

    // The node keeps writing to the directory, which would make its removal fail.
    fs::rename(member.data().join("raft"), member.data().join("gone")).unwrap();
    fs::remove_dir_all(member.data().join("gone")).unwrap();
    assert!(checked(&api).await.unwrap().is_warning);
    api.apply(&[workload("bob")]).await;
    member.process.take().unwrap().kill().await;
    member.restart(&[]).await;
    let api = member.api(&member).await;
    assert!(has(&api, "alice").await && has(&api, "bob").await);
}

#[tokio::test]
async fn a_restart_never_ends_the_last_good_copy() {
    let mut member = Member::start(&[]).await;
    member.api(&member).await.apply(&[workload("alice")]).await;

    let stray = member.data().join("raft/log/notes.txt");
    fs::write(&stray, "").unwrap();
    let exit = restart(&member).await;
    assert!(exit.code == Some(1) && exit.errors.contains("might not start again"), "{exit:?}");
    expect(&member.api(&member).await, Type::NodeUnhealthy, &["fails its self-check"]).await;
    fs::remove_file(stray).unwrap();

    flip_bit(&first_segment(&member));
    let exit = restart(&member).await;
    assert_eq!(exit.code, Some(0), "{exit:?}");

    flip_bit(&first_segment(&member));
    assert_eq!(member.process.take().unwrap().signal("TERM").await.code, Some(0));
    member.restart(&[]).await;
    assert!(has(&member.api(&member).await, "alice").await);
}

#[tokio::test]
async fn a_member_with_a_damaged_log_fetches_it_from_the_leader() {
    let places = [free(), free(), free()].map(|place| place.to_string());
    let mut members = three_at(&places).await;
    let api = members[1].api(&members[0]).await;
    everywhere(&api, &api.apply(&[workload("alice")]).await).await;
    all_passed(&api).await;

    // The founder's log begins with itself as the only voter.
    until("its note of the others", async || members[0].data().join("raft/replicated").exists().then_some(())).await;
    members[0].process.take().unwrap().kill().await;
    flip_bit(&first_segment(&members[0]));
    members[0].restart(&[ALONE[0], &places[0]]).await;

    assert!(has(&members[0].api(&members[0]).await, "alice").await);
    assert!(!members[0].data().join("raft/damaged").exists());
    let damage: Vec<_> = all_passed(&api).await.into_iter().flat_map(|check| check.damage).collect();
    assert!(damage.len() == 1 && damage[0].contains("has fetched its log"), "{damage:?}");
}

#[tokio::test]
async fn nodes_that_have_all_moved_find_each_other() {
    let mut members = three_at(&[free(), free(), free()].map(|place| place.to_string())).await;
    let api = members[0].api(&members[0]).await;
    everywhere(&api, &api.apply(&[workload("alice")]).await).await;
    for member in &mut members {
        member.process.take().unwrap().kill().await;
    }

    let places = [free(), free(), free()].map(|place| place.to_string());
    for (member, place) in members.iter_mut().zip(&places) {
        member.restart(&[ALONE[0], place, "--gossip-seeds", &places[0]]).await;
    }
    for member in &members {
        let data = member.data();
        let status = async || run(&["status", "--data-dir", data.to_str().unwrap()]).await.out;
        until("a leader's word", async || status().await.contains("ready     yes").then_some(())).await;
    }

    let api = members[2].api(&members[0]).await;
    assert!(voters(&api, 3).await.nodes.iter().all(|node| places.contains(&node.address)));
    assert!(has(&api, "alice").await);
    all_passed(&api).await;
}
