//! The entries of tasks. A change touches only the tasks below what has changed, which the state's indexes find.

use std::{collections::HashSet, sync::Arc};

use octelium_api::{
    Kind, Object,
    core::Session,
    login,
    task::{of as grant_of, parent_uid, rests_on, stored_parent_uid},
};
use octelium_consensus::{State, Stored, state::Term};
use uuid::Uuid;

use super::{Changed, Table};
use crate::sessions::{
    SessionEntry, Standing,
    task::{self, DEPTH_MAX},
};

impl Table {
    /// The tasks that a change of these Users touches other than through a stored root: those of JWTs, and those with an actor.
    pub(super) fn tasks_of_users(
        &self,
        [old, new]: [&State; 2],
        users: &HashSet<String>,
        has_new_settings: bool,
    ) -> Vec<String> {
        let mut touched: Vec<_> =
            users.iter().flat_map(|user| new.with_term(Kind::Session, Term::TasksOf(user))).collect();
        // A JWT stands for another User once that gets its identity.
        let moves_identity = |user: &String| self.identities(old, user).ne(self.identities(new, user));
        let concerns_jwts = has_new_settings || users.iter().any(moves_identity);
        let has_new_standing =
            |user: &String| ![Standing::Deleted, Standing::of(new, user)].contains(&Standing::of(old, user));
        if concerns_jwts || users.iter().any(has_new_standing) {
            touched.extend(new.with_term(Kind::Session, Term::Tasks).filter(|stored| {
                let actor = grant_of(&stored.object).and_then(|grant| grant.actor_ref.as_ref());
                actor.is_some_and(|actor| users.contains(&actor.uid))
                    || concerns_jwts && stored_parent_uid(&stored.object).is_none()
            }));
        }
        touched.into_iter().map(|stored| stored.object.uid().to_owned()).collect()
    }

    /// A User's identities at the issuers of JWTs and certificates.
    fn identities<'a>(&'a self, state: &'a State, user: &str) -> impl Iterator<Item = [&'a String; 2]> + use<'a> {
        let all = match state.get(Kind::User, user).map(|stored| &stored.object) {
            Some(Object::User(user)) => login::identities(user),
            _ => &[],
        };
        let is_issuer =
            move |name: &str| self.issuers.get(name).or_else(|| self.issuers.of_certificates(name)).is_some();
        all.iter()
            .filter(move |one| is_issuer(&one.identity_provider))
            .map(|one| [&one.identity_provider, &one.identifier])
    }

    /// Makes anew these `tasks`, and all below them or below the `roots`, whose entries are already new.
    pub(super) fn renew_tasks<'a>(&mut self, state: &'a State, roots: &'a [String], tasks: &'a [String]) -> Changed {
        let mut touched: HashSet<_> = tasks.iter().map(String::as_str).collect();
        let mut parents: Vec<_> = roots.iter().chain(tasks).map(String::as_str).collect();
        while let Some(parent) = parents.pop() {
            let children = state.owned_by(Kind::Session, parent).filter(|child| grant_of(&child.object).is_some());
            parents.extend(children.map(|child| child.object.uid()).filter(|child| touched.insert(*child)));
        }
        let touched: Vec<_> = touched.into_iter().filter_map(|uid| Some((uid, number(uid)?))).collect();
        for (_, number) in &touched {
            self.tasks.remove(number);
        }
        let renew = |(uid, number): (&str, u128)| {
            (number, state.get(Kind::Session, uid).and_then(|stored| self.task(state, stored, DEPTH_MAX)))
        };
        touched.into_iter().map(renew).collect()
    }

    /// The entry of a task, which has fewer than `depth_max` tasks above it. Those that are missing are made first.
    pub(super) fn task(&mut self, state: &State, stored: &Stored, depth_max: usize) -> Option<Arc<SessionEntry>> {
        let object = &stored.object;
        if let Some(known) = self.tasks.get(&number(object.uid())?) {
            return Some(known.clone());
        }
        let Object::Session(Session { status: Some(status), .. }) = object else { return None };
        let (parent_uid, token) = (parent_uid(object)?, status.parent_token.as_ref()?);
        let parent = if token.provider.is_empty() {
            let above = state.get(Kind::Session, parent_uid).filter(|above| rests_on(object, &above.object))?;
            match (grant_of(&above.object), self.sessions.get(&number(parent_uid)?).cloned()) {
                (Some(_), _) => self.task(state, above, depth_max.checked_sub(1)?)?,
                (None, Some(root)) => root,
                (None, None) => self.session(state, above)?.1?,
            }
        } else {
            self.issuers.of_parent_token(token, status.authentication.as_ref()?.set_at?.seconds)?
        };
        let is_own = parent.reference.uid == parent_uid && parent.user.reference.uid == status.user_ref.as_ref()?.uid;
        let actor = grant_of(object)?.actor_ref.as_ref().map_or(Standing::Good, |it| Standing::of(state, &it.uid));
        let entry = task::entry(&parent, object, actor).filter(|_| is_own)?;
        self.tasks.insert(entry.uid, entry.clone());
        Some(entry)
    }
}

fn number(uid: &str) -> Option<u128> {
    Some(Uuid::parse_str(uid).ok()?.as_u128())
}
