//! What whoever runs an IdentityProvider can hand out: new Users, and the Groups of its rules.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use octelium_actors::{
    login,
    sessions::{UserEntry, table},
};
use octelium_api::{
    Kind, Object,
    core::{
        User,
        identity_provider::{Spec, spec::group_rule},
        user,
    },
    meta::Metadata,
};
use octelium_consensus::{State, Stored};
use octelium_policy::Policy;

use super::{Compiled, selection::Selection, words};

const PREFIX: &str = "(anyone at ";

pub struct Provider<'s> {
    pub creates_users: bool,
    pub groups: BTreeSet<&'s str>,
    object: &'s Object,
    spec: &'s Spec,
}

/// A holder's name for each provider through which people can log in.
pub fn holders(state: &State) -> Vec<String> {
    let offered = state.list(Kind::IdentityProvider).filter(|stored| login::offered(stored).is_some());
    offered.map(|stored| format!("{PREFIX}{})", stored.object.name())).collect()
}

impl<'s> Provider<'s> {
    /// The one that this holder stands for.
    pub fn of(state: &'s State, holder: &str) -> Option<Self> {
        let stored = state.by_name(Kind::IdentityProvider, holder.strip_prefix(PREFIX)?.strip_suffix(')')?)?;
        let spec = login::offered(stored)?.spec.as_ref()?;
        let groups = spec.group_rules.iter().map(|rule| rule.group.as_str()).collect();
        Some(Self { creates_users: spec.create_users || spec.scim.is_some(), groups, object: &stored.object, spec })
    }

    /// What it must say of a person to admit them, and to give them this Group. Empty if anything will do.
    pub fn condition(&self, selection: &Selection, group: Option<&str>) -> String {
        if !selection.may_get(self.object) {
            return "the provider's rules match".to_owned();
        }
        let rules = self.spec.group_rules.iter().filter(|rule| Some(rule.group.as_str()) == group);
        let sources = rules.filter_map(|rule| rule.r#type.as_ref()).map(|source| match source {
            group_rule::Type::From(name) => format!("in {name:?} at the provider"),
            group_rule::Type::Condition(condition) => words::source(condition),
        });
        let sources: Vec<_> = sources.collect();
        let of_group = sources.iter().all(|source| !source.is_empty()).then(|| sources.join(" or "));
        let parts = self.spec.admission.iter().map(words::source).chain(of_group).filter(|part| !part.is_empty());
        parts.collect::<Vec<_>>().join(", and ")
    }

    /// Whether a condition has the name of one of its Groups in quotes.
    pub fn is_named_in(&self, condition: &str) -> bool {
        condition.split(['"', '\'']).any(|text| self.groups.contains(text))
    }

    /// The policies of people that ask for one of its Groups.
    pub fn policies_that_ask(&self, compiled: &Compiled) -> Vec<Arc<Policy>> {
        let users = compiled.state.list(Kind::User).filter_map(|user| compiled.user(user.object.name()));
        let users: Vec<_> = users.collect();
        let policies = users.iter().filter(|user| user.kind == user::spec::Type::Human).flat_map(|user| &user.policies);
        // In an order that is the same before and after a change.
        let distinct: BTreeMap<_, _> =
            policies.map(|policy| ((policy.digest(), Arc::as_ptr(policy)), policy)).collect();
        let asks = |policy: &&Arc<Policy>| policy.sources().any(|source| self.is_named_in(&words::source(source)));
        distinct.into_values().filter(asks).cloned().collect()
    }
}

/// A person who has nothing but these Groups.
pub fn newcomer(compiled: &Compiled, groups: &[&str]) -> Option<Arc<UserEntry>> {
    let groups = groups.iter().map(|group| (*group).to_owned()).collect();
    let object = Object::from(User {
        // What a team sees of a resource goes by its kind.
        kind: Kind::User.name().to_owned(),
        metadata: Some(Metadata::default()),
        spec: Some(user::Spec { r#type: user::spec::Type::Human.into(), groups, ..user::Spec::default() }),
        ..User::default()
    });
    table::user_of(
        &compiled.state,
        compiled.policies.clone(),
        &Arc::new(Stored { object, sealed: None, created_index: 0 }),
    )
}
