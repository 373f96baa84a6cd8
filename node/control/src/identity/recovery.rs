//! What log-ins must know of a rescue, and of a rotation after a theft.

pub use octelium_actors::access::ROOT;
use octelium_api::core::Credential;
use octelium_consensus::{State, state::keyspace};

/// Begins the names of the Credentials that a rescue makes.
pub const CREDENTIAL_PREFIX: &str = "root-rescue-";
/// Exists from the switch until the last old Session has ended. Till then, one of those can still vouch for a new Session, so
/// only what comes from a rescue may call the API, or stays.
pub const CLOSED: &str = keyspace::ROTATION_CLOSED;

/// Whether the rescue socket has made this Credential. Its Sessions need no second factor.
pub fn is_of_rescue(credential: &Credential) -> bool {
    credential.metadata.as_ref().is_some_and(|metadata| metadata.name.starts_with(CREDENTIAL_PREFIX))
        && credential.spec.as_ref().is_some_and(|spec| spec.user == ROOT)
}

/// Whether stolen Sessions may still exist, so that none may vouch for anything new.
pub fn is_closed(state: &State) -> bool {
    state.key(CLOSED).is_some()
}
