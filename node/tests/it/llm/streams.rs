//! Streams: live, unchanged, and never ended in silence.

use serde_json::json;

use super::{assert_error_event, count};
use crate::support::{
    api::deletion,
    collector::assert_has,
    llm::{
        Gateway,
        ask::{Format, chat},
        budget,
    },
};

fn is_comment(line: &str) -> bool {
    line.starts_with(':')
}

fn comments(text: &str) -> usize {
    text.lines().filter(|line| is_comment(line)).count()
}

/// The events of a stream, without comments.
fn events(text: &str) -> Vec<String> {
    let event =
        |block: &str| block.lines().filter(|line| !line.is_empty() && !is_comment(line)).collect::<Vec<_>>().join("\n");
    text.split("\n\n").map(event).filter(|event| !event.is_empty()).collect()
}

#[tokio::test]
async fn s2_each_piece_arrives_before_the_next_is_sent() {
    let gateway = Gateway::serving(json!({})).await;
    let asks = Format::ALL.map(|format| format.to("gated").stream());
    for ask in asks.into_iter().chain([chat("gpt-gated").streamed(true)]) {
        let mut stream = gateway.open(&ask).await;
        for number in 0..10 {
            gateway.provider(ask.format).release(1);
            stream.read_until(|text| text.contains(&format!("piece {number}."))).await;
        }
        let answer = stream.finish().await;
        assert!(
            answer.is_whole && answer.header("content-length").is_none() && answer.header("x-octelium-cost").is_none()
        );
        if !matches!(ask.format, Format::GeminiArray | Format::Converse) {
            assert!(answer.header("content-type").unwrap().starts_with("text/event-stream"));
            assert_eq!(
                ["cache-control", "x-accel-buffering"].map(|name| answer.header(name)),
                [Some("no-cache"), Some("no")]
            );
        }
        let info = gateway.info(&answer).await;
        assert!(info["type"] == "STREAM_END" && !info["timeToFirstToken"].is_null(), "{info}");
    }
}

#[tokio::test]
async fn s3_usage_is_always_asked_for_and_passed_only_to_who_wants_it() {
    let gateway = Gateway::serving(json!({})).await;
    for (model, options, is_wanted) in [
        ("gpt-ok", json!(null), false),
        ("gpt-ok", json!({}), false),
        ("gpt-ok", json!({ "include_usage": false, "include_obfuscation": false }), false),
        ("gpt-ok", json!({ "include_usage": true }), true),
        ("gpt-bytes", json!(null), false),
    ] {
        let answer = gateway.ask(&chat(model).streamed(true).with(json!({ "stream_options": options }))).await;
        let asked = json!({ "include_usage": true, "include_obfuscation": options["include_obfuscation"] });
        assert_has(&gateway.openai.last_json()["stream_options"], asked);
        let mut sent = events(&String::from_utf8(gateway.openai.sent()).unwrap().replace('\r', ""));
        sent.retain(|event| is_wanted || !event.contains("prompt_tokens"));
        assert_eq!(events(&answer.text().replace('\r', "")), sent, "{options}");
        assert_has(&gateway.info(&answer).await["usage"], json!({ "state": "COMPLETE", "outputTokens": 50 }));
    }
}

#[tokio::test]
async fn s4_a_stream_without_its_end_mark_ends_with_an_error() {
    let gateway = Gateway::serving(json!({})).await;
    for format in Format::ALL {
        for behavior in ["cut", "unfinished", "late-error"] {
            let answer = gateway.ask(&format.to(behavior).stream()).await;
            assert!(answer.is_whole && answer.text().contains(" the"), "{format:?} {behavior}: {}", answer.text());
            assert_error_event(format, &answer);
            assert_eq!(gateway.info(&answer).await["usage"]["state"], "PARTIAL", "{format:?} {behavior}");
        }
    }
}

#[tokio::test]
async fn s5_a_caller_that_leaves_cancels_the_provider_and_pays_for_what_was_seen() {
    // The wait for a half-closed connection must not apply.
    let gateway = Gateway::with(&["--half-closed-timeout", "60s"], &[]).await;
    let output = budget("output", json!({ "limit": 1_000_000, "scope": "OUTPUT" }));
    gateway.apply(&[gateway.service("ai", json!({ "plugins": [output], "keepAlive": { "seconds": 0 } }))]).await;
    for format in Format::ALL {
        let provider = gateway.provider(format);
        let (calls, mut stream) = (provider.calls(), gateway.open(&format.to("gated").stream().max(32_000)).await);
        provider.release(2);
        stream.read_until(|text| text.contains("piece 1.")).await;
        stream.leave();
        provider.cancelled(calls + 1).await;
        let info = gateway.info(&stream).await;
        assert_has(&info, json!({ "usage": { "state": "PARTIAL" } }));
        assert!((64..1000).contains(&count(&info["budgets"][0]["charged"])), "{info}");

        // The same before any response.
        let mut waiting = gateway.open(&format.to("held-ok").max(32_000)).await;
        provider.called(calls + 2).await;
        waiting.leave();
        provider.cancelled(calls + 2).await;
        let info = gateway.info(&waiting).await;
        assert!(count(&info["budgets"][0]["charged"]) < 1000, "{info}");
    }
}

#[tokio::test]
async fn s6_a_silent_stream_gets_comments_where_they_do_no_harm() {
    let gateway = Gateway::serving(json!({ "keepAlive": { "seconds": 1 } })).await;
    // Neither these formats nor an event that is half sent can take a comment.
    let asks = [Format::GeminiArray.to("gated"), Format::Converse.to("gated"), Format::Messages.to("torn")];
    let mut others = Vec::new();
    for ask in asks {
        others.push((ask.format, gateway.open(&ask.stream()).await));
    }
    let mut failing = gateway.open(&chat("gpt-held-s500").stream()).await;
    failing.read_until(|text| comments(text) >= 2).await;
    gateway.openai.release(1);
    assert_error_event(Format::Chat, &*failing.finish().await);

    let mut silent = gateway.open(&chat("gpt-gated").stream()).await;
    silent.read_until(|text| comments(text) >= 1).await;
    gateway.openai.release(1);
    silent.read_until(|text| text.split_once("piece 0.").is_some_and(|(_, after)| comments(after) >= 1)).await;
    others.push((Format::Chat, silent));
    for (format, stream) in others {
        let provider = gateway.provider(format);
        provider.release(10);
        let (answer, sent) = (stream.finish().await, provider.sent());
        match format {
            Format::Converse | Format::GeminiArray => assert_eq!(answer.body, sent, "{}", answer.text()),
            _ => assert_eq!(events(&answer.text()), events(&String::from_utf8_lossy(&sent))),
        }
    }
}

#[tokio::test]
async fn s7_a_revoked_session_ends_its_streams_with_an_error() {
    let gateway = Gateway::serving(json!({})).await;
    let mut streams = Vec::new();
    for format in [Format::Chat, Format::Messages, Format::Gemini, Format::Converse] {
        let mut stream = gateway.open(&format.to("gated").stream()).await;
        gateway.provider(format).release(1);
        stream.read_until(|text| text.contains("piece 0.")).await;
        streams.push((format, stream));
    }
    gateway.api.core().delete_credential(deletion("ann")).await.unwrap();
    for (format, stream) in streams {
        let answer = stream.finish().await;
        assert_error_event(format, &answer);
        gateway.provider(format).cancelled(1).await;
        let record = gateway.record(&answer).await;
        assert_eq!(record["error"]["code"], "SESSION_REVOKED");
        assert_eq!(record["entry"]["info"]["llm"]["usage"]["state"], "PARTIAL");
    }
}

#[tokio::test]
async fn an_event_of_5_mib_arrives_whole_and_keeps_its_usage() {
    let gateway = Gateway::serving(json!({})).await;
    // The last event of Responses has both the whole text and the usage.
    for (format, copies) in [(Format::Chat, 1), (Format::Responses, 5)] {
        let answer = gateway.ask(&format.to("big-5").stream()).await;
        let (text, sent) =
            (crate::fixtures::llm::as_sent(format, &answer), String::from_utf8(gateway.openai.sent()).unwrap());
        assert_eq!(
            text.len(),
            sent.len() + copies * (5 << 20),
            "{format:?}: {}",
            &text[text.len().saturating_sub(300)..]
        );
        assert!(answer.is_whole && text.ends_with(&sent[sent.len() - 60..]));
        assert_eq!(gateway.info(&answer).await["usage"]["state"], "COMPLETE", "{format:?}");
    }
}
