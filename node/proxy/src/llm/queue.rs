//! Waits for a slot where a target or a caller has `maxConcurrent`, and ends a call that loses it.

use std::{future::poll_fn, pin::Pin, task::Poll, time::Duration};

use octelium_actors::{
    router::{
        Route,
        models::{Queue, Target},
    },
    sessions::SessionEntry,
    slots::{self, Claim, Refusal, Slot},
};
use octelium_http::BodyError;
use octelium_llm::Cause;
use octelium_plugins::RequestView;
use octelium_policy::Value;
use tokio::time::{Instant, timeout};

use super::failed::Failed;
use crate::{
    Proxy,
    respond::{Code, Rejection},
};

/// The pause that a refused caller is asked to make.
const RETRY_AFTER: Duration = Duration::from_secs(2);
const LOST: &str = "the call has lost its slot, because nodes can't reach each other";

/// What ends a response that has begun.
pub(super) const LOST_WITHIN_RESPONSE: BodyError = BodyError::Plugin(Code::QueueUnavailable, LOST);

/// How a request stands in the queue of any target.
#[derive(Clone, Copy)]
pub(super) struct Place {
    /// Without its pool.
    claim: Claim,
    timeout: Duration,
}

impl Place {
    /// For a request of the gateway itself, or one that has no limit to wait for.
    pub fn unranked(queue: &Queue) -> Self {
        Self { claim: Claim { queue_max: queue.size, ..Claim::default() }, timeout: queue.timeout }
    }

    /// `payer` is what [`payer`] has chosen.
    pub fn new(queue: &Queue, payer: [&str; 2], view: &mut RequestView<'_>) -> Result<Self, Rejection> {
        let caller = queue.caller.of("callers", view)?;
        let priority = match queue.priority.as_ref().map(|it| it.evaluate(view.context, None, &mut view.budget)) {
            None => 0,
            Some(Ok(Value::Int(number))) => number,
            Some(Ok(Value::UInt(number))) => number.try_into().unwrap_or(i64::MAX),
            // The numbers of `attrs`.
            Some(Ok(Value::Double(number))) => number as i64,
            Some(_) => i64::MIN,
        };
        let (caller, payer) = (slots::id(&["caller", &caller]), slots::id(&payer));
        let claim =
            Claim { queue_max: queue.size, caller, caller_max: queue.caller_max, payer, priority, ..Claim::default() };
        Ok(Self { claim, timeout: queue.timeout })
    }

    pub fn needs_slot(&self, target: &Target) -> bool {
        target.max_concurrent > 0 || self.claim.caller_max > 0
    }

    /// `deadline` is that of the whole request.
    pub async fn wait(self, proxy: &Proxy, route: &Route, target: &Target, deadline: Instant) -> Result<Slot, Failed> {
        let (service, config) = (slots::service(&route.uid), &target.config.name);
        let claim =
            Claim { service, pool: slots::pool(&route.uid, config), pool_max: target.max_concurrent, ..self.claim };
        let granted = proxy.views.slots.claim(claim).granted();
        // The other half is for the model, or for the next target.
        let wait = self.timeout.min(deadline.saturating_duration_since(Instant::now()) / 2);
        let (code, cause) = match timeout(wait, granted).await {
            Ok(Ok(slot)) => return Ok(slot),
            Ok(Err(Refusal::Full)) => (Code::QueueFull, "the queue is full"),
            Ok(Err(Refusal::Unavailable)) => {
                (Code::QueueUnavailable, "no leader replies, and this node has no part of the limit")
            }
            Ok(Err(Refusal::Indivisible)) => {
                (Code::QueueUnavailable, "no leader replies, and maxConcurrent is below the number of nodes")
            }
            Err(_) => (Code::QueueTimeout, "none became free in time"),
        };
        Err(failed(code, format!("no slot at `{config}`: {cause}")))
    }
}

/// Whose share of a queue a call takes. `group` is the Group that would pay, or empty.
///
/// Not the caller's key: whoever chooses that could otherwise take many shares. Nor the Service's own team for its
/// guests, who would all stand in one line.
pub(super) fn payer<'a>(session: Option<&'a SessionEntry>, route: &Route, model: &str, group: &'a str) -> [&'a str; 2] {
    match session.map(|session| &session.principal) {
        Some(principal) if let Some(team) = principal.team_at(route, Some(model)) => ["team", team.uid],
        Some(principal) if group.is_empty() => ["user", &principal.user().uid],
        _ => ["group", group],
    }
}

/// Polls an attempt for as long as it has its slot, if it needs one.
pub(super) fn while_held<T>(
    slot: &mut Option<Slot>,
    mut attempt: Pin<&mut impl Future<Output = Result<T, Failed>>>,
) -> impl Future<Output = Result<T, Failed>> {
    poll_fn(move |cx| match slot.as_mut().map(|slot| slot.poll_lost(cx)) {
        Some(Poll::Ready(())) => Poll::Ready(Err(failed(Code::QueueUnavailable, LOST.to_owned()))),
        _ => attempt.as_mut().poll(cx),
    })
}

fn failed(code: Code, cause: String) -> Failed {
    Failed { asked: Some(RETRY_AFTER), ..Failed::new(Cause::QueueFull, Rejection::new(code, cause)) }
}
