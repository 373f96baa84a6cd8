//! Chromium and `oidc-provider` against a node. The cases are in `cases.mjs`, `members.mjs` and `customer.mjs` of `node/tests/browser`.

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
async fn an_invited_customer_reads_the_documentation_makes_a_key_uses_up_the_plan_and_sees_why() {
    avoid_midnight().await;
    let directory = tempfile::tempdir().unwrap();
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    node.api().await;
    run_script("customer.mjs", &node, "").await;
}
