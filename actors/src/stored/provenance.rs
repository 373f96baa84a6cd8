//! Which of a User's callers has made a stored object, and with which marks.

use octelium_api::scope::Lists;

use crate::sessions::{SessionEntry, TaskLink};

/// The default is that of an unmarked caller with all of its User's reach, and of all that 0.5.0 has stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Provenance {
    /// The maker's [`SessionEntry::lineage`].
    #[prost(string, repeated, tag = "1")]
    pub lineage: Vec<String>,
    /// The number of its [set of marks](super::mark_sets), or 0.
    #[prost(uint32, tag = "2")]
    pub mark_set: u32,
}

impl SessionEntry {
    /// The uids of its key and its tasks, from the outermost that is narrower than its User. It reaches the objects whose lineage
    /// begins with its own, so an empty one reaches all.
    pub fn lineage(&self) -> Vec<String> {
        let credential = &self.credential;
        let is_narrow_key = credential.scope.is_some() && !credential.has_own_user && !credential.has_generated_rules;
        // The Credential's uid outlasts a rotation.
        let key = self.status().and_then(|status| status.credential_ref.as_ref()).filter(|_| is_narrow_key);

        let tasks = self.tasks().iter().skip_while(|task| !is_narrow_key && !has_limits(task));
        key.map(|key| key.uid.clone()).into_iter().chain(tasks.map(|task| task.id.to_string())).collect()
    }
}

fn has_limits(task: &TaskLink) -> bool {
    !Lists::from(&task.grant).is_empty() || !task.grant.budget.is_empty()
}
