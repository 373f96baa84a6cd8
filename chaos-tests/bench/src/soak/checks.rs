//! What the nodes say of themselves: their self-checks, and whether their files of records match the digests.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    NODES,
    caller::{Caller, Callers},
    control::CONTROL,
};

pub fn start(callers: &mut Callers) {
    callers.add("checks: all nodes are ok", 5000, self_checks);
    callers.add("checks: records match their digests", 8000, records);
}

fn nodes(response: &Value) -> &[Value] {
    response["nodes"].as_array().map_or(&[], Vec::as_slice)
}

/// A step can time out on a busy machine, so a problem is only printed, and fails the round if it stays.
async fn self_checks(caller: &mut Caller) -> Result<()> {
    loop {
        let cluster = caller.member().administer([CONTROL, "GetCluster"], json!({})).await?;
        let mut passed = 0;
        for node in nodes(&cluster) {
            let check = &node["selfCheck"];
            ensure!(check["damage"].is_null(), "a node has found damage: {node}");
            match check["result"].as_str() {
                Some("PASSED") => passed += 1,
                Some("PENDING") => {}
                _ => println!("{:.3} A node isn't ok: {node}", jiff::Timestamp::now()),
            }
        }

        if passed == NODES {
            return Ok(());
        }
        sleep(Duration::from_secs(5)).await;
    }
}

async fn records(caller: &mut Caller) -> Result<()> {
    let mut request = json!({});
    loop {
        let response = caller.member().administer([CONTROL, "CheckRecords"], request).await?;
        if response["next"].is_null() {
            let passed = nodes(&response).iter().filter(|node| node["state"] == "PASSED").count();
            ensure!(passed == NODES, "the check found {response}");
            return Ok(());
        }
        request = json!({ "cursor": response["next"] });
    }
}
