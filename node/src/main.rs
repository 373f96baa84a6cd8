//! `octelium-node`: one node of the gateway.

use std::{
    io::{ErrorKind, IsTerminal, Write},
    os::unix::fs::OpenOptionsExt,
    path::PathBuf,
    process::ExitCode,
};

use anyhow::{Context, Result, bail};
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use futures_util::FutureExt;
use octelium_node::{
    admin::{
        preview, repair,
        restart::{CAN_TAKE_OVER, check_takeover},
        socket::{self, Rescued, RestartUnavailable, Token as Created},
    },
    cluster,
    config::{Config, Settings, parse_duration},
    data_dir, files,
    node::Node,
    policy_test, quickstart,
    system::{
        allocator, handover,
        restart::{self, Restart},
    },
    telemetry::{own, own_log::OwnLog, recent_log::RecentLog},
};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing_subscriber::{
    EnvFilter,
    filter::{FilterExt, LevelFilter, filter_fn},
    prelude::*,
};

/// Prints a line of the result, or returns why it can't. A reader that has left is no failure.
macro_rules! say {
    ($($text:tt)*) => {
        match writeln!(std::io::stdout(), $($text)*) {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => return Err(error).context("writing the result"),
            _ => {}
        }
    };
}

/// Like `eprintln!`, which panics if nobody reads.
macro_rules! note {
    ($($text:tt)*) => {
        drop(writeln!(std::io::stderr(), $($text)*))
    };
}

/// A request makes some thirty short-lived allocations.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A node of the Octelium gateway: puts every API behind identity.
#[derive(Parser)]
#[command(version, about, max_term_width = 120)]
struct Cli {
    #[command(subcommand)]
    command: AnyCommand,
}

#[derive(Subcommand)]
enum AnyCommand {
    #[command(flatten)]
    OfNode(Box<Command>),
    /// Validate a folder of manifests and run its PolicyTests, without a cluster
    Test(policy_test::Options),
}

#[derive(Subcommand)]
enum Command {
    /// Start a node
    Start(WithFile),
    /// Make the local node run its program and read its settings anew, without refusing a connection
    Restart(WithFile),
    /// Make the local node write its sealing key anew from memory, with the commands in these settings or else its own
    Rewrap(WithFile),
    /// Check the settings and exit
    Check(WithFile),
    /// Read a backup, and list what an upgrade to this program changes for its resources
    Preview(preview::Options),
    /// Show what the local node knows: whether it is ready, which node leads, and which nodes respond
    Status(StatusOf),
    /// Write an archive for a bug report, as `octeliumctl diagnose` does, but without the API or a log-in
    Diagnose(Diagnose),
    /// Create a new authentication token for the User root. Run it on any node's machine if you lost the token or are locked out
    Rescue(Rescue),
    /// Create tokens with which other nodes join
    #[command(subcommand)]
    Token(Token),
    /// Restart the cluster from one data directory after a majority of its nodes is lost for good
    Recover(Recover),
    /// Create the cluster again when no member is left. Run it in a pod that waits with an empty volume
    Found(Found),
    /// Print the certificate of the cluster's CA, which clients have to trust
    Ca(WithFile),
    /// Start a node with a demo upstream, or with --ai an AI gateway. Its data is kept in ./octelium-data
    Quickstart(quickstart::Options),
}

#[derive(Subcommand)]
enum Token {
    /// Print a secret token with which one node can join: `octelium-node start --join …`
    Create(CreateToken),
}

#[derive(Args)]
struct CreateToken {
    /// How long the token is valid
    #[arg(long, default_value = "10m", value_name = "DURATION")]
    ttl: String,
    #[command(flatten)]
    file: WithFile,
}

#[derive(Args)]
struct StatusOf {
    /// Print `json` instead of text
    #[arg(short, long, value_enum, value_name = "FORMAT")]
    out: Option<Format>,
    #[command(flatten)]
    file: WithFile,
}

#[derive(Clone, Copy, ValueEnum)]
enum Format {
    Json,
}

#[derive(Args)]
struct Diagnose {
    /// The new file to write, or `-` for standard output
    #[arg(default_value = "octelium-diagnosis.tar.gz", value_name = "FILE")]
    archive: PathBuf,
    #[command(flatten)]
    file: WithFile,
}

#[derive(Args)]
struct Rescue {
    /// Also detach and print the policies that apply to root: its own, and those of the ClusterConfig, which apply to everybody
    #[arg(long)]
    detach_policies: bool,
    #[command(flatten)]
    file: WithFile,
}

#[derive(Args)]
struct Recover {
    /// Confirm that the other nodes are stopped and will not start again with their data
    #[arg(long)]
    others_are_gone: bool,
    #[command(flatten)]
    file: WithFile,
}

#[derive(Args)]
struct Found {
    /// Restore a backup from standard input, where its passphrase comes first: `cat PASSPHRASE BACKUP | …`
    #[arg(long, required_unless_present = "empty")]
    from_backup: bool,
    /// Start without any configuration
    #[arg(long, conflicts_with = "from_backup")]
    empty: bool,
    #[command(flatten)]
    file: WithFile,
}

#[derive(Args)]
struct WithFile {
    /// YAML file with settings. Environment variables and flags override it
    #[arg(long, env = "OCTELIUM_NODE_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    settings: Settings,
}

impl WithFile {
    fn read(self) -> Result<Settings> {
        let file = self.config.as_deref().map(Settings::read).transpose()?.unwrap_or_default();
        Ok(self.settings.over(file))
    }

    fn check(self) -> Result<Config> {
        self.read()?.check()
    }

    fn data_dir(self) -> Result<PathBuf> {
        Ok(self.read()?.data_dir())
    }
}

/// The page of the manual that explains a command.
fn page_of(command: &str) -> &'static str {
    match command {
        "start" | "check" => "configuration.md",
        "restart" => "install.md",
        "rewrap" => "rotation.md#wrap-the-sealing-key",
        "preview" => "upgrading.md#preview-the-changes",
        "status" | "diagnose" => "troubleshooting.md",
        "rescue" | "recover" => "rescue.md",
        "token" => "cluster.md#set-up-a-cluster",
        "found" => "kubernetes-operations.md",
        "ca" => "certificates.md",
        "test" => "policies.md",
        _ => "quick-start.md",
    }
}

/// Parses the command line. Only the help looks for the manual.
fn parse() -> Cli {
    let with_manual = |command: clap::Command| {
        let above = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
        let page = octelium_files::manual::offline(page_of(command.get_name()));
        command.after_help(format!("{above}Manual: {page}"))
    };
    let matches = Cli::command()
        .try_get_matches()
        .unwrap_or_else(|_| with_manual(Cli::command()).mut_subcommands(with_manual).get_matches());
    Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
}

fn main() -> ExitCode {
    allocator::refuse_huge_pages();
    let command = match parse().command {
        AnyCommand::OfNode(command) => *command,
        AnyCommand::Test(options) => return policy_test::run(&options),
    };
    let Ok(mut log) = OwnLog::start(std::io::stderr()) else { return ExitCode::FAILURE };
    let result = run(command, &log);
    if let Err(error) = &result {
        socket::report_restart(Some(format!("the node has stopped: {error:#}")));
        // Where it can't be said, the exit code still tells.
        log.write_all(format!("octelium-node: {error:#}\n").as_bytes()).ok();
    }
    log.finish();
    if result.as_ref().is_err_and(anyhow::Error::is::<Restart>) {
        let error = restart::exec();
        note!("octelium-node: it can't start again: {error}");
    }
    match result {
        Ok(()) => ExitCode::SUCCESS,
        // The package's upgrade then has systemd restart the node.
        Err(error) if error.is::<RestartUnavailable>() => ExitCode::from(3),
        Err(_) => ExitCode::FAILURE,
    }
}

fn run(command: Command, log: &OwnLog) -> Result<()> {
    match command {
        Command::Check(with_file) => {
            let config = with_file.check()?;
            for warning in files::check(&config)? {
                note!("octelium-node: warning: {warning}");
            }
            if check_takeover(&config)? {
                say!("{CAN_TAKE_OVER}");
            } else if config.key_wrapper.is_some()
                && let Ok(running) = asking(socket::status(&config.data_dir))
                && !running.key_warning.is_empty()
            {
                // This shell may have a credential that the node lacks.
                note!("octelium-node: warning: the key opens here, but the running node says: {}", running.key_warning);
            }
            say!("the settings are valid: domain {}, {} worker(s)", config.domain, config.workers);
            Ok(())
        }
        Command::Restart(with_file) => {
            let version = asking(socket::restart(&with_file.data_dir()?, |program| {
                note!(
                    "{} has passed its check. The node keeps serving while its long requests finish…",
                    program.display()
                );
            }))?;
            say!("The node has restarted, and runs version {version}.");
            Ok(())
        }
        Command::Rewrap(with_file) => {
            let needs_settings = asking(socket::rewrap(&with_file.read()?))?;
            say!("The node has written its sealing key anew. Replace your copies of the file.");
            if needs_settings {
                say!("It has started with other commands. Make sure that its settings have these, and restart it.");
            }
            Ok(())
        }
        Command::Start(with_file) => {
            restart::program();
            handover::begin()?;
            let config = with_file.check()?;
            in_runtime(&config.log.clone(), log, async move {
                let mut signals = Signals::listen(true)?;
                files::warnings(&config).iter().for_each(|warning| tracing::warn!("{warning}"));
                // Boxed: it is large. A start can wait for other nodes, and so for ever.
                let node = tokio::select! {
                    node = Box::pin(Node::start(&config)) => node?,
                    () = signals.either() => return Ok(()),
                };
                if node.is_new_cluster {
                    let (domain, directory) = (&config.domain, config.data_dir.display());
                    tracing::warn!(
                        "made a new cluster of {domain} in {directory}, where there was none; if there should be one, stop this \
                         node and check the disk"
                    );
                }
                handover::close_rest();
                socket::report_restart(None);
                until_stopped(signals, vec![node], log).await
            })
        }
        Command::Preview(options) => {
            say!("{}", preview::run(&options)?);
            Ok(())
        }
        Command::Token(Token::Create(create)) => create_token(create),
        Command::Status(status) => tell_status(status),
        Command::Diagnose(options) => diagnose(options),
        Command::Rescue(options) => rescue(options),
        Command::Recover(options) => recover(options),
        Command::Found(options) => found(options),
        Command::Ca(with_file) => {
            let file = with_file.data_dir()?.join(data_dir::CA);
            let missing = || format!("reading {}, which a node writes before it is ready", file.display());
            say!("{}", std::fs::read_to_string(&file).with_context(missing)?.trim_end());
            Ok(())
        }
        Command::Quickstart(options) => in_runtime(&options.log.clone(), log, async move {
            let mut signals = Signals::listen(false)?;
            let nodes = tokio::select! {
                nodes = Box::pin(quickstart::run(options)) => nodes?,
                () = signals.either() => return Ok(()),
            };
            until_stopped(signals, nodes, log).await
        }),
    }
}

/// The control plane's runtime; workers have their own.
fn in_runtime(filter: &str, log: &OwnLog, main: impl Future<Output = Result<()>>) -> Result<()> {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok(); // fails only if it is installed already
    // Raft tells much that only its authors can use, h2 a line for each fault of a peer, kube one for each failed call;
    // who wants it names it in the filter.
    let filter = EnvFilter::try_new(format!("openraft=error,h2=error,chitchat=error,kube=off,{filter}"))?;
    let printed = tracing_subscriber::fmt::layer()
        .with_writer({
            let log = log.clone();
            move || log.clone()
        })
        .with_ansi(std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty()))
        // A line that can't be written is lost; to tell of that at the same place would end the thread.
        .log_internal_errors(false)
        .with_target(false);
    let lines = printed.and_then(own::logs()).and_then(RecentLog::start()).with_filter(
        filter.and(filter_fn(|metadata| !own::is_traced(metadata)).with_max_level_hint(LevelFilter::TRACE)),
    );
    tracing_subscriber::registry().with(lines).with(own::spans()).init();
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime =
        runtime.worker_threads(2).thread_keep_alive(allocator::BLOCKING_THREAD_IDLE_MAX).enable_all().build()?;
    // Tasks still running at the end hold nothing that must be kept.
    let result = runtime.block_on(main);
    runtime.shutdown_timeout(std::time::Duration::from_secs(1));
    result
}

/// Signals to stop. They are received from before the start: one that comes meanwhile is obeyed once the node can stop
/// in order.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// SIGHUP reopens the access log and reads changed certificates. It never ends the process, not even during a
    /// start. `None`: it isn't handled, and the process ends with its terminal.
    hangup: Option<Signal>,
}

impl Signals {
    fn listen(outlives_terminal: bool) -> Result<Self> {
        let listen = |kind| signal(kind).context("listening for signals");
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hangup: outlives_terminal.then(|| listen(SignalKind::hangup())).transpose()?,
        })
    }

    async fn either(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Runs a question to the node on this machine.
fn asking<T>(question: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(question)
}

fn tell_status(StatusOf { out, file }: StatusOf) -> Result<()> {
    let status = asking(socket::status(&file.data_dir()?))?;
    match out {
        Some(Format::Json) => say!("{}", serde_json::to_string_pretty(&status)?),
        None => say!("{}", status.to_string().trim_end()),
    }
    Ok(())
}

fn diagnose(Diagnose { archive, file }: Diagnose) -> Result<()> {
    let diagnosis = asking(socket::diagnose(&file.data_dir()?))?;
    for warning in &diagnosis.warnings {
        note!("Warning: {warning}");
    }
    if archive.as_os_str() == "-" {
        let mut out = std::io::stdout();
        return out.write_all(&diagnosis.archive).and_then(|()| out.flush()).context("writing the archive");
    }
    let created = std::fs::File::options().write(true).create_new(true).mode(0o600).open(&archive);
    created
        .and_then(|mut out| out.write_all(&diagnosis.archive))
        .with_context(|| format!("writing {}", archive.display()))?;
    say!("Diagnosis of {} node(s) written to {}", diagnosis.nodes.len(), archive.display());
    Ok(())
}

fn rescue(Rescue { detach_policies, file }: Rescue) -> Result<()> {
    let done = asking(socket::rescue(&file.data_dir()?, detach_policies))?;
    let Rescued { token, credential, changes, detached, governing } = done;
    for change in changes {
        note!("Changed: {change}");
    }
    if !detached.is_empty() {
        note!("These policies were detached. Save them if you want them back:\n\n{detached}");
    }
    if !governing.is_empty() {
        note!(
            "The policies of {} also apply to root. If they deny its calls, run: octelium-node rescue --detach-policies",
            governing.join(" and ")
        );
    }
    note!(
        "Created an authentication token for the User root (Credential {credential}). Log in with: octeliumctl login --auth-token -"
    );
    say!("{}", *token);
    Ok(())
}

fn create_token(create: CreateToken) -> Result<()> {
    let ttl = parse_duration(&create.ttl).filter(|ttl| ttl.as_secs() >= 1 && ttl.as_secs() <= 7 * 86_400);
    let ttl = ttl.with_context(|| format!("ttl: `{}` is not a duration from 1s to 168h, like 10m", create.ttl))?;
    let data_dir = create.file.data_dir()?;
    let Created { token, address } = asking(socket::create_token(&data_dir, ttl))?;
    say!("{}@{address}", *token);
    note!("Valid for {} and for one node: octelium-node start --join TOKEN@{address} …", create.ttl);
    Ok(())
}

fn found(options: Found) -> Result<()> {
    let backup = options.from_backup.then(|| std::io::stdin().lock());
    for warning in asking(repair::found(&options.file.data_dir()?, backup))? {
        note!("Warning: {warning}");
    }
    say!("Created the cluster again. The other pods will join it. For a token of root, run `octelium-node rescue`.");
    Ok(())
}

fn recover(options: Recover) -> Result<()> {
    let settings = options.file.read()?;
    let is_pod = settings.kubernetes_pod.is_some();
    let data_dir = settings.data_dir();
    if !options.others_are_gone {
        bail!(
            "recover makes {} a cluster of its own, and what other nodes had beyond it is lost: as long as most of them can come \
             back, start them instead. If they can't: stop all of them, copy this directory, and pass --others-are-gone",
            data_dir.display()
        );
    }
    if is_pod {
        note!("Making sure that the cluster has no majority…");
        asking(repair::recover(&data_dir))?;
        say!("The cluster continues with this pod's data. The other pods will join it as new nodes.");
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let found = runtime.block_on(cluster::recover(&data_dir))?;
    say!(
        "Node {:016x} is a cluster of its own now, with all {} entries of its log; its cluster had {} nodes.",
        found.node,
        found.index,
        found.members
    );
    if found.undecided > 0 {
        say!("The last {} of them may not have been committed by the old cluster. They are kept.", found.undecided);
    }
    say!("Start it as usual, then let new nodes join, each with an empty data directory.");
    Ok(())
}

/// After a second signal, a node has this long to tell its callers and to close its accounts.
const FORCED_STOP_WITHIN: std::time::Duration = std::time::Duration::from_secs(3);

async fn until_stopped(signals: Signals, nodes: Vec<Node>, log: &OwnLog) -> Result<()> {
    let Signals { mut interrupt, mut terminate, mut hangup } = signals;
    let rotation = async {
        while let Some(hangup) = &mut hangup
            && hangup.recv().await.is_some()
        {
            nodes.iter().for_each(Node::reopen_files);
        }
        std::future::pending().await
    };
    let failure = tokio::select! {
        _ = interrupt.recv() => None,
        _ = terminate.recv() => None,
        () = nodes[0].restart_requested() => {
            nodes[0].shutdown().set_restart(true);
            None
        }
        never = rotation => never,
        never = allocator::release_freed() => never,
        (failure, ..) = futures_util::future::select_all(nodes.iter().map(|node| Box::pin(node.failed()))) => Some(failure),
    };
    let shutdowns: Vec<_> = nodes.iter().map(Node::shutdown).collect();
    let restart = match failure {
        // The log can't be trusted to close: what was acknowledged is on disk already.
        Some(failure) if !failure.is::<Restart>() => {
            for shutdown in &shutdowns {
                shutdown.interrupt().await;
            }
            return Err(failure);
        }
        restart => restart,
    };
    let mut stopping = Box::pin(Node::stop_all(nodes));
    let stopped = loop {
        tokio::select! {
            stopped = &mut stopping => break Some(stopped),
            _ = interrupt.recv() => {}
            _ = terminate.recv(), if restart.is_none() => {}
        }
        if !shutdowns[0].is_restart() {
            break None;
        }
        tracing::info!("a signal turns the restart into a stop");
        shutdowns[0].set_restart(false);
    };
    let Some(stopped) = stopped else {
        shutdowns.iter().for_each(|shutdown| shutdown.force());
        tokio::time::timeout(FORCED_STOP_WITHIN, stopping).await.unwrap_or(Ok(()))?;
        bail!("stopped at once by a second signal");
    };
    stopped?;
    // A signal to stop that came meanwhile wins.
    if terminate.recv().now_or_never().is_some() {
        return Ok(());
    }
    if shutdowns[0].is_restart() {
        return Err(hand_over(log));
    }
    restart.map_or(Ok(()), Err)
}

/// Runs the new program, or this one again if that has become impossible since its check. Returns only if both fail.
fn hand_over(log: &OwnLog) -> anyhow::Error {
    log.finish();
    let error = restart::hand_over(restart::program());
    let failure = format!("{} can't be run, so the old program starts again: {error}", restart::program().display());
    note!("octelium-node: {failure}");
    socket::report_restart(Some(failure));
    restart::hand_over(restart::RUNNING.as_ref()).into()
}
