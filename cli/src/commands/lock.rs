//! `lock` and `unlock`: suspend a resource immediately, regardless of its spec, and lift the suspension.

use std::time::Duration;

use clap::ArgAction;
use octelium_api::{Kind, control::SetLockRequest, meta::ObjectReference};

use crate::{
    UsageError, lockout, names,
    output::{self, plain},
    session::Cluster,
    targets::Words,
    time,
};

/// What can be suspended.
const LOCKABLE: [Kind; 6] =
    [Kind::User, Kind::Session, Kind::Credential, Kind::Device, Kind::IdentityProvider, Kind::Namespace];

/// What to suspend.
#[derive(Debug, clap::Args)]
#[command(mut_arg("namespace", |namespace| namespace.hide(true)))]
#[command(mut_arg("first", |first| first.help("The kind: user, session, key, credential, device, identityprovider or team")))]
#[command(mut_arg("rest", |rest| rest.action(ArgAction::Set).num_args(1).help("The name of the resource")))]
pub struct Arguments {
    #[command(flatten)]
    words: Words,
    #[command(flatten)]
    lockout: lockout::Force,
    /// Wait until every reachable node enforces the change. Exits with 8 after TIMEOUT (default: 60s)
    #[arg(long, value_name = "TIMEOUT", value_parser = time::parse_span)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "60s")]
    wait: Option<Duration>,
}

/// Locks or unlocks the resource.
///
/// # Errors
/// If there is no such resource, it can't be suspended, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments, is_locked: bool) -> anyhow::Result<()> {
    let (kind, name) = arguments.words.one()?;
    if !LOCKABLE.contains(&kind) {
        let lockable: Vec<_> = LOCKABLE.iter().map(|kind| kind.name()).collect();
        return Err(UsageError(format!("a {kind} can't be locked; expected one of {}", lockable.join(", "))).into());
    }
    cluster.force(arguments.lockout.forced());
    let request = SetLockRequest {
        kind: kind.name().to_owned(),
        r#ref: Some(ObjectReference { kind: kind.name().to_owned(), name: name.clone(), ..Default::default() }),
        is_locked,
    };
    let answer = match cluster.control(async |control| control.set_lock(request.clone()).await).await {
        Ok(answer) => answer,
        Err(error) => return Err(names::with_hint(cluster, kind, &name, error).await),
    };
    let word = match (is_locked, answer.index) {
        (true, 0) => "is already locked",
        (true, _) => "locked",
        (false, 0) => "is not locked",
        (false, _) => "unlocked",
    };
    output::result(&format!("{kind} {} {word}\n", plain(&name)))?;
    if is_locked && kind == Kind::User {
        super::offboard::warn_of_tokens(cluster, &name).await;
    }
    if let Some(timeout) = arguments.wait {
        super::apply::wait::until(cluster, answer.index, &[], timeout).await?;
    }
    Ok(())
}
