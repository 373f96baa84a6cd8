//! Changes and reports through the control API. They use JSON, since a process of octeliumctl would cost more than its call.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    caller::{Caller, Callers},
    models::converse,
};

pub const AUTH: &str = "octelium.api.main.auth.v1.MainService";
pub const CONTROL: &str = "octelium.control.v1.ControlService";
pub const USER: &str = "octelium.api.main.user.v1.MainService";
pub const CORE: &str = "octelium.api.main.core.v1.MainService";

/// A method, its request, and a part of its response. `CALL` stands for the ID of a call to a model.
const REPORTS: [[&str; 3]; 12] = [
    ["ExplainDecision", r#"{"id": "CALL"}"#, "keeping"],
    ["ReadCallContent", r#"{"id": "CALL"}"#, "piece19"],
    ["ReadAccessLog", r#"{"limit": 100, "filter": {"failed": true}}"#, "broken"],
    ["ReadAccessLog", r#"{"limit": 100, "filter": {"user": "program.payments"}}"#, "keeping"],
    ["ReadAccessLog", r#"{"limit": 5, "filter": {"service": "keeping", "content": "customer"}}"#, "keeping"],
    ["SummarizeAccessLog", r#"{"filter": {"service": "keeping"}}"#, "keeping"],
    ["GetTraffic", r#"{"sinceSeconds": 3600}"#, "guarded"],
    ["SummarizeUsage", r#"{"by": ["team", "model"]}"#, "payments"],
    ["ListRateLimits", "{}", "per-user"],
    ["ListRevisions", "{}", "changing"],
    ["ListServiceHealth", "{}", "broken"],
    ["GetCacheStats", "{}", "catalog"],
];

pub fn start(callers: &mut Callers) {
    // This fills the history's 5,000 revisions within half an hour.
    callers.add_filling("control: changes of a Service", 280, async |caller| {
        change(caller, &caller.soak.token.clone(), "changing").await
    });
    callers.add("control: changes by a team's owner", 2000, async |caller| {
        change(caller, &caller.soak.team_key.clone(), "changing.payments").await
    });
    callers.add("control: searches and reports", 16_000, report);
    callers.add("control: a Notifier delivers", 10_000, notified);
}

/// The string at a JSON pointer.
pub fn text(value: &Value, pointer: &str) -> Result<String> {
    Ok(value.pointer(pointer).and_then(Value::as_str).with_context(|| format!("no {pointer}"))?.to_owned())
}

async fn change(caller: &mut Caller, token: &str, name: &str) -> Result<()> {
    let text = format!("number {}", caller.round);
    let config = json!({ "http": { "response": { "direct": { "inline": text } } } });
    let spec = json!({ "mode": "HTTP", "isPublic": true, "isAnonymous": true, "config": config });
    let service = json!({ "kind": "Service", "metadata": { "name": name }, "spec": spec });
    let request = json!({ "requestID": format!("{name}-{}", caller.round), "changes": [{ "put": service }] });
    caller.member().call(Some(token), [CONTROL, "Apply"], &request).await?;
    caller.expect(&caller.soak.get(name, ""), 200, &text).await.map(drop)
}

async fn report(caller: &mut Caller) -> Result<()> {
    let id = converse(caller).await?;
    // Records and statistics follow their requests.
    sleep(Duration::from_secs(6)).await;
    for [method, request, part] in REPORTS {
        let request = serde_json::from_str(&request.replace("CALL", &id))?;
        let response = caller.member().call(Some(&caller.soak.token), [CONTROL, method], &request).await?.to_string();
        ensure!(response.contains(part), "{method} of {request} lacks `{part}`: {response:.2000}");
    }
    Ok(())
}

/// The events are the failing upstream and the approvals that nobody decides.
async fn notified(caller: &mut Caller) -> Result<()> {
    let token = Some(caller.soak.token.as_str());
    let name = json!({ "name": "alerts" });
    loop {
        let status = caller.member().call(token, [CORE, "GetNotifier"], &name).await?["status"].take();
        ensure!(status["lastError"].is_null(), "its status is {status}");
        if status["lastDeliveryAt"].is_string() {
            return Ok(());
        }
        sleep(Duration::from_secs(1)).await;
    }
}
