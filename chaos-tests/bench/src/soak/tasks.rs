//! An agent's tasks. Each calls a model, gets a mark, and then needs a person's approval.

use anyhow::{Context, Result};
use serde_json::json;

use super::{
    caller::{Caller, Callers},
    control::{AUTH, CONTROL, USER, text},
    get,
    member::Member,
    request,
};
use crate::llm::chat::{self, Chat, Pace};

/// Seven of eight tasks get a decision about an approval, of which the history keeps 4,000.
const FILLING_TASKS: usize = 4600;

pub fn start(callers: &mut Callers) {
    // This fills the history's decisions in 35 minutes.
    let period_millis = |round| if round < FILLING_TASKS { 450 } else { 1400 };
    callers.add_slowing("tasks: a call, a mark and an approval", period_millis, work);
}

/// Returns the access token of a person.
pub async fn log_in(member: &Member, user: &str) -> Result<String> {
    let credential = member.node.ctl(&["create", "credential", user, "--user", user, "-o", "json"])?;
    let token = text(&serde_json::from_str(&credential)?, "/authenticationToken/authenticationToken")?;
    let request = json!({ "authenticationToken": token });
    text(&member.call(None, [AUTH, "AuthenticateWithAuthenticationToken"], &request).await?, "/accessToken")
}

pub async fn approve(caller: &Caller, id: &str) -> Result<()> {
    let decision = json!({ "id": id, "decision": "APPROVE" });
    caller.member().call(Some(&caller.soak.approver), [USER, "DecideApproval"], &decision).await.map(drop)
}

async fn work(caller: &mut Caller) -> Result<()> {
    let soak = caller.soak.clone();
    let limits = json!({ "services": ["keeping", "shop"], "budget": "1", "durationSeconds": 45 });
    let started = caller.member().call(Some(&soak.key), [CONTROL, "CreateTask"], &limits).await?;
    let (token, task) = (text(&started, "/accessToken")?, json!({ "task": text(&started, "/task/id")? }));
    caller.move_on();
    let chat = request("keeping", chat::PATH, &token, &Chat::small(Pace::Whole).body("translated"));
    caller.expect(&chat, 200, "piece19").await?;
    let read = get("shop", "/reviews", &token);
    caller.expect(&read, 200, "").await?;
    caller.move_on();
    let write = request("shop", "/issues", &token, r#"{"title": "Late"}"#);
    let asked = caller.expect(&write, 403, "must approve").await?;
    // Every eighth task expires, with its approval undecided.
    if caller.round.is_multiple_of(8) {
        return Ok(());
    }
    let id = asked.headers("x-octelium-approval").find_map(|link| link.rsplit('/').next()).context("no link")?;
    caller.move_on();
    approve(caller, id).await?;
    caller.expect(&write, 200, "Late").await?;
    caller.member().call(Some(&soak.key), [CONTROL, "EndTask"], &task).await?;
    caller.expect(&read, 401, "").await.map(drop)
}
