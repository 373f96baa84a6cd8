//! Recorded exchanges with real model providers, replayed through a node (`node/tests/recorded/replay.py`).

use std::{
    env,
    io::{self, Write},
    process::{Command, Stdio},
};

use crate::support::{by_tier, process::client_program, skip::skip_without_data, tool};

#[test]
fn recorded_exchanges_pass_and_cost_what_was_billed() {
    let Some(folder) = env::var_os("OCTELIUM_RECORDED") else {
        return skip_without_data("OCTELIUM_RECORDED names no folder of recordings; see docs/src/developing.md");
    };
    let (Some(python), Some(client)) = (tool("recorded/bin/python"), client_program("octeliumctl")) else { return };
    let home = tempfile::tempdir().unwrap();
    let mut command = Command::new(python);
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/recorded/replay.py")).arg(folder);
    command.arg("--programs").arg(client.parent().unwrap());
    command.args(["--every", by_tier("4", "1"), "--whole", "budget", "bound"]);
    let output = command.env_clear().env("HOME", home.path()).stdin(Stdio::null()).output().unwrap();
    // The table is of use after a success too, and libtest doesn't capture a write to the handle.
    io::stderr().write_all(&output.stdout).unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
