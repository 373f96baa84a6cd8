//! When a Credential's token really ends. An access token ends with its Session, which the Credential doesn't know.

use octelium_api::{
    Kind, Object,
    core::{Session, credential::spec::Type},
};
use octelium_consensus::State;
use prost_types::Timestamp;

use super::session;

/// The resource as callers read it: a Credential gets the ends that follow from its Sessions.
pub fn shown(state: &State, stored: &Object) -> Object {
    let mut object = stored.clone();
    let Object::Credential(credential) = &mut object else { return object };
    let r#type = credential.spec.as_ref().map(|spec| spec.r#type());
    let (Some(r#type @ (Type::AccessToken | Type::ApiKey)), Some(status)) = (r#type, &mut credential.status) else {
        return object;
    };
    let (mut present, mut replaced) = (None, None);
    for owned in state.owned_by(Kind::Session, stored.uid()) {
        let Object::Session(session) = &owned.object else { continue };
        let is_replaced = r#type == Type::ApiKey && owned.object.uid() != status.token_id;
        let latest = if is_replaced { &mut replaced } else { &mut present };
        *latest = end_unix(session).max(*latest);
    }
    let at = |seconds| Timestamp { seconds, nanos: 0 };
    // When a Session that is gone has ended isn't known, only that it has.
    status.token_expires_at = present.map(at).or(status.last_rotation_at);
    status.replaced_token_expires_at = replaced.map(at);
    object
}

fn end_unix(session: &Session) -> Option<i64> {
    let authentication = session.status.as_ref()?.authentication.as_ref()?;
    let of_token = authentication.set_at?.seconds.saturating_add(session::lives(authentication).0);
    Some(of_token.min(session.spec.as_ref()?.expires_at?.seconds))
}
