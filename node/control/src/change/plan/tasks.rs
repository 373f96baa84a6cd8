//! What every change means for tasks: they end with their parents, and get nothing that those didn't give them.

use octelium_api::{Kind, Object, core::Session, task};
use octelium_consensus::Requirement;

use super::Plan;
use crate::change::rejection::Violation;

impl Plan {
    /// Deletes the tasks below each Session or token that ends. That needs no right of its own.
    pub(super) fn end_tasks(&mut self) {
        let state = self.state.clone();
        // Each deletion makes the list longer, so this reaches all levels.
        let mut next = 0;
        while let Some(id) = self.order.get(next) {
            next += 1;
            if id.0 != Kind::Session {
                continue;
            }
            let parent = id.1.clone();
            for child in state.owned_by(Kind::Session, &parent) {
                let goes_on = self.get(Kind::Session, &parent).is_some_and(|it| task::rests_on(&child.object, it));
                if !goes_on && self.get(Kind::Session, child.object.uid()).is_some() {
                    self.drop(child);
                }
            }
        }
    }

    /// Refuses edits that would widen a task. Returns the parents of new ones, which another node may be ending.
    pub(super) fn check_tasks(&mut self) -> Vec<Requirement> {
        let (mut parents, mut found) = (Vec::new(), Vec::new());
        for put in self.puts().filter(|put| task::of(&put.object).is_some()) {
            let Some(before) = &put.before else {
                let parent = task::stored_parent_uid(&put.object);
                parents.extend(parent.map(|uid| Requirement { kind: Kind::Session, uid: uid.to_owned() }));
                continue;
            };
            if !put.object.attached_policies().is_empty() || !put.object.inline_policies().is_empty() {
                let message = "a task has its parent's Policies and none of its own";
                found.push(Violation::at(format!("{}spec.authorization", put.path), message));
            }
            let is_renewal = !put.by_hand && task::of(&before.object).is_some_and(|it| !it.voice_session.is_empty());
            if expires_unix(&put.object) > expires_unix(&before.object) && !is_renewal {
                let message = "a task can't be prolonged; start another";
                found.push(Violation::at(format!("{}spec.expiresAt", put.path), message));
            }
        }
        self.violations.append(&mut found);
        parents
    }
}

fn expires_unix(object: &Object) -> Option<i64> {
    let Object::Session(Session { spec: Some(spec), .. }) = object else { return None };
    Some(spec.expires_at?.seconds)
}
