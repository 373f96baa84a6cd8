//! The labels and annotations of an object that its resource can have.
//!
//! Kubernetes allows more than a resource does, and other tools add their own. Refusing an object for one of them would
//! hold back every later change of it, so what doesn't fit is left out with a warning.

use std::collections::{BTreeMap, HashSet};

use super::{ADOPT, CLASS, GROUP};
use crate::{
    name,
    suggest::did_you_mean,
    validate::metadata::{DESCRIPTION_BYTES_MAX, DISPLAY_NAME_BYTES_MAX, ENTRIES_MAX, annotation_fault, label_fault},
};

/// Annotations that stand for the members of `metadata` which Kubernetes doesn't store.
pub(crate) const ANNOTATED: [(&str, &str); 4] =
    [(DISPLAY_NAME, "displayName"), (DESCRIPTION, "description"), (TAGS, "tags"), (PIC_URL, "picURL")];
const DISPLAY_NAME: &str = "octelium.com/display-name";
const DESCRIPTION: &str = "octelium.com/description";
const TAGS: &str = "octelium.com/tags";
const PIC_URL: &str = "octelium.com/pic-url";

/// One of the two maps in `metadata`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names say it")]
pub enum Map {
    Labels,
    Annotations,
}

/// Removes from `pairs` what a resource can't have. Returns a warning for each key that may have been meant for it.
pub fn retain_valid(map: Map, pairs: &mut BTreeMap<String, String>) -> BTreeMap<String, String> {
    let (noun, directive, annotated) = match map {
        Map::Labels => ("label", CLASS, &[][..]),
        Map::Annotations => ("annotation", ADOPT, &ANNOTATED[..]),
    };
    let own = || annotated.iter().map(|(annotation, _)| *annotation);
    let (mut warnings, mut count) = (BTreeMap::new(), 0);
    pairs.retain(|key, value| {
        let longer = |max: usize| (value.len() > max).then(|| format!("it is longer than {max} bytes"));
        let fault = match (key.split_once('/'), key.as_str()) {
            (Some((prefix, _)), _) if prefix != GROUP || key == directive => return false,
            (Some(_), _) if own().all(|known| known != key) => {
                Some(format!("unknown key{}", did_you_mean(key, own().chain([directive]))))
            }
            (_, DISPLAY_NAME) => longer(DISPLAY_NAME_BYTES_MAX),
            (_, DESCRIPTION) => longer(DESCRIPTION_BYTES_MAX),
            (_, TAGS) => {
                // Policies may depend on the other tags.
                if !retain_tags(value) {
                    let rule = format!("there can be {ENTRIES_MAX}, and none that is {}", name::NOT_PLAIN);
                    warnings.insert(key.clone(), format!("some tags of `{TAGS}` are left out: {rule}"));
                }
                None
            }
            (Some(_), _) => None,
            (None, _) if !name::is_plain(key) => Some(format!("the key is {}", name::NOT_PLAIN)),
            (None, _) => {
                let fault = if map == Map::Labels { label_fault(value) } else { annotation_fault(value) };
                count += usize::from(fault.is_none());
                let surplus = || (count > ENTRIES_MAX).then(|| format!("a resource has at most {ENTRIES_MAX}"));
                fault.map(|fault| format!("the value is {fault}")).or_else(surplus)
            }
        };
        let Some(fault) = fault else { return true };
        let shown = key[..key.floor_char_boundary(100)].escape_debug();
        warnings.insert(key.clone(), format!("the {noun} `{shown}` is left out, so policies don't see it: {fault}"));
        false
    });
    warnings
}

/// The items of the annotation for tags.
pub(crate) fn tags(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|tag| !tag.is_empty())
}

/// Returns whether all were valid.
fn retain_tags(list: &mut String) -> bool {
    let mut seen = HashSet::new();
    let valid: Vec<_> = tags(list).filter(|tag| seen.insert(*tag) && name::is_plain(tag)).collect();
    let kept = &valid[..valid.len().min(ENTRIES_MAX)];
    let is_whole = kept.len() == seen.len();
    *list = kept.join(",");
    is_whole
}
