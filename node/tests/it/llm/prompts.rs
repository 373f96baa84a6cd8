//! `llm.reasoning` and the plugins `prompt`, `tools`, `model` and `reasoning`.

use serde_json::{Value, json};

use super::{assert_error, assert_refused};
use crate::support::{
    collector::assert_has,
    llm::{
        Gateway,
        ask::{Ask, Format, chat},
        budget, model, with,
    },
    manifest::{only, resource, rule},
};

const FORMATS: [Format; 5] = [Format::Chat, Format::Responses, Format::Messages, Format::Gemini, Format::Converse];

fn plugin(name: &str, more: Value) -> Value {
    with(json!({ "name": name, "condition": { "matchAny": true } }), more)
}

fn plugin_if(name: &str, condition: &str, more: Value) -> Value {
    with(json!({ "name": name, "condition": { "match": condition } }), more)
}

/// What the provider gets.
async fn sent(gateway: &Gateway, ask: &Ask) -> Value {
    let answer = gateway.ask(ask).await;
    assert_eq!(answer.status, 200, "{ask:?}: {}", answer.text());
    let provider = match &answer.header("x-octelium-model").unwrap()[..3] {
        "oai" => &gateway.openai,
        "ant" => &gateway.anthropic,
        "gem" => &gateway.gemini,
        _ => &gateway.bedrock,
    };
    provider.last_json()
}

/// The caller's instructions, and two functions.
fn equipped(ask: Ask, names: [&str; 2]) -> Ask {
    let schema = json!({ "type": "object" });
    let each = |tool: &dyn Fn(&str) -> Value| names.map(tool);
    let members = match ask.format {
        Format::Chat => json!({
            "messages": [{ "role": "developer", "content": "mine" }, { "role": "user", "content": "hi" }],
            "tools": each(&|name| json!({ "type": "function", "function": { "name": name, "parameters": schema } })),
        }),
        Format::Responses => json!({
            "instructions": "mine",
            "tools": each(&|name| json!({ "type": "function", "name": name, "parameters": schema })),
        }),
        Format::Messages => {
            json!({ "system": "mine", "tools": each(&|name| json!({ "name": name, "input_schema": schema })) })
        }
        Format::Gemini | Format::GeminiArray => json!({
            "system_instruction": { "parts": [{ "text": "mine" }] },
            "tools": [{ "function_declarations": each(&|name| json!({ "name": name })) }],
        }),
        Format::Converse => json!({
            "system": [{ "text": "mine" }],
            "toolConfig": { "tools": each(&|name| json!({ "toolSpec": { "name": name, "inputSchema": { "json": schema } } })) },
        }),
    };
    ask.with(members)
}

#[tokio::test]
async fn providers_get_the_operators_instructions_and_tools_from_every_format() {
    let system = json!({ "mode": "REPLACE", "content": { "eval": "'You help ' + ctx.user.metadata.name" } });
    let tools = json!({
        "filters": [{ "name": "delete_*" }, { "name": "shell", "decision": "DENY" }],
        "tools": [{ "value": r#"{"name": "escalate", "description": "Calls a person"}"# }],
        "denyMessage": "No shells.",
    });
    let plugins = [
        plugin("rules", json!({ "prompt": { "system": system } })),
        plugin("note", json!({ "prompt": { "message": { "role": "USER", "content": { "value": "Be brief." } } } })),
        plugin("tools", json!({ "tools": tools })),
    ];
    let gateway = Gateway::serving(json!({ "plugins": plugins })).await;
    let translated = [chat("claude-ok"), Format::Messages.ask("gemini-ok"), Format::Gemini.ask("gpt-ok")];
    for ask in FORMATS.map(|format| format.to("ok")).into_iter().chain(translated) {
        let body = sent(&gateway, &equipped(ask.clone(), ["lookup", "delete_all"])).await.to_string();
        assert!(["You help ann", "Be brief.", "lookup", "escalate"].iter().all(|text| body.contains(text)), "{body}");
        assert!(!body.contains("mine") && !body.contains("delete_all"), "{body}");
        let (calls, denied) = (gateway.calls(), gateway.ask(&equipped(ask.clone(), ["lookup", "shell"])).await);
        assert_error(ask.format, &denied, 400);
        assert!(denied.code() == "PROMPT_DENIED" && denied.text().contains("No shells."), "{}", denied.text());
        assert_eq!(gateway.calls(), calls);
    }
    let answer = gateway.ask(&equipped(chat("gpt-ok"), ["lookup", "delete_all"])).await;
    let tools = &gateway.info(&answer).await["tools"];
    assert_has(tools, json!({ "names": ["escalate", "lookup"], "removedNames": ["delete_all"] }));
    let stored = Format::Responses.to("ok").with(json!({ "prompt": { "id": "pmpt_1" } }));
    assert_refused(&*gateway.ask(&stored).await, 400, "octelium_prompt_denied");
}

#[tokio::test]
async fn limits_budgets_and_the_cache_get_the_amended_request() {
    let adding = |content: Value| plugin("rules", json!({ "prompt": { "system": { "content": content } } }));
    let long = adding(json!({ "value": "word ".repeat(1000) }));
    let gateway = Gateway::serving(json!({ "plugins": [long], "limits": { "maxEstimatedInputTokens": 1000 } })).await;
    let ask = chat("gpt-ok").max(10);
    assert_refused(&*gateway.ask(&ask).await, 413, "octelium_limit_exceeded");
    let small = budget("day", json!({ "limit": 1000, "estimate": "BOUND" }));
    gateway.apply(&[gateway.service("ai", json!({ "plugins": [long, small] }))]).await;
    assert_eq!((gateway.ask(&ask).await.status, gateway.calls()), (429, 0));

    let cache = plugin("again", json!({ "semanticCache": { "scope": { "shared": true } } }));
    let think = plugin("think", json!({ "reasoning": { "eval": "ctx.user.metadata.name == 'ann' ? 'LOW' : 'HIGH'" } }));
    for (index, personal) in [adding(json!({ "eval": "ctx.user.metadata.name" })), think].into_iter().enumerate() {
        gateway.apply(&[gateway.service("ai", json!({ "plugins": [cache, personal] }))]).await;
        for token in [&gateway.ann, &gateway.bob, &gateway.ann] {
            assert_eq!(gateway.ask(&ask.clone().by(token)).await.status, 200);
        }
        assert_eq!(gateway.calls(), 2 * (index + 1));
    }
}

#[tokio::test]
async fn a_plugin_that_fails_refuses_the_request() {
    let strip = json!({ "prompt": { "system": { "mode": "STRIP" } } });
    let number = "1 / (ctx.request.llm.inputItemCount - 1)";
    let gateway = Gateway::start().await;
    for (plugin, code) in [
        (plugin_if("one", &format!("{number} == 1"), strip), "CONDITION_FAILED"),
        (plugin("one", json!({ "reasoning": { "eval": format!("string({number})") } })), "CONFIG_INVALID"),
        (plugin("one", json!({ "tools": { "tools": [{ "eval": "'{}],\"a\":[{}'" }] } })), "CONFIG_INVALID"),
    ] {
        gateway.apply(&[gateway.service("ai", json!({ "plugins": [plugin] }))]).await;
        assert_eq!(gateway.ask(&chat("gpt-ok")).await.code(), code);
    }
    assert_eq!(gateway.calls(), 0);
}

#[tokio::test]
async fn a_plugin_chooses_the_model_within_policies_and_budgets() {
    let plugins = [
        plugin_if("interns", "'interns' in ctx.user.spec.groups", json!({ "model": { "value": "claude-ok" } })),
        plugin("wish", json!({ "model": { "eval": "ctx.request.llm.endUser" } })),
    ];
    let gateway = Gateway::start().await;
    let denied = "ctx.request.llm.model.startsWith('claude') && ctx.request.llm.maxOutputTokens > 10";
    let rules = only(&[rule("DENY", denied), rule("ALLOW", "true")]);
    gateway.apply(&[with(gateway.service("ai", json!({ "plugins": plugins })), json!({ "spec": rules }))]).await;
    let (ask, bobs) = (chat("gpt-ok").max(50), chat("gpt-ok").max(50).by(&gateway.bob));
    assert_eq!(sent(&gateway, &ask).await["model"], "gpt-ok");
    assert_eq!(sent(&gateway, &bobs).await["model"], "claude-ok");
    let names = json!({ "requested": "gpt-ok", "effective": "claude-ok", "source": "PLUGIN", "plugin": "interns" });
    assert_has(&gateway.info(&gateway.ask(&bobs).await).await["model"], names);
    let wish = |name: &str| ask.clone().with(json!({ "user": name }));
    assert_eq!(gateway.ask(&wish("gemini-ok")).await.header("x-octelium-model"), Some("gem/gemini-ok"));
    assert_refused(&*gateway.ask(&wish("claude-ok")).await, 400, "octelium_prompt_denied");

    for models in ["gpt-*", "claude-*"] {
        let spec = json!({ "every": "DAY", "for": { "user": "bob" }, "models": [models], "total": "0.000001" });
        gateway.apply(&[resource("Budget", "tiny", spec)]).await;
        gateway.ask(&bobs).await;
        assert_refused(&*gateway.ask(&bobs).await, 429, "octelium_budget_exceeded");
    }

    let llm = json!({ "auth": { "bearer": { "fromSecret": "openai-key" } }, "model": { "value": "gpt-ok" }, "plugins": [plugins[1]] });
    let config = json!({ "upstream": { "url": gateway.openai.url() }, "llm": llm });
    let spec =
        json!({ "mode": "LLM", "isPublic": true, "authorization": { "policies": ["allow-all"] }, "config": config });
    gateway.apply(&[resource("Service", "own", spec)]).await;
    gateway.ask(&wish("other-ok").at("own")).await;
    assert_eq!(gateway.openai.last_json()["model"], "other-ok");
}

#[tokio::test]
async fn each_target_gets_the_reasoning_as_its_model_takes_it() {
    let models = [
        ("gpt-ok", "oai/gpt-ok", "gpt-5"),
        ("claude-ok", "ant/claude-ok", "claude-sonnet-4-5"),
        ("gemini-ok", "gem/gemini-ok", "gemini-2.5-flash"),
        ("anthropic.ok", "aws/anthropic.ok", "anthropic.claude-sonnet-4-5-20250929-v1:0"),
    ];
    let mut models = models
        .map(|(name, target, base)| {
            let mut entry = model(name, &[target]);
            entry["targets"][0]["baseModel"] = base.into();
            entry
        })
        .to_vec();
    models.push(json!({ "name": "any", "targets": [models[0]["targets"][0], models[2]["targets"][0]] }));
    let none = plugin_if("interns", "'interns' in ctx.user.spec.groups", json!({ "reasoning": { "level": "NONE" } }));
    let gateway =
        Gateway::serving(json!({ "models": models, "reasoning": { "level": "MEDIUM" }, "plugins": [none] })).await;
    let budget = "/generationConfig/thinkingConfig/thinkingBudget";
    for (ask, pointer, expected) in [
        (chat("gpt-ok").with(json!({ "reasoning_effort": "high" })), "/reasoning_effort", json!("medium")),
        (Format::Responses.to("ok"), "/reasoning/effort", json!("medium")),
        (Format::Messages.to("ok"), "/thinking/budget_tokens", json!(2048)),
        (Format::Gemini.to("ok"), budget, json!(2048)),
        (Format::Converse.to("ok"), "/additionalModelRequestFields/thinking/budget_tokens", json!(2048)),
        (chat("claude-ok"), "/thinking/budget_tokens", json!(2048)),
        (Format::Messages.ask("gpt-ok"), "/reasoning_effort", json!("medium")),
        (Format::Messages.to("ok").by(&gateway.bob), "/thinking/type", json!("disabled")),
        // The first target can't stop reasoning.
        (chat("any").by(&gateway.bob), budget, json!(0)),
    ] {
        let body = sent(&gateway, &ask.max(8000)).await;
        assert_eq!(body.pointer(pointer), Some(&expected), "{body}");
    }
    assert_refused(&*gateway.ask(&chat("gpt-ok").by(&gateway.bob)).await, 400, "octelium_invalid_request");
    assert_has(&gateway.info(&gateway.ask(&chat("gpt-ok")).await).await["reasoning"], json!({ "effort": "medium" }));
}
