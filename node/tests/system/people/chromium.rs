//! Chromium and `oidc-provider` against a node. The cases are in the scripts of `node/tests/browser`.

use crate::support::{
    browser::run_script,
    calendar::avoid_midnight,
    process::Process,
    provider::{Provider, Vendor},
    tool,
};

#[tokio::test]
async fn a_real_browser_logs_in_through_a_real_provider_and_with_passkeys() {
    let Some(_) = tool("mcp/node_modules/@modelcontextprotocol/sdk/package.json") else { return };
    let directory = tempfile::tempdir().unwrap();
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    // It waits for the root User's token.
    node.api().await;
    run_script("cases.mjs", &node, "").await;
}

#[tokio::test]
async fn a_member_is_charged_to_her_team_and_leaves_nothing_to_her_namesake() {
    let directory = tempfile::tempdir().unwrap();
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let provider = Provider::start(Vendor::Own).await;
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    node.api().await;
    run_script("members.mjs", &node, &provider.url()).await;
}

#[tokio::test]
async fn a_lead_invites_a_newcomer_gives_her_an_amount_and_removes_her() {
    let directory = tempfile::tempdir().unwrap();
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    node.api().await;
    run_script("invitations.mjs", &node, "").await;
}

#[tokio::test]
async fn an_invited_customer_reads_the_documentation_makes_a_key_uses_up_the_plan_and_sees_why() {
    avoid_midnight().await;
    run_on_new_node("customer.mjs").await;
}

#[tokio::test]
async fn a_developer_gets_from_a_first_key_to_a_lost_laptop_without_an_administrator() {
    avoid_midnight().await;
    run_on_new_node("start.mjs").await;
}

#[tokio::test]
async fn a_developer_and_a_lead_do_their_first_months_tasks_without_an_administrator() {
    avoid_midnight().await;
    run_on_new_node("self_service.mjs").await;
}

#[tokio::test]
async fn a_models_markdown_is_formatted_but_runs_and_loads_nothing() {
    run_on_new_node("markdown.mjs").await;
}

async fn run_on_new_node(script: &str) {
    let directory = tempfile::tempdir().unwrap();
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    node.api().await;
    run_script(script, &node, "").await;
}
