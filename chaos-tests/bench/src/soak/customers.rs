//! The customers of an API with a price, their limits, and their own views. Only the API's standby responds.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    bill::{SOLD, number},
    caller::{Caller, Callers},
    control::CONTROL,
    get,
    http::FILLER,
};
use crate::{client::Response, gateways::Node};

/// More than any of the low limits admits within a round.
const ADMITTED_MAX: usize = 10;

/// API keys, each with another limit that it meets first.
pub struct Keys {
    /// Its Group has a high rate and a large Budget.
    ample: String,
    /// The same User's, with a low rate of its own.
    slowed: String,
    /// It has the Service's low rate.
    basic: String,
    /// Its Budget has five requests.
    trial: String,
}

impl Keys {
    pub fn create(node: &Node) -> Result<Self> {
        let create = |name, user, more: &[&str]| {
            let arguments = [&["create", "key", name, "--user", user, "--expire-in=90d"][..], more].concat();
            node.ctl(&arguments).map(|key| key.trim().to_owned())
        };
        Ok(Self {
            ample: create("ample", "acme", &[])?,
            slowed: create("slowed", "acme", &["--rate-limit=2/minute"])?,
            basic: create("basic", "globex", &[])?,
            trial: create("trial", "initech", &[])?,
        })
    }
}

pub fn start(callers: &mut Callers) {
    callers.add("customers: requests within a plan", 100, within_plan);
    callers.add("customers: rate limits and a Budget refuse", 2000, beyond_limits);
    callers.add("customers: own usage and calls", 4000, own_views);
}

async fn buy(caller: &mut Caller, key: &str) -> Result<Response> {
    let response = caller.send(&get(SOLD, "/place", key)).await?;
    if response.status == 200 {
        caller.soak.bill.count(SOLD);
    }
    Ok(response)
}

async fn within_plan(caller: &mut Caller) -> Result<()> {
    let soak = caller.soak.clone();
    let response = buy(caller, &soak.customers.ample).await?.expect(200, FILLER)?;
    ensure!(response.headers("ratelimit").any(|value| value.contains("pro/per-user")), "no plan: {response}");
    Ok(())
}

async fn beyond_limits(caller: &mut Caller) -> Result<()> {
    let soak = caller.soak.clone();
    let Keys { slowed, basic, trial, .. } = &soak.customers;
    for (key, code) in [(slowed, "RATE_LIMITED"), (basic, "RATE_LIMITED"), (trial, "BUDGET_EXCEEDED")] {
        buy_until_refused(caller, key).await?.expect_error(code)?;
    }
    Ok(())
}

async fn buy_until_refused(caller: &mut Caller, key: &str) -> Result<Response> {
    for _ in 0..=ADMITTED_MAX {
        let response = buy(caller, key).await?;
        if response.status != 200 {
            return Ok(response);
        }
        caller.move_on();
    }
    bail!("a low limit admitted more than {ADMITTED_MAX} requests")
}

/// A key sees nothing of other Users, or of its User's other key.
async fn own_views(caller: &mut Caller) -> Result<()> {
    let soak = caller.soak.clone();
    let key = soak.customers.ample.as_str();
    // Usage and records follow their requests.
    loop {
        let usage = caller.member().call(Some(key), [CONTROL, "SummarizeUsage"], &json!({ "by": ["key"] })).await?;
        let is_only_own = usage["rows"].as_array().into_iter().flatten().all(|row| row["names"][0] == "ample");
        ensure!(usage["isOwn"] == true && is_only_own, "a key sees {usage}");

        let log = caller.member().call(Some(key), [CONTROL, "ReadAccessLog"], &json!({ "limit": 20 })).await?;
        let records: Vec<_> = log["records"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        let is_only_own = records.iter().all(|record| record.contains("ample"));
        ensure!(log["isOwn"] == true && is_only_own, "a key sees {log}");

        if number(&usage["total"]["requests"]) > 0 && !records.is_empty() {
            return Ok(());
        }
        sleep(Duration::from_secs(1)).await;
    }
}
