//! Compares the cluster's usage with what the mock providers have served. Each of their responses has the same cost,
//! except at three Services that are compared on their own.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::atomic::Ordering::Relaxed,
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{
    Soak,
    control::{CONTROL, text},
};
use crate::llm::provider::{ACCEPTED, INPUT_TOKENS, OUTPUT_TOKENS};

/// At the prices of `soak.yaml`.
pub const CALL_MICRODOLLARS: u64 = INPUT_TOKENS + 2 * OUTPUT_TOKENS;

/// The Service with a price for each request.
pub const SOLD: &str = "geo";
/// The Service whose provider has a prompt cache.
pub const CACHING: &str = "caching";
/// The Service whose model has no price.
pub const UNPRICED: &str = "novel";
/// The further input tokens that each call at [`CACHING`] reads from the cache, for a tenth of the price.
pub const CACHED_TOKENS: u64 = 2000;
const SOLD_MICRODOLLARS: u64 = 2000;

/// What only the callers know.
#[derive(Default)]
pub struct Bill {
    /// Those to the Service `metered`.
    pub calls_by_key: RefCell<BTreeMap<String, u64>>,
    /// Calls that were left before the provider's report, so that their cost can only be estimated.
    pub aborted: Cell<u64>,
    /// The successful requests to the Services that are compared on their own.
    requests_by_service: RefCell<BTreeMap<&'static str, u64>>,
}

impl Bill {
    pub fn count(&self, service: &'static str) {
        *self.requests_by_service.borrow_mut().entry(service).or_default() += 1;
    }

    /// Checks their rows in the usage by Service, and returns them.
    fn compare_services<'a>(&self, usage: &'a Value) -> Result<Vec<&'a Value>> {
        let mut rows = Vec::new();
        for (&service, &requests) in self.requests_by_service.borrow().iter() {
            let name = format!("{service}.default");
            let row = usage["rows"].as_array().into_iter().flatten().find(|row| row["names"][0] == name);
            let row = row.with_context(|| format!("usage lacks {name}: {usage}"))?;

            let cost = number(&row["microDollars"]);
            let estimated = number(&row["estimatedRequests"]);
            let cached = requests * CACHED_TOKENS;
            let has_cost = match service {
                SOLD => estimated == 0 && cost == requests * SOLD_MICRODOLLARS,
                CACHING => {
                    let has_saving = number(&row["cacheSavedMicroDollars"]) == cached / 10 * 9;
                    let has_tokens = number(&row["cacheReadTokens"]) == cached;
                    has_saving && has_tokens && cost == requests * CALL_MICRODOLLARS + cached / 10
                }
                _ => estimated == requests && cost > 0 && cost == number(&row["estimatedMicroDollars"]),
            };
            ensure!(number(&row["requests"]) == requests && has_cost, "after {requests} requests, usage has {row}");
            rows.push(row);
        }
        Ok(rows)
    }
}

/// Every node must report the same.
pub async fn compare(soak: &Soak) -> Result<()> {
    let calls = ACCEPTED.load(Relaxed);
    let aborted = soak.bill.aborted.get();
    let microdollars = (calls - aborted) * CALL_MICRODOLLARS;
    let calls_by_key = soak.bill.calls_by_key.take();
    println!("The bill has {calls} calls. Without the {aborted} aborted ones, they cost {microdollars} microdollars.");

    println!("Other Services have served {:?}.", soak.bill.requests_by_service.borrow());

    for member in &soak.members {
        let usage = member.administer([CONTROL, "SummarizeUsage"], json!({ "by": ["service"] })).await?;
        let apart = soak.bill.compare_services(&usage).with_context(|| member.name.clone())?;
        let total =
            |name: &str| number(&usage["total"][name]) - apart.iter().map(|row| number(&row[name])).sum::<u64>();
        let has_calls = total("requests") == calls && total("estimatedRequests") == aborted;
        let has_cost = total("microDollars") - total("estimatedMicroDollars") == microdollars;
        ensure!(has_calls && has_cost, "usage at {} differs from the bill: {usage}", member.name);

        let usage =
            member.administer([CONTROL, "SummarizeUsage"], json!({ "by": ["key"], "service": "metered" })).await?;
        let mut missing = calls_by_key.clone();
        for row in usage["rows"].as_array().into_iter().flatten() {
            let calls = missing.remove(&text(row, "/names/0")?).unwrap_or(0);
            ensure!(number(&row["microDollars"]) == calls * CALL_MICRODOLLARS, "a key with {calls} calls has {row}");
        }
        ensure!(missing.is_empty(), "usage at {} lacks {} keys", member.name, missing.len());
    }
    println!("Usage equals the bill at every node, also for each of {} keys.", calls_by_key.len());
    Ok(())
}

/// Protobuf's JSON has 64-bit numbers as strings, and leaves out zeros.
pub fn number(value: &Value) -> u64 {
    value.as_str().and_then(|text| text.parse().ok()).unwrap_or(0)
}
