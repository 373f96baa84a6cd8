//! A node that starts without a quorum.

use std::{fs, time::Duration};

use octelium_api::control::RemoveNodeRequest;
use serde_json::json;

use crate::{
    fixtures::nodes::{Member, everywhere, outage, three_with, voters},
    ports::free,
    support::{
        api::deletion,
        http::{Connection, get},
        manifest::service,
        tool, until,
        upstream::Upstream,
    },
};

/// The status of a request with this token, and its code. The anonymous Service must serve in any case.
async fn ask(member: &Member, token: &str) -> String {
    let mut connection = Connection::plain(member.process().http).await;
    assert_eq!(connection.call(&get("open", "/")).await.status, 200);
    let answer = connection.call(&get("api", "/").token(token)).await;
    format!("{} {}", answer.status, answer.code()).trim().to_owned()
}

async fn becomes(member: &Member, token: &str, expected: &str) {
    until(expected, async || (ask(member, token).await == expected).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_serves_every_feature_through_its_restarts() {
    outage::survive(Duration::from_secs(18), cfg!(feature = "lua")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_restart_clock_copy_or_removal_extends_view_age_max() {
    const TOO_OLD: &str = "503 VIEW_TOO_OLD";
    let Some(_) = tool("faketime/libfaketimeMT.so.1") else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let places = [free(), free(), free()].map(|place| place.to_string());
    let at = |node: usize, age: &'static str| ["--cluster-listen", places[node].as_str(), "--view-age-max", age];
    let mut members = three_with([&at(0, "1h"), &at(1, "1h"), &at(2, "1h")]).await;
    let (api, upstream) = (members[0].api(&members[0]).await, Upstream::ok().await);
    voters(&api, 3).await;
    let (revoked, kept) = (api.caller("ann").await, api.caller("bob").await);
    let open = service("open", &upstream.url(), json!({ "isAnonymous": true, "authorization": null }));
    everywhere(&api, &api.apply(&[open, service("api", &upstream.url(), json!({}))]).await).await;

    // The third node misses a revocation, and then finds no quorum.
    members[2].process.take().unwrap().signal("TERM").await;
    let mut copy = Member { directory: tempfile::tempdir().unwrap(), process: None };
    let copied = std::process::Command::new("cp").arg("-a").arg(members[2].data()).arg(copy.directory.path()).status();
    assert!(copied.unwrap().success());
    api.core().delete_user(deletion("ann")).await.unwrap();
    for member in &mut members[..2] {
        member.process.take().unwrap().kill().await;
    }
    members[2].restart(&at(2, "3s")).await;
    becomes(&members[2], &revoked, TOO_OLD).await;
    members[2].restart_with_clock_and("-30", &at(2, "3s")).await;
    assert_eq!(ask(&members[2], &revoked).await, TOO_OLD);
    members[2].process.take().unwrap().kill().await;
    for (age, expected) in [("3s", TOO_OLD), ("1h", "200")] {
        copy.restart(&["--view-age-max", age]).await;
        assert_eq!(ask(&copy, &revoked).await, expected);
        copy.process.take().unwrap().kill().await;
    }

    // As after a reboot, nothing proves the age.
    fs::write(members[2].data().join("raft/confirmed"), "torn").unwrap();
    members[2].restart(&at(2, "3s")).await;
    assert_eq!(ask(&members[2], &kept).await, TOO_OLD);
    let [first, second, third] = &mut members[..] else { unreachable!() };
    let catching_up = until("the revocation", async || {
        let answer = ask(third, &revoked).await;
        assert_ne!(answer, "200");
        (answer != TOO_OLD).then_some(())
    });
    let homes = [at(0, "1h"), at(1, "1h")];
    tokio::join!(first.restart(&homes[0]), second.restart(&homes[1]), catching_up);
    becomes(third, &kept, "200").await;

    let api = first.api(first).await;
    until("the removal", async || {
        api.control().remove_node(RemoveNodeRequest { id: third.id(), force: false }).await.ok()
    })
    .await;
    becomes(third, &kept, TOO_OLD).await;
}

/// A restart would refuse calls to models during the search.
#[tokio::test]
async fn a_leader_without_a_quorum_looks_for_no_successor() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    // The quorum counts as lost before that.
    let mut members = three_with([&["--view-age-max", "8s"], &[], &[]]).await;
    let (api, upstream) = (members[0].api(&members[0]).await, Upstream::ok().await);
    voters(&api, 3).await;
    let token = api.caller("ann").await;
    let open = service("open", &upstream.url(), json!({ "isAnonymous": true, "authorization": null }));
    everywhere(&api, &api.apply(&[open, service("api", &upstream.url(), json!({}))]).await).await;
    for member in &mut members[1..] {
        member.process.take().unwrap().kill().await;
    }
    becomes(&members[0], &token, "503 VIEW_TOO_OLD").await;
    let log = members[0].process.take().unwrap().signal("TERM").await.errors;
    assert!(!log.contains("no other node took over"), "{log}");
}
