//! Looks up teams and their resources, at a cost that doesn't grow with other teams.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use octelium_api::{
    Kind, Object,
    team::{self, Team},
};

use super::{Row, State, Stored, Term};

impl State {
    /// The team of the Namespace with this name, if it has one.
    pub fn team(&self, namespace: &str) -> Option<Team<'_>> {
        Team::of(&self.by_name(Kind::Namespace, namespace)?.object)
    }

    /// The team that a resource belongs to.
    pub fn team_of(&self, object: &Object) -> Option<Team<'_>> {
        self.team(team::namespace_of(object)?)
    }

    /// The teams that have this term.
    pub fn teams_with<'a>(&'a self, term: Term<'_>) -> impl Iterator<Item = Team<'a>> + use<'a> {
        self.with_term(Kind::Namespace, term).filter_map(|stored| Team::of(&stored.object))
    }

    /// The Namespaces of the teams that have the User with this name and these Groups as a member, by name.
    pub fn memberships(&self, user: &str, groups: &[String]) -> Vec<&Arc<Stored>> {
        let terms = groups.iter().map(|group| Term::TeamGroup(group)).chain([Term::TeamUser(user)]);
        let teams = terms.flat_map(|term| self.teams_with(term)).filter(|team| team.has_member(user, groups));
        let names: BTreeSet<_> = teams.map(|team| team.name).collect();
        names.into_iter().filter_map(|name| self.by_name(Kind::Namespace, name)).collect()
    }

    /// All Users with a role in a team, and perhaps more, each once and in the order of creation.
    pub fn possible_team_members(&self, team: Team<'_>) -> Vec<Row> {
        let named = team.users().filter_map(|name| self.row_by_name(Kind::User, name));
        let of_groups = self.possible_members(&Vec::from_iter(team.groups().map(String::as_str)));
        BTreeMap::from_iter(named.chain(of_groups).map(|row| (row.order(), row))).into_values().collect()
    }

    /// The resources of a kind in a Namespace, in the order of their creation.
    pub fn in_namespace<'a>(&'a self, kind: Kind, namespace: &str) -> impl Iterator<Item = &'a Arc<Stored>> + use<'a> {
        self.with_term(kind, Term::Namespace(namespace))
    }

    /// The cluster's Budgets that limit a team, or one of its Users or keys.
    pub fn budgets_for<'a>(&'a self, team: &str) -> impl Iterator<Item = &'a Arc<Stored>> + use<'a> {
        self.with_term(Kind::Budget, Term::BudgetFor(team))
    }

    /// How many resources of a kind are in a Namespace, and their size in bytes.
    pub fn size_of_namespace(&self, kind: Kind, namespace: &str) -> (usize, usize) {
        let table = self.table(kind);
        let bytes = table.namespace_bytes.get(namespace).copied().unwrap_or_default();
        (table.count_owned_by(&Term::Namespace(namespace).text()), bytes)
    }
}
