//! `rotate cluster`: starts a rotation of keys, and follows it. The cluster finishes it with or without this command.

mod report;
mod trust;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context;
use clap::ValueEnum;
use octelium_api::{
    control::{
        GetRotationRequest, PrepareRotationRequest, Rotation, StartRotationRequest,
        rotation::{self, Step},
    },
    duration, manifest,
};
use tokio::time::{Instant, sleep};

use crate::{
    UsageError,
    config::{self, Home},
    exit::{self, Exit},
    files::PrivateFile,
    output::{self, Format},
    prompt, rpc,
    session::Cluster,
    time::parse_span,
};

/// The cluster is asked again after a pause that grows from the first to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));
/// Root's new token works within this time after the old ones have stopped, even if the leader is lost in between.
const ADMITTED_WITHIN: Duration = Duration::from_secs(30);
const ROOT_TOKEN: &str = "root.token";
const NOT_OURS: &str = "somebody else has started such a rotation, and has root's new token; unless you trust them, let it end, \
    log in with `octelium-node rescue`, and run this command again";
const LOG_IN_AGAIN: &str = "your Session will end too; if this command stops early, give root's new token to `octeliumctl login --auth-token -`";
const GOES_ON: &str = "the rotation goes on, and `octeliumctl rotate cluster --status` shows it";
const MAY_HAVE_STARTED: &str = "the rotation may have started: `octeliumctl rotate cluster --status` shows it; if it hasn't, run the command again";
const ELSEWHERE: &str = "if the node stays away, pass the --address of another";

/// Which keys, and how.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The keys to replace. Default: all
    #[arg(value_enum, conflicts_with_all = ["compromised", "status"])]
    keys: Vec<Key>,
    /// Somebody else has the keys: replace all, end every Session and token, and list what else must be replaced
    #[arg(long, conflicts_with_all = ["ca_overlap", "status"])]
    compromised: bool,
    /// Do not ask for confirmation of --compromised
    #[arg(short, long)]
    yes: bool,
    /// How long callers that trust the old CA keep working. Default: 90days
    #[arg(long, value_name = "SPAN", value_parser = parse_overlap, conflicts_with = "status")]
    ca_overlap: Option<u32>,
    /// Where to store the new ca.pem, and with --compromised root.token. Default: the home directory of this program
    #[arg(long, value_name = "DIR", value_hint = clap::ValueHint::DirPath, conflicts_with = "status")]
    save_to: Option<PathBuf>,
    /// Stop waiting after this time. The rotation goes on
    #[arg(long, value_name = "SPAN", value_parser = parse_span, default_value = "10m")]
    timeout: Duration,
    /// Only show the rotation that is under way, or the last one
    #[arg(long)]
    status: bool,
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Key {
    /// Encrypts Secrets and all other keys on disk
    Sealing,
    /// Sign tokens, and encrypt cookies
    Tokens,
    /// Signs the certificates that nodes show each other
    NodesCa,
    /// Encrypts gossip
    Gossip,
    /// Signs the certificates that listeners show
    CallersCa,
}

impl Key {
    fn number(self) -> i32 {
        i32::from(match self {
            Self::Sealing => rotation::Key::Sealing,
            Self::Tokens => rotation::Key::Tokens,
            Self::NodesCa => rotation::Key::NodesCa,
            Self::Gossip => rotation::Key::Gossip,
            Self::CallersCa => rotation::Key::CallersCa,
        })
    }
}

fn parse_overlap(text: &str) -> Result<u32, String> {
    let is_zero = text == "0" || duration::parse(text) == Some(Duration::ZERO);
    let span = if is_zero { Duration::ZERO } else { parse_span(text)? };
    span.as_secs().try_into().map_err(|_| format!("`{text}` is too long"))
}

fn is_under_way(rotation: &Rotation) -> bool {
    (Step::Distribute..Step::Done).contains(&rotation.step())
}

/// Runs the subcommand.
///
/// # Errors
/// If the server refuses, or the rotation doesn't end in time.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let deadline = Instant::now() + arguments.timeout;
    let base = arguments.save_to.clone().or_else(|| match &cluster.settings().home {
        Home::Directory(home) => Some(home.clone()),
        Home::Memory => None,
    });
    if arguments.compromised {
        cluster.needs_own_session()?;
        base.as_ref().ok_or_else(|| UsageError("--compromised needs --save-to, for root's new token".into()))?;
    }
    let mut rotation = get(cluster).await.map_err(|error| advised(error, "run the command again"))?;
    if arguments.status {
        return show(&rotation, None, arguments.out);
    }
    let keys = if arguments.keys.is_empty() { Key::value_variants() } else { &arguments.keys };
    let request = PrepareRotationRequest {
        keys: keys.iter().map(|key| key.number()).collect(),
        is_compromised: arguments.compromised,
        ca_overlap_seconds: arguments.ca_overlap,
    };
    let is_the_same = request.keys.iter().all(|key| rotation.keys.contains(key))
        && (rotation.is_compromised || !request.is_compromised);
    let directory = |id: &str| base.as_ref().map(|base| base.join(format!("rotation-{}", id.replace(['/', '\\'], ""))));
    if is_under_way(&rotation) && is_the_same {
        let has_token = directory(&rotation.id).is_some_and(|directory| directory.join(ROOT_TOKEN).exists());
        if arguments.compromised && !has_token {
            return Err(exit::Error::new(Exit::Failed, NOT_OURS).into());
        }
        output::note(&format!("following the rotation {}, which is under way", rotation.id));
    } else {
        if arguments.compromised && !arguments.yes {
            agree(cluster.domain())?;
        }
        rotation = Box::pin(start(cluster, &request, &directory)).await?;
    }
    let saved = directory(&rotation.id).filter(|directory| directory.is_dir());
    let rotation = Box::pin(follow(cluster, rotation, saved.as_deref(), deadline)).await?;
    if rotation.keys.contains(&Key::CallersCa.number()) {
        trust::keep_only(cluster.settings(), &rotation.ca_certificate);
    }
    if rotation.step() == Step::Abandoned {
        return Err(exit::Error::new(Exit::Failed, report::ABANDONED).into());
    }
    show(&rotation, saved.as_deref(), arguments.out)
}

async fn get(cluster: &mut Cluster) -> anyhow::Result<Rotation> {
    cluster.control(async |control| control.get_rotation(GetRotationRequest {}).await).await
}

fn show(rotation: &Rotation, saved: Option<&Path>, out: Option<Format>) -> anyhow::Result<()> {
    Ok(output::result(&match out {
        Some(format) => output::document(&manifest::message_to_json(rotation), format)?,
        None => report::text(rotation, saved),
    })?)
}

fn agree(domain: &str) -> anyhow::Result<()> {
    let effect = format!("every Session, token and API key of {domain} will end, and callers will need a new CA");
    if !prompt::possible() {
        return Err(UsageError(format!("{effect}; there is no terminal to confirm it: pass --yes")).into());
    }
    match prompt::confirmed(&format!("With --compromised, {effect}. Go on?"))? {
        true => Ok(()),
        false => Err(exit::Error::new(Exit::Failed, "nothing was changed").into()),
    }
}

/// Stores the way back in before anything stops working.
async fn start(
    cluster: &mut Cluster,
    request: &PrepareRotationRequest,
    directory: &impl Fn(&str) -> Option<PathBuf>,
) -> anyhow::Result<Rotation> {
    let prepared = cluster.control(async |control| control.prepare_rotation(request.clone()).await).await;
    let prepared = prepared.map_err(|error| advised(error, "no rotation was started; run the command again"))?;
    let directory = directory(&prepared.id);
    let files =
        [("ca.pem", "the new CA", &prepared.ca_certificate), (ROOT_TOKEN, "root's new token", &prepared.root_token)];
    for (name, what, text) in files.into_iter().filter(|(.., text)| !text.is_empty()) {
        let Some(directory) = &directory else { break };
        octelium_platform::make_private_directory(directory).with_context(|| directory.display().to_string())?;
        let path = directory.join(name);
        let mut file = PrivateFile::begin(&path, false)?;
        file.write(text.as_bytes())?;
        file.finish()?;
        output::note(&format!("{what} is in {}", path.display()));
    }
    if !prepared.ca_certificate.is_empty() {
        trust::add(cluster, &prepared.ca_certificate, directory.as_deref())?;
    }
    let start = StartRotationRequest { id: prepared.id };
    let started = cluster.control(async |control| control.start_rotation(start.clone()).await).await;
    if request.is_compromised && started.as_ref().is_err_and(is_away) {
        output::note(LOG_IN_AGAIN);
    }
    let started = started.map_err(|error| match exit::of(&error) {
        Exit::NotFound => error.context("no key was replaced; run the command again"),
        _ => advised(error, MAY_HAVE_STARTED),
    })?;
    output::note(&format!("the rotation {} has started, and goes on if this command is interrupted", started.id));
    if started.is_compromised {
        output::note(LOG_IN_AGAIN);
    }
    Ok(started)
}

/// Whether the node is away, or has died in the middle of the call.
fn is_away(error: &anyhow::Error) -> bool {
    exit::of(error) == Exit::Unavailable || error.downcast_ref().is_some_and(rpc::Error::is_cut_off)
}

/// Whether asking again may help.
fn is_passing(error: &anyhow::Error) -> bool {
    let is_open = |error: &rpc::Error| error.connection().is_none() && !error.is_settled();
    is_away(error) || error.downcast_ref().is_some_and(is_open)
}

/// Adds how to go on, if the node is away.
fn advised(error: anyhow::Error, advice: &str) -> anyhow::Error {
    match is_away(&error) {
        true => exit::Error::new(Exit::Unavailable, format!("{error:#}; {advice}; {ELSEWHERE}")).into(),
        false => error,
    }
}

/// Tells each step and obstacle once, until the rotation has ended.
async fn follow(
    cluster: &mut Cluster,
    mut rotation: Rotation,
    saved: Option<&Path>,
    deadline: Instant,
) -> anyhow::Result<Rotation> {
    let token = saved.map(|directory| directory.join(ROOT_TOKEN)).filter(|path| path.exists());
    let (mut told, mut pause, mut answered) = (Vec::new(), PAUSES.0, Instant::now());
    let mut was_away = false;
    while is_under_way(&rotation) {
        let lines = report::progress(&rotation);
        for line in lines.iter().filter(|line| !told.contains(*line)) {
            output::note(line);
            pause = PAUSES.0;
        }
        told = lines;
        if Instant::now() >= deadline {
            let text = format!("--timeout has passed: {}; {GOES_ON}", told.join("; "));
            return Err(exit::Error::new(Exit::Timeout, text).into());
        }
        sleep(pause).await;
        pause = (2 * pause).min(PAUSES.1);
        let error = match get(cluster).await {
            Ok(now) if now.id == rotation.id => {
                (rotation, answered, was_away) = (now, Instant::now(), false);
                continue;
            }
            // That node lags.
            Ok(now) if now.started_at.map(|at| at.seconds) < rotation.started_at.map(|at| at.seconds) => continue,
            Ok(now) => anyhow::bail!("the rotation {} has ended, and somebody has started {}", rotation.id, now.id),
            Err(error) => error,
        };
        match (exit::of(&error), &token) {
            (Exit::Unauthenticated, Some(token)) if answered.elapsed() < ADMITTED_WITHIN => {
                cluster.login(config::read_token(token)?, Vec::new(), Vec::new()).await.ok(); // the next call shows it
            }
            _ if is_passing(&error) && Instant::now() < deadline => {
                if is_away(&error) && !std::mem::replace(&mut was_away, true) {
                    output::warning(&format!("{error:#}; waiting for the node; {GOES_ON}; {ELSEWHERE}"));
                }
                answered = Instant::now();
            }
            _ if is_away(&error) => return Err(advised(error, GOES_ON)),
            _ => return Err(error.context(GOES_ON)),
        }
    }
    Ok(rotation)
}
