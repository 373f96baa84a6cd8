//! Ends or suspends somebody's Session, and waits until no node lets it pass.

use std::time::Duration;

use clap::Subcommand;
use octelium_api::{
    Kind,
    control::{ApplyRequest, Change, SetLockRequest, change},
};
use tokio::time::Instant;

use super::apply::wait;
use crate::{
    kinds, names,
    output::{self, plain},
    session::Cluster,
    time,
};

/// The earlier spellings, with the noun first.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// End a Session. Its requests are rejected and its open streams are closed
    Revoke(SessionArguments),
    /// Suspend a Session until it is unlocked
    Lock(SessionArguments),
    /// Lift a suspension
    Unlock(SessionArguments),
}

/// Which Session.
#[derive(Debug, Clone, clap::Args)]
pub struct SessionArguments {
    /// The name of the Session
    #[arg(add = clap_complete::ArgValueCompleter::new(names::complete))]
    name: String,
    /// Wait until every reachable node enforces the change, and print how long that took
    #[arg(long)]
    wait: bool,
    /// The longest time that --wait waits
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = parse_timeout)]
    timeout: Duration,
}

/// A bare number is seconds.
fn parse_timeout(text: &str) -> Result<Duration, String> {
    text.parse::<u64>().map_or_else(|_| time::parse_span(text), |seconds| time::parse_span(&format!("{seconds}s")))
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such Session, the server refuses, or the wait takes too long.
pub(crate) async fn run(cluster: &mut Cluster, command: &Command) -> anyhow::Result<()> {
    let (which, done, effect) = match command {
        Command::Revoke(which) => (which, "revoked", "refused"),
        Command::Lock(which) => (which, "locked", "refused"),
        Command::Unlock(which) => (which, "unlocked", "accepted"),
    };
    let began = Instant::now();
    let index = match command {
        Command::Revoke(_) => revoke(cluster, &which.name).await?,
        Command::Lock(_) => set_lock(cluster, &which.name, true).await?,
        Command::Unlock(_) => set_lock(cluster, &which.name, false).await?,
    };
    let name = plain(&which.name);
    if !which.wait {
        return Ok(output::result(&format!("Session {name} {done}\n"))?);
    }
    wait::until(cluster, index, &[], which.timeout).await?;
    let took = began.elapsed().as_millis();
    Ok(output::result(&format!("Session {name} {done}; {effect} by every reachable node after {took} ms\n"))?)
}

/// The log index of the change.
async fn revoke(cluster: &mut Cluster, name: &str) -> anyhow::Result<u64> {
    // No "did you mean": a similar name is somebody else's Session.
    let session = cluster.core(async |core| kinds::get(core, Kind::Session, name).await).await?;
    let change = Change {
        kind: Kind::Session.name().to_owned(),
        change: Some(change::Change::Delete(session.reference())),
        ..Change::default()
    };
    let request =
        ApplyRequest { request_id: uuid::Uuid::new_v4().to_string(), changes: vec![change], ..ApplyRequest::default() };
    Ok(cluster.control(async |control| control.apply(request.clone()).await).await?.index)
}

async fn set_lock(cluster: &mut Cluster, name: &str, is_locked: bool) -> anyhow::Result<u64> {
    let reference = octelium_api::meta::ObjectReference {
        kind: Kind::Session.name().to_owned(),
        name: name.to_owned(),
        ..octelium_api::meta::ObjectReference::default()
    };
    let request = SetLockRequest { kind: Kind::Session.name().to_owned(), r#ref: Some(reference), is_locked };
    match cluster.control(async |control| control.set_lock(request.clone()).await).await {
        Ok(answer) => Ok(answer.index),
        Err(error) => Err(names::with_hint(cluster, Kind::Session, name, error).await),
    }
}
