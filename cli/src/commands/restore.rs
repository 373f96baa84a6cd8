//! `restore`: makes the configuration what a backup says, as one change or, a large one, as several.

use std::{
    cell::RefCell,
    io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::Context;
use octelium_api::{
    Kind, Object,
    control::{
        ApplyResponse, RestoreBackupRequest, RestoreBackupResponse, WaitForIndexRequest,
        restore_backup_request::{Begin, Part},
    },
    login,
};
use tokio::{
    fs::File,
    io::AsyncReadExt,
    sync::mpsc::{Sender, channel},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};
use zeroize::Zeroizing;

use super::{
    apply::report::{Report, Target},
    invite,
    passphrase::Passphrase,
};
use crate::{
    UsageError,
    exit::{self, Exit},
    lockout::Forced,
    names,
    output::{self, plain},
    progress::Progress,
    prompt, rpc,
    session::Cluster,
    time::age,
};

/// A dry run shows what would change.
const ANSWER_BYTES_MAX: usize = 256 << 20;
/// A message carries so many bytes of the file.
const PART_BYTES: usize = 256 << 10;
/// A file of at most this size is surely restored as one change. The server makes such of up to 12 MiB, in which each
/// resource is larger than in the file.
const ONE_CHANGE_BYTES: u64 = 6 << 20;
const EFFECT_WITHIN_MILLISECONDS: u32 = 10_000;

/// What to restore, and how.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// A file written by `backup`. Up to 12 MiB are restored as one change. A larger restore takes several changes and
    /// can be repeated if it fails
    #[arg(value_hint = clap::ValueHint::FilePath)]
    file: PathBuf,
    #[command(flatten)]
    passphrase: Passphrase,
    /// Validate the backup and print the changes, but don't make them
    #[arg(long)]
    dry_run: bool,
    /// Also delete the resources that are not in the backup, except for system resources and Sessions
    #[arg(long)]
    prune: bool,
    /// Add a quickstart's backup to this cluster, without its demos, tokens and passkeys
    #[arg(long, requires = "admin", conflicts_with = "prune")]
    from_quickstart: bool,
    /// With --from-quickstart: make this person an administrator, and print their invitation. A missing User is created
    #[arg(long, requires = "from_quickstart", value_name = "USER")]
    admin: Option<String>,
    /// Make the change even if it locks you out of the API. Asks for confirmation
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation. Required without a terminal
    #[arg(short, long)]
    yes: bool,
}

/// Sends the backup and tells what it changed.
///
/// # Errors
/// If the file can't be read, nobody agreed, or the server refuses the check; nothing is changed then. If it fails later.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let path = &arguments.file;
    let shown = || path.display().to_string();
    let bytes = std::fs::metadata(path).with_context(shown)?;
    if !bytes.is_file() {
        return Err(UsageError(format!("{} is not a file", shown())).into());
    }
    let bytes = bytes.len();
    if !arguments.yes && !arguments.dry_run && !prompt::possible() {
        let text = "restoring changes the whole configuration, and there is no terminal to confirm it: pass --yes";
        return Err(UsageError(text.into()).into());
    }
    let passphrases = arguments.passphrase.candidates()?;
    cluster.force(arguments.force.then_some(Forced { yes: arguments.yes, dry_run: arguments.dry_run }));
    cluster.authenticated().await?;
    // The server checks everything before it changes anything. A dry run is only for those who want to see it first.
    let dry_run = arguments.dry_run || !arguments.yes;
    let begin = Begin {
        dry_run,
        prune: arguments.prune,
        from_quickstart: arguments.from_quickstart,
        administrator: arguments.admin.clone().unwrap_or_default(),
        ..Begin::default()
    };
    let (begin, checked) = open(cluster, path, bytes, &passphrases, begin).await?;
    if let Some(warning) = foreign(&checked, cluster.domain()).filter(|_| !arguments.from_quickstart) {
        output::warning(&warning);
    }
    for warning in &checked.warnings {
        output::warning(warning);
    }
    if arguments.dry_run {
        return Ok(output::result(&format!("{}{}", changes(&checked)?, report(&checked, true)))?);
    }
    if arguments.yes {
        return Box::pin(finish(cluster, &checked, arguments)).await;
    }
    let asked = match &arguments.admin {
        Some(admin) => {
            format!("Add the quickstart to {} ({}), with {admin} as administrator?", cluster.domain(), counts(&checked))
        }
        None => question(&checked, path, cluster.domain(), arguments.prune),
    };
    if !prompt::confirmed(&asked)? {
        return Err(exit::Error::new(Exit::Failed, "nothing was changed").into());
    }
    let begin = Begin { dry_run: false, ..begin };
    let answer = upload(cluster, path, bytes, &begin).await.map_err(|error| midway(error, bytes))?;
    Box::pin(finish(cluster, &answer, arguments)).await
}

/// Tells what has changed, and how a new administrator logs in.
async fn finish(cluster: &mut Cluster, answer: &RestoreBackupResponse, arguments: &Arguments) -> anyhow::Result<()> {
    output::result(&report(answer, false))?;
    let Some(admin) = &arguments.admin else { return Ok(()) };
    if let Object::User(user) = Box::pin(names::get(cluster, Kind::User, admin)).await?
        && let Some(provider) = login::links(&user).first().map(login::provider_of)
    {
        return Ok(output::result(&format!("{admin} is an administrator, and logs in through {}\n", plain(provider)))?);
    }
    // The log-in page exists only once the change is in effect.
    let request = WaitForIndexRequest { index: answer.index, timeout_milliseconds: EFFECT_WITHIN_MILLISECONDS };
    cluster.control(async |control| control.wait_for_index(request).await).await?;
    output::result(&format!("{admin} is an administrator, and logs in with this invitation:\n"))?;
    let invited = Box::pin(invite::run(cluster, &invite::Arguments::of(admin))).await;
    invited.with_context(|| format!("the backup is restored, but `octeliumctl invite {admin}` failed"))
}

/// Tries the passphrases one after another. The first one's refusal counts: it is what the file says today.
async fn open(
    cluster: &mut Cluster,
    path: &Path,
    bytes: u64,
    passphrases: &[Zeroizing<Vec<u8>>],
    begin: Begin,
) -> anyhow::Result<(Begin, RestoreBackupResponse)> {
    let mut refused = None;
    for passphrase in passphrases {
        let begin = Begin { passphrase: passphrase.to_vec(), ..begin.clone() };
        match upload(cluster, path, bytes, &begin).await {
            Ok(checked) => return Ok((begin, checked)),
            Err(error) if is_unopened(&error) => refused = refused.or(Some(error)),
            Err(error) if begin.dry_run => return Err(error),
            Err(error) => return Err(midway(error, bytes)),
        }
    }
    Err(refused.unwrap_or_else(|| anyhow::anyhow!("there is no passphrase")))
}

/// Whether it may be for the passphrase that the server refuses.
fn is_unopened(error: &anyhow::Error) -> bool {
    error.downcast_ref::<rpc::Error>().is_some_and(|error| error.code() == Code::InvalidArgument)
}

/// Sends the whole file.
async fn upload(
    cluster: &mut Cluster,
    path: &Path,
    bytes: u64,
    begin: &Begin,
) -> anyhow::Result<RestoreBackupResponse> {
    let text = if begin.dry_run { "checking the backup" } else { "restoring the backup" };
    let unread = RefCell::new(None);
    let answer = cluster
        .control_patiently(async |control| {
            let progress = Progress::bytes(text.to_owned(), bytes);
            let (sender, receiver) = channel(4);
            let read = send(path, begin.clone(), sender, &progress);
            let mut control = control.clone().max_decoding_message_size(ANSWER_BYTES_MAX);
            let call = control.restore_backup(ReceiverStream::new(receiver));
            let read = async {
                read.await.map_err(|(error, sender)| {
                    *unread.borrow_mut() = Some(error);
                    // The stream must not end as if the file did, so its end is held until the call is given up.
                    (Status::cancelled("the file can't be read"), Some(sender))
                })
            };
            let call = async { call.await.map_err(|status| (status, None)) };
            tokio::try_join!(call, read).map(|(answer, ())| answer).map_err(|(status, _)| status)
        })
        .await;
    if let Some(error) = unread.into_inner() {
        return Err(error).with_context(|| path.display().to_string());
    }
    answer
}

/// What would change, as `apply --dry-run` shows it.
fn changes(checked: &RestoreBackupResponse) -> anyhow::Result<String> {
    let target = |result: &octelium_api::control::Result| {
        let kind = result.kind.parse().map_err(|()| anyhow::anyhow!("the server named an unknown kind"))?;
        Ok(Target { kind, name: result.name.clone(), at: None })
    };
    let targets = checked.results.iter().map(target).collect::<anyhow::Result<_>>()?;
    let answer = ApplyResponse { results: checked.results.clone(), index: 0, access: None };
    Ok(Report::new(targets, answer, true)?.lines(output::coloured()))
}

/// What is asked before anything is changed.
fn question(checked: &RestoreBackupResponse, path: &Path, domain: &str, prune: bool) -> String {
    let pruned = if prune { ", and delete the resources that are not in it" } else { "" };
    let what = format!("{}{}", counts(checked), origin(checked));
    format!("Overwrite the configuration of {domain} with {}{pruned} ({what})?", path.display())
}

/// Warns of a backup that was made elsewhere.
fn foreign(checked: &RestoreBackupResponse, domain: &str) -> Option<String> {
    let is_foreign = !checked.domain.is_empty() && !checked.domain.eq_ignore_ascii_case(domain);
    is_foreign.then(|| format!("the backup is of another cluster: {}, and this one is {domain}", checked.domain))
}

/// Says what is left of a restore that failed.
fn midway(error: anyhow::Error, bytes: u64) -> anyhow::Error {
    let is_refusal = |error: &rpc::Error| matches!(error.code(), Code::PermissionDenied | Code::Unauthenticated);
    let perhaps = error.downcast_ref::<rpc::Error>().is_some_and(|error| {
        !error.is_unsent() && (!error.is_settled() || bytes > ONE_CHANGE_BYTES && !is_refusal(error))
    });
    if perhaps { error.context("part of it may be restored; run it again") } else { error }
}

/// Sends the file in parts. On failure the sender comes back.
async fn send(
    path: &Path,
    begin: Begin,
    sender: Sender<RestoreBackupRequest>,
    progress: &Progress,
) -> Result<(), (io::Error, Sender<RestoreBackupRequest>)> {
    let mut file = match File::open(path).await {
        Ok(file) => file,
        Err(error) => return Err((error, sender)),
    };
    let mut part = Part::Begin(begin);
    loop {
        // A server that has heard enough answers, and that answer counts.
        if sender.send(RestoreBackupRequest { part: Some(part) }).await.is_err() {
            return Ok(());
        }
        let mut data = Vec::with_capacity(PART_BYTES);
        while data.len() < PART_BYTES {
            let room = (PART_BYTES - data.len()) as u64;
            match (&mut file).take(room).read_to_end(&mut data).await {
                Ok(0) => break,
                Ok(_) => {}
                Err(error) => return Err((error, sender)),
            }
        }
        if data.is_empty() {
            return Ok(());
        }
        progress.advance(data.len() as u64);
        part = Part::Data(data);
    }
}

/// `2 created, 1 deleted`, and of what the backup was made.
fn report(answer: &RestoreBackupResponse, dry_run: bool) -> String {
    let prefix = if dry_run { "dry run: " } else { "" };
    format!("{prefix}{}{}\n", counts(answer), origin(answer))
}

fn counts(answer: &RestoreBackupResponse) -> String {
    let counts = [
        (answer.created, "created"),
        (answer.updated, "updated"),
        (answer.deleted, "deleted"),
        (answer.unchanged, "unchanged"),
    ];
    let counts: Vec<_> =
        counts.iter().filter(|(count, _)| *count > 0).map(|(count, word)| format!("{count} {word}")).collect();
    if counts.is_empty() { "no changes".to_owned() } else { counts.join(", ") }
}

/// ` from a backup of x.org made at …`, as far as it is known.
fn origin(answer: &RestoreBackupResponse) -> String {
    let mut origin = String::new();
    if !answer.domain.is_empty() {
        origin.push_str(&format!(" of {}", plain(&answer.domain)));
    }
    if let Some(at) = &answer.created_at {
        origin.push_str(&format!(" made at {at}, {} ago", age(Some(at), SystemTime::now())));
    }
    if origin.is_empty() { origin } else { format!(" from a backup{origin}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_told_without_what_there_is_none_of() {
        let answer = RestoreBackupResponse { created: 2, deleted: 1, domain: "x.org".into(), ..Default::default() };
        assert_eq!(report(&answer, false), "2 created, 1 deleted from a backup of x.org\n");
        assert_eq!(report(&RestoreBackupResponse::default(), true), "dry run: no changes\n");
    }

    #[test]
    fn the_question_says_what_would_change_and_where_it_comes_from() {
        let created_at = Some(prost_types::Timestamp { seconds: 1_700_000_000, nanos: 0 });
        let checked =
            RestoreBackupResponse { updated: 3, deleted: 1, domain: "x.org".into(), created_at, ..Default::default() };
        let asked = question(&checked, Path::new("a.backup"), "x.org", true);
        let begin = "Overwrite the configuration of x.org with a.backup, and delete the resources that are not in it \
                     (3 updated, 1 deleted from a backup of x.org made at 2023-11-14T22:13:20Z, ";
        assert!(asked.starts_with(begin) && asked.ends_with(" ago)?"), "{asked}");
        assert_eq!(foreign(&checked, "X.org"), None);
        assert!(foreign(&checked, "y.org").unwrap().contains("another cluster: x.org, and this one is y.org"));
    }

    #[test]
    fn what_may_be_half_done_is_told() {
        let told = |status: Status, bytes| midway(rpc::Error::from(status).into(), bytes).to_string();
        let half = "part of it may be restored; run it again";
        assert_eq!(told(Status::unavailable("lost"), 1_000), half);
        assert_eq!(told(Status::out_of_range("changed"), ONE_CHANGE_BYTES + 1), half);
        assert_eq!(told(Status::out_of_range("changed"), 1_000), "out of range: changed");
        assert_eq!(midway(anyhow::anyhow!("no token"), u64::MAX).to_string(), "no token");
    }
}
