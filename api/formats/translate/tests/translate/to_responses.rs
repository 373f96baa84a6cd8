//! Responses as a target.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use octelium_llm::{Protocol::OpenAi, catalog};
use octelium_translate::{needs_translation, request};
use serde_json::{Value, json};

use crate::{golden::assert_golden, support::*};

const CODEX: &str = "gpt-5.3-codex";

#[test]
fn the_model_and_its_host_choose_between_chat_and_responses() {
    // The last two say whether callers of Chat and of Messages are sent to Responses.
    for (host, model, has_tools, effort, expected) in [
        ("openai", "gpt-5.6", true, None, [true, true]),
        ("openai", "gpt-5.6", false, None, [false, false]),
        ("openai", "gpt-5.6", true, Some("none"), [false, true]),
        ("azure", "gpt-5.4", true, None, [false, true]),
        ("openai", "gpt-4o", true, None, [false, false]),
        ("unknown", "gpt-5.4", true, None, [false, false]),
        ("unknown", "gpt-5.4", true, Some("low"), [true, true]),
        ("unknown", CODEX, false, None, [true, true]),
        ("openrouter", "gpt-5.6", true, None, [false, false]),
        ("openrouter", CODEX, true, None, [false, false]),
        ("openai-compatible", CODEX, true, None, [false, false]),
    ] {
        let mut target = named(OpenAi, model);
        target.provider.known = catalog::Provider::named(host);
        target.provider.is_chat_only = host == "openai-compatible";
        let tools = has_tools.then(|| json!([{ "name": "f" }]));
        let chat = json!({ "functions": tools, "reasoning_effort": effort }).to_string();
        let messages = translate(MESSAGES, json!({ "tools": tools, "output_config": { "effort": effort } }), &target);
        let found = [
            needs_translation(&route(CHAT), target.provider, model, chat.as_bytes()),
            messages.unwrap().path == RESPONSES,
        ];
        assert_eq!(found, expected, "{host} {model} {chat}");
    }
}

#[test]
fn requests_and_responses_arrive_in_the_other_sides_form() {
    let (mut text, target) = (String::new(), named(OpenAi, CODEX));
    for (path, name) in [(CHAT, "chat"), (MESSAGES, "messages")] {
        let translated = request(&route(path), &seed(&format!("{name}-request")), &target).unwrap();
        text += &format!("# {path}, without {:?}\n{}\n", translated.dropped, str::from_utf8(&translated.body).unwrap());
        let (translated, events) = (greet(path, &target).unwrap(), seed("responses-items"));
        let (sse, _) = relay(&translated, &framed(OpenAi, &events), 1);
        assert_golden(&format!("responses-to-{name}.sse"), str::from_utf8(&sse).unwrap());
        assert_eq!(
            whole(&translated, &seed("responses-items-whole")).unwrap(),
            streamed(path, &translated, &events).unwrap()
        );
    }
    assert_golden("requests-to-responses.txt", &text);
}

#[test]
fn encrypted_reasoning_comes_back_with_the_next_turn() {
    let (target, mut response) = (named(OpenAi, CODEX), parse(&seed("responses-items-whole")));
    for summary in [response["output"][0]["summary"].take(), json!([])] {
        response["output"][0]["summary"] = summary;
        for path in [CHAT, MESSAGES, GEMINI] {
            let got = whole(&greet(path, &target).unwrap(), response.to_string().as_bytes()).unwrap();
            let history = match path {
                CHAT => json!({ "messages": [got["choices"][0]["message"]] }),
                MESSAGES => json!({ "messages": [{ "role": "assistant", "content": got["content"] }] }),
                _ => json!({ "contents": [got["candidates"][0]["content"]] }),
            };
            let input = sent(path, history, &target).0["input"].take();
            let reasoning = json!({ "type": "reasoning", "id": "rs_1", "summary": [], "encrypted_content": "c2ln" });
            assert_eq!(
                [&input[0], &input[1]["phase"], &input[2]["call_id"]],
                [&reasoning, &json!("commentary"), &json!("t1")]
            );
        }
    }
}

#[test]
fn chat_keeps_the_settings_that_responses_has_too() {
    let settings = json!({ "service_tier": "flex", "verbosity": "low", "prompt_cache_key": "k" });
    let (body, dropped) = sent(CHAT, settings, &named(OpenAi, CODEX));
    assert_eq!([&body["service_tier"], &body["text"]["verbosity"], &body["prompt_cache_key"]], ["flex", "low", "k"]);
    assert_eq!(dropped, "");
}

#[test]
fn refusals_citations_and_early_ends_reach_the_caller() {
    let translated = greet(CHAT, &named(OpenAi, CODEX)).unwrap();
    let choice =
        |response: Value| whole(&translated, response.to_string().as_bytes()).map(|got| got["choices"][0].clone());
    let saying = |part| json!({ "status": "completed", "output": [{ "type": "message", "content": [part] }] });
    assert_eq!(choice(saying(json!({ "refusal": "No." }))).unwrap()["message"]["refusal"], "No.");
    let cited = json!({ "text": "So.", "annotations": [{ "type": "url_citation", "url": "https://a.test" }] });
    assert_eq!(choice(saying(cited)).unwrap()["message"]["annotations"][0]["url_citation"]["url"], "https://a.test");
    for (reason, expected) in [("max_output_tokens", "length"), ("content_filter", "content_filter")] {
        let incomplete = json!({ "status": "incomplete", "incomplete_details": { "reason": reason } });
        assert_eq!(choice(incomplete).unwrap()["finish_reason"], expected);
    }
    let failed = json!({ "status": "failed", "error": { "code": "server_error", "message": "Sorry." } });
    let event = json!({ "type": "response.failed", "response": failed });
    assert_eq!(
        [choice(failed).unwrap_err(), streamed(CHAT, &translated, &lines(&[event])).unwrap_err()],
        ["Sorry."; 2]
    );
}

#[test]
fn a_forged_signature_adds_no_member_and_names_no_stored_item() {
    let first_item = |data: &str| {
        let line = format!("r{data}\n").into_bytes();
        let wrapped = BASE64_URL_SAFE_NO_PAD.encode([&line[..], &crc32fast::hash(&line).to_be_bytes()].concat());
        let call = function_call(&format!("t__sig_{wrapped}"), "f", "{}");
        let members = json!({ "messages": [{ "role": "assistant", "tool_calls": [call] }] });
        sent(CHAT, members, &named(OpenAi, CODEX)).0["input"][0].take()
    };
    assert_eq!(["rs_1", "rs_1 "].map(|data| first_item(data)["type"].take()), ["function_call"; 2]);
    let expected = json!({ "type": "reasoning", "id": "a\\", "summary": [], "encrypted_content": r#"","b":""# });
    assert_eq!(first_item(r#"a\ ","b":""#), expected);
}
