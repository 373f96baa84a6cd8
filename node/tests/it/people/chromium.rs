//! Chromium and `oidc-provider` against a node. The cases are in `node/tests/browser/cases.mjs`.

use std::time::Duration;

use tokio::{process::Command, time::timeout};

use crate::support::{
    process::{Process, client_program},
    tool,
};

const WITHIN: Duration = Duration::from_secs(240);

#[tokio::test]
async fn a_real_browser_logs_in_through_a_real_provider_and_with_passkeys() {
    let Some(nodejs) = tool("browser/node/bin/node") else { return };
    let Some(_) = tool("mcp/node_modules/@modelcontextprotocol/sdk/package.json") else { return };
    let Some(octeliumctl) = client_program("octeliumctl") else { return };
    let directory = tempfile::tempdir().unwrap();
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    // It waits for the root User's token.
    node.api().await;
    let mut script = Command::new(nodejs);
    script.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/browser/cases.mjs"));
    script.arg(octeliumctl).arg(&node.data_dir).arg(node.https.to_string()).kill_on_drop(true);
    let output = timeout(WITHIN, script.output()).await.unwrap().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{text}");
}
