//! Reads a request of Responses.

use std::borrow::Cow;

use octelium_llm::json::Json;

use crate::{
    conversation::compaction,
    losses::{Losses, pick},
    media::images,
    out::{Text, put, text, word},
    request::{Arguments, Block, Call, Choice, Format, Mark, Part, Request, Role, Thinking, tool_name},
    search::Search,
    signature::{self, Signer},
};

/// The members of items that are only OpenAI's own bookkeeping.
const IDLE: &[&str] = &[
    "type",
    "id",
    "status",
    "phase",
    "caller",
    "parsed_arguments",
    "encrypted_function_args",
    "agent",
    "internal_chat_message_metadata_passthrough",
];

/// Stands for what one of OpenAI's models has written to another agent.
const ENCRYPTED: &[u8] = b"[This message is encrypted for another model.]";

/// `is_compaction`: it came by `/v1/responses/compact`.
pub fn read<'a>(body: Json<'a>, is_compaction: bool, losses: &mut Losses) -> Request<'a> {
    let mut request = Request::default();
    request.shape.signs_before_custom_calls = true;
    let names =
        ["instructions", "input", "tools", "tool_choice", "reasoning", "text", "include", "stream_options", "store"];
    let [instructions, input, tools, choice, reasoning, output, include, ..] =
        pick(body, names, |name, value| request.setting(name, value, losses));
    // Whatever reasoning a provider shows becomes the summary.
    let [effort, _] = losses.settings(reasoning, ["effort", "summary"]);
    request.thinking = Thinking::of_effort("reasoning", effort, losses);
    let [format] = losses.settings(output, ["format"]);
    request.format = Format::of("text.format", format, format, losses);
    for included in include.items() {
        match &*word(included) {
            "reasoning.encrypted_content" => {}
            "message.output_text.logprobs" => losses.parameter("logprobs"),
            _ => losses.hint("include"),
        }
    }
    add_tools(&mut request, tools, b"", losses);
    let instructions = losses.text("instructions", instructions);
    request.push(Role::System, Part::Text(instructions).unmarked(), losses);
    match input.escaped() {
        Some(text) => request.push(Role::User, Part::Text(text).unmarked(), losses),
        None => losses.objects("input", input, |losses, one| item(&mut request, one, losses)),
    }
    request.choose(choice, losses);
    if is_compaction || compaction::is_triggered(body.raw()) {
        request.push(Role::User, Part::Text(compaction::INSTRUCTION.as_bytes()).unmarked(), losses);
        (request.choice, request.format) = (Choice::None, Format::Text);
    }
    // An earlier one must not end the conversation for good, but the last is what the model is to answer.
    let last = request.turns.last().and_then(|turn| turn.blocks.last());
    if last.is_some_and(|block| matches!(block.part, Part::Text(ENCRYPTED))) {
        losses
            .invalid("encrypted_content", "can only be read by the provider that wrote it; give all agents its models");
    }
    request
}

fn add_tools<'a>(request: &mut Request<'a>, tools: Json<'a>, namespace: Text<'a>, losses: &mut Losses) {
    losses.objects("tools", tools, |losses, tool| match &*word(tool.get("type")) {
        kind @ ("function" | "custom" | "") => request.add_tool(tool, namespace, kind == "custom", losses),
        "namespace" if namespace.is_empty() && !text(tool.get("name")).is_empty() => {
            let [name, description, tools, _] = losses.settings(tool, ["name", "description", "tools", "type"]);
            let first = request.tools.len();
            add_tools(request, tools, text(name), losses);
            // The model reads all descriptions, so it is enough that one has that of the namespace.
            if let Some(tool) = request.tools.get_mut(first).filter(|_| !text(description).is_empty()) {
                put!(tool.description.to_mut(), r"\n\nAbout the tools of $: $", text(name), text(description));
            }
        }
        _ if let Some(search) = Search::of_tool(tool, losses) => request.search = Some(search),
        // Codex offers these by default.
        kind if kind.starts_with("web_search") => losses.hint("web_search"),
        "tool_search" => losses.hint("tool_search"),
        "image_generation" if losses.capabilities.makes_images => {
            let [_, mask] = losses.settings(tool, ["type", "input_image_mask"]);
            if mask.is_set() {
                losses.essential("input_image_mask");
            }
            request.wants_images = true;
        }
        kind => losses.parameter(&format!("tools.{kind}")),
    });
}

fn item<'a>(request: &mut Request<'a>, item: Json<'a>, losses: &mut Losses) {
    let [kind, role] = item.pick(["type", "role"]);
    match &*word(kind) {
        "message" | "" if role.is_set() => {
            let role = match &*word(role) {
                "system" | "developer" => Role::System,
                "user" => Role::User,
                "assistant" => Role::Model,
                _ => return losses.invalid("role", "must be system, developer, user or assistant"),
            };
            let [content, _] = losses.annotated(item, ["content", "role"], IDLE);
            parts(content, losses).into_iter().for_each(|block| request.push(role, block, losses));
        }
        // Its text names the sender.
        "agent_message" => {
            let [content, ..] = losses.annotated(item, ["content", "author", "recipient"], IDLE);
            parts(content, losses).into_iter().for_each(|block| request.push(Role::User, block, losses));
        }
        kind @ ("function_call" | "custom_tool_call") => {
            let [id, name, namespace, arguments, input] =
                losses.annotated(item, ["call_id", "name", "namespace", "arguments", "input"], IDLE);
            let arguments = match kind {
                "function_call" => Arguments::Text(losses.text("arguments", arguments)),
                _ => Arguments::Custom(losses.text("input", input)),
            };
            let name = tool_name(text(namespace), name, losses);
            request.push_call(
                Role::Model,
                text(id),
                Call { id: Cow::default(), name, arguments, signature: None },
                losses,
            );
        }
        "function_call_output" | "custom_tool_call_output" => {
            let [id, output, ..] = losses.annotated(item, ["call_id", "output", "name", "namespace"], IDLE);
            request.push_result(text(id), parts(output, losses), false, losses);
        }
        "reasoning" => {
            let [summary, encrypted] = item.pick(["summary", "encrypted_content"]);
            let thought = text(summary.items().next().unwrap_or_default().get("text"));
            let signature = signature::read(text(encrypted), Signer::Nobody, false);
            request.push(Role::Model, Part::Reasoning { text: thought, signature }.unmarked(), losses);
        }
        "additional_tools" | "tool_search_output" => add_tools(request, item.get("tools"), b"", losses),
        "image_generation_call" if !text(item.get("result")).is_empty() => {
            let data = text(item.get("result"));
            request.push(Role::Model, Part::File { media_type: images::media_type(data), data }.unmarked(), losses);
        }
        "compaction_trigger" => {}
        "tool_search_call" => losses.hint("tool_search"),
        "web_search_call" => losses.hint("web_search"),
        "item_reference" | "" => losses.invalid(
            "input",
            "names what another provider has stored; send the whole item, or set `store` to false in your SDK",
        ),
        kind => losses.essential(kind),
    }
}

fn parts<'a>(content: Json<'a>, losses: &mut Losses) -> Vec<Block<'a>> {
    if let Some(text) = content.escaped() {
        return vec![Part::Text(text).unmarked()];
    }
    let mut blocks = Vec::new();
    losses.objects("content", content, |losses, part| {
        let names = [
            "type",
            "text",
            "refusal",
            "image_url",
            "file_data",
            "input_audio",
            "detail",
            "prompt_cache_breakpoint",
            "cache_control",
        ];
        let [kind, words, refusal, image, file, audio, detail, breakpoint, mark] =
            losses.annotated(part, names, &["annotations", "logprobs", "parsed", "filename", "encrypted_content"]);
        if word(detail) != "auto" {
            losses.hint_if("detail", detail);
        }
        let part = match &*word(kind) {
            "input_text" | "output_text" | "text" => Some(Part::Text(losses.text("text", words))),
            "encrypted_content" => {
                losses.hint("encrypted_content");
                Some(Part::Text(ENCRYPTED))
            }
            "refusal" => Some(Part::Text(losses.text("refusal", refusal))),
            "input_image" if image.is_set() => Part::url(image, "image_url", losses),
            "input_audio" => Part::audio(audio, losses),
            "input_file" if file.is_set() => Part::url(file, "file_data", losses),
            kind => return losses.essential(kind),
        };
        blocks.extend(part.map(|part| Block { part, mark: Mark::of(mark).or(Mark::of(breakpoint)) }));
    });
    blocks
}
