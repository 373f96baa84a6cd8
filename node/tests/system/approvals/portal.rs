//! The part of `cluster/approvals/portal.rs` that needs an outside program.

#[cfg(feature = "passkeys")]
#[tokio::test]
async fn chromium_approves_a_call_with_a_passkey() {
    use crate::support::{browser::run_script, process::Process};

    let directory = tempfile::tempdir().unwrap();
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    // It waits for the root User's token.
    node.api().await;
    run_script("approvals.mjs", &node, "").await;
}
