//! What frameworks and LiteLLM's callers send by default reaches each provider in a form that it takes.

use serde_json::{Value, json};

use crate::support::{
    llm::{
        Gateway,
        ask::{Format, chat, post_json},
        exchange::Exchange,
        model, with,
    },
    manifest::resource,
    provider::{Provider, Vendor},
};

async fn post(gateway: &Gateway, path: &str, body: Value) -> Exchange {
    gateway.call(post_json("ai", path, body.to_string()).token(&gateway.ann)).await
}

fn service(mock: &Provider, more: Value) -> Value {
    let mut providers = ["AZURE", "OPENAI", "GEMINI", "MISTRAL", "COHERE", "VOYAGE", "VLLM", "OPENAI_COMPATIBLE"]
        .map(|kind| json!({ "type": kind, "url": mock.url(), "fromSecret": "openai-key" }));
    providers[0]["allow"] = json!({ "users": ["bob"] });
    let dated =
        json!({ "name": "dated", "targets": [{ "config": "azure", "model": "prod", "apiVersion": "2024-06-01" }] });
    let models = [model("proxied", &["openai-compatible/gpt-5-mini"]), model("french", &["mistral/m"]), dated];
    let llm = with(json!({ "providers": providers, "models": models, "passThrough": ["RERANK"] }), more);

    let denied =
        "ctx.request.llm.model in ['openai/gpt-4o', 'gemini/gemini-2.5-pro'] || 'Hello' in ctx.request.llm.texts";
    let rules = json!([{ "effect": "DENY", "condition": { "match": denied } }]);
    let authorization = json!({ "policies": ["allow-all"], "inlinePolicies": [{ "spec": { "rules": rules } }] });
    resource(
        "Service",
        "ai",
        json!({ "mode": "LLM", "isPublic": true, "authorization": authorization, "config": { "llm": llm } }),
    )
}

#[tokio::test]
async fn callers_defaults_reach_each_provider_in_its_own_form() {
    let gateway = Gateway::start().await;
    let mock = Provider::start(Vendor::Own).await;
    gateway.apply(&[service(&mock, json!({}))]).await;

    bare_names_are_decided_as_full_ones(&gateway, &mock).await;
    tokens_are_decided_as_text(&gateway, &mock).await;
    chats_are_fitted_in_place(&gateway, &mock).await;
    providers_get_their_own_paths(&gateway, &mock).await;

    gateway.apply(&[service(&mock, json!({ "dialect": "LITELLM" }))]).await;
    gateway.ask(&Format::Responses.ask("proxied")).await;
    assert_eq!(mock.last().target, "/v1/responses");
    let refused = gateway.ask(&chat("gpt-4o-mini").with(json!({ "reasoning_effort": "low" }))).await;
    assert!(refused.status == 400 && refused.text().contains("drop_params"), "{}", refused.text());
}

async fn bare_names_are_decided_as_full_ones(gateway: &Gateway, mock: &Provider) {
    let response = gateway.ask(&chat("gpt-4o-mini")).await;
    assert_eq!(response.header("x-octelium-model"), Some("openai/gpt-4o-mini"), "{}", response.text());
    gateway.ask(&Format::Gemini.ask("gemini-2.5-flash")).await;
    assert_eq!(mock.last().target, "/v1beta/models/gemini-2.5-flash:generateContent");

    let before = mock.calls();
    assert_eq!(gateway.ask(&chat("gpt-4o")).await.status, 403);
    assert_eq!(gateway.ask(&Format::Gemini.ask("gemini-2.5-pro")).await.status, 403);
    assert_eq!(gateway.ask(&chat("gpt-4o-mini").by(&gateway.bob)).await.status, 404, "two of his providers have it");
    assert_eq!(mock.calls(), before);
    assert_eq!(gateway.ask(&chat("gtp-4o")).await.status, 404);
}

async fn tokens_are_decided_as_text(gateway: &Gateway, mock: &Provider) {
    let embed = |model: &str, input: Value| post(gateway, "/v1/embeddings", json!({ "model": model, "input": input }));
    embed("gemini/e", json!([[9906, 1917]])).await;
    assert_eq!(mock.last_json()["requests"][0]["content"]["parts"][0]["text"], "Hello world");
    embed("mistral/e", json!([9906, 1917])).await;
    assert_eq!(mock.last_json()["input"], json!(["Hello world"]));
    embed("vllm/e", json!([[7]])).await;
    assert_eq!(mock.last_json()["input"], json!([[7]]));

    assert_eq!(embed("gemini/e", json!([[9906]])).await.status, 403);
    // The last stands for 128 spaces.
    for input in [json!([[100_256]]), json!([[-1]]), json!([[1], "a"]), json!(vec![58_040; 1000])] {
        assert_eq!(embed("gemini/e", input).await.code(), "PROMPT_INVALID");
    }
}

async fn chats_are_fitted_in_place(gateway: &Gateway, mock: &Provider) {
    let user = json!({ "role": "user", "content": "hi" });
    let noted = json!([{ "role": "developer", "content": "a" }, with(user.clone(), json!({ "timestamp": 1 }))]);
    let plain = json!([{ "role": "system", "content": "a" }, user]);
    for (model, asked, expected) in [
        (
            "proxied",
            json!({ "max_completion_tokens": 99 }),
            json!({ "model": "gpt-5-mini", "max_completion_tokens": 99 }),
        ),
        (
            "proxied",
            json!({ "max_tokens": 99, "thinking": {} }),
            json!({ "model": "gpt-5-mini", "max_completion_tokens": 99 }),
        ),
        ("french", json!({ "messages": noted }), json!({ "model": "m", "messages": plain })),
        ("vllm/m", json!({ "tools": [], "tool_choice": "auto" }), json!({ "model": "m" })),
    ] {
        let common = json!({ "model": model, "messages": [user] });
        post(gateway, "/v1/chat/completions", with(common.clone(), asked)).await;
        assert_eq!(mock.last_json(), with(common, expected));
    }
}

async fn providers_get_their_own_paths(gateway: &Gateway, mock: &Provider) {
    for (more, path, top) in [
        (json!({}), "/v2/rerank", "top_n"),
        (json!({ "max_chunks_per_doc": 2 }), "/v1/rerank", "top_n"),
        (json!({ "model": "voyage/r" }), "/v1/rerank", "top_k"),
    ] {
        let common = json!({ "model": "cohere/r", "query": "q", "documents": ["a"], "top_n": 1 });
        post(gateway, "/v1/rerank", with(common, more)).await;
        assert_eq!((&*mock.last().target, &mock.last_json()[top]), (path, &json!(1)));
    }

    gateway.ask(&Format::Messages.ask("dated").max(99).by(&gateway.bob)).await;
    assert_eq!(mock.last().target, "/openai/deployments/prod/chat/completions?api-version=2024-06-01");
    assert_eq!(mock.last_json()["max_tokens"], 99);
}
