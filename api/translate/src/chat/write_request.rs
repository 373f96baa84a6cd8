//! Writes a request of Chat.

use octelium_llm::json::Json;

use crate::{
    Target,
    losses::Losses,
    out::{Plain, end, list_member, put, text_member},
    request::{Block, Choice, Format, Ids, PDF, Part, Request, Role, write_texts},
    signature::Signer,
};

const IDS: Ids = Ids { bytes_max: 40, is_plain: false };
/// Ten levels of objects, which is OpenAI's limit, and the `properties` between them.
const STRICT_DEPTH_MAX: usize = 24;

pub fn write(out: &mut Vec<u8>, request: &mut Request<'_>, target: &Target<'_>, losses: &mut Losses) {
    request.settle(Signer::Chat, IDS, losses);
    put!(out, r#"{"model":"$","messages":["#, Plain(target.model.as_bytes()));
    if !request.system.is_empty() {
        put!(out, r#"{"role":"system","content":""#);
        write_texts(out, &request.system);
        put!(out, r#""},"#);
    }
    for turn in &request.turns {
        if turn.role == Role::Model { assistant(out, &turn.blocks) } else { user(out, &turn.blocks) }
    }
    end(out, "],");
    tools(out, request, losses);
    if let Some(limit) = request.limit(target) {
        put!(out, r#""max_completion_tokens":$,"#, limit);
    }
    request.write_sampling(
        out,
        ["temperature", "top_p", "", "seed", "frequency_penalty", "presence_penalty"],
        2,
        losses,
    );
    request.write_stops(out, "stop", 4, losses);
    match (request.thinking.is_on, request.thinking.as_effort()) {
        // Callers of Messages switch thinking off by habit, and most models refuse `none`.
        (Some(false), _) if request.thinking.display.is_some() => losses.hint("thinking"),
        (Some(false), _) => put!(out, r#""reasoning_effort":"none","#),
        (_, effort) => text_member(out, "reasoning_effort", effort.unwrap_or_default().as_bytes()),
    }
    match request.format {
        Format::Text => {}
        Format::Object(_) => put!(out, r#""response_format":{"type":"json_object"},"#),
        Format::Schema { name, description, schema, is_strict } => {
            let name = if name.is_empty() { b"response" } else { name };
            put!(out, r#""response_format":{"type":"json_schema","json_schema":{"name":"$","schema":$,"#, name, schema);
            text_member(out, "description", description);
            strict(out, is_strict, schema, losses);
            end(out, "}},");
        }
    }
    request.drop_marks(losses);
    if let Some(id) = target.caller_id {
        put!(out, r#""safety_identifier":"$","#, Plain(id.as_bytes()));
    }
    if request.is_stream {
        put!(out, r#""stream":true,"stream_options":{"include_usage":true}"#);
    }
    end(out, "}");
}

fn tools(out: &mut Vec<u8>, request: &Request<'_>, losses: &mut Losses) {
    if request.tools.is_empty() {
        return;
    }
    put!(out, r#""tools":["#);
    for tool in &request.tools {
        put!(out, r#"{"type":"function","function":{"name":"$","#, tool.name);
        text_member(out, "description", &tool.description);
        put!(out, r#""parameters":$,"#, tool.schema);
        strict(out, tool.is_strict, tool.schema, losses);
        end(out, "}},");
    }
    end(out, "],");
    match &request.choice {
        Choice::Auto => {}
        Choice::None => put!(out, r#""tool_choice":"none","#),
        Choice::Any => put!(out, r#""tool_choice":"required","#),
        Choice::Tool(name) => put!(out, r#""tool_choice":{"type":"function","function":{"name":"$"}},"#, name),
    }
    if request.is_serial {
        put!(out, r#""parallel_tool_calls":false,"#);
    }
}

fn strict(out: &mut Vec<u8>, is_strict: bool, schema: Json<'_>, losses: &mut Losses) {
    match is_strict {
        true if is_closed(schema, STRICT_DEPTH_MAX) => put!(out, r#""strict":true,"#),
        true => losses.hint("strict"),
        false => {}
    }
}

/// OpenAI refuses a strict schema with an object that has optional or additional members.
fn is_closed(schema: Json<'_>, depth_left: usize) -> bool {
    let [properties, required, additional] = schema.pick(["properties", "required", "additionalProperties"]);
    let is_open = additional.raw() != b"false" || properties.members().count() != required.items().count();
    let mut inner = schema.members().map(|member| member.value).chain(schema.items());
    !(properties.is_object() && is_open) && inner.all(|inner| depth_left > 0 && is_closed(inner, depth_left - 1))
}

fn assistant(out: &mut Vec<u8>, blocks: &[Block<'_>]) {
    // Some servers refuse `null`, which OpenAI itself sends beside calls.
    put!(out, r#"{"role":"assistant","content":""#);
    write_texts(out, blocks);
    put!(out, r#"","#);
    let thoughts = blocks.iter().filter_map(|block| match block.part {
        Part::Reasoning { text, .. } => Some(text),
        _ => None,
    });
    text_member(out, "reasoning_content", &thoughts.collect::<Vec<_>>().concat());
    list_member(out, "tool_calls", |out| {
        for block in blocks {
            if let Part::Call(call) = &block.part {
                put!(out, r#"{"id":"$","type":"function","function":{"name":"$","arguments":""#, call.id, call.name);
                call.arguments.write_text(out);
                put!(out, r#""}},"#);
            }
        }
    });
    end(out, "},");
}

fn user(out: &mut Vec<u8>, blocks: &[Block<'_>]) {
    let mut parts = Vec::new();
    for block in blocks {
        let Part::Result(outcome) = &block.part else {
            parts.push(&block.part);
            continue;
        };
        let error = if outcome.is_error { "Error: " } else { "" };
        put!(out, r#"{"role":"tool","tool_call_id":"$","content":"$"#, outcome.id, error);
        write_texts(out, &outcome.blocks);
        put!(out, r#""},"#);
        // The message of a tool has only text.
        parts.extend(outcome.blocks.iter().map(|block| &block.part).filter(|part| !matches!(part, Part::Text(_))));
    }
    match parts[..] {
        [] => return,
        [Part::Text(text)] => return put!(out, r#"{"role":"user","content":"$"},"#, text),
        _ => put!(out, r#"{"role":"user","content":["#),
    }
    for part in parts {
        match *part {
            Part::Text(text) => put!(out, r#"{"type":"text","text":"$"},"#, text),
            Part::File { media_type: PDF, data } => {
                put!(
                    out,
                    r#"{"type":"file","file":{"filename":"document.pdf","file_data":"data:$;base64,$"}},"#,
                    PDF,
                    data
                );
            }
            Part::File { media_type, data } => {
                put!(out, r#"{"type":"image_url","image_url":{"url":"data:$;base64,$"}},"#, media_type, data);
            }
            Part::Link(url) => put!(out, r#"{"type":"image_url","image_url":{"url":"$"}},"#, url),
            Part::Reasoning { .. } | Part::Call(_) | Part::Result(_) => {}
        }
    }
    end(out, "]},");
}
