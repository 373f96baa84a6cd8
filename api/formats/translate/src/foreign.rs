//! Takes what translations have given out back out of a history, for a provider that gets the request untranslated. It would
//! refuse another's signature, and an ID that is so long.

use std::sync::LazyLock;

use memchr::memmem::Finder;
use octelium_llm::{Endpoint, Protocol, Recognized, json::Json};

use crate::{
    gemini::{thought_signature, write_request::NO_SIGNATURE},
    out::{Plain, end, put, text},
    signature::{MARKER, split},
};

static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(MARKER));
static GEMINI_FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(thought_signature::MARKER));

/// The request without wrapped signatures and the reasoning that they belong to; `None` if it has none.
pub fn without_signatures(route: &Recognized, body: &[u8]) -> Option<Vec<u8>> {
    use Endpoint as E;
    let has_history = matches!(
        route.endpoint,
        E::ChatCompletions | E::Responses | E::Compact | E::Messages | E::GenerateContent | E::CountTokens
    );
    let finder = if route.protocol == Protocol::Gemini { &GEMINI_FINDER } else { &FINDER };
    has_history.then_some(finder)?.find(body)?;

    let mut cleaner = Cleaner { out: Vec::with_capacity(body.len()), has_changed: false };
    cleaner.object(Json::new(body), 0);
    cleaner.out.pop();
    cleaner.has_changed.then_some(cleaner.out)
}

struct Cleaner {
    out: Vec<u8>,
    has_changed: bool,
}

fn is_foreign(item: Json<'_>) -> bool {
    let names = [
        "thought",
        "thoughtSignature",
        "thought_signature",
        "signature",
        "data",
        "encrypted_content",
        "encrypted_index",
    ];
    let [thought, camel, snake, signatures @ ..] = item.pick(names);
    thought.raw() == b"true" && [camel, snake].into_iter().any(thought_signature::is_wrapped)
        || signatures.into_iter().any(|signature| text(signature).starts_with(MARKER.as_bytes()))
}

impl Cleaner {
    /// Copies the request (depth 0), a message (1) or a block (2). Arguments and schemas are never entered.
    fn object(&mut self, object: Json<'_>, depth: u8) {
        let start = self.out.len();
        let is_signed = depth == 1 && object.get("reasoning_details").items().any(is_foreign);
        put!(&mut self.out, "{");
        for member in object.members() {
            let value = member.value;
            let is_cited = *member.key == *b"citations" && value.items().any(is_foreign);
            if is_cited
                || is_signed && matches!(&*member.key, b"reasoning_details" | b"reasoning_content" | b"thinking_blocks")
            {
                self.has_changed = true;
                continue;
            }
            put!(&mut self.out, r#""$":"#, Plain(&member.key));
            match (depth, &*member.key) {
                (0, b"generateContentRequest" | b"generate_content_request") if start == 0 => self.object(value, 0),
                (2, b"thoughtSignature" | b"thought_signature") if thought_signature::is_wrapped(value) => {
                    self.has_changed = true;
                    put!(&mut self.out, r#""$","#, NO_SIGNATURE);
                }
                (0, b"messages" | b"input" | b"contents") | (1, b"content" | b"tool_calls" | b"parts")
                    if value.is_array() =>
                {
                    // Anthropic refuses a message without content.
                    if !self.list(value, depth + 1) && depth == 1 {
                        return self.out.truncate(start);
                    }
                }
                (1.., b"id" | b"call_id" | b"tool_call_id" | b"tool_use_id") if split(text(value)).1.is_some() => {
                    self.has_changed = true;
                    put!(&mut self.out, r#""$","#, split(text(value)).0);
                }
                _ => put!(&mut self.out, "$,", value),
            }
        }
        end(&mut self.out, "},");
    }

    /// Returns `false` if it had items and none is left.
    fn list(&mut self, list: Json<'_>, depth: u8) -> bool {
        put!(&mut self.out, "[");
        let (start, mut had_items) = (self.out.len(), false);
        for item in list.items() {
            had_items = true;
            match () {
                () if is_foreign(item) => self.has_changed = true,
                () if item.is_object() => self.object(item, depth),
                () => put!(&mut self.out, "$,", item),
            }
        }
        let is_kept = !had_items || self.out.len() > start;
        end(&mut self.out, "],");
        is_kept
    }
}
