//! Explains requirements. They are compiled as rules, but admit nobody, have no priority, and apply if their `when` fails.

use octelium_api::{control::ExplainedRule, why::REQUIRE};
use octelium_policy::{EvalError, Part, Step};

/// How the condition of `marked` begins.
const MARKED: &str = "ctx.session.status.marks.hasAll(";

/// "The requirement `x` of Policy `y`".
pub(super) fn title(ExplainedRule { name, policy, .. }: &ExplainedRule) -> String {
    format!("The requirement `{name}` of {policy}")
}

/// Shows the rule of this step as a requirement, if it is one. Returns a note if it applies only because its `when` has failed.
pub(super) fn reword(step: &Step<'_>, parts: &[Part], rule: &mut ExplainedRule) -> Option<String> {
    step.rule.filter(|id| id.is_requirement)?;
    REQUIRE.clone_into(&mut rule.effect);
    rule.priority = 0;
    step.written_requirement()?;

    // A withheld value must not be told by the note either.
    let has_failed = parts.iter().zip(&rule.parts).any(|(part, shown)| {
        part.depth == 1 && shown.value != "withheld" && matches!(part.value, Err(error) if error != EvalError::Unknown)
    });
    let applies_by_failure = has_failed && step.result == Ok(true);
    for (part, shown) in parts.iter().zip(&mut rule.parts).filter(|(part, _)| !part.is_input) {
        if applies_by_failure && shown.value == "absent" {
            "failed: a value is missing".clone_into(&mut shown.value);
        }
        let marks = part.text.strip_prefix(MARKED).and_then(|rest| rest.strip_suffix(')'));
        if let Some(marks) = marks.and_then(|list| serde_json::from_str::<Vec<String>>(list).ok()) {
            shown.text = format!("the caller is marked {}", marks.join(" and "));
        }
    }
    // It has neither `when` nor `marked`.
    rule.parts.retain(|part| part.text != "matchAny");

    applies_by_failure.then(|| {
        let subject = title(rule);
        format!("{subject} applies because its `when` can't be evaluated. Send the value that it reads, or correct it.")
    })
}

/// The command that changes it, after what to change.
pub(super) fn remedy(ExplainedRule { kind, resource, .. }: &ExplainedRule) -> String {
    format!(
        "No rule exempts from a requirement. If it should pass, narrow or remove it: `octeliumctl edit {} {resource}`.",
        kind.to_ascii_lowercase()
    )
}
