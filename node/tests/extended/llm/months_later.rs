//! Recorded exchanges at a node with an old catalog, before and after a refresh (`node/tests/recorded/months_later.py`).

use std::{
    env,
    io::{self, Write},
    process::{Command, Stdio},
};

use crate::support::{process::client_program, skip::skip_without_data, tool};

#[test]
fn an_old_catalog_books_nothing_too_low_as_exact_and_a_refresh_makes_it_current() {
    let Some(folder) = env::var_os("OCTELIUM_RECORDED") else {
        return skip_without_data("OCTELIUM_RECORDED names no folder of recordings; see docs/src/developing.md");
    };
    let python = tool("old-prices/1.103.0.json").and_then(|_| tool("recorded/bin/python"));
    let (Some(python), Some(client)) = (python, client_program("octeliumctl")) else { return };

    let home = tempfile::tempdir().unwrap();
    let mut command = Command::new(python);
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/recorded/months_later.py")).arg(folder);
    command.arg("--programs").arg(client.parent().unwrap());
    let output = command.env_clear().env("HOME", home.path()).stdin(Stdio::null()).output().unwrap();
    // The table is of use after a success too, and libtest doesn't capture a write to the handle.
    io::stderr().write_all(&output.stdout).unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
