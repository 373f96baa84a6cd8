//! The User that a report is asked about, by name or address. What was recorded outlives its User, so that may be deleted.

use std::{collections::BTreeSet, sync::Arc};

use octelium_api::{Kind, Object, control::result::Operation, core::User, revision::manifests, text::prefix};
use octelium_consensus::spawn::spawn_blocking;
use tonic::Code;

use crate::{
    Inner,
    change::{
        plan::Actor,
        rejection::{Rejection, Violation},
        revision::{describe::TEXT_BYTES_MAX, rings},
        rights::only_user,
        store::Store,
    },
};

/// The name of the User that has this address, or had it when it was deleted. Any other text is returned as it is. It needs no quorum.
///
/// # Errors
/// If the caller can see no such User, or several.
pub async fn resolve(inner: &Arc<Inner>, actor: &Actor, given: &str, path: &str) -> Result<String, Rejection> {
    let rights = actor.rights();
    match rights.user_name(&inner.store.state(), given, path) {
        Err(unknown) if unknown.code() == Code::NotFound && rights.may_read(Kind::User) => {}
        found => return found,
    }
    let stops = || Rejection::new(Code::Unavailable, "the node stops");
    let _turn = inner.listings.acquire().await.map_err(|_| stops())?;
    let (shared, address) = (inner.clone(), given.to_ascii_lowercase());
    let deleted = spawn_blocking(move || deleted_with(&shared.store, &address)).await.map_err(|_| stops())?;
    let name = only_user(deleted, given, path)?;
    if inner.store.state().by_name(Kind::User, &name).is_some() {
        let message =
            format!("that address was of a deleted User `{name}`, and another has that name now: ask by name");
        return Err(Rejection::at(path, message));
    }
    Ok(name)
}

/// For a report that has found nothing under this name, which may be empty.
///
/// # Errors
/// NOT_FOUND, unless there is such a User. A team gets the same error for anybody outside it.
pub fn require_known(inner: &Inner, actor: &Actor, name: &str, path: &str) -> Result<(), Rejection> {
    let (state, rights) = (inner.store.state(), actor.rights());
    let is_by_role = actor.rights.is_some() && rights.is_by_role();
    let is_known = state.by_name(Kind::User, name).is_some_and(|user| !is_by_role || rights.sees_user(&state, user));
    if is_known || name.is_empty() {
        return Ok(());
    }
    let message = format!(
        "you can see no User `{}`, and nothing was found under that name",
        prefix(name, TEXT_BYTES_MAX).escape_default()
    );
    Err(Violation::coded(Code::NotFound, path, message).into())
}

/// The names of the Users that the history shows to have been deleted with this address.
fn deleted_with(store: &Store, address: &str) -> BTreeSet<String> {
    let state = store.state();
    // A team's own Users have no address.
    let revisions = rings::newest_first(&state, Some(&[])).into_iter().filter_map(|kept| kept.open(&store.sealing));
    revisions
        .flat_map(|revision| revision.changes)
        .filter(|change| change.kind == Kind::User.name() && change.operation() == Operation::Deleted)
        .filter(|change| matches!(manifests(change).0, Some(Object::User(User { spec: Some(spec), .. })) if spec.email == address))
        .map(|change| change.name)
        .collect()
}
