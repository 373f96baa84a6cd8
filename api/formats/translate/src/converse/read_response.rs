//! Reads a response of Converse, or an event of one.

use octelium_llm::json::Json;

use crate::{
    out::{escape, text},
    response::{Kind, Response},
};

/// `kind` is the type of an event, and empty for a whole response.
pub fn read(response: &mut Response, kind: &[u8], data: Json<'_>) {
    let [index, start, delta, output] = data.pick(["contentBlockIndex", "start", "delta", "output"]);
    let number = index.count().unwrap_or_default();
    match kind {
        b"contentBlockStart" => begin(response, number, start, false),
        b"contentBlockDelta" if response.is_skipped(number) => {}
        b"contentBlockDelta" => _ = block(response, number, delta, false),
        b"contentBlockStop" => response.end_block(Some(number)),
        b"messageStart" | b"messageStop" | b"metadata" => {}
        b"" => {
            for (number, one) in (0..).zip(output.get("message").get("content").items()) {
                begin(response, number, one, true);
                response.end_block(Some(number));
            }
        }
        _ => response.leave_out(kind),
    }
}

fn begin(response: &mut Response, number: u64, start: Json<'_>, is_whole: bool) {
    response.unskip(number);
    if !block(response, number, start, is_whole) {
        response.skip(number);
    }
}

/// Returns `false` for one that is left out.
fn block(response: &mut Response, number: u64, block: Json<'_>, is_whole: bool) -> bool {
    let known @ [words, reasoning, call, cited, citation] =
        block.pick(["text", "reasoningContent", "toolUse", "citationsContent", "citation"]);
    if !known.into_iter().any(Json::is_set)
        && let Some(other) = block.members().find(|member| member.value.is_set())
    {
        // The provider has run that tool itself, and the text says what came of it.
        if *other.key != *b"toolResult" {
            response.leave_out(&other.key);
        }
        return false;
    }

    cited.get("content").items().for_each(|part| response.add(Kind::Text, text(part.get("text"))));
    for citation in cited.get("citations").items().chain(citation.is_set().then_some(citation)) {
        response.cite(text(citation.get("location").get("web").get("url")), text(citation.get("title")), [0; 2]);
    }
    response.add(Kind::Text, text(words));
    response.add_redacted(text(reasoning.get("redactedContent")));
    let [thought, signature] =
        if is_whole { reasoning.get("reasoningText") } else { reasoning }.pick(["text", "signature"]);
    response.add(Kind::Reasoning, text(thought));
    response.sign(text(signature));
    if text(call.get("type")) == b"server_tool_use" {
        response.skip(number);
    } else if call.is_set() {
        let [id, name, input] = call.pick(["toolUseId", "name", "input"]);
        response.name_call(number, text(id), text(name), b"");
        let escaped = (is_whole && input.is_set()).then(|| escape(input.raw()));
        response.add_arguments(number, escaped.as_deref().unwrap_or(text(input)));
    }
    true
}
