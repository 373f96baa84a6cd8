//! Settles an attempt that had no content, and decides whether another follows.

use std::time::Duration;

use octelium_actors::router::{Route, models::Target};
use octelium_api::core::service::spec::config::llm::model_route::Choose;
use octelium_llm::{Cause, Endpoint, Recognized};
use tokio::time::Instant;

use super::{Attempts, OpenAttempt};
use crate::{
    llm::{
        caller_key, diagnosis,
        failed::{Failed, Verdict},
        plan::Candidate,
    },
    respond::{Code, Rejection},
};

impl Attempts {
    /// Returns the failure if it is the last.
    pub(super) async fn judge(
        &mut self,
        attempt: OpenAttempt,
        mut failed: Failed,
        recognized: &Recognized,
        deadline: Instant,
    ) -> Result<(), Failed> {
        let OpenAttempt { target, began, slot, .. } = attempt;
        // Others needn't wait while the next request is made.
        drop(slot);
        let caller = caller_key(&self.exchange.request);
        let Verdict { falls_back, ending, outage } = failed.judge(&self.plan.model, &self.call, caller);
        if self.plan_chat(&failed) {
            self.call.meter.0.borrow_mut().fail(failed.cause, ending, false);
            Box::pin(diagnosis::note(&self.call, &mut failed, &self.incoming, &self.exchange.request, &self.plan))
                .await;
            return Ok(());
        }
        // A caller's impatience says nothing of the target.
        let outage =
            outage.filter(|_| self.call.attempt_timeout(&self.plan).is_none_or(|limit| began.elapsed() < limit));
        // Nor does a route that its account may lack.
        let outage = outage.filter(|_| recognized.endpoint != Endpoint::Other);
        let is_of_request = matches!(failed.cause, Cause::Request | Cause::ContextTooLong | Cause::ContentFilter);
        let is_balanced = !matches!(self.plan.model.choose, Choose::Unset | Choose::Order);
        if is_of_request && is_balanced && self.call.dialect.is_some() {
            // LiteLLM takes such targets for one model, which would refuse it again.
            self.plan.candidates.retain(|candidate| candidate.target.is_standby);
            self.left = self.left.min(self.plan.candidates.len());
        }
        if target.pool > 0 && (is_of_request || self.has_spent_pool(&target, failed.cause)) {
            self.plan.candidates.retain(|candidate| candidate.target.pool != target.pool);
        }
        let mut for_other_causes = self.select_standbys(&target, failed.cause);
        // If no other target can carry the request, this failure says more than their refusals.
        if falls_back && self.left > 0 && !self.plan.candidates.is_empty() && Instant::now() < deadline {
            self.ready = self.next(recognized).await.ok().and_then(Result::ok).map(Box::new);
        }
        let pause = self.plan_retry(&failed, caller, deadline);
        self.plan.candidates.append(&mut for_other_causes);
        let is_last = self.ready.is_none() && pause.is_none();
        self.call.meter.0.borrow_mut().fail(failed.cause, ending, is_last);
        match (outage, std::mem::take(&mut self.exchange.outcome.has_spare_endpoint)) {
            // The endpoint is ejected, and the target stays.
            (Some(_), true) => target.health.count_failure(failed.cause),
            (Some(outage), false) => target.health.failed(failed.cause, began.elapsed(), outage),
            (None, _) => {}
        }
        if failed.cause == Cause::Credential && !target.config.is_from_caller {
            warn(&self.route, &target.config.name, &failed.rejection.cause);
        }
        Box::pin(diagnosis::note(&self.call, &mut failed, &self.incoming, &self.exchange.request, &self.plan)).await;
        self.shortest_pause = self.shortest_pause.into_iter().chain(failed.asked).min();
        if is_last {
            if let Some(dialect) = &self.call.dialect {
                dialect.failure.set(Some(failed.cause));
            }
            if matches!(failed.cause, Cause::Request | Cause::NotFound) && recognized.endpoint != Endpoint::Other {
                self.explain_missing_route(&mut failed);
            }
            failed.set_pause(self.shortest_pause, &self.call);
            return Err(failed);
        }
        if let Some(pause) = pause {
            self.exchange.outcome.endpoint = None;
            self.exchange.outcome.load = None;
            // The provider needs time to recover.
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }

    /// Replaces the provider's refusal of a model that has no route here. The provider was asked first, since a table may be wrong.
    fn explain_missing_route(&self, failed: &mut Failed) {
        let meter = self.call.meter.borrow();
        if meter.attempts.last().is_some_and(|last| last.candidate.provider.facts.lacks_route) {
            let cause = format!(
                "the provider has refused `{}` at this route, and the catalog lists it only at routes that the gateway doesn't \
                 serve; call its own route to learn whether an administrator can open that, or use another model",
                self.plan.prompt.model
            );
            failed.rejection = Rejection::new(Code::NotFound, cause);
            failed.response = None;
        }
    }

    fn has_spent_pool(&self, target: &Target, cause: Cause) -> bool {
        let meter = self.call.meter.borrow();
        let sent = meter.attempts.iter().filter(|one| one.is_sent && one.candidate.target.pool == target.pool);
        sent.count() > self.retries(target, cause)
    }

    /// Applies `standbyFor` after a failure. Returns the standbys that only a later failure may reach.
    fn select_standbys(&mut self, failed: &Target, cause: Cause) -> Vec<Candidate> {
        let candidates = &mut self.plan.candidates;
        if candidates.iter().any(|one| one.target.standby_for.contains(&cause)) {
            candidates.retain(|one| !one.target.is_standby || one.target.standby_for.contains(&cause));
        } else if failed.standby_for.is_empty() {
            return candidates.extract_if(.., |one| !one.target.standby_for.is_empty()).collect();
        }
        Vec::new()
    }
}

/// Tells the operator, who alone can help, but not with every request.
fn warn(route: &Route, config: &str, cause: &str) {
    thread_local!(static WARNED: std::cell::Cell<Option<Instant>> = const { std::cell::Cell::new(None) });
    if WARNED.get().is_none_or(|warned| warned.elapsed() >= Duration::from_secs(10)) {
        WARNED.set(Some(Instant::now()));
        tracing::warn!(
            service = route.reference.name,
            config,
            cause,
            "a provider can't be used with the gateway's credential or account"
        );
    }
}
