//! A cluster with real nodes of release 0.3.0.

use std::{path::Path, process::Stdio};

use octelium_api::{
    control::{ApplyRequest, ReadAccessLogRequest, SummarizeUsageRequest},
    level::Level,
};
use serde_json::{Value, json};
use tokio::process::Command;
use tonic::Code;

use crate::{
    RELEASE_0_3,
    fixtures::{
        nodes::{Member, arguments, everywhere, nodes, voters},
        teams::{open_service, team},
    },
    support::{
        api::{Api, by_name},
        http::{Connection, get},
        llm::{
            ask::{Format, chat},
            person,
        },
        manifest::{self, resource, rule, service},
        process::{Exit, Process},
        provider::{Provider, Vendor},
        tool, until,
        upstream::Upstream,
    },
};

pub fn empty() -> Member {
    Member { directory: tempfile::tempdir().unwrap(), process: None }
}

pub async fn start_old(program: &Path, member: &mut Member, more: &[&str]) -> Result<(), Exit> {
    let mut command = Command::new(program);
    command.env_clear().env("NO_COLOR", "1").stdin(Stdio::null()).kill_on_drop(true);
    member.process = Some(Process::start_by(command, member.directory.path(), &arguments(more), &[]).await?);
    Ok(())
}

fn models(provider: &Provider, max_output_tokens: u32) -> Value {
    let targets = json!([{ "config": "default", "maxOutputTokens": max_output_tokens }]);
    let config = json!({ "llm": { "models": [{ "name": "ok", "targets": targets }] } });
    service(
        "ai",
        &provider.url(),
        json!({ "mode": "LLM", "authorization": { "policies": ["allow-all"] }, "config": config }),
    )
}

/// Has the nodes report, until the log has so many requests.
async fn record_usage(api: &Api, requests: u64) {
    until("the usage", async || {
        let usage = api.control().summarize_usage(SummarizeUsageRequest::default()).await.ok()?.into_inner();
        (usage.total?.requests == requests).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_field_waits_for_the_last_old_member_and_then_keeps_old_nodes_out() {
    let Some(release) = tool(RELEASE_0_3) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let provider = Provider::start(Vendor::Own).await;
    // Each version admits the other.
    let (mut founder, mut last) = (empty(), empty());
    start_old(&release, &mut founder, &[]).await.unwrap();
    founder.process().api().await;
    let new = Member::start(&["--join", &founder.invitation("10m").await]).await;
    start_old(&release, &mut last, &["--join", &new.invitation("10m").await]).await.unwrap();
    let api = new.api(&founder).await;
    voters(&api, 3).await;
    let token = api.caller("ann").await;
    let sent_by = async |member: &Member| {
        let answer = Connection::plain(member.process().http).await.call(&chat("ok").max(32_000).call(&token)).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        let sent = provider.last_json();
        sent["max_completion_tokens"].as_u64().or(sent["max_tokens"].as_u64()).unwrap()
    };
    everywhere(&api, &api.apply(&[models(&provider, 0)]).await).await;
    assert_eq!([sent_by(&last).await, sent_by(&new).await], [32_000; 2]);
    let gives_owned_ids = async |member: &Member| {
        let answer =
            Connection::plain(member.process().http).await.call(&Format::Responses.ask("ok").call(&token)).await;
        octelium_tokens::owned::is_owned(answer.json()["id"].as_str().unwrap())
    };
    assert!(!gives_owned_ids(&new).await, "the old members couldn't open them");
    // A report after the upgrade would raise the level.
    record_usage(&api, 3).await;

    let before = api.core().get_service(by_name("ai")).await.unwrap().into_inner();
    let apply = async |dry_run| {
        let changes = manifest::read(&models(&provider, 100).to_string()).unwrap();
        api.control().apply(ApplyRequest { changes, dry_run, ..ApplyRequest::default() }).await
    };
    let mut old = vec![last.id(), founder.id()];
    for member in [&mut founder, &mut last] {
        for dry_run in [true, false] {
            let refusal = apply(dry_run).await.unwrap_err();
            let (message, field) =
                (refusal.message(), "`spec.config.llm.models[0].targets[0].maxOutputTokens` in Service `ai");
            assert_eq!(refusal.code(), Code::FailedPrecondition, "{message}");
            assert!(message.contains(field) && old.iter().any(|id| message.contains(id)), "{message}");
        }
        assert_eq!(api.core().get_service(by_name("ai")).await.unwrap().into_inner(), before);
        member.process.take().unwrap().kill().await;
        member.restart(&[]).await;
        voters(&api, 3).await;
        old.pop();
    }

    // Neither the upgrade nor a dry run closes the way back.
    apply(true).await.unwrap();
    last.process.take().unwrap().kill().await;
    start_old(&release, &mut last, &[]).await.unwrap();
    voters(&api, 3).await;
    assert_eq!(apply(false).await.unwrap_err().code(), Code::FailedPrecondition);
    last.process.take().unwrap().kill().await;
    last.restart(&[]).await;
    voters(&api, 3).await;

    everywhere(&api, &apply(false).await.unwrap().into_inner()).await;
    assert_eq!(nodes(&api).await.level, Level::RECORDED.0);
    assert_eq!([sent_by(&founder).await, sent_by(&last).await], [100; 2]);
    record_usage(&api, 5).await;
    assert_eq!(nodes(&api).await.level, Level::LEDGER.0);

    // The old version now refuses the data rather than drop the field, and leaves it whole.
    last.process.take().unwrap().kill().await;
    let exit = start_old(&release, &mut last, &[]).await.unwrap_err();
    assert!(exit.errors.contains("this program doesn't know"), "{exit:?}");
    last.restart(&[]).await;
    assert_eq!(sent_by(&last).await, 100);

    let (mut late, invitation) = (empty(), last.invitation("10m").await);
    let exit = start_old(&release, &mut late, &["--join", &invitation]).await.unwrap_err();
    assert!(exit.errors.contains("features that the node's version lacks: upgrade the node"), "{exit:?}");
    assert_eq!(nodes(&api).await.nodes.len(), 3);
    late.restart(&["--join", &invitation]).await;
    assert_eq!(sent_by(&late).await, 100, "the token wasn't used up");
    assert!(gives_owned_ids(&new).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn teams_wait_for_the_last_old_member_and_then_span_the_nodes() {
    let Some(release) = tool(RELEASE_0_3) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let (founder, mut other, upstream) = (Member::start(&[]).await, empty(), Upstream::ok().await);
    start_old(&release, &mut other, &["--join", &founder.invitation("10m").await]).await.unwrap();
    let api = founder.api(&founder).await;
    let token = person(&api, "ann", &["payments-leads"]).await;
    let payments = team("payments", json!({ "upstreams": [upstream.address] }));
    let on_resources = resource("Policy", "no-secrets", json!({ "rules": [rule("DENY", "ctx.api.kind == 'Secret'")] }));
    let policy = |rule| resource("Policy", "refunds", json!({ "rules": [rule] }));
    let asking = policy(json!({ "effect": "ALLOW", "condition": { "matchAny": true }, "approval": {} }));
    let on_operations = policy(rule("DENY", "ctx.request.openapi.operation == 'refund'"));
    for (document, feature) in [
        (&payments, "`spec.team`"),
        (&on_resources, "`ctx.api`"),
        (&asking, "approval`"),
        (&on_operations, "`ctx.request.openapi`"),
    ] {
        let refusal = api.try_apply(&document.to_string()).await.unwrap_err();
        assert!(refusal.code() == Code::FailedPrecondition && refusal.message().contains(feature), "{refusal:?}");
    }

    other.process.take().unwrap().kill().await;
    other.restart(&[]).await;
    let documents = manifest::text(&[payments, on_resources, service("wiki", &upstream.url(), json!({}))]);
    until("the upgrade", async || api.try_apply(&documents).await.ok()).await;
    let ann = api.with(&token);
    everywhere(&api, &ann.apply(&[open_service("orders.payments", &upstream.url(), json!({}))]).await).await;
    for host in ["wiki", "orders.payments"] {
        assert_eq!(Connection::plain(other.process().http).await.call(&get(host, "/").token(&token)).await.status, 200);
    }
    let records = until("the other node's record", async || {
        let pages = ann.control().read_access_log(ReadAccessLogRequest::default()).await.ok()?.into_inner().pages;
        Some(Vec::from_iter(pages.into_iter().flat_map(|page| page.records))).filter(|records| !records.is_empty())
    })
    .await;
    assert!(records.len() == 1 && records[0].contains("orders.payments"), "{records:?}");
}
