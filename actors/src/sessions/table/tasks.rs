//! Finds the parent from which a task's entry is made.

use std::sync::Arc;

use octelium_api::{
    Kind, Object,
    core::Session,
    task::{of as grant_of, parent_uid, rests_on},
};
use octelium_consensus::State;
use uuid::Uuid;

use super::Table;
use crate::{
    issuers::Issuers,
    sessions::{SessionEntry, Standing, task},
};

impl Table {
    pub(super) fn compile_task(
        &self,
        state: &State,
        issuers: &Issuers,
        object: &Object,
        depth_max: usize,
    ) -> Option<Arc<SessionEntry>> {
        let Object::Session(Session { status: Some(status), .. }) = object else { return None };
        let parent_uid = parent_uid(object)?;
        let token = status.parent_token.as_ref()?;
        let parent = if token.provider.is_empty() {
            let above = state.row(Kind::Session, parent_uid).filter(|above| rests_on(object, &above.read().object))?;
            let uid = Uuid::try_parse(parent_uid).ok()?.as_u128();
            self.session_at(state, issuers, uid, &above, depth_max.checked_sub(1)?)?
        } else {
            issuers.of_parent_token(token, status.authentication.as_ref()?.set_at?.seconds)?
        };

        let is_own = parent.reference.uid == parent_uid && parent.user.reference.uid == status.user_ref.as_ref()?.uid;
        let actor = grant_of(object)?.actor_ref.as_ref().map_or(Standing::Good, |it| Standing::of(state, &it.uid));
        task::entry(&parent, object, actor, self.changed_index()).filter(|_| is_own)
    }
}
