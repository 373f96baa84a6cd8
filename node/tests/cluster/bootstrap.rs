//! A node never makes a cluster by mistake: not where its disk isn't mounted, nor where a part of its data is gone.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::{
    fixtures::nodes::voters,
    nodes::three_at,
    ports::free,
    support::{
        cluster::DOMAIN,
        http::{Connection, get},
        process::{Process, command, run},
        until,
    },
};

/// All files below a directory, with their contents.
fn contents(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut all = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => all.extend(contents(&path)),
            false => all.push((path.clone(), fs::read(&path).unwrap())),
        }
    }
    all.sort();
    all
}

/// Starts a node that is to wait; returns what `octelium-node status` says of that, and the process.
async fn waiting(data: &Path, more: &[&str]) -> (String, tokio::process::Child) {
    let data = data.to_str().unwrap();
    let base = ["start", "--domain", DOMAIN, "--data-dir", data, "--workers", "1", "--listen", "http://127.0.0.1:0"];
    let mut node = command(&[&base[..], more].concat());
    node.stdout(std::process::Stdio::null()).stderr(std::process::Stdio::null());
    let child = node.spawn().unwrap();
    let status = until("the node to say what it waits for", async || {
        let status = run(&["status", "--data-dir", data]).await;
        (status.code == Some(0) && status.out.contains(" is empty, and ")).then_some(status.out)
    })
    .await;
    (status, child)
}

/// Two of three nodes go on, and the third comes back with an empty directory: at its old address the others look for it, elsewhere it finds them
/// by its seeds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_disk_is_missing_waits_for_it() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let places = [free(), free(), free()].map(|place| place.to_string());
    let mut members = three_at(&places).await;
    members[2].process.take().unwrap().kill().await;

    let unmounted = tempfile::tempdir().unwrap();
    let metrics = free().to_string();
    let at_home = ["--cluster-listen", &places[2], "--metrics-listen", &metrics];
    let (status, mut child) = waiting(unmounted.path(), &at_home).await;
    assert!(status.contains(&format!("looks for its node {} at this address", members[2].id())), "{status}");
    let ready = Connection::plain(metrics.parse().unwrap()).await.call(&get("node", "/readyz")).await;
    assert!(ready.status == 503 && ready.text().contains("no other cluster is made"), "{}", ready.text());
    assert!(!unmounted.path().join("sealing.key").exists() && !unmounted.path().join("raft").exists());

    let (seeds, elsewhere) = (places[..2].join(","), tempfile::tempdir().unwrap());
    let moved = ["--cluster-listen", "127.0.0.1:0", "--gossip-seeds", &seeds];
    let (status, mut other) = waiting(elsewhere.path(), &moved).await;
    assert!(status.contains(" answers at 127.0.0.1:"), "{status}");
    other.kill().await.unwrap();

    // With its data it is the member that it was. Its certificate alone can be made anew.
    child.kill().await.unwrap();
    let own = members[2].id();
    fs::remove_dir_all(members[2].data().join("cluster")).unwrap();
    members[2].restart(&["--cluster-listen", &places[2]]).await;
    voters(&members[0].api(&members[0]).await, 3).await;
    assert_eq!(members[2].id(), own);
    assert!(!members[2].data().join("root.token").exists(), "it joined, and founded nothing");
}

/// `newCluster: false`, by file, environment and flag.
#[tokio::test]
async fn who_may_not_found_a_cluster_waits_for_data() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let directory = tempfile::tempdir().unwrap();
    let (status, mut child) = waiting(&directory.path().join("data"), &["--new-cluster", "false"]).await;
    assert!(status.contains("ready     no: ") && status.contains("newCluster is false"), "{status}");

    // Data that is there was made by a start that might found.
    let whole = tempfile::tempdir().unwrap();
    let node = Process::start(whole.path(), &[], &[("OCTELIUM_NODE_NEW_CLUSTER", "true")]).await.unwrap();
    assert_eq!(node.signal("TERM").await.code, Some(0));
    fs::rename(directory.path().join("data"), directory.path().join("empty")).unwrap();
    fs::rename(whole.path().join("data"), directory.path().join("data")).unwrap();
    let data = directory.path().join("data");
    until("the node to go on with its data", async || {
        let status = run(&["status", "--data-dir", data.to_str().unwrap()]).await;
        status.out.contains("ready     yes").then_some(())
    })
    .await;
    child.kill().await.unwrap();
    let node = Process::start(directory.path(), &[], &[("OCTELIUM_NODE_NEW_CLUSTER", "false")]).await.unwrap();
    assert_eq!(node.signal("TERM").await.code, Some(0));
}

/// What a node can't make anew stops its start, which then writes nothing.
#[tokio::test]
async fn a_part_of_the_data_that_is_gone_is_not_made_anew() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let directory = tempfile::tempdir().unwrap();
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    let data = node.data_dir.clone();
    assert_eq!(node.signal("TERM").await.code, Some(0));
    let aside = directory.path().join("aside");
    for (part, expected) in [
        ("sealing.key", "put your copy back"),
        ("raft", "raft is gone, or not mounted"),
        ("raft/vote", "vote is gone"),
        ("raft/node", "it is gone, and `"),
        ("raft/log", "the node does not start from data it cannot trust"),
    ] {
        fs::rename(data.join(part), &aside).unwrap();
        let before = contents(&data);
        let exit = Process::start(directory.path(), &[], &[]).await.map(drop).expect_err(part);
        assert!(exit.code == Some(1) && exit.errors.contains(expected), "{part}: {}", exit.errors);
        if part != "raft/log" {
            assert_eq!(contents(&data), before, "{part}");
        }
        fs::remove_dir_all(data.join(part)).ok();
        fs::rename(&aside, data.join(part)).unwrap();
    }
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    node.api().await;
    assert_eq!(node.signal("TERM").await.code, Some(0));
}
