//! `run --sandbox`: the command holds no secret, and its only network is the relay, which adds the task's token.

mod git;
mod variables;

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, ensure};
use octelium_api::control::CreateTaskResponse;
use octelium_sandbox::{Bridge, Incomplete, Options, Output, Port, Sandbox};

use super::{
    Arguments, agents, credentials,
    endpoints::Endpoints,
    environment,
    relay::{PLACEHOLDER, Refused, Relay},
    temporary_directory, trust,
};
use crate::{output, session::Cluster};

/// A company's rules for these agents, which must also hold inside.
const MANAGED_SETTINGS: [&str; 2] = [agents::CLAUDE_MANAGED, "/etc/codex"];
const OUTPUT: Output = Output { note: output::note, warn: output::warning };

/// Whether to confine the command, and what else it gets.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Flags {
    /// Give the command only this directory, no secret, and no network but the task's Services. Needs Linux and bubblewrap
    #[arg(long, conflicts_with = "subscription")]
    pub sandbox: bool,
    /// Let the sandbox also read this file or directory. Repeatable
    #[arg(long, value_name = "PATH", requires = "sandbox")]
    read: Vec<PathBuf>,
    /// Let the sandbox also change this file or directory. Repeatable
    #[arg(long, value_name = "PATH", requires = "sandbox")]
    write: Vec<PathBuf>,
    /// Pass this variable into the sandbox, or set it there. Repeatable
    #[arg(long, value_name = "NAME[=VALUE]", requires = "sandbox")]
    env: Vec<String>,
    /// Let this machine reach a server in the sandbox, at 127.0.0.1 and the same port or OUTSIDE. Repeatable
    #[arg(long, value_name = "[OUTSIDE:]PORT", requires = "sandbox", value_parser = port)]
    publish: Vec<Port>,
}

fn port(text: &str) -> Result<Port, &'static str> {
    let (outside, inside) = text.split_once(':').unwrap_or((text, text));
    match (outside.parse(), inside.parse()) {
        (Ok(outside), Ok(inside @ 1..)) => Ok(Port { outside, inside }),
        _ => Err("expected a port such as 3000, or two such as 8080:3000; the address is always 127.0.0.1"),
    }
}

/// `finish sandbox`: does what `run` would have done at its end, had it not been killed.
///
/// # Errors
/// If something could not be searched or disarmed.
pub fn finish_sandboxes(discards: bool) -> anyhow::Result<()> {
    let incomplete = if discards { Incomplete::Discard } else { Incomplete::Retry };
    let finished = octelium_sandbox::finish(incomplete, OUTPUT)?;
    ensure!(!finished.is_incomplete, "git may still run what a sandbox has left; see the warnings above");
    output::note(&format!("sandboxes finished: {}, still running: {}", finished.ended, finished.running));
    Ok(())
}

/// `None` without `--sandbox`. It comes before the task, so that a mistake starts none.
pub(super) fn prepare(cluster: &Cluster, arguments: &Arguments) -> anyhow::Result<Option<Sandbox>> {
    let flags = &arguments.confinement;
    // Without a sandbox, it matters even more, since the command would run what an earlier one has left.
    if let Err(error) = octelium_sandbox::finish(Incomplete::Skip, OUTPUT) {
        output::warning(&format!("an earlier sandbox may be unfinished: {:#}", anyhow::Error::from(error)));
    }
    if !flags.sandbox {
        return Ok(None);
    }
    variables::requested(&flags.env)?;

    let mut read = flags.read.clone();
    read.extend(MANAGED_SETTINGS.into_iter().map(Path::new).filter(|path| path.is_dir()).map(Path::to_owned));
    let options = Options {
        program: arguments.program(),
        read: &read,
        write: &flags.write,
        secrets: &credentials::paths(cluster),
        publish: &flags.publish,
        tests_nesting: arguments.is_known_agent(),
    };
    Ok(Some(Sandbox::new(&options)?))
}

/// Returns the command's exit code, and the hosts that it wasn't given.
pub(super) async fn execute(
    sandbox: Sandbox,
    cluster: &Cluster,
    arguments: &Arguments,
    started: &CreateTaskResponse,
) -> anyhow::Result<(i32, Refused)> {
    let shared = temporary_directory()?;
    let mut endpoints = Endpoints::of(&started.endpoints, &arguments.limits, cluster.settings())?;
    let mut chosen = started.endpoints.clone();
    chosen.retain(|endpoint| endpoints.has(&endpoint.service));
    let relay = Relay::new(&chosen, cluster.settings(), &started.access_token)?;
    endpoints.relocate(|service| relay.origin_of(service));

    let mut command = Command::new(arguments.program());
    variables::set(&mut command, &endpoints);
    environment::for_sdks(&mut command, &endpoints, PLACEHOLDER);
    trust::only(&mut command, relay.ca_pem(), shared.path())?;
    git::configure(&mut command, &chosen, shared.path()).await?;
    agents::add_arguments(&mut command, arguments, &endpoints, shared.path(), PLACEHOLDER).await?;
    command.envs(variables::requested(&arguments.confinement.env)?);

    let socket = shared.path().join("relay");
    let relaying = relay.listen(&socket).with_context(|| format!("cannot listen at {}", socket.display()))?;
    let bridge = Bridge { socket: &socket, ports: &relay.ports(), names: relay.local_names() };
    let code = tokio::select! {
        code = sandbox.run(&command, shared.path(), bridge, OUTPUT) => code?,
        never = relaying => match never {},
    };
    Ok((code, relay.refused()))
}
