//! Who may invite and remove a team's members.

use octelium_api::{Kind, Object, core::Namespace, team::Role};

use super::{Action, Api, Rights, Verb, Verdict};

/// Why a caller may manage a team's members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Authority {
    /// A rule allows it.
    Administrator,
    /// No rule matches, and the caller owns the team. That counts only with `ownersManageMembers`.
    Owner,
}

impl Rights {
    /// Rules see a change that adds `people` to `spec.team.members`. If they saw none, one that lets somebody change only a team's
    /// labels would allow it.
    pub fn authority_over_members(
        &self,
        team: &str,
        stored: Option<&Object>,
        people: Vec<String>,
    ) -> Option<Authority> {
        let caller = self.caller.as_ref()?;
        let mut changed = stored.cloned();
        if let Some(Object::Namespace(Namespace { spec: Some(spec), .. })) = &mut changed {
            spec.team.get_or_insert_default().members.get_or_insert_default().users.extend(people);
        }

        let action = changed.as_ref().map_or(Action::named(Verb::Update, Kind::Namespace, team), |changed| Action {
            old_resource: stored,
            ..Action::reading(Verb::Update, changed)
        });
        match caller.decide(&caller.call, Some(&Api::new(action, &self.state))) {
            Verdict::Allowed => Some(Authority::Administrator),
            Verdict::NoRule if self.roles.get(team) == Some(&Role::Owner) => {
                self.note_role(team);
                Some(Authority::Owner)
            }
            Verdict::NoRule | Verdict::Denied | Verdict::Open => None,
        }
    }
}
