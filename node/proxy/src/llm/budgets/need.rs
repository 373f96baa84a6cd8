//! How much of a budget a request needs. A ceiling reserves the worst case, and any other budget the usual one.

use octelium_actors::router::models::{ModelRoute, TokenLimit};
use octelium_llm::{Endpoint, Media, Prompt, Reading, Usage};

use super::tokens;
use crate::llm::plan::Candidate;

/// A shorter answer is of no use, so `FIT` lowers no maximum below this.
const FITTED_MIN: u64 = 256;
/// A request's maximum is at most so many times its reserved output, which bounds how far a budget can be overspent.
const OUTPUT_FACTOR_MAX: u64 = 16;
/// A higher maximum stands for "no limit". Reserving by it would let one request hold all of a shared budget.
const PLAUSIBLE_OUTPUT_MAX: u64 = 400_000;
/// A budget that is no ceiling admits requests while one part in so many is unspent.
const REMAINDER_DIVISOR: u64 = 25;

/// What one request may need of one budget.
pub(in crate::llm) struct Need<'a> {
    limit: &'a TokenLimit,
    prompt: &'a Prompt,
    typical_input: u64,
    usual_output: u64,
    /// 0 where the model writes nothing.
    choices: u64,
}

impl<'a> Need<'a> {
    pub fn new(limit: &'a TokenLimit, prompt: &'a Prompt, model: &ModelRoute, endpoint: Endpoint) -> Self {
        let choices = if endpoint.has_output() { prompt.choices } else { 0 };
        let (typical_input, usual_output) = (model.averages.input(prompt.estimate), model.averages.output());
        Self { limit, prompt, typical_input, usual_output, choices }
    }

    fn with_output(&self, candidate: &Candidate, each: u64) -> u64 {
        let (limit, quote) = (self.limit, candidate.quote(self.prompt));
        let is_ceiling = limit.budget.is_ceiling;
        let (input, each) =
            if is_ceiling { (quote.input_bound(), quote.output_bound(each)) } else { (self.typical_input, each) };
        let output = each.saturating_mul(self.choices);
        let media = self.prompt.media.as_ref().and_then(|_| quote.media_usage(&Reading::default()));
        // A model that is sold by another unit takes no tokens.
        let media =
            media.map(|usage| if quote.price.is_some_and(|it| it.is_by_unit()) { Usage::default() } else { usage });
        let (input, output) = media.map_or((input, output), |usage| (usage.input, usage.output));
        // Only what is free needs nothing, and so passes a budget that is spent.
        match (limit.is_money(), is_ceiling) {
            (false, _) if candidate.coverage.is_exempt_from(limit) => 0,
            (false, _) if limit.counts_requests() => 1,
            (false, _) => tokens(limit.scope, input, output).max(tokens(limit.scope, 1, self.choices).min(1)),
            (true, _) if quote.is_free() || !candidate.coverage.has(limit) => 0,
            (true, false) => quote.media_cost().or_else(|| quote.most(input, output)).unwrap_or(u64::MAX).max(1),
            (true, true) => quote.bound(input, output, self.prompt.options.dearest()).unwrap_or(u64::MAX).max(1),
        }
    }

    fn maximum(&self, candidate: &Candidate) -> u64 {
        candidate.output_max.unwrap_or(self.limit.output_default)
    }

    /// What is reserved, if so much is unspent.
    pub fn most(&self, candidates: &[Candidate]) -> u64 {
        let output = |candidate: &Candidate| match candidate.output_max.map(|max| max.min(PLAUSIBLE_OUTPUT_MAX)) {
            Some(max) if !self.limit.budget.is_ceiling => self.usual_output.clamp(max.div_ceil(OUTPUT_FACTOR_MAX), max),
            // Every open conversation holds this, also while nobody speaks.
            None if self.prompt.media == Some(Media::Voice) => self.usual_output,
            _ => self.maximum(candidate),
        };
        candidates.iter().map(|candidate| self.with_output(candidate, output(candidate))).max().unwrap_or_default()
    }

    /// What must be unspent for any of them to be tried.
    pub fn least(&self, candidates: &[Candidate]) -> u64 {
        candidates.iter().map(|candidate| self.least_for(candidate)).min().unwrap_or_default()
    }

    pub fn least_for(&self, candidate: &Candidate) -> u64 {
        let (budget, max) = (&self.limit.budget, self.maximum(candidate));
        if budget.is_ceiling {
            return self.with_output(candidate, if self.limit.is_fitted { max.min(FITTED_MIN) } else { max });
        }
        // Each further choice would add a whole answer to what the last request overspends.
        if self.choices > 1 {
            return self.most(std::slice::from_ref(candidate));
        }
        let mut input = self.with_output(candidate, 0);
        let may_be_less = self.limit.is_money() && self.prompt.media.is_none();
        if let Some(price) = candidate.price.as_ref().filter(|_| may_be_less && input > budget.limit) {
            // That was at the rate for writing to a cache, which the request may not do.
            input = price.cost(&Usage { input: self.typical_input, ..Usage::default() }, self.prompt.options).max(1);
        }
        if input > budget.limit { input } else { input.min((budget.limit / REMAINDER_DIVISOR).max(1)) }
    }

    /// Lowers the candidate's maximum to what `amount` pays for.
    pub fn fit(&self, candidate: &mut Candidate, amount: u64) {
        let (mut paid, mut unpaid) = (FITTED_MIN, self.maximum(candidate));
        let whole = self.with_output(candidate, unpaid);
        if whole <= amount || whole <= self.with_output(candidate, paid) {
            return;
        }
        while unpaid - paid > 1 {
            let middle = paid.midpoint(unpaid);
            *(if self.with_output(candidate, middle) <= amount { &mut paid } else { &mut unpaid }) = middle;
        }
        candidate.output_max = Some(paid);
    }
}
