//! Budgets and usage across crashes, stops and damaged journals.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use futures_util::future::join_all;
use octelium_api::control::{
    ListEventsRequest, ListRateLimitsRequest, ReleaseRateLimitsRequest, RemoveNodeRequest, SetNodeDrainedRequest,
    SummarizeUsageRequest, Usage,
};
use serde_json::{Value, json};

use crate::{
    fixtures::llm::{Ctl, counters},
    ports::free,
    support::{
        llm::{Gateway, ask::chat, budget, exchange::Exchange, with},
        skip, until,
    },
};

/// What `gpt-ok` costs, in millionths of a dollar.
const COST: u64 = 600;
const LIMIT: u64 = 2_000_000;
/// Three streams with this maximum may cost $1.92.
const OUTPUT_MAX: u64 = 64_000;

/// Each has one budget of its own name. `sync` only serves [`crash`].
async fn with_services(gateway: Gateway) -> Gateway {
    let ceiling = json!({ "estimate": "BOUND", "outputCap": "CAP" });
    let allow = json!({ "onUnavailable": "ALLOW" });
    let all = [("typical", json!({})), ("allow", allow), ("ceiling", ceiling.clone()), ("sync", ceiling)];
    let services = all.map(|(name, more)| {
        let plugin = budget(name, with(json!({ "budget": (LIMIT / 1_000_000).to_string() }), more));
        // Without a leader, Sessions are refused before any budget.
        let anonymous = json!({ "spec": { "isAnonymous": true, "authorization": null } });
        with(gateway.service(name, json!({ "plugins": [plugin] })), anonymous)
    });
    gateway.apply(&services).await;
    gateway
}

async fn three() -> Gateway {
    with_services(Gateway::three_at([free(), free(), free()]).await).await
}

async fn open(gateway: &Gateway, service: &str, node: usize, model: &str, max: u64) -> Exchange {
    Exchange::open(gateway.nodes[node].http, chat(model).stream().max(max).at(service).anonymous()).await
}

async fn spend(gateway: &Gateway, service: &str, node: usize, calls: u64) {
    for _ in 0..calls {
        let answer = open(gateway, service, node, "gpt-ok", 100).await.finish().await;
        assert_eq!(answer.status, 200, "{service}: {}", answer.text());
    }
}

/// A stream that has begun, and waits for the provider's gate.
async fn stream(gateway: &Gateway, service: &str, node: usize) -> Exchange {
    let mut stream = open(gateway, service, node, "gpt-torn", OUTPUT_MAX).await;
    stream.read_until(|text| text.contains("Hello")).await;
    stream
}

/// Kills a node once its journal has all that has happened: a call under a ceiling waits for that.
async fn crash(gateway: &mut Gateway, node: usize) {
    spend(gateway, "sync", node, 1).await;
    gateway.nodes[node].process.take().unwrap().kill().await;
}

/// Starts the nodes that don't run.
async fn restart(gateway: &mut Gateway) {
    join_all(gateway.nodes.iter_mut().filter(|node| node.process.is_none()).map(|node| node.restart())).await;
    gateway.api = gateway.api_at(0).await;
}

/// What is used and held of a Service's budget.
async fn account(gateway: &Gateway, service: &str) -> (u64, u64) {
    let found = counters(&gateway.api).await.into_iter().find(|counter| counter.plugin == service);
    found.map_or((0, 0), |counter| (counter.used, counter.held))
}

async fn usage(gateway: &Gateway, service: &str) -> Usage {
    until("usage", async || {
        let request = SummarizeUsageRequest { service: service.to_owned(), ..Default::default() };
        Some(gateway.api.control().summarize_usage(request).await.ok()?.into_inner().total.unwrap_or_default())
    })
    .await
}

/// Waits until so many requests are recorded and nothing is held, and asserts that the budget equals the usage.
async fn settled(gateway: &Gateway, service: &str, requests: u64) -> Usage {
    let recorded = async || Some(usage(gateway, service).await).filter(|usage| usage.requests >= requests);
    let usage = until(&format!("{requests} requests of {service}"), recorded).await;
    let free = async || Some(account(gateway, service).await).filter(|(_, held)| *held == 0);
    let (used, _) = until(&format!("{service} to hold nothing"), free).await;
    assert_eq!((usage.requests, usage.micro_dollars), (requests, used), "{service}: {usage:?}");
    usage
}

/// Spare isn't shown as held, so only a call that needs nearly all that is left proves that no share remains.
async fn assert_ceiling_is_free(gateway: &Gateway) {
    let (used, _) = account(gateway, "ceiling").await;
    let answer = open(gateway, "ceiling", 0, "gpt-ok", (LIMIT - used) / 10 - 300).await.finish().await;
    assert_eq!(answer.status, 200, "{}", answer.text());
}

fn journals(gateway: &Gateway) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(gateway.nodes[0].path("data/journal")).unwrap().map(|entry| entry.unwrap().path());
    let files: Vec<_> = paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect();
    assert!(files.iter().any(|(_, bytes)| !bytes.is_empty()));
    files
}

#[tokio::test]
async fn a_crash_charges_finished_calls_exactly_and_streams_by_estimate_and_frees_the_rest() {
    let mut gateway = with_services(Gateway::start().await).await;
    let mut streams = Vec::new();
    for service in ["typical", "ceiling"] {
        spend(&gateway, service, 0, 40).await;
        streams.extend(join_all((0..3).map(|_| stream(&gateway, service, 0))).await);
    }
    crash(&mut gateway, 0).await;
    restart(&mut gateway).await;
    for service in ["typical", "ceiling"] {
        let usage = settled(&gateway, service, 43).await;
        assert_eq!((usage.estimated_requests, usage.micro_dollars - usage.estimated_micro_dollars), (3, 40 * COST));
        assert!((1..LIMIT / 10).contains(&usage.estimated_micro_dollars), "{service}: {usage:?}");
    }
    assert_ceiling_is_free(&gateway).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopping_all_nodes_leaves_nothing_held() {
    let mut gateway = three().await;
    let mut streams = Vec::new();
    for (node, service) in (0..3).flat_map(|node| [(node, "typical"), (node, "ceiling")]) {
        spend(&gateway, service, node, 2).await;
        streams.push(stream(&gateway, service, node).await);
    }
    // The streams end during the stop, when there may be no quorum.
    join_all(gateway.nodes.iter().map(|node| node.process().send("TERM"))).await;
    gateway.openai.release(streams.len());
    for exit in join_all(gateway.nodes.iter_mut().map(|node| node.process.take().unwrap().ended())).await {
        assert_eq!(exit.code, Some(0), "{exit:?}");
    }
    restart(&mut gateway).await;
    for service in ["typical", "ceiling"] {
        assert_eq!(settled(&gateway, service, 9).await.micro_dollars, 9 * COST);
    }
    assert_ceiling_is_free(&gateway).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_drained_and_removed_leaves_its_usage_and_no_share() {
    let gateway = three().await;
    spend(&gateway, "typical", 2, 5).await;
    let running = stream(&gateway, "ceiling", 2).await;
    let membership: Value = serde_json::from_str(&gateway.nodes[2].read("data/cluster/membership.json")).unwrap();
    let id = membership["nodeId"].as_str().unwrap().to_owned();
    let refusal = until("the count", async || {
        let request = RemoveNodeRequest { id: id.clone(), force: false };
        let refusal = gateway.api.control().remove_node(request).await.unwrap_err();
        refusal.message().contains("has 1 of its calls to models in flight").then_some(refusal)
    })
    .await;
    assert!(refusal.code() == tonic::Code::FailedPrecondition && refusal.message().contains("--force"), "{refusal}");

    gateway.api.control().set_node_drained(SetNodeDrainedRequest { id: id.clone(), is_drained: true }).await.unwrap();
    let remove = async || gateway.api.control().remove_node(RemoveNodeRequest { id: id.clone(), force: false }).await;
    let mut removing = Box::pin(remove());
    let early = tokio::time::timeout(std::time::Duration::from_secs(5), &mut removing).await;
    assert!(early.is_err(), "the removal of a drained node must wait: {early:?}");
    gateway.openai.release(1);
    assert!(running.finish().await.is_whole);
    // An election may come between.
    if let Err(status) = removing.await {
        assert!(!status.message().contains("in flight"), "{status}");
        until("the removal", async || remove().await.ok()).await;
    }
    for (service, calls) in [("typical", 5), ("ceiling", 1)] {
        assert_eq!(settled(&gateway, service, calls).await.micro_dollars, calls * COST);
    }
    assert_ceiling_is_free(&gateway).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_allowed_without_a_majority_is_charged_later() {
    let mut gateway = three().await;
    for node in &mut gateway.nodes[1..] {
        node.process.take().unwrap().kill().await;
    }
    join_all((0..3).map(|_| spend(&gateway, "allow", 0, 1))).await;
    restart(&mut gateway).await;
    assert_eq!(settled(&gateway, "allow", 3).await.micro_dollars, 3 * COST);
}

#[tokio::test]
async fn expired_spending_stays_expired_when_the_leader_restarts() {
    let window = |name, limit, seconds| {
        budget(name, json!({ "limit": limit, "scope": "OUTPUT", "window": { "days": null, "seconds": seconds } }))
    };
    // An idle leader records its time every few seconds. The longer window makes the test wait for that.
    let mut gateway = Gateway::serving(json!({ "plugins": [window("short", 50, 6), window("long", 5000, 12)] })).await;
    let ask = chat("gpt-ok").max(50);
    assert_eq!(gateway.ask(&ask).await.status, 200);
    until("the charge", async || (account(&gateway, "short").await.0 == 50).then_some(())).await;
    until("the windows to pass", async || {
        // This kind of list adds no entry to the log, which would advance its time.
        let request = ListRateLimitsRequest { only_budgets: true, ..Default::default() };
        (gateway.api.control().list_rate_limits(request).await.unwrap().into_inner().total == 0).then_some(())
    })
    .await;
    gateway.nodes[0].process.take().unwrap().kill().await;
    restart(&mut gateway).await;
    let answer = gateway.ask(&ask).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
}

#[tokio::test]
async fn a_journal_that_is_copied_back_charges_nothing_twice() {
    let mut gateway = with_services(Gateway::start().await).await;
    let running = stream(&gateway, "ceiling", 0).await;
    spend(&gateway, "ceiling", 0, 5).await;
    let early = journals(&gateway);
    gateway.openai.release(1);
    running.finish().await;
    settled(&gateway, "ceiling", 6).await;
    spend(&gateway, "ceiling", 0, 5).await;
    crash(&mut gateway, 0).await;
    let last = journals(&gateway);
    for (calls, copy) in (12..).zip([&last, &last, &early]) {
        copy.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
        restart(&mut gateway).await;
        until("the replay", async || copy.iter().all(|(path, _)| !path.exists()).then_some(())).await;
        spend(&gateway, "ceiling", 0, 1).await;
        assert_eq!(settled(&gateway, "ceiling", calls).await.micro_dollars, calls * COST);
        crash(&mut gateway, 0).await;
    }
}

#[tokio::test]
async fn a_journal_that_was_never_flushed_frees_a_ceilings_share_after_a_crash() {
    let fiu = Path::new("/usr/lib/fiu");
    if !fiu.exists() {
        return skip("libfiu is missing; .ci/tools/faults installs it");
    }

    let directory = tempfile::tempdir().unwrap();
    let control = directory.path().join("fiu").display().to_string();
    let preload = format!("{0}/fiu_run_preload.so {0}/fiu_posix_preload.so", fiu.display());
    let environment = [("LD_PRELOAD", &*preload), ("FIU_CTRL_FIFO", &control)];
    let mut gateway = with_services(Gateway::within(directory, &[], &environment).await).await;

    // The log goes on, since it uses `fdatasync`.
    let id = gateway.nodes[0].process().id().to_string();
    let failing =
        Command::new("fiu-ctrl").args(["-f", &control, "-c", "enable name=posix/io/sync/fsync", &id]).status();
    assert!(failing.unwrap().success());
    let refused = open(&gateway, "ceiling", 0, "gpt-ok", 100).await.finish().await;
    assert_eq!(refused.short(), (503, "RATE_LIMIT_UNAVAILABLE"), "{}", refused.text());

    gateway.nodes[0].process.take().unwrap().kill().await;
    restart(&mut gateway).await;
    until("the share's return", async || (account(&gateway, "ceiling").await.1 == 0).then_some(())).await;
    assert_ceiling_is_free(&gateway).await;
}

/// Cuts three streams under the ceiling off, and gives the journal another boot's ID and this tail.
async fn reboot_during_streams(tail: &[u8]) -> Gateway {
    let mut gateway = with_services(Gateway::start().await).await;
    let _streams = join_all((0..3).map(|_| stream(&gateway, "ceiling", 0))).await;
    gateway.nodes[0].process.take().unwrap().kill().await;
    for (path, mut bytes) in journals(&gateway) {
        bytes[8..44].fill(b'0');
        fs::write(path, [&bytes, tail].concat()).unwrap();
    }
    restart(&mut gateway).await;
    gateway
}

#[tokio::test]
async fn a_reboot_charges_the_calls_that_it_cut_and_frees_the_rest() {
    let gateway = reboot_during_streams(b"").await;
    assert_eq!(settled(&gateway, "ceiling", 3).await.estimated_requests, 3);
    assert_ceiling_is_free(&gateway).await;
}

#[tokio::test]
async fn what_stays_held_after_a_reboot_is_announced_with_its_command() {
    let gateway = reboot_during_streams(b"torn").await;
    let event = async || {
        let events = gateway.api.control().list_events(ListEventsRequest::default()).await.unwrap().into_inner().events;
        events.into_iter().find(|event| event.title.ends_with("is held by a lost node"))
    };
    let detail = until("the event", &event).await.detail;
    assert_eq!(usage(&gateway, "ceiling").await.estimated_requests, 3);
    let refused = open(&gateway, "ceiling", 0, "gpt-ok", OUTPUT_MAX).await.finish().await;
    assert_eq!((refused.short(), refused.header("retry-after")), ((429, "BUDGET_HELD"), None));
    assert!(refused.text().contains("`octeliumctl release ratelimits`"), "{}", refused.text());

    let Some(ctl) = Ctl::new(&gateway).await else { return };
    ctl.run(detail.split('`').nth(1).unwrap().trim_start_matches("octeliumctl ")).await;
    until("the event's end", async || event().await.is_none().then_some(())).await;
    assert_ceiling_is_free(&gateway).await;
}

/// `damage` gets a journal at the crash and an earlier copy of it, and returns what remains.
async fn assert_survives(damage: fn(Vec<u8>, &[u8]) -> Option<Vec<u8>>) {
    let mut gateway = with_services(Gateway::start().await).await;
    spend(&gateway, "ceiling", 0, 5).await;
    let (_, early) = journals(&gateway).remove(0);
    settled(&gateway, "ceiling", 5).await;
    let _streams = join_all((0..3).map(|_| stream(&gateway, "ceiling", 0))).await;
    spend(&gateway, "typical", 0, 5).await;
    crash(&mut gateway, 0).await;
    let damaged = journals(&gateway);
    for (path, bytes) in &damaged {
        damage(bytes.clone(), &early).map_or_else(|| fs::remove_file(path), |bytes| fs::write(path, bytes)).unwrap();
    }
    restart(&mut gateway).await;
    until("the replay", async || damaged.iter().all(|(path, _)| !path.exists()).then_some(())).await;

    spend(&gateway, "typical", 0, 1).await;
    let (typical, ceiling) = (usage(&gateway, "typical").await, usage(&gateway, "ceiling").await);
    assert!((1..=6).contains(&typical.requests) && ceiling.requests <= 8, "{typical:?}, {ceiling:?}");
    assert_eq!(ceiling.micro_dollars - ceiling.estimated_micro_dollars, 5 * COST);
    assert_eq!(account(&gateway, "typical").await.0, typical.micro_dollars);

    // Nobody knows what became of the ceiling's share.
    let (used, held) = account(&gateway, "ceiling").await;
    assert!(used + held >= 3 * 10 * OUTPUT_MAX, "{used} used, {held} held");
    gateway.api.control().release_rate_limits(ReleaseRateLimitsRequest { selector: None, all: true }).await.unwrap();
    assert_eq!(account(&gateway, "ceiling").await, (ceiling.micro_dollars, 0));
    assert_ceiling_is_free(&gateway).await;
}

#[tokio::test]
async fn a_torn_journal_keeps_a_ceilings_share_until_it_is_released() {
    assert_survives(|bytes, _| Some(bytes[..bytes.len() - 3].to_vec())).await;
}

#[tokio::test]
async fn a_garbled_journal_keeps_a_ceilings_share_until_it_is_released() {
    assert_survives(|mut bytes, _| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 0x55;
        Some(bytes)
    })
    .await;
}

#[tokio::test]
async fn a_deleted_journal_keeps_a_ceilings_share_until_it_is_released() {
    assert_survives(|_, _| None).await;
}

#[tokio::test]
async fn an_outdated_journal_keeps_a_ceilings_share_until_it_is_released() {
    assert_survives(|_, early| Some(early.to_vec())).await;
}
