//! What a provider gets in place of the caller's body.

use octelium_llm::{Prompt, Rewrite, catalog::Provider};
use serde_json::{Value, json};

use crate::support::{CHAT, CONVERSE, GEMINI, MESSAGES, RESPONSES, body, route};

fn unchanged() -> Rewrite<'static> {
    Rewrite { model: "m", ..Rewrite::default() }
}

fn rewritten(rewrite: Rewrite<'_>, path: &str, text: &str) -> Option<String> {
    let prompt = Prompt::read(&route(path), text.as_bytes()).unwrap();
    rewrite.apply(&route(path), &prompt, text.as_bytes()).map(|bytes| String::from_utf8(bytes).unwrap())
}

fn check(rewrite: Rewrite<'_>, cases: &[(&str, Value, Value)]) {
    for (path, sent, expected) in cases {
        let text = body(path, sent.clone()).to_string();
        let found: Value = rewritten(rewrite, path, &text).unwrap_or(text).parse().unwrap();
        assert_eq!(found, body(path, expected.clone()), "{sent}");
    }
}

#[test]
fn l10_only_the_model_changes() {
    let text =
        " { \"seed\" : 12345678901234567890123,\n\t\"mod\\u0065l\":  \"m\" , \"x\": {\"model\": \"\\u00e9\"} }\n";
    assert_eq!(rewritten(unchanged(), CHAT, text), None);
    assert_eq!(
        rewritten(Rewrite { model: "a\"b", ..unchanged() }, CHAT, text).unwrap(),
        text.replace("\"m\"", r#""a\"b""#)
    );
}

#[test]
fn gemini_bodies_name_no_other_model_than_the_path() {
    let (other, same) = (json!({ "model": "models/other" }), json!({ "model": "models/m" }));
    let nested = |model: &Value| json!({ "generate_content_request": model });
    check(
        unchanged(),
        &[
            (GEMINI, other.clone(), same.clone()),
            ("/v1/models/m:batchEmbedContents", json!({ "requests": [other, {}] }), json!({ "requests": [same, {}] })),
            ("/v1/models/m:countTokens", nested(&other), nested(&same)),
        ],
    );
}

#[test]
fn s3_chat_streams_ask_for_usage() {
    let stream = |options: Value| json!({ "stream": true, "stream_options": options });
    let asking = stream(json!({ "include_usage": true }));
    check(
        unchanged(),
        &[
            (CHAT, json!({ "stream": true }), asking.clone()),
            (CHAT, stream(Value::Null), asking),
            (CHAT, stream(json!({ "include_usage": false, "x": 1 })), stream(json!({ "include_usage": true, "x": 1 }))),
            (RESPONSES, json!({ "stream": true }), json!({ "stream": true })),
        ],
    );
}

#[test]
fn l14_the_callers_own_id_is_removed_or_replaced() {
    let metadata = |id: &str| json!({ "metadata": { "user_id": id } });
    let chat = json!({ "user": "x", "safety_identifier": "x" });
    check(unchanged(), &[(CHAT, chat.clone(), json!({})), (MESSAGES, metadata("x"), json!({ "metadata": {} }))]);
    check(
        Rewrite { caller_id: Some("p"), ..unchanged() },
        &[
            (CHAT, chat, json!({ "safety_identifier": "p" })),
            (MESSAGES, metadata("x"), metadata("p")),
            (CONVERSE, json!({}), json!({ "requestMetadata": { "user_id": "p" } })),
        ],
    );
}

#[test]
fn a_cap_bounds_every_maximum() {
    let thinking = |max: u64, budget: u64| json!({ "max_tokens": max, "thinking": { "budget_tokens": budget } });
    let gemini = |max: Value| json!({ "generation_config": { "max_output_tokens": max } });
    check(
        Rewrite { output_max: Some(2000), ..unchanged() },
        &[
            (CHAT, json!({}), json!({ "max_completion_tokens": 2000 })),
            (CHAT, json!({ "max_tokens": 5 }), json!({ "max_tokens": 5 })),
            (CHAT, json!({ "max_tokens": 5, "n_predict": -1 }), json!({ "max_tokens": 5, "n_predict": 2000 })),
            (CHAT, json!({ "n_predict": 1 }), json!({ "n_predict": 1, "max_completion_tokens": 2000 })),
            (RESPONSES, json!({ "max_output_tokens": null }), json!({ "max_output_tokens": 2000 })),
            (MESSAGES, thinking(32000, 31999), thinking(2000, 1500)),
            (MESSAGES, thinking(32000, 1024), thinking(2000, 1024)),
            (GEMINI, gemini(Value::Null), gemini(json!(2000))),
            (CONVERSE, json!({ "inferenceConfig": [] }), json!({ "inferenceConfig": { "maxTokens": 2000 } })),
        ],
    );
    let disabled = json!({ "max_tokens": 1024, "thinking": { "type": "disabled" } });
    check(Rewrite { output_max: Some(1024), ..unchanged() }, &[(MESSAGES, thinking(4000, 2000), disabled)]);
}

#[test]
fn what_is_added_has_the_providers_spelling() {
    let at = |name| Rewrite { known: Provider::named(name), output_max: Some(50), ..unchanged() };
    let asked = |max| json!({ "max_completion_tokens": max });
    let (stream, limited) = (json!({ "stream": true }), json!({ "stream": true, "max_tokens": 50 }));
    check(Rewrite { caller_id: Some("p"), ..at("mistral") }, &[(CHAT, stream, limited)]);
    check(
        Rewrite { caller_id: Some("p"), ..at("xai") },
        &[(CHAT, json!({}), json!({ "user": "p", "max_tokens": 50 }))],
    );
    check(at("deepseek"), &[(CHAT, asked(50), asked(50)), (CHAT, asked(99), json!({ "max_tokens": 50 }))]);
    check(Rewrite { is_enforced: true, ..at("deepseek") }, &[(CHAT, asked(9), json!({ "max_tokens": 9 }))]);
}

#[test]
fn a_batch_keeps_its_spacing() {
    let text = r#"{"requests": [ {"model": "models/m"}, null , {"model": "models/m"} ]}"#;
    let sent = rewritten(Rewrite { model: "n", ..unchanged() }, "/v1beta/models/m:batchEmbedContents", text);
    assert_eq!(sent, Some(text.replace("/m", "/n")));
}
