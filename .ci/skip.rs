//! The one way to skip a test. Tests that don't use `node/testkit` include this file with `#[path]`.

use std::{
    env,
    fs::File,
    io::{self, Write},
    os::unix::process::parent_id,
    path::{Path, PathBuf},
    thread,
};

/// Reports that the calling test is skipped, or fails it if `OCTELIUM_TEST_TOOLS` is set. `reason` says what is missing and how to get it.
#[track_caller]
pub fn skip(reason: &str) {
    assert!(env::var_os("OCTELIUM_TEST_TOOLS").is_none(), "OCTELIUM_TEST_TOOLS forbids skipping this test: {reason}");
    skip_without_data(reason);
}

/// Reports that the calling test is skipped for lack of data that no script can install, which CI allows too.
pub fn skip_without_data(reason: &str) {
    // libtest names each thread after its test. It captures `eprintln!`, but not a write to the handle.
    let (test, reason) = (thread::current().name().unwrap_or("a test").to_owned(), reason.trim().replace('\n', " "));
    io::stderr().write_all(format!("SKIPPED {test}: {reason}\n").as_bytes()).expect("standard error is open");
    let line = format!("{}::{test}\t{reason}\n", env!("CARGO_CRATE_NAME"));
    let file = File::options().create(true).append(true).open(log());
    file.and_then(|mut file| file.write_all(line.as_bytes())).expect("the target directory is writable");
}

/// The tests that this run of Cargo has skipped, each with a tab and its reason. `wrap-up` prints them at the end.
pub fn log() -> PathBuf {
    // `.ci/time-tests` stands between Cargo and the tests.
    let cargo = env::var("CI_CARGO_PID").unwrap_or_else(|_| parent_id().to_string());
    profile_folder().join(format!("skipped-{cargo}"))
}

/// The folder that has the programs, such as `target/debug`. Cargo puts each test into `build/PACKAGE/HASH/out` below it.
pub fn profile_folder() -> PathBuf {
    let test = env::current_exe().expect("the test has a path");
    test.ancestors().nth(5).expect("the test lies where Cargo has put it").to_owned()
}

/// A path below `target/tools`. Its first component names the script in `.ci/tools` that installs it. Skips the test if it is missing.
/// `.ci/newest` names another folder in `OCTELIUM_TOOLS`.
#[track_caller]
pub fn tool(name: &str) -> Option<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().find(|folder| folder.join(".ci").is_dir());
    let usual = || root.expect("the crate is in the repository").join("target/tools");
    let path = env::var_os("OCTELIUM_TOOLS").map_or_else(usual, PathBuf::from).join(name);
    if !path.exists() {
        let script = name.split_once('/').map_or(name, |(script, _)| script);
        let script = if matches!(script, "seaweedfs" | "vault" | "duckdb") { "archive" } else { script };
        skip(&format!("there is no target/tools/{name}; .ci/tools/{script} installs it"));
        return None;
    }
    Some(path)
}
