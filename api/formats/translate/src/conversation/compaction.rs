//! Compaction for models that lack it. The model is asked for a summary, and its response passes the guards like any other. Then
//! the text becomes the encrypted content of a `compaction` item, and in later requests a message again.

use std::borrow::Cow;

use octelium_llm::json::Json;

use super::{Key, input_items, listing::write_item};
use crate::{
    out::{Plain, end, put, text, word},
    replay::copy_except,
};

/// It has fewer tokens than the margin that a prompt's bound includes.
pub(crate) const INSTRUCTION: &str = "Summarize this conversation, so that you can continue it from the summary alone. Include the \
    goal, the user's constraints, the decisions made, the work done with its results, exact names and values that are still \
    needed, and the next steps. Reply only with the summary.";
const INTRODUCTION: &str = "The conversation so far was replaced by this summary. Continue from it.";
/// Tells the gateway's encrypted content from a provider's.
const PREFIX: &str = "__summary_gw_";
/// So much of the user's newest messages stays beside the summary.
const RETAINED_BYTES_MAX: usize = 64 << 10;

/// Whether a request to `/v1/responses` asks for a compaction, as Codex's does.
pub fn is_triggered(body: &[u8]) -> bool {
    memchr::memmem::find(body, b"compaction_trigger").is_some()
        && Json::new(body).get("input").items().any(|item| text(item.get("type")) == b"compaction_trigger")
}

/// Whether a request or response may have a summary.
pub fn is_in(json: &[u8]) -> bool {
    memchr::memmem::find(json, PREFIX.as_bytes()).is_some()
}

pub(super) fn sealed_summary(item: Json<'_>) -> Option<&[u8]> {
    text(item.get("encrypted_content")).strip_prefix(PREFIX.as_bytes())
}

pub(super) fn write_summary(out: &mut Vec<u8>, summary: &str) {
    put!(out, r#"{"role":"user","content":"$\n\n$"},"#, INTRODUCTION, Plain(summary.as_bytes()));
}

/// The text of a response, unless it is empty or cut off.
pub fn summary(response: Json<'_>) -> Option<String> {
    let [status, output] = response.pick(["status", "output"]);
    let parts = output.items().flat_map(|item| item.get("content").items());
    let summary: String = parts.map(|part| word(part.get("text"))).collect();
    (text(status) == b"completed" && !summary.trim().is_empty()).then_some(summary)
}

/// The messages of a request that a summary doesn't replace: the instructions, and the user's newest.
pub fn retained(body: &[u8]) -> Vec<Cow<'_, [u8]>> {
    let (mut items, mut bytes) = (Vec::from_iter(input_items(body)), 0);
    items.reverse();
    items.retain(|item| match Json::new(item).pick(["role", "content"]).map(text) {
        [b"user", content] if !content.starts_with(INTRODUCTION.as_bytes()) => {
            bytes += item.len();
            bytes <= RETAINED_BYTES_MAX
        }
        [role, _] => matches!(role, b"system" | b"developer"),
    });
    items.reverse();
    items
}

/// `response` with its sealed summary in place of its output. `/v1/responses/compact` also returns the `retained` messages.
pub fn write(response: Json<'_>, key: Key, sealed: &str, retained: Option<&[Cow<'_, [u8]>]>) -> Vec<u8> {
    let mut out = b"{".to_vec();
    if retained.is_some() {
        let [id, created, usage] = response.pick(["id", "created_at", "usage"]);
        put!(&mut out, r#""id":$,"object":"response.compaction","created_at":$,"usage":$,"#, id, created, usage);
    } else {
        copy_except(&mut out, response, &["output"]);
    }
    put!(&mut out, r#""output":["#);
    for (at, item) in retained.into_iter().flatten().enumerate() {
        write_item(&mut out, &format!(r#""msg{key}_{at}""#), Json::new(item));
    }
    let template = r#"{"id":"cmp$_0","type":"compaction","encrypted_content":"$$"}"#;
    put!(&mut out, template, &*key.to_string(), PREFIX, Plain(sealed.as_bytes()));
    end(&mut out, "]}");
    out
}
