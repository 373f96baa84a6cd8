//! The end of what the first administrator logs in by.

use std::time::Duration;

use octelium_api::{Kind, Object};
use octelium_consensus::State;

use crate::{Control, identity::recovery::ROOT};

/// From so long before its end on, a Credential is warned of.
const SOON: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// A Credential that ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ending {
    /// Its name.
    pub credential: String,
    /// In seconds of Unix time.
    pub at_unix: i64,
}

/// The Credential of the User `root` that ends first; `None`: none does.
pub fn of_root(state: &State) -> Option<Ending> {
    let root = state.by_name(Kind::User, ROOT)?;
    let ending = state.owned_by(Kind::Credential, root.object.uid()).filter_map(|stored| {
        let Object::Credential(credential) = &stored.object else { return None };
        let spec = credential.spec.as_ref().filter(|spec| !spec.is_disabled)?;
        Some(Ending { credential: stored.object.name().to_owned(), at_unix: spec.expires_at.as_ref()?.seconds })
    });
    ending.min_by_key(|ending| ending.at_unix)
}

impl Control {
    /// The same where it is worth a warning now, with the time that is left.
    pub fn root_ends_soon(&self) -> Option<(Ending, Duration)> {
        let store = &self.inner.store;
        let ending = of_root(&store.state())?;
        let left = Duration::from_secs(u64::try_from(ending.at_unix - store.now().unix()).unwrap_or(0));
        (left < SOON).then_some((ending, left))
    }
}
