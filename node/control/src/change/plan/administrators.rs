//! Keeps the role `people` from making, taking over or removing an administrator.
//!
//! It compares what each User that a change concerns may administer before and after it, so it holds whichever method makes the
//! change, and whichever field a rule reads. Roles in teams count too, since they open Secrets and records. But the role may take
//! those away: leads leave like anybody else, and no cluster is lost with them.

use std::collections::BTreeSet;

use octelium_actors::policies::PolicyCache;
use octelium_api::{
    Kind, Object,
    core::{Credential, InlinePolicy, User, user},
    login,
};
use octelium_consensus::{Command, Outcome, State, state};
use tonic::Code;

use super::{Id, Plan, Proposal, Step, is_locked, set_locked};
use crate::change::{
    rejection::{Rejection, Violation},
    rights::{
        Action, FORBIDDEN,
        powers::{Assessor, Powers, TooMuchWork, has_roles},
    },
};

impl Plan {
    /// The steps that only the role `people` allows.
    pub(super) fn steps_of_people_role(&self) -> Vec<Id> {
        let Some(rights) = self.limited_rights() else { return Vec::new() };
        let needs_role = |id: &&Id| {
            let action = match self.steps.get(*id) {
                Some(Step::Put(put)) => Action::changing(put.old(), Some(&put.object)),
                Some(Step::Delete(delete)) => Action::changing(Some(&delete.before.object), None),
                None => None,
            };
            action.is_some_and(|action| rights.needs_people_role(action))
        };
        self.order.iter().filter(needs_role).cloned().collect()
    }

    /// # Errors
    /// PERMISSION_DENIED for the first of these steps that the role must not make.
    pub(super) fn protect_administrators(&self, steps: &[Id], proposal: &Proposal) -> Result<(), Rejection> {
        if steps.is_empty() || proposal.writes.is_empty() {
            return Ok(());
        }
        let unchecked = || Rejection::new(Code::Unavailable, "the change can't be checked now; try again");
        let mut after = State::clone(&self.state);
        let command = Command::new(self.now.unix_nanos(), proposal.writes.clone());
        if !matches!(state::apply(&mut after, self.state.index() + 1, &command), Outcome::Applied { .. }) {
            return Err(unchecked());
        }

        let cache = PolicyCache::default();
        let mut comparison = Comparison {
            before: Assessor::new(&self.state, &cache, &self.domain, self.now).ok_or_else(unchecked)?,
            after: Assessor::new(&after, &cache, &self.domain, self.now).ok_or_else(unchecked)?,
            own_uid: &self.actor.user_uid,
        };
        for touched in steps.iter().filter_map(|id| proposal.touched.get(id)).filter(|touched| touched.changed) {
            comparison.check(touched.before.as_ref().map(|stored| &stored.object), touched.after.as_ref())?;
        }
        Ok(())
    }
}

/// It names no rule, since the role can't read Policies.
fn refusal(act: &str) -> Violation {
    let message = format!("the role `people` can't {act}; ask an administrator with the role `all`");
    Violation { reason: FORBIDDEN, ..Violation::coded(Code::PermissionDenied, "", message) }
}

impl From<TooMuchWork> for Violation {
    fn from(_: TooMuchWork) -> Self {
        refusal("make a change that concerns so many Users, keys and Sessions at once")
    }
}

struct Comparison<'a> {
    before: Assessor<'a>,
    after: Assessor<'a>,
    /// That of the caller's User.
    own_uid: &'a str,
}

impl Comparison<'_> {
    fn check(&mut self, old: Option<&Object>, new: Option<&Object>) -> Result<(), Violation> {
        let Some(object) = new.or(old) else { return Ok(()) };
        let kind = object.kind();
        let name = object.name();

        // A rule could lie dormant until a Group or the edition changes, so none is written. A new Session has its Credential's.
        let writes_rules = match (old, new) {
            (None, _) if kind == Kind::Session => false,
            (_, None) if kind != Kind::Group => false,
            _ => Rules::of(old) != Rules::of(new),
        };
        if writes_rules {
            return Err(refusal(&format!("change the role, Policies or grants of {kind} `{name}`")));
        }
        if kind == Kind::Group {
            return self.check_group(name);
        }

        // Whatever belongs to a User names it first.
        let uid = if kind == Kind::User { object.uid() } else { object.owners().next().unwrap_or_default() };
        let impact = Impact::of(old, new);
        let ends_own_token = uid == self.own_uid && new.is_none() && matches!(kind, Kind::Credential | Kind::Session);
        if ends_own_token {
            return Ok(());
        }

        self.check_user(uid, impact)?;
        if kind == Kind::User {
            self.check_memberships(old, new)?;
            self.check_made_tokens(object, impact)?;
        }
        if self.opens_account(old, new) && self.after.is_open_to_takeover(uid)? {
            return Err(refusal(&format!(
                "let User `{}` have both an address and a token, Session or passkey, since single sign-on could bring it a role",
                self.name_of(uid)
            )));
        }
        Ok(())
    }

    fn name_of(&self, uid: &str) -> String {
        let row = self.after.state.row(Kind::User, uid).or_else(|| self.before.state.row(Kind::User, uid));
        row.map(|row| row.read().object.name().to_owned()).unwrap_or_default()
    }

    fn check_user(&mut self, uid: &str, impact: Impact) -> Result<(), Violation> {
        let before = self.before.of_user(uid)?;
        let after = self.after.of_user(uid)?;
        let keeps_rules = before.administers_like(&after) && (!after.administers || impact == Impact::Clerical);

        let name = || self.name_of(uid);
        let act = if !keeps_rules && before.administers {
            format!("change the rights, log-in or keys of User `{}`, whom a rule may let administer", name())
        } else if !keeps_rules {
            format!("make this change, after which a rule may let User `{}` administer", name())
        } else if let Some((team, _)) = after.teams.difference(&before.teams).next() {
            format!("make User `{}` an owner or viewer of team `{team}`", name())
        } else if let Some((team, _)) = after.teams.first().filter(|_| impact == Impact::Access) {
            format!("change the log-in or keys of User `{}`, who is an owner or viewer of team `{team}`", name())
        } else {
            return Ok(());
        };
        Err(refusal(&act))
    }

    /// A Group's role counts even where it adds nothing now, since its member keeps it when another role or a DENY rule ends.
    fn check_memberships(&mut self, old: Option<&Object>, new: Option<&Object>) -> Result<(), Violation> {
        let [old, new] = [old, new].map(groups_of);
        for group in new.difference(&old) {
            if !self.after.of_group(group)?.is_empty() {
                return Err(refusal(&format!("add anybody to Group `{group}`, whose members have a role")));
            }
        }
        for group in old.difference(&new) {
            if self.before.of_group(group)?.administers {
                return Err(refusal(&format!("remove anybody from Group `{group}`, whose members have a role")));
            }
        }
        Ok(())
    }

    fn check_made_tokens(&mut self, user: &Object, impact: Impact) -> Result<(), Violation> {
        let is_affected = |powers: &Powers| powers.administers || !powers.is_empty() && impact == Impact::Access;
        if impact != Impact::Clerical && self.before.of_tokens_made_by(user.uid())?.iter().any(|it| is_affected(it)) {
            return Err(refusal(&format!("change User `{}`, who has made an administrator's token", user.name())));
        }
        Ok(())
    }

    /// Rules can read a Group's attributes and labels.
    fn check_group(&mut self, name: &str) -> Result<(), Violation> {
        if !self.before.of_group(name)?.is_empty() || !self.after.of_group(name)?.is_empty() {
            return Err(refusal(&format!("change Group `{name}`, whose members have a role or would get one")));
        }
        for member in self.after.state.possible_members(&[name]) {
            self.check_user(member.read().object.uid(), Impact::Clerical)?;
        }
        Ok(())
    }

    /// Whether the step gives out a token with roles, or changes which accounts at providers lead to a User.
    fn opens_account(&self, old: Option<&Object>, new: Option<&Object>) -> bool {
        match (old, new) {
            (Some(Object::User(old)), Some(Object::User(new))) => {
                let profile = |user: &User| user.spec.as_ref().map(|spec| (spec.r#type, spec.email.clone()));
                profile(old) != profile(new)
                    || login::identities(old) != login::identities(new)
                    || login::links(old) != login::links(new)
            }
            (old, Some(new @ Object::Credential(_))) => {
                let is_as_before = |old: &Object| has_roles(self.before.state, old) && token_id(old) == token_id(new);
                has_roles(self.after.state, new) && !old.is_some_and(is_as_before)
            }
            _ => false,
        }
    }
}

/// What a resource adds to its holders' rights.
#[derive(Default, PartialEq)]
struct Rules<'a> {
    attached: &'a [String],
    inline: &'a [InlinePolicy],
    grants: &'a [String],
}

impl<'a> Rules<'a> {
    fn of(object: Option<&'a Object>) -> Self {
        let Some(object) = object else { return Self::default() };
        let grants = match object {
            Object::Credential(Credential { spec: Some(spec), .. }) => spec.grants.as_slice(),
            _ => &[],
        };
        Self { attached: object.attached_policies(), inline: object.inline_policies(), grants }
    }
}

/// What a step does to the ways of acting as a User.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Impact {
    /// Nothing. It changes only metadata, or a User's Groups, payer, profile or attributes.
    Clerical,
    /// It ends some.
    Withdrawal,
    /// Anything else, and so any field that is added later.
    Access,
}

impl Impact {
    fn of(old: Option<&Object>, new: Option<&Object>) -> Self {
        let (old, new) = match (old, new) {
            (Some(old), Some(new)) => (without_clerical_fields(old), without_clerical_fields(new)),
            // Without a second factor or a Device's rules, a log-in may be easier.
            (Some(old), None) if matches!(old.kind(), Kind::User | Kind::Credential | Kind::Session) => {
                return Self::Withdrawal;
            }
            _ => return Self::Access,
        };

        let is_lifted = is_locked(&old) && !is_locked(&new) || is_disabled(&old) && !is_disabled(&new);
        if old == new {
            Self::Clerical
        } else if !is_lifted && suspended(old) == suspended(new) {
            Self::Withdrawal
        } else {
            Self::Access
        }
    }
}

fn without_clerical_fields(object: &Object) -> Object {
    let mut object = object.clone();
    *object.metadata_mut() = Default::default();
    if let Object::User(User { spec: Some(spec), .. }) = &mut object {
        *spec = user::Spec { groups: Vec::new(), payer: String::new(), info: None, attrs: None, ..spec.clone() };
    }
    object
}

/// The same resource, locked and disabled.
fn suspended(mut object: Object) -> Object {
    set_locked(&mut object, true);
    match &mut object {
        Object::User(User { spec: Some(spec), .. }) => spec.is_disabled = true,
        Object::Credential(Credential { spec: Some(spec), .. }) => spec.is_disabled = true,
        _ => {}
    }
    object
}

fn is_disabled(object: &Object) -> bool {
    match object {
        Object::User(User { spec: Some(spec), .. }) => spec.is_disabled,
        Object::Credential(Credential { spec: Some(spec), .. }) => spec.is_disabled,
        _ => false,
    }
}

fn token_id(object: &Object) -> &str {
    if let Object::Credential(Credential { status: Some(status), .. }) = object { &status.token_id } else { "" }
}

fn groups_of(user: Option<&Object>) -> BTreeSet<&String> {
    match user {
        Some(Object::User(User { spec: Some(spec), .. })) => spec.groups.iter().collect(),
        _ => BTreeSet::new(),
    }
}
