//! Chooses among the formats of an operation that takes several kinds of patches, as those of Kubernetes do.

use serde_json::value::RawValue;

use crate::{
    mismatch::Flaw,
    operation::{Body, Kind},
    visible::shown,
};

/// RFC 6902. It is a list, and the others are objects.
pub(super) const JSON_PATCH: &str = "application/json-patch+json";
/// A strategic merge keeps the items of a list that the patch doesn't name, so it does the least harm.
const PREFERRED: [&str; 2] = ["application/strategic-merge-patch+json", "application/merge-patch+json"];

/// The description of the argument that names the format.
pub(super) const ABOUT_FORMAT: &str =
    "The kind of patch. The default is the first, or JSON Patch if the body is a list.";
/// Begins the description of a body that may be a JSON Patch.
pub(super) const ABOUT_BODY: &str = "An object with the changes, or a list of JSON Patch operations.";

/// Whether it is one of the formats that Kubernetes takes.
pub(super) fn is_known(name: &str) -> bool {
    PREFERRED.contains(&name) || [JSON_PATCH, "application/apply-patch+yaml"].contains(&name)
}

/// The indexes and names of the media types among which a call chooses, the default first. Empty if there is no choice.
pub(super) fn formats(body: &Body) -> Vec<(usize, &str)> {
    let usable =
        body.media.iter().enumerate().filter(|(_, media)| media.kind == Kind::Json || media.name.ends_with("yaml"));
    let mut all: Vec<_> =
        usable.map(|(index, media)| (index, &*media.name)).filter(|(_, name)| name.contains("-patch+")).collect();
    // ASP.NET lists JSON Patch beside plain JSON for every body.
    if all.len() < 2 || body.media[0].name == "application/json" {
        return Vec::new();
    }
    all.sort_by_key(|(_, name)| (*name == JSON_PATCH, PREFERRED.map(|preferred| preferred != *name)));
    all
}

/// The index of the media type that the call has `named`, or else that its body suggests.
pub(super) fn choose(body: &Body, named: Option<&RawValue>, value: Option<&RawValue>) -> Result<usize, Flaw> {
    let all = formats(body);
    let find = |wanted: &str| all.iter().find(|(_, name)| *name == wanted);
    let Some(named) = named else {
        let of_list = find(JSON_PATCH).filter(|_| value.is_some_and(|value| value.get().starts_with('[')));
        return Ok(of_list.or(all.first()).map_or(0, |(index, _)| *index));
    };
    let found = serde_json::from_str::<String>(named.get()).ok().and_then(|name| find(&name));
    found.map(|(index, _)| *index).ok_or_else(|| {
        let names: Vec<_> = all.iter().map(|(_, name)| *name).collect();
        Flaw::new(format!("must be {}", shown(&names.join(" or "), 400))).within("contentType")
    })
}
