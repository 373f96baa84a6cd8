//! How much a team sees of a row of usage, or of a batch.

use octelium_api::name;
use octelium_consensus::{State, state::usage::Labels};

use crate::reports::scope::Scope;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sight {
    /// It is of the team's own Service.
    Whole,
    /// The team has paid for it at a Service of others.
    AsPayer,
}

impl Sight {
    /// `None` also for what an earlier team of the same name has left.
    pub fn of(labels: &Labels, scope: &Scope, state: &State) -> Option<Self> {
        let Scope::Teams(teams) = scope else { return Some(Self::Whole) };
        let is_own = |name: Option<&str>, uid: &str| {
            let team = name.filter(|name| teams.contains(name)).and_then(|name| state.team(name));
            team.is_some_and(|team| team.ledger_uid == uid && scope.has_team(team.uid))
        };
        if is_own(name::suffix(&labels.service), &labels.service_team_uid) {
            return Some(Self::Whole);
        }
        is_own(labels.team(), &labels.team_uid).then_some(Self::AsPayer)
    }
}
