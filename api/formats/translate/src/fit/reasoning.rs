//! Whether and how hard the model reasons.

use octelium_llm::catalog::Feature;

use super::Fitter;
use crate::{
    request::{Part, Thinking},
    signature::Signer,
};

impl Fitter<'_, '_> {
    pub(super) fn reasons(&self) -> bool {
        let thinking = &self.request.thinking;
        thinking.is_on.unwrap_or(thinking.effort.is_some() || self.model.reasons_by_default)
            && !self.model.lacks(Feature::Reasoning)
    }

    /// `excludes_tools` says that the API refuses tools while the model reasons.
    pub(super) fn reasoning(&mut self, excludes_tools: bool) {
        if self.model.lacks(Feature::EditedHistory) {
            // A system message that has moved to the front changes the prompt of all reasoning before it.
            let stale = self.request.turns_before_system.last().copied().unwrap_or_default();
            for block in self.request.turns.iter_mut().take(stale).flat_map(|turn| &mut turn.blocks) {
                if let Part::Reasoning { signature, .. } = &mut block.part {
                    signature.signer = Signer::Nobody;
                }
            }
        }
        if self.model.lacks(Feature::Reasoning) {
            let asked = std::mem::take(&mut self.request.thinking);
            if asked.is_on.unwrap_or(asked.effort.is_some()) {
                self.losses.hint("thinking");
            }
            return;
        }
        if self.request.thinking.is_on == Some(false) {
            self.switch_off();
        }
        // Callers rely on their tools more than on reasoning.
        let excludes_call =
            self.is_openai && self.model.lacks(Feature::ForcedCallWithReasoning) && self.request.is_forced();
        if (excludes_call || excludes_tools) && !self.request.tools.is_empty() && self.reasons() {
            if self.model.can_skip_reasoning == Some(true) {
                self.request.thinking = Thinking { is_on: Some(false), ..Thinking::default() };
                self.losses.hint("thinking");
            } else if excludes_call {
                self.model.set(Feature::ForcedCall, false);
            }
        }
        self.effort();
    }

    fn switch_off(&mut self) {
        let thinking = &mut self.request.thinking;
        let effort = match self.model.can_skip_reasoning {
            Some(false) => self.model.nearest_effort("minimal"),
            // Callers of Messages switch thinking off by habit, and most models refuse `none`.
            None if self.is_openai && thinking.display.is_some() => None,
            _ => {
                // Claude has its highest efforts only while it thinks.
                if matches!(thinking.effort, Some("xhigh" | "max")) {
                    thinking.effort = Some("high");
                    self.losses.hint("effort");
                }
                return;
            }
        };
        *thinking = Thinking { effort, ..Thinking::default() };
        self.losses.hint("thinking");
    }

    fn effort(&mut self) {
        let (model, thinking) = (self.model, &mut self.request.thinking);
        // Any effort can become a budget.
        if !self.is_openai && model.lacks(Feature::AdaptiveThinking) {
            return;
        }
        let keeps_budget = self.signer == Signer::Claude && !model.lacks(Feature::ThinkingBudget);
        let mut asked = if keeps_budget { thinking.effort } else { thinking.as_effort() };
        if !keeps_budget && thinking.budget.take().is_some() && model.is_claude {
            self.losses.hint("budget_tokens");
        }
        // OpenAI's APIs have no other way to switch reasoning on.
        let is_opt_in = self.is_openai && model.can_skip_reasoning == Some(true) && !model.reasons_by_default;
        if is_opt_in && thinking.is_on == Some(true) {
            asked = asked.or(model.nearest_effort("medium"));
        }
        thinking.effort = asked.and_then(|effort| model.nearest_effort(effort));
        if thinking.effort != asked {
            self.losses.hint("effort");
        }
    }
}
