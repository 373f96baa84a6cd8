//! API keys: Credentials whose token is shown to Services until the Credential expires.
//!
//! Each token of a key has a Session of its own, whose uid is the token's id. So requests check a key as they check any
//! access token, a replaced key ends with its Session, and a restore can make the Session again from the Credential.

use std::time::Duration;

use octelium_actors::sessions::table::key_of;
use octelium_api::{
    Object,
    core::{
        Credential, Session, User,
        credential::{self, spec::Type},
        session::{Spec, Status, spec, status},
    },
    duration,
    meta::Metadata,
};
use prost_types::Timestamp;

use super::{Plan, credential_info, lasting_reference, session_name};

/// The token outlives every Credential, so that its Session alone ends it and a later `expiresAt` needs no new token.
const TOKEN_LIFE: Duration = Duration::from_secs(36_500 * 24 * 60 * 60);

/// Whether the Credential is an API key.
pub fn is_key(credential: &Credential) -> bool {
    credential.spec.as_ref().is_some_and(|spec| spec.r#type() == Type::ApiKey)
}

/// The `spec` of a resource that is an API key.
pub fn spec(object: &Object) -> Option<&credential::Spec> {
    let Object::Credential(credential) = object else { return None };
    credential.spec.as_ref().filter(|_| is_key(credential))
}

/// Whether the Session is that of an API key.
pub fn is_of_key(session: &Session) -> bool {
    session.status.as_ref().and_then(key_of).is_some()
}

/// Only personal keys have scopes of their own.
pub fn is_personal(credential: &Credential) -> bool {
    credential.status.as_ref().is_some_and(|status| !status.scopes.is_empty())
}

/// The Session of the key's present token; it isn't in the plan yet. The settings of Sessions don't apply to it: an
/// administrator has approved it, and has said how long it lasts.
pub fn session_of(plan: &Plan, key: &Credential, owner: &User) -> Session {
    let of_key = key.status.clone().unwrap_or_default();
    let authentication = status::Authentication {
        info: Some(credential_info(key)),
        // This time says which signing key has to be kept.
        set_at: of_key.last_rotation_at,
        token_id: of_key.token_id.clone(),
        access_token_duration: Some(duration::from_std(TOKEN_LIFE)),
        refresh_token_duration: None,
    };
    let mut session = Session {
        metadata: Some(Metadata { name: session_name(plan, owner), uid: of_key.token_id, ..Metadata::default() }),
        spec: Some(Spec { state: spec::State::Active.into(), ..Spec::default() }),
        status: Some(Status {
            user_ref: Some(lasting_reference(&Object::User(owner.clone()))),
            initial_authentication: Some(authentication.clone()),
            authentication: Some(authentication),
            credential_ref: Some(lasting_reference(&Object::Credential(key.clone()))),
            total_authentications: 1,
            scopes: of_key.scopes,
            ..Status::default()
        }),
        ..Session::default()
    };
    follow(&mut session, key);
    session
}

/// Gives one of a key's Sessions the key's policies, type and end. That of a replaced token is never extended.
pub fn follow(session: &mut Session, key: &Credential) {
    let uid = session.metadata.as_ref().map(|metadata| &metadata.uid);
    let is_present = key.status.as_ref().map(|status| &status.token_id) == uid;
    let wanted = key.spec.clone().unwrap_or_default();
    session.status.get_or_insert_default().set_type(match wanted.session_type() {
        status::Type::Unknown => status::Type::Clientless,
        chosen => chosen,
    });
    let spec = session.spec.get_or_insert_default();
    spec.expires_at = if is_present { wanted.expires_at } else { earlier(spec.expires_at, wanted.expires_at) };
    spec.authorization = wanted
        .authorization
        .map(|copied| spec::Authorization { policies: copied.policies, inline_policies: copied.inline_policies });
}

pub fn earlier(one: Option<Timestamp>, other: Option<Timestamp>) -> Option<Timestamp> {
    one.into_iter().chain(other).min_by_key(|at| at.seconds)
}
