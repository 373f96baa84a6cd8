//! Writes a request of Messages.

use octelium_llm::json::Json;

use crate::{
    ANTHROPIC_VERSION, Target, claude,
    losses::Losses,
    out::{Plain, end, list_member, member, put, text_member},
    request::{Block, Choice, Format, Ids, Mark, PDF, Part, Request, Role},
    signature::Signer,
};

/// The first version that refuses `temperature`, `top_p` and `top_k`. Versions are dates.
const WITHOUT_SAMPLING: &str = "2026-10-21";
const IDS: Ids = Ids { bytes_max: 64, is_plain: true };

pub fn write(out: &mut Vec<u8>, request: &mut Request<'_>, target: &Target<'_>, losses: &mut Losses) {
    let has_lost = request.settle(Signer::Claude, IDS, losses);
    let limit = request.required_limit(target);
    if target.provider.is_vertex {
        put!(out, r#"{"anthropic_version":$,"#, &*target.cloud_version(Json::default()));
    } else {
        put!(out, r#"{"model":"$","#, Plain(target.model.as_bytes()));
    }
    put!(out, r#""max_tokens":$,"#, limit);
    list_member(out, "system", |out| blocks(out, &request.system));
    put!(out, r#""messages":["#);
    for turn in &request.turns {
        put!(out, r#"{"role":"$","content":["#, if turn.role == Role::Model { "assistant" } else { "user" });
        blocks(out, &turn.blocks);
        end(out, "]},");
    }
    end(out, "],");
    tools(out, request);
    let thinking = claude::thinking(request, target.provider.facts.parameters, limit, has_lost, losses);
    member(out, "thinking", Json::new(&thinking));
    let samples = target.anthropic_version.unwrap_or(ANTHROPIC_VERSION) < WITHOUT_SAMPLING;
    let names = if samples { ["temperature", "top_p", "top_k"] } else { [""; 3] };
    request.write_sampling(out, claude::sampling(request, &thinking, names), losses);
    request.write_stops(out, "stop_sequences", usize::MAX, losses);
    let mut config = Vec::new();
    text_member(
        &mut config,
        "effort",
        claude::effort(request, target.provider.facts.parameters, losses).unwrap_or_default().as_bytes(),
    );
    match request.format {
        // Fitting has replaced the latter.
        Format::Text | Format::Object => {}
        Format::Schema { schema, description, .. } => {
            put!(&mut config, r#""format":{"type":"json_schema","schema":$}"#, request.fitted_schema(schema));
            if !description.is_empty() {
                losses.hint("description");
            }
        }
    }
    if !config.is_empty() {
        put!(out, r#""output_config":{$"#, config);
        end(out, "},");
    }
    mark(out, request.mark);
    if let Some(id) = target.caller_id {
        put!(out, r#""metadata":{"user_id":"$"},"#, Plain(id.as_bytes()));
    }
    if request.is_stream {
        put!(out, r#""stream":true"#);
    }
    end(out, "}");
}

pub fn write_count(out: &mut Vec<u8>, request: &mut Request<'_>, target: &Target<'_>, losses: &mut Losses) {
    let mut whole = Vec::new();
    (request.format, request.thinking) = Default::default();
    write(&mut whole, request, target, losses);
    put!(out, r#"{"model":"$","#, Plain(target.model.as_bytes()));
    let names = ["anthropic_version", "system", "messages", "tools"];
    names.into_iter().zip(Json::new(&whole).pick(names)).for_each(|(name, value)| member(out, name, value));
    end(out, "}");
}

fn tools(out: &mut Vec<u8>, request: &Request<'_>) {
    if request.tools.is_empty() && request.search.is_none() {
        return;
    }
    put!(out, r#""tools":["#);
    for tool in &request.tools {
        put!(out, r#"{"name":"$","#, tool.name);
        text_member(out, "description", &tool.description);
        put!(out, r#""input_schema":$,$"#, tool.typed_schema(), if tool.is_strict { r#""strict":true,"# } else { "" });
        mark(out, tool.mark);
        end(out, "},");
    }
    if let Some(search) = request.search {
        search.write_for_messages(out);
    }
    end(out, "],");
    let serial = if request.is_serial { r#","disable_parallel_tool_use":true"# } else { "" };
    match &request.choice {
        Choice::Auto if !request.is_serial => {}
        Choice::Auto => put!(out, r#""tool_choice":{"type":"auto"$},"#, serial),
        Choice::None => put!(out, r#""tool_choice":{"type":"none"},"#),
        Choice::Any => put!(out, r#""tool_choice":{"type":"any"$},"#, serial),
        Choice::Tool(name) => put!(out, r#""tool_choice":{"type":"tool","name":"$"$},"#, name, serial),
    }
}

fn mark(out: &mut Vec<u8>, mark: Option<Mark>) {
    if let Some(mark) = mark {
        put!(out, r#""cache_control":{"type":"ephemeral"$},"#, mark.ttl());
    }
}

fn blocks(out: &mut Vec<u8>, all: &[Block<'_>]) {
    for block in all {
        match &block.part {
            Part::Text(text) => put!(out, r#"{"type":"text","text":"$","#, text),
            Part::File { media_type, data } => {
                let kind = if *media_type == PDF { "document" } else { "image" };
                put!(
                    out,
                    r#"{"type":"$","source":{"type":"base64","media_type":"$","data":"$"},"#,
                    kind,
                    media_type,
                    data
                );
            }
            Part::Link(url) => put!(out, r#"{"type":"image","source":{"type":"url","url":"$"},"#, url),
            Part::Reasoning { signature, .. } if signature.is_redacted => {
                put!(out, r#"{"type":"redacted_thinking","data":"$","#, signature.data);
            }
            Part::Reasoning { text, signature } => {
                put!(out, r#"{"type":"thinking","thinking":"$","signature":"$","#, text, signature.data);
            }
            Part::Call(call) => {
                put!(out, r#"{"type":"tool_use","id":"$","name":"$","input":"#, call.id, call.name);
                call.arguments.write_object(out);
                put!(out, ",");
            }
            Part::Result(outcome) => {
                let error = if outcome.is_error { r#""is_error":true,"# } else { "" };
                put!(out, r#"{"type":"tool_result","tool_use_id":"$",$"#, outcome.id, error);
                list_member(out, "content", |out| blocks(out, &outcome.blocks));
            }
        }
        mark(out, block.mark);
        end(out, "},");
    }
}
