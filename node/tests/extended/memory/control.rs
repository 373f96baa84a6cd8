//! The control plane's largest jobs, on nodes that have 512 MiB each.

use std::{fs, ops::Range, time::Duration};

use futures_util::future::join_all;
use octelium_api::control::{
    Change, GetRotationRequest, ListAccessRequest, PrepareRotationRequest, StartRotationRequest,
    rotation::{Key, Step},
};
use serde_json::json;

use super::LIMIT_BYTES;
use crate::{
    fixtures::{
        memory::{apply, assert_exhausted, large_configs},
        nodes::{Member, arguments, everywhere},
    },
    support::{
        PATIENCE,
        api::Api,
        cgroup::Cgroup,
        cluster::DOMAIN,
        manifest::{read, resource, secret, text},
        process::Process,
        until, until_within,
    },
};

/// Reservations end at 90 % of the limit.
const PEAK_MIB_MAX: usize = 460;
/// A debug build takes long for these jobs.
const JOB_WITHIN: Duration = PATIENCE.saturating_mul(15);

struct Node {
    member: Member,
    group: Cgroup,
}

impl Node {
    async fn start(more: &[&str]) -> Option<Self> {
        rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
        let member = Member { directory: tempfile::tempdir().unwrap(), process: None };
        let mut node = Self { member, group: Cgroup::new(LIMIT_BYTES)? };
        node.restart(more).await;
        Some(node)
    }

    async fn kill(&mut self) {
        self.member.process.take().unwrap().kill().await;
        self.group.reset_peak();
    }

    async fn restart(&mut self, more: &[&str]) {
        // A node refuses all Sessions while its views lag by more than this, as they can during such a job.
        let flags = [&arguments(more)[..], &["--view-age-max", "10m"]].concat();
        let process = Process::start_by(self.group.command(), self.member.directory.path(), &flags, &[]).await;
        self.member.process = Some(process.unwrap());
    }

    async fn api(&self) -> Api {
        let process = self.member.process();
        let host = format!("octelium-api.{DOMAIN}");
        let token =
            until("the root User's token", async || fs::read_to_string(self.member.data().join("root.token")).ok())
                .await;
        Api::anonymous_within(process.https, &process.ca_file(), &host, &host, JOB_WITHIN).log_in(&token).await
    }

    async fn add_follower(&self) -> Self {
        Self::start(&["--join", &self.member.invitation("10m").await]).await.unwrap()
    }

    /// The file that exists once a snapshot has replaced the beginning of its log.
    fn purged(&self) -> Option<Vec<u8>> {
        fs::read(self.member.data().join("raft/purged")).ok()
    }

    /// Asserts the peak since the last call.
    #[track_caller]
    fn assert_peak(&self, job: &str, mib_max: usize) {
        let peak_mib = self.group.peak_bytes() >> 20;
        println!("{job}: {peak_mib} MiB");
        assert_eq!(self.group.oom_kills(), 0, "{job}");
        assert!(peak_mib <= mib_max, "{job} took {peak_mib} MiB");
        self.group.reset_peak();
    }
}

fn services(numbers: Range<usize>, port: u16) -> Vec<Change> {
    let spec = json!({ "upstream": format!("http://127.0.0.1:{port}"), "allow": { "groups": ["staff"] } });
    read(&text(&Vec::from_iter(numbers.map(|number| resource("Service", &format!("s-{number}"), spec.clone())))))
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_services_are_applied_changed_and_replayed() {
    let Some(mut node) = Node::start(&[]).await else { return };
    let api = node.api().await;
    api.apply(&[resource("Group", "staff", json!({}))]).await;

    for port in [8, 9] {
        apply(&api, services(0..10_000, port)).await.unwrap();
        node.assert_peak("an apply", PEAK_MIB_MAX);
    }
    assert_exhausted(apply(&api, [services(10_000..20_000, 9), services(20_000..30_000, 9)].concat()).await, "memory");
    api.control().list_access(ListAccessRequest::default()).await.unwrap();
    node.assert_peak("a refusal and a review", PEAK_MIB_MAX);

    node.kill().await;
    node.restart(&[]).await;
    node.add_follower().await.assert_peak("joining by the log", 350);
    node.assert_peak("a start, and sending the log", 350);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_configs_are_applied_resealed_and_sent_as_a_snapshot() {
    let Some(mut leader) = Node::start(&[]).await else { return };
    let api = leader.api().await;
    let six = |part: usize, letter| large_configs(6 * part..6 * (part + 1), "", letter);

    let outcomes = join_all((0..12).map(|part| apply(&api, six(part, b'a')))).await;
    for (part, outcome) in outcomes.into_iter().enumerate().filter(|(_, outcome)| outcome.is_err()) {
        assert_exhausted(outcome, "MiB of memory");
        apply(&api, six(part, b'a')).await.unwrap();
    }
    assert_exhausted(apply(&api, large_configs(72..136, "", b'a')).await, "memory");
    leader.assert_peak("concurrent applies", PEAK_MIB_MAX);

    let request = PrepareRotationRequest { keys: vec![Key::Sealing.into()], ..Default::default() };
    let id = api.control().prepare_rotation(request).await.unwrap().into_inner().id;
    api.control().start_rotation(StartRotationRequest { id }).await.unwrap();
    until_within(JOB_WITHIN, "the rotation's end", async || {
        let rotation = api.control().get_rotation(GetRotationRequest {}).await.unwrap().into_inner();
        (rotation.step() == Step::Done).then_some(())
    })
    .await;
    leader.assert_peak("a rotation", PEAK_MIB_MAX);

    leader.kill().await;
    leader.restart(&[]).await;
    let mut follower = leader.add_follower().await;
    leader.assert_peak("a start, and sending the log", 280);
    follower.assert_peak("joining by the log", 350);

    // The worst snapshot has nothing in common with the state that it replaces.
    follower.kill().await;
    let api = leader.api().await;
    for part in 0..13 {
        apply(&api, six(part, b'b')).await.unwrap();
    }
    for number in (0..6_000).take_while(|_| leader.purged().is_none()) {
        api.apply(&[secret("counter", &format!("value-{number}"))]).await;
    }
    until_within(JOB_WITHIN, "a snapshot", async || leader.purged()).await;
    leader.assert_peak("replacing all, and building a snapshot", PEAK_MIB_MAX);

    follower.restart(&[]).await;
    until_within(JOB_WITHIN, "its installation", async || follower.purged()).await;
    everywhere(&api, &api.apply(&[secret("counter", "the last")]).await).await;
    leader.assert_peak("sending a snapshot", 300);
    follower.assert_peak("installing a snapshot", PEAK_MIB_MAX);
}
