//! The check before `octelium-node restart`. The running node runs the new program's `check` with its own arguments,
//! environment and rights, and tells it what it would take over.

use std::{
    env,
    net::SocketAddr,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use octelium_api::level::Level;
use octelium_consensus::{seal::KeyId, spawn::spawn_blocking};
use octelium_control::Control;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::{
    config::{Config, TunnelListen},
    listener::accept::probe,
    served::Served,
    system::{handover, restart},
};

/// The environment variable with the [`Running`] node.
const VARIABLE: &str = "OCTELIUM_RUNNING";
/// What `check` then prints. An older program would pass its check, but find its ports taken.
pub const CAN_TAKE_OVER: &str = "it can take over from the running node";
const CHECK_WITHIN: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
struct Running {
    version: u32,
    domain: String,
    data_dir: PathBuf,
    level: u32,
    has_peers: bool,
    addresses: Vec<SocketAddr>,
    /// Releases up to 0.5.0 leave it out.
    sealing_key: Option<KeyId>,
}

/// Checks the files that the new program would start from, and runs its `check`.
pub(super) async fn check(served: &Served) -> Result<()> {
    let (replica, data_dir) = served.replica.get().zip(served.data_dir.get()).context("the node is starting")?;
    // The state in memory may be the last good copy.
    replica.check_files().await.map_err(|problem| anyhow!("it might not start again: {problem}"))?;

    let running = Running {
        version: handover::VERSION,
        domain: served.domain.clone(),
        data_dir: data_dir.clone(),
        level: replica.state().level().0,
        has_peers: replica.known_members().len() > 1,
        addresses: handover::addresses(),
        sealing_key: served.control.get().map(Control::sealing_key_id),
    };
    let program = restart::program().display();
    let mut child = Command::new(restart::program())
        .arg("check")
        .args(env::args_os().skip(2))
        .env(VARIABLE, serde_json::to_string(&running)?)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("running {program}"))?;
    let deadline = Instant::now() + CHECK_WITHIN;
    while child.try_wait()?.is_none() {
        if Instant::now() >= deadline {
            child.kill()?;
            spawn_blocking(move || child.wait());
            bail!("`{program} check` didn't finish within {CHECK_WITHIN:?}");
        }
        // The standard library has no wait for a child with a timeout.
        sleep(Duration::from_millis(20)).await;
    }
    let output = spawn_blocking(|| child.wait_with_output()).await??;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`{program} check` failed ({}): {}", output.status, errors.trim());
    ensure!(
        String::from_utf8_lossy(&output.stdout).contains(CAN_TAKE_OVER),
        "{program} is too old to take over the node's sockets: stop the node and start it"
    );
    Ok(())
}

/// The new program's part. Returns whether a running node has asked for this check.
///
/// # Errors
/// Why a start with these settings would fail, or be that of another node.
pub fn check_takeover(config: &Config) -> Result<bool> {
    let Ok(running) = env::var(VARIABLE) else { return Ok(false) };
    let running = serde_json::from_str::<Running>(&running).ok().filter(|running| running.version == handover::VERSION);
    let running = running.context("this version can't take over from the running one: stop the node and start it")?;
    ensure!(Level(running.level) <= Level::CURRENT, "the cluster uses features that this version lacks");
    ensure!(config.domain == running.domain, "domain: it must stay `{}`", running.domain);
    ensure!(
        config.data_dir.canonicalize().ok() == running.data_dir.canonicalize().ok(),
        "dataDir: the node runs with {}; to move that, stop the node first",
        running.data_dir.display()
    );
    if let Some(id) = running.sealing_key {
        ensure!(
            config.key_file().open()?.only(id).is_some(),
            "sealing.key holds another key than the running node: run `octelium-node rewrap`"
        );
    }
    ensure!(config.cluster.is_some() || !running.has_peers, "clusterListen: a member of a cluster needs it");
    let is_new = |address: &SocketAddr| !running.addresses.iter().any(|own| handover::overlap(*own, *address));
    let wanted = config.listen.iter().map(|listen| listen.address).chain(config.metrics_listen);
    for address in wanted.chain(config.cluster.as_ref().map(|cluster| cluster.listen)) {
        // The node itself has the port, but the machine may lack the address.
        let free = if is_new(&address) { address } else { SocketAddr::new(address.ip(), 0) };
        probe(free).with_context(|| format!("listening on {address}"))?;
    }
    if let TunnelListen::At(address) = config.tunnel.listen
        && is_new(&address)
    {
        std::net::UdpSocket::bind(address).with_context(|| format!("tunnelListen: listening on UDP {address}"))?;
    }
    Ok(true)
}
