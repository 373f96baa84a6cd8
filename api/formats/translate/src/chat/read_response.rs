//! Reads a response of Chat, or a chunk of one.

use octelium_llm::json::Json;

use super::details;
use crate::{
    out::{escape, is_filled, text},
    response::{Kind, Response},
};

pub fn read(response: &mut Response, data: Json<'_>) {
    let [choices, urls, pages, kind] = data.pick(["choices", "citations", "search_results", "type"]);
    if !choices.is_set() && !matches!(text(kind), b"" | b"ping") {
        response.leave_out(text(kind));
    }
    let [delta, message] = choices.items().next().unwrap_or_default().pick(["delta", "message"]);
    // Some servers send both: an empty delta in a whole response, and the text so far in a chunk.
    let is_delta =
        !message.is_set() || response.is_stream && delta.is_set() && (is_filled(delta) || !response.blocks.is_empty());
    let names = [
        "reasoning_content",
        "reasoning",
        "reasoning_details",
        "content",
        "refusal",
        "tool_calls",
        "annotations",
        "extra_content",
        "function_call",
        "images",
        "audio",
    ];
    let [reasoning, other_reasoning, details, content, refusal, calls, annotations, mut extra, legacy, images, audio] =
        if is_delta { delta } else { message }.pick(names);
    if !text(audio.get("data")).is_empty() {
        response.leave_out(b"audio");
    }
    // Perplexity repeats its list in each chunk.
    let mut pages = pages.items().skip(response.citations.len());
    for url in urls.items().skip(response.citations.len()) {
        let page = pages.next().filter(|page| page.get("url") == url).unwrap_or_default();
        response.cite(text(url), text(page.get("title")), [0; 2]);
    }
    pages.for_each(|page| response.annotate(page));
    annotations.items().for_each(|annotation| response.annotate(annotation));
    read_reasoning(response, [reasoning, other_reasoning, details], is_filled(calls));
    // Cloudflare parses an answer in JSON.
    let escaped = content.is_object().then(|| escape(content.raw()));
    response.add(Kind::Text, escaped.as_deref().unwrap_or(text(content)));
    for part in content.items() {
        let [kind, words, thinking, summary] = part.pick(["type", "text", "thinking", "summary"]);
        if !matches!(text(kind), b"" | b"text" | b"output_text" | b"thinking" | b"reasoning") {
            response.leave_out(text(kind));
            continue;
        }
        // Mistral's form.
        thinking.items().for_each(|thought| response.add(Kind::Reasoning, text(thought.get("text"))));
        // Databricks' form.
        summary.items().for_each(|thought| response.add(Kind::Reasoning, text(thought.get("text"))));
        response.add(Kind::Text, text(words));
    }
    for url in images.items().map(|image| text(image.get("image_url").get("url"))) {
        match memchr::memchr(b',', url).filter(|_| url.starts_with(b"data:")) {
            Some(comma) => response.add_image(&url[comma + 1..]),
            None => response.leave_out(b"image_url"),
        }
    }
    response.add(Kind::Refusal, text(refusal));
    let [name, arguments] = legacy.pick(["name", "arguments"]).map(text);
    if !(is_filled(calls) || name.is_empty() && arguments.is_empty()) {
        response.name_call(0, b"", name, b"");
        response.add_arguments(0, arguments);
    }
    for call in calls.items() {
        let [index, id, kind, function, own_extra] = call.pick(["index", "id", "type", "function", "extra_content"]);
        let streamed = index.count().filter(|_| is_delta);
        if !function.is_set() && !matches!(text(kind), b"" | b"function") {
            streamed.into_iter().for_each(|number| response.skip(number));
            response.leave_out(text(kind));
            continue;
        }
        match streamed.filter(|number| response.is_skipped(*number)) {
            Some(number) if !text(function.get("name")).is_empty() => response.unskip(number),
            Some(_) => continue,
            None => {}
        }

        // Gemini signs the first call, or else the message.
        let extra = Some(own_extra).filter(|own| own.is_set()).unwrap_or(std::mem::take(&mut extra));
        let signature = text(extra.get("google").get("thought_signature"));
        let [name, arguments] = function.pick(["name", "arguments"]);
        let escaped = arguments.is_object().then(|| escape(arguments.raw()));
        let arguments = escaped.as_deref().unwrap_or(text(arguments));
        if !is_delta {
            response.add_call(text(id), text(name), arguments, signature);
            continue;
        }
        // Without numbers, a name begins a call.
        let unnumbered = || response.new_number().saturating_sub(text(name).is_empty().into());
        let number = index.count().unwrap_or_else(unnumbered);
        response.name_call(number, text(id), text(name), signature);
        response.add_arguments(number, arguments);
    }
}

/// The three members may all have the same text.
fn read_reasoning(response: &mut Response, [content, plain, details]: [Json<'_>; 3], has_calls: bool) {
    let returns = response.shape.returns_reasoning || !text(content).is_empty();
    let add = |response: &mut Response, thought: &[u8]| {
        response.add(Kind::Reasoning, thought);
        if returns && !thought.is_empty() {
            response.sign(b"");
        }
    };
    let thoughts = |detail| Json::pick(detail, ["text", "summary"]).map(text);
    if details.items().flat_map(thoughts).all(<[u8]>::is_empty) {
        add(response, text(if text(content).is_empty() { plain } else { content }));
    }
    for detail in details.items() {
        thoughts(detail).into_iter().for_each(|thought| add(response, thought));
        // Agents take the last block for the answer, and no model insists on a signature that follows its text.
        if has_calls || response.blocks.last().is_none_or(|last| last.kind != Kind::Text) {
            details::sign(response, detail);
        }
    }
}
