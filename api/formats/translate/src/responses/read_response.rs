//! Reads a response of Responses, or an event of one.

use octelium_llm::json::Json;

use crate::{
    out::{text, word},
    response::{Kind, Response},
};

/// What stands between the parts of a summary.
const GAP: &[u8] = br"\n\n";

/// Later events repeat what the deltas have said, but some items come without deltas.
#[derive(Debug, Default)]
pub struct Progress {
    /// The highest number of an item that has had a delta.
    streamed: Option<u64>,
}

pub fn read(response: &mut Response, progress: &mut Progress, data: Json<'_>) {
    let [kind, index, delta, item, whole, summary_index] =
        data.pick(["type", "output_index", "delta", "item", "response", "summary_index"]);
    let (number, delta) = (index.count().unwrap_or_default(), text(delta));
    if !delta.is_empty() {
        progress.streamed = progress.streamed.max(Some(number));
    }
    match text(kind).strip_prefix(b"response.").unwrap_or_default() {
        b"output_text.delta" => response.add(Kind::Text, delta),
        b"refusal.delta" => response.add(Kind::Refusal, delta),
        b"reasoning_summary_text.delta" | b"reasoning_text.delta" => response.add(Kind::Reasoning, delta),
        b"reasoning_summary_part.added" if summary_index.count() > Some(0) => response.add(Kind::Reasoning, GAP),
        b"function_call_arguments.delta" => response.add_arguments(number, delta),
        b"created" => response.name(&word(whole.get("id")), &word(whole.get("model"))),
        b"output_item.added" if text(item.get("type")) == b"function_call" => name_call(response, number, item),
        b"output_item.done" => complete(response, number, item, progress.streamed >= Some(number)),
        b"" | b"completed" | b"incomplete" if response.blocks.is_empty() => {
            let output = if whole.is_set() { whole } else { data }.get("output");
            (0..).zip(output.items()).for_each(|(number, item)| complete(response, number, item, false));
        }
        _ => {}
    }
}

fn name_call(response: &mut Response, number: u64, item: Json<'_>) {
    let [id, name] = item.pick(["call_id", "name"]).map(text);
    response.name_call(number, id, name, b"");
}

fn complete(response: &mut Response, number: u64, item: Json<'_>, is_streamed: bool) {
    let [kind, id, content, summary, encrypted, arguments] =
        item.pick(["type", "id", "content", "summary", "encrypted_content", "arguments"]);
    let unsent = |value| if is_streamed { &[][..] } else { text(value) };
    match text(kind) {
        b"message" => {
            for part in content.items() {
                let [words, refusal, annotations] = part.pick(["text", "refusal", "annotations"]);
                response.add(Kind::Text, unsent(words));
                annotations.items().for_each(|annotation| response.annotate(annotation));
                response.add(Kind::Refusal, unsent(refusal));
            }
        }
        b"reasoning" => {
            let parts = summary.items().chain(content.items()).map(|part| unsent(part.get("text")));
            response.add(Kind::Reasoning, &parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join(GAP));
            // The item needs its ID when it comes back.
            if !text(encrypted).is_empty() {
                response.sign(&[text(id), b" ", text(encrypted)].concat());
            }
        }
        b"function_call" => {
            name_call(response, number, item);
            response.add_arguments(number, unsent(arguments));
        }
        b"image_generation_call" | b"custom_tool_call" => {
            response.fault = Some("the response has an item that can't be translated");
        }
        // The provider's own searches and the like. The message has what came of them.
        _ => {}
    }
    response.end_block(Some(number));
}
