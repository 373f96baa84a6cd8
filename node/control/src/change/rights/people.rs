//! Finds Users by their addresses, among those whom the caller may see. Anybody else is treated as unknown.

use std::{collections::BTreeSet, sync::Arc};

use octelium_actors::login::with_groups;
use octelium_api::{Kind, Object, core::User, text::prefix};
use octelium_consensus::{State, Stored, state::Term};
use tonic::Code;

use super::Rights;
use crate::change::{
    rejection::{Rejection, Violation},
    revision::describe::TEXT_BYTES_MAX,
};

/// The most Users that an error names.
const NAMED_MAX: usize = 5;

impl Rights {
    /// Whether the User is the caller, is in one of the caller's teams, or may be read.
    pub fn sees_user(&self, state: &State, user: &Arc<Stored>) -> bool {
        let session = self.caller.as_ref().and_then(|caller| caller.access.session.as_ref());
        let is_caller = session.is_some_and(|session| session.user.reference.uid == user.object.uid());
        if is_caller || self.may_get(&user.object) || self.may_read(Kind::User) {
            return true;
        }
        let user = with_groups(state, user);
        let Object::User(User { spec: Some(spec), .. }) = &user.object else { return false };
        let terms = spec.groups.iter().map(|group| Term::TeamGroup(group)).chain([Term::TeamUser(user.object.name())]);
        terms.flat_map(|term| state.teams_with(term)).any(|team| self.roles.contains_key(team.name))
    }

    /// The name of the User with the address `given`: in its spec, as an identity, or from a directory. Any other text is
    /// returned as it is.
    ///
    /// # Errors
    /// As [`only_user`].
    pub fn user_name(&self, state: &State, given: &str, path: &str) -> Result<String, Rejection> {
        if !octelium_api::name::is_address(given) {
            return Ok(given.to_owned());
        }
        let address = given.to_ascii_lowercase();
        let providers = state.list(Kind::IdentityProvider).map(|provider| provider.object.name());
        let terms = providers.flat_map(|name| [Term::Identity(name, &address), Term::Attribute(name, &address)]);
        let users = terms.chain([Term::Address(&address)]).flat_map(|term| state.users_with(term, 0));
        let seen = users.filter(|user| self.sees_user(state, user));
        only_user(seen.map(|user| user.object.name().to_owned()).collect(), given, path)
    }
}

/// # Errors
/// NOT_FOUND if there are no `names` of Users with this address, and INVALID_ARGUMENT if there are several.
pub fn only_user(names: BTreeSet<String>, address: &str, path: &str) -> Result<String, Rejection> {
    let address = prefix(address, TEXT_BYTES_MAX).escape_default();
    let mut names: Vec<_> = names.into_iter().take(NAMED_MAX).collect();
    if names.len() > 1 {
        let names = names.join("`, `");
        return Err(Rejection::at(path, format!("several Users have the address `{address}`: name one of `{names}`")));
    }
    let message = format!("you can see no User with the address `{address}`");
    names.pop().ok_or_else(|| Violation::coded(Code::NotFound, path, message).into())
}
