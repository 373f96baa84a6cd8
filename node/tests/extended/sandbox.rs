//! Coding agents in a sandbox. `.ci/tools/agents` and `.ci/tools/servers` install them and Gitea.

use std::process::{Command, Stdio};

use crate::support::{process::client_program, tool};

#[test]
fn sandboxed_agents_clone_install_and_push_with_one_approval_and_no_secret() {
    if tool("llm/agents/installed").is_none() || tool("servers/gitea/bin/gitea").is_none() {
        return;
    }
    let Some(octeliumctl) = client_program("octeliumctl") else { return };

    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/llm/agents/run-sandboxed"));
    let output = script.arg(octeliumctl.parent().unwrap()).stdin(Stdio::null()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
