//! Whole bodies.

use octelium_guard::{Action, Error, Matcher, Patterns, Personal, Scopes, Shape, unreadable_option};
use octelium_llm::{Protocol, Recognized};
use serde_json::{Value, json};

use super::{CARD, aws_key, built_in, redactor, scanner};

const ANSWER: Shape = Shape::Answer { may_be_text: false };
const ALL: Shape = Shape::Request(Scopes::ALL);

fn redact(body: &str, shape: Shape) -> String {
    redactor()
        .body(body.as_bytes(), shape)
        .unwrap()
        .map_or_else(|| body.to_owned(), |new| String::from_utf8(new).unwrap())
}

#[test]
fn each_scope_is_its_part_of_a_request_in_all_formats() {
    let (content, system, tools, result) = ("c@x.io", "i@x.io", "d@x.io", "r@x.io");
    let requests = [
        json!({ "messages": [{ "content": system, "role": "developer" }, { "role": "user", "content": [{ "type": "text", "text": content }] },
            { "content": result, "role": "tool" }], "tools": [{ "function": { "description": tools } }] }),
        json!({ "instructions": system, "tools": [{ "description": tools }],
            "input": [{ "type": "message", "role": "user", "content": content }, { "output": result, "type": "function_call_output" }] }),
        json!({ "system": [{ "type": "text", "text": system }], "tools": [{ "input_schema": { "properties": { "id": { "default": tools } } } }],
            "messages": [{ "role": "user", "content": [{ "content": [{ "type": "text", "text": result }], "type": "tool_result" },
                { "type": "tool_use", "input": { "id": content } }] }] }),
        json!({ "system_instruction": { "parts": [{ "text": system }] }, "tools": [{ "functionDeclarations": [{ "description": tools }] }],
            "contents": [{ "role": "user", "parts": [{ "text": content }, { "functionResponse": { "response": { "type": result } } }] }] }),
        json!({ "system": [{ "text": system }], "toolConfig": { "tools": [{ "toolSpec": { "description": tools } }] },
            "messages": [{ "role": "user", "content": [{ "text": content }, { "toolResult": { "content": [{ "json": { "role": result } }] } }] }] }),
    ];
    for request in requests.map(|request| request.to_string()) {
        for (scope, text) in [
            (Scopes::CONTENT, content),
            (Scopes::INSTRUCTIONS, system),
            (Scopes::TOOL_DEFINITIONS, tools),
            (Scopes::TOOL_RESULTS, result),
        ] {
            assert_eq!(redact(&request, Shape::Request(scope)), request.replace(text, "[REDACTED:email]"), "{scope:?}");
        }
        assert!(!redact(&request, ALL).contains('@'));
    }
}

#[test]
fn escapes_hide_nothing_and_arguments_stay_json() {
    let hidden = aws_key().replace('K', "\\u004b");
    assert_eq!(
        redact(&format!(r#"{{ "new" : "a\n{hidden}" ,"n":1e400}}"#), ALL),
        r#"{ "new" : "a\n[REDACTED:aws-access-key]" ,"n":1e400}"#
    );
    let arguments =
        format!(r#"{{"key": "\ud83d\ude00 {hidden}\"", "card": 4111111111111111 , "a@b.io": [true, 0.5]}}"#);
    let expected = r#"{"key": "\ud83d\ude00 [REDACTED:aws-access-key]\"", "card": "[REDACTED:credit-card]" , "[REDACTED:email]": [true, 0.5]}"#;
    for (key, shape) in [("arguments", ALL), ("arguments", ANSWER), ("output", ALL), ("text", Shape::McpServer)] {
        assert_eq!(redact(&json!({ key: arguments }).to_string(), shape), json!({ key: expected }).to_string());
    }
    let own = scanner(&[(Matcher::Regex("b.?c"), Action::Replace)])
        .body(br#"{"arguments":"[\"ab\\\"c\",\"b\",\"c\"]"}"#, ANSWER);
    let own: Value = serde_json::from_slice(&own.unwrap().unwrap()).unwrap();
    assert_eq!(own["arguments"], r#"["a<\"own\">","b","c"]"#);
    assert_eq!(
        redact(&json!({ "arguments": format!("no JSON: {CARD}") }).to_string(), ALL),
        r#"{"arguments":"no JSON: [REDACTED:credit-card]"}"#
    );
}

#[test]
fn overlapping_matches_get_the_greatest_action_once() {
    let email = Matcher::Personal(Personal::Email);
    let text = |patterns: &[_]| scanner(patterns).text("to ann@x.io now, abab");
    let (own, to) = (Matcher::Regex("ab"), Matcher::Regex("to a"));
    assert_eq!(
        text(&[(email, Action::Redact), (own, Action::Redact)]).unwrap().unwrap(),
        "to [REDACTED:email] now, [REDACTED][REDACTED]"
    );
    assert_eq!(text(&[(email, Action::Redact), (to, Action::Replace)]).unwrap().unwrap(), "<\"own\"> now, abab");
    assert_eq!(text(&[(email, Action::Strip), (to, Action::Replace)]).unwrap().unwrap(), " now, abab");
    assert_eq!(text(&[(email, Action::Strip), (email, Action::Deny)]), Err(Error::Denied("email")));
    assert_eq!(scanner(&[(Matcher::Secrets(&["AWS-Access-Key".to_owned()]), Action::Deny)]).text(&aws_key()), Ok(None));
    assert!(
        Patterns::new(&[(email, Action::Deny), (Matcher::Regex("a*"), Action::Deny)])
            .is_err_and(|(place, _)| place == 1)
    );
}

#[test]
fn names_and_media_stay_and_forms_are_read() {
    let body = json!({ "id": "call_123456", "signature": "123456", "data": "123456".repeat(100), "text": "123456" })
        .to_string();
    let redacted = scanner(&[(Matcher::Regex("[0-9]{6}"), Action::Strip)]).body(body.as_bytes(), ALL).unwrap().unwrap();
    assert_eq!(redacted, body.replace(r#""text":"123456""#, r#""text":"""#).as_bytes());
    let part = |head: &str| format!("--b\r\nContent-Disposition: form-data; {head}\r\n\r\n\"{CARD}\"\r\n");
    let form = part("name=\"prompt\"") + &part("name=\"file\"; filename=\"a\"") + "--b--\r\n";
    assert_eq!(redact(&form, ALL), form.replacen(CARD, "[REDACTED:credit-card]", 1));
    assert_eq!(redact(CARD, Shape::Answer { may_be_text: true }), "[REDACTED:credit-card]");
    let call = json!({ "id": "a@x.io", "params": { "name": "b@x.io", "arguments": { "id": "c@x.io" } } }).to_string();
    assert_eq!(redact(&call, Shape::McpClient), call.replace("c@x.io", "[REDACTED:email]"));

    // These only resemble files and names.
    let key = aws_key();
    for body in [
        json!({ "data": format!("{key}\n").repeat(30) }),
        json!({ "data": format!("{}={key}\n", "NAME".repeat(20)).repeat(10) }),
        json!({ "prompt": { "variables": { "id": key } } }),
    ] {
        assert!(!redact(&body.to_string(), ALL).contains(&key), "{body}");
    }
}

#[test]
fn what_cannot_be_read_is_refused() {
    let is_refused = |body: &[u8], shape| matches!(redactor().body(body, shape), Err(Error::Unreadable(_)));
    assert!(is_refused(br#"{"input":[[9906,1917]]}"#, ALL));
    assert!(is_refused(br#"{"input":{"invokeModel":{"body":"e30="}}}"#, ALL));
    assert!(is_refused(br#"{"\u0061rguments":"x"}"#, ALL));
    assert!(is_refused(br#"{"choices":[{"logprobs":{"content":[{"token":"41","top_logprobs":[]}]}}]}"#, ANSWER));
    assert!(is_refused(br#"{"segments":[{"text":"41","tokens":[3174]}]}"#, ANSWER));
    assert!(is_refused(br#"{"functionCall":{"partialArgs":[{"numberValue":4111111111111111}]}}"#, ANSWER));
    assert!(!is_refused(br#"{"logprobs":[],"choices":[{"logprobs":null}]}"#, ANSWER));
    assert!(is_refused(br#"{"text":"a","text":"b"}"#, ANSWER) && is_refused(b"text", ANSWER));
    assert!(is_refused(b"\x1f\x8b\x08", Shape::Answer { may_be_text: true }));
    assert!(is_refused(json!({ "input": "a@b.io ".repeat(100_001) }).to_string().as_bytes(), ALL));
    // Each match of this expression reads to the end of the text.
    let costly = scanner(&[(Matcher::Regex(".*[^A]|A"), Action::Strip)]).text(&"A".repeat(1 << 20));
    assert!(matches!(costly, Err(Error::Unreadable(_))));
}

/// If a rule read such a run again from each of its prefixes, this would take hours.
#[test]
fn runs_of_prefixes_are_read_in_linear_time() {
    for unit in
        ["eyJ-", "sk-", "ghp_", "AQ-", "4444 ", "DE00 ", "a@", "a@a-a.1", "://a:", "-----BEGIN PRIVATE KEY-----", "\\"]
    {
        let body = json!({ "arguments": json!([unit.repeat((256 << 10) / unit.len())]).to_string() }).to_string();
        assert_eq!(scanner(&built_in(Action::Deny)).body(body.as_bytes(), ALL), Ok(None), "{unit}");
    }
}

#[test]
fn a_request_tells_that_its_response_will_have_tokens() {
    for (path, body, has_tokens) in [
        ("/v1/chat/completions", r#"{"logprobs":true}"#, true),
        ("/v1/chat/completions", r#"{"logprobs":false,"metadata":{"logprobs":true}}"#, false),
        ("/v1/completions", r#"{"logprobs":0}"#, true),
        ("/v1/completions", r#"{"logprobs":null}"#, false),
        ("/v1/responses", r#"{"include":["message.output_text.logprobs"]}"#, true),
        ("/v1/responses", r#"{"include":["reasoning.encrypted_content"]}"#, false),
        ("/v1/models/m:generateContent", r#"{"generationConfig":{"responseLogprobs":true}}"#, true),
        ("/v1/models/m:countTokens", r#"{"generationConfig":{"responseLogprobs":true}}"#, false),
        (
            "/v1/audio/translations",
            "--b\r\nContent-Disposition: form-data; name=response_format\r\n\r\nverbose_json\r\n--b--",
            true,
        ),
    ] {
        let route = Recognized::of("POST", path, Protocol::OpenAi).unwrap();
        assert_eq!(unreadable_option(&route, body.as_bytes()).is_some(), has_tokens, "{path} {body}");
    }
}

#[test]
fn geminis_response_schema_is_a_definition_in_either_spelling() {
    for key in ["responseSchema", "response_schema", "responseJsonSchema", "response_json_schema"] {
        let body = json!({ "generation_config": { key: { "description": "a@b.io" } } }).to_string();
        assert!(!redact(&body, Shape::Request(Scopes::TOOL_DEFINITIONS)).contains('@'), "{key}");
    }
}

#[test]
fn an_answer_that_is_an_object_is_read_under_any_key() {
    let body = json!({ "choices": [{ "message": { "content": { "id": "a@x.io", "tools": "a@x.io" } } }] }).to_string();
    assert_eq!(redact(&body, ANSWER), body.replace("a@x.io", "[REDACTED:email]"));
}
