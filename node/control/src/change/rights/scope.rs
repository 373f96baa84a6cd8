//! Whose records, figures and explanations a caller may see.
//!
//! A name tells the team of a live resource. What was recorded can outlive its team, so it is told by the team's uid.

use std::collections::BTreeMap;

use octelium_api::{name, team::Team};

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    All,
    /// Those of these teams' Services, and of the requests that were made for them.
    Teams(Teams),
}

/// The uids of teams, by their names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Teams(pub BTreeMap<String, String>);

impl Scope {
    pub fn of_teams<'t>(teams: impl IntoIterator<Item = Team<'t>>) -> Self {
        Self::Teams(Teams(teams.into_iter().map(|team| (team.name.to_owned(), team.uid.to_owned())).collect()))
    }

    /// Whether it has nothing.
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Teams(teams) if teams.is_empty())
    }

    /// Whether it has the live Service, User, key or Budget with this full name.
    pub fn has(&self, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Teams(teams) => name::suffix(name).is_some_and(|team| teams.contains(team)),
        }
    }

    /// Whether it has what was recorded for the Namespace with this uid.
    pub fn has_team(&self, uid: &str) -> bool {
        match self {
            Self::All => true,
            Self::Teams(teams) => teams.0.values().any(|own| own == uid),
        }
    }
}

impl Teams {
    pub fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Their names.
    pub fn iter(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub fn retain(&mut self, keeps: impl Fn(&str) -> bool) {
        self.0.retain(|name, _| keeps(name));
    }
}
