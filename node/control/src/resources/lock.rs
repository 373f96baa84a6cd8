//! Locks: suspensions that stand beside `spec`, so that applying a manifest doesn't lift them.

use std::str::FromStr;

use octelium_api::{
    Kind, Object,
    control::{SetLockRequest, SetLockResponse},
    team::Team,
};
use tonic::Code;

use crate::{
    Inner,
    change::{
        plan::{Actor, Plan, is_locked, is_system, locks::LOCKED_BY_TEAM, set_locked},
        rejection::Rejection,
        rights::Verb,
    },
};

/// Locks or unlocks what the request refers to.
pub async fn set(inner: &Inner, actor: &Actor, request: &SetLockRequest) -> Result<SetLockResponse, Rejection> {
    let kind = Kind::from_str(&request.kind)
        .map_err(|()| Rejection::at("kind", format!("this server has no kind `{}`", request.kind.escape_default())))?;
    let reference = request.r#ref.clone().unwrap_or_default();
    let done = inner.store.change(actor, |plan| {
        let stored = actor.find(plan.state(), (Verb::Update, kind), (&reference.uid, &reference.name), "ref")?.clone();
        let mut object = stored.object.clone();
        if !set_locked(&mut object, request.is_locked) {
            let message =
                format!("a {kind} has no lock; User, Session, Credential, Device, IdentityProvider and Namespace have");
            return Err(Rejection::at("kind", message));
        }
        check(plan, actor, &object, request.is_locked)?;
        // An administrator takes over a lock that an owner has set.
        if !plan.locks_as_owner(&stored.object) {
            object.metadata_mut().system_labels.remove(LOCKED_BY_TEAM);
        }
        if object.metadata() != stored.object.metadata() || is_locked(&stored.object) != request.is_locked {
            plan.edit(&stored, object);
        }
        Ok(())
    });
    Ok(SetLockResponse { index: done.await?.index })
}

/// Refuses to lock what the caller depends on, and to touch what is part of the system.
pub fn check(plan: &Plan, actor: &Actor, object: &Object, is_locked: bool) -> Result<(), Rejection> {
    let kind = object.kind();
    let session = actor.session_uid().and_then(|uid| plan.state().get(Kind::Session, uid));
    let own = object.uid() == actor.user_uid
        || Some(object.uid()) == actor.session_uid()
        || session.is_some_and(|session| session.object.owners().any(|owner| owner == object.uid()));
    if is_locked && own {
        return Err(Rejection::new(Code::PermissionDenied, format!("you can't lock your own {kind}")));
    }
    if is_locked && kind == Kind::Namespace && Team::of(object).is_none() {
        let message = format!("Namespace `{}` has no team to suspend; give its Services `isDisabled`", object.name());
        return Err(Rejection::new(Code::FailedPrecondition, message));
    }
    if is_system(object) {
        let message = format!("{kind} `{}` is part of the system and can't be changed", object.name());
        return Err(Rejection::new(Code::PermissionDenied, message));
    }
    Ok(())
}
