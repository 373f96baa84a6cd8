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
    core::{User, identity_provider::Spec, user},
    meta::Metadata,
};
use octelium_consensus::{State, Stored};
use octelium_policy::Policy;

use super::{Compiled, words};

const PREFIX: &str = "(anyone at ";

pub struct Provider<'s> {
    pub creates_users: bool,
    pub groups: BTreeSet<&'s str>,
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
        let Spec { create_users, scim, group_rules, .. } = login::offered(stored)?.spec.as_ref()?;
        let groups = group_rules.iter().map(|rule| rule.group.as_str()).collect();
        Some(Self { creates_users: *create_users || scim.is_some(), groups })
    }

    /// Whether a condition has the name of one of its Groups in quotes.
    pub fn is_named_in(&self, condition: &str) -> bool {
        condition.split(['"', '\'']).any(|text| self.groups.contains(text))
    }

    /// The policies of people that ask for one of its Groups.
    pub fn policies_that_ask(&self, compiled: &Compiled) -> Vec<Arc<Policy>> {
        let users = compiled.state.list(Kind::User).filter_map(|user| compiled.users.user(user.object.name()));
        let policies = users.filter(|user| user.kind == user::spec::Type::Human).flat_map(|user| &user.policies);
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
