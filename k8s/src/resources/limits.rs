//! What a team's namespace can make the leader keep. The team's quota bounds only what is applied.

use std::collections::BTreeMap;

use octelium_api::Kind;

use super::item::Item;
use crate::{Error, Release, secrets::Secrets};

/// Of each kind.
const LIST_BYTES_MAX: usize = 4 << 20;
const OBJECTS_MAX: usize = 2_000;
/// Each of these also keeps what it refers to.
const SECRET_OBJECTS_MAX: usize = 250;
/// Of a Kubernetes Secret, with all its keys.
const SECRET_BYTES_MAX: usize = 64 << 10;
const SECRET_WATCHES_MAX: usize = 8;

/// Refuses a list of one kind that is too long or too large.
pub fn check_list(items: &BTreeMap<String, Item>) -> Result<(), Error> {
    let Some(kind) = items.values().next().map(|item| item.key.0) else { return Ok(()) };
    let count_max = if kind == Kind::Secret { SECRET_OBJECTS_MAX } else { OBJECTS_MAX };
    if items.len() <= count_max && items.values().map(|item| item.bytes).sum::<usize>() <= LIST_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "this namespace has more than {count_max} objects or {} MiB of kind {kind}; none of them changes anything until \
         some are deleted",
        LIST_BYTES_MAX >> 20
    );
    Err(Error::new(413, "TooManyObjects", message))
}

/// The Kubernetes Secrets of a team's namespace.
pub fn secrets(release: &Release) -> Secrets {
    Secrets::limited(release, SECRET_WATCHES_MAX, SECRET_BYTES_MAX)
}
