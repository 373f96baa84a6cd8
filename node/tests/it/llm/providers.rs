//! `llm.providers`, and the manifests of `docs/src/providers.md`.

use octelium_api::{
    core::service::spec::config::llm::provider::Type,
    llm::{catalog, providers},
};
use serde_json::{Value, json};

use crate::{
    fixtures::llm::manifests::refusal,
    support::{
        http::get,
        llm::{
            Gateway,
            ask::{Format, chat},
            with,
        },
        manifest::{resource, secret},
        provider::{Provider, Vendor},
    },
};

const PAGE: &str = include_str!("../../../../docs/src/providers.md");

/// The Service `ai`, without named configurations.
pub(super) fn service(llm: Value) -> Value {
    let open = json!({ "policies": ["allow-all"] });
    resource(
        "Service",
        "ai",
        json!({ "mode": "LLM", "isPublic": true, "authorization": open, "config": { "llm": llm } }),
    )
}

#[tokio::test]
async fn the_manual_and_the_schema_have_every_provider_and_their_manifests_apply() {
    let gateway = Gateway::start().await;
    gateway.apply(&["azure-key", "google-key", "groq-key", "vllm-key"].map(|name| secret(name, "key"))).await;
    gateway.apply(&[resource("Group", "ai-users", json!({}))]).await;
    let blocks = PAGE.split("```yaml\n").skip(1).map(|block| block.split("```").next().unwrap());
    let indented =
        |(block, indent): (&'static str, usize)| block.lines().map(move |line| " ".repeat(indent) + line + "\n");
    assert_eq!(blocks.clone().count(), 4);
    gateway.api.apply_text(&blocks.zip([0, 6, 6, 2]).flat_map(indented).collect::<String>()).await;

    let all = (1..).map_while(|number| Type::try_from(number).ok()).map(|kind| {
        let (name, known) = (kind.as_str_name(), providers::entry(kind).unwrap());
        assert!(PAGE.contains(&format!("`{name}`")), "{name}");
        json!({ "type": name, "url": known.example_url, "fromSecret": "groq-key" })
    });
    let all: Vec<_> = all.collect();
    assert_eq!(all.len(), catalog::providers().len());
    gateway.apply(&[service(json!({ "providers": all }))]).await;
}

#[tokio::test]
async fn one_line_gives_a_provider_its_path_protocol_and_key() {
    let (gateway, mock) = (Gateway::start().await, Provider::start(Vendor::Own).await);
    let project = "/v1/projects/p/locations/global";
    let types = [
        "OPENAI",
        "ANTHROPIC",
        "GEMINI",
        "AZURE",
        "BEDROCK",
        "GROQ",
        "OPENROUTER",
        "PERPLEXITY",
        "LLAMA_CPP",
        "GITHUB_COPILOT",
    ];
    let mut all = types.map(|name| json!({ "type": name, "url": mock.url(), "fromSecret": "openai-key" })).to_vec();
    // Google's token server has tests of its own.
    all.push(
        json!({ "type": "VERTEX", "url": mock.url() + project, "auth": { "bearer": { "fromSecret": "openai-key" } } }),
    );
    all.push(with(all[5].clone(), json!({ "name": "other", "url": mock.url() + "/proxy", "targetsOnly": true })));
    let models = json!([
        { "name": "fast", "targets": [{ "config": "other", "model": "ok" }] },
        { "name": "mine", "targets": [{ "config": "azure", "baseModel": "claude-sonnet-5" }] },
        { "name": "openai/*", "targets": [{ "config": "openai" }] },
        { "name": "qwen/*", "targets": [{ "config": "openrouter" }] },
    ]);
    gateway.apply(&[service(json!({ "providers": all, "models": models }))]).await;
    for (asked, path, header, sent) in [
        ("openai/ok", "/v1/chat/completions", "authorization", "ok"),
        ("anthropic/ok", "/v1/messages", "x-api-key", "ok"),
        ("gemini/ok", "/v1beta/models/ok:generateContent", "x-goog-api-key", ""),
        ("azure/ok", "/openai/v1/chat/completions", "api-key", "ok"),
        ("mine", "/anthropic/v1/messages", "x-api-key", "mine"),
        ("bedrock/ok", "/model/ok/converse", "authorization", ""),
        ("groq/openai/ok", "/openai/v1/chat/completions", "authorization", "openai/ok"),
        ("qwen/ok", "/api/v1/chat/completions", "authorization", "qwen/ok"),
        ("perplexity/sonar", "/chat/completions", "authorization", "sonar"),
        ("github-copilot/ok", "/chat/completions", "authorization", "ok"),
        ("llama-cpp/ok", "/v1/chat/completions", "authorization", "ok"),
        ("vertex/gemini-ok", "PROJECT/publishers/google/models/gemini-ok:generateContent", "authorization", ""),
        ("vertex/claude-ok", "PROJECT/publishers/anthropic/models/claude-ok:rawPredict", "authorization", ""),
        ("vertex/meta/ok-maas", "PROJECT/endpoints/openapi/chat/completions", "authorization", "meta/ok-maas"),
        ("fast", "/proxy/chat/completions", "authorization", "ok"),
    ] {
        for format in [Format::Chat, Format::Messages, Format::Gemini] {
            let before = mock.calls();
            gateway.ask(&format.ask(asked)).await;
            let seen = mock.last();
            assert_eq!((mock.calls(), &seen.target), (before + 1, &path.replace("PROJECT", project)), "{asked}");
            assert!(seen.header(header).unwrap().ends_with(&Vendor::OpenAi.key()), "{asked}");
            assert_eq!(mock.last_json()["model"].as_str().unwrap_or_default(), sent);
        }
    }
    gateway.ask(&chat("mine")).await;
    assert_eq!(mock.last_json()["max_tokens"], 32_000);
    assert_eq!(gateway.ask(&chat("groq/ok")).await.status, 200);
    assert_eq!(gateway.ask(&chat("other/ok")).await.code(), "MODEL_UNKNOWN");
    let list = gateway.call(get("ai", "/v1/models").token(&gateway.ann)).await.text();
    assert!(list.contains("\"groq/gpt-") && !list.contains("\"other/"), "{list}");
}

#[tokio::test]
async fn a_mistake_is_reported_where_it_was_written() {
    let gateway = Gateway::start().await;
    for (second, expected) in [
        (json!({ "type": "VLLM" }), "name"),
        (json!({ "type": "GROQ", "fromSecret": "absent" }), "fromSecret"),
        (json!({ "type": "AZURE", "fromSecret": "openai-key" }), "url"),
        (json!({ "type": "OLLAMA", "url": "127.0.0.1:11434" }), "url"),
    ] {
        let refusal = refusal(&gateway, &service(json!({ "providers": [{ "type": "VLLM" }, second] }))).await;
        assert!(refusal.contains(&format!("spec.config.llm.providers[1].{expected}")), "{refusal}");
        assert!(!refusal.contains("dynamicConfig"), "{refusal}");
    }
}
