//! The budgets of tasks. Unless a test has other models, a call of `gpt-ok` costs a dollar.

use futures_util::future::join_all;
use octelium_api::{
    control::{
        CreateTaskRequest, EndTaskRequest, ListBatchesRequest, ListTasksRequest, ResetRateLimitsRequest,
        SummarizeUsageRequest,
    },
    core::credential_token,
};
use octelium_consensus::{Options, Replica};
use serde_json::{Value, json};

use crate::{
    fixtures::{
        containers::eventually,
        llm::{assert_error_event, counters},
    },
    support::{
        api::by_name,
        batches::{Account, calls::create_inline},
        http::{Connection, get},
        llm::{
            Gateway,
            ask::{Ask, Format, chat},
            exchange::Exchange,
        },
        manifest::resource,
        responses::Accounts,
        until,
    },
};

struct Task {
    id: String,
    token: String,
}

fn models() -> Value {
    json!({ "models": [
        { "name": "gpt-ok", "targets": [{ "config": "oai", "price": { "request": 1 } }] },
        { "name": "free", "targets": [{ "config": "oai", "model": "gpt-stalled", "price": { "input": "0" } }] },
        { "name": "unpriced", "targets": [{ "config": "oai", "model": "gpt-ok" }] },
    ] })
}

fn budget(name: &str, dollars: &str) -> CreateTaskRequest {
    CreateTaskRequest { name: name.to_owned(), budget: dollars.to_owned(), ..Default::default() }
}

fn ceiling(name: &str, dollars: &str) -> CreateTaskRequest {
    CreateTaskRequest { is_ceiling: true, ..budget(name, dollars) }
}

async fn start(gateway: &Gateway, parent: &str, request: CreateTaskRequest) -> Task {
    let created = gateway.api.with(parent).control().create_task(request).await.unwrap().into_inner();
    Task { id: created.task.unwrap().id, token: created.access_token }
}

async fn end(gateway: &Gateway, task: &Task) {
    gateway.api.with(&task.token).control().end_task(EndTaskRequest { task: task.id.clone() }).await.unwrap();
}

/// A node that is slow to report is left out of a list, so this asks again.
async fn has_spent(gateway: &Gateway, task: &Task, dollars: &str) {
    until(&format!("a task to have spent ${dollars}"), async || {
        let list = gateway.api.with(&task.token).control().list_tasks(ListTasksRequest::default()).await.ok()?;
        list.into_inner().items.iter().any(|one| one.id == task.id && one.spent == dollars).then_some(())
    })
    .await;
}

/// How many such requests pass before a budget refuses one for good, and that refusal.
async fn exhaust(gateway: &Gateway, ask: Ask) -> (usize, Exchange) {
    let mut passed = 0;
    for _ in 0..40 {
        // Each of these refusals may come at once, as during an election, or after a wait of seconds.
        let is_decided = |response: &Exchange| !matches!(response.short().1, "BUDGET_HELD" | "RATE_LIMIT_UNAVAILABLE");
        let response = eventually("a decision", async || Some(gateway.ask(&ask).await).filter(is_decided)).await;
        match response.short() {
            (200, _) => passed += 1,
            (429, "BUDGET_EXCEEDED") => return (passed, response),
            _ => panic!("{}", response.text()),
        }
    }
    panic!("no budget refuses");
}

#[track_caller]
fn assert_final(refusal: &Exchange, task: &str) {
    assert_eq!(refusal.short(), (429, "BUDGET_EXCEEDED"), "{}", refusal.text());
    assert!(refusal.text().contains(&format!("the budget of task `{task}`")), "{}", refusal.text());
    assert_eq!([refusal.header("x-should-retry"), refusal.header("retry-after")], [Some("false"), None]);
}

#[tokio::test]
async fn a_child_charges_its_ancestors_and_the_budgets_of_its_root() {
    let gateway = Gateway::serving(models()).await;
    let expiry = (chrono::Utc::now() + chrono::Days::new(30)).to_rfc3339();
    gateway
        .apply(&[resource("Credential", "agent", json!({ "type": "API_KEY", "user": "bob", "expiresAt": expiry }))])
        .await;
    let budgets = [("key", "agent", 5), ("user", "bob", 9), ("group", "interns", 9)];
    let daily = |(kind, name, total): (&str, &str, u8)| {
        resource("Budget", kind, json!({ "for": { kind: name }, "every": "DAY", "total": total }))
    };
    gateway.apply(&budgets.map(daily)).await;
    let credential_token::Type::AccessToken(key) = gateway.api.generate("agent").await else { panic!("no key") };
    let top = start(&gateway, &key.access_token, budget("job-top", "3")).await;
    let middle = start(&gateway, &top.token, budget("job-middle", "")).await;
    let leaf = start(&gateway, &middle.token, budget("job-leaf", "1")).await;

    assert_eq!(gateway.ask(&chat("unpriced").by(&middle.token)).await.code(), "UNPRICED");
    let (passed, refusal) = exhaust(&gateway, chat("gpt-ok").by(&leaf.token)).await;
    assert_final(&refusal, "job-leaf");
    assert_eq!((passed, refusal.header("ratelimit")), (1, Some("\"task/job-leaf\";r=0")));
    end(&gateway, &leaf).await;
    assert_eq!(exhaust(&gateway, chat("gpt-ok").by(&middle.token)).await.0, 2);
    has_spent(&gateway, &top, "3").await;
    assert_final(&gateway.ask(&Format::Messages.ask("gpt-ok").stream().by(&top.token)).await, "job-top");
    let refusal = gateway.ask(&Format::Responses.ask("gpt-ok").stream().by(&top.token)).await;
    assert_eq!(refusal.json()["error"]["type"], "insufficient_quota");

    let other = start(&gateway, &key.access_token, budget("job-other", "4")).await;
    let (passed, refusal) = exhaust(&gateway, chat("gpt-ok").by(&other.token)).await;
    assert!(passed == 2 && refusal.text().contains("the budget `key`"), "{passed} {}", refusal.text());
    for (name, ..) in budgets {
        until("the Budget to have all charges", async || {
            let status = gateway.api.core().get_budget(by_name(name)).await.ok()?.into_inner().status?;
            (status.total?.spent == "5").then_some(())
        })
        .await;
    }

    let by = ["user", "key"].map(str::to_owned).into();
    let usage =
        gateway.api.control().summarize_usage(SummarizeUsageRequest { by, ..Default::default() }).await.unwrap();
    let mut scraper = Connection::plain(gateway.nodes[0].process().metrics.unwrap()).await;
    let metrics = scraper.call(&get("metrics", "/metrics")).await.text();
    let shown = format!("{:?} {:?} {metrics}", usage.get_ref(), counters(&gateway.api).await);
    assert_eq!(usage.get_ref().rows.len(), 1);
    assert!(!shown.contains("job-") && !shown.contains(&top.id), "{shown}");

    gateway.api.control().reset_rate_limits(ResetRateLimitsRequest { selector: None, all: true }).await.unwrap();
    assert_final(&gateway.ask(&chat("gpt-ok").by(&top.token)).await, "job-top");
}

#[tokio::test]
async fn neither_a_crash_nor_work_that_outlives_a_child_escapes_the_parent() {
    let (mut gateway, batches, responses) = (Gateway::start().await, Account::start().await, Accounts::start().await);
    let services = [
        batches.serve(gateway.service("ai", json!({}))),
        responses.service(&gateway, "later", json!({})),
        gateway.service("flat", models()),
    ];
    gateway.apply(&services).await;
    let parent = start(&gateway, &gateway.ann, ceiling("parent", "3")).await;
    let child = start(&gateway, &parent.token, ceiling("child", "0.1")).await;
    let batch = |tokens| create_inline(&[Format::Messages.to("ok").max(tokens)]).token(&child.token);
    let background = |tokens| {
        Format::Responses.ask("one").at("later").max(tokens).with(json!({ "background": true })).by(&child.token)
    };
    assert_final(&gateway.call(batch(60_000)).await, "child");
    assert_final(&gateway.ask(&background(60_000)).await, "child");
    batches.hold();
    assert_eq!([gateway.call(batch(100)).await.status, gateway.ask(&background(100)).await.status], [200; 2]);
    end(&gateway, &child).await;
    batches.finish();
    responses.finish();
    until("both to be charged", async || {
        let list = gateway.api.control().list_batches(ListBatchesRequest::default()).await.ok()?;
        list.into_inner().batches.is_empty().then_some(())
    })
    .await;
    let usage = gateway.api.control().summarize_usage(SummarizeUsageRequest::default()).await.unwrap();
    let total = usage.into_inner().total.unwrap();
    assert_eq!(total.requests, 2);

    let call = chat("gpt-ok").at("flat").by(&parent.token);
    assert_eq!(gateway.ask(&call).await.status, 200);
    gateway.nodes[0].process.take().unwrap().kill().await;
    gateway.nodes[0].restart().await;
    assert_eq!(exhaust(&gateway, call).await.0, 1);

    gateway.nodes[0].process.take().unwrap().signal("TERM").await;
    let replica = Replica::open(Options::new(gateway.nodes[0].path("data/raft"))).await.unwrap();
    let state = replica.state();
    let accounts =
        Vec::from_iter(state.budgets().iter().map(|(_, account)| (account.name.key.clone(), account.used(0))));
    assert_eq!(accounts, [(parent.id.clone(), 2_000_000 + total.micro_dollars)]);
    replica.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn twenty_children_on_three_nodes_share_a_ceiling_and_end_with_the_log_in() {
    let gateway = Gateway::three().await;
    let login = gateway.api.login("agent", json!({}), &[]).await;
    let parent = start(&gateway, &login.access, ceiling("parent", "25")).await;
    let mut children = Vec::new();
    for number in 0..20 {
        let dollars = if number < 10 { "25" } else { "" };
        children.push((number % 3, start(&gateway, &parent.token, budget("child", dollars)).await));
    }
    // All nodes know the tasks once they know this.
    gateway.apply(&[gateway.service("ai", models())]).await;
    let by_each = |ask: Ask| children.iter().map(move |(node, child)| ask.clone().on(*node).by(&child.token));

    let outcomes = join_all(by_each(chat("gpt-ok")).map(|ask| exhaust(&gateway, ask))).await;
    assert_eq!([outcomes.iter().map(|(passed, _)| passed).sum(), gateway.openai.calls()], [25; 2]);
    outcomes[10..].iter().for_each(|(_, refusal)| assert_final(refusal, "parent"));
    has_spent(&gateway, &parent, "25").await;

    let mut streams = Vec::new();
    for ask in by_each(chat("free").stream()) {
        let mut stream = gateway.open(&ask).await;
        stream.read_until(|text| text.contains("Hello")).await;
        streams.push(stream);
    }
    gateway.api.log_out(&login.refresh).await.unwrap();
    for stream in streams {
        let cut = stream.finish().await;
        assert_error_event(Format::Chat, &cut);
    }
    gateway.openai.cancelled(20).await;
}
