//! Selectors in a rule and in a requirement, whose mark closes a provider to a task.

use anyhow::Result;
use serde_json::json;

use super::{
    caller::{Caller, Callers},
    control::{CONTROL, text},
    get,
    http::FILLER,
    request,
};
use crate::llm::chat::{self, Chat, Pace};

pub fn start(callers: &mut Callers) {
    callers.add("selectors: a denial, a mark and a closed provider", 2000, work);
}

async fn work(caller: &mut Caller) -> Result<()> {
    let soak = caller.soak.clone();
    let limits = json!({ "services": ["outside", "hr"], "durationSeconds": 300 });
    let started = caller.member().call(Some(&soak.key), [CONTROL, "CreateTask"], &limits).await?;
    let token = text(&started, "/accessToken")?;
    let ask = |model| request("outside", chat::PATH, &token, &Chat::small(Pace::Whole).body(model));

    // The rule names only the first, but both lead to the same model.
    for model in ["smart", "clever"] {
        caller.expect(&ask(model), 403, "").await?;
    }
    caller.expect(&get("hr", "/holidays", &token), 200, FILLER).await?;
    caller.expect(&ask("fast"), 200, "piece19").await?;

    caller.expect(&get("hr", "/salaries/2027", &token), 200, FILLER).await?;
    caller.move_on();
    caller.send(&ask("fast")).await?.expect_error("PROVIDER_CLOSED")?;

    let task = json!({ "task": text(&started, "/task/id")? });
    caller.member().call(Some(&soak.key), [CONTROL, "EndTask"], &task).await.map(drop)
}
