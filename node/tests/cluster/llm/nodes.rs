//! Budgets and usage over three nodes, of which some die.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use octelium_api::control::SummarizeUsageRequest;
use serde_json::{Value, json};

use crate::{
    fixtures::llm::{assert_refused, count, counters},
    support::{
        api::deletion,
        by_tier,
        llm::{
            Gateway,
            ask::{Ask, Format, chat},
            budget,
            exchange::Exchange,
            with,
        },
        process::Process,
        until,
    },
};

/// How long a refused caller waits before it tries again.
const BACKOFF: Duration = Duration::from_millis(250);
/// Thousands of requests and an election, on a slow machine.
const PATIENCE: Duration = Duration::from_secs(180);

/// The leader's process, for the test to kill, and the other nodes.
async fn take_leader(gateway: &mut Gateway) -> (Process, Vec<usize>) {
    let leader = gateway.leader().await;
    (gateway.nodes[leader].process.take().unwrap(), (0..3).filter(|node| *node != leader).collect())
}

/// A request of a random size, which uses a random part of its maximum.
fn random_ask() -> Ask {
    let below = |end: u64| getrandom::u64().unwrap() % end;
    let (bytes, max) = (1 + below(400), 1 + below(200));
    let ask = chat(&format!("gpt-slow-{}-use-{}-{}", below(20), 10 + bytes / 3, 1 + below(max)));
    ask.saying(&"x".repeat(usize::try_from(bytes).unwrap())).max(max).streamed(below(2) == 0)
}

/// Many callers keep trying until the budget is spent. Returns what the provider billed, in hundredths of the budget.
async fn spend(dollars: u64, is_leader_killed: bool) -> f64 {
    // The callers and the budget shrink together, so the same part of it is in flight.
    let scale = by_tier(4, 1);
    let dollars = dollars as f64 / scale as f64;

    let mut gateway = Gateway::three().await;
    let limit = json!({ "budget": dollars.to_string(), "estimate": "BOUND", "outputCap": "CAP" });
    gateway.apply(&[gateway.service("ai", json!({ "plugins": [budget("all", limit)] }))]).await;
    let (leader, others) = take_leader(&mut gateway).await;
    let (gateway, began) = (&gateway, Instant::now());
    let percent = || gateway.openai.billed() as f64 / (dollars * 10_000.0);
    let callers = (0..200 / scale).map(async |caller| {
        let (mut node, mut is_refused) = (caller % 3, false);
        // Money that is held by others may still come back, so an early refusal doesn't mean that it is spent.
        while (!is_refused || percent() < 95.0) && began.elapsed() < PATIENCE {
            let answer = gateway.ask(&random_ask().on(node)).await;
            match answer.status {
                _ if !answer.is_whole => {
                    assert!(is_leader_killed && !others.contains(&node), "a healthy node broke off");
                    node = others[caller % 2];
                }
                200 => is_refused = false,
                status => {
                    assert!(status == 429 || status == 503, "{}", answer.text());
                    is_refused = status == 429;
                    tokio::time::sleep(BACKOFF).await;
                }
            }
        }
    });
    let fate = async {
        if !is_leader_killed {
            return leader;
        }
        for step in 1..=30 {
            until("more to be spent", async || (percent() >= f64::from(step)).then_some(())).await;
        }
        let directory = leader.data_dir.parent().unwrap().to_owned();
        leader.kill().await;
        // Its share of a ceiling stays held until it is back.
        Process::start(&directory, &["--cluster-listen", "127.0.0.1:0"], &[]).await.unwrap()
    };
    let _alive = tokio::join!(join_all(callers), fate);
    println!("{} requests spent {:.2} % in {:?}", gateway.openai.calls(), percent(), began.elapsed());
    percent()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_on_three_nodes_spend_a_budget_and_no_more() {
    let percent = spend(1, false).await;
    assert!((95.0..=100.0).contains(&percent), "{percent}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ceiling_is_spent_and_holds_although_the_leader_is_killed() {
    // The requests on the killed node are charged about what they had reserved: $0.10, if all its callers are in flight.
    let percent = spend(3, true).await;
    assert!((95.0..=100.0).contains(&percent), "{percent}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_callers_on_two_nodes_only_one_gets_the_last_cent_while_the_leader_is_killed() {
    let mut gateway = Gateway::three().await;
    let models = json!([{ "name": "ok", "targets": [{ "config": "oai", "price": { "request": "0.01" } }] }]);
    let each =
        budget("each", json!({ "budget": "0.02", "mode": "STRICT", "key": { "eval": "ctx.request.llm.texts[0]" } }));
    gateway.apply(&[gateway.service("ai", json!({ "models": models, "plugins": [each] }))]).await;
    let (leader, others) = take_leader(&mut gateway).await;
    let ask = |race: usize, side: usize| chat("ok").saying(&format!("race {race}")).on(others[side]);
    const RACES: usize = 40;
    for race in 0..RACES {
        assert_eq!(gateway.ask(&ask(race, race % 2)).await.status, 200);
    }
    let decided = async |ask: Ask| {
        let is_decided = |answer: &Exchange| answer.status != 503 && answer.code() != "BUDGET_HELD";
        let answer = until("a decision", async || Some(gateway.ask(&ask).await).filter(is_decided)).await;
        if answer.status != 200 {
            assert_refused(&answer, 429, "octelium_budget_exceeded");
        }
        usize::from(answer.status == 200)
    };
    // The races start one after another as the provider is called, so that the leader dies in their middle.
    let races = (0..RACES).map(async |race| {
        gateway.openai.called(RACES + race / 4).await;
        let (one, other) = tokio::join!(decided(ask(race, 0)), decided(ask(race, 1)));
        one + other
    });
    let (winners, ()) = tokio::join!(join_all(races), async {
        gateway.openai.called(RACES + 2).await;
        leader.kill().await;
    });
    assert!(winners.iter().all(|count| *count <= 1), "{winners:?}");
    assert_eq!(gateway.calls(), RACES + winners.iter().sum::<usize>());
    let api = gateway.api_at(others[0]).await;
    let found = until("the counters", async || Some(counters(&api).await).filter(|found| found.len() == RACES)).await;
    assert!(found.iter().all(|counter| counter.used + counter.held <= 20_000), "charged twice: {found:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_a_budget_follows_on_unavailable() {
    let mut gateway = Gateway::three().await;
    let service = |name: &str| {
        let plugin = budget("day", json!({ "limit": 1000, "scope": "OUTPUT", "onUnavailable": name.to_uppercase() }));
        // Without a leader, Sessions are refused before any budget.
        let anonymous = json!({ "spec": { "isAnonymous": true, "authorization": null } });
        with(gateway.service(name, json!({ "plugins": [plugin] })), anonymous)
    };
    gateway.apply(&[service("deny"), service("allow")]).await;
    for mut node in gateway.nodes.split_off(1) {
        node.process.take().unwrap().kill().await;
    }
    let ask = async |service| gateway.call(chat("gpt-ok").max(100).at(service).anonymous()).await;
    let (denied, allowed) = tokio::join!(ask("deny"), ask("allow"));
    assert_eq!((denied.short(), allowed.status, gateway.calls()), ((503, "RATE_LIMIT_UNAVAILABLE"), 200, 1));
    assert_eq!(denied.json()["error"]["type"], "server_error");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_equals_the_access_logs_although_a_node_stops() {
    let mut gateway = Gateway::three().await;
    gateway.apply(&[gateway.service("ai", json!({}))]).await;
    let stopping = gateway.nodes[2].process.take().unwrap();
    let callers = (0..10).map(async |caller: usize| {
        for turn in 0..100 {
            let format = Format::ALL[turn % 6];
            let ask = format.to(["ok", "tools", "use-7-3", "cut", "nousage", "s400", "ok"][turn % 7]).max(100);
            let ask = ask.streamed(turn % 5 < 2).by(if caller < 5 { &gateway.ann } else { &gateway.bob });
            gateway.ask(&ask.on((caller + turn) % if turn < 60 { 3 } else { 2 })).await;
        }
    });
    let (_, exit) = tokio::join!(join_all(callers), async {
        // In steps, so that a busy machine only has to make progress.
        for count in [50, 100, 150] {
            gateway.openai.called(count).await;
        }
        stopping.signal("TERM").await
    });
    assert_eq!(exit.code, Some(0), "{exit:?}");
    gateway.api.core().delete_user(deletion("bob")).await.unwrap();

    let sums = |user: &str| {
        let records = gateway.nodes.iter().flat_map(|node| node.records("caller-"));
        let mut infos: Vec<Value> =
            records.filter(|record| record["entry"]["common"]["userRef"]["name"] == user).collect();
        infos.retain(|record| record["entry"]["info"]["llm"]["type"] != "STREAM_START");
        let members = ["usage/inputTokens", "usage/outputTokens", "usage/cacheReadInputTokens", "cost"];
        members.map(|member| {
            infos
                .iter()
                .filter_map(|record| record.pointer(&format!("/entry/info/llm/{member}")))
                .map(count)
                .sum::<u64>()
        })
    };
    let began = Instant::now();
    until("usage to equal the logs", async || {
        let request = SummarizeUsageRequest { by: vec!["user".to_owned()], ..SummarizeUsageRequest::default() };
        let rows = gateway.api.control().summarize_usage(request).await.unwrap().into_inner().rows;
        let told = ["ann", "bob"].map(|user| {
            let row = rows.iter().find(|row| row.names == [user]);
            row.map(|row| [row.input_tokens, row.output_tokens, row.cache_read_tokens, row.micro_dollars])
        });
        let logged = ["ann", "bob"].map(|user| Some(sums(user)));
        assert!(told == logged || began.elapsed().as_secs() < 15, "{told:?}, but the logs have {logged:?}");
        (told == logged).then_some(())
    })
    .await;
    assert!(sums("bob").iter().all(|sum| *sum > 0));
}
