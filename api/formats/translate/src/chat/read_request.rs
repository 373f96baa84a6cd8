//! Reads a request of Chat.

use std::borrow::Cow;

use octelium_llm::json::Json;

use crate::{
    losses::{Losses, pick},
    out::{is_filled, text, word},
    request::{Arguments, Block, Call, Format, Mark, Part, Request, Role, tool_name},
    search::Search,
    signature::{self, Signature, Signer},
};

/// What clients copy from a response into the history. `prefix` asks for what an assistant's last message means anyway.
const IDLE: &[&str] = &[
    "annotations",
    "parsed",
    "reasoning",
    "prefix",
    "extra_content",
    "thought_signature",
    "provider_specific_fields",
    "id",
];

pub fn read<'a>(body: Json<'a>, losses: &mut Losses) -> Request<'a> {
    let mut request = Request::default();
    let names = [
        "messages",
        "tools",
        "tool_choice",
        "functions",
        "function_call",
        "stop",
        "response_format",
        "stream_options",
        "web_search_options",
        "reasoning_effort",
        "reasoning",
        "thinking",
        "output_config",
        "thinkingConfig",
    ];
    let [messages, tools, choice, functions, function_call, stops, format, options, search, thinking @ ..] =
        pick(body, names, |name, value| request.setting(name, value, losses));
    request.stops = stops;
    request.thinking = super::thinking::read(thinking, losses);
    request.search = Search::of(search, losses);
    match request.search {
        None if is_filled(search) => losses.parameter("web_search_options"),
        None if search.is_set() => losses.hint("web_search_options"),
        _ => {}
    }
    request.shape.has_thinking_blocks = losses.capabilities.follows_litellm;
    request.format = Format::of("response_format", format, format.get("json_schema"), losses);
    request.shape.has_usage = options.get("include_usage").raw() == b"true";
    request.shape.is_legacy = is_filled(functions) && !is_filled(tools);
    request.is_serial |= request.shape.is_legacy;
    losses.objects("functions", functions, |losses, function| request.add_tool(function, b"", false, losses));
    losses.objects("tools", tools, |losses, tool| match &*word(tool.get("type")) {
        kind @ ("function" | "custom" | "") => {
            let kind = if kind.is_empty() { "function" } else { kind };
            let [definition, mark, _] = losses.settings(tool, [kind, "cache_control", "type"]);
            request.add_tool(definition, b"", kind == "custom", losses);
            request.tools.last_mut().into_iter().for_each(|tool| tool.mark = tool.mark.or(Mark::of(mark)));
        }
        _ if let Some(search) = Search::of_tool(tool, losses) => request.search = Some(search),
        _ => losses.parameter("tools"),
    });
    request.choose(if choice.is_set() { choice } else { function_call }, losses);
    losses.objects("messages", messages, |losses, one| message(&mut request, one, losses));
    request
}

fn message<'a>(request: &mut Request<'a>, message: Json<'a>, losses: &mut Losses) {
    let names = [
        "role",
        "content",
        "name",
        "tool_calls",
        "tool_call_id",
        "function_call",
        "refusal",
        "reasoning_content",
        "reasoning_details",
        "cache_control",
        "images",
        "thinking_blocks",
    ];
    let [role, content, name, calls, call_id, function_call, refusal, reasoning, details, mark, images, thoughts] =
        losses.annotated(message, names, IDLE);
    let mut blocks = parts(content, losses);
    for block in parts(images, losses) {
        // The record of the call would lack a text in this place.
        if matches!(block.part, Part::Text(_)) {
            losses.essential("images");
        } else {
            blocks.push(block);
        }
    }
    blocks.last_mut().into_iter().for_each(|block| block.mark = block.mark.or(Mark::of(mark)));
    let role = match &*word(role) {
        "system" | "developer" => Role::System,
        "user" => Role::User,
        "assistant" => Role::Model,
        "tool" => return request.push_result(text(call_id), blocks, false, losses),
        // A legacy call has no ID but its name.
        "function" => return request.push_result(text(name), blocks, false, losses),
        _ => return losses.invalid("role", "must be system, developer, user, assistant or tool"),
    };
    losses.hint_if("name", name);
    losses.objects("reasoning_details", details, |losses, detail| {
        let [thought, signature] = detail.pick(["text", "signature"]).map(text);
        let signature = signature::read(signature, Signer::Nobody, false);
        request.push(role, Part::Reasoning { text: thought, signature }.unmarked(), losses);
    });
    if !is_filled(details) && is_filled(thoughts) && request.shape.has_thinking_blocks {
        losses.objects("thinking_blocks", thoughts, |losses, block| {
            let [thought, signature, data] = block.pick(["thinking", "signature", "data"]).map(text);
            let is_redacted = !data.is_empty();
            let signature = signature::read(if is_redacted { data } else { signature }, Signer::Claude, is_redacted);
            request.push(role, Part::Reasoning { text: thought, signature }.unmarked(), losses);
        });
    } else if !is_filled(details) && !text(reasoning).is_empty() {
        let part = Part::Reasoning { text: text(reasoning), signature: Signature::default() };
        request.push(role, part.unmarked(), losses);
    }
    for block in blocks.into_iter().chain([Part::Text(text(refusal)).unmarked()]) {
        request.push(role, block, losses);
    }
    let mut call = |id: Json<'a>, function: Json<'a>, is_custom: bool, extra: Json<'a>, losses: &mut Losses| {
        let [name, arguments, input] =
            losses.annotated(function, ["name", "arguments", "input"], &["parsed_arguments"]);
        let arguments = match () {
            () if is_custom => Arguments::Custom(losses.text("input", input)),
            () if arguments.is_object() => Arguments::Object(arguments),
            () => Arguments::Text(losses.text("arguments", arguments)),
        };
        let signature = extra.get("google").get("thought_signature").escaped();
        let signature =
            signature.map(|data| Signature { signer: Signer::Nobody, is_redacted: false, data: data.into() });
        let call = Call { id: Cow::default(), name: tool_name(b"", name, losses), arguments, signature };
        request.push_call(role, text(id), call, losses);
    };
    if !text(function_call.get("name")).is_empty() {
        call(function_call.get("name"), function_call, false, Json::default(), losses);
    }
    losses.objects("tool_calls", calls, |losses, one| {
        let [id, function, custom, extra] = losses.annotated(
            one,
            ["id", "function", "custom", "extra_content"],
            &["type", "index", "provider_specific_fields"],
        );
        call(id, if custom.is_set() { custom } else { function }, custom.is_set(), extra, losses);
    });
}

fn parts<'a>(content: Json<'a>, losses: &mut Losses) -> Vec<Block<'a>> {
    if let Some(text) = content.escaped() {
        return vec![Part::Text(text).unmarked()];
    }
    let mut blocks = Vec::new();
    losses.objects("content", content, |losses, part| {
        let kind = word(part.get("type"));
        // LiteLLM's way to show Bedrock's guardrail only some texts. Here it reads all.
        let kind = if kind == "guarded_text" { Cow::Borrowed("text") } else { kind };
        // Mistral's reasoning.
        if kind == "thinking" {
            return losses.hint("thinking");
        }
        let [value, mark, breakpoint] =
            losses.annotated(part, [&kind, "cache_control", "prompt_cache_breakpoint"], &["type", "index"]);
        let part = match &*kind {
            "text" | "refusal" => Some(Part::Text(losses.text(&kind, value))),
            "image_url" if value.is_object() => {
                let [url, detail] = losses.settings(value, ["url", "detail"]);
                if word(detail) != "auto" {
                    losses.hint_if("detail", detail);
                }
                Part::url(url, "image_url", losses)
            }
            "image_url" => Part::url(value, "image_url", losses),
            "input_audio" => Part::audio(value, losses),
            "video_url" | "audio_url" if text(value.get("url")).starts_with(b"data:") => {
                Part::url(value.get("url"), &kind, losses)
            }
            "document_url" if text(value).starts_with(b"data:") => Part::url(value, "file", losses),
            "file" if value.get("file_data").is_set() => Part::url(value.get("file_data"), "file", losses),
            _ => return losses.essential(&kind),
        };
        blocks.extend(part.map(|part| Block { part, mark: Mark::of(mark).or(Mark::of(breakpoint)) }));
    });
    blocks
}
