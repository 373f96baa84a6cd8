//! Reads a response of `generateContent`. The events of a stream have the same form.

use octelium_llm::json::{Json, Member};

use crate::{
    out::{escape, text},
    response::{Kind, Response, Stop},
};

/// The members of a part that the caller doesn't miss. The provider has run these tools itself, and the text says what came of them.
const IDLE: [&[u8]; 6] =
    [b"thought", b"thoughtSignature", b"executableCode", b"codeExecutionResult", b"toolCall", b"toolResponse"];

pub fn read(response: &mut Response, data: Json<'_>) {
    let [candidates, feedback] = data.pick(["candidates", "promptFeedback"]);
    if feedback.get("blockReason").is_set() {
        response.stop = Stop::Filter;
    }
    let [content, grounding, recited] =
        candidates.items().next().unwrap_or_default().pick(["content", "groundingMetadata", "citationMetadata"]);
    let pages = grounding.get("groundingChunks").items().map(|chunk| chunk.get("web"));
    for page in pages.chain(recited.pick(["citationSources", "citations"]).into_iter().flat_map(Json::items)) {
        let [url, title] = page.pick(["uri", "title"]).map(text);
        response.cite(url, title, [0; 2]);
    }
    for part in content.get("parts").items() {
        let [words, is_thought, signature, call, file] =
            part.pick(["text", "thought", "thoughtSignature", "functionCall", "inlineData"]);
        if text(file.get("mimeType")).starts_with(b"image") {
            // While it thinks, the model draws drafts.
            if is_thought.raw() != b"true" {
                response.add_image(text(file.get("data")));
            }
        } else if file.is_set() {
            response.leave_out(b"inlineData");
        } else if call.is_set() {
            let [id, name, arguments] = call.pick(["id", "name", "args"]);
            let arguments = if arguments.is_set() { escape(arguments.raw()) } else { Vec::new() };
            let mut signature = text(signature);
            let is_custom = response.aliases.get(text(name)).is_some_and(|tool| tool.is_custom);
            if is_custom && response.shape.signs_before_custom_calls && !signature.is_empty() {
                response.sign(std::mem::take(&mut signature));
                response.end_block(None);
            }
            response.add_call(text(id), text(name), &arguments, signature);
        } else {
            if !words.is_set() {
                let is_other = |member: &Member<'_>| member.value.is_set() && !IDLE.contains(&&*member.key);
                part.members().filter(is_other).for_each(|member| response.leave_out(&member.key));
            }
            response.add(if is_thought.raw() == b"true" { Kind::Reasoning } else { Kind::Text }, text(words));
            // Gemini doesn't insist on getting this one back.
            if response.takes_lone_signatures && !text(signature).is_empty() {
                response.sign(text(signature));
                response.end_block(None);
            }
        }
    }
}
