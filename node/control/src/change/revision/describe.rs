//! What the history keeps of a change: manifests, and a note for what they don't show. Statuses that only move on are left out.

use std::collections::BTreeMap;

use octelium_api::{
    Kind, Object,
    control::{
        Revision, RevisionChange,
        result::Operation,
        revision::{Count, Source},
    },
    core::{User, user::status::Provision},
    kubernetes, login, portable,
    text::prefix,
};
use octelium_consensus::Write;
use prost::Message;

use crate::change::{
    list,
    plan::{self, Proposal, Touched},
};

/// A larger revision is abridged.
const BYTES_MAX: usize = 1 << 20;
/// A change of this size leaves less room in its log entry, which has 16 MiB.
const CROWDED_BYTES: usize = 14 << 20;
const CROWDED_BYTES_MAX: usize = 4 << 10;
/// Of a text that a caller or a directory chooses.
pub const TEXT_BYTES_MAX: usize = 256;

/// The revision of a proposal, without an id. `None` if the history has nothing to say about it.
pub fn describe(proposal: &Proposal) -> Option<Revision> {
    let source = proposal.revision.source();
    if source == Source::Unset || proposal.writes.is_empty() {
        return None;
    }
    let bytes_max = if proposal.entry_bytes() > CROWDED_BYTES { CROWDED_BYTES_MAX } else { BYTES_MAX };
    let mut revision = proposal.revision.clone();
    let mut listing = Listing { bytes_max, is_abridged: revision.is_abridged, ..Listing::default() };
    std::mem::take(&mut revision.changes).into_iter().for_each(|act| listing.add(act));
    for write in &proposal.writes {
        let (id, has_new_data) = match write {
            Write::Put { object, sealed, .. } => ((object.kind(), object.uid().to_owned()), sealed.is_some()),
            Write::Delete { kind, uid, .. } => ((*kind, uid.clone()), false),
            _ => continue,
        };
        let touched = proposal.touched.get(&id);
        if let Some(mut change) = touched.and_then(|touched| of_resource(touched, has_new_data, !listing.is_abridged)) {
            if source == Source::Kubernetes {
                "it is owned by Kubernetes; change its object there".clone_into(&mut change.obstacle);
            }
            listing.add(change);
        }
    }
    let Listing { changes, counts, is_abridged, .. } = listing;
    let counts = counts.into_iter().map(|((kind, operation), count)| Count { kind, operation, count });
    Some(Revision { changes, counts: counts.collect(), is_abridged, ..revision }).filter(|all| all.total() > 0)
}

/// The changes of a revision within a number of bytes: with manifests if all fit, else as many names as fit.
#[derive(Default)]
struct Listing {
    changes: Vec<RevisionChange>,
    counts: BTreeMap<(String, i32), u32>,
    is_abridged: bool,
    bytes: usize,
    bytes_max: usize,
}

impl Listing {
    fn add(&mut self, mut change: RevisionChange) {
        *self.counts.entry((change.kind.clone(), change.operation)).or_default() += 1;
        if !self.is_abridged && self.bytes + size(&change) > self.bytes_max {
            self.is_abridged = true;
            self.changes.iter_mut().for_each(abridge);
            self.bytes = self.changes.iter().map(size).sum();
        }
        if self.is_abridged {
            abridge(&mut change);
        }
        if self.bytes + size(&change) <= self.bytes_max {
            self.bytes += size(&change);
            self.changes.push(change);
        }
    }
}

/// With its tag and length.
fn size(change: &RevisionChange) -> usize {
    change.encoded_len() + 4
}

fn abridge(change: &mut RevisionChange) {
    drop_manifests(change);
    (change.obstacle, change.resource_version) = Default::default();
}

pub fn drop_manifests(change: &mut RevisionChange) {
    (change.before, change.after) = Default::default();
}

fn of_resource(touched: &Touched, has_new_data: bool, wants_manifests: bool) -> Option<RevisionChange> {
    let (before, after) = (touched.before.as_ref().map(|stored| &stored.object), touched.after.as_ref());
    let any = after.or(before)?;
    let (was_locked, is_locked) = (before.is_some_and(plan::is_locked), after.is_some_and(plan::is_locked));
    let is_lock = before.is_some() && after.is_some() && was_locked != is_locked;
    // Sessions begin and end with much else.
    let is_churn = any.kind() == Kind::Session && !touched.is_asked_for && !is_lock;
    if is_churn || any.kind().is_read_only() || list::is_hidden(any) {
        return None;
    }
    let manifest = |object: &Object| portable::object(object).encode();
    let wanted = |object: &Object| if wants_manifests { manifest(object) } else { Vec::new() };
    let mut change = RevisionChange {
        kind: any.kind().name().to_owned(),
        name: any.name().to_owned(),
        was_locked,
        is_locked,
        resource_version: after.map(Object::resource_version).unwrap_or_default().to_owned(),
        ..RevisionChange::default()
    };
    match (before, after) {
        (Some(before), Some(after)) => {
            change.set_operation(Operation::Updated);
            let (old, new) = (manifest(before), manifest(after));
            let is_same = old == new;
            let unseen = unseen(before, after, has_new_data, is_same);
            if is_lock {
                (if is_locked { "locked" } else { "unlocked" }).clone_into(&mut change.note);
            } else if is_same && unseen.is_none() {
                return None;
            }
            if let Some((note, obstacle)) = unseen {
                (change.note, change.obstacle) = (prefix(&note, TEXT_BYTES_MAX).to_owned(), obstacle.to_owned());
            }
            if !is_same {
                (change.before, change.after) = (old, new);
            }
        }
        (Some(before), None) => {
            change.set_operation(Operation::Deleted);
            (change.before, change.obstacle) = (wanted(before), lost_with(before).unwrap_or_default().to_owned());
        }
        (None, _) => {
            change.set_operation(Operation::Created);
            change.after = wanted(any);
        }
    }
    Some(change)
}

/// A note about what changed apart from the manifest and the lock, and why that can't be undone.
fn unseen(before: &Object, after: &Object, has_new_data: bool, is_same: bool) -> Option<(String, &'static str)> {
    let (note, obstacle) = match (before, after) {
        _ if has_new_data && after.kind().has_data() => ("new data", "its earlier data isn't kept"),
        _ if token(before) != token(after) => {
            (if token(after).is_empty() { "token revoked" } else { "new token" }, "its earlier token can't come back")
        }
        (Object::Authenticator(old), Object::Authenticator(new))
            if old.status.as_ref().map(|it| it.is_registered) != new.status.as_ref().map(|it| it.is_registered) =>
        {
            ("registered", "only its owner registers it")
        }
        (Object::User(old), Object::User(new)) if let Some(note) = by_provider(old, new, is_same) => {
            return Some((note, "only its IdentityProvider can change that back"));
        }
        _ if is_same && kubernetes::owner(before) != kubernetes::owner(after) => {
            (if kubernetes::owner(after).is_some() { "adopted" } else { "released" }, "only Kubernetes can own it")
        }
        _ => return None,
    };
    Some((note.to_owned(), obstacle))
}

/// What changed in a User's ties to providers. A link that goes with a changed address comes back by a log-in.
fn by_provider(before: &User, after: &User, is_same: bool) -> Option<String> {
    let (old, new) = (login::provisions(before), login::provisions(after));
    let Some(changed) = new.iter().find(|provision| !old.contains(provision)) else {
        let is_unlinked = is_same && login::links(after).len() < login::links(before).len();
        return (is_unlinked || new.len() < old.len()).then(|| "unlinked".to_owned());
    };
    let Some(earlier) = login::provision(before, &changed.identity_provider) else {
        return Some("provisioned".to_owned());
    };
    let groups_only_in = |one: &Provision, other: &Provision| {
        let only = one.groups.iter().filter(|group| other.groups.iter().all(|known| known.id != group.id));
        only.map(|group| group.display_name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let (joined, left) = (groups_only_in(changed, earlier), groups_only_in(earlier, changed));
    Some(match (earlier.is_deactivated, changed.is_deactivated) {
        (false, true) => "deactivated".to_owned(),
        (true, false) => "reactivated".to_owned(),
        _ if !joined.is_empty() => format!("joined {joined}"),
        _ if !left.is_empty() => format!("left {left}"),
        _ => "new details".to_owned(),
    })
}

/// Why a manifest can't bring this resource back.
fn lost_with(deleted: &Object) -> Option<&'static str> {
    match deleted {
        _ if deleted.kind().has_data() => Some("its data isn't kept"),
        _ if !token(deleted).is_empty() => Some("its token can't come back"),
        // It would come back as the administrator's, and no longer deactivated.
        Object::User(user)
            if user
                .status
                .as_ref()
                .is_some_and(|it| it.identity_provider_ref.is_some() || !it.provisions.is_empty()) =>
        {
            Some("only its IdentityProvider can bring it back")
        }
        _ => deleted.kind().made_by(),
    }
}

/// The id of a Credential's token; empty if it has none.
fn token(object: &Object) -> &str {
    match object {
        Object::Credential(credential) => credential.status.as_ref().map_or("", |status| &status.token_id),
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_revision_loses_its_manifests_and_then_names() {
        let mut listing = Listing { bytes_max: 1_000, ..Listing::default() };
        let mut add = |count: usize| {
            for _ in 0..count {
                let (kind, name) = ("Service".to_owned(), "orders".to_owned());
                listing.add(RevisionChange { kind, name, after: vec![1; 100], ..RevisionChange::default() });
            }
            (listing.is_abridged, listing.changes.len(), listing.changes[0].after.len())
        };
        assert_eq!(add(8), (false, 8, 100));
        assert_eq!(add(1), (true, 9, 0));
        assert_eq!(add(991), (true, 47, 0));
        assert_eq!(listing.counts.into_values().collect::<Vec<_>>(), [1_000]);
    }
}
