//! Creates a response that its provider runs in the background. It outlasts the request, so [`settlement`] reserves and charges for
//! it as for a batch, and the meter only reads it.

use std::rc::Rc;

use octelium_consensus::Level;
use octelium_llm::{
    Cause,
    references::{Kind, Layout, Scanner},
};
use octelium_translate::Way;
use tokio::time::Instant;

use super::{
    Call, ModelContext,
    attempts::{Answer, Attempts, relay},
    budgets,
    failed::Failed,
    plan::Plan,
    settlement::{self, CREATION_TIMEOUT, Estimate, Reservation},
    stored::Owner,
};
use crate::{
    exchange::Exchange,
    respond::{Code, Rejection},
};

/// A background response whose cost is reserved.
pub(super) struct Creation {
    call: Rc<Call>,
    owner: Owner,
    reservation: Reservation,
}

impl Creation {
    /// Leaves the plan with one candidate, and without cache and budgets.
    pub async fn reserve(
        cx: ModelContext<'_>,
        exchange: &mut Exchange,
        plan: &mut Plan,
    ) -> Result<Box<Self>, Rejection> {
        let ModelContext { proxy, route, call, recognized, .. } = cx;
        let refusal = |why: &str| {
            call.report.borrow_mut().param = Some("background".to_owned());
            Rejection::new(Code::PromptInvalid, format!("`background` {why}; use `stream` instead"))
        };
        plan.candidates.retain(|candidate| candidate.way == Way::Same);
        if plan.candidates.is_empty() {
            return Err(refusal("can't be translated for this model"));
        }
        // An older leader would ask for it on OpenAI's route, and charge an estimate.
        let replica = &proxy.records.replica;
        if recognized.is_of_interactions()
            && (replica.has_member_below(Level::IMPORTS) || replica.state().way_back_ended_by(Level::IMPORTS).is_some())
        {
            return Err(refusal("isn't available here until the administrator finishes the cluster's upgrade"));
        }
        let owner = Owner::of(proxy, exchange, route).await?;
        let owner = owner.ok_or_else(|| refusal("isn't available until all nodes are upgraded"))?;
        if plan.accounts.as_ref().is_some_and(|accounts| accounts.references.is_inherited) {
            return Err(refusal("can't build on a provider's raw ID, since such a response can't be retrieved"));
        }
        // Such a budget keeps the reservation as its charge, and only a ceiling reserves enough for that.
        if plan.limits.iter().any(|(limit, _)| limit.budget.is_local && !limit.budget.is_ceiling) {
            return Err(refusal("can't be charged to a `LOCAL` budget"));
        }
        budgets::prepare(plan, recognized.endpoint, route.llm.as_ref().and_then(|service| service.output_max()))
            .map_err(|why| why.refuse(call))?;
        plan.candidates.truncate(1);
        let mut estimate = Estimate::default();
        estimate.add(cx, exchange, plan, "background")?;
        let reservation = settlement::reserve(proxy, exchange, route, estimate, "", Vec::new()).await?;
        plan.candidates[0].is_output_limited |= !plan.limits.is_empty();
        (plan.cache, plan.limits) = (None, Vec::new());
        Ok(Box::new(Self { call: call.clone(), owner, reservation }))
    }

    /// Sends it in a task of its own, which learns the ID even if the caller leaves.
    pub fn start(self, attempts: Attempts, deadline: Instant) -> relay::Attempts {
        let deadline = deadline.min(self.call.started + CREATION_TIMEOUT);
        let task = tokio::task::spawn_local(async move {
            let outcome = Box::pin(attempts.run(deadline, None)).await;
            self.record(outcome).await
        });
        Box::pin(async { task.await.map_err(|error| Rejection::new(Code::UpstreamFailed, error.to_string()))? })
    }

    async fn record(self, outcome: Result<Answer, Failed>) -> Result<Answer, Failed> {
        let Self { call, owner, reservation } = self;
        let layout = call.route.as_ref().map(Layout::of).unwrap_or_default();
        let Some(id) = outcome.as_ref().ok().and_then(|answer| raw_id(answer, layout, &owner)) else {
            if is_refused(&call, outcome.as_ref().err()) {
                reservation.refused().await;
                return outcome;
            }
            return outcome.and(Err(Rejection::new(Code::UpstreamMalformed, "the response has no ID").into()));
        };
        // With an ID that the log lacks, the caller could delete the response before it is charged.
        let unrecorded = || Rejection::new(Code::ControlUnavailable, "the background response can't be recorded now");
        call.pending_key.set(Some(reservation.running(id).await.ok_or_else(unrecorded)?));
        charge_if_ended(&call);
        outcome
    }
}

fn raw_id(answer: &Answer, layout: Layout, owner: &Owner) -> Option<String> {
    let start = answer.rest.as_ref().map(|(first, _)| first.clone()).or_else(|| answer.response.body.as_whole())?;
    let mut id = None;
    Scanner::with_layout(layout, answer.rest.is_some()).push(&start, &mut |kind, text| {
        if kind == Kind::Response && id.is_none() {
            id = owner.of_responses(layout).open(text);
        }
        None
    });
    Some(id?.raw)
}

/// Whether the provider has answered with an error, or never got the request.
fn is_refused(call: &Call, failed: Option<&Failed>) -> bool {
    let meter = call.meter.borrow();
    match meter.attempts.last().and_then(|attempt| attempt.status) {
        // A proxy in front of it doesn't know what became of the request.
        Some(502 | 504) => false,
        Some(status) => status >= 300 || meter.reading().failure.is_some(),
        None => failed.is_some_and(|Failed { cause, rejection, .. }| {
            *cause != Cause::Timeout && !matches!(rejection.code, Code::UpstreamClosed | Code::UpstreamMalformed)
        }),
    }
}

/// Charges a response whose creation has seen its end. A provider that ignores `background` may have nothing to poll.
pub(super) fn charge_if_ended(call: &Call) {
    let Some(key) = call.pending_key.take() else { return };
    let meter = call.meter.borrow();
    let reading = meter.reading();
    let has_ended = reading.usage.is_some() && reading.finish_reason().is_some_and(|it| it.name() != "OTHER");
    match meter.account.as_ref().filter(|_| has_ended) {
        Some(account) => settlement::charge_response(account.proxy.clone(), key, reading.clone()),
        None => call.pending_key.set(Some(key)),
    }
}
