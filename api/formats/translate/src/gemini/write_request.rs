//! Writes a request of `generateContent` or `countTokens`.

use octelium_llm::catalog::Feature;

use crate::{
    Target,
    losses::Losses,
    out::{Plain, end, list_member, member, put, text_member},
    request::{Block, Choice, Format, Ids, MADE_ID, Part, Request, Role, write_texts},
    signature::Signer,
};

const IDS: Ids = Ids { bytes_max: 256, is_plain: false };
/// `skip_thought_signature_validator`, which Google documents for calls that another model has made.
pub const NO_SIGNATURE: &[u8] = b"c2tpcF90aG91Z2h0X3NpZ25hdHVyZV92YWxpZGF0b3I=";
/// The budgets that all models of Gemini 2.5 take.
pub const BUDGET_MIN: u64 = 512;
pub const BUDGET_MAX: u64 = 24576;

/// Models before Gemini 3 think with a budget, and need neither IDs nor signatures of calls.
fn is_older(target: &Target<'_>) -> bool {
    target.provider.facts.parameters.lacks(Feature::AdaptiveThinking)
}

pub fn is_vertex(target: &Target<'_>) -> bool {
    target.provider.is_vertex || target.base.contains("/publishers/")
}

pub fn write(out: &mut Vec<u8>, request: &mut Request<'_>, target: &Target<'_>, losses: &mut Losses) {
    put!(out, "{");
    prompt(out, request, target, losses);
    if !request.tools.is_empty() {
        let start = r#""toolConfig":{"functionCallingConfig":{"mode""#;
        match &request.choice {
            Choice::Auto if request.search.is_some() => {
                put!(out, r#""toolConfig":{"includeServerSideToolInvocations":true},"#)
            }
            Choice::Auto => {}
            Choice::None => put!(out, r#"$:"NONE"}},"#, start),
            Choice::Any => put!(out, r#"$:"ANY"}},"#, start),
            Choice::Tool(name) => put!(out, r#"$:"ANY","allowedFunctionNames":["$"]}},"#, start, name),
        }
        if request.is_serial {
            losses.hint("parallel_tool_calls");
        }
    }
    put!(out, r#""generationConfig":{"#);
    if let Some(limit) = request.limit(target) {
        put!(out, r#""maxOutputTokens":$,"#, limit);
    }
    request.write_sampling(out, ["temperature", "topP", "topK", "seed", "frequencyPenalty", "presencePenalty"], losses);
    request.write_stops(out, "stopSequences", 5, losses);
    thinking(out, request, target);
    if request.wants_images {
        put!(out, r#""responseModalities":["TEXT","IMAGE"],"#);
    }
    member(out, "imageConfig", request.image_config);
    if !matches!(request.format, Format::Text) {
        put!(out, r#""responseMimeType":"application/json","#);
    }
    if let Format::Schema { schema, description, .. } = request.format {
        put!(out, r#""responseJsonSchema":$"#, schema);
        if !description.is_empty() {
            losses.hint("description");
        }
    }
    end(out, "}}");
}

pub fn write_count(out: &mut Vec<u8>, request: &mut Request<'_>, target: &Target<'_>, losses: &mut Losses) {
    if is_vertex(target) {
        put!(out, "{");
    } else {
        put!(out, r#"{"generateContentRequest":{"model":"models/$","#, Plain(target.model.as_bytes()));
    }
    prompt(out, request, target, losses);
    end(out, if is_vertex(target) { "}" } else { "}}" });
}

fn thinking(out: &mut Vec<u8>, request: &Request<'_>, target: &Target<'_>) {
    let asked = &request.thinking;
    if asked.is_on.is_none() && asked.effort.is_none() {
        return;
    }
    let is_off = asked.is_on == Some(false);
    put!(out, r#""thinkingConfig":{"#);
    if !is_older(target) {
        let effort = if is_off { Some("minimal") } else { asked.as_effort() };
        let level = effort.unwrap_or_default().replace("max", "xhigh").to_ascii_uppercase();
        text_member(out, "thinkingLevel", level.as_bytes());
    } else if let Some(budget) =
        if is_off { Some(0) } else { asked.as_budget().map(|budget| budget.clamp(BUDGET_MIN, BUDGET_MAX)) }
    {
        put!(out, r#""thinkingBudget":$,"#, budget);
    }
    if asked.is_on == Some(true) && asked.display != Some(b"omitted") {
        put!(out, r#""includeThoughts":true"#);
    }
    end(out, "},");
}

fn prompt(out: &mut Vec<u8>, request: &mut Request<'_>, target: &Target<'_>, losses: &mut Losses) {
    request.settle(Signer::of(target), IDS, losses);
    request.drop_marks(losses);
    if !request.system.is_empty() {
        put!(out, r#""systemInstruction":{"parts":["#);
        parts(out, &request.system, target, losses);
        end(out, "]},");
    }
    put!(out, r#""contents":["#);
    for turn in &request.turns {
        put!(out, r#"{"role":"$","parts":["#, if turn.role == Role::Model { "model" } else { "user" });
        let outcomes = turn.blocks.iter().map_while(|block| match &block.part {
            Part::Result(outcome) => Some(outcome),
            _ => None,
        });
        let (results, rest) = turn.blocks.split_at(outcomes.clone().count());
        let files = outcomes.flat_map(|outcome| &outcome.blocks).filter(|block| !matches!(block.part, Part::Text(_)));
        let mut others = files.chain(rest).peekable();
        // Newer models take what follows results in the same content for their own turn, and refuse the request.
        if !results.is_empty() && others.peek().is_some() {
            parts(out, results, target, losses);
            end(out, r#"]},{"role":"user","parts":["#);
            parts(out, others, target, losses);
        } else {
            parts(out, &turn.blocks, target, losses);
        }
        end(out, "]},");
    }
    end(out, "],");

    // Only Gemini 3 searches beside functions, and callers rely on those more.
    let excludes_search = !request.tools.is_empty() && (is_older(target) || request.is_forced());
    if excludes_search && request.search.take().is_some() {
        losses.hint("web_search");
    }
    list_member(out, "tools", |out| tools(out, request, losses));
}

fn tools(out: &mut Vec<u8>, request: &Request<'_>, losses: &mut Losses) {
    if !request.tools.is_empty() {
        put!(out, r#"{"functionDeclarations":["#);
        for tool in &request.tools {
            put!(out, r#"{"name":"$","#, tool.name);
            text_member(out, "description", &tool.description);
            put!(out, r#""parametersJsonSchema":$},"#, tool.schema);
            if tool.is_strict {
                losses.hint("strict");
            }
        }
        end(out, "]},");
    }
    if let Some(search) = request.search {
        search.write_for_gemini(out, losses);
    }
}

fn parts<'b, 'a: 'b>(
    out: &mut Vec<u8>,
    blocks: impl IntoIterator<Item = &'b Block<'a>>,
    target: &Target<'_>,
    losses: &mut Losses,
) {
    let id = |out: &mut Vec<u8>, id: &[u8]| {
        if !is_older(target) && !id.starts_with(MADE_ID.as_bytes()) {
            text_member(out, "id", id);
        }
    };
    let (start, mut is_first_call, mut next_signature) = (out.len(), true, None);
    for block in blocks {
        match &block.part {
            // Gemini's reasoning is a summary, which it doesn't read again.
            Part::Reasoning { signature, .. } => next_signature = Some(&signature.data),
            Part::Text(text) => {
                put!(out, r#"{"text":"$","#, text);
                text_member(out, "thoughtSignature", next_signature.take().map_or(&[], |data| data));
                end(out, "},");
            }
            Part::Call(call) => {
                put!(out, r#"{"functionCall":{"#);
                id(out, &call.id);
                put!(out, r#""name":"$","args":"#, call.name);
                call.arguments.write_object(out);
                put!(out, "},");
                let own = call.signature.as_ref().map(|own| &own.data).or_else(|| next_signature.take());
                let stand_in = (std::mem::take(&mut is_first_call) && !is_older(target)).then_some(NO_SIGNATURE);
                text_member(out, "thoughtSignature", own.map(|data| &**data).or(stand_in).unwrap_or_default());
                end(out, "},");
            }
            Part::Result(outcome) => {
                put!(out, r#"{"functionResponse":{"#);
                id(out, &outcome.id);
                put!(
                    out,
                    r#""name":"$","response":{"$":""#,
                    outcome.name,
                    if outcome.is_error { "error" } else { "output" }
                );
                write_texts(out, &outcome.blocks);
                put!(out, r#""}}},"#);
            }
            other => file(out, other, losses),
        }
    }
    // A turn needs a part.
    if out.len() == start {
        put!(out, r#"{"text":" "}"#);
    }
}

fn file(out: &mut Vec<u8>, part: &Part<'_>, losses: &mut Losses) {
    match part {
        Part::File { media_type, data } => {
            put!(out, r#"{"inlineData":{"mimeType":"$","data":"$"}},"#, media_type, data)
        }
        Part::Link(_) => losses.link(),
        _ => {}
    }
}
