//! Writes a request of Responses. No later one refers to what the provider stores, so reasoning comes back encrypted.

use octelium_llm::{
    Endpoint,
    catalog::{Dialect, Feature},
    json::Json,
};

use crate::{
    Target,
    losses::Losses,
    out::{Plain, end, member, put, text_member},
    request::{Block, Choice, Format, Ids, Outcome, PDF, Part, Request, Role, write_texts},
    signature::Signer,
};

const IDS: Ids = Ids { bytes_max: 64, is_plain: true };
/// The members of Chat that Responses has too, and the inner form hasn't.
pub const SHARED: [&str; 5] = ["verbosity", "service_tier", "prompt_cache_key", "prompt_cache_retention", "metadata"];

/// `shared` has the values of [`SHARED`].
pub fn write(
    out: &mut Vec<u8>,
    request: &mut Request<'_>,
    caller: Endpoint,
    shared: [Json<'_>; 5],
    target: &Target<'_>,
    losses: &mut Losses,
) {
    // Instructions alone are no input.
    if request.turns.is_empty() {
        std::mem::take(&mut request.system).into_iter().for_each(|block| request.push(Role::User, block, losses));
    }
    request.settle(Signer::Responses, IDS, losses);
    request.drop_marks(losses);
    let model = target.provider.facts.parameters;
    put!(out, r#"{"model":"$","#, Plain(target.model.as_bytes()));
    // LiteLLM leaves it to the account whether these calls appear in the provider's logs.
    let follows_litellm = target.provider.follows_litellm && caller == Endpoint::Messages;
    if !follows_litellm {
        put!(out, r#""store":false,"#);
    }
    if !request.system.is_empty() {
        put!(out, r#""instructions":""#);
        write_texts(out, &request.system);
        put!(out, r#"","#);
    }
    put!(out, r#""input":["#);
    let has_phases = model.needs_responses_for_tools || target.model.contains("gpt-5.3-codex");
    for turn in &request.turns {
        match turn.role {
            Role::System => {
                put!(out, r#"{"role":"system","content":["#);
                parts(out, &turn.blocks);
                end(out, "]},");
            }
            Role::User => user(out, &turn.blocks),
            Role::Model => assistant(out, &turn.blocks, has_phases),
        }
    }
    end(out, "],");
    tools(out, request, losses);
    if let Some(limit) = request.limit(target) {
        put!(out, r#""max_output_tokens":$,"#, limit);
    }
    request.write_sampling(out, ["temperature", "top_p", "", "", "", ""], losses);
    request.write_stops(out, "stop", 0, losses);
    if !model.lacks(Feature::Reasoning) {
        put!(out, r#""include":["reasoning.encrypted_content"],"#);
        reasoning(out, request);
    }
    format(out, &request.format, shared[0]);
    SHARED.into_iter().zip(shared).skip(1).for_each(|(name, value)| member(out, name, value));
    if let Some((name, id)) = Dialect::of(target.provider.known).caller_member().zip(target.caller_id) {
        put!(out, r#""$":"$","#, name, Plain(id.as_bytes()));
    }
    if request.is_stream {
        put!(out, r#""stream":true"#);
    }
    end(out, "}");
}

fn reasoning(out: &mut Vec<u8>, request: &Request<'_>) {
    let effort = request.thinking.openai_effort();
    // OpenAI refuses summaries to organizations that it hasn't verified, so the caller must ask for one.
    let has_summary = request.thinking.display == Some(b"summarized") && effort != Some("none");
    if effort.is_some() || has_summary {
        put!(out, r#""reasoning":{$"#, if has_summary { r#""summary":"auto","# } else { "" });
        text_member(out, "effort", effort.unwrap_or_default().as_bytes());
        end(out, "},");
    }
}

/// Responses makes a function strict unless it is told otherwise.
fn strict(is_strict: bool) -> &'static str {
    if is_strict { r#""strict":true"# } else { r#""strict":false"# }
}

fn format(out: &mut Vec<u8>, format: &Format<'_>, verbosity: Json<'_>) {
    if matches!(format, Format::Text) && !verbosity.is_set() {
        return;
    }
    put!(out, r#""text":{"#);
    member(out, "verbosity", verbosity);
    match *format {
        Format::Text => {}
        Format::Object => put!(out, r#""format":{"type":"json_object"}"#),
        Format::Schema { name, description, schema, is_strict } => {
            put!(
                out,
                r#""format":{"type":"json_schema","name":"$","#,
                if name.is_empty() { b"response" } else { name }
            );
            text_member(out, "description", description);
            put!(out, r#""schema":$,$}"#, schema, strict(is_strict));
        }
    }
    end(out, "},");
}

fn tools(out: &mut Vec<u8>, request: &Request<'_>, losses: &mut Losses) {
    if request.tools.is_empty() && request.search.is_none() {
        return;
    }
    put!(out, r#""tools":["#);
    for tool in &request.tools {
        put!(out, r#"{"type":"function","name":"$","#, tool.name);
        text_member(out, "description", &tool.description);
        put!(out, r#""parameters":$,$},"#, tool.schema, strict(tool.is_strict));
    }
    if let Some(search) = request.search {
        search.write_for_responses(out, losses);
    }
    end(out, "],");
    match &request.choice {
        Choice::Auto => {}
        Choice::None => put!(out, r#""tool_choice":"none","#),
        Choice::Any => put!(out, r#""tool_choice":"required","#),
        Choice::Tool(name) => put!(out, r#""tool_choice":{"type":"function","name":"$"},"#, name),
    }
    if request.is_serial {
        put!(out, r#""parallel_tool_calls":false,"#);
    }
}

fn assistant(out: &mut Vec<u8>, blocks: &[Block<'_>], has_phases: bool) {
    // No other format has the phase. Without it, a model may take its remark before a call for a final answer.
    let phase: &[u8] = match () {
        () if !has_phases => b"",
        () if blocks.iter().any(|block| matches!(block.part, Part::Call(_))) => b"commentary",
        () => b"final_answer",
    };
    // Reasoning is refused unless something follows it.
    let last = blocks.iter().rposition(|block| !matches!(block.part, Part::Reasoning { .. }));
    for block in &blocks[..last.map_or(0, |last| last + 1)] {
        match &block.part {
            Part::Text(text) => {
                put!(out, r#"{"role":"assistant","content":"$","#, text);
                text_member(out, "phase", phase);
                end(out, "},");
            }
            Part::Reasoning { signature, .. } => {
                let mut halves = signature.data.splitn(2, |byte| *byte == b' ');
                // An ID alone would refer to a stored item, which budgets must know of.
                if let Some((id, encrypted @ [_, ..])) = halves.next().zip(halves.next()) {
                    put!(out, r#"{"type":"reasoning","#);
                    text_member(out, "id", id);
                    put!(out, r#""summary":[],"encrypted_content":"$"},"#, encrypted);
                }
            }
            Part::Call(call) => {
                put!(out, r#"{"type":"function_call","call_id":"$","name":"$","arguments":""#, call.id, call.name);
                call.arguments.write_text(out);
                put!(out, r#""},"#);
            }
            _ => {}
        }
    }
}

/// Results come first in a settled turn.
fn user(out: &mut Vec<u8>, mut blocks: &[Block<'_>]) {
    while let [Block { part: Part::Result(outcome), .. }, rest @ ..] = blocks {
        result(out, outcome);
        blocks = rest;
    }
    if !blocks.is_empty() {
        put!(out, r#"{"role":"user","content":["#);
        parts(out, blocks);
        end(out, "]},");
    }
}

fn result(out: &mut Vec<u8>, outcome: &Outcome<'_>) {
    put!(out, r#"{"type":"function_call_output","call_id":"$","output":"#, outcome.id);
    if outcome.blocks.iter().all(|block| matches!(block.part, Part::Text(_))) {
        put!(out, r#""$"#, if outcome.is_error { "Error: " } else { "" });
        write_texts(out, &outcome.blocks);
        return put!(out, r#""},"#);
    }
    put!(out, "[$", if outcome.is_error { r#"{"type":"input_text","text":"Error:"},"# } else { "" });
    parts(out, &outcome.blocks);
    end(out, "]},");
}

fn parts(out: &mut Vec<u8>, blocks: &[Block<'_>]) {
    for block in blocks {
        match block.part {
            Part::Text(text) => put!(out, r#"{"type":"input_text","text":"$"},"#, text),
            Part::File { media_type: PDF, data } => {
                put!(
                    out,
                    r#"{"type":"input_file","filename":"document.pdf","file_data":"data:$;base64,$"},"#,
                    PDF,
                    data
                );
            }
            Part::File { media_type, data } => {
                put!(out, r#"{"type":"input_image","detail":"auto","image_url":"data:$;base64,$"},"#, media_type, data);
            }
            Part::Link(url) => put!(out, r#"{"type":"input_image","detail":"auto","image_url":"$"},"#, url),
            Part::Reasoning { .. } | Part::Call(_) | Part::Result(_) => {}
        }
    }
}
