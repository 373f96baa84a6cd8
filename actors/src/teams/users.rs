//! A team makes its Users itself, so neither their policies nor what they say of themselves may open anything outside the team.

use std::sync::Arc;

use octelium_api::{
    core::{
        Condition, InlinePolicy, condition,
        policy::{
            Spec,
            spec::{Rule, rule::Effect},
        },
    },
    name::{self, API_NAMESPACE},
    team::Team,
};
use octelium_consensus::Stored;
use serde_json::json;

const STRONGEST: i32 = -4;
const WEAKEST: i32 = 4;

/// The cluster's rules for all of a team's Users. They are rules so that `why` explains them, and a request pays nothing for them.
pub fn policy(team: Team<'_>) -> InlinePolicy {
    let is_service =
        |service: &str| cel(format!("ctx.service.metadata.name == {}", json!(name::canonical_service(service))));
    let shared: Vec<_> = team.spec.shared_services.iter().map(|shared| is_service(&shared.name)).collect();
    // What they may call of the control API is up to `access::gates_then`.
    let is_at_home = cel(format!("ctx.namespace.metadata.name in {}", json!([team.name, API_NAMESPACE])));
    let mut rules = vec![rule("not-shared", Effect::Deny, STRONGEST, none([&[is_at_home][..], &shared].concat()))];
    for shared in team.spec.shared_services.iter().filter(|shared| !shared.models.is_empty()) {
        let is_model = |model: &String| match model.strip_suffix('*') {
            Some(start) => cel(format!("ctx.request.llm.model.startsWith({})", json!(start))),
            None => cel(format!("ctx.request.llm.model == {}", json!(model))),
        };
        let of = vec![is_service(&shared.name), none(shared.models.iter().map(is_model).collect())];
        rules.push(rule(
            "model-not-shared",
            Effect::Deny,
            STRONGEST,
            of_type(condition::Type::All(condition::All { of })),
        ));
    }
    if !shared.is_empty() {
        rules.push(rule(
            "shared",
            Effect::Allow,
            WEAKEST,
            of_type(condition::Type::Any(condition::Any { of: shared })),
        ));
    }
    inline("team", rules)
}

/// What `isAnonymous` means in a team: anybody is let in, unless a DENY rule says otherwise.
pub fn anonymous_policy() -> InlinePolicy {
    inline("anonymous", vec![rule("anybody", Effect::Allow, WEAKEST, of_type(condition::Type::MatchAny(true)))])
}

/// A team's User as rules see it: without the labels, tags and annotations by which the cluster's rules may know its own Users.
pub fn without_labels(user: &Stored) -> Arc<Stored> {
    let mut user = user.clone();
    let metadata = user.object.metadata_mut();
    (metadata.labels, metadata.tags, metadata.annotations) = Default::default();
    Arc::new(user)
}

fn inline(name: &str, rules: Vec<Rule>) -> InlinePolicy {
    InlinePolicy { name: name.to_owned(), spec: Some(Spec { rules, ..Spec::default() }) }
}

fn rule(name: &str, effect: Effect, priority: i32, condition: Condition) -> Rule {
    Rule {
        name: name.to_owned(),
        effect: effect.into(),
        priority,
        condition: Some(condition),
        is_shadow: false,
        approval: None,
    }
}

fn of_type(r#type: condition::Type) -> Condition {
    Condition { r#type: Some(r#type) }
}

fn cel(expression: String) -> Condition {
    of_type(condition::Type::Match(expression))
}

fn none(of: Vec<Condition>) -> Condition {
    of_type(condition::Type::None(condition::None { of }))
}
