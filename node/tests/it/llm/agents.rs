//! Small cases of what `extended` tests with real coding agents.

use serde_json::json;

use crate::support::{
    llm::{Gateway, ask::Format},
    manifest::resource,
    provider::TEXT,
};

#[tokio::test]
async fn a_subagents_plain_task_passes_the_guards_and_reaches_any_provider() {
    let guardrail = json!({ "patterns": [{ "regex": "secret ", "action": "STRIP" }] });
    let plugins = json!([{ "name": "strip", "condition": { "matchAny": true }, "guardrail": guardrail }]);
    let gateway = Gateway::serving(json!({ "plugins": plugins, "ownedIDsOnly": true })).await;
    let task = json!({ "type": "encrypted_content", "encrypted_content": "Read the secret file." });
    let item = json!({ "type": "agent_message", "id": "amsg_1", "author": "/root", "recipient": "/root/a", "content": [task] });
    for (model, provider) in [("claude-ok", &gateway.anthropic), ("gpt-ok", &gateway.openai)] {
        let response = gateway.ask(&Format::Responses.ask(model).with(json!({ "input": [item] }))).await;
        assert_eq!(response.status, 200, "{}", response.text());
        let sent = provider.last_json().to_string();
        assert!(sent.contains("Read the file.") && !sent.contains("encrypted_content"), "{sent}");
    }
}

#[tokio::test]
async fn a_provider_that_would_ignore_codexs_trigger_is_asked_for_a_summary() {
    let gateway = Gateway::start().await;
    let provider =
        json!({ "type": "DEEPSEEK", "url": format!("{}/v1", gateway.openai.url()), "fromSecret": "openai-key" });
    let config = json!({ "llm": { "providers": [provider] } });
    let spec = json!({ "mode": "LLM", "isPublic": true, "allow": { "users": ["ann"] }, "config": config });
    gateway.apply(&[resource("Service", "ai", spec)]).await;
    let ask = |input| Format::Responses.ask("deepseek/ok").with(json!({ "input": input, "store": false }));

    let user = json!({ "role": "user", "content": "plum" });
    let compacted = gateway.ask(&ask(json!([user, { "type": "compaction_trigger" }]))).await.json();
    assert_eq!(compacted["output"][0]["type"], "compaction", "{compacted}");
    assert!(gateway.openai.last_json()["messages"].to_string().contains("Summarize"));

    assert_eq!(gateway.ask(&ask(json!([compacted["output"][0], user]))).await.status, 200);
    assert!(gateway.openai.last_json()["input"].to_string().contains(TEXT));
}
