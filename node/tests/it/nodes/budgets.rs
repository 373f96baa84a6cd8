//! Budgets while nodes are lost, upgraded, or have a wrong clock.

use octelium_api::{
    control::{
        ListRateLimitsRequest, ListRevisionsRequest, RateLimitSelector, ReleaseRateLimitsRequest, RemoveNodeRequest,
        SummarizeUsageRequest,
    },
    core::credential_token,
};
use serde_json::{Value, json};
use tonic::Code;

use super::{
    Member,
    clocks::has_faketime,
    everywhere,
    levels::{RELEASE, empty, start_old},
    nodes, three, voters,
};
use crate::support::{
    api::{Api, deletion},
    llm::{ask::chat, budget, exchange::Exchange},
    manifest::{resource, service, workload},
    process::run,
    provider::{Provider, Vendor},
    tool, until,
};

const DOLLAR: u64 = 1_000_000;

/// An API key with a ceiling for each day, whose requests cost a dollar each.
struct Caller {
    provider: Provider,
    service: Value,
    key: String,
}

impl Caller {
    async fn new(api: &Api, dollars: u64) -> Self {
        let provider = Provider::start(Vendor::Own).await;
        let models = json!([{ "name": "*", "targets": [{ "config": "default", "price": { "request": 1 } }] }]);
        let limit = json!({ "budget": dollars, "key": null, "window": null, "calendar": { "every": "DAY" }, "estimate": "BOUND" });
        let config = json!({ "llm": { "models": models, "plugins": [budget("day", limit)] } });
        let spec = json!({ "mode": "LLM", "authorization": { "policies": ["allow-all"] }, "config": config });
        let end = (chrono::Utc::now() + chrono::Days::new(30)).to_rfc3339();
        let key = resource("Credential", "agent", json!({ "type": "API_KEY", "user": "ann", "expiresAt": end }));
        api.apply(&[workload("ann"), key]).await;
        let this = Self { service: service("ai", &provider.url(), spec), provider, key: rotate(api).await };
        this.apply(api).await;
        this
    }

    async fn apply(&self, api: &Api) {
        everywhere(api, &api.apply(std::slice::from_ref(&self.service)).await).await;
    }

    /// Waits out an election, during which nothing is charged.
    async fn status(&self, at: &Member) -> u16 {
        until("a decision", async || {
            let status = Exchange::open(at.process().http, chat("ok").call(&self.key)).await.finish().await.status;
            (status != 503).then_some(status)
        })
        .await
    }

    /// A call that the provider has received and doesn't answer.
    async fn in_flight(&self, at: &Member) -> Exchange {
        let calls = self.provider.calls();
        let exchange = Exchange::open(at.process().http, chat("held-ok").call(&self.key)).await;
        self.provider.called(calls + 1).await;
        exchange
    }
}

async fn rotate(api: &Api) -> String {
    let credential_token::Type::AccessToken(token) = api.generate("agent").await else { panic!("no key") };
    token.access_token
}

/// Whole dollars that are used and held, for each counter.
async fn counted(api: &Api) -> Vec<(u64, u64)> {
    let found = api.control().list_rate_limits(ListRateLimitsRequest::default()).await.unwrap().into_inner();
    found.rate_limits.iter().map(|counter| (counter.used / DOLLAR, counter.held / DOLLAR)).collect()
}

fn release(plugin: &str) -> ReleaseRateLimitsRequest {
    let selector = RateLimitSelector { plugin: plugin.to_owned(), ..RateLimitSelector::default() };
    ReleaseRateLimitsRequest { selector: Some(selector), all: false }
}

async fn remove(api: &Api, member: &Member) {
    api.control().remove_node(RemoveNodeRequest { id: member.id() }).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_frees_the_share_of_a_dead_node_and_keeps_what_was_spent() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut members = three(&[]).await;
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    let caller = Caller::new(&api, 3).await;
    assert_eq!(caller.status(&members[0]).await, 200);
    let _calls = [caller.in_flight(&members[1]).await, caller.in_flight(&members[2]).await];
    members[2].process.take().unwrap().kill().await;
    assert_eq!(counted(&api).await, [(1, 2)]);

    assert_eq!(api.control().release_rate_limits(release("")).await.unwrap_err().code(), Code::InvalidArgument);
    for (plugin, count) in [("other", 0), ("day", 1)] {
        let done = api.control().release_rate_limits(release(plugin)).await.unwrap().into_inner();
        assert_eq!((done.count, done.micro_dollars / DOLLAR), (count, count), "{plugin}");
    }
    assert_eq!(counted(&api).await, [(1, 1)], "the live node's call stays held");
    assert_eq!(caller.status(&members[0]).await, 200);
    let history = api.control().list_revisions(ListRevisionsRequest::default()).await.unwrap().into_inner().revisions;
    assert_eq!(history.iter().flat_map(|one| &one.changes).filter(|change| change.note == "released").count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removal_and_recovery_free_the_shares_of_the_nodes_that_leave() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut members = three(&[]).await;
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    let caller = Caller::new(&api, 3).await;
    let _calls = [caller.in_flight(&members[1]).await, caller.in_flight(&members[2]).await];
    assert_eq!(caller.status(&members[2]).await, 200);
    // A node that removes itself can propose nothing afterwards.
    remove(&members[2].api(&members[0]).await, &members[2]).await;
    assert_eq!(counted(&api).await, [(1, 1)]);

    for member in &mut members {
        member.process.take().unwrap().kill().await;
    }
    let done = run(&["recover", "--data-dir", members[0].data().to_str().unwrap(), "--others-are-gone"]).await;
    assert_eq!(done.code, Some(0), "{done:?}");
    members[0].restart(&[]).await;
    assert_eq!(counted(&members[0].api(&members[0]).await).await, [(1, 0)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_count_of_the_last_release_survives_the_upgrade_and_every_change() {
    let Some(program) = tool(RELEASE) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut old = empty();
    // One of two nodes must keep its address, since there is no majority to record another.
    let address = crate::ports::free().to_string();
    start_old(&program, &mut old, &["--cluster-listen", &address]).await.unwrap();
    old.process().api().await;
    let new = Member::start(&["--join", &old.invitation("10m").await]).await;
    let third = Member::start(&["--join", &old.invitation("10m").await]).await;
    let api = new.api(&old).await;
    voters(&api, 3).await;
    let mut caller = Caller::new(&api, 3).await;
    let call = caller.in_flight(&old).await;
    assert_eq!(api.control().release_rate_limits(release("day")).await.unwrap_err().code(), Code::FailedPrecondition);
    caller.provider.release(1);
    assert_eq!(call.finish().await.status, 200);
    assert_eq!(caller.status(&third).await, 200);
    remove(&api, &third).await;
    assert_eq!(counted(&api).await, [(2, 0)]);
    let mut other = caller.service.clone();
    other["metadata"]["name"] = json!("other");
    everywhere(&api, &api.apply(&[other]).await).await;

    assert_eq!(old.process.take().unwrap().signal("TERM").await.code, Some(0));
    old.restart(&["--cluster-listen", &address]).await;
    until("a leader", async || api.try_apply(&workload("bob").to_string()).await.ok()).await;
    caller.key = rotate(&api).await;
    api.core().delete_service(deletion("ai")).await.unwrap();
    caller.apply(&api).await;
    caller.service["spec"]["config"]["llm"]["plugins"][0]["tokenRateLimit"]["sharedAs"] = json!("team");
    caller.apply(&api).await;
    // Below level 7, a share doesn't name its node, so the removed one has left its spare behind.
    let freed = api.control().release_rate_limits(release("team")).await.unwrap().into_inner().micro_dollars;
    assert!((1..=3 * DOLLAR / 128).contains(&freed), "{freed}");
    assert_eq!([caller.status(&old).await, caller.status(&new).await], [200, 429]);
    assert_eq!(counted(&api).await, [(3, 0)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_a_day_ahead_spends_the_money_of_today() {
    if !has_faketime() {
        return;
    }
    let leader = Member::start_with_clock("+0").await;
    let right = Member::start(&["--join", &leader.invitation("10m").await]).await;
    let mut follower = Member::start(&["--join", &leader.invitation("10m").await]).await;
    let api = right.api(&leader).await;
    voters(&api, 3).await;
    let caller = Caller::new(&api, 3).await;
    assert_eq!(caller.status(&right).await, 200);
    // This makes the leader compare the clocks, which it otherwise does within 2 s of a join.
    nodes(&leader.api(&leader).await).await;
    leader.set_clock("+1d");
    assert_eq!(caller.status(&leader).await, 200);
    leader.set_clock("+0");
    follower.restart_with_clock("+1d").await;
    assert_eq!([caller.status(&follower).await, caller.status(&follower).await], [200, 429]);
    assert_eq!(counted(&api).await, [(3, 0)]);
    let by_day = SummarizeUsageRequest { by: vec!["day".to_owned()], ..SummarizeUsageRequest::default() };
    let rows = api.control().summarize_usage(by_day).await.unwrap().into_inner().rows;
    assert_eq!(rows.iter().map(|row| row.micro_dollars).collect::<Vec<_>>(), [3 * DOLLAR]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_that_was_stopped_for_a_week_begins_a_new_day() {
    if !has_faketime() {
        return;
    }
    let mut node = Member::start_with_clock("+0").await;
    let caller = Caller::new(&node.api(&node).await, 1).await;
    assert_eq!([caller.status(&node).await, caller.status(&node).await], [200, 429]);
    node.restart_with_clock("+7d").await;
    assert_eq!([caller.status(&node).await, caller.status(&node).await], [200, 429]);
}
