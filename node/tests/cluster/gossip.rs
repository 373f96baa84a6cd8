//! Gossip between real nodes: what `cluster status` shows of it, and that it decides nothing.

use std::{fs, io::Write, net::UdpSocket};

use octelium_api::control::{GetClusterRequest, Node};

use crate::{
    fixtures::nodes::{three, voters},
    support::{
        http::{Connection, get},
        process::{Process, command},
        skip, until,
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_hear_each_other_and_who_is_gone_is_silent() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let with_metrics = ["--metrics-listen", "127.0.0.1:0"];
    let mut members = three(&with_metrics).await;
    let api = members[0].api(&members[0]).await;
    let own = members[0].id();
    let addresses: Vec<_> = voters(&api, 3).await.nodes.iter().map(|node| node.address.clone()).collect();
    let others = async || {
        let nodes = api.control().get_cluster(GetClusterRequest {}).await.ok()?.into_inner().nodes;
        let (here, others): (Vec<Node>, Vec<Node>) = nodes.into_iter().partition(|node| node.id == own);
        assert_eq!(here[0].is_heard, None, "of itself a node hears nothing");
        Some(others)
    };
    until("the others to be heard and ready", async || {
        others().await.filter(|others| others.iter().all(|node| node.is_heard == Some(true) && node.is_ready))
    })
    .await;

    // What strangers send to the port changes nothing, and is counted.
    let stranger = UdpSocket::bind("127.0.0.1:0").unwrap();
    for address in &addresses {
        for length in [0, 1, 28, 45, 1_400] {
            stranger.send_to(&vec![1; length], address).unwrap();
        }
    }
    let metrics = members[0].process().metrics.unwrap();
    until("the datagrams of strangers to be counted", async || {
        let text = Connection::plain(metrics).await.call(&get("metrics", "/metrics")).await.text();
        let counts = |result: &str| {
            let series = format!("octelium_gossip_datagrams_total{{result=\"{result}\"}} ");
            text.lines().find_map(|line| line.strip_prefix(&series)?.parse::<u64>().ok()).unwrap_or_default()
        };
        let is_counted = counts("malformed") >= 3 && counts("unknown_key") >= 1 && counts("accepted") > 5;
        (is_counted && text.contains("octelium_gossip_members{state=\"live\"} 2")).then_some(())
    })
    .await;

    let gone = members[2].id();
    members[2].process.take().unwrap().kill().await;
    until("the one that is gone to be silent", async || {
        others().await.filter(|others| {
            others.iter().all(|node| node.is_heard == Some(node.id != gone) && node.is_ready == (node.id != gone))
        })
    })
    .await;
    members[2].restart(&[]).await;
    until("it to be heard again", async || {
        others().await.filter(|others| others.iter().all(|node| node.is_heard == Some(true) && node.is_ready))
    })
    .await;
}

/// A headless Service of Kubernetes names a node only once it is ready. Here a file of names that only this node sees learns it late.
#[tokio::test]
async fn a_node_that_is_named_late_gossips_all_the_same() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let directory = tempfile::tempdir().unwrap();
    let names = directory.path().join("hosts");
    fs::write(&names, "127.0.0.1 localhost\n").unwrap();
    // Nobody else is asked for names.
    let sources = directory.path().join("nsswitch.conf");
    fs::write(&sources, "hosts: files\n").unwrap();
    let own = format!(
        "mount --bind '{}' /etc/hosts && mount --bind '{}' /etc/nsswitch.conf && exec \"$0\" \"$@\"",
        names.display(),
        sources.display()
    );
    let unshare = |script: &str| {
        let mut command = tokio::process::Command::new("unshare");
        command.args(["-m", "sh", "-c", script]).env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        command
    };
    let may_mount = unshare(&own).arg("true").stderr(std::process::Stdio::null()).status().await;
    if !may_mount.is_ok_and(|status| status.success()) {
        return skip("a mount namespace needs root");
    }
    let mut node = unshare(&own);
    node.arg(command(&[]).as_std().get_program()).env("NO_COLOR", "1").kill_on_drop(true);
    let settings = ["--cluster-listen", "127.0.0.1:0", "--cluster-address", "late.invalid:7443"];
    let node = Process::start_by(node, directory.path(), &settings, &[]).await.unwrap();
    let says = async |what: &str| {
        until(what, async || fs::read_to_string(directory.path().join("errors")).unwrap().contains(what).then_some(()))
            .await;
    };
    says("runs without gossip until its own name resolves").await;
    fs::OpenOptions::new().append(true).open(&names).unwrap().write_all(b"127.0.0.1 late.invalid\n").unwrap();
    says("gossip has started").await;
    assert_eq!(node.signal("TERM").await.code, Some(0));
}
