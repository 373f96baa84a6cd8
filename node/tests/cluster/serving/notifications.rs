//! What people are told of outages, planned work and sick disks, and receivers that want no more.

use std::{
    collections::HashSet,
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use octelium_api::{
    control::CheckNotifierRequest,
    core::event::{Severity, Type},
};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::{
    fixtures::{
        events::expect,
        nodes::{Member, nodes, three_with},
        teams::team,
    },
    ports::free,
    support::{
        PATIENCE,
        api::by_name,
        http::{Connection, get},
        llm::{Gateway, ask::chat},
        manifest::{resource, secret},
        until,
        upstream::{Seen, Upstream, answer},
    },
};

/// As [`until`], for what the nodes put off for half a minute.
async fn eventually<T>(what: &str, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let mut tick = tokio::time::interval(Duration::from_millis(200));
    let probing = async {
        loop {
            tick.tick().await;
            if let Some(found) = probe().await {
                return found;
            }
        }
    };
    tokio::time::timeout(6 * PATIENCE, probing).await.unwrap_or_else(|_| panic!("waited in vain: {what}"))
}

struct Receiver {
    upstream: Upstream,
    is_up: Arc<AtomicBool>,
    accepted: Arc<Mutex<Vec<Seen>>>,
}

impl Receiver {
    /// With a `refusal`, it answers that until it is up.
    async fn start(refusal: Option<&'static str>) -> Self {
        let (is_up, accepted) = (Arc::<AtomicBool>::default(), Arc::<Mutex<Vec<Seen>>>::default());
        let (flag, list) = (is_up.clone(), accepted.clone());
        let upstream = Upstream::start(move |seen| {
            let refusal = refusal.filter(|_| !flag.load(Ordering::SeqCst));
            list.lock().extend(refusal.is_none().then(|| seen.clone()));
            answer(refusal.unwrap_or("200 OK"), &[], "")
        });
        Self { upstream: upstream.await, is_up, accepted }
    }

    fn notifier(&self, name: &str, events: &[&str]) -> Value {
        resource("Notifier", name, json!({ "webhook": { "url": self.upstream.url() }, "events": events }))
    }

    /// Waits for the messages whose keys begin so, which must have just these types. Like any receiver, it drops repeated IDs.
    async fn expect(&self, key: &str, types: &[&str]) -> Vec<Value> {
        let what = format!("{types:?}");
        let bodies = eventually(&what, async || {
            let (accepted, mut ids) = (self.accepted.lock(), HashSet::new());
            let first = accepted.iter().filter(|seen| ids.insert(seen.header("webhook-id").map(str::to_owned)));
            let bodies = first.map(|seen| serde_json::from_slice::<Value>(&seen.body).unwrap());
            let bodies: Vec<_> = bodies.filter(|body| body["data"]["key"].as_str().unwrap().starts_with(key)).collect();
            (bodies.len() >= types.len()).then_some(bodies)
        });
        let bodies = bodies.await;
        assert_eq!(bodies.iter().map(|body| body["type"].as_str().unwrap()).collect::<Vec<_>>(), types, "{bodies:#?}");
        bodies
    }
}

/// Both mostly wait, so they share the time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_quorum_and_a_hanging_disk_are_announced_once_and_so_are_their_ends() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    tokio::join!(Box::pin(lose_the_quorum()), Box::pin(hang_the_disk()));
}

/// With one voter, three nodes are enough for two survivors.
async fn lose_the_quorum() {
    let places = [free(), free(), free()].map(|place| place.to_string());
    let at = |node: usize| ["--cluster-listen", places[node].as_str(), "--voters-max", "1"];
    let mut members = three_with([&at(0), &at(1), &at(2)]).await;
    let api = members[0].api(&members[0]).await;
    let (up, down, others) =
        tokio::join!(Receiver::start(None), Receiver::start(Some("503 Down")), Receiver::start(None));
    let documents = [
        up.notifier("all", &[]),
        down.notifier("lost", &["NODE_LOST"]),
        others.notifier("money", &["BUDGET_SPENT"]),
        team("shop", json!({ "owners": null, "upstreams": [others.upstream.address] })),
        others.notifier("all.shop", &[]),
    ];
    let applied = api.apply(&documents).await;
    let has_all = async || nodes(&api).await.nodes.iter().all(|node| node.applied_index >= applied.index).then_some(());
    until("all nodes have the Notifiers", has_all).await;

    members[0].process.take().unwrap().kill().await;
    let text = up.expect("outage/", &["node.unhealthy"]).await[0]["text"].to_string();
    assert!(text.contains("has no quorum") && text.contains("0 of 1 voters") && text.contains(&places[0]), "{text}");
    for member in &members[1..] {
        until("the outage is stored", async || member.data().join("outages").exists().then_some(())).await;
    }
    for member in &mut members[1..] {
        member.process.take().unwrap().kill().await;
    }
    fs::write(members[2].data().join("outages"), "torn").unwrap();
    down.is_up.store(true, Ordering::SeqCst);
    members[1].restart(&at(1)).await;
    members[2].restart(&at(2)).await;
    down.expect("outage/", &["node.lost"]).await;

    members[0].restart(&at(0)).await;
    down.expect("outage/", &["node.lost", "node.lost.resolved"]).await;
    let both = up.expect("outage/", &["node.unhealthy", "node.unhealthy.resolved"]).await;
    assert_eq!(both[0]["data"]["key"], both[1]["data"]["key"]);
    assert!(others.upstream.seen().is_empty());
}

/// The log's writer hangs when it opens a pipe that nobody reads.
async fn hang_the_disk() {
    let (gateway, receiver) = (Gateway::start().await, Receiver::start(None).await);
    let (api, node) = (&gateway.api, &gateway.nodes[0]);
    gateway.apply(&[receiver.notifier("ops", &[])]).await;
    let (pipe, link, probe) = (node.path("pipe"), node.path("link"), node.path("data/raft/probe"));
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    fs::hard_link(&pipe, &link).and_then(|()| fs::rename(&link, &probe)).unwrap();

    let title = receiver.expect("outage/", &["node.unhealthy"]).await[0]["data"]["title"].to_string();
    assert!(title.contains("has a stalled disk"), "{title}");
    let has_lasted = async || (nodes(api).await.nodes[0].disk_stall_milliseconds >= 40_000).then_some(());
    eventually("the node's own event is due too", has_lasted).await;
    expect(api, Type::NodeUnhealthy, &["has a stalled disk"]).await;
    let metrics = Connection::plain(node.process().metrics.unwrap()).await.call(&get("node", "/metrics")).await;
    let metrics = String::from_utf8(metrics.body).unwrap();
    let stall = metrics.lines().find_map(|line| line.strip_prefix("octelium_disk_stall_seconds ")?.parse().ok());
    assert!(stall >= Some(5.0), "{stall:?}");

    let _reader = fs::File::options().read(true).write(true).open(pipe).unwrap();
    receiver.expect("outage/", &["node.unhealthy", "node.unhealthy.resolved"]).await;
    receiver.expect("node/", &[]).await;
    expect(api, Type::NodeUnhealthy, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_planned_stop_is_no_fault_and_a_later_crash_is() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let first = Member::start(&[]).await;
    let mut second = Member::start(&["--join", &first.invitation("10m").await, "--drain-delay", "5m"]).await;
    let (api, id) = (first.api(&first).await, second.id());
    let becomes = async |is_stopping: bool| {
        eventually("the node's state", async || {
            let node = nodes(&api).await.nodes.into_iter().find(|node| node.id == id && node.is_heard == Some(true))?;
            (node.is_reachable && node.is_stopping == is_stopping && node.is_ready != is_stopping).then_some(())
        })
        .await;
    };
    let is_lost = async |severity: Severity| {
        let probe = async || (expect(&api, Type::NodeLost, &[&id]).await[0].severity() == severity).then_some(());
        until("the event's severity", probe).await;
    };
    second.process().send("TERM").await;
    becomes(true).await;
    expect(&api, Type::NodeUnhealthy, &[]).await;
    second.process.take().unwrap().signal("TERM").await;
    is_lost(Severity::Warning).await;

    second.restart(&[]).await;
    becomes(false).await;
    second.process.take().unwrap().kill().await;
    is_lost(Severity::Critical).await;
}

#[tokio::test]
async fn a_receiver_that_is_gone_disables_its_notifier_and_a_doubtful_secret_is_warned_of() {
    let (gateway, gone) = (Gateway::serving(json!({})).await, Receiver::start(Some("410 Gone")).await);
    let mut ops = gone.notifier("ops", &["BUDGET_WARNING"]);
    ops["spec"]["webhook"]["signingSecret"] = json!({ "fromSecret": "signing" });
    let key = "bm90IGEgcmVhbCBrZXksIG9ubHkgZm9yIHRlc3RzISE=";
    let warning = async |document: Value| gateway.api.apply(&[document]).await.results[0].warnings.concat();
    assert_eq!(warning(secret("signing", key)).await, "");
    assert!(warning(ops).await.contains("doesn't begin with `whsec_`"));
    assert_eq!(warning(secret("signing", &format!("whsec_{key}"))).await, "");
    assert!(warning(secret("signing", "whsec_!")).await.contains("no Base64"));
    assert!(warning(secret("signing", "whsec_c2hvcnQ=")).await.contains("24 to 64 bytes"));

    let api = &gateway.api;
    api.apply(&[resource("Budget", "all", json!({ "every": "MONTH", "total": "0.01", "warnAt": [5] }))]).await;
    assert_eq!(gateway.ask(&chat("gpt-ok").max(50)).await.status, 200);
    let error = async || api.core().get_notifier(by_name("ops")).await.unwrap().into_inner().status.unwrap().last_error;
    eventually("it is disabled", async || error().await.contains("410; the Notifier is disabled").then_some(())).await;
    let (attempts, other) = (gone.upstream.seen().len(), Receiver::start(None).await);
    api.apply(&[other.notifier("other", &[])]).await;
    other.expect("budget/", &["budget.warning"]).await;
    assert_eq!(gone.upstream.seen().len(), attempts);

    gone.is_up.store(true, Ordering::SeqCst);
    let checked = api.control().check_notifier(CheckNotifierRequest { name: "ops".to_owned() }).await.unwrap();
    assert!(checked.into_inner().warning.contains("24 to 64 bytes"));
    gone.expect("budget/", &["budget.warning"]).await;
    assert_eq!(error().await, "");
}
