//! Texts that others have chosen, made fit for a page.

use askama::Template;

const SENTENCE_BYTES_MAX: usize = 1200;
/// What `&#60;` takes.
const ESCAPE_BYTES: usize = 5;

/// A sentence in which names stood in backticks. Every second part is such a name.
#[derive(Template, PartialEq, Default)]
#[template(
    ext = "html",
    source = "{% for part in parts %}{% if loop.index % 2 == 0 %}<code>{{ part }}</code>{% else %}{{ part }}{% endif %}{% endfor %}"
)]
pub struct Prose {
    parts: Vec<String>,
}

impl askama::filters::HtmlSafe for Prose {}

impl Prose {
    pub fn is_empty(&self) -> bool {
        self.parts.iter().all(String::is_empty)
    }
}

pub fn prose(text: &str) -> Prose {
    Prose { parts: cut(text, SENTENCE_BYTES_MAX).splitn(41, '`').map(str::to_owned).collect() }
}

/// A message of the API, with a capital and a full stop.
pub fn sentence(message: &str) -> Prose {
    let mut text = message.to_owned();
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    if !text.is_empty() && !text.ends_with(['.', '?']) {
        text.push('.');
    }
    prose(&text)
}

/// As much as takes `bytes_max` once it is escaped, without what turns the direction of writing.
pub fn cut(text: &str, bytes_max: usize) -> String {
    let (mut kept, mut bytes) = (String::new(), 0);
    for sign in text.chars() {
        bytes += escaped_bytes(sign);
        if bytes > bytes_max {
            kept.push('…');
            break;
        }
        kept.push(if matches!(sign, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}') { '\u{fffd}' } else { sign });
    }
    kept
}

fn escaped_bytes(sign: char) -> usize {
    if matches!(sign, '<' | '>' | '&' | '"' | '\'') { ESCAPE_BYTES } else { sign.len_utf8() }
}

/// What is left of the bytes that a page has for a list.
pub struct Room(pub usize);

impl Room {
    /// Whether these texts still fit, with `markup_bytes` around them. Once something doesn't, nothing does.
    pub fn takes(&mut self, markup_bytes: usize, texts: &[&str]) -> bool {
        let bytes: usize = texts.iter().flat_map(|text| text.chars()).map(escaped_bytes).sum();
        self.0 = self.0.saturating_sub(markup_bytes + bytes);
        self.0 > 0
    }
}

/// A word or two in a color.
#[derive(Template)]
#[template(ext = "html", source = r#"<span class="state {{ tone }}">{{ text }}</span>"#)]
pub struct State {
    pub tone: &'static str,
    pub text: &'static str,
}

impl askama::filters::HtmlSafe for State {}

pub const fn state(tone: &'static str, text: &'static str) -> State {
    State { tone, text }
}

/// Like `2026-12-27 14:05:09 UTC`.
pub fn moment(at: Option<prost_types::Timestamp>) -> String {
    let at = at.and_then(|at| chrono::DateTime::from_timestamp(at.seconds, 0));
    at.map(|at| at.format("%Y-%m-%d %H:%M:%S UTC").to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_become_code_and_markup_stays_text() {
        assert_eq!(sentence("no `<b>` here").to_string(), "No <code>&#60;b&#62;</code> here.");
        assert_eq!([cut("<<<", 10), cut("äö", 3), cut("a\u{202e}", 9)], ["<<…", "ä…", "a\u{fffd}"]);
    }
}
