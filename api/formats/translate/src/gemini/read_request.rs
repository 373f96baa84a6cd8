//! Reads a request of `generateContent` or `countTokens`.

use std::collections::BTreeSet;

use octelium_llm::json::{Json, repeated};

use super::{read_contents::Contents, schema, spelling::pick};
use crate::{
    arena::Arena,
    losses::Losses,
    out::{end, is_filled, member, text, word},
    request::{Choice, Format, Request, SAMPLING, tool_name},
};

pub fn read<'a>(body: Json<'a>, arena: &'a Arena, losses: &mut Losses) -> Request<'a> {
    let mut request = Request::default();
    let [counted] = pick(body, ["generateContentRequest"], |_| {});
    let names = [
        "systemInstruction",
        "contents",
        "tools",
        "toolConfig",
        "generationConfig",
        "cachedContent",
        "safetySettings",
        "guardrailConfig",
        "model",
    ];
    let [system, contents, tools, tool_config, config, cached, safety, guardrail, _] =
        pick(if counted.is_set() { counted } else { body }, names, |name| match name {
            "modelArmorConfig" | "model_armor_config" => losses.essential(name),
            _ => losses.hint(name),
        });
    if is_filled(safety) {
        losses.setting("safetySettings", safety);
    }
    request.protections.add("guardrailConfig", guardrail, losses);
    if cached.is_set() {
        losses.invalid("cachedContent", "names what another provider has stored; send the whole conversation");
    }
    for tool in repeated(tools) {
        let [functions] = pick(tool, ["functionDeclarations"], |name| losses.parameter(&format!("tools.{name}")));
        repeated(functions).for_each(|function| add_function(&mut request, function, arena, losses));
    }
    choose(&mut request, tool_config, losses);
    Contents::new(&mut request, arena, losses).read(system, contents);
    configure(&mut request, config, arena, losses);
    request
}

/// A schema that is given in either form, as JSON Schema.
fn either<'a>(open_api: Json<'a>, json: Json<'a>, is_closed: bool, arena: &'a Arena, losses: &mut Losses) -> Json<'a> {
    let given = if json.is_set() { json } else { open_api };
    // Gemini also takes its own names of types in a JSON Schema.
    let is_open_api = !json.is_set() || text(json.get("type")).first().is_some_and(u8::is_ascii_uppercase);
    if is_open_api && is_filled(given) {
        Json::new(arena.keep(schema::convert(given, is_closed, losses)))
    } else {
        given
    }
}

fn add_function<'a>(request: &mut Request<'a>, function: Json<'a>, arena: &'a Arena, losses: &mut Losses) {
    let [name, description, open_api, json] =
        pick(function, ["name", "description", "parameters", "parametersJsonSchema"], |name| losses.hint(name));
    if text(name).is_empty() {
        return losses.invalid("functionDeclarations", "must each have a name");
    }
    let mut definition = b"{".to_vec();
    member(&mut definition, "name", name);
    member(&mut definition, "description", description);
    member(&mut definition, "parameters", either(open_api, json, false, arena, losses));
    end(&mut definition, "}");
    request.add_tool(Json::new(arena.keep(definition)), b"", false, losses);
}

fn choose<'a>(request: &mut Request<'a>, config: Json<'a>, losses: &mut Losses) {
    let [calling] = pick(config, ["functionCallingConfig"], |name| losses.hint(name));
    let [mode, allowed] = pick(calling, ["mode", "allowedFunctionNames"], |name| losses.hint(name));
    let mut allowed: BTreeSet<_> = repeated(allowed).map(|name| tool_name(b"", name, losses)).collect();
    match &*word(mode).to_ascii_uppercase() {
        "" | "AUTO" | "MODE_UNSPECIFIED" => {}
        "VALIDATED" => request.tools.iter_mut().for_each(|tool| tool.is_strict = true),
        "NONE" => request.choice = Choice::None,
        "ANY" if allowed.len() > 1 => request.choice = Choice::Any,
        "ANY" => request.choice = allowed.pop_first().map_or(Choice::Any, Choice::Tool),
        _ => losses.parameter("functionCallingConfig"),
    }
    request.tools.retain(|tool| allowed.is_empty() || allowed.contains(&tool.name));
}

fn configure<'a>(request: &mut Request<'a>, config: Json<'a>, arena: &'a Arena, losses: &mut Losses) {
    let names = [
        "maxOutputTokens",
        "stopSequences",
        "thinkingConfig",
        "responseMimeType",
        "responseSchema",
        "responseJsonSchema",
        "candidateCount",
        "responseModalities",
        "responseLogprobs",
        "temperature",
        "topP",
        "topK",
        "seed",
        "frequencyPenalty",
        "presencePenalty",
    ];
    let [maximum, stops, thinking, media_type, open_api, json, count, modalities, logprobs, sampling @ ..] =
        pick(config, names, |name| match name {
            "responseFormat" | "response_format" | "speechConfig" | "speech_config" => losses.parameter(name),
            _ => losses.hint(name),
        });
    (request.output_max, request.stops) = (maximum.count().filter(|count| *count > 0), stops);
    for (name, value) in SAMPLING.into_iter().zip(sampling).filter(|(_, value)| value.is_set()) {
        // Google's SDK for Python writes `topK` as a float, and others take only a whole number.
        request.setting(name, value.raw().strip_suffix(b".0").map_or(value, Json::new), losses);
    }
    let is_image = |kind| losses.capabilities.makes_images && text(kind).eq_ignore_ascii_case(b"image");
    let wants_other = repeated(modalities).any(|kind| !is_image(kind) && !text(kind).eq_ignore_ascii_case(b"text"));
    request.wants_images = repeated(modalities).any(is_image);
    for (name, is_asked) in [
        ("candidateCount", count.count() > Some(1)),
        ("responseModalities", wants_other),
        ("responseLogprobs", logprobs.raw() == b"true"),
    ] {
        if is_asked {
            losses.parameter(name);
        }
    }
    think(request, thinking, losses);
    let schema = either(open_api, json, true, arena, losses);
    match &*word(media_type) {
        "application/json" | "" if schema.is_object() => {
            request.format = Format::Schema { name: b"", description: b"", schema, is_strict: true };
        }
        "application/json" => request.format = Format::Object,
        "text/plain" | "" => {}
        _ => losses.parameter("responseMimeType"),
    }
}

fn think(request: &mut Request<'_>, config: Json<'_>, losses: &mut Losses) {
    let [include, budget, level] =
        pick(config, ["includeThoughts", "thinkingBudget", "thinkingLevel"], |name| losses.hint(name));
    let (thinking, is_included) = (&mut request.thinking, include.raw() == b"true");
    thinking.set_effort("thinkingLevel", Json::new(&level.raw().to_ascii_lowercase()), losses);
    // -1 leaves the budget to the model.
    thinking.budget = budget.count().filter(|budget| *budget > 0);
    let is_asked = is_included || budget.is_set() || thinking.effort.is_some();
    thinking.is_on = is_asked.then_some(budget.count() != Some(0));
    // Gemini CLI drops thoughts from its history, so reasoning before a call must fit into the call's signature.
    thinking.display = Some(if is_included && request.tools.is_empty() { b"summarized" } else { b"omitted" });
    // Some models need the text of their reasoning back with a tool's result.
    request.shape.has_thoughts = is_included || !request.tools.is_empty();
}
