//! `run`: runs a command as a task, and ends the task when the command exits.
//!
//! `endpoints.rs` chooses the URLs, `environment.rs` and `trust.rs` set the variables, and `agents.rs` adds what a known
//! agent doesn't read from them. `resume.rs` finds the tasks whose marks it inherits. `sandbox.rs` confines the command,
//! and `relay.rs` is then its only way out.

mod agents;
mod credentials;
mod endpoints;
mod environment;
mod relay;
mod resume;
mod sandbox;
mod subscription;
mod trust;

use std::{ffi::OsString, io::ErrorKind, path::Path, time::Duration};

use anyhow::{Context, bail, ensure};
use octelium_api::{
    control::{CreateTaskResponse, Task},
    name,
};
use octelium_platform::SignalRelay;
use tempfile::TempDir;
use tokio::{process::Command, time::timeout};

pub use self::sandbox::finish_sandboxes;
use self::{endpoints::Endpoints, relay::Refused};
use super::{
    logs::is_unknown_field,
    task::{self, Limits},
};
use crate::{
    UsageError,
    exit::{self, Exit},
    output,
    session::Cluster,
};

/// How long the summary may delay the task's end.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// The exit codes of shells.
const CANNOT_RUN: i32 = 126;
const NOT_FOUND: i32 = 127;
const TEMPORARY_PREFIX: &str = "octelium-task-";

/// What to run, and within which limits.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    limits: Limits,
    /// Start with the marks of these earlier tasks, or of all that ran in this directory. An agent's own `--continue` or
    /// `--resume` needs no flag
    #[arg(long, value_name = "TASK", num_args = 0.., value_delimiter = ',')]
    resume: Option<Vec<String>>,
    /// Let `claude` or `codex` keep its own log-in, for a provider with `fromCaller`
    #[arg(long)]
    subscription: bool,
    #[command(flatten)]
    confinement: sandbox::Flags,
    /// The program and its arguments
    // Without `--`, a limit after the program's name would silently be the program's argument.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    words: Vec<OsString>,
}

impl Arguments {
    fn program(&self) -> &Path {
        Path::new(&self.words[0])
    }

    fn program_name(&self) -> &str {
        self.program().file_stem().and_then(|name| name.to_str()).unwrap_or_default()
    }

    fn is_known_agent(&self) -> bool {
        matches!(self.program_name(), "claude" | "codex")
    }
}

/// Returns the command's exit code.
///
/// # Errors
/// If the task can't be started or prepared.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<i32> {
    if arguments.subscription && !arguments.is_known_agent() {
        return Err(UsageError("--subscription: the command itself must be `claude` or `codex`".into()).into());
    }
    let sandbox = sandbox::prepare(cluster, arguments)?;

    let default_name = Some(arguments.program_name()).filter(|program| name::is_plain(program)).unwrap_or_default();
    let earlier = Box::pin(resume::earlier_tasks(cluster, arguments)).await?;
    let started = match arguments.limits.resume(cluster, default_name, &earlier, sandbox.is_some()).await {
        Err(error) if is_unknown_field(&error) && sandbox.is_some() => {
            bail!("--sandbox: the gateway is too old for it; upgrade its nodes")
        }
        // A node of 0.5.0 refuses `resumes`, which `tell_marks` reports.
        Err(error) if is_unknown_field(&error) => arguments.limits.start(cluster, default_name).await?,
        started => started?,
    };
    let task = started.task.as_ref().context("the server answered without a task")?;
    let id = &task.id;
    if let Err(error) = resume::note(cluster, arguments, id) {
        output::warning(&format!("cannot note this run, so resume it with `--resume {id}`: {error:#}"));
    }

    let outcome = match (tell_marks(arguments, task, &earlier), sandbox) {
        (Ok(()), Some(sandbox)) => Box::pin(sandbox::execute(sandbox, cluster, arguments, &started)).await,
        (Ok(()), None) => Box::pin(execute(cluster, arguments, &started)).await.map(|code| (code, Refused::default())),
        (Err(error), _) => Err(error),
    };
    if let Err(error) = Box::pin(finish(cluster, id, &started.access_token)).await {
        output::warning(&format!(
            "the task may last until its time is over; run `octeliumctl delete task {id}`: {error:#}"
        ));
    }

    let (code, refused) = outcome?;
    Box::pin(task::tell_refused(cluster, task, &refused.hosts, refused.others)).await;
    Ok(code)
}

/// Fails if `--resume` has had no effect.
fn tell_marks(arguments: &Arguments, task: &Task, earlier: &[String]) -> anyhow::Result<()> {
    if !earlier.is_empty() && !task.has_resumed {
        let problem = "the marks of earlier tasks don't pass on until all nodes are upgraded";
        ensure!(arguments.resume.is_none(), problem);
        output::warning(problem);
    } else if task.has_resumed && !task.marks.is_empty() {
        output::note(&format!("the task resumes earlier work, and starts with the marks {}", task.marks.join(", ")));
    }
    Ok(())
}

/// It must hold no secret, since it stays if this process is killed.
fn temporary_directory() -> anyhow::Result<TempDir> {
    octelium_platform::private_temporary_directory(TEMPORARY_PREFIX).context("cannot make a temporary directory")
}

async fn execute(cluster: &Cluster, arguments: &Arguments, started: &CreateTaskResponse) -> anyhow::Result<i32> {
    let home = temporary_directory()?;
    let endpoints = Endpoints::of(&started.endpoints, &arguments.limits, cluster.settings())?;
    // The agent would call its provider directly.
    ensure!(
        !arguments.subscription || endpoints.models("openai").is_some(),
        "--subscription: the task has no Service with models"
    );
    let mut command = octelium_platform::command(arguments.program());
    environment::withhold_credentials(&mut command, cluster, &endpoints);
    environment::for_octeliumctl(&mut command, cluster.settings(), home.path(), &started.access_token)?;
    environment::for_sdks(&mut command, &endpoints, &started.access_token);
    if let Some(ca_file) = &cluster.settings().ca_file {
        trust::add(&mut command, ca_file, home.path())?;
    }
    agents::add_arguments(&mut command, arguments, &endpoints, home.path(), &started.access_token).await?;
    credentials::tell_reachable(cluster, &command);

    let signals = SignalRelay::new()?;
    let mut child = match Command::from(command).spawn() {
        Ok(child) => child,
        Err(error) => {
            output::error(&format!("cannot run {}: {error}", arguments.program().display()));
            return Ok(if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN });
        }
    };
    let id = child.id().context("the command has no process")?;
    tokio::select! {
        status = child.wait() => Ok(octelium_platform::exit_code(status?)),
        never = signals.pass_to(id) => match never {},
    }
}

/// Ends the task, and prints its summary. It asks as the task first, because the parent's token may have expired for good.
async fn finish(parent: &mut Cluster, id: &str, token: &str) -> anyhow::Result<()> {
    parent.reopen()?;
    let mut own = parent.with_token(token)?;
    let report = timeout(REPORT_TIMEOUT, task::report(&mut own, id, 0)).await.context("no answer in time").flatten();
    let mut ended = task::end(&mut own, id).await;
    let is_refused = |error: &anyhow::Error| matches!(exit::of(error), Exit::Unauthenticated | Exit::Denied);
    if ended.as_ref().is_err_and(is_refused) {
        // It may only be suspended.
        ended = task::end(parent, id).await;
    }
    match ended {
        Ok(_) => {}
        Err(error) if matches!(exit::of(&error), Exit::NotFound | Exit::Unauthenticated) => {
            output::note("the task had ended before the command did");
        }
        Err(error) => return Err(error),
    }
    let report = match report {
        Err(_) => task::report(parent, id, 0).await,
        report => report,
    };
    match report {
        Ok(report) => output::diagnostic(&task::summary(report)),
        Err(error) => output::warning(&format!("there is no summary of the task {id}: {error:#}")),
    }
    Ok(())
}
