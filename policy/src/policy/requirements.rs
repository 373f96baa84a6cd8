//! Compiles what restricts without admitting. `readOnly` is a DENY rule of the strongest priority. Marks and approvals are rules
//! outside all slots, which only their own passes see.

use std::sync::Arc;

use octelium_api::{
    core::{
        self, Requirement,
        condition::{self, Type},
        policy::{Spec, spec},
    },
    selector::Selects,
    source::Source,
};
use serde_json::json;

use super::{Origin, PRIORITY_MAX, Rule, RuleId};
use crate::{
    Condition, Effect, Error,
    compile::{Compiler, ConditionNode},
    term::{Mode, Select, Targets, Term},
};

fn written(r#type: Type) -> core::Condition {
    core::Condition { r#type: Some(r#type) }
}

/// `path` is that of the policy.
pub(super) fn rule(
    compiler: &mut Compiler,
    requirement: &Requirement,
    index: usize,
    origin: &Arc<Origin>,
    path: &str,
) -> Rule {
    let Requirement { when, marked, mark, approval, read_only, writes, .. } = requirement;
    let path = format!("{path}.require[{index}].when");
    let reads_of_others = std::mem::take(&mut compiler.reads);
    compiler.purpose = None;

    let mut terms = Vec::new();
    if !requirement.selects_all() {
        let selector = requirement.selector();
        // A fallback can be left out, but a mark must be stored before any target is asked.
        let targets = if *read_only || approval.is_some() { Targets::First } else { Targets::All };
        let words = selector.words("`");
        terms.push((compiler.term(Term::Select(Select { selector, mode: Mode::Restricts(targets) })), words));
    }
    if !when.is_empty() {
        let node = compiler.text(when, &path, false, |expr| ConditionNode::Term(Arc::new(Term::When(expr))));
        terms.push((node, when.clone()));
    }
    if compiler.reads.api {
        compiler.errors.push(Error::at(&path, "can't read `ctx.api`; restrict administration with a DENY rule"));
    }
    if !marked.is_empty() {
        let text = format!("ctx.session.status.marks.hasAll({})", json!(marked));
        terms.push((compiler.text(&text, &path, false, ConditionNode::Match), text));
    }
    if *read_only || *writes {
        let term = if *read_only { Term::Writes } else { Term::WritesUnlessFetch };
        terms.push((compiler.term(term), "the request may change something".to_owned()));
    }

    let (mut nodes, texts): (Vec<_>, Vec<_>) = terms.into_iter().unzip();
    if !read_only {
        // Nobody can approve a call of the control API, and an approver needs it.
        nodes.push(compiler.term(Term::OutsideApi));
    }
    let condition = Condition::of(ConditionNode::All(nodes.into()), compiler.reads);
    compiler.reads |= reads_of_others;

    let of: Vec<_> = texts.into_iter().map(Type::Match).map(written).collect();
    let source = if of.is_empty() { Type::MatchAny(true) } else { Type::All(condition::All { of }) };
    let field = if matches!(origin.source(), Source::Requirement(_)) { origin.inline_name() } else { "require" };
    let id = RuleId {
        origin: Arc::clone(origin),
        name: format!("{field}[{index}]"),
        priority: -PRIORITY_MAX,
        is_shadow: false,
        is_implicit: false,
        is_requirement: true,
        approval: approval.clone(),
        requirement: Some(Box::new(requirement.clone())),
    };
    Rule {
        id: Arc::new(id),
        effect: if *read_only { Effect::Deny } else { Effect::Allow },
        mark: (!mark.is_empty()).then(|| mark.as_str().into()),
        condition,
        source: Box::new(written(source)),
    }
}

/// The policy with rules that deny what it would deny if it stood alone, whatever others allow. Of its ALLOW rules, only those
/// that mark or ask for approval are left.
pub(super) fn without_grants(policy: &Spec) -> Spec {
    let (mut denying, allowing): (Vec<_>, Vec<_>) =
        policy.rules.iter().partition(|rule| rule.effect() != spec::rule::Effect::Allow);
    let restricts = |rule: &&spec::Rule| rule.approval.is_some() || !rule.mark.is_empty();
    let mut rules: Vec<_> = allowing.iter().copied().filter(restricts).cloned().collect();

    // Rules of one priority share their exceptions, or the policy could grow with the square of its size.
    denying.sort_by_key(|rule| (rule.priority, rule.is_shadow));
    for alike in denying.chunk_by(|one, other| (one.priority, one.is_shadow) == (other.priority, other.is_shadow)) {
        let strongest = |rule: &&spec::Rule| spec::Rule { priority: -PRIORITY_MAX, ..(*rule).clone() };
        let stronger = allowing.iter().filter(|rule| rule.priority < alike[0].priority && !rule.is_shadow);
        let exceptions: Vec<_> = stronger.filter_map(|rule| rule.condition.clone()).collect();
        if exceptions.is_empty() {
            rules.extend(alike.iter().map(strongest));
            continue;
        }

        let denied = condition::Any { of: alike.iter().filter_map(|rule| rule.condition.clone()).collect() };
        let of = [Type::None(condition::None { of: exceptions }), Type::Any(denied)].map(written).into();
        rules.push(spec::Rule { condition: Some(written(Type::All(condition::All { of }))), ..strongest(&alike[0]) });
    }
    Spec { rules, ..policy.clone() }
}
