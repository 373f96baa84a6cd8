//! Messages to an A2A agent. A task goes on at another node, and only for its own User.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::caller::{Caller, Callers};
use crate::a2a::{RAW, STATE, request};

pub fn start(callers: &mut Callers) {
    callers.add("A2A: a task, and a stranger", 300, converse);
}

async fn converse(caller: &mut Caller) -> Result<()> {
    let first = caller.expect(&request("agent", &caller.soak.key, json!({})), 200, STATE).await?;
    ensure!(!first.body.contains(RAW), "an ID isn't sealed in {first}");
    let task = &serde_json::from_str::<Value>(&first.body)?["result"]["task"];
    let ids = json!({ "taskId": task["id"], "contextId": task["contextId"] });

    caller.move_on();
    caller.expect(&request("agent", &caller.soak.key, ids.clone()), 200, STATE).await?;
    caller.expect(&request("agent", &caller.soak.approver, ids), 200, "-32001").await.map(drop)
}
