//! Frees what nodes hold of budgets.

use std::{collections::BTreeSet, time::Duration};

use octelium_api::control::{ReleaseRateLimitsRequest, ReleaseRateLimitsResponse};
use octelium_consensus::{
    State, Write,
    state::{
        budgets::{Account, Unit},
        grants::RECALL_TIMEOUT_NS,
    },
};
use tokio::time::timeout;

use super::{Moment, Named, Selector, flush_budgets, write};
use crate::{
    Inner,
    change::{plan::Actor, rejection::Rejection},
};

/// A node that is alive reports on a released share within this time.
const ANSWER_WITHIN: Duration = Duration::from_nanos(2 * RECALL_TIMEOUT_NS);

/// Releases the selected budgets. Live nodes take back what their calls hold, so only the shares of silent ones count as freed.
///
/// # Errors
/// If there is no such Service, nothing was selected, a member runs an older version, or the change can't be committed.
pub(crate) async fn release(
    inner: &Inner,
    actor: &Actor,
    request: &ReleaseRateLimitsRequest,
) -> Result<ReleaseRateLimitsResponse, Rejection> {
    let replica = &inner.store.replica;
    // A follower that lags would miss the newest accounts.
    inner.store.catch_up().await?;
    flush_budgets(inner).await;
    let (before, now) = (replica.state(), replica.about_log_time());
    let selector = Selector::for_change(&Moment::now(inner), actor, request.selector.as_ref(), request.all)?;
    let is_selected = |account: &Account| account.held(now) > 0 && selector.matches(&before, Some(&Named::of(account)));
    let (ids, accounts): (Vec<_>, Vec<_>) = before
        .budgets()
        .with_holds()
        .filter(|(_, account)| is_selected(account))
        .map(|(id, account)| (*id, account))
        .unzip();
    let release = |counters| Write::ReleaseBudgets { counters };
    let index = write(inner, actor, request.selector.as_ref(), &ids, release, "released").await?;

    let shares = accounts.iter().flat_map(|account| &account.shares);
    let mut silent: BTreeSet<_> = shares.filter(|share| share.held > 0).map(|share| share.sender).collect();
    let sequence = |state: &State, sender| state.budgets().receipt(sender).map(|receipt| receipt.sequence);
    let mut feed = replica.watch();
    let answered = feed.wait_for(|state| {
        silent.retain(|sender| sequence(state, *sender) == sequence(&before, *sender));
        silent.is_empty()
    });
    timeout(ANSWER_WITHIN, answered).await.ok();

    let mut done = ReleaseRateLimitsResponse { index, ..ReleaseRateLimitsResponse::default() };
    for account in accounts {
        let freed = account.held_by(now, |share| silent.contains(&share.sender));
        let total = match account.name.unit() {
            Unit::Tokens => &mut done.tokens,
            Unit::MicroDollars => &mut done.micro_dollars,
            Unit::Requests => &mut done.requests,
        };
        *total = total.saturating_add(freed);
        done.count += u64::from(freed > 0);
    }
    tracing::info!(count = done.count, user = actor.user_uid, "shares of budgets were released");
    Ok(done)
}
