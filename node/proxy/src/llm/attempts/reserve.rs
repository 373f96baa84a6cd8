//! Before an attempt, its budgets hold what it may use.

use octelium_llm::Recognized;
use tokio::time::Instant;

use super::Attempts;
use crate::{
    llm::{
        budgets::{self, Admission},
        meter::Account,
    },
    respond::Rejection,
};

impl Attempts {
    /// Says whom the call is charged to, and refuses one that its budgets can't count.
    pub(super) fn open_account(&mut self, recognized: &Recognized, deadline: Instant) -> Result<Admission, Rejection> {
        self.note_long_context();
        budgets::prepare(
            &mut self.plan,
            recognized.endpoint,
            self.route.llm.as_ref().and_then(|service| service.output_max()),
        )
        .map_err(|why| why.refuse(&self.call))?;
        self.call.meter.0.borrow_mut().account =
            Some(Account::new(&self.proxy, &self.route, &self.exchange, &self.call, &self.plan));
        // The wait leaves the model some of its `timeout`.
        let wait = self.proxy.budget_wait.min((deadline - self.call.started) / 2);
        Ok(Admission { endpoint: recognized.endpoint, wait })
    }

    /// Reserves, unless an attempt that used nothing has left its reservations.
    pub(super) async fn reserve(&mut self, admission: Admission) -> Result<(), Rejection> {
        if self.plan.limits.is_empty() || !self.call.meter.borrow().needs_reservations() {
            return Ok(());
        }
        // This may change the candidates and their maxima.
        self.ready = None;
        budgets::reserve(&self.proxy, &self.exchange, &self.route, &mut self.plan, admission, &self.call.meter.0)
            .await
            .inspect_err(|_| self.call.report.borrow_mut().is_refused_by_budget = true)
    }

    /// A ceiling relies on the context window, which a caller can enlarge with a header.
    fn note_long_context(&mut self) {
        let names_it = |betas: &[u8]| String::from_utf8_lossy(betas).to_ascii_lowercase().contains("context-1m");
        if self.plan.limits.iter().any(|(limit, _)| limit.needs_bound())
            && self.exchange.request.headers.get_all("anthropic-beta").any(names_it)
        {
            let facts = self.plan.candidates.iter_mut().map(|candidate| &mut candidate.provider.facts);
            facts.filter(|facts| facts.parameters.is_claude).for_each(|facts| *facts = facts.with_long_context());
        }
    }

    /// Under a ceiling, nothing is sent that a crash could leave uncharged.
    pub(super) async fn await_journal(&self) -> Result<(), Rejection> {
        let budgets = self.plan.limits.iter().map(|(limit, _)| &limit.budget);
        let ceilings = budgets.filter(|budget| budget.is_ceiling && !budget.is_local);
        let Some(strictest) = ceilings.min_by_key(|budget| budget.allows_unavailable()) else { return Ok(()) };
        if Box::pin(self.proxy.views.usage.journaled()).await || strictest.allows_unavailable() {
            return Ok(());
        }
        self.call.report.borrow_mut().is_refused_by_budget = true;
        Err(crate::budgets::needs_journal(strictest))
    }
}
