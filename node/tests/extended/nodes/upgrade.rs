//! A cluster with real nodes of the last release, or of an earlier one where a test needs a node that lacks something.

use std::{fs, path::Path, process::Stdio};

use octelium_api::{
    control::{GetTrafficRequest, SetLockRequest, SummarizeUsageRequest},
    level::Level,
    meta::ObjectReference,
};
use serde_json::{Value, json};
use tokio::process::Command;
use tonic::{Code, Status};

use super::levels::{empty, start_old};
use crate::{
    LAST_RELEASE, RELEASE_0_4, RELEASE_0_5,
    fixtures::{
        nodes::{
            Member,
            budgets::{Caller, DOLLAR, counted},
            everywhere, nodes, voters,
        },
        teams::{key, team},
    },
    ports::free,
    support::{
        api::{Api, by_name},
        cluster::DOMAIN,
        http::{Connection, get},
        llm::{
            ask::{Ask, Format, chat},
            model, person, with,
        },
        manifest::{resource, secret, service},
        mcp::{
            self, Client, LEGACY,
            server::{self, Server},
        },
        process::client_program,
        provider::{Provider, Vendor},
        soon, tool, until,
        upstream::Upstream,
    },
};

const LEVEL_0_4: Level = Level::NOTIFIERS;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Version {
    Old,
    New,
}

pub fn api_at(member: &Member) -> Api {
    Api::anonymous(member.process().https, &member.process().ca_file(), &format!("octelium-api.{DOMAIN}"))
}

#[test]
fn the_last_release_is_the_newest_that_is_listed() {
    let newest = include_str!("../../../../.ci/releases").split(' ').next();
    assert_eq!(LAST_RELEASE.split('/').nth(1), newest);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_changes_and_spending_survive_a_rollback_and_a_rolling_upgrade() {
    let approved = resource("Policy", "approved", json!({ "require": [{ "writes": true, "approval": {} }] }));
    roll_back_and_upgrade(LAST_RELEASE, Level::AGENTS, &[approved]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_changes_and_spending_survive_a_rollback_to_0_5_and_a_rolling_upgrade() {
    let rule = json!({ "effect": "ALLOW", "condition": { "matchAny": true }, "mark": "untrusted" });
    let marking = resource("Policy", "marking", json!({ "rules": [rule] }));
    roll_back_and_upgrade(RELEASE_0_5, Level::TASKS, &[marking]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_changes_and_spending_survive_a_rollback_to_0_4_and_a_rolling_upgrade() {
    roll_back_and_upgrade(RELEASE_0_4, LEVEL_0_4, &[]).await;
}

/// `level` is the release's. If a Notifier doesn't need it, one of the resources in `newest` must.
async fn roll_back_and_upgrade(release: &str, level: Level, newest: &[Value]) {
    let Some(release) = tool(release) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let addresses = [free(), free(), free()].map(|address| address.to_string());
    let start = async |member: &mut Member, index: usize, version: Version, more: &[&str]| {
        let arguments = [&["--cluster-listen", addresses[index].as_str()], more].concat();
        match version {
            Version::Old => start_old(&release, member, &arguments).await.unwrap(),
            Version::New => member.restart(&arguments).await,
        }
    };

    // Each version admits the other.
    let mut versions = [Version::Old, Version::New, Version::Old];
    let mut members = [empty(), empty(), empty()];
    start(&mut members[0], 0, versions[0], &[]).await;
    let api = members[0].process().api().await;
    for index in [1, 2] {
        let invitation = members[index - 1].invitation("10m").await;
        start(&mut members[index], index, versions[index], &["--join", &invitation]).await;
    }
    voters(&api, 3).await;
    let root_token = fs::read_to_string(members[0].data().join("root.token")).unwrap();
    let root = api_at(&members[0]).try_log_in(&root_token, &[]).await.unwrap().access_token;

    let (upstream, tools) = (Upstream::ok().await, Server::start("m0", LEGACY).await);
    tools.state().tools = vec![server::tool("session", true)];
    let configs = ["one", "two"].map(|name| mcp::config(name, &tools.url()));
    // This raises the cluster to the release's level, so that nodes use the newest forms that both versions know.
    let notifier =
        resource("Notifier", "ops", json!({ "webhook": { "url": upstream.url() }, "events": ["BUDGET_SPENT"] }));
    api.apply(&[newest, &[notifier, mcp::service(&configs, json!({}))]].concat()).await;
    let token = api.caller("bob").await;
    let caller = Caller::new(&api, 30).await;
    let client = Client::connect(members[0].process().http, LEGACY, Some(&token)).await;
    let session = client.text("one_session", json!({})).await;

    let steps = [(1, Version::Old), (2, Version::New), (0, Version::New), (1, Version::New), (2, Version::Old)];
    let mut dollars = 0;
    for (step, (index, version)) in steps.into_iter().enumerate() {
        let exit = members[index].process.take().unwrap().signal("TERM").await;
        assert_eq!(exit.code, Some(0), "{exit:?}");
        start(&mut members[index], index, version, &[]).await;
        versions[index] = version;
        let api = api_at(&members[index]).with(&root);
        voters(&api, 3).await;

        let name = format!("step-{step}");
        let document = service(&name, &upstream.url(), json!({})).to_string();
        everywhere(&api, &until("a leader", async || api.try_apply(&document).await.ok()).await).await;
        for member in &members {
            let (address, request) = (member.process().http, get(&name, "/").token(&token));
            until("the new Service", async || {
                (Connection::plain(address).await.call(&request).await.status == 200).then_some(())
            })
            .await;
            assert_eq!(client.at(address).text("one_session", json!({})).await, session, "{versions:?}");
            assert_eq!(caller.status(member).await, 200, "{versions:?}");
            dollars += 1;
        }
        let what = format!("a count of {dollars} dollars with {versions:?}");
        until(&what, async || (counted(&api).await == [(dollars, 0)]).then_some(())).await;

        let cluster = voters(&api, 3).await;
        assert_eq!(Level(cluster.level), level, "{versions:?}: {cluster:?}");
    }
}

/// Tries each thing that needs [`Level::MEMBERS`].
async fn use_members(api: &Api) -> Vec<Result<(), Status>> {
    let end = (chrono::Utc::now() + chrono::Days::new(1)).to_rfc3339();
    let mut results = Vec::new();
    for document in [
        team("red", json!({ "members": { "users": ["lea"] } })),
        team("red", json!({ "sharedServices": [{ "name": "tools", "tools": ["read"] }] })),
        team("red", json!({ "sharedServices": [{ "name": "orders", "operations": ["list"] }] })),
        resource("Credential", "for-red", json!({ "type": "API_KEY", "user": "lea", "expiresAt": end, "team": "red" })),
        resource(
            "Credential",
            "plain",
            json!({ "type": "API_KEY", "user": "lea", "expiresAt": end, "withoutRoles": true }),
        ),
        resource("ClusterConfig", "default", json!({ "authorization": { "explicitAdministrators": true } })),
    ] {
        results.push(api.try_apply(&document.to_string()).await.map(drop));
    }
    let r#ref = Some(ObjectReference { name: "red".to_owned(), ..Default::default() });
    let lock = SetLockRequest { kind: "Namespace".to_owned(), r#ref, is_locked: true };
    results.push(api.control().set_lock(lock).await.map(drop));
    results
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_wait_for_the_last_old_node_while_a_team_keeps_one_bill() {
    let Some(release) = tool(RELEASE_0_4) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let (new, mut old) = (Member::start(&[]).await, empty());
    start_old(&release, &mut old, &["--join", &new.invitation("10m").await]).await.unwrap();
    let api = new.api(&new).await;
    let mut caller = Caller::new(&api, 30).await;
    let lea = api.with(&person(&api, "lea", &["red-leads"]).await);
    api.apply(&[team("red", json!({ "sharedServices": [{ "name": "ai" }] }))]).await;
    caller.key = key(&lea, "bot.red", json!({})).await.unwrap();
    let budget = json!({ "for": { "team": "red" }, "every": "MONTH", "total": 100, "perUser": 50 });
    everywhere(&api, &api.apply(&[resource("Budget", "red", budget)]).await).await;

    let call_both = async |other: &Member, dollars: u64| {
        assert_eq!([caller.status(&new).await, caller.status(other).await], [200; 2]);
        until(&format!("{dollars} dollars in the team's usage and Budget"), async || {
            let request = SummarizeUsageRequest { team: "red".to_owned(), ..Default::default() };
            let usage = lea.control().summarize_usage(request).await.ok()?.into_inner().total?;
            let budget = lea.core().get_budget(by_name("red")).await.ok()?.into_inner().status?;
            let spent = Vec::from_iter(budget.total.into_iter().chain(budget.users).map(|it| it.spent));
            (usage.micro_dollars == dollars * DOLLAR && spent == vec![dollars.to_string(); 2]).then_some(())
        })
        .await;
    };
    call_both(&old, 2).await;
    for (index, result) in use_members(&api).await.into_iter().enumerate() {
        let names_node = |it: &Status| it.code() == Code::FailedPrecondition && it.message().contains(&old.id());
        assert!(result.as_ref().is_err_and(names_node), "{index}: {result:?}");
    }
    assert!(Level(nodes(&api).await.level) <= LEVEL_0_4);

    old.process.take().unwrap().signal("TERM").await;
    old.restart(&[]).await;
    let members = team("red", json!({ "sharedServices": [{ "name": "ai" }], "members": { "users": ["ann"] } }));
    everywhere(&api, &until("the upgrade", async || api.try_apply(&members.to_string()).await.ok()).await).await;
    call_both(&old, 4).await;
    let results = use_members(&api).await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statistics_name_an_old_node_that_lacks_the_period() {
    let Some(release) = tool(RELEASE_0_4) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut old = empty();
    start_old(&release, &mut old, &[]).await.unwrap();
    let at_old = old.process().api().await;
    let new = Member::start(&["--join", &old.invitation("10m").await]).await;
    let at_new = new.api(&old).await;
    // The nodes that have answered, those that are missing, and the warnings.
    for (api, days, expected) in [(&at_old, 1, (2, 0, 0)), (&at_new, 1, (2, 0, 1)), (&at_new, 14, (1, 1, 0))] {
        let request = GetTrafficRequest { since_seconds: days * 86_400, ..Default::default() };
        until(&format!("{expected:?} for {days} days"), async || {
            let all = api.control().get_traffic(request.clone()).await.ok()?.into_inner();
            ((all.nodes, all.missing_nodes.len(), all.warnings.len()) == expected).then_some(())
        })
        .await;
    }
}

/// Waits until the node answers a call to a model with success.
async fn answer_at(member: &Member, ask: &Ask, token: &str) -> Value {
    until("a model's answer", async || {
        let answer = Connection::plain(member.process().http).await.call(&ask.call(token)).await;
        println!("{} {}", answer.status, answer.text());
        (answer.status == 200).then(|| answer.json())
    })
    .await
}

/// An `octeliumctl` that calls this member with this token.
pub fn client_of(program: &Path, member: &Member, token: &str) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("OCTELIUM_HOME", "mem").env("OCTELIUM_DOMAIN", DOMAIN);
    command.env("OCTELIUM_ACCESS_TOKEN", token).env("OCTELIUM_CA_FILE", member.process().ca_file());
    command.env("OCTELIUM_ADDRESS", member.process().https.to_string()).stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// What `octeliumctl logs` prints: the records, and its warnings or errors.
async fn logs_of_wanted_model(program: &Path, member: &Member, root: &str) -> (String, String) {
    let mut command = client_of(program, member, root);
    command.args(["logs", "--since", "1h", "--model", "wanted-model", "-o", "json"]);
    let output = soon("the end of octeliumctl", Box::pin(command.output())).await.unwrap();
    (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
}

/// The gateway translates for these models, so it stores their conversations itself.
fn translated_models() -> Value {
    let models = ["wanted-model", "other-model"].map(|name| model(name, &["default/claude-ok"]));
    let auth = json!({ "custom": { "header": "x-api-key", "value": { "fromSecret": "key" } } });
    json!({ "auth": auth, "translation": { "upstreamProtocol": "ANTHROPIC" }, "models": models })
}

/// Asks `octeliumctl logs` for one of two models, at the only upgraded member and at an old one.
async fn assert_searches_by_model(members: &[Member], root: &str, token: &str) {
    let Some(program) = client_program("octeliumctl") else { return };
    for member in members {
        for name in ["other-model", "wanted-model"] {
            Box::pin(answer_at(member, &chat(name), token)).await;
        }
    }
    let logs = async |member: &Member| logs_of_wanted_model(&program, member, root).await;
    until("the records of all nodes", async || {
        let (records, errors) = logs(&members[0]).await;
        println!("{errors}");
        assert!(records.lines().all(|line| line.contains("wanted-model")), "{records}");
        (records.lines().count() >= members.len() && errors.contains("older version")).then_some(())
    })
    .await;
    let (records, errors) = logs(&members[1]).await;
    assert!(records.is_empty() && errors.contains("can't select records"), "{records}{errors}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conversation_survives_a_rolling_upgrade_and_what_lasts_waits_for_the_last_old_node() {
    let Some(release) = tool(RELEASE_0_4) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let addresses = [free(), free(), free()].map(|address| address.to_string());
    let mut members = [empty(), empty(), empty()];
    start_old(&release, &mut members[0], &["--cluster-listen", addresses[0].as_str()]).await.unwrap();
    let api = members[0].process().api().await;
    for index in [1, 2] {
        let invitation = members[0].invitation("10m").await;
        let arguments = ["--cluster-listen", addresses[index].as_str(), "--join", invitation.as_str()];
        start_old(&release, &mut members[index], &arguments).await.unwrap();
    }
    voters(&api, 3).await;
    let root_token = fs::read_to_string(members[0].data().join("root.token")).unwrap();
    let root = api_at(&members[0]).try_log_in(&root_token, &[]).await.unwrap().access_token;

    let (provider, upstream) = (Provider::start(Vendor::Anthropic).await, Upstream::ok().await);
    let llm = translated_models();
    let ai = |llm: Value| service("ai", &provider.url(), json!({ "mode": "LLM", "config": { "llm": llm } }));
    // It raises the cluster to the release's level.
    let notifier =
        resource("Notifier", "ops", json!({ "webhook": { "url": upstream.url() }, "events": ["BUDGET_SPENT"] }));
    let token = api.caller("bob").await;
    everywhere(&api, &api.apply(&[notifier, secret("key", &Vendor::Anthropic.key()), ai(llm.clone())]).await).await;
    let first = Box::pin(answer_at(&members[0], &Format::Responses.ask("other-model").saying("plum"), &token)).await;
    let next = Format::Responses.ask("other-model").with(json!({ "previous_response_id": first["id"] }));

    let url = format!("file://{}/archive", members[0].directory.path().display());
    let lasting = [
        ("keepContent", ai(with(llm, json!({ "recordContent": true, "keepContent": "7d" })))),
        ("spec.archive", resource("ClusterConfig", "default", json!({ "archive": { "url": url, "records": true } }))),
    ];
    for index in [0, 1, 2] {
        members[index].process.take().unwrap().signal("TERM").await;
        members[index].restart(&["--cluster-listen", addresses[index].as_str()]).await;
        let api = api_at(&members[index]).with(&root);
        voters(&api, 3).await;
        for member in &members {
            Box::pin(answer_at(member, &next, &token)).await;
            assert!(provider.last_json().to_string().contains("plum"), "after node {index}");
        }
        if index == 0 {
            Box::pin(assert_searches_by_model(&members, &root, &token)).await;
        }
        let is_mixed = index < 2;
        for (field, document) in &lasting {
            until(field, async || {
                let Err(refusal) = api.try_apply(&document.to_string()).await else {
                    assert!(!is_mixed, "{field} was accepted beside an old node");
                    return Some(());
                };
                println!("{refusal:?}");
                let names_field = refusal.code() == Code::FailedPrecondition && refusal.message().contains(*field);
                (is_mixed && names_field).then_some(())
            })
            .await;
        }
        assert_eq!(Level(nodes(&api).await.level), if is_mixed { LEVEL_0_4 } else { Level::ARCHIVE });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_conversations_and_records_pass_between_the_last_release_and_this_version() {
    pass_between_versions(LAST_RELEASE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_conversations_and_records_pass_between_0_5_and_this_version() {
    pass_between_versions(RELEASE_0_5).await;
}

async fn pass_between_versions(release: &str) {
    let Some(release) = tool(release) else { return };
    let Some(octeliumctl) = client_program("octeliumctl") else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();

    // This member stays old, so that no later level closes the other's way back.
    let mut old = empty();
    start_old(&release, &mut old, &[]).await.unwrap();
    let api = old.process().api().await;
    let address = free().to_string();
    let listen = ["--cluster-listen", address.as_str()];
    let mut other = Member::start(&["--cluster-listen", &address, "--join", &old.invitation("10m").await]).await;
    let root_token = fs::read_to_string(old.data().join("root.token")).unwrap();
    let root = api_at(&old).try_log_in(&root_token, &[]).await.unwrap().access_token;

    let provider = Provider::start(Vendor::Anthropic).await;
    let llm = with(translated_models(), json!({ "recordContent": true, "keepContent": "7d" }));
    let ai = service("ai", &provider.url(), json!({ "mode": "LLM", "config": { "llm": llm } }));
    let token = api.caller("bob").await;
    everywhere(&api, &api.apply(&[secret("key", &Vendor::Anthropic.key()), ai]).await).await;

    for (version, word, calls) in [(Version::Old, "plum", 1), (Version::New, "quince", 2)] {
        // One version writes these, and after the restart the other reads them.
        let at_other = api_at(&other).with(&root);
        let task = until("a task", async || at_other.try_task(&token, json!({})).await.ok()).await;
        let first = answer_at(&other, &Format::Responses.ask("wanted-model").saying(word), &token).await;

        other.process.take().unwrap().signal("TERM").await;
        match version {
            Version::Old => start_old(&release, &mut other, &listen).await.unwrap(),
            Version::New => other.restart(&listen).await,
        }

        let next = Format::Responses.ask("other-model").with(json!({ "previous_response_id": first["id"] }));
        for member in [&old, &other] {
            answer_at(member, &chat("other-model"), &task.token).await;
            answer_at(member, &next, &token).await;
            assert!(provider.last_json().to_string().contains(word), "{version:?}");

            until("the records from before the restart", async || {
                let (records, errors) = logs_of_wanted_model(&octeliumctl, member, &root).await;
                println!("{errors}");
                (records.lines().count() >= calls).then_some(())
            })
            .await;
            until("the statistics of both nodes", async || {
                let request = GetTrafficRequest { since_seconds: 14 * 86_400, ..Default::default() };
                let all = api_at(member).with(&root).control().get_traffic(request).await.ok()?.into_inner();
                (all.nodes == 2 && all.missing_nodes.is_empty()).then_some(())
            })
            .await;
        }
    }
}
