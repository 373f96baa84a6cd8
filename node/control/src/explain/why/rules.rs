//! The rules of an explanation, each with its parts.

use std::{fmt::Write, sync::Arc};

use octelium_actors::teams::ShareRule;
use octelium_api::{
    control::{ExplainedPart, ExplainedRule, explained_rule::Outcome},
    require,
    source::Source,
    text::{prefix, shorten},
};
use octelium_policy::{
    Context, Effect, EvalError, OpenApiField, Origin, Part, Policy, Reads, RuleId, Step, Trace, Value, trace,
    trace_approvals,
};

use super::{Case, approvers, recorded::text, requirements, rights::Censor, tool::add_new};
use crate::explain::short_forms;

pub(super) const RULES_MAX: usize = 50;
/// The most parts of one rule, and of all but the one that decides.
const PARTS_MAX: [usize; 2] = [40, 400];
const VALUE_BYTES_MAX: usize = 200;
const TEXT_BYTES_MAX: usize = 1000;
/// Headers and parameters with one of these in their name may hold a credential.
const SUSPECT: [&str; 7] = ["auth", "cookie", "key", "token", "secret", "password", "signature"];

/// The rules, and what else a trace has to tell.
#[derive(Default)]
pub(super) struct Rules {
    pub shown: Vec<ExplainedRule>,
    /// What each of them stands for, in the same order.
    pub sources: Vec<Source>,
    pub unknown: Vec<&'static str>,
    pub notes: Vec<String>,
}

/// The rule that decides a request.
pub(super) struct DecidingRule {
    pub rule: ExplainedRule,
    pub source: Source,
    /// Whether it is an entry of a `require`, which a written policy can have too.
    pub is_requirement: bool,
    /// Set if it is derived from a team's shares, and so is in no manifest.
    pub share: Option<ShareRule>,
}

impl DecidingRule {
    pub fn of(rule: &RuleId) -> Self {
        Self::new(&rule.origin, &rule.name, rule.priority, rule.requirement.is_some())
    }

    fn new(origin: &Origin, name: &str, priority: i32, is_requirement: bool) -> Self {
        let rule = named(origin, name, priority);
        Self { rule, source: origin.source().clone(), is_requirement, share: ShareRule::of(origin, name) }
    }
}

/// `recorded`: the rule that is known to have decided.
pub(super) fn explain(
    policies: &[&Policy],
    context: &Context<'_>,
    recorded: Option<&ExplainedRule>,
    censor: &mut Censor<'_>,
) -> Rules {
    let Trace { mut steps, unknown, reading, .. } = with_approvals(policies, context);
    let mut rules = Rules { unknown, ..Rules::default() };
    let other = reading.and_then(|number| context.request?.other_reading(number));
    rules.notes.extend(other.map(|other| {
        let own = context.request.and_then(|request| request.openapi(OpenApiField::Operation).ok());
        let how = match other.openapi(OpenApiField::Operation).ok().filter(|it| Some(it) != own.as_ref()) {
            Some(octelium_policy::Value::String(operation)) => {
                format!("take the request for the operation `{operation}`")
            }
            _ => format!("read the path as `{}`", other.path()),
        };
        format!("Some upstreams {how}. Rules must allow every interpretation, and are shown for this one.")
    }));
    let context = Context { request: other.or(context.request), ..*context };
    if let Some(recorded) = recorded {
        confirm(&mut steps, recorded);
    }
    let shadowed = with_approvals(policies, &Context { with_shadows: true, ..context });
    // Parts are evaluated for this reading alone.
    let shadows = shadowed.steps.into_iter().filter(|_| shadowed.reading.is_none());
    steps.extend(shadows.filter(|step| step.rule.is_some_and(|rule| rule.is_shadow)).map(|mut step| {
        step.is_deciding = false;
        step
    }));
    steps.retain(|step| owner(step.policy.origin()).is_none_or(|(kind, name)| censor.shows_named(kind, name)));
    // These only keep a route's requirements from other paths.
    steps.retain(|step| step.rule.is_some() || !matches!(step.policy.origin().source(), Source::Requirement(_)));
    let (mut parts_left, count) = (PARTS_MAX[1], steps.len());
    let fitting = steps.iter().enumerate().filter(|(at, step)| *at < RULES_MAX - 1 || step.is_deciding);
    for (_, step) in fitting.take(RULES_MAX) {
        let mut parts =
            step.parts(&context, if step.is_deciding { PARTS_MAX[0] } else { PARTS_MAX[0].min(parts_left) });
        parts_left = parts_left.saturating_sub(parts.len());
        reword(censor.case, step, &mut parts);

        let mut shown = ExplainedRule { parts: parts.iter().map(|one| part(one, censor)).collect(), ..rule(step) };
        rules.notes.extend(requirements::reword(step, &parts, &mut shown));
        rules.shown.push(shown);
        rules.sources.push(step.policy.origin().source().clone());
    }
    let left_out = count - rules.shown.len();
    rules.notes.extend((left_out > 0).then(|| format!("{left_out} more rules were evaluated.")));
    rules
}

/// Replaces the terms of the rule of an `allow` or a grant with one sentence, and keeps the values that they read.
fn reword(case: &Case, step: &Step<'_>, parts: &mut Vec<Part>) {
    let text = match step.policy.origin().source() {
        Source::Grants => case.session.as_ref().map(|it| short_forms::grant_condition(&it.credential.grants)),
        source => short_forms::allow_condition(source, step.effect == "DENY"),
    };
    let Some((text, reads)) = text.zip(parts.first().map(|whole| whole.reads)) else { return };

    let sentence = Part { depth: 0, text, value: step.result.map(Value::Bool), is_input: false, reads };
    for input in std::mem::replace(parts, vec![sentence]) {
        if input.is_input && parts.iter().all(|known| known.text != input.text) {
            parts.push(Part { depth: 1, ..input });
        }
    }
}

/// The rules that are asked, followed by those that ask for approval. These decide in place of a rule that allows.
fn with_approvals<'p>(policies: &[&'p Policy], context: &Context<'_>) -> Trace<'p> {
    let mut all = trace(policies, context);
    if all.effect == Some(Effect::Deny) {
        return all;
    }
    let Trace { steps, unknown, .. } = trace_approvals(policies, context);
    let is_same = |one: &Step<'_>, other: &Step<'_>| one.rule.map(Arc::as_ptr) == other.rule.map(Arc::as_ptr);
    all.steps.retain(|step| !steps.iter().any(|asking| is_same(step, asking)));
    all.steps.iter_mut().for_each(|step| step.is_deciding &= steps.is_empty());
    for mut step in steps {
        step.is_deciding &= all.effect.is_some();
        all.steps.push(step);
    }
    add_new(&mut all.unknown, unknown);
    all
}

/// A record tells which of the rules that may match has done so, if no other has its name.
fn confirm(steps: &mut Vec<Step<'_>>, recorded: &ExplainedRule) {
    let is_it = |one: ExplainedRule| {
        (&one.policy, &one.name, one.priority, &one.effect)
            == (&recorded.policy, &recorded.name, recorded.priority, &recorded.effect)
    };
    let places: Vec<_> =
        (0..steps.len()).filter(|at| steps[*at].result != Ok(false) && is_it(rule(&steps[*at]))).collect();
    if let [at] = places[..] {
        // Of several rules that ask for approval, it names the first.
        if steps[at].rule.is_none_or(|rule| rule.approval.is_none()) {
            steps.truncate(at + 1);
        }
        steps[at].is_deciding = true;
        if steps[at].result == Err(EvalError::Unknown) && recorded.error.is_empty() {
            steps[at].result = Ok(true);
        }
    }
}

/// The kind and the name of the resource that has a policy.
pub(super) fn owner(origin: &Origin) -> Option<(&str, &str)> {
    match origin {
        Origin::Named(owner) | Origin::Inline { owner, .. } => Some((&owner.kind, &owner.name)),
        Origin::BuiltIn(_) => None,
    }
}

/// A rule without its outcome and its parts.
fn named(origin: &Origin, name: &str, priority: i32) -> ExplainedRule {
    let (kind, resource) = owner(origin).unwrap_or_default();
    let name = short_forms::rule_name(origin, name);
    let (kind, resource, name) = (kind.to_owned(), resource.to_owned(), name.to_owned());
    ExplainedRule {
        kind,
        resource,
        name,
        priority,
        policy: crate::change::lockout::of_policy(origin),
        ..ExplainedRule::default()
    }
}

/// The rule that a `reason` in a record names, if any.
pub(super) fn of_reason(reason: &serde_json::Value) -> Option<DecidingRule> {
    let rule = reason["details"].get("policyMatch").or(reason["details"].get("policyFailure"))?;
    let reference = |json: &serde_json::Value| {
        let (kind, name) = (text(&json["kind"]).to_owned(), text(&json["name"]).to_owned());
        octelium_api::Reference::from(octelium_api::meta::ObjectReference { kind, name, ..Default::default() })
    };
    let origin = match (rule.get("policy"), rule.get("inlinePolicy")) {
        (Some(policy), _) => Origin::Named(reference(&policy["policyRef"])),
        (_, Some(inline)) => {
            let owner = reference(&inline["resourceRef"]);
            let name = text(&inline["name"]).to_owned();
            Origin::Inline { source: Source::of_recorded(&owner.kind, &name), owner, name }
        }
        _ => Origin::BuiltIn(text(&rule["builtIn"]).to_owned()),
    };
    let priority = rule["priority"].as_i64().unwrap_or_default() as i32;
    let name = text(&rule["ruleName"]);
    let mut deciding = DecidingRule::new(&origin, name, priority, require::is_rule_name(name));
    deciding.rule.error = text(&rule["error"]).to_owned();
    Some(deciding)
}

fn rule(step: &Step<'_>) -> ExplainedRule {
    let (outcome, error) = match step.result {
        Ok(true) => (Outcome::Matched, String::new()),
        Ok(false) => (Outcome::NotMatched, String::new()),
        Err(EvalError::Unknown) => (Outcome::Unknown, String::new()),
        Err(error) => (Outcome::Failed, error.to_string()),
    };
    let (name, priority, is_shadow) =
        step.rule.map_or(("", 0, false), |rule| (rule.name.as_str(), rule.priority, rule.is_shadow));
    ExplainedRule {
        effect: step.effect.to_owned(),
        outcome: outcome.into(),
        error,
        is_deciding: step.is_deciding,
        is_shadow,
        approval: step.rule.and_then(|rule| rule.approval.as_ref()).map(approvers).unwrap_or_default(),
        ..named(step.policy.origin(), name, priority)
    }
}

fn part(part: &Part, censor: &mut Censor<'_>) -> ExplainedPart {
    let Reads { session, user, groups, device, service, namespace, .. } = part.reads;
    let kinds = [
        (session, "Session"),
        (user, "User"),
        (groups, "Group"),
        (device, "Device"),
        (service, "Service"),
        (namespace, "Namespace"),
    ];
    let hidden = kinds.into_iter().filter(|(is_read, kind)| *is_read && !censor.shows(kind)).count();
    let value = match &part.value {
        _ if hidden > 0 => "withheld".to_owned(),
        Ok(value) if may_hold_credential(part, value) => "withheld".to_owned(),
        Ok(value) => {
            let mut out = Bounded { text: String::new(), bytes_max: VALUE_BYTES_MAX };
            if show(value, &mut out).is_ok() { out.text } else { out.text + "…" }
        }
        Err(EvalError::Missing) => "absent".to_owned(),
        Err(EvalError::Unknown) => "unknown".to_owned(),
        Err(error) => format!("failed: {error}"),
    };
    let text = shorten(&part.text, TEXT_BYTES_MAX);
    ExplainedPart { depth: part.depth, text, value, is_input: part.is_input }
}

/// The gateway's own credentials are gone before rules see a request, but it may carry an upstream's.
fn may_hold_credential(Part { text, reads, .. }: &Part, value: &Value) -> bool {
    let is_suspect = || SUSPECT.iter().any(|word| text.to_ascii_lowercase().contains(word));
    match value {
        _ if !(reads.headers || reads.query) => false,
        Value::Map(_) => true,
        Value::String(_) | Value::List(_) => is_suspect(),
        _ => false,
    }
}

/// Writes a value as CEL does, but a resource by its name.
fn show(value: &Value, out: &mut Bounded) -> std::fmt::Result {
    let member = |of: &Value, name| if let Value::Map(map) = of { map.get(name).cloned() } else { None };
    match (value, member(value, "kind"), member(value, "metadata").and_then(|metadata| member(&metadata, "name"))) {
        (_, Some(Value::String(kind)), Some(Value::String(name))) => write!(out, "<{kind} {name}>"),
        (Value::List(items), ..) => {
            out.write_char('[')?;
            for (at, item) in items.iter().enumerate() {
                out.write_str(if at > 0 { ", " } else { "" })?;
                show(item, out)?;
            }
            out.write_char(']')
        }
        _ => write!(out, "{value:?}"),
    }
}

/// Fails once it is full, which ends the walk over a large value.
struct Bounded {
    text: String,
    bytes_max: usize,
}

impl Write for Bounded {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        let fitting = prefix(text, self.bytes_max - self.text.len());
        self.text.push_str(fitting);
        if fitting.len() == text.len() { Ok(()) } else { Err(std::fmt::Error) }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn stored_records_tell_the_rules_of_shares() {
        for (kind, policy, rule, expected) in [
            ("Namespace", "team", "shared", Some(ShareRule::Shared)),
            ("Namespace", "team", "not-shared", Some(ShareRule::OtherService)),
            ("Namespace", "team", "model-not-shared", Some(ShareRule::OtherModel)),
            ("Namespace", "team", "tool-not-shared", Some(ShareRule::OtherTool)),
            ("Namespace", "team", "operation-not-shared", Some(ShareRule::OtherOperation)),
            ("Namespace", "team", "payroll-not-shared", None),
            ("Namespace", "own", "shared", None),
            ("Group", "team", "shared", None),
        ] {
            let inline = json!({"name": policy, "resourceRef": {"kind": kind, "name": "shop"}});
            let reason = json!({"details": {"policyMatch": {"inlinePolicy": inline, "ruleName": rule}}});
            assert_eq!(of_reason(&reason).unwrap().share, expected, "{reason}");
        }
    }
}
