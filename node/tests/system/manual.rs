//! Chromium in the real manual, as a node serves it. The steps are in `node/tests/browser/manual.mjs`.

use tokio::process::Command;

use crate::support::{browser::run_script, process::Process, tool};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_real_browser_follows_links_to_the_manual_and_searches_it() {
    // Otherwise the build would compile mdBook.
    let Some(_) = tool("mdbook/bin/mdbook") else { return };
    let directory = tempfile::tempdir().unwrap();
    let manual = directory.path().join("manual").display().to_string();
    let mut build = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/build"));
    let built = build.args(["--output", &manual]).output().await.unwrap();
    assert!(built.status.success(), "{built:?}");

    let node = Process::start(directory.path(), &["--manual", &manual], &[]).await.unwrap();
    run_script("manual.mjs", &node, env!("CARGO_PKG_VERSION")).await;
}
