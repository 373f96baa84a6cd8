//! Providers that flood, stall, cut off or lie.

use serde_json::json;

use crate::{
    fixtures::llm::{assert_error, assert_error_event, assert_refused, count},
    support::llm::{
        Gateway,
        ask::{Format, chat},
        budget, model, with,
    },
};

/// Far less than a node would need to hold what these providers send.
const GROWTH_MAX: usize = 64;

#[tokio::test]
async fn an_event_of_100_mib_passes_in_bounded_memory() {
    let gateway = Gateway::serving(json!({})).await;
    gateway.ask(&chat("gpt-ok").stream()).await;
    let before = gateway.nodes[0].peak_memory();
    // Without `include_usage`, the gateway also has an event to take out.
    let asks = [chat("gpt-big-100").streamed(true), Format::GeminiArray.to("big-100").stream()];
    for (ask, end) in asks.into_iter().zip(["data: [DONE]\n\n", "}]"]) {
        let answer = gateway.open(&ask).await.skim().await;
        assert!(answer.is_whole && answer.text().ends_with(end), "{}", answer.text());
        let info = gateway.info(&answer).await;
        assert!(count(&info["http"]["response"]["bodyBytes"]) > 100 << 20, "{info}");
        assert_eq!(info["usage"]["outputTokens"], 50);
    }
    let grown = gateway.nodes[0].peak_memory() - before;
    assert!(grown < GROWTH_MAX, "{grown} MiB");
}

#[tokio::test]
async fn a_flood_ends_at_the_timeout_in_bounded_memory() {
    let brief = |name, config| with(model(name, &[config]), json!({ "timeout": { "seconds": 2 } }));
    // A response that isn't streamed is read whole, as far as this allows.
    let gateway = Gateway::with(&["--buffered-bytes-max", "16777216"], &[]).await;
    gateway
        .apply(&[gateway.service("ai", json!({ "models": [brief("gpt-*", "oai"), brief("claude-*", "ant")] }))])
        .await;
    gateway.ask(&chat("gpt-ok").stream()).await;
    let before = gateway.nodes[0].peak_memory();
    let deaf = gateway.open(&chat("gpt-flood-text").stream()).await;
    let flood = async |ask| gateway.open(&ask).await.skim().await;
    let (pings, text) =
        tokio::join!(flood(Format::Messages.to("flood-pings").stream()), flood(chat("gpt-flood-text").stream()));
    for answer in [pings, text] {
        assert!(answer.text().contains("\"error\":"), "{} {}", answer.status, answer.text());
    }
    for behavior in ["gpt-flood-text", "gpt-flood-error"] {
        let answer = flood(chat(behavior)).await;
        assert!(answer.status >= 500 || !answer.is_whole, "{behavior}: {}", answer.status);
    }
    gateway.anthropic.cancelled(1).await;
    gateway.openai.cancelled(3).await;
    drop(deaf);
    gateway.openai.cancelled(4).await;
    let grown = gateway.nodes[0].peak_memory() - before;
    assert!(grown < GROWTH_MAX, "{grown} MiB");
    assert_eq!(gateway.ask(&chat("gpt-ok")).await.status, 200);
}

#[tokio::test]
async fn a_stall_ends_at_the_models_timeout_and_not_at_the_nodes() {
    let settings = ["--upstream-head-timeout", "--upstream-body-idle-timeout", "--event-stream-idle-timeout"];
    let gateway = Gateway::with(&settings.map(|name| [name, "1s"]).concat(), &[]).await;
    let brief = |name, config| with(model(name, &[config]), json!({ "timeout": { "seconds": 3 } }));
    let models = [brief("gpt-*", "oai"), brief("claude-*", "ant"), model("gemini-*", &["gem"])];
    gateway.apply(&[gateway.service("ai", json!({ "models": models }))]).await;
    let mut patient = Vec::new();
    for ask in [Format::Gemini.to("held-ok"), Format::Gemini.to("torn"), Format::Gemini.to("torn").stream()] {
        patient.push(gateway.open(&ask).await);
    }

    let ask = async |ask| gateway.ask(&ask).await;
    let (whole, silent, torn) = tokio::join!(
        ask(chat("gpt-held-ok")),
        ask(Format::Messages.to("gated").stream()),
        ask(chat("gpt-torn").stream())
    );
    assert_refused(&whole, 504, "timeout");
    assert_error(Format::Messages, &silent, 504);
    assert_error_event(Format::Chat, &torn);
    assert!(torn.text().contains("\n\ndata: {\"error\":"), "half an event must not swallow the error: {}", torn.text());
    gateway.openai.cancelled(2).await;
    gateway.anthropic.cancelled(1).await;

    gateway.gemini.release(3);
    for exchange in patient {
        let answer = exchange.finish().await;
        assert!(answer.is_whole && answer.text().contains("finishReason"), "{}", answer.text());
    }
}

#[tokio::test]
async fn half_a_body_is_no_answer_and_costs_no_more_than_was_reserved() {
    let gateway = Gateway::serving(json!({ "plugins": [budget("day", json!({ "budget": "1" }))] })).await;
    for format in Format::ALL {
        let answer = gateway.ask(&format.to("cut").max(100)).await;
        if answer.is_whole {
            assert_error(format, &answer, 502);
        }
        let budget = &gateway.info(&answer).await["budgets"][0];
        assert!(count(&budget["charged"]) <= count(&budget["reserved"]), "{budget}");
    }
}

#[tokio::test]
async fn a_lie_about_usage_is_replaced_by_an_estimate() {
    let gateway = Gateway::serving(json!({ "plugins": [budget("day", json!({ "budget": "1" }))] })).await;
    for lie in ["negative", "text", "object", "null", "beyond", "huge"] {
        for format in [Format::Chat, Format::Responses, Format::Messages, Format::Gemini] {
            for is_stream in [false, true] {
                let key = format!("{lie} {format:?} {is_stream}");
                let ask = format.to(&format!("liar-{lie}")).saying(&key).max(1000);
                let answer = gateway.ask(&if is_stream { ask.stream() } else { ask }).await;
                assert_eq!(
                    crate::fixtures::llm::as_sent(format, &answer),
                    String::from_utf8_lossy(&gateway.provider(format).sent()),
                    "{key}"
                );
                let info = gateway.info(&answer).await;
                assert_eq!(info["usage"]["state"], "ESTIMATED", "{key}");
                assert!((50..10_100).contains(&count(&info["budgets"][0]["charged"])), "{key}: {info}");
            }
        }
    }
}
