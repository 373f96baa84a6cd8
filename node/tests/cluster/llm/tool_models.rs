//! A model that a tool names is as open or closed as it is for a call.

use serde_json::{Value, json};

use crate::{
    fixtures::llm::{Ctl, assert_refused},
    support::{
        llm::{
            Gateway,
            ask::{Ask, Format, post_json},
            with,
        },
        manifest::resource,
    },
};

fn painter(model: &str) -> Value {
    json!({ "type": "image_generation", "model": model })
}

fn offering(tool: Value) -> Ask {
    Format::Responses.ask("small").with(json!({ "tools": [tool] }))
}

/// `small` and `painter` are at OpenAI, as is `openai/*` unless `targets_only`. `small` falls back to `gpt-large`.
fn service(gateway: &Gateway, targets_only: bool, more: Value) -> Value {
    let url = format!("{}/v1", gateway.openai.url());
    let provider = json!({ "type": "OPENAI", "url": url, "fromSecret": "openai-key", "targetsOnly": targets_only });
    let target = |model| json!({ "config": "openai", "model": model });
    let models = json!([
        { "name": "small", "targets": [target("gpt-ok"), target("gpt-large")] },
        { "name": "painter", "targets": [target("gpt-image-guarded")], "allow": { "users": ["ann"] } },
    ]);
    let config = json!({ "llm": { "providers": [provider], "models": models } });
    let spec = json!({ "mode": "LLM", "isPublic": true, "allow": { "users": ["ann", "bob"] }, "config": config });
    resource("Service", "ai", with(spec, more))
}

async fn assert_served(gateway: &Gateway, ask: Ask) {
    let answer = gateway.ask(&ask).await;
    assert_eq!(answer.status, 200, "{ask:?}: {}", answer.text());
}

async fn assert_denied(gateway: &Gateway, ask: Ask) {
    let calls = gateway.calls();
    let answer = gateway.ask(&ask).await;
    assert_eq!((answer.status, gateway.calls()), (400, calls), "{ask:?}: {}", answer.text());
    assert_refused(&answer, 400, "octelium_prompt_denied");
}

#[tokio::test]
async fn a_scope_holds_for_the_models_of_tools() {
    let gateway = Gateway::start().await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    gateway.apply(&[service(&gateway, false, json!({}))]).await;
    let key = ctl.run("create key narrow --user bob --expire-in 1d --model small,openai/gpt-image-open").await;
    let key = key.trim();

    let function =
        json!({ "type": "function", "name": "f", "parameters": { "properties": { "model": { "type": "string" } } } });
    for tool in [painter("gpt-image-open"), function, json!({ "type": "web_search" })] {
        assert_served(&gateway, offering(tool).by(key)).await;
    }

    let nested = with(painter("gpt-image-open"), json!({ "svg": { "model": "gpt-large" } }));
    let unknown = json!({ "type": "oracle", "model": "gpt-large" });
    let beyond = [painter("gpt-image-other"), json!({ "type": "image_generation" }), nested, unknown];
    for targets_only in [false, true] {
        gateway.apply(&[service(&gateway, targets_only, json!({}))]).await;
        for tool in &beyond {
            assert_denied(&gateway, offering(tool.clone()).by(key)).await;
            assert_served(&gateway, offering(tool.clone()).by(&gateway.bob)).await;
        }
    }

    let items = json!({ "items": [{ "type": "additional_tools", "role": "developer", "tools": [beyond[0]] }] });
    let stored = gateway.call(post_json("ai", "/v1/conversations", items.to_string()).token(key)).await;
    assert_refused(&stored, 400, "octelium_prompt_denied");
}

#[tokio::test]
async fn an_allow_and_a_selector_hold_for_them_and_why_says_so() {
    let gateway = Gateway::start().await;
    let rule = json!({ "effect": "DENY", "condition": { "select": { "models": ["openai/gpt-image-denied"] } } });
    let denying = json!({ "authorization": { "inlinePolicies": [{ "spec": { "rules": [rule] } }] } });
    gateway.apply(&[service(&gateway, false, denying)]).await;
    assert_denied(&gateway, offering(painter("gpt-image-denied"))).await;
    assert_served(&gateway, offering(painter("gpt-image-open"))).await;

    for targets_only in [false, true] {
        gateway.apply(&[service(&gateway, targets_only, json!({}))]).await;
        assert_served(&gateway, offering(painter("gpt-image-open")).by(&gateway.bob)).await;
        for spelling in ["gpt-image-guarded", "GPT-image-guarded-2026-01-01"] {
            assert_served(&gateway, offering(painter(spelling))).await;
            assert_denied(&gateway, offering(painter(spelling)).by(&gateway.bob)).await;
        }
    }

    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let body = offering(painter("gpt-image-guarded")).body().to_string();
    for (user, is_refused) in [("ann", false), ("bob", true)] {
        let output = ctl.output(&format!("why --as {user} POST ai/v1/responses --data @-"), &body).await;
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(!text.is_empty() && text.contains("`gpt-image-guarded`") == is_refused, "{user}: {output:?}");
    }
}

#[tokio::test]
async fn a_teams_share_holds_for_them() {
    let gateway = Gateway::start().await;
    let shared = json!([{ "name": "ai", "models": ["small", "openai/gpt-image-open"] }]);
    let team =
        resource("Namespace", "red", json!({ "team": { "members": { "users": ["bob"] }, "sharedServices": shared } }));
    gateway.apply(&[service(&gateway, false, json!({ "allow": { "users": ["ann"] } })), team]).await;

    assert_served(&gateway, offering(painter("gpt-image-open")).by(&gateway.bob)).await;
    assert_denied(&gateway, offering(painter("gpt-image-other")).by(&gateway.bob)).await;
}
