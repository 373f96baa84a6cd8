//! Reads a request of Messages.

use std::borrow::Cow;

use octelium_llm::json::Json;

use crate::{
    losses::{Losses, pick},
    out::{text, word},
    request::{Arguments, Block, Call, Choice, Format, Mark, Part, Request, Role, tool_name},
    search::Search,
    signature::{self, Signer},
};

pub fn read<'a>(body: Json<'a>, losses: &mut Losses) -> Request<'a> {
    let mut request = Request::default();
    let names = [
        "system",
        "messages",
        "tools",
        "tool_choice",
        "stop_sequences",
        "thinking",
        "output_config",
        "output_format",
        "metadata",
    ];
    let [system, messages, tools, choice, stops, thinking, config, beta_format, metadata] =
        pick(body, names, |name, value| request.setting(name, value, losses));
    // The gateway names the caller.
    losses.settings(metadata, ["user_id"]);
    request.stops = stops;
    let [kind, budget, display] = losses.settings(thinking, ["type", "budget_tokens", "display"]);
    request.thinking.is_on = kind.is_set().then(|| !matches!(&*word(kind), "disabled" | "between_tools"));
    request.thinking.budget = budget.count();
    request.thinking.display = Some(text(display));
    let [effort, format] = losses.settings(config, ["effort", "format"]);
    request.thinking.set_effort("effort", effort, losses);
    let format = if format.is_set() { format } else { beta_format };
    request.format = Format::of("output_config.format", format, format, losses);
    if let Format::Schema { is_strict, .. } = &mut request.format {
        *is_strict = true;
    }
    losses.objects("tools", tools, |losses, tool| add_tool(&mut request, tool, losses));
    let [kind, name, is_serial] = losses.settings(choice, ["type", "name", "disable_parallel_tool_use"]);
    request.is_serial = is_serial.raw() == b"true";
    match &*word(kind) {
        "none" => request.choice = Choice::None,
        "any" => request.choice = Choice::Any,
        "tool" => request.choice = Choice::Tool(tool_name(b"", name, losses)),
        kind if kind == "auto" || !choice.is_set() => {}
        _ => losses.parameter("tool_choice"),
    }
    content(&mut request, Role::System, system, losses);
    // Claude Code's note to Anthropic. Bedrock refuses it, and it says nothing to a model.
    request.system.retain(|block| !matches!(block.part, Part::Text(text) if is_billing_note(text)));
    losses.objects("messages", messages, |losses, message| {
        let [role, blocks, clear_at, config] =
            losses.annotated(message, ["role", "content", "clear_at", "output_config"], &[]);
        losses.hint_if("clear_at", clear_at);
        losses.hint_if("output_config", config);
        match &*word(role) {
            "system" => content(&mut request, Role::System, blocks, losses),
            "user" => content(&mut request, Role::User, blocks, losses),
            "assistant" => content(&mut request, Role::Model, blocks, losses),
            _ => losses.invalid("role", "must be user, assistant or system"),
        }
    });
    request
}

pub fn is_billing_note(text: &[u8]) -> bool {
    text.starts_with(b"x-anthropic-billing-header") && !text.contains(&b'\\')
}

fn add_tool<'a>(request: &mut Request<'a>, tool: Json<'a>, losses: &mut Losses) {
    match &*word(tool.get("type")) {
        "custom" | "" => request.add_tool(tool, b"", false, losses),
        // The model gets all definitions at once.
        kind if kind.starts_with("tool_search_tool") => losses.hint("tool_search"),
        _ if let Some(search) = Search::of_tool(tool, losses) => request.search = Some(search),
        kind => losses.parameter(&format!("tools.{kind}")),
    }
}

/// Other providers take only the tools as they are at the end of the conversation.
fn change_tools<'a>(request: &mut Request<'a>, tool: Json<'a>, is_removal: bool, losses: &mut Losses) {
    let [kind, name, definition] = tool.pick(["type", "name", "definition"]);
    let name = match &*word(kind) {
        "tool_reference" => tool_name(b"", name, losses),
        "tool_definition" => {
            add_tool(request, definition, losses);
            tool_name(b"", definition.get("name"), losses)
        }
        kind => return losses.essential(kind),
    };
    if is_removal {
        request.removed.insert(name);
    } else {
        request.removed.remove(&name);
    }
}

fn content<'a>(request: &mut Request<'a>, role: Role, content: Json<'a>, losses: &mut Losses) {
    if let Some(text) = content.escaped() {
        return request.push(role, Part::Text(text).unmarked(), losses);
    }
    losses.objects("content", content, |losses, block| {
        let mark = match &*word(block.get("type")) {
            "tool_use" => {
                let [id, name, input, mark] =
                    losses.annotated(block, ["id", "name", "input", "cache_control"], &["type", "caller"]);
                if !input.is_object() {
                    return losses.invalid("input", "must be an object");
                }
                let (name, arguments) = (tool_name(b"", name, losses), Arguments::Object(input));
                request.push_call(
                    role,
                    text(id),
                    Call { id: Cow::default(), name, arguments, signature: None },
                    losses,
                );
                mark
            }
            "tool_result" => {
                let [id, content, is_error, mark] = losses.annotated(
                    block,
                    ["tool_use_id", "content", "is_error", "cache_control"],
                    &["type", "status"],
                );
                let mut blocks = Vec::new();
                match content.escaped() {
                    Some(text) => blocks.push(Part::Text(text).unmarked()),
                    None => losses.objects("content", content, |losses, block| {
                        each_plain(block, losses, |block, _| blocks.push(block))
                    }),
                }
                request.push_result(text(id), blocks, is_error.raw() == b"true", losses);
                mark
            }
            kind @ ("thinking" | "redacted_thinking") => {
                let [thought, signature, data] = block.pick(["thinking", "signature", "data"]).map(text);
                let is_redacted = kind != "thinking";
                let signature =
                    signature::read(if is_redacted { data } else { signature }, Signer::Claude, is_redacted);
                return request.push(role, Part::Reasoning { text: thought, signature }.unmarked(), losses);
            }
            // Anthropic has run these tools itself, and the text after them says what came of them.
            kind if kind.ends_with("_tool_use") || kind.ends_with("_tool_result") => return losses.hint(kind),
            // The summary that stands for earlier turns.
            "compaction" if !text(block.get("content")).is_empty() => {
                request.push(role, Part::Text(text(block.get("content"))).unmarked(), losses);
                block.get("cache_control")
            }
            kind @ ("tool_addition" | "tool_removal") => {
                return change_tools(request, block.get("tool"), kind == "tool_removal", losses);
            }
            _ => return each_plain(block, losses, |block, losses| request.push(role, block, losses)),
        };
        if let Some(last) = request.turns.last_mut().and_then(|turn| turn.blocks.last_mut()) {
            last.mark = Mark::of(mark).or(last.mark);
        }
    });
}

/// Adds a [`plain`] block, or the texts of a search result.
fn each_plain<'a>(block: Json<'a>, losses: &mut Losses, mut add: impl FnMut(Block<'a>, &mut Losses)) {
    let mut read = |losses: &mut Losses, block| plain(block, losses).into_iter().for_each(|block| add(block, losses));
    if text(block.get("type")) != b"search_result" {
        return read(losses, block);
    }
    for name in ["source", "title", "citations", "cache_control"] {
        losses.hint_if(name, block.get(name));
    }
    losses.objects("content", block.get("content"), read);
}

/// A text, an image or a document.
fn plain<'a>(block: Json<'a>, losses: &mut Losses) -> Option<Block<'a>> {
    let kind = word(block.get("type"));
    // What Claude Code's search for tools has found. The model has all definitions anyway.
    if kind == "tool_reference" {
        return Some(Part::Text(text(block.get("tool_name"))).unmarked());
    }
    if !matches!(&*kind, "text" | "image" | "document") {
        losses.essential(&kind);
        return None;
    }
    let names = ["text", "source", "cache_control", "citations", "title", "context"];
    let [words, source, mark, citations, title, context] = losses.annotated(block, names, &["type", "parsed_output"]);
    for (name, value) in [("citations", citations), ("title", title), ("context", context)] {
        losses.hint_if(name, value);
    }
    let [source_kind, media_type, data, url] = source.pick(["type", "media_type", "data", "url"]);
    let part = match (&*kind, &*word(source_kind)) {
        ("text", _) => Part::Text(losses.text("text", words)),
        (_, "base64") => Part::file(&word(media_type), losses.text("data", data), &kind, losses)?,
        ("image", "url") => Part::url(url, "image", losses)?,
        ("document", "text") => Part::Text(losses.text("data", data)),
        _ => {
            losses.essential(&kind);
            return None;
        }
    };
    Some(Block { part, mark: Mark::of(mark) })
}
