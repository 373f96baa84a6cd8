//! `UpdateService` replaces a whole Service, and the official clients don't know its short fields. Losing one can widen access, so
//! only `Apply`, which they don't call, removes them.

use std::collections::BTreeMap;

use octelium_api::{
    Object, allow,
    core::{Service, service::Spec},
    long_form,
};
use tonic::Code;

use crate::change::{draft::Draft, rejection::Violation};

const ADVICE: &str = "make this change with this gateway's own `octeliumctl`, or with `ControlService/Apply`";

/// Why this update of `before` may not be what its client meant.
pub(super) fn violation(before: &Object, draft: &Draft) -> Option<Violation> {
    let (old, new) = (spec(before)?, spec(&draft.object)?);
    let (had, has) = (counts(old), counts(new));
    let refuse = |path: &str, fault: &str| {
        Violation::coded(Code::FailedPrecondition, draft.path_of(path), format!("{fault}; {ADVICE}"))
    };
    if let Some((path, _)) = had.iter().find(|(path, count)| has.get(*path) < Some(*count)) {
        return Some(refuse(path, "would be removed, perhaps by a client that doesn't know this field"));
    }
    // A client that only hands the short fields back takes a Service without `isPublic` for private.
    let seems_private = had == has && !new.is_public && long_form::is_short(new);
    (seems_private && (old.is_public || !long_form::is_short(old)))
        .then(|| refuse("spec.isPublic", "isn't set, but the Service's short fields make it public"))
}

fn spec(object: &Object) -> Option<&Spec> {
    if let Object::Service(Service { spec, .. }) = object { spec.as_ref() } else { None }
}

/// How often each short field is set. Paths have no positions, since a list may be reordered.
fn counts(spec: &Spec) -> BTreeMap<String, usize> {
    let own = [("spec.upstream", !spec.upstream.is_empty()), ("spec.routes", !spec.routes.is_empty())];
    let mut counts: BTreeMap<_, _> =
        own.into_iter().filter(|(_, is_set)| *is_set).map(|(path, _)| (path.to_owned(), 1)).collect();
    // Whoever can edit a route knows its `allow`.
    for (path, _) in allow::fields(spec).iter().filter(|(path, _)| !path.starts_with("spec.routes")) {
        *counts.entry(path.replace(|sign: char| sign.is_ascii_digit(), "")).or_default() += 1;
    }
    counts
}
