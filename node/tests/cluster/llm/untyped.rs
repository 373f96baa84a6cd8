//! Providers that don't say what they send.

use serde_json::json;

use crate::{
    fixtures::llm::assert_error,
    support::{
        collector::assert_has,
        llm::{
            Gateway,
            ask::{Format, chat, post_json},
        },
    },
};

const LABELS: [Option<&str>; 4] = [None, Some("text/plain; charset=utf-8"), Some("Application/Octet-Stream"), Some("")];

fn stream_type(format: Format) -> &'static str {
    match format {
        Format::Converse => "application/vnd.amazon.eventstream",
        Format::GeminiArray => "application/json",
        _ => "text/event-stream",
    }
}

#[tokio::test]
async fn an_answer_without_a_type_gets_one_and_is_guarded_and_charged() {
    let guardrail = json!({ "leg": "RESPONSE", "patterns": [{ "regex": "from the", "action": "REDACT" }] });
    let plugins = [json!({ "name": "words", "condition": { "matchAny": true }, "guardrail": guardrail })];
    let gateway = Gateway::serving(json!({ "plugins": plugins })).await;
    let translated = [Format::Messages.ask("gpt-ok"), chat("gemini-ok"), Format::Responses.ask("anthropic.ok")];
    let passed = Format::ALL.into_iter().flat_map(|format| [format.to("ok"), format.to("bytes")]);
    let asks: Vec<_> = passed.chain(translated).collect();

    for label in LABELS {
        Format::ALL.into_iter().for_each(|format| gateway.provider(format).label(label));
        for ask in &asks {
            for (ask, media_type) in
                [(ask.clone().stream(), stream_type(ask.format)), (ask.clone(), "application/json")]
            {
                let answer = gateway.ask(&ask).await;
                let text = String::from_utf8_lossy(&answer.body);
                assert_eq!(
                    (answer.status, answer.header("content-type")),
                    (200, Some(media_type)),
                    "{label:?} {ask:?}: {text}"
                );
                assert!(text.contains("café") && !text.contains(" from"), "{label:?} {ask:?}: {text}");
                assert_has(&gateway.info(&answer).await["usage"], json!({ "state": "COMPLETE", "outputTokens": 50 }));
            }
        }
    }
}

#[tokio::test]
async fn a_stream_without_a_type_is_live_and_has_its_ids_sealed() {
    let gateway = Gateway::serving(json!({})).await;
    gateway.openai.label(None);
    let mut stream = gateway.open(&Format::Responses.to("gated").stream()).await;
    for number in 0..10 {
        gateway.openai.release(1);
        stream.read_until(|text| text.contains(&format!("piece {number}."))).await;
    }

    let text = stream.finish().await.text();
    assert!(String::from_utf8(gateway.openai.sent()).unwrap().contains("answer_1"));
    assert!(text.contains("response.completed") && !text.contains("answer_1"), "{text}");
}

#[tokio::test]
async fn json_in_place_of_a_stream_stays_json() {
    let gateway = Gateway::serving(json!({})).await;
    let whole = json!({ "choices": [{ "message": { "content": "Hello" }, "finish_reason": "stop" }] });
    for label in [Some("application/json"), None] {
        gateway.openai.label(label);
        gateway.openai.say(whole.clone());
        let answer = gateway.ask(&chat("gpt-ok").stream()).await;
        assert_eq!((answer.header("content-type"), answer.json()), (Some("application/json"), whole.clone()));
    }

    // A type that says something is believed.
    gateway.openai.label(Some("text/html"));
    assert_error(Format::Chat, &*gateway.ask(&chat("gpt-ok").stream()).await, 502);
}

#[tokio::test]
async fn a_client_of_ollama_gets_lines_however_the_type_is_spelled() {
    let gateway = Gateway::serving(json!({})).await;
    let body = json!({ "model": "gpt-ok", "messages": [{ "role": "user", "content": "hi" }] }).to_string();
    for label in [None, Some("Text/Event-Stream ; Charset=UTF-8")] {
        gateway.openai.label(label);
        let answer = gateway.call(post_json("ai", "/api/chat", &body).token(&gateway.ann)).await;
        assert_eq!(answer.header("content-type"), Some("application/x-ndjson"), "{}", answer.text());
        assert!(answer.text().contains("café"));
    }
}
