//! The providers' errors, and the gateway's own.

use octelium_llm::{Cause, Framing, Refusal};
use serde_json::{Value, json};

use crate::support::{CHAT, CONVERSE, GEMINI, MESSAGES, RESPONSES, relay, route, sse};

fn cause(status: u16, error: Value) -> Cause {
    Cause::of(status, json!({ "error": error }).to_string().as_bytes())
}

#[test]
fn status_and_words_give_the_cause() {
    for (status, error, expected) in [
        (429, json!({}), Cause::RateLimited),
        (529, json!({}), Cause::Overloaded),
        (504, json!({}), Cause::Timeout),
        (500, json!({ "message": "prompt is too long" }), Cause::ServerError),
        (422, json!({}), Cause::Request),
        (404, json!({}), Cause::NotFound),
        (400, json!({ "code": "model_decommissioned" }), Cause::NotFound),
        (403, json!({ "code": "model_not_found" }), Cause::Credential),
        (400, json!({ "message": "You have reached your specified limits, until 00:00 UTC." }), Cause::Credential),
        (400, json!({ "message": "The input is longer than the model's context length" }), Cause::ContextTooLong),
        (401, json!({}), Cause::Credential),
        (429, json!({ "code": "insufficient_quota" }), Cause::Credential),
        (400, json!({ "message": "Your credit balance is too low to access the Anthropic API." }), Cause::Credential),
        (400, json!({ "details": [{ "reason": "API_KEY_INVALID" }] }), Cause::Credential),
        (400, json!({ "type": "exceed_context_size_error" }), Cause::ContextTooLong),
        (400, json!({ "message": "Number of input tokens exceeds maximum length." }), Cause::ContextTooLong),
        (400, json!({ "message": "Too many input tokens. Max input tokens: 8192" }), Cause::ContextTooLong),
        (400, json!("Incorrect API key provided: ab***cd."), Cause::Credential),
        (400, json!({ "message": "Please pass a valid API key" }), Cause::Credential),
        (400, json!({ "message": "API key expired. Please renew the API key." }), Cause::Credential),
        (400, json!({ "code": "content_filter" }), Cause::ContentFilter),
    ] {
        assert_eq!(cause(status, error.clone()), expected, "{status} {error}");
    }
}

#[test]
fn a_quoted_request_never_makes_the_provider_unwell() {
    for message in [
        "Unrecognized request argument supplied: insufficient_quota",
        "The model `gpt-billing_error` does not exist",
        "Incorrect API key provided: Extra inputs are not permitted",
        "Your credit balance is too low: Extra inputs are not permitted",
    ] {
        assert_eq!(cause(400, json!({ "message": message, "param": "insufficient_quota" })), Cause::Request);
    }
}

#[test]
fn an_error_within_a_stream_is_its_last_event() {
    let failed = json!({ "type": "response.failed", "response": { "error": { "code": "rate_limit_exceeded" } } });
    for (path, event, expected) in [
        (CHAT, json!({ "error": "broken" }), Cause::ServerError),
        (RESPONSES, failed, Cause::RateLimited),
        (MESSAGES, json!({ "type": "error", "error": { "type": "overloaded_error" } }), Cause::Overloaded),
        (GEMINI, json!({ "error": { "code": 429, "message": "é".repeat(400) } }), Cause::RateLimited),
    ] {
        let error = sse(&[event]);
        let (sent, stream) = relay(path, Framing::Sse, &[(error.clone() + "data: {}\n\n").as_bytes()], 4096);
        assert_eq!((sent, stream.reading.failure.unwrap().cause), (error.into_bytes(), expected));
    }
}

#[test]
fn the_gateways_own_events_read_as_errors() {
    for (path, framing) in [
        (CHAT, Framing::Sse),
        (RESPONSES, Framing::Sse),
        (MESSAGES, Framing::Sse),
        (GEMINI, Framing::Array),
        (CONVERSE, Framing::EventStream),
    ] {
        let refusal = Refusal { protocol: route(path).protocol, status: 429, code: "c", message: "a\n\n\"b", id: "i" };
        let event = refusal.event(route(path).endpoint, framing, 0);
        let failure = relay(path, framing, &[&event], 4096).1.reading.failure.unwrap();
        assert_eq!((failure.cause, &*failure.message), (Cause::RateLimited, refusal.message), "{path}");
    }
}

#[test]
fn each_providers_words_for_too_long_a_prompt_are_known() {
    for message in [
        "prompt too long; exceeded max context length by 4 tokens",
        "the input length exceeds the context length",
        "However, the model is loaded with context length of only 4096 tokens, which is not enough.",
        "too many tokens: total number of tokens in the prompt cannot exceed 4081 - received 4292.",
        "Range of input length should be [1, 30720]",
        "Prompt exceeds max length",
        "prompt token count of 150000 exceeds the limit of 128000",
        "Messages have 16865 tokens, which exceeds the max limit of 8192 tokens.",
        "too_many_prompt_tokens",
        "Current length is 9000 while limit is 8192",
        "prompt: length: 1..100000",
        "Request payload size exceeds the limit: 20971520 bytes.",
        "Input text length should not exceed 1024 tokens",
        "`inputs` tokens + `max_new_tokens` must be <= 4097",
        "The estimated number of input and maximum output tokens (8810) exceeded this model context window limit (8192)",
        "max tokens of 200000 exceeded",
        "Input length 513 exceeds maximum allowed token size 512",
        "The max allowed tokens per submitted batch is 120000.",
        "Single text cannot exceed 8192 tokens. 10454 tokens given.",
    ] {
        assert_eq!(cause(400, json!(message)), Cause::ContextTooLong, "{message}");
    }
    assert_eq!(cause(429, json!("Too many tokens, please wait before trying again.")), Cause::RateLimited);
}
