//! Manifests on a page, with a button that copies them.

use askama::Template;
use octelium_api::{Object, portable};

use super::text::{self, Room};

const SHOWN_BYTES_MAX: usize = 64 << 10;

#[derive(Template)]
#[template(path = "console/yaml.html")]
pub struct Yaml {
    label: &'static str,
    text: String,
    /// A part of a manifest would mean something else, so it can't be copied then.
    is_cut: bool,
}

impl askama::filters::HtmlSafe for Yaml {}

impl Yaml {
    /// Without the data of Secrets and Configs.
    pub fn of(label: &'static str, objects: &[Object]) -> Self {
        Self::text(label, &objects.iter().map(manifest).collect::<Vec<_>>().join("---\n"))
    }

    pub fn text(label: &'static str, whole: &str) -> Self {
        Self { label, text: text::cut(whole, SHOWN_BYTES_MAX), is_cut: !Room(SHOWN_BYTES_MAX).takes(0, &[whole]) }
    }
}

/// A resource as people write it.
pub fn manifest(object: &Object) -> String {
    let note = if object.kind().has_data() {
        "# Its data is never shown. Without `data`, the stored data stays. To replace it, write:\n# data: {value: …}\n"
    } else {
        ""
    };
    portable::yaml(object) + note
}
