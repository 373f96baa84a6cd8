//! What LiteLLM chooses where a request leaves its reasoning open.

use octelium_llm::{Protocol, catalog::Feature};

use super::Fitter;
use crate::{Target, request::OUTPUT_DEFAULT, signature::Signer};

impl Fitter<'_, '_> {
    pub(super) fn follow_litellm(&mut self, target: &Target<'_>) {
        let request = &mut *self.request;
        let thinking = &mut request.thinking;
        if thinking.is_on != Some(true) || self.model.lacks(Feature::Reasoning) {
            return;
        }

        let needs_budget = self.model.lacks(Feature::AdaptiveThinking);
        if target.provider.protocol == Protocol::Gemini && !needs_budget && thinking.budget.take().is_some() {
            self.losses.hint("budget_tokens");
        }
        if self.signer != Signer::Claude {
            return;
        }

        thinking.display.get_or_insert(if needs_budget { b"" } else { b"summarized" });

        // A call without a default may be under a ceiling, which has reserved less.
        let is_open = request.output_max.or(target.output_max).is_none() && target.default_output_max.is_some();
        if is_open && !self.model.lacks(Feature::ThinkingBudget) {
            let budget = if needs_budget { thinking.as_budget() } else { thinking.budget };
            request.output_max = budget.map(|budget| budget.saturating_add(OUTPUT_DEFAULT));
        }
    }
}
