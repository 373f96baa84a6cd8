//! Reads a response of Chat, or a chunk of one.

use octelium_llm::json::Json;

use crate::{
    out::{escape, text},
    response::{Kind, Response},
};

pub fn read(response: &mut Response, data: Json<'_>) {
    let choice = data.get("choices").items().next().unwrap_or_default();
    let [delta, message] = choice.pick(["delta", "message"]);
    let names = ["reasoning_content", "reasoning", "content", "refusal", "tool_calls"];
    let [reasoning, other_reasoning, content, refusal, calls] =
        if delta.is_set() { delta } else { message }.pick(names);
    if text(reasoning).is_empty() {
        response.add(Kind::Reasoning, text(other_reasoning));
    } else {
        response.add(Kind::Reasoning, text(reasoning));
        response.sign(b"");
    }
    response.add(Kind::Text, text(content));
    // Mistral's form.
    for part in content.items() {
        let [words, thinking] = part.pick(["text", "thinking"]);
        thinking.items().for_each(|thought| response.add(Kind::Reasoning, text(thought.get("text"))));
        response.add(Kind::Text, text(words));
    }
    response.add(Kind::Refusal, text(refusal));
    for call in calls.items() {
        let [index, id, function] = call.pick(["index", "id", "function"]);
        let [name, arguments] = function.pick(["name", "arguments"]);
        let escaped = arguments.is_object().then(|| escape(arguments.raw()));
        let arguments = escaped.as_deref().unwrap_or(text(arguments));
        if !delta.is_set() {
            response.add_call(text(id), text(name), arguments, b"");
            continue;
        }
        // Without numbers, a name begins a call.
        let unnumbered = || response.new_number().saturating_sub(text(name).is_empty().into());
        let number = index.count().unwrap_or_else(unnumbered);
        response.name_call(number, text(id), text(name), b"");
        response.add_arguments(number, arguments);
    }
}
