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
    team::Team,
};
use octelium_consensus::{State, Stored, state::Term};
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
        // In an order that is the same before and after a change.
        let mut asking = BTreeMap::new();
        for person in representatives(compiled) {
            for policy in &person.policies {
                if policy.sources().any(|source| self.is_named_in(&words::source(source))) {
                    asking.insert((policy.digest(), Arc::as_ptr(policy)), policy.clone());
                }
            }
        }
        asking.into_values().collect()
    }
}

/// People who together have the policies of all: those with their own, those whom a team names, and one of each Group.
fn representatives(compiled: &Compiled) -> impl Iterator<Item = Arc<UserEntry>> {
    let state = &compiled.state;
    let person = move |name: &str| compiled.user(name).filter(|user| user.kind == user::spec::Type::Human);
    let with_term =
        move |term| state.rows_with_term(Kind::User, term).filter_map(move |row| person(row.read().object.name()));

    let teams = state.list(Kind::Namespace).filter_map(|stored| Team::of(&stored.object));
    let named = teams.flat_map(Team::users);

    // No index has the Groups that a directory gives.
    let directories = state.list(Kind::IdentityProvider).filter_map(|stored| match &stored.object {
        Object::IdentityProvider(provider) => provider.spec.as_ref().filter(|spec| spec.scim.is_some()),
        _ => None,
    });
    let provisioned: BTreeSet<_> =
        directories.flat_map(|spec| &spec.group_rules).map(|rule| rule.group.as_str()).collect();
    let of_groups = state.names(Kind::Group).filter_map(move |group| {
        let member = with_term(Term::Names(Kind::Group, group)).find(|user| user.group_names().any(|own| own == group));
        member.or_else(|| provisioned.get(group).and_then(|_| newcomer(compiled, &[group])))
    });
    with_term(Term::Policies).chain(named.filter_map(move |name| person(name))).chain(of_groups)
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
