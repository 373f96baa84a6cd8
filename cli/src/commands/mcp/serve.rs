//! `mcp serve`: a bridge from streamable HTTP to stdio servers, with a process for each caller.
//!
//! `endpoint` and `reply` speak to callers of both generations of the protocol. A server's `pool` gives each `caller` a
//! `hub`, which routes the messages of one `process`. `launch` prepares that process's command.

mod caller;
mod endpoint;
mod hello;
mod hub;
mod launch;
mod message;
mod pool;
mod process;
mod reply;
mod stdout;

use std::{convert::Infallible, ffi::OsString, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context, bail, ensure};
use futures_util::future::join_all;
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    net::TcpListener,
    task::JoinSet,
    time::{Instant, interval, sleep},
};

use self::{
    endpoint::Endpoint,
    launch::Launch,
    pool::{Limits, Pool},
};
use super::config::Config;
use crate::{output, signal_logout::signalled};

const CONNECTIONS_MAX: usize = 16_384;
/// Longer than a gateway keeps an idle connection, so that the two don't race.
const IDLE_MAX: Duration = Duration::from_secs(120);

/// What to serve, and where.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The address to listen on. The bridge authenticates nobody, so only the gateway should reach it
    #[arg(long, default_value = "127.0.0.1:9000", value_name = "IP:PORT")]
    listen: SocketAddr,
    /// Serve each stdio server of this mcp.json at /NAME/mcp
    #[arg(long, value_name = "PATH", value_hint = clap::ValueHint::FilePath, conflicts_with = "command")]
    config: Option<PathBuf>,
    /// Run one process for all callers, who then share its state
    #[arg(long, conflicts_with = "Limits")]
    shared: bool,
    #[command(flatten)]
    limits: Limits,
    /// The server's program and its arguments. `{userDir}` stands for a directory that each User keeps
    #[arg(last = true, required_unless_present = "config")]
    command: Vec<OsString>,
}

/// Serves until a signal ends it.
///
/// # Errors
/// If the address is taken, or no server starts.
pub(crate) async fn run(Arguments { listen, config, shared, limits, command }: &Arguments) -> anyhow::Result<()> {
    let mut launches = match config {
        Some(path) => Launch::all_of(&Config::read(path)?),
        None => vec![Launch::new(command)],
    };
    ensure!(!launches.is_empty(), "the file has no stdio server that can be run");
    for launch in &mut launches {
        launch.is_shared |= shared;
        if !launch.is_shared {
            launch.separate_known_state();
        }
    }
    let listener = TcpListener::bind(listen).await.with_context(|| format!("can't listen on {listen}"))?;
    let address = listener.local_addr()?;
    if !address.ip().is_loopback() {
        output::warning(&format!("everybody who reaches {address} can use the server without a token"));
    }
    let pools: Vec<_> = launches.into_iter().map(|launch| Pool::new(launch, *limits)).collect();
    let connections_max = raise_descriptor_limit();
    let endpoint = Arc::new(Endpoint::new(&pools, connections_max / 2));
    let result = tokio::select! {
        // First, so that the handlers are in place before there is a child.
        biased;
        _ = signalled(false) => Ok(()),
        Err(error) = start(&pools, address) => Err(error),
        never = expire(&pools) => match never {},
        never = accept(listener, &endpoint, connections_max) => match never {},
    };
    join_all(pools.iter().map(|pool| pool.stop())).await;
    result
}

/// Starts the servers side by side, so that one that hangs or fails doesn't hold up the others.
async fn start(pools: &[Arc<Pool>], address: SocketAddr) -> anyhow::Result<()> {
    let starts = pools.iter().map(async |pool| {
        pool.hello().await.map(|_| output::diagnostic(&format!("Serving at http://{address}{}", pool.launch.path())))
    });
    if join_all(starts).await.iter().all(Result::is_err) {
        bail!("no server has started");
    }
    Ok(())
}

/// Returns how many connections fit. They get half of the descriptors, and the processes' pipes get the rest.
fn raise_descriptor_limit() -> usize {
    let wanted = 2 * CONNECTIONS_MAX as u64;
    octelium_platform::raise_open_files(wanted).min(wanted) as usize / 2
}

async fn accept(listener: TcpListener, endpoint: &Arc<Endpoint>, connections_max: usize) -> Infallible {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= connections_max {
            connections.join_next().await;
        }
        let Ok((stream, peer)) = listener.accept().await else {
            // There may be no free descriptor for a while.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        stream.set_nodelay(true).ok();
        let endpoint = endpoint.clone();
        connections.spawn(async move {
            let service =
                service_fn(|request| async { Ok::<_, Infallible>(endpoint.respond(request, peer.ip()).await) });
            let mut builder = http1::Builder::new();
            builder.timer(TokioTimer::new()).header_read_timeout(IDLE_MAX);
            builder.serve_connection(TokioIo::new(stream), service).await.ok();
        });
    }
}

async fn expire(pools: &[Arc<Pool>]) -> Infallible {
    let mut seconds = interval(Duration::from_secs(1));
    loop {
        seconds.tick().await;
        pools.iter().for_each(|pool| pool.expire(Instant::now()));
    }
}
