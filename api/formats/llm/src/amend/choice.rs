//! The caller's choice of a tool, once the tools have changed.

use std::collections::HashSet;

use super::{Choice, Error, Format, has_any, member};
use crate::{edit::with, json::Json};

/// A choice names tools at most so deep.
const DEPTH_MAX: usize = 4;

/// What a plugin has done to the tools.
pub(super) struct Outcome {
    pub wanted: Choice,
    pub has_tools: bool,
    /// Those that the caller has offered, and the model doesn't get.
    pub gone: HashSet<String>,
}

impl Outcome {
    /// What takes the place of `choice`, which is no bytes for nothing; `None` if it stays.
    pub fn choice(&self, format: Format, choice: Json<'_>) -> Result<Option<Vec<u8>>, Error> {
        let mode = [choice, member(choice, "mode")?, member(choice, "type")?].into_iter().find_map(Json::text);
        let mode = mode.unwrap_or_default().to_ascii_lowercase();
        let is_free = !choice.is_set() || matches!(&*mode, "auto" | "none" | "validated") || has_any(choice, &["auto"]);
        let is_stale = mode != "none" && choice.is_object() && self.names_gone(choice, 0);
        let (none, auto): (&[u8], &[u8]) = match format {
            Format::Cohere => (br#""NONE""#, b""),
            Format::Chat | Format::Responses | Format::Interactions => (br#""none""#, br#""auto""#),
            Format::Messages => (br#"{"type":"none"}"#, br#"{"type":"auto"}"#),
            Format::Gemini => (br#"{"mode":"NONE"}"#, br#"{"mode":"AUTO"}"#),
            Format::Converse => (b"", b""),
        };
        Ok(match self.wanted {
            // Providers refuse a choice among no tools.
            _ if !self.has_tools => choice.is_set().then(Vec::new),
            Choice::None => Some(none.into()),
            wanted if is_stale || wanted == Choice::Auto && !is_free => {
                let serial = ("disable_parallel_tool_use", choice.get("disable_parallel_tool_use").raw());
                Some(if format == Format::Messages { with(Json::new(auto), &[serial]) } else { auto.into() })
            }
            _ => None,
        })
    }

    fn names_gone(&self, value: Json<'_>, depth: usize) -> bool {
        let mut inner = value.items().chain(value.members().map(|member| member.value));
        value.text().is_some_and(|text| self.gone.contains(&*text))
            || depth < DEPTH_MAX && inner.any(|value| self.names_gone(value, depth + 1))
    }
}
