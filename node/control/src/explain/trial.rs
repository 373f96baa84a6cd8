//! What testing policies and replaying records share: the caller's rights, a turn, and a thread with the planned state.

use std::{sync::Arc, time::Duration};

use octelium_api::control::Change;
use octelium_consensus::spawn::{Blocking, spawn_blocking};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Code;

use crate::{
    Inner,
    change::{
        memory::{Requester, estimate},
        plan::Actor,
        rejection::Rejection,
    },
    explain::{compiled::Compiled, why::Rights},
    resources::apply::planned::Planned,
};

/// How long a trial waits for others to end.
const TURN_WITHIN: Duration = Duration::from_secs(60);
/// Planning changes and compiling their state takes so many times the memory of their drafts.
const DRAFT_COPIES: usize = 4;

/// Refuses a caller who would learn from a trial what the `methods` tell, and may not call them.
///
/// # Errors
/// PERMISSION_DENIED, with the methods that the caller lacks.
pub fn require(rights: &Rights, methods: &[&str], purpose: &str) -> Result<(), Rejection> {
    match methods.iter().copied().filter(|method| !rights.allows(method)).collect::<Vec<_>>().join(", ") {
        lacking if lacking.is_empty() => Ok(()),
        lacking => Err(Rejection::new(Code::PermissionDenied, format!("{purpose} needs the right to call {lacking}"))),
    }
}

/// # Errors
/// RESOURCE_EXHAUSTED, if none of `turns` is free in time.
pub async fn turn(turns: &Arc<Semaphore>, within: Duration) -> Result<OwnedSemaphorePermit, Rejection> {
    let turn = tokio::time::timeout(within, turns.clone().acquire_owned()).await.ok().and_then(Result::ok);
    turn.ok_or_else(|| Rejection::new(Code::ResourceExhausted, "other tests and replays are under way; try again"))
}

/// Plans `changes` on the newest state, and starts `work` on a blocking thread. It also gets the views, from which the
/// planned states can [follow](Compiled::later). A trial may hold so many compiled `copies` of all Services, so a node runs one at a time.
///
/// # Errors
/// If the node is busy, or can't confirm that its state is the newest.
pub async fn start<T: Send + 'static>(
    inner: &Inner,
    actor: Actor,
    changes: Vec<Change>,
    copies: usize,
    work: impl FnOnce(Planned, Compiled) -> Result<T, Rejection> + Send + 'static,
) -> Result<Blocking<Result<T, Rejection>>, Rejection> {
    let turn = turn(&inner.trials, TURN_WITHIN).await?;
    let bytes = DRAFT_COPIES * estimate::drafts(&changes) + copies * estimate::services(&inner.store.state());
    let memory = Requester::of(actor.rights.as_deref()).reserve(bytes, "this check").await?;
    // The views are no older than this state and no newer than the plan's, so following it makes up for all changes in between.
    let earlier = inner.store.state();
    inner.store.catch_up_views().await?;
    let present = Compiled::present(&inner.store, earlier);
    // Nothing is changed, so nobody is locked out.
    let plan = inner.store.plan(&Actor { allows_lockout: true, ..actor });
    let (sealing, linter) = (inner.store.sealing.clone(), inner.hooks.linter.clone());
    Ok(spawn_blocking(move || {
        // The turn ends with the work, also if the caller has left before.
        let _turn = turn;
        let _memory = memory;
        work(Planned::of(plan, changes, &sealing, linter.as_deref())?, present)
    }))
}

/// The result of [`start`].
///
/// # Errors
/// What is wrong with the changes, and the errors of the work.
pub async fn finish<T: 'static>(work: Blocking<Result<T, Rejection>>) -> Result<T, Rejection> {
    work.await.map_err(|_| Rejection::new(Code::Internal, "the check was interrupted"))?
}
