//! A team makes its Users itself, so neither their policies nor what they say of themselves may open anything outside the team.
//!
//! Shares become rules of the cluster, so that `why` explains them and a request pays nothing for them.

use std::sync::Arc;

use octelium_api::{
    core::{
        Condition, InlinePolicy, condition,
        namespace::spec::team::SharedService,
        policy::{
            Spec,
            spec::{Rule, rule::Effect},
        },
    },
    name::{self, API_NAMESPACE},
    selector::{List, Selects},
    source::{Generated, SHARES, Source},
    team::Team,
};
use octelium_consensus::Stored;
use octelium_mcp::Method;
use octelium_policy::{Origin, Policy};
use serde_json::json;

use crate::policies::PolicyCache;

const STRONGEST: i32 = -4;
const WEAKEST: i32 = 4;

/// A rule that the cluster derives from a team's `sharedServices`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShareRule {
    /// Allows what is shared.
    Shared,
    /// Denies a Service that isn't shared.
    OtherService,
    /// Denies a model that the share doesn't list.
    OtherModel,
    /// Denies a tool that the share doesn't list.
    OtherTool,
    /// Denies an operation that the share doesn't list.
    OtherOperation,
    /// Denies a host, path or method that the share doesn't list.
    OtherRequest,
}

impl ShareRule {
    /// The one that a decision or an access record names, if any.
    pub fn of(origin: &Origin, rule_name: &str) -> Option<Self> {
        if *origin.source() != Source::Shares {
            return None;
        }

        let all = [
            Self::Shared,
            Self::OtherService,
            Self::OtherModel,
            Self::OtherTool,
            Self::OtherOperation,
            Self::OtherRequest,
        ];
        all.into_iter().find(|rule| rule.name() == rule_name)
    }

    /// Stored access records have these names, so they can't change.
    fn name(self) -> &'static str {
        match self {
            Self::Shared => "shared",
            Self::OtherService => "not-shared",
            Self::OtherModel => "model-not-shared",
            Self::OtherTool => "tool-not-shared",
            Self::OtherOperation => "operation-not-shared",
            Self::OtherRequest => "request-not-shared",
        }
    }

    fn when(self, condition: Condition) -> Rule {
        match self {
            Self::Shared => rule(self.name(), Effect::Allow, WEAKEST, condition),
            _ => rule(self.name(), Effect::Deny, STRONGEST, condition),
        }
    }
}

/// For a team's own Users, and keys for one team: they reach its shares, and nothing else outside it.
pub fn of_own(cache: &PolicyCache, namespace: Option<&Arc<Stored>>) -> Arc<Policy> {
    let Some((namespace, team)) = namespace.and_then(|it| Some((&it.object, Team::of(&it.object)?))) else {
        return PolicyCache::deny("the User isn't in the team that it calls for");
    };
    cache.derived(namespace, 0, || {
        let shares = &team.spec.shared_services;
        let shared: Vec<_> = shares.iter().map(is_service).collect();
        // What they may call of the control API is up to `access::gates_then`.
        let is_at_home = cel(format!("ctx.namespace.metadata.name in {}", json!([team.name, API_NAMESPACE])));
        let mut rules = vec![ShareRule::OtherService.when(none([&[is_at_home][..], &shared].concat()))];
        for share in shares {
            let Some((denial, is_listed)) = listed(share) else { continue };
            let exceeds = all(vec![is_service(share), none(is_listed)]);
            rules.push(denial.when(exceeds));
        }
        rules.extend((!shared.is_empty()).then(|| ShareRule::Shared.when(any(shared))));
        generated(SHARES, Source::Shares, rules)
    })
}

/// For its members, who reach its shares besides what they reach anyway.
pub fn of_member(cache: &PolicyCache, namespace: &Stored) -> Option<Arc<Policy>> {
    let team = Team::of(&namespace.object).filter(|team| !team.is_locked && !team.spec.shared_services.is_empty())?;
    let allow = |share| {
        let condition = match listed(share) {
            Some((_, is_listed)) => all(vec![is_service(share), any(is_listed)]),
            None => is_service(share),
        };
        ShareRule::Shared.when(condition)
    };
    let policy = || generated(SHARES, Source::Shares, team.spec.shared_services.iter().map(allow).collect());
    Some(cache.derived(&namespace.object, 1, policy))
}

fn is_service(share: &SharedService) -> Condition {
    cel(format!("ctx.service.metadata.name == {}", json!(name::canonical_service(&share.name))))
}

/// The rule that denies what a share doesn't list, and conditions of which one holds for each request within the share.
/// `None` if it has the whole Service.
fn listed(share: &SharedService) -> Option<(ShareRule, Vec<Condition>)> {
    let (first, _) = share.lists().next()?;
    let selected = of_type(condition::Type::Select(Box::new(share.selector())));
    Some(match first {
        List::Models => (ShareRule::OtherModel, vec![selected]),
        List::Tools => {
            // A message without a method is a response, or opens or ends a session.
            let handshake: Vec<_> = Method::handshake_names().chain([""]).collect();
            (ShareRule::OtherTool, vec![selected, cel(format!("ctx.request.mcp.method in {}", json!(handshake)))])
        }
        List::Operations => (ShareRule::OtherOperation, vec![selected]),
        List::Hosts | List::Paths | List::Methods => (ShareRule::OtherRequest, vec![selected]),
    })
}

/// What `isAnonymous` means in a team: anybody is let in, unless a DENY rule says otherwise.
pub fn anonymous_policy() -> Generated {
    let anybody = rule("anybody", Effect::Allow, WEAKEST, of_type(condition::Type::MatchAny(true)));
    generated("anonymous", Source::Anonymous, vec![anybody])
}

/// A team's User as rules see it: without the labels, tags and annotations by which the cluster's rules may know its own Users.
pub fn without_labels(user: &Stored) -> Arc<Stored> {
    let mut user = user.clone();
    let metadata = user.object.metadata_mut();
    (metadata.labels, metadata.tags, metadata.annotations) = Default::default();
    Arc::new(user)
}

fn generated(name: &str, source: Source, rules: Vec<Rule>) -> Generated {
    Generated { policy: InlinePolicy { name: name.to_owned(), spec: Some(Spec { rules, ..Spec::default() }) }, source }
}

fn rule(name: &str, effect: Effect, priority: i32, condition: Condition) -> Rule {
    Rule {
        name: name.to_owned(),
        effect: effect.into(),
        priority,
        condition: Some(condition),
        is_shadow: false,
        approval: None,
        mark: String::new(),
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

fn any(of: Vec<Condition>) -> Condition {
    of_type(condition::Type::Any(condition::Any { of }))
}

fn all(of: Vec<Condition>) -> Condition {
    of_type(condition::Type::All(condition::All { of }))
}
