//! Tells from a request that guards couldn't read its response, before the provider works and charges for it.

use octelium_llm::{Endpoint, Recognized, form, json::Json};

/// What a checked request asks for that puts tokens or partial arguments into its response.
pub fn unreadable_option(route: &Recognized, body: &[u8]) -> Option<&'static str> {
    if !route.endpoint.has_output() {
        return None;
    }
    if route.endpoint == Endpoint::InvokeModel && route.model().contains("ai21.j2-") {
        return Some("the tokens that AI21's Jurassic models always return");
    }
    if !form::is_form(body) {
        return in_object(Json::new(body), 0);
    }
    form::parts(body).ok()?.iter().find_map(|part| match (part.name, part.value) {
        ("response_format", b"verbose_json") => Some("`verbose_json`"),
        ("include" | "include[]", b"logprobs") => Some("`logprobs`"),
        _ => None,
    })
}

fn in_object(object: Json<'_>, depth: usize) -> Option<&'static str> {
    object.members().find_map(|member| {
        let (value, is_true) = (member.value, member.value.raw() == b"true");
        match &*member.key {
            // In Completions, 0 asks for the chosen tokens without alternatives.
            b"logprobs" if depth == 0 && (is_true || value.count().is_some()) => Some("`logprobs`"),
            b"include" if value.items().any(|item| item.raw().ends_with(b"logprobs\"")) => Some("`logprobs`"),
            b"responseLogprobs" | b"response_logprobs" if is_true => Some("`responseLogprobs`"),
            b"return_token_ids" if is_true => Some("`return_token_ids`"),
            b"return_likelihoods" if matches!(value.escaped(), Some(b"GENERATION" | b"ALL")) => {
                Some("`return_likelihoods`")
            }
            b"streamFunctionCallArguments" | b"stream_function_call_arguments" if is_true => {
                Some("`streamFunctionCallArguments`")
            }
            b"generationConfig" | b"generation_config" | b"toolConfig" | b"tool_config" if depth == 0 => {
                in_object(value, 1)
            }
            b"functionCallingConfig" | b"function_calling_config" if depth == 1 => in_object(value, 2),
            _ => None,
        }
    })
}
