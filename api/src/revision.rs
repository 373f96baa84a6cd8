//! The manifests in a revision of the history.

pub use octelium_wire::revision::verb;

use crate::{Kind, Object, control::RevisionChange, diff, portable};

/// The manifests before and after a change, as far as it has them.
pub fn manifests(change: &RevisionChange) -> (Option<Object>, Option<Object>) {
    let kind = change.kind.parse::<Kind>().ok();
    let object = |bytes: &[u8]| kind.filter(|_| !bytes.is_empty())?.decode(bytes).ok();
    (object(&change.before), object(&change.after))
}

/// The difference between them; empty if it has none.
pub fn difference(change: &RevisionChange) -> Vec<diff::Line> {
    let (before, after) = manifests(change);
    let yaml = |object: Option<Object>| object.as_ref().map(portable::yaml).unwrap_or_default();
    diff::lines(&yaml(before), &yaml(after))
}
