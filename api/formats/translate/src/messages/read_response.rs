//! Reads a response of Messages, or an event of one. A delta says what it is, so it needs no start: llama.cpp omits some.

use octelium_llm::json::Json;

use crate::{
    out::{escape, is_filled, text},
    response::{Kind, Response},
};

pub fn read(response: &mut Response, data: Json<'_>) {
    let [kind, index, delta, start, content] = data.pick(["type", "index", "delta", "content_block", "content"]);
    let number = index.count().unwrap_or_default();
    match text(kind) {
        b"content_block_start" => block(response, number, start),
        b"content_block_delta" if response.is_skipped(number) => response.has_dropped_event = true,
        b"content_block_delta" => {
            let [kind, citation, pieces @ ..] =
                delta.pick(["type", "citation", "text", "thinking", "signature", "partial_json"]);
            let kind = text(kind);
            let name = kind.strip_suffix(b"_delta").unwrap_or(kind);
            if !matches!(name, b"" | b"text" | b"thinking" | b"signature" | b"input_json" | b"citations") {
                return response.leave_out(kind);
            }

            let [words, thought, signature, arguments] = pieces.map(text);
            if citation.is_set() {
                response.annotate(citation);
            }
            response.add(Kind::Text, words);
            response.add(Kind::Reasoning, thought);
            response.sign(signature);
            response.add_arguments(number, arguments);
        }
        b"content_block_stop" => response.end_block(Some(number)),
        b"message_start" | b"message_delta" | b"message_stop" | b"ping" => {}
        kind if response.is_stream && !matches!(kind, b"" | b"message") => response.leave_out(kind),
        _ => {
            for (number, one) in (0..).zip(content.items()) {
                block(response, number, one);
                response.end_block(Some(number));
            }
        }
    }
}

fn block(response: &mut Response, number: u64, block: Json<'_>) {
    let [kind, words, thought, signature, data, id, name, input, citations] =
        block.pick(["type", "text", "thinking", "signature", "data", "id", "name", "input", "citations"]);
    response.unskip(number);
    match text(kind) {
        b"text" => {
            response.add(Kind::Text, text(words));
            citations.items().for_each(|citation| response.annotate(citation));
        }
        b"thinking" => {
            response.add(Kind::Reasoning, text(thought));
            response.sign(text(signature));
        }
        b"redacted_thinking" => response.add_redacted(text(data)),
        b"tool_use" => {
            response.name_call(number, text(id), text(name), b"");
            if is_filled(input) {
                response.add_arguments(number, &escape(input.raw()));
            }
        }
        // The provider has run these itself, and the text says what came of them.
        kind if kind.ends_with(b"_tool_use") || kind.ends_with(b"_tool_result") => response.skip(number),
        kind => {
            response.skip(number);
            response.leave_out(kind);
        }
    }
}
