//! Files and batches follow each provider's rules and limits.

use std::time::{Duration, Instant};

use octelium_api::{
    control::{ListBatchesRequest, PendingBatch, SummarizeUsageRequest},
    core::event::Type,
};
use serde_json::{Value, json};

use crate::support::{
    batches::{
        Account,
        calls::{create, lines, upload},
        faults::Fault,
    },
    http::{Call, get},
    llm::{
        Gateway,
        ask::{Ask, Format, chat},
    },
    until,
    upstream::answer,
};

struct Setup {
    gateway: Gateway,
    account: Account,
    fault: Fault,
}

impl Setup {
    async fn start(window_seconds: u64) -> Self {
        let (gateway, (account, fault)) =
            (Gateway::start().await, Account::with_faults(Duration::from_secs(window_seconds)).await);
        let providers =
            json!([{ "type": "AZURE", "url": account.url(), "fromSecret": "openai-key", "estimatePrices": true }]);
        gateway.apply(&[account.serve(gateway.service("ai", json!({ "providers": providers })))]).await;
        Self { gateway, account, fault }
    }

    async fn json(&self, call: Call) -> Value {
        let response = self.gateway.call(call.token(&self.gateway.ann)).await;
        assert_eq!(response.status, 200, "{}", response.text());
        response.json()
    }

    /// Returns the call that retrieves the batch.
    async fn run(&self, ask: Ask) -> Call {
        let file = self.json(upload("batch", lines(&[ask]))).await;
        let batch = self.json(create(file["id"].as_str().unwrap())).await;
        get("ai", &format!("/v1/batches/{}", batch["id"].as_str().unwrap()))
    }

    /// The path of one of a batch's files.
    async fn file(&self, batch: &Call, member: &str) -> String {
        format!("/v1/files/{}", self.json(batch.clone()).await[member].as_str().unwrap())
    }

    async fn pending_until(&self, is_reached: impl Fn(&[PendingBatch]) -> bool) {
        until("the pending batches", async || {
            let list = self.gateway.api.control().list_batches(ListBatchesRequest::default()).await.ok()?;
            is_reached(&list.into_inner().batches).then_some(())
        })
        .await;
    }

    /// How many requests are charged in the end, and how many of these by an estimate.
    async fn charged(&self) -> (u64, u64) {
        self.pending_until(<[_]>::is_empty).await;
        let request = SummarizeUsageRequest { by: vec!["user".into()], skip_latest: true, ..Default::default() };
        let rows = self.gateway.api.control().summarize_usage(request).await.unwrap().into_inner().rows;
        (rows[0].requests, rows[0].estimated_requests)
    }
}

#[tokio::test]
async fn files_that_appear_after_the_end_are_charged_and_served() {
    let setup = Setup::start(86_400).await;
    let (good, bad) = (setup.run(chat("gpt-ok")).await, setup.run(chat("gpt-ok").saying("fail")).await);
    let name_files = setup.account.finish_before_files();
    assert_eq!(setup.json(good.clone()).await["status"], "completed");
    setup.pending_until(|all| all.len() == 1 && all[0].problem.contains("no file")).await;
    name_files();
    for (batch, member) in [(good, "output_file_id"), (bad, "error_file_id")] {
        let file = setup.file(&batch, member).await;
        assert_eq!(setup.json(get("ai", &format!("{file}/content"))).await["custom_id"], "r0");
    }
    assert_eq!(setup.charged().await, (1, 0));
}

#[tokio::test]
async fn the_results_of_a_model_without_a_price_are_estimates() {
    let setup = Setup::start(86_400).await;
    for model in ["azure/gpt-5-mini", "azure/gpt-99"] {
        let batch = setup.run(chat(model)).await;
        setup.account.finish();
        assert_eq!(setup.json(batch).await["status"], "completed");
    }
    assert_eq!(setup.charged().await, (2, 1));

    let events = crate::fixtures::events::expect(&setup.gateway.api, Type::PriceUnknown, &["at provider azure"]).await;
    let detail = &events[0].detail;
    assert!(detail.starts_with("Its calls are charged at an estimate.") && detail.ends_with("by ann."), "{events:?}");
}

#[tokio::test]
async fn azures_batch_of_responses_outlasts_its_window() {
    let setup = Setup::start(1).await;
    // Failures make the leader poll it again soon.
    setup.account.fail(Some(("GET /openai/v1/batches", 500)));
    let batch = setup.run(Format::Responses.ask("azure/gpt-5-mini")).await;
    setup.run(chat("gpt-ok")).await;
    setup.pending_until(|all| all.len() == 1 && all[0].problem.contains("500")).await;
    setup.account.fail(None);
    // A change of the owner causes a poll.
    setup.gateway.apply(&[crate::support::manifest::resource("User", "ann", json!({ "type": "HUMAN" }))]).await;
    setup.pending_until(|all| all[0].problem.is_empty()).await;
    let cancels = setup.account.seen().into_iter().filter(|seen| seen.target.ends_with("/cancel"));
    assert_eq!(Vec::from_iter(cancels.map(|seen| seen.target.starts_with("/openai"))), [false]);
    setup.account.finish();
    assert_eq!(setup.json(batch).await["status"], "completed");
    setup.pending_until(<[_]>::is_empty).await;
}

#[tokio::test]
async fn polls_wait_for_as_long_as_the_provider_asks() {
    let (setup, began) = (Setup::start(86_400).await, Instant::now());
    setup.fault.set("GET /v1/batches/", "", || answer("429 Too Many Requests", &[("Retry-After", "4")], "{}"));
    setup.run(chat("gpt-ok")).await;
    let polls = || setup.account.seen().iter().filter(|seen| seen.target.starts_with("/v1/batches/")).count();
    until("the second poll", async || (polls() >= 2).then_some(())).await;
    assert!(began.elapsed() >= Duration::from_secs(4));
}

#[tokio::test]
async fn a_page_takes_few_requests_and_shows_nothing_of_others() {
    let setup = Setup::start(86_400).await;
    for (header, foreign, requests) in [("anthropic-version", 0, 1), ("x-other", 1000, 3)] {
        let mut ids = Vec::new();
        for _ in 0..6 {
            ids.insert(0, setup.json(upload("user_data", "text").header(header, "2023-06-01")).await["id"].take());
        }
        setup.account.add_foreign_files(foreign);
        let list = async || {
            let before = setup.account.seen().len();
            let page = setup.json(get("ai", "/v1/files").header(header, "2023-06-01")).await;
            assert_eq!(Vec::from_iter(page["data"].as_array().unwrap().iter().map(|file| file["id"].clone())), ids);
            setup.account.seen().len() - before
        };
        assert_eq!(list().await, requests);
        setup.fault.set("GET /v1/files?", "", || answer("400 Bad Request", &[], "{}"));
        list().await;
        setup.fault.clear();
    }
}
