//! Asks the actor's rights about every resource of a change, whichever method or controller makes it.

use octelium_api::{Kind, Object, team::Team};
use octelium_consensus::Stored;

use super::{Mode, Plan, Step};
use crate::change::{
    draft::Draft,
    rejection::Violation,
    rights::{Action, Rights, Verb},
};

impl Plan {
    /// The actor's rights, unless they cover everything.
    pub(super) fn limited_rights(&self) -> Option<&Rights> {
        self.actor.rights.as_deref().filter(|rights| !rights.is_whole())
    }

    /// A document is decided before it enters the plan, since anything that is said about it could tell what is stored.
    pub(super) fn authorize_put(
        &self,
        draft: &Draft,
        mode: Mode,
        before: Option<&Stored>,
        after: &Object,
    ) -> Result<(), Violation> {
        let Some(rights) = self.limited_rights() else { return Ok(()) };
        let before = before.map(|stored| &stored.object);
        let action = match (mode, before) {
            (Mode::Create, _) => Action::reading(Verb::Create, &draft.object),
            (Mode::Apply, None) => Action::reading(Verb::Create, after),
            (Mode::Update | Mode::Apply, _) => Action { old_resource: before, ..Action::reading(Verb::Update, after) },
        };
        // A team's folder may hold its Namespace and its Budget, as the administrators have applied them.
        if mode == Mode::Apply && before == Some(after) && draft.secret.is_none() && rights.may_get(after) {
            return Ok(());
        }
        let [old_team, new_team] = [before, Some(after)].map(|object| object.and_then(Team::of).map(|team| team.spec));
        let is_about_team = old_team != new_team && before.is_some_and(|before| rights.may_get(before));
        rights.require(action, &draft.path_of(if is_about_team { "spec.team" } else { "metadata.name" })).map_err(
            |mut refusal| {
                // A refusal must not tell whether the resource exists.
                if mode == Mode::Apply && before.is_none_or(|before| !rights.may_get(before)) {
                    refusal = rights.refusal_to_write(after, &refusal.path);
                }
                refusal
            },
        )
    }

    /// Decides all other steps: deletions, what follows from them, locks and new tokens.
    pub(super) fn authorize_steps(&mut self) {
        let Some(rights) = self.limited_rights() else { return };
        let mut refused = Vec::new();
        for step in self.order.iter().filter_map(|id| self.steps.get(id)) {
            let (path, before, after) = match step {
                Step::Put(put) if put.by_hand => continue,
                Step::Put(put) => (&put.path, put.before.as_ref().map(|stored| &stored.object), Some(&put.object)),
                Step::Delete(delete) => (&delete.path, Some(&delete.before.object), None),
            };
            let follows = |session: &Object| {
                let owners = [Kind::User, Kind::Credential, Kind::Device];
                session.owners().any(|uid| owners.iter().any(|kind| self.steps.contains_key(&(*kind, uid.to_owned()))))
            };
            // Sessions begin and end with their User or key, which is decided itself.
            if !before.or(after).is_some_and(|object| object.kind() == Kind::Session && follows(object)) {
                refused.extend(Action::changing(before, after).and_then(|action| rights.require(action, path).err()));
            }
        }
        self.violations.append(&mut refused);
    }
}
