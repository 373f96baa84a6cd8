//! The rules and requirements that a Service and its Namespace bring to each request.

use std::collections::BTreeSet;

use octelium_api::{
    core::{
        Condition, InlinePolicy, Requirement, condition,
        policy::{self, spec::rule::Effect},
        service,
    },
    long_form,
    meta::GetOptions,
    name, require,
    selector::Selects,
    source::{Generated, Source},
};
use octelium_control::{short_forms, why::approvers};

use crate::console::{
    Console, api,
    text::{self, Prose, Room},
};

/// Each is a call.
const POLICIES_MAX: usize = 20;
const REQUIREMENTS_MAX: usize = 100;
const WHEN_BYTES_MAX: usize = 300;
const RULES_BYTES_MAX: usize = 40 << 10;
const CONDITION_BYTES_MAX: usize = 1500;

#[derive(Default)]
pub struct Rules {
    pub rows: Vec<Rule>,
    /// Each in words, with where it is written.
    pub requirements: Vec<(Prose, String)>,
    /// Whether its `allow` bounds all Policies.
    pub is_bounded: bool,
    /// The Policies that the visitor may not read, or that are beyond the limit.
    pub unread: Vec<String>,
    pub is_cut: bool,
}

pub struct Rule {
    pub is_deny: bool,
    pub is_shadow: bool,
    pub name: String,
    pub source: String,
    pub priority: i32,
    /// Who must agree, if anybody.
    pub approval: Option<Prose>,
    pub mark: String,
    pub condition: String,
}

impl Rules {
    pub async fn read(console: &Console, service: &str, spec: &service::Spec) -> Self {
        let get = |name: &str| GetOptions { name: name.to_owned(), ..Default::default() };
        let home = name::split_service(service).1;
        let namespace = console.read(api::GET_NAMESPACE, get(home)).await.and_then(|it| it.spec).unwrap_or_default();
        let (outer, team) = (namespace.authorization.unwrap_or_default(), namespace.team.map(|_| home));
        let own = spec.authorization.clone().unwrap_or_default();
        let is_bounded = spec.allow.is_some() && console.logins.edition().allow_bounds_policies();
        let mut rules = Self { is_bounded, ..Self::default() };
        for field in require::fields(spec) {
            rules.add_requirements(&format!("{}.require", field.owner), field.under, field.requirements);
        }
        rules.add_inline("Inline", &own.inline_policies);
        for Generated { policy, source } in long_form::policies(spec).iter().filter(|it| it.source.is_allow()) {
            rules.add("Inline", policy.spec.as_ref(), source);
        }
        rules.add_inline("Inline in the Namespace", &outer.inline_policies);
        for (index, name) in with_parents(&[own.policies, outer.policies].concat(), team).into_iter().enumerate() {
            let policy = if index < POLICIES_MAX { console.read(api::GET_POLICY, get(&name)).await } else { None };
            match policy {
                Some(policy) => rules.add(&format!("Policy {name}"), policy.spec.as_ref(), &Source::Written),
                None => rules.unread.push(name),
            }
        }
        // The order in which they are asked.
        rules.rows.sort_by_key(|rule| (rule.priority, !rule.is_deny));
        let (mut room, count) = (Room(RULES_BYTES_MAX), rules.rows.len());
        let markup_bytes = |rule: &Rule| if rule.approval.is_some() { 550 } else { 300 };
        rules.rows.retain(|rule| room.takes(markup_bytes(rule), &[&rule.name, &rule.source, &rule.condition]));
        rules.is_cut |= rules.rows.len() < count;
        rules.unread.truncate(POLICIES_MAX);
        rules
    }

    fn add_inline(&mut self, source: &str, policies: &[InlinePolicy]) {
        for policy in policies {
            self.add(source, policy.spec.as_ref(), &Source::Written);
        }
    }

    fn add_requirements(&mut self, source: &str, under: Option<&str>, all: &[Requirement]) {
        let room = REQUIREMENTS_MAX - self.requirements.len();
        self.is_cut |= all.len() > room;
        let shown = all.iter().take(room).map(|it| (text::prose(&requirement(it, under)), source.to_owned()));
        self.requirements.extend(shown);
    }

    fn add(&mut self, source: &str, spec: Option<&policy::Spec>, stands_for: &Source) {
        let Some(spec) = spec.filter(|spec| !spec.is_disabled) else { return };
        let limited = if spec.enforcement_rules.is_empty() { "" } else { ", where it is enforced" };
        self.add_requirements(&format!("{source}{limited}"), None, &spec.require);
        let condition = |rule: &policy::spec::Rule| {
            let in_words = short_forms::allow_condition(stands_for, rule.effect() == Effect::Deny);
            in_words.or_else(|| rule.condition.as_ref().map(outline)).unwrap_or_default()
        };
        self.rows.extend(spec.rules.iter().map(|rule| Rule {
            is_deny: rule.effect() == Effect::Deny,
            is_shadow: rule.is_shadow,
            mark: rule.mark.clone(),
            name: rule.name.clone(),
            source: format!("{source}{limited}"),
            priority: rule.priority,
            approval: rule.approval.as_ref().map(|approval| text::prose(&approvers(approval))),
            condition: text::cut(&condition(rule), CONDITION_BYTES_MAX),
        }));
    }
}

/// The last label of a team's Policy is its Namespace, and no parent.
fn with_parents(names: &[String], team: Option<&str>) -> Vec<String> {
    let all = names.iter().flat_map(|name| {
        std::iter::successors(Some(name.as_str()), move |name| name::parent_policy(name).filter(|it| Some(*it) != team))
    });
    all.collect::<BTreeSet<_>>().into_iter().map(str::to_owned).collect()
}

/// A requirement as a sentence, with names in backticks. `under` is the path of its route.
pub fn requirement(written: &Requirement, under: Option<&str>) -> String {
    short_forms::requirement(written, under, &text::cut(written.when.trim(), WHEN_BYTES_MAX))
}

pub fn outline(condition: &Condition) -> String {
    let list = |head: &str, parts: &[Condition]| {
        parts.iter().fold(head.to_owned(), |text, part| text + "\n  " + &outline(part).replace('\n', "\n  "))
    };
    match &condition.r#type {
        Some(condition::Type::MatchAny(true)) => "always".to_owned(),
        Some(condition::Type::MatchAny(false)) | None => "never".to_owned(),
        Some(condition::Type::Match(expression)) => expression.trim().to_owned(),
        Some(condition::Type::Not(expression)) => format!("not {}", expression.trim()),
        Some(condition::Type::All(all)) => list("all of", &all.of),
        Some(condition::Type::Any(any)) => list("any of", &any.of),
        Some(condition::Type::None(none)) => list("none of", &none.of),
        Some(condition::Type::Opa(_)) => "Rego".to_owned(),
        Some(condition::Type::Select(selector)) => selector.words(""),
    }
}
