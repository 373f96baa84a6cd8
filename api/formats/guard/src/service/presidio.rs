//! `/analyze` of Presidio's analyzer. It only finds spans, which are redacted here.

use std::{borrow::Cow, ops::Range};

use octelium_llm::json::Json;
use serde_json::{Value, json};

use super::{Coverage, Reply};
use crate::scanner::{Edit, edited};

const PLACEHOLDER: &str = "[REDACTED";

/// What Presidio is asked for.
#[derive(Debug, Clone)]
pub struct Presidio {
    /// The language of the texts.
    pub language: String,
    /// The entities that are redacted. If both lists are empty, all are.
    pub redacted: Vec<String>,
    /// Those that are refused.
    pub denied: Vec<String>,
    /// The least score that counts.
    pub score_min: f64,
}

struct Span<'a> {
    range: Range<usize>,
    entity: Cow<'a, str>,
    score: f64,
}

impl Presidio {
    pub(super) fn body(&self, text: &str) -> Value {
        let mut body = json!({ "text": text, "language": self.language, "score_threshold": self.score_min });
        let entities: Vec<_> = self.redacted.iter().chain(&self.denied).collect();
        if !entities.is_empty() {
            body["entities"] = json!(entities);
        }
        body
    }

    pub(super) fn read(&self, response: Json<'_>, text: &str) -> Option<Reply> {
        if !response.is_array() {
            return None;
        }
        // Python counts code points.
        let offsets: Vec<_> = text.char_indices().map(|(at, _)| at).chain([text.len()]).collect();
        let (mut spans, mut coverage) = (Vec::new(), Coverage::Each);
        for item in response.items() {
            match Span::read(item, &offsets) {
                None => coverage = Coverage::Partial,
                Some(span) if span.score < self.score_min || is_in_placeholder(text, &span.range) => {}
                Some(span) if self.denied.iter().any(|entity| *entity == span.entity) => {
                    return Some(Reply::Deny(None));
                }
                Some(span) => spans.push(span),
            }
        }
        Some(Reply::Pass(if spans.is_empty() { Vec::new() } else { vec![redact(text, spans)] }, coverage))
    }
}

impl<'a> Span<'a> {
    fn read(item: Json<'a>, offsets: &[usize]) -> Option<Self> {
        let [entity, start, end, score] = item.pick(["entity_type", "start", "end", "score"]);
        let offset = |value: Json<'_>| offsets.get(usize::try_from(value.count()?).ok()?).copied();
        let range = offset(start)?..offset(end)?;
        let entity = entity.text().filter(|name| name.len() <= 64 && !name.contains(char::is_control))?;
        (!range.is_empty()).then_some(Self { range, entity, score: score.number()? })
    }
}

/// Whether a pattern or an earlier query has written these bytes. The model of names takes `REDACTED` for one.
fn is_in_placeholder(text: &str, range: &Range<usize>) -> bool {
    let Some(start) = text[..range.end].rfind('[').filter(|start| *start <= range.start) else { return false };
    let Some(rest) = text[start..].strip_prefix(PLACEHOLDER) else { return false };
    let rest = rest.trim_start_matches(|next: char| matches!(next, 'a'..='z' | ':' | '_' | '-'));
    rest.strip_prefix(']').is_some_and(|after| range.end <= text.len() - after.len())
}

/// Spans that overlap become one, with the entity that has the highest score.
fn redact(text: &str, mut spans: Vec<Span<'_>>) -> String {
    spans.sort_by_key(|span| span.range.start);
    spans.dedup_by(|next, first| {
        let overlaps = next.range.start < first.range.end;
        if overlaps {
            first.range.end = first.range.end.max(next.range.end);
            // Presidio's order of equal scores varies, and a provider's cache needs the same text each time.
            if (next.score, &next.entity) > (first.score, &first.entity) {
                first.score = next.score;
                first.entity = std::mem::take(&mut next.entity);
            }
        }
        overlaps
    });
    let edit = |Span { range, entity, .. }: Span<'_>| {
        let placeholder = format!("{PLACEHOLDER}:{}]", entity.to_lowercase());
        // Line ends stay, since they may separate the values of some JSON.
        let lines = text[range.clone()]
            .split('\n')
            .map(|line| if line.trim().is_empty() { line } else { placeholder.as_str() });
        Edit { range, text: lines.collect::<Vec<_>>().join("\n") }
    };
    edited(text, &spans.into_iter().map(edit).collect::<Vec<_>>())
}
