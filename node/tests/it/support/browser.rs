//! The scripts of `node/tests/browser`, which drive Chromium.

use std::time::Duration;

use tokio::{process::Command, time::timeout};

use super::{
    process::{Process, client_program},
    tool,
};

const WITHIN: Duration = Duration::from_secs(240);

/// Runs one against a node that has founded its cluster. `input` is its variable `INPUT`.
pub async fn run_script(name: &str, node: &Process, input: &str) {
    let Some(nodejs) = tool("browser/node/bin/node") else { return };
    let Some(octeliumctl) = client_program("octeliumctl") else { return };
    let mut script = Command::new(nodejs);
    script.arg(format!("{}/tests/browser/{name}", env!("CARGO_MANIFEST_DIR"))).env("INPUT", input);
    script.arg(octeliumctl).arg(&node.data_dir).arg(node.https.to_string()).kill_on_drop(true);
    let output = timeout(WITHIN, script.output()).await.unwrap().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{text}");
}
