//! The items of Responses in which Codex's agents write to each other.
//!
//! OpenAI encrypts what its models write there, so Codex labels it `encrypted_content` even if another model has written it in plain
//! text. No provider reads that, and neither do guards.

use octelium_llm::{Endpoint, Protocol, Recognized, json::Json};

use crate::out::{Text, put, text};

/// A nonce and a tag alone take about so much in Base64.
const CIPHERTEXT_BYTES_MIN: usize = 40;

fn is_ciphertext(content: Text<'_>) -> bool {
    let is_encoded = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/-_=".contains(byte);
    // Some writers of JSON escape `/` and `=`.
    (content.len() >= CIPHERTEXT_BYTES_MIN || content.starts_with(b"gAAAA"))
        && crate::out::unescape(content).iter().all(is_encoded)
}

/// Whether [`with_plain_texts`] is worth calling.
pub fn may_be_in(route: &Recognized, body: &[u8]) -> bool {
    route.protocol == Protocol::OpenAi
        && matches!(route.endpoint, Endpoint::Responses | Endpoint::Compact | Endpoint::CountTokens)
        && memchr::memmem::find(body, br#""agent_message""#).is_some()
}

/// A checked request in which such text is `input_text`; `None` if it has none. Translations pass on no `encrypted_content`, so what
/// this misses reaches no model unguarded.
pub fn with_plain_texts(body: &[u8]) -> Option<Vec<u8>> {
    let messages = Json::new(body).get("input").items().filter(|item| text(item.get("type")) == b"agent_message");
    let (mut out, mut copied) = (Vec::new(), 0);
    for part in messages.flat_map(|message| message.get("content").items()) {
        let [kind, content] = part.pick(["type", "encrypted_content"]).map(text);
        if kind == b"encrypted_content" && !is_ciphertext(content) {
            let start = part.raw().as_ptr().addr() - body.as_ptr().addr();
            out.extend_from_slice(&body[copied..start]);
            put!(&mut out, r#"{"type":"input_text","text":"$"}"#, content);
            copied = start + part.raw().len();
        }
    }
    (copied > 0).then(|| {
        out.extend_from_slice(&body[copied..]);
        out
    })
}
