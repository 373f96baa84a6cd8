//! What the Sessions of API keys have in common with those of log-ins.

use octelium_api::{
    Kind, Object,
    core::{
        Credential, User,
        session::status::authentication::{
            Info,
            info::{self, Details},
        },
    },
    name,
};

use super::{Plan, lasting_reference};
use crate::change::random;

/// A free name for a Session of the User.
pub fn session_name(plan: &Plan, user: &User) -> String {
    let user = user.metadata.as_ref().map_or("", |metadata| &metadata.name);
    // That of a team's User has a dot, and may be too long.
    let user = user[..user.len().min(name::PLAIN_BYTES_MAX)].replace('.', "-");
    let user = user.trim_end_matches('-');
    loop {
        let name = format!("{user}-{}", random::alphanumeric(6));
        if plan.by_name(Kind::Session, &name).is_none() {
            return name;
        }
    }
}

/// An authentication by `credential`, without its client.
pub fn credential_info(credential: &Credential) -> Info {
    let details = info::Credential {
        credential_ref: Some(lasting_reference(&Object::Credential(credential.clone()))),
        r#type: credential.spec.as_ref().map_or(0, |spec| spec.r#type),
        token_id: credential.status.as_ref().map(|status| status.token_id.clone()).unwrap_or_default(),
    };
    Info { r#type: info::Type::Credential.into(), details: Some(Details::Credential(details)), ..Info::default() }
}
