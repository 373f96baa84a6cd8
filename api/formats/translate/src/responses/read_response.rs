//! Reads a response of Responses, or an event of one.

use octelium_llm::json::Json;

use crate::{
    out::{text, word},
    response::{Kind, Response},
};

/// What stands between the parts of a summary.
const GAP: &[u8] = br"\n\n";

/// What the names of the events begin with that only repeat something, or say how far the response is.
const FAMILIES: [&[u8]; 14] = [
    b"",
    b"keepalive",
    b"ping",
    b"queued",
    b"in_progress",
    b"completed",
    b"incomplete",
    b"content_part",
    b"output_text",
    b"refusal",
    b"reasoning_summary_part",
    b"reasoning_summary_text",
    b"reasoning_text",
    b"function_call_arguments",
];
/// The items of tools that the provider has run itself. The message has what came of them.
const HOSTED: [&[u8]; 5] =
    [b"web_search_call", b"file_search_call", b"code_interpreter_call", b"mcp_list_tools", b"mcp_call"];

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
    let name = text(kind).strip_prefix(b"response.").unwrap_or(text(kind));
    if index.is_set() && response.is_skipped(number) && !name.starts_with(b"output_item.") {
        return;
    }
    let mut piece = || {
        progress.streamed = progress.streamed.max((!delta.is_empty()).then_some(number));
        delta
    };
    match name {
        b"output_text.delta" => response.add(Kind::Text, piece()),
        b"refusal.delta" => response.add(Kind::Refusal, piece()),
        b"reasoning_summary_text.delta" | b"reasoning_text.delta" => response.add(Kind::Reasoning, piece()),
        b"reasoning_summary_part.added" if summary_index.count() > Some(0) => response.add(Kind::Reasoning, GAP),
        b"function_call_arguments.delta" => response.add_arguments(number, piece()),
        b"created" => response.name(&word(whole.get("id")), &word(whole.get("model"))),
        b"output_item.added" => {
            response.unskip(number);
            match text(item.get("type")) {
                b"function_call" => name_call(response, number, item),
                b"" | b"message" | b"reasoning" => {}
                kind => skip(response, number, kind),
            }
        }
        b"output_item.done" => complete(response, number, item, progress.streamed >= Some(number)),
        _ if response.blocks.is_empty()
            && (!response.is_stream || matches!(name, b"" | b"completed" | b"incomplete")) =>
        {
            let output = if whole.is_set() { whole } else { data }.get("output");
            (0..).zip(output.items()).for_each(|(number, item)| complete(response, number, item, false));
        }
        _ if name.split(|byte| *byte == b'.').next().is_some_and(|family| FAMILIES.contains(&family)) => {}
        _ => response.leave_out(name),
    }
}

fn skip(response: &mut Response, number: u64, kind: &[u8]) {
    response.skip(number);
    if !HOSTED.contains(&kind) {
        response.leave_out(kind);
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
                let [kind, words, refusal, annotations] = part.pick(["type", "text", "refusal", "annotations"]);
                if !matches!(text(kind), b"" | b"output_text" | b"text" | b"refusal") {
                    response.leave_out(text(kind));
                    continue;
                }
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
            response.unskip(number);
            name_call(response, number, item);
            response.add_arguments(number, unsent(arguments));
        }
        kind => skip(response, number, kind),
    }
    response.end_block(Some(number));
}
