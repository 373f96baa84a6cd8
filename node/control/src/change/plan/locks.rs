//! A lock needs its setter's rank: a team's owners can neither lift an administrator's lock, nor shed it by a deletion.

use octelium_api::{Object, kubernetes::system_label};
use tonic::Code;

use super::{Plan, Step, is_locked};
use crate::change::{
    rejection::Violation,
    rights::{Action, CONTROL, FORBIDDEN, Foresight, Verb},
};

/// The system label of what a team's owner has locked. Any other lock counts as an administrator's.
pub const LOCKED_BY_TEAM: &str = "locked-by-team";

impl Plan {
    /// Whether only a role in the resource's team lets the actor lock it.
    pub fn locks_as_owner(&self, object: &Object) -> bool {
        let Some((rights, team)) = self.limited_rights().zip(self.state.team_of(object)) else { return false };
        rights.is_by_role()
            && rights.teams().any(|own| own == team.name)
            && !matches!(rights.foresee(CONTROL, "SetLock", Action::on(Verb::Update, object)), Foresight::ByRule(_))
    }

    /// Refuses to end a lock of a higher rank, and records the rank of new ones.
    pub(super) fn rank_locks(&mut self) {
        let (mut refused, mut ranks) = (Vec::new(), Vec::new());
        for id in &self.order {
            let (path, before, will_be_locked) = match self.steps.get(id) {
                Some(Step::Put(put)) => (&put.path, put.before.as_ref(), is_locked(&put.object)),
                Some(Step::Delete(delete)) => (&delete.path, Some(&delete.before), false),
                None => continue,
            };
            let before = before.map(|stored| &stored.object);
            let Some(before) = before.filter(|before| is_locked(before) != will_be_locked) else { continue };
            let is_owner = self.locks_as_owner(before);
            if is_owner && !will_be_locked && system_label(before, LOCKED_BY_TEAM).is_none() {
                let (kind, name) = (before.kind(), before.name());
                let message = format!("an administrator has locked {kind} `{name}`; ask one to unlock or delete it");
                refused
                    .push(Violation { reason: FORBIDDEN, ..Violation::coded(Code::PermissionDenied, path, message) });
            }
            ranks.push((id.clone(), (is_owner && will_be_locked).then_some("true")));
        }
        self.violations.append(&mut refused);
        for (id, label) in ranks {
            self.set_system_label(&id, LOCKED_BY_TEAM, label);
        }
    }
}
