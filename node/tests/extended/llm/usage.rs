//! The part of `cluster/llm/usage.rs` that needs a program that only `.ci/run full` installs.

use serde_json::json;

use crate::{
    fixtures::llm::usage::PROMPT,
    support::{
        collector::{Collector, assert_has},
        llm::{
            Gateway,
            ask::{Format, chat},
        },
        provider::Vendor,
    },
};

#[tokio::test]
async fn spans_follow_the_conventions_and_hold_no_prompt() {
    let Some(collector) = Collector::start().await else { return };
    let gateway = Gateway::serving(json!({})).await;
    gateway.apply(&collector.manifests(json!({ "traces": {} }))).await;
    for (ask, provider) in [(chat("gpt-tools"), "openai"), (Format::Messages.to("tools").stream(), "anthropic")] {
        let model = ask.body()["model"].as_str().unwrap().to_owned();
        assert_eq!(gateway.ask(&ask.saying(PROMPT).max(100)).await.status, 200);
        let span = collector.find("Spans", |span| span["name"] == format!("chat {model}")).await;
        let attributes = json!({
            "gen_ai.operation.name": "chat", "gen_ai.provider.name": provider,
            "gen_ai.request.model": model, "gen_ai.request.max_tokens": 100,
            "gen_ai.response.id": "answer_1", "gen_ai.response.model": model,
            "gen_ai.usage.input_tokens": 35, "gen_ai.usage.output_tokens": 7,
            "gen_ai.usage.cache_read.input_tokens": 20, "gen_ai.usage.cache_write.input_tokens": 5,
            "server.address": "127.0.0.1", "octelium.service": "ai.default", "user.name": "ann", "octelium.cost": 0.000_105,
        });
        assert_has(&span, json!({ "kind": 3, "attributes": attributes }));
        assert!(span["attributes"]["gen_ai.response.finish_reasons"].is_array(), "{span}");
    }
    for kind in ["STREAM_START", "STREAM_END"] {
        collector.find("Logs", |log| log["body"]["entry"]["info"]["llm"]["type"] == kind).await;
    }
    collector.find("Metrics", |metric| metric["name"] == "gen_ai.client.inference.duration").await;
    let everything =
        [collector.read("out.json"), gateway.nodes[0].read("access.log"), gateway.nodes[0].read("errors")].concat();
    for private in [PROMPT, "café", &gateway.ann, &Vendor::OpenAi.key(), &Vendor::Anthropic.key()] {
        assert!(!everything.contains(private), "{private}");
    }
}
