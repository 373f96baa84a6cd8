//! Tools as release 0.4.0 defined them, so that its pins hold for as long as their operations stay the same.

use hashbrown::HashSet;
use serde_json::Value;

use super::{Tool, patch};
use crate::{
    Document,
    graph::{Notes, types},
    operation::Body,
};

/// What the current wording adds to a definition, beside the names of types and of patches.
const OWN_TEXTS: [&str; 9] =
    ["", "anyOf", "binary", "contentType", "description", "enum", "format", "items", patch::ABOUT_FORMAT];

/// How an operation is put into a definition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wording {
    Current,
    /// That of release 0.4.0.
    Former,
}

impl Wording {
    pub fn patch_formats(self, body: &Body) -> Vec<(usize, &str)> {
        if self == Self::Current { patch::formats(body) } else { Vec::new() }
    }

    pub fn format(self, notes: &Notes) -> &Option<String> {
        if self == Self::Former && notes.is_format_implied { &None } else { &notes.format }
    }
}

impl Document {
    /// The definition that release 0.4.0 gave one of its tools, if that differs and a pin of it may stand for today's.
    pub fn former_definition(&self, tool: &Tool) -> Option<String> {
        let former = Tool::of(self, tool.operation, tool.name.clone(), Wording::Former).ok()?.definition;
        if former == tool.definition {
            return None;
        }

        // A model must read no text of the document that whoever pinned the tool hasn't seen.
        let seen = texts(&former)?;
        let is_seen = |text: &String| {
            let text = text.strip_prefix(patch::ABOUT_BODY).map_or(text.as_str(), str::trim_start);
            let is_type = types::NAMES.iter().any(|(name, _)| *name == text);
            seen.contains(text) || is_type || OWN_TEXTS.contains(&text) || patch::is_known(text)
        };
        texts(&tool.definition)?.iter().all(is_seen).then_some(former)
    }
}

/// All keys and strings.
fn texts(definition: &str) -> Option<HashSet<String>> {
    let mut found = HashSet::new();
    let mut pending = vec![serde_json::from_str(definition).ok()?];
    while let Some(value) = pending.pop() {
        match value {
            Value::String(text) => drop(found.insert(text)),
            Value::Array(items) => pending.extend(items),
            Value::Object(members) => pending.extend(members.into_iter().flat_map(|(key, value)| [key.into(), value])),
            _ => {}
        }
    }
    Some(found)
}
