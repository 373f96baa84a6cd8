//! Chromium in the console of three nodes. The steps are in `node/tests/browser/console.mjs`.

use serde_json::{Value, json};

use crate::support::{
    browser::run_script,
    llm::{Gateway, ask::chat},
    refusals,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_real_browser_opens_every_page_follows_refusals_and_revokes_a_key() {
    let gateway = Gateway::three().await;
    let refusals = refusals::ten(&gateway).await;
    gateway.ask(&chat("gpt-ok")).await;
    let all = refusals
        .all
        .iter()
        .map(|one| json!({ "id": one.id, "cause": one.cause.as_str_name(), "summary": one.summary }));
    run_script("console.mjs", gateway.nodes[0].process(), &Value::from_iter(all).to_string()).await;
}
