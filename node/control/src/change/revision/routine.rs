//! Tells *routine* revisions from changes of the configuration. They come by the thousand: new people, their keys and Sessions,
//! approvals, and what directories and Kubernetes' routes change.

use octelium_api::{
    Kind, Object,
    control::{
        Revision, RevisionChange,
        result::Operation,
        revision::{Count, Source},
    },
    revision::manifests,
};

use super::{Subject, rings::ROUTES_AUTHOR};

pub fn is_routine(revision: &Revision) -> bool {
    match revision.source() {
        Source::Scim | Source::SelfService => true,
        Source::Kubernetes if revision.author == ROUTES_AUTHOR => true,
        Source::Rescue => false,
        Source::Api | Source::Kubernetes | Source::Unset => {
            revision.counts.iter().all(|count| are_routine(revision, count))
        }
    }
}

fn are_routine(revision: &Revision, count: &Count) -> bool {
    match count.kind.parse::<Kind>() {
        Ok(Kind::Credential | Kind::Session | Kind::Device | Kind::Authenticator) => true,
        Ok(Kind::User) => {
            count.operation() == Operation::Created
                && !revision.is_abridged
                && !revision.changes.iter().filter(|it| it.kind == count.kind).any(has_own_policies)
        }
        Ok(Kind::Budget) => {
            !revision.is_abridged && revision.changes.iter().filter(|it| it.kind == count.kind).all(goes_with_key)
        }
        Ok(_) => false,
        Err(()) => {
            [Subject::RateLimit, Subject::Connection, Subject::Approval].iter().any(|it| it.names().0 == count.kind)
        }
    }
}

/// Such a User may be a new administrator.
fn has_own_policies(change: &RevisionChange) -> bool {
    manifests(change).1.is_some_and(|user| !user.attached_policies().is_empty() || !user.inline_policies().is_empty())
}

fn goes_with_key(change: &RevisionChange) -> bool {
    let (before, after) = manifests(change);
    matches!(before.xor(after), Some(Object::Budget(budget)) if budget.spec.as_ref().is_some_and(|spec| spec.auto_delete))
}
