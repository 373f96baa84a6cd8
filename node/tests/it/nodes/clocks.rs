//! Nodes whose wall clock is wrong, by libfaketime.

use std::fs;

use super::{ALONE, Member, nodes, voters};
use crate::support::{
    http::{Connection, get},
    process::Process,
    tool, until,
};

const LIBRARY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/tools/faketime/libfaketimeMT.so.1");
const DAY: f64 = 86_400.0;

pub fn has_faketime() -> bool {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    tool("faketime/libfaketimeMT.so.1").is_some()
}

impl Member {
    pub async fn start_with_clock(offset: &str) -> Self {
        let mut this = Self { directory: tempfile::tempdir().unwrap(), process: None };
        this.restart_with_clock(offset).await;
        this
    }

    pub async fn restart_with_clock(&mut self, offset: &str) {
        if let Some(process) = self.process.take() {
            process.kill().await;
        }
        self.set_clock(offset);
        let file = self.directory.path().join("clock");
        let environment = [
            ("LD_PRELOAD", LIBRARY),
            ("FAKETIME_TIMESTAMP_FILE", file.to_str().unwrap()),
            ("FAKETIME_NO_CACHE", "1"),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        ];
        let arguments = [ALONE, &["--metrics-listen", "127.0.0.1:0"]].concat();
        self.process = Some(Process::start(self.directory.path(), &arguments, &environment).await.unwrap());
    }

    pub fn set_clock(&self, offset: &str) {
        let (new, file) = (self.directory.path().join("clock.new"), self.directory.path().join("clock"));
        fs::write(&new, offset).and_then(|()| fs::rename(new, file)).unwrap();
    }

    async fn logs(&self, text: &str) {
        let file = self.directory.path().join("errors");
        until(text, async || fs::read_to_string(&file).unwrap().contains(text).then_some(())).await;
    }

    async fn measures_skew(&self, days: f64) {
        until("the skew in the metrics", async || {
            let mut connection = Connection::plain(self.process().metrics.unwrap()).await;
            let text = connection.call(&get("metrics", "/metrics")).await.text();
            let skew = text.lines().find_map(|line| line.strip_prefix("octelium_clock_skew_seconds "))?;
            ((skew.parse::<f64>().unwrap() / DAY - days).abs() < 0.1).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_whose_clock_is_wrong_is_named() {
    if !has_faketime() {
        return;
    }
    let leader = Member::start_with_clock("+0").await;
    let other = Member::start(&["--join", &leader.invitation("10m").await]).await;
    let _third = Member::start(&["--join", &leader.invitation("10m").await]).await;
    let api = other.api(&leader).await;
    voters(&api, 3).await;
    for (offset, days, text) in
        [("+100d", 100.0, "differs from those of the other nodes"), ("+0", 0.0, "the clock is right again")]
    {
        leader.set_clock(offset);
        leader.measures_skew(days).await;
        tokio::join!(leader.logs(text), other.logs(text));
        until("the skew of each node", async || {
            let is_right = |node: &octelium_api::control::Node| {
                let expected = if node.id == leader.id() { days } else { 0.0 };
                node.clock_skew_milliseconds.is_some_and(|skew| (skew as f64 / 1_000.0 / DAY - expected).abs() < 0.1)
            };
            nodes(&api).await.nodes.iter().all(is_right).then_some(())
        })
        .await;
        let titles: &[&str] = if days > 0.0 { &["has a wrong clock"] } else { &[] };
        crate::events::expect(&api, octelium_api::core::event::Type::NodeUnhealthy, titles).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_of_a_node_that_started_with_a_wrong_clock_work_once_it_is_right() {
    if !has_faketime() {
        return;
    }
    for (offset, days) in [("+400d", 400.0), ("-400d", -400.0)] {
        let mut node = Member::start_with_clock("+0").await;
        node.restart_with_clock(offset).await;
        node.measures_skew(days).await;
        node.logs("differs from the time that the cluster has counted").await;
        // The handshake makes the certificate for callers.
        let api = crate::support::api::Api::anonymous(
            node.process().https,
            &node.process().ca_file(),
            &format!("octelium-api.{}", super::DOMAIN),
        );
        assert_eq!(api.try_log_in("wrong", &[]).await.unwrap_err().code(), tonic::Code::Unauthenticated);
        node.set_clock("+0");
        node.measures_skew(0.0).await;
        let _other = Member::start(&["--join", &node.invitation("10m").await]).await;
        assert_eq!(nodes(&node.api(&node).await).await.nodes.len(), 2);
    }
}
