//! Callers of Responses whose conversations the gateway stores, because their model is translated.

use serde_json::{Value, json};

use crate::{
    fixtures::llm::{assert_error_event, assert_refused, translated::events},
    support::{
        collector::assert_has,
        http::{Answer, Call},
        llm::{
            Gateway,
            ask::{Ask, Format, post_json},
            budget,
            exchange::Exchange,
            model, with,
        },
        manifest::{only, rule},
        provider::TEXT,
        until,
    },
};

fn claude() -> Ask {
    Format::Responses.ask("claude-ok")
}

fn after(response: &Value) -> Ask {
    claude().with(json!({ "previous_response_id": response["id"] }))
}

fn user(text: &str) -> Value {
    json!({ "role": "user", "content": text })
}

fn references(response: &Value) -> Vec<Value> {
    response["output"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| json!({ "type": "item_reference", "id": item["id"] }))
        .collect()
}

fn naming(response: &Value) -> Ask {
    claude().with(json!({ "input": [user("hi"), references(response)[0], user("more")] }))
}

fn plugin(kind: &str, settings: Value) -> Value {
    json!({ "name": kind.to_lowercase(), "condition": { "matchAny": true }, kind: settings })
}

/// The response, whether it is streamed or not.
async fn respond(gateway: &Gateway, ask: Ask) -> Value {
    let answer = gateway.ask(&ask).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
    if ask.body()["stream"] == true { events(&answer).pop().unwrap()["response"].take() } else { answer.json() }
}

async fn manage(gateway: &Gateway, token: &str, method: &str, response: &Value, rest: &str) -> Exchange {
    let path = format!("/v1/responses/{}{rest}", response["id"].as_str().unwrap());
    gateway.call(Call::new(method, "ai", &path).token(token)).await
}

#[track_caller]
fn assert_gone(answer: &Answer, words: &str) {
    assert_refused(answer, 400, "previous_response_not_found");
    assert!(answer.text().contains(words), "{}", answer.text());
}

#[tokio::test]
async fn signatures_and_calls_return_by_either_kind_of_reference() {
    let gateway = Gateway::serving(json!({})).await;
    let of_claude = json!([
        { "type": "thinking", "thinking": "Hm.", "signature": "c2ln" },
        { "type": "text", "text": "So." },
        { "type": "tool_use", "id": "toolu_1", "name": "add", "input": { "a": 1 } },
    ]);
    let of_gemini = json!([{ "functionCall": { "name": "add", "args": { "a": 1 } }, "thoughtSignature": "c2ln" }]);
    gateway.anthropic.say(json!({ "content": of_claude, "stop_reason": "tool_use" }));
    gateway.gemini.say(json!({ "candidates": [{ "content": { "parts": of_gemini }, "finishReason": "STOP" }] }));
    for (model, provider, pointer, expected) in [
        ("claude-ok", &gateway.anthropic, "/messages/1/content", of_claude),
        ("gemini-ok", &gateway.gemini, "/contents/1/parts", of_gemini),
    ] {
        let ask = Format::Responses.ask(model).with(json!({ "tools": [{ "type": "function", "name": "add" }] }));
        let first = respond(&gateway, ask.clone().with(json!({ "instructions": "Only once." }))).await;
        let call = first["output"].as_array().unwrap().last().unwrap();
        let result = json!({ "type": "function_call_output", "call_id": call["call_id"], "output": "3" });
        let by_items = [vec![user("hi")], references(&first), vec![result.clone()]].concat();
        for members in [
            json!({ "previous_response_id": first["id"], "input": [result] }),
            json!({ "previous_response_id": first["id"], "input": [references(&first)[0], call, result] }),
            json!({ "input": by_items }),
        ] {
            respond(&gateway, ask.clone().with(members)).await;
            assert_eq!(provider.last_json().pointer(pointer), Some(&expected));
            assert!(!provider.last_json().to_string().contains("Only once."));
        }
    }
}

#[tokio::test]
async fn only_its_user_finds_a_response_and_only_at_its_service() {
    let gateway = Gateway::serving(json!({})).await;
    gateway.apply(&[gateway.service("other", json!({}))]).await;
    let (first, bob) = (respond(&gateway, claude()).await, &gateway.bob);
    assert_gone(&*gateway.ask(&after(&first).by(bob)).await, "not found");
    assert_gone(&*gateway.ask(&after(&first).at("other")).await, "not found");
    assert_gone(&*gateway.ask(&after(&first["output"][0])).await, "not found");
    assert_refused(&*gateway.ask(&naming(&first).by(bob)).await, 404, "octelium_not_found");
    let shortened = json!({ "id": first["id"].as_str().unwrap()[..30] });
    assert_gone(&*gateway.ask(&after(&shortened)).await, "not found");
    for path in ["/v1/responses/input_tokens", "/v1/responses/compact"] {
        assert_gone(
            &*gateway.call(post_json("ai", path, after(&first).body().to_string()).token(bob)).await,
            "not found",
        );
    }
    for (method, rest) in [("GET", ""), ("GET", "/input_items"), ("POST", "/cancel"), ("DELETE", "")] {
        assert_refused(&*manage(&gateway, bob, method, &first, rest).await, 404, "octelium_not_found");
    }
    assert_eq!(gateway.anthropic.calls(), 1);
    assert_eq!(manage(&gateway, &gateway.ann, "GET", &first, "").await.json(), first);
    for rest in ["?stream=true", "/input_items?limit=0", "/input_items?order=up", "/input_items?after=x"] {
        assert_refused(&*manage(&gateway, &gateway.ann, "GET", &first, rest).await, 400, "octelium_invalid_request");
    }
    let unstored = respond(&gateway, after(&first).with(json!({ "store": false }))).await;
    assert_gone(&*gateway.ask(&after(&unstored)).await, "wasn't stored");
}

#[tokio::test]
async fn responses_expire_and_storing_can_be_turned_off() {
    for (arguments, words) in
        [(["--conversation-retention", "100ms"], "expired"), (["--conversation-bytes-max", "0"], "stores no responses")]
    {
        let gateway = Gateway::with(&arguments, &[]).await;
        gateway.apply(&[gateway.service("ai", json!({}))]).await;
        let next = after(&respond(&gateway, claude()).await);
        let refused = until("a refusal", async || Some(gateway.ask(&next).await).filter(|it| it.status != 200)).await;
        assert_gone(&refused, words);
    }
}

#[tokio::test]
async fn policies_limits_and_budgets_see_the_history() {
    let gateway = Gateway::serving(json!({})).await;
    let next = after(&respond(&gateway, claude().saying(&"plum ".repeat(2000))).await).max(10);
    let no_plums = only(&[rule("ALLOW", "!ctx.request.llm.texts.exists(text, text.contains('plum'))")]);
    for (llm, spec, status) in [
        (json!({}), no_plums, 403),
        (json!({ "limits": { "maxEstimatedInputTokens": 1000 } }), json!({}), 413),
        (json!({ "limits": { "maxRequestBytes": 8192 } }), json!({}), 413),
        (json!({ "plugins": [budget("small", json!({ "limit": 5000, "estimate": "BOUND" }))] }), json!({}), 429),
        (json!({ "plugins": [budget("large", json!({ "limit": 20_000, "estimate": "BOUND" }))] }), json!({}), 200),
    ] {
        gateway.apply(&[with(gateway.service("ai", llm), json!({ "spec": spec }))]).await;
        respond(&gateway, claude().max(10)).await;
        let answer = gateway.ask(&next).await;
        assert_eq!(answer.status, status, "{}", answer.text());
    }
    let compact = post_json("ai", "/v1/responses/compact", claude().body().to_string()).token(&gateway.ann);
    assert_has(&gateway.call(compact).await.json(), json!({ "object": "response.compaction" }));
}

#[tokio::test]
async fn what_a_guard_removes_stays_removed() {
    let guard = json!({ "leg": "BOTH", "patterns": [{ "regex": "plum|Hello", "action": "REDACT" }] });
    let gateway = Gateway::serving(json!({ "plugins": [plugin("guardrail", guard)] })).await;
    for is_stream in [false, true] {
        let first = respond(&gateway, claude().saying("a plum").streamed(is_stream)).await;
        assert_eq!(manage(&gateway, &gateway.ann, "GET", &first, "").await.json(), first);
        respond(&gateway, after(&first)).await;
        let seen = format!("{first}{}", gateway.anthropic.last_json());
        assert_eq!(["plum", "Hello", "café"].map(|word| seen.matches(word).count()), [0, 0, 2], "{seen}");
    }
}

#[tokio::test]
async fn a_cached_response_is_a_new_one_for_each_caller() {
    let cache = plugin("semanticCache", json!({ "scope": { "shared": true } }));
    let gateway = Gateway::serving(json!({ "plugins": [cache] })).await;
    let of_ann = respond(&gateway, claude()).await;
    let of_bob = respond(&gateway, claude().stream().by(&gateway.bob)).await;
    respond(&gateway, after(&of_ann)).await;
    let second = respond(&gateway, after(&of_bob).by(&gateway.bob)).await;
    assert_eq!((gateway.anthropic.calls(), &second["previous_response_id"]), (2, &of_bob["id"]));
    assert_gone(&*gateway.ask(&after(&of_ann).by(&gateway.bob)).await, "not found");
}

#[tokio::test]
async fn a_conversation_falls_back_to_a_provider_of_responses_and_stays_there() {
    let gateway = Gateway::serving(json!({ "models": [model("claude-ok", &["ant/ok", "oai/ok"])] })).await;
    let first = respond(&gateway, claude().saying("plum")).await;
    gateway.anthropic.behave("s500");
    let second = respond(&gateway, after(&first).stream()).await;
    let sent = gateway.openai.last_json().to_string();
    assert!(sent.contains("plum") && sent.contains(TEXT) && !sent.contains("_gw"), "{sent}");
    gateway.anthropic.behave("ok");
    assert_eq!(gateway.ask(&after(&second)).await.header("x-octelium-model"), Some("oai/ok"));
}

#[tokio::test]
async fn a_compaction_replaces_the_history_with_a_summary_that_only_its_user_can_open() {
    let gateway = Gateway::serving(json!({})).await;
    let of_codex = with(user("plum"), json!({ "internal_chat_message_metadata_passthrough": { "turn_id": "1" } }));
    let input = json!([of_codex, { "role": "assistant", "content": "pear" }, { "type": "compaction_trigger" }]);
    let trigger = claude().with(json!({ "input": input }));
    let stream = events(&*gateway.ask(&trigger.clone().stream()).await);
    assert!(gateway.anthropic.last_json().to_string().contains("Summarize"));
    let done: Vec<_> = stream.iter().filter(|event| event["type"] == "response.output_item.done").collect();
    let ([done], response) = (&done[..], &stream.last().unwrap()["response"]) else { panic!("{stream:?}") };
    assert_has(&done["item"], json!({ "type": "compaction" }));
    let inline = claude().with(json!({ "input": [user("plum"), done["item"]], "store": false }));
    for ask in [inline.clone(), after(response)] {
        respond(&gateway, ask).await;
        let sent = gateway.anthropic.last_json().to_string();
        assert!(sent.contains("plum") && sent.contains(TEXT) && !sent.contains("pear"), "{sent}");
    }
    assert_refused(&*gateway.ask(&inline.by(&gateway.bob)).await, 404, "octelium_not_found");

    gateway.anthropic.say(json!({ "content": [{ "type": "text", "text": "Half" }], "stop_reason": "max_tokens" }));
    assert!(gateway.ask(&trigger).await.text().contains("was cut off"));
    gateway.anthropic.behave("late-error");
    assert_error_event(Format::Responses, &*gateway.ask(&trigger.stream()).await);
}

#[tokio::test]
async fn conversations_outlive_a_rolling_restart_and_the_loss_of_a_node() {
    let mut gateway = Gateway::three().await;
    gateway.apply(&[gateway.service("ai", json!({}))]).await;
    let long = "plum ".repeat(250_000);
    let first = respond(&gateway, claude().saying(&long)).await;
    let second = respond(&gateway, after(&first).stream().on(1)).await;
    assert_eq!(manage(&gateway, &gateway.ann, "DELETE", &first, "").await.json()["deleted"], true);
    for node in 0..3 {
        gateway.nodes[node].process.take().unwrap().signal("TERM").await;
        gateway.nodes[node].restart().await;
        let unstored = after(&first).on(node);
        until("its peers", async || (gateway.ask(&unstored).await.status == 400).then_some(())).await;
    }
    respond(&gateway, naming(&second).on(2)).await;
    let third = respond(&gateway, after(&second).stream().on(2)).await;
    gateway.nodes[2].process.take().unwrap().kill().await;
    respond(&gateway, after(&third)).await;
    let sent = gateway.anthropic.last_json().to_string();
    assert!(sent.contains(&long) && sent.matches(TEXT).count() == 3);
    assert_gone(&*gateway.ask(&after(&third).by(&gateway.bob)).await, "not found");
}
