//! Reports, records, spans and metrics.

use octelium_api::control::{SummarizeUsageRequest, SummarizeUsageResponse};
use serde_json::json;

use super::Ctl;
use crate::support::{
    collector::{Collector, assert_has},
    http::{Connection, get},
    llm::{
        Gateway,
        ask::{Format, chat},
        budget, model,
    },
    provider::Vendor,
    until,
};

const PROMPT: &str = "a private question";

/// The report, once it has `requests` requests.
pub async fn report(gateway: &Gateway, by: &[&str], requests: u64) -> SummarizeUsageResponse {
    until("the usage", async || {
        let request =
            SummarizeUsageRequest { by: by.iter().map(|&name| name.to_owned()).collect(), ..Default::default() };
        let found = gateway.api.control().summarize_usage(request).await.unwrap().into_inner();
        (found.total.as_ref()?.requests == requests).then_some(found)
    })
    .await
}

#[tokio::test]
async fn r3_a_user_counts_in_each_group_and_once_in_the_total() {
    let gateway = Gateway::serving(json!({})).await;
    for ask in [chat("gpt-ok"), chat("gpt-ok").stream(), Format::Messages.to("ok").by(&gateway.bob)] {
        assert_eq!(gateway.ask(&ask).await.status, 200);
    }
    let found = report(&gateway, &["group"], 3).await;
    let mut rows: Vec<_> =
        found.rows.iter().map(|row| (row.names[0].as_str(), row.requests, row.micro_dollars)).collect();
    rows.sort_unstable();
    assert_eq!(rows, [("interns", 1, 600), ("red", 2, 1200), ("staff", 2, 1200)]);
    let total = found.total.unwrap();
    assert_eq!((total.input_tokens, total.output_tokens, total.micro_dollars), (300, 150, 1800));
}

#[tokio::test]
async fn a_name_that_looks_like_a_formula_stays_text_in_csv() {
    let gateway = Gateway::serving(json!({ "models": [model("*", &["oai"])] })).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    gateway.openai.behave("ok");
    for name in ["=SUM(1)", "+SUM(1)", "@SUM(1)", "x,=SUM(1)"] {
        assert_eq!(gateway.ask(&chat(name)).await.status, 200);
    }
    report(&gateway, &[], 4).await;
    let csv = ctl.run("usage get --by model -o csv").await;
    assert_eq!(csv.matches("SUM(1)").count(), 4, "{csv}");
    assert!(csv.lines().all(|line| !line.trim_start_matches('"').starts_with(['=', '+', '@'])), "{csv}");
    assert!(csv.contains("x,=SUM(1)\""), "{csv}");
}

#[tokio::test]
async fn r2_spans_follow_the_conventions_and_hold_no_prompt() {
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

#[tokio::test]
async fn metrics_count_tokens_and_a_budget_warns_once() {
    let day = budget("team-day", json!({ "limit": 200, "scope": "OUTPUT", "warnAt": [50] }));
    let gateway = Gateway::serving(json!({ "plugins": [day] })).await;
    for _ in 0..4 {
        assert_eq!(gateway.ask(&chat("gpt-ok").max(50).stream()).await.status, 200);
    }
    let scrape = async || {
        Connection::plain(gateway.nodes[0].process().metrics.unwrap())
            .await
            .call(&get("metrics", "/metrics"))
            .await
            .text()
    };
    let has = |text: &str, name: &str, value: f64| {
        let lines = text.lines().filter(|line| line.starts_with("gen_ai_client_") && line.contains(name));
        lines.filter(|line| !line.contains("_bucket")).any(|line| line.rsplit(' ').next().unwrap().parse() == Ok(value))
    };
    let text =
        until("the metrics", async || Some(scrape().await).filter(|text| has(text, "inference_duration", 4.0))).await;
    for (name, value) in [("usage_input_tokens", 400.0), ("usage_output_tokens", 200.0), ("time_to_first_chunk", 4.0)] {
        assert!(has(&text, name, value), "{name} in {text}");
    }
    assert!(!text.contains("\"ann\""), "Users aren't labels by default");
    let warnings = || gateway.nodes[0].read("errors").lines().filter(|line| line.contains("team-day")).count();
    assert_eq!(until("the warning", async || Some(warnings()).filter(|count| *count > 0)).await, 1);
    let series = r#"octelium_budget_warnings_total{octelium_service="ai.default",octelium_plugin="team-day",octelium_percent="50"} 1"#;
    until(series, async || scrape().await.contains(series).then_some(())).await;
}

#[tokio::test]
async fn a_record_holds_the_prompt_only_if_asked() {
    let visibility =
        json!({ "enableRequestBodyMap": true, "enableResponseBodyMap": true, "includeAllRequestHeaders": true });
    let gateway = Gateway::serving(json!({ "visibility": visibility })).await;
    let answer = gateway.call(chat("gpt-ok").saying(PROMPT).anonymous().header("X-Goog-Api-Key", &gateway.ann)).await;
    let record = gateway.record(&answer).await.to_string();
    assert!(record.contains(PROMPT) && record.contains("café") && !record.contains(&gateway.ann), "{record}");
}
