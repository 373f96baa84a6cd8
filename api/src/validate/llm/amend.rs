//! `llm.reasoning` and the plugins `prompt`, `tools`, `model` and `reasoning`.

use super::{Phase, Plugin, Report, access, model_name, plugins};
use crate::core::service::spec::config::llm::{
    Model, Reasoning, model,
    plugin::{
        Prompt, Tools,
        prompt::{self, Content, content, message, system},
        tools::{Choice, filter, tool},
    },
    reasoning,
};

const TEXT_BYTES_MAX: usize = 64 << 10;
const FILTERS_MAX: usize = 256;
const TOOLS_MAX: usize = 128;
const PATTERN_BYTES_MAX: usize = 256;
const EFFORT_BYTES_MAX: usize = 64;
const TOKENS_MAX: u64 = 1_000_000;

/// Checks the `value`, `eval` or `opa` of a message. `$value` checks the first.
macro_rules! source {
    ($kind:path, $written:expr, $value:ident, $path:expr, $report:expr) => {{
        use $kind as Kind;
        match $written {
            Some(Kind::Value(text)) => $value(&format!("{}.value", $path), text, $report),
            Some(Kind::Eval(text)) => eval(&$path, text, $report),
            Some(Kind::Opa(text)) => opa(&$path, text, $report),
            None => $report.add(&$path, "needs `value`, `eval` or `opa`"),
        }
    }};
}

fn eval(path: &str, text: &str, report: &mut Report) {
    access::expression(&format!("{path}.eval"), text, access::EXPRESSION_BYTES_MAX, report);
}

fn opa(path: &str, text: &str, report: &mut Report) {
    access::expression(&format!("{path}.opa"), text, access::OPA_BYTES_MAX, report);
}

fn text(path: &str, text: &str, report: &mut Report) {
    access::expression(path, text, TEXT_BYTES_MAX, report);
}

fn definition(path: &str, text: &str, report: &mut Report) {
    report.length(path, text, TEXT_BYTES_MAX);
    if let Err(error) = serde_json::from_str::<serde_json::Map<String, serde_json::Value>>(text) {
        report.add(path, format!("must be a tool's definition as a JSON object: {error}"));
    }
}

/// Checks what the four plugins have in common, and returns the path of this one's block.
pub(super) fn head(path: &str, kind: &str, plugin: &Plugin, report: &mut Report) -> String {
    if plugin.phase() == Phase::PreAuth {
        report.add(&format!("{path}.phase"), "policies are asked before a prompt is changed");
    }
    if plugin.is_shadow {
        report.add(&format!("{path}.isShadow"), plugins::NO_SHADOW);
    }
    format!("{path}.{kind}")
}

pub(super) fn model(path: &str, block: &Model, report: &mut Report) {
    let path = path.to_owned();
    source!(model::Type, &block.r#type, model_name, path, report);
}

pub(super) fn reasoning(path: &str, block: &Reasoning, report: &mut Report) {
    match &block.r#type {
        Some(reasoning::Type::Level(0)) => report.add(&format!("{path}.level"), "must be one of NONE to MAX"),
        Some(reasoning::Type::Level(_) | reasoning::Type::TokenBudget(1..=TOKENS_MAX)) => {}
        Some(reasoning::Type::TokenBudget(_)) => {
            let message = format!("must be 1 to {TOKENS_MAX}; for no reasoning, write `level: NONE`");
            report.add(&format!("{path}.tokenBudget"), message);
        }
        Some(reasoning::Type::Effort(effort)) => {
            let is_word = effort.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
            if !is_word || !(1..=EFFORT_BYTES_MAX).contains(&effort.len()) {
                report.add(
                    &format!("{path}.effort"),
                    format!("must be 1 to {EFFORT_BYTES_MAX} letters, digits, `_` or `-`"),
                );
            }
        }
        Some(reasoning::Type::Eval(text)) => eval(path, text, report),
        Some(reasoning::Type::Opa(text)) => opa(path, text, report),
        None => report.add(path, "needs `level`, `tokenBudget`, `effort`, `eval` or `opa`"),
    }
}

pub(super) fn prompt(path: &str, block: &Prompt, report: &mut Report) {
    let content = |member: &str, written: &Option<Content>, report: &mut Report| {
        let path = format!("{path}.{member}.content");
        source!(content::Type, written.as_ref().and_then(|content| content.r#type.as_ref()), text, path, report);
    };
    match &block.r#type {
        Some(prompt::Type::System(system)) => match (system.mode(), &system.content) {
            (system::Mode::Strip | system::Mode::Reject, None) => {}
            (system::Mode::Strip, Some(_)) => {
                report.add(&format!("{path}.system.content"), "has no effect with STRIP; use REPLACE");
            }
            (_, written) => content("system", written, report),
        },
        Some(prompt::Type::Message(message)) => {
            if message.role() == message::Role::Unset {
                report.add(&format!("{path}.message.role"), "missing: USER or ASSISTANT");
            }
            let is_new = matches!(message.position(), message::Position::NewBefore | message::Position::NewAfter);
            if is_new && message.selector() == message::Selector::All {
                report.add(&format!("{path}.message.selector"), "a new message goes next to the FIRST or the LAST");
            }
            content("message", &message.content, report);
        }
        None => report.add(path, "needs `system` or `message`"),
    }
}

pub(super) fn tools(path: &str, block: &Tools, report: &mut Report) {
    if block.filters.is_empty() && block.tools.is_empty() && block.choice() == Choice::Unset {
        report.add(path, "needs `filters`, `tools` or `choice`");
    }
    report.length(&format!("{path}.denyMessage"), &block.deny_message, 1024);
    report.count(&format!("{path}.filters"), block.filters.len(), FILTERS_MAX);
    for (index, one) in block.filters.iter().enumerate().take(FILTERS_MAX) {
        let path = format!("{path}.filters[{index}]");
        match &one.r#match {
            Some(filter::Match::Name(text)) => pattern(&format!("{path}.name"), text, report),
            Some(filter::Match::Type(text)) => pattern(&format!("{path}.type"), text, report),
            None => report.add(&path, "needs `name` or `type`; `name: \"*\"` matches every tool"),
        }
        let path = format!("{path}.replace");
        if one.decision() == filter::Decision::Replace {
            let written = one.replace.as_ref().and_then(|replace| replace.r#type.as_ref());
            source!(filter::replace::Type, written, definition, path, report);
        } else if one.replace.is_some() {
            report.add(&path, "needs `decision: REPLACE`");
        }
    }
    report.count(&format!("{path}.tools"), block.tools.len(), TOOLS_MAX);
    for (index, one) in block.tools.iter().enumerate().take(TOOLS_MAX) {
        let path = format!("{path}.tools[{index}]");
        source!(tool::Type, &one.r#type, definition, path, report);
    }
}

/// A filter that was meant as another kind of pattern would let its tools through.
fn pattern(path: &str, text: &str, report: &mut Report) {
    access::expression(path, text, PATTERN_BYTES_MAX, report);
    if text.contains(['?', '[', '{', '\\', '|']) {
        report.add(path, "only `*` is special in a pattern; write one filter for each name");
    }
}
