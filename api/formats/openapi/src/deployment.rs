//! What a gateway knows of an API beyond its document.

use std::collections::BTreeSet;

use crate::Document;

/// In an API that also has a parameter `sha`, these name Git's references.
const OF_GIT: [&str; 6] = ["archive", "basehead", "branch", "head", "ref", "tag"];

/// How an API is served.
#[derive(Debug, Default, Clone)]
pub struct Deployment {
    /// Replaces the path of the first `servers` entry. It has no final slash.
    pub base_path: Option<String>,
    /// The parameters of paths whose values may have slashes.
    pub multi_segment: Vec<String>,
    /// The `in` and `name` of each parameter that the gateway sets, so that callers needn't.
    pub supplied: Vec<(&'static str, String)>,
}

impl Deployment {
    pub(crate) fn supplies(&self, place: &str, name: &str) -> bool {
        let is_same = |other: &str| if place == "header" { other.eq_ignore_ascii_case(name) } else { other == name };
        self.supplied.iter().any(|other| other.0 == place && is_same(&other.1))
    }
}

impl Document {
    /// A header such as `Link`, without the values of credentials that its URLs repeat from the request's query.
    pub fn without_credentials(&self, header: &str) -> String {
        const ENDS: [char; 4] = ['?', '&', '>', '#'];
        let mut shown = String::new();
        for piece in header.split_inclusive(ENDS) {
            match piece.split_once('=') {
                Some((name, value)) if self.is_reserved_in_query(name) => {
                    shown.extend([name, "=", &value[value.trim_end_matches(ENDS).len()..]]);
                }
                _ => shown.push_str(piece),
            }
        }
        shown
    }

    /// The parameters whose names suggest [`Deployment::multi_segment`]. None if the document marks some itself.
    pub fn likely_multi_segment(&self) -> Vec<&str> {
        let templates = || self.operations().iter().map(|operation| &operation.template);
        if templates().any(|template| template.multi.is_some()) {
            return Vec::new();
        }
        let bare = templates().flat_map(|template| &template.segments).filter(|segment| segment.is_bare());
        let names: BTreeSet<_> = bare.map(|segment| segment.names[0].as_str()).collect();
        // AWS writes `{Key+}`.
        let is_likely = |name: &&str| {
            name.to_ascii_lowercase().ends_with("path")
                || name.ends_with('+')
                || names.contains("sha") && OF_GIT.contains(name)
        };
        names.iter().copied().filter(is_likely).collect()
    }
}
