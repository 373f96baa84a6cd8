//! JSON as plain lines, for services that read prose: its keys, strings and numbers, unescaped. So no escape hides a name, and
//! no mask breaks the syntax.

use std::{borrow::Cow, ops::Range};

use octelium_llm::json;

use crate::{
    escapes,
    scanner::{Edit, edited},
};

/// Whether it is a valid object or array.
pub(crate) fn is_json(text: &str) -> bool {
    text.trim_ascii_start().starts_with(['{', '[']) && json::check(text.as_bytes()).is_ok()
}

fn each(json: &str) -> impl Iterator<Item = (Range<usize>, Cow<'_, str>)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let start = at + json[at..].find(|first: char| matches!(first, '"' | '-' | '0'..='9'))?;
        at = json::value_end(json.as_bytes(), start)?;
        let written = &json[start..at];
        Some((start..at, written.strip_prefix('"').map_or(written.into(), |rest| escapes::decode(rest, true).0)))
    })
}

pub(crate) fn to_lines(json: &str) -> String {
    each(json)
        .enumerate()
        .fold(String::new(), |all, (index, (_, leaf))| all + if index == 0 { "" } else { "\n" } + &leaf)
}

/// `json` with the changes that were made to its lines; `None` if their number has changed.
pub(crate) fn with_lines(json: &str, changed: &str) -> Option<String> {
    let (mut lines, mut edits) = (changed.split('\n'), Vec::new());
    for (range, old) in each(json) {
        let new = old.split('\n').map(|_| lines.next()).collect::<Option<Vec<_>>>()?.join("\n");
        // A recognizer of names often takes in the next line, and a tool needs its parameters.
        let is_parameter = json[range.end..].trim_ascii_start().starts_with(':')
            && old.starts_with(|first: char| first.is_ascii_lowercase())
            && old.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_');
        if new != old && !is_parameter {
            edits.push(Edit { range, text: json::string(&new) });
        }
    }
    lines.next().is_none().then(|| edited(json, &edits))
}
