//! Compares the cluster's usage with what the mock providers have served. Each of their responses has the same cost.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::atomic::Ordering::Relaxed,
};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{
    Soak,
    control::{CONTROL, text},
};
use crate::llm::provider::{ACCEPTED, INPUT_TOKENS, OUTPUT_TOKENS};

/// At the prices of `soak.yaml`.
pub const CALL_MICRODOLLARS: u64 = INPUT_TOKENS + 2 * OUTPUT_TOKENS;

/// What only the callers know.
#[derive(Default)]
pub struct Bill {
    /// Those to the Service `metered`.
    pub calls_by_key: RefCell<BTreeMap<String, u64>>,
    /// Calls that were left before the provider's report, so that their cost can only be estimated.
    pub aborted: Cell<u64>,
}

/// Every node must report the same.
pub async fn compare(soak: &Soak) -> Result<()> {
    let calls = ACCEPTED.load(Relaxed);
    let aborted = soak.bill.aborted.get();
    let microdollars = (calls - aborted) * CALL_MICRODOLLARS;
    let calls_by_key = soak.bill.calls_by_key.take();
    println!("The bill has {calls} calls. Without the {aborted} aborted ones, they cost {microdollars} microdollars.");

    for member in &soak.members {
        let usage = member.administer([CONTROL, "SummarizeUsage"], json!({ "by": ["service"] })).await?;
        let total = |name: &str| number(&usage["total"][name]);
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
fn number(value: &Value) -> u64 {
    value.as_str().and_then(|text| text.parse().ok()).unwrap_or(0)
}
