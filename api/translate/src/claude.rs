//! How Anthropic's models think and sample, whether they are reached through Messages or through Converse.

use crate::{
    losses::Losses,
    out::{end, put, text_member},
    request::{Choice, Part, Request},
};

const BUDGET_MIN: u64 = 1024;
/// In the names of the models before 4.6, which think only with a budget and take no effort.
const OLDER: [&str; 6] = ["claude-3", "-4-0", "-4-1", "-4-5", "-4-2025", "-4@"];

fn is_older(model: &str) -> bool {
    OLDER.iter().any(|part| model.contains(part))
}

/// The value of `thinking`; empty if there is none. `has_lost` is what [`Request::settle`] has returned.
pub fn thinking(request: &Request<'_>, model: &str, limit: u64, has_lost: bool, losses: &mut Losses) -> Vec<u8> {
    let asked = &request.thinking;
    match asked.is_on {
        None => return Vec::new(),
        Some(false) => return br#"{"type":"disabled"}"#.into(),
        Some(true) => {}
    }
    let budget = if is_older(model) { asked.as_budget().or(Some(BUDGET_MIN)) } else { asked.budget };
    let parts = || request.tool_loop().iter().flat_map(|turn| &turn.blocks).map(|block| &block.part);
    // The results of calls must follow the reasoning that led to them. Without a budget, Claude may call without any.
    let needs_reasoning =
        |part: &Part<'_>| matches!(part, Part::Call(call) if budget.is_some() || !call.id.starts_with(b"toolu"));
    let lacks_reasoning = parts().any(needs_reasoning) && !parts().any(|part| matches!(part, Part::Reasoning { .. }));
    let is_forced = matches!(request.choice, Choice::Any | Choice::Tool(_));
    if has_lost || lacks_reasoning || is_forced || budget.is_some() && limit <= BUDGET_MIN {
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
pub fn effort(request: &Request<'_>, model: &str, losses: &mut Losses) -> Option<&'static str> {
    let effort = request.thinking.effort?;
    if is_older(model) && request.thinking.is_on != Some(true) {
        losses.hint("effort");
    }
    (!is_older(model)).then_some(if effort == "minimal" { "low" } else { effort })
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
