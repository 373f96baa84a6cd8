//! Real coding agents with subagents, images, compaction, changing providers and tasks. `.ci/tools/agents` installs them.

use std::process::{Command, Stdio};

use crate::support::{process::client_program, tool};

#[test]
fn coding_agents_hold_long_conversations_across_providers_and_run_as_tasks() {
    let tools = tool("llm/agents/installed").and_then(|_| tool("old-prices/1.103.0.json"));
    let (Some(_), Some(control)) = (tools, client_program("octeliumctl")) else { return };
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/llm/agents/run"));
    let output = command.arg(control.parent().unwrap()).stdin(Stdio::null()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
