//! A push of git as a person sees it, and what its approval is bound to.
//!
//! That can't be the body's hash: with several threads git chooses other deltas each time, and a certificate has the time. The new
//! IDs fix all that the refs will lead to. The number and full size of the objects keep a repeat from adding others. It can
//! only exchange objects that the refs don't need, of which the approver has seen nothing but their size.

use octelium_actors::{approval::SHOWN_BYTES_MAX, router::Route};
use octelium_api::{text::shorten, why::content::size};
use octelium_git::{Ancestry, Commands, Commit, FLUSH, Pack, Update};

use crate::{
    exchange::Exchange,
    inbound::{body, git},
    respond::{Code, Rejection},
};

const COMMITS_SHOWN_MAX: usize = 100;
const BOUNDARY_SHOWN_MAX: usize = 10;
const REFS_IN_SUMMARY_MAX: usize = 3;
const SHORT_ID_DIGITS: usize = 12;
const TEXT_BYTES_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 40;

pub(super) struct Push {
    /// One line for lists and notifications.
    pub summary: String,
    pub text: String,
    /// What a repeat must have in common with it.
    pub identity: String,
}

/// What a request's body turns out to be.
pub(super) enum Content {
    Push(Push),
    /// What git sends before a large push.
    Probe,
    /// It is approved byte for byte.
    Other,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Unreadable(#[from] octelium_git::Error),
    #[error("its refs take more than {} KiB", SHOWN_BYTES_MAX >> 10)]
    TooManyRefs,
}

/// Buffers and reads the body of a push.
pub(super) async fn read(exchange: &mut Exchange, route: &Route) -> Result<Content, Rejection> {
    let Some(path) = git::pushed_repository(&exchange.request) else { return Ok(Content::Other) };
    let repository = [exchange.request.egress.as_deref().unwrap_or_default(), path].concat();
    let bytes = body::decoded(exchange, route.body.bytes_max).await.map_err(|rejection| match rejection.code {
        Code::BodyTooLarge => unreviewable(&format!("{} (see `http.body.maxRequestSize`)", rejection.cause)),
        _ => rejection,
    })?;
    if bytes == FLUSH {
        return Ok(Content::Probe);
    }

    let can_be_shown = bytes.len() <= SHOWN_BYTES_MAX;
    // Even a small pack may take long to inflate.
    match body::offload_work(exchange.request.owner(), usize::MAX, move || describe(&repository, &bytes)).await? {
        Ok(push) => Ok(Content::Push(push)),
        Err(_) if can_be_shown => Ok(Content::Other),
        Err(error) => Err(unreviewable(&error.to_string())),
    }
}

fn unreviewable(cause: &str) -> Rejection {
    let cause =
        format!("This push needs approval, but can't be reviewed: {cause}. Push fewer commits or refs at once.");
    Rejection::new(Code::ApprovalUnavailable, cause)
}

fn describe(repository: &str, body: &[u8]) -> Result<Push, Error> {
    let start = &body[..body.len().min(SHOWN_BYTES_MAX)];
    let mut rest = start;
    let commands = Commands::read(&mut rest).map_err(|error| match error {
        octelium_git::Error::Incomplete => Error::TooManyRefs,
        other => other.into(),
    })?;
    let pack = Pack::read(&body[start.len() - rest.len()..], &commands)?;
    let ancestry = pack.history.ancestry(commands.updates.iter().filter_map(|update| update.new));

    let mut lines = vec![format!("Repository: {repository}")];
    for update in &commands.updates {
        lines.push(format!("{}: {}", verb(update, &pack), update.name));
        lines.extend(update.old.map(|id| format!("  from: {id}")));
        lines.extend(update.new.map(|id| format!("    to: {id}")));
    }
    lines.extend(settings(&commands));
    lines.push(format!("Size: {} in {}, uncompressed", size(pack.bytes), counted(pack.objects as usize, "object")));
    lines.extend(commits(&commands, &ancestry));

    let text = lines.join("\n");
    if text.len() > SHOWN_BYTES_MAX {
        return Err(Error::TooManyRefs);
    }
    Ok(Push { summary: summary(repository, &commands, &pack, &ancestry), text, identity: identity(&commands, &pack) })
}

/// Stored approvals have a hash of this.
fn identity(commands: &Commands<'_>, pack: &Pack) -> String {
    let mut lines = vec![format!("{} {} {} {}", pack.objects, pack.bytes, commands.is_signed, commands.has("atomic"))];
    for Update { name, old, new } in &commands.updates {
        lines.push(format!("update {} {} {name}", old.unwrap_or_default(), new.unwrap_or_default()));
    }
    lines.extend(commands.shallow.iter().map(|id| format!("shallow {id}")));
    lines.extend(commands.options.iter().map(|option| format!("option {option}")));
    lines.join("\n")
}

/// The protocol doesn't say whether a push is forced.
fn may_be_forced(update: &Update<'_>, pack: &Pack) -> bool {
    update.old.zip(update.new).is_some_and(|(old, new)| !pack.history.is_fast_forward(old, new))
}

fn verb(update: &Update<'_>, pack: &Pack) -> &'static str {
    match update {
        Update { new: None, .. } => "Delete",
        Update { old: None, .. } => "Create",
        _ if may_be_forced(update, pack) => "Update, possibly forced",
        _ => "Fast-forward",
    }
}

fn settings(commands: &Commands<'_>) -> Vec<String> {
    let mut lines: Vec<_> = commands.options.iter().map(|option| format!("Option: {option}")).collect();
    lines.extend(commands.shallow.iter().map(|id| format!("Shallow at: {id}")));
    lines.extend(commands.has("atomic").then(|| "Atomic: all refs or none".to_owned()));
    lines.extend(commands.is_signed.then(|| "Signed: the gateway hasn't verified the signature".to_owned()));
    lines
}

/// The commits, and all that the list leaves out.
fn commits(commands: &Commands<'_>, ancestry: &Ancestry<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    for Commit { id, is_tag, author, subject, .. } in ancestry.commits.iter().take(COMMITS_SHOWN_MAX) {
        let kind = if *is_tag { "Tag" } else { "Commit" };
        let id = &id[..SHORT_ID_DIGITS];
        lines.push(format!("{kind} {id}: {} ({})", shorten(subject, TEXT_BYTES_MAX), shorten(author, NAME_BYTES_MAX)));
    }

    // One ref's old commit may be new to another.
    let is_known = |id: &str| commands.updates.iter().all(|update| update.new.is_none() || update.old == Some(id));
    let bases: Vec<_> = ancestry.boundary.iter().filter(|id| !is_known(id)).collect();
    lines.extend(bases.iter().take(BOUNDARY_SHOWN_MAX).map(|id| format!("Base, not shown: {id}")));

    for (count, noun) in [
        (ancestry.commits.len().saturating_sub(COMMITS_SHOWN_MAX), "more commit"),
        (bases.len().saturating_sub(BOUNDARY_SHOWN_MAX), "more base"),
        (ancestry.unreached, "unconnected commit"),
    ] {
        lines.extend((count > 0).then(|| format!("Not shown: {}", counted(count, noun))));
    }
    lines
}

fn summary(repository: &str, commands: &Commands<'_>, pack: &Pack, ancestry: &Ancestry<'_>) -> String {
    let named = |update: &Update<'_>| {
        let name = shorten(update.name.strip_prefix("refs/heads/").unwrap_or(update.name), NAME_BYTES_MAX);
        match update.new {
            None => format!("{name} (deleted)"),
            Some(_) if may_be_forced(update, pack) => format!("{name} (possibly forced)"),
            Some(_) => name,
        }
    };
    let refs = match commands.updates.len() {
        ..=REFS_IN_SUMMARY_MAX => commands.updates.iter().map(named).collect::<Vec<_>>().join(", "),
        count => {
            let deleted = commands.updates.iter().filter(|update| update.new.is_none()).count();
            let forced = commands.updates.iter().filter(|update| may_be_forced(update, pack)).count();
            format!("{count} refs ({deleted} deleted, {forced} possibly forced)")
        }
    };

    let commits = counted(ancestry.commits.iter().filter(|commit| !commit.is_tag).count(), "commit");
    format!("{commits} ({}) to {refs} of {}", size(pack.bytes), shorten(repository, TEXT_BYTES_MAX))
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
