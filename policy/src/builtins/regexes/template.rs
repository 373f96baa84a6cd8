//! Replacements that refer to groups, as in Go's `Regexp.Expand`.

use std::{ops::Range, sync::LazyLock};

use regex::{Captures, bytes::Regex};

/// `$$`, `${name}` or `$name`. Any other `$` is plain text.
static REFERENCE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\$(?:\$|\{([\pL\p{Nd}_]+)\}|([\pL\p{Nd}_]+))").expect("the pattern is valid"));

/// A parsed replacement.
#[derive(Debug)]
pub struct Template<'t> {
    /// Plain text, and the groups that the reference after it may mean. Several groups can have one name.
    parts: Vec<(&'t [u8], Vec<usize>)>,
}

impl<'t> Template<'t> {
    pub(super) fn new(text: &'t [u8], names: &[String]) -> Self {
        let (mut parts, mut end) = (Vec::new(), 0);
        for reference in REFERENCE.captures_iter(text) {
            let whole = reference.get_match();
            parts.push(match reference.get(1).or(reference.get(2)) {
                Some(name) => (&text[end..whole.start()], groups(name.as_bytes(), names)),
                None => (&text[end..=whole.start()], Vec::new()),
            });
            end = whole.end();
        }
        parts.push((&text[end..], Vec::new()));
        Self { parts }
    }

    /// Appends the replacement of one match. `source` returns the bytes of a range of the text that was searched.
    pub fn expand<'s>(&self, found: &Captures<'_>, source: impl Fn(Range<usize>) -> &'s [u8], out: &mut Vec<u8>) {
        for (text, groups) in &self.parts {
            out.extend_from_slice(text);
            if let Some(group) = groups.iter().find_map(|index| found.get(*index)) {
                out.extend_from_slice(source(group.range()));
            }
        }
    }
}

/// A name of digits without a leading zero is the number of a group.
fn groups(name: &[u8], names: &[String]) -> Vec<usize> {
    let name = String::from_utf8_lossy(name);
    match name.parse::<u16>() {
        Ok(index) if name == "0" || !name.starts_with('0') => vec![index.into()],
        _ => (0..names.len()).filter(|index| names[*index] == name).collect(),
    }
}
