//! Checks the team that a key works for.

use octelium_actors::login;
use octelium_api::{Kind, Object, core::User};

use super::Plan;
use crate::change::rejection::Violation;

impl Plan {
    /// It is checked only when it is chosen, so that a key never keeps its User in a team.
    pub(super) fn check_team_of_key(&self, path: &str, before: Option<&Object>, key: &Object) -> Option<Violation> {
        let (name, team) = choice(key).filter(|now| !self.is_restore && before.and_then(choice) != Some(*now))?;
        let stored = self.by_name(Kind::User, name)?;
        let mut user = User::try_from(stored.clone()).ok()?;
        login::add_groups(&self.state, &mut user);
        let groups = user.spec?.groups;
        let is_member = match self.team_of(stored) {
            Some(own) => own.name == team,
            None => self.team(team).is_some_and(|team| team.has_member(name, &groups)),
        };
        let message = format!("User `{name}` isn't among the members or owners of a team `{team}`");
        (!is_member).then(|| Violation::at(format!("{path}spec.team"), message))
    }
}

/// A key's User and team.
fn choice(object: &Object) -> Option<(&str, &str)> {
    let Object::Credential(key) = object else { return None };
    key.spec.as_ref().filter(|spec| !spec.team.is_empty()).map(|spec| (spec.user.as_str(), spec.team.as_str()))
}
