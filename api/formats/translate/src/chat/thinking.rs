//! How callers of Chat ask for reasoning: in OpenAI's words, or in OpenRouter's, Anthropic's or Google's.

use octelium_llm::json::Json;

use crate::{
    gemini::spelling,
    losses::Losses,
    out::{text, word},
    request::Thinking,
};

/// Reads `reasoning_effort`, `reasoning`, `thinking`, `output_config` and `thinkingConfig`.
pub fn read<'a>([effort, router, claude, output, gemini]: [Json<'a>; 5], losses: &mut Losses) -> Thinking<'a> {
    let [router_effort, router_budget, is_enabled] = losses.settings(router, ["effort", "max_tokens", "enabled"]);
    let [kind, budget, display] = losses.settings(claude, ["type", "budget_tokens", "display"]);
    let [claude_effort] = losses.settings(output, ["effort"]);
    let [level, gemini_budget] = spelling::pick(gemini, ["thinkingLevel", "thinkingBudget"], |name| losses.hint(name));

    let level = level.raw().to_ascii_lowercase();
    let effort = if effort.is_object() { effort.get("effort") } else { effort };
    let effort = [effort, router_effort, Json::new(&level)].into_iter().find(|effort| effort.is_set());
    let mut thinking = Thinking::of_effort("reasoning_effort", effort.unwrap_or_default(), losses);
    if claude_effort.is_set() {
        thinking.set_effort("effort", claude_effort, losses);
    }

    let budget = [budget, router_budget, gemini_budget].into_iter().find_map(Json::count);
    if word(kind) == "disabled" || is_enabled.raw() == b"false" || budget == Some(0) {
        thinking.is_on = Some(false);
    } else if kind.is_set() || is_enabled.is_set() || budget.is_some() {
        thinking.is_on = Some(true);
        thinking.budget = budget;
    }

    if display.is_set() || kind.is_set() && losses.capabilities.follows_litellm {
        thinking.display = Some(text(display));
    }
    thinking
}
