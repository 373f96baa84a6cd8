//! The one way to skip a test. The crates' tests include this file with `#[path]`.

use std::{
    env,
    io::{self, Write},
    path::{Path, PathBuf},
    thread,
};

/// Reports that the calling test is skipped, or fails it if `OCTELIUM_TEST_TOOLS` is set. `reason` says what is missing and how to get it.
#[track_caller]
pub fn skip(reason: &str) {
    assert!(env::var_os("OCTELIUM_TEST_TOOLS").is_none(), "OCTELIUM_TEST_TOOLS forbids skipping this test: {reason}");
    // libtest names each thread after its test. It captures `eprintln!`, but not a write to the handle.
    let line = format!("SKIPPED {}: {reason}\n", thread::current().name().unwrap_or("a test"));
    io::stderr().write_all(line.as_bytes()).expect("standard error is open");
}

/// A path below `target/tools`. Its first component names the script in `.ci/tools` that installs it. Skips the test if it is missing.
#[track_caller]
pub fn tool(name: &str) -> Option<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().find(|folder| folder.join(".ci").is_dir());
    let path = root.expect("the crate is in the repository").join("target/tools").join(name);
    if !path.exists() {
        let script = name.split_once('/').map_or(name, |(script, _)| script);
        skip(&format!("there is no target/tools/{name}; .ci/tools/{script} installs it"));
        return None;
    }
    Some(path)
}
