//! How Anthropic's models think and sample, whether they are reached through Messages or through Converse.

use octelium_llm::{catalog::Feature, model::Parameters};

use crate::{
    losses::Losses,
    out::{end, put, text_member},
    request::{Part, Request},
};

pub const BUDGET_MIN: u64 = 1024;

/// The value of `thinking`; empty if there is none. `has_lost` is what [`Request::settle`] has returned.
pub fn thinking(request: &Request<'_>, model: Parameters, limit: u64, has_lost: bool, losses: &mut Losses) -> Vec<u8> {
    let asked = &request.thinking;
    match asked.is_on {
        None => return Vec::new(),
        Some(false) => return br#"{"type":"disabled"}"#.into(),
        Some(true) => {}
    }
    let budget =
        if model.lacks(Feature::AdaptiveThinking) { asked.as_budget().or(Some(BUDGET_MIN)) } else { asked.budget };
    let parts = || request.tool_loop().iter().flat_map(|turn| &turn.blocks).map(|block| &block.part);
    // The results of calls must follow the reasoning that led to them. Without a budget, Claude may call without any.
    let needs_reasoning =
        |part: &Part<'_>| matches!(part, Part::Call(call) if budget.is_some() || !call.id.starts_with(b"toolu"));
    let lacks_reasoning = parts().any(needs_reasoning) && !parts().any(|part| matches!(part, Part::Reasoning { .. }));
    if has_lost || lacks_reasoning || request.is_forced() || budget.is_some() && limit <= BUDGET_MIN {
        losses.hint("thinking");
        return Vec::new();
    }
    let mut out = Vec::new();
    match budget {
        Some(budget) => {
            let budget = if budget < limit { budget } else { limit / 4 * 3 };
            put!(&mut out, r#"{"type":"enabled","budget_tokens":$,"#, budget.max(BUDGET_MIN));
        }
        None => put!(&mut out, r#"{"type":"adaptive","#),
    }
    // A block must come back unchanged. Without a text, it fits into the ID of a call.
    let display: &[u8] = if request.tools.is_empty() { b"summarized" } else { b"omitted" };
    text_member(&mut out, "display", asked.display.unwrap_or(display));
    end(&mut out, "}");
    out
}

/// The effort, as Anthropic and Bedrock spell it.
pub fn effort(request: &Request<'_>, model: Parameters, losses: &mut Losses) -> Option<&'static str> {
    let effort = request.thinking.effort?;
    let needs_budget = model.lacks(Feature::AdaptiveThinking);
    if needs_budget && request.thinking.is_on != Some(true) {
        losses.hint("effort");
    }
    (!needs_budget).then_some(if effort == "minimal" { "low" } else { effort })
}

/// Which of `names` for temperature, top_p and top_k may be sent: none while it thinks, and not both of the first two.
pub fn sampling(request: &Request<'_>, thinking: &[u8], names: [&'static str; 3]) -> [&'static str; 6] {
    let [temperature, top_p, top_k] = names;
    match () {
        () if !thinking.is_empty() && request.thinking.is_on == Some(true) => [""; 6],
        () if request.sampling[0].is_set() => [temperature, "", top_k, "", "", ""],
        () => [temperature, top_p, top_k, "", "", ""],
    }
}
