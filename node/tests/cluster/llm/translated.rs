//! Callers and targets of different protocols: what the targets get, and what the callers do.

use serde_json::{Value, json};

use crate::{
    fixtures::llm::{
        assert_error, assert_refused,
        translated::{events, joined},
    },
    support::{
        collector::assert_has,
        llm::{
            Gateway,
            ask::{Ask, Format, chat, post_json},
            model, with,
        },
        provider::TEXT,
    },
};

fn tools(name: &str) -> Value {
    json!([{ "type": "function", "function": { "name": name, "parameters": { "type": "object" } } }])
}

fn call(id: &str) -> Value {
    json!({ "id": id, "type": "function", "function": { "name": "add", "arguments": r#"{"a":1}"# } })
}

/// Sends the results of these calls.
fn after_calls(model: &str, calls: &[Value]) -> Ask {
    let mut messages = vec![
        json!({ "role": "system", "content": "Be brief." }),
        json!({ "role": "user", "content": "Add." }),
        json!({ "role": "assistant", "content": null, "tool_calls": calls }),
    ];
    messages.extend(calls.iter().map(|call| json!({ "role": "tool", "tool_call_id": call["id"], "content": "3" })));
    chat(model).with(json!({ "messages": messages, "tools": tools("add") }))
}

/// Anthropic's events for blocks, each given as its start and its deltas.
fn anthropic_stream(blocks: &[(Value, Vec<Value>)], reason: &str) -> Value {
    let usage = json!({ "input_tokens": 10, "output_tokens": 1 });
    let mut events =
        vec![json!({ "type": "message_start", "message": { "id": "msg_1", "model": "m", "usage": usage } })];
    for (index, (start, deltas)) in blocks.iter().enumerate() {
        events.push(json!({ "type": "content_block_start", "index": index, "content_block": start }));
        events.extend(
            deltas.iter().map(|delta| json!({ "type": "content_block_delta", "index": index, "delta": delta })),
        );
        events.push(json!({ "type": "content_block_stop", "index": index }));
    }
    events
        .push(json!({ "type": "message_delta", "delta": { "stop_reason": reason }, "usage": { "output_tokens": 7 } }));
    events.push(json!({ "type": "message_stop" }));
    events.into()
}

#[tokio::test]
async fn t1_t2_t3_t4_chat_is_answered_by_anthropic() {
    let gateway = Gateway::serving(json!({})).await;
    let answer = gateway.ask(&after_calls("claude-tools", &[call("call_a"), call("call_b")])).await;
    let sent = gateway.anthropic.last_json();
    assert_eq!(
        (answer.status, &sent["system"][0]["text"], &sent["max_tokens"]),
        (200, &json!("Be brief."), &json!(4096))
    );
    let messages = sent["messages"].as_array().unwrap();
    assert_eq!(
        (joined(messages, "/role").as_str(), &messages[1]["content"][1]["input"]),
        ("userassistantuser", &json!({ "a": 1 }))
    );
    assert_eq!(joined(messages[2]["content"].as_array().unwrap(), "/tool_use_id"), "call_acall_b");

    let body = answer.json();
    assert_has(&body["choices"][0], json!({ "finish_reason": "tool_calls", "message": { "content": TEXT } }));
    assert_eq!(body["choices"][0]["message"]["tool_calls"][0]["function"]["arguments"], r#"{"a":1,"b":2}"#);
    let usage = json!({ "prompt_tokens": 35, "total_tokens": 42, "prompt_tokens_details": { "cached_tokens": 20 } });
    assert_has(&body["usage"], usage);
    let translation = json!({ "upstreamProtocol": "ANTHROPIC", "upstreamRoute": "MESSAGES" });
    assert_has(&gateway.info(&answer).await, json!({ "protocol": "OPENAI", "translation": translation, "cost": 105 }));

    let delta = |kind: &str, member: &str, text: &str| json!({ "type": kind, member: text });
    let used = |id: &str| {
        let start = json!({ "type": "tool_use", "id": id, "name": "add", "input": {} });
        (start, [r#"{"a":"#, "1}"].map(|part| delta("input_json_delta", "partial_json", part)).to_vec())
    };
    let thinking = vec![delta("thinking_delta", "thinking", "Hm."), delta("signature_delta", "signature", "c2ln")];
    let blocks = [
        (json!({ "type": "thinking", "thinking": "" }), thinking),
        (json!({ "type": "text", "text": "" }), vec![delta("text_delta", "text", "So.")]),
        used("toolu_1"),
        used("toolu_2"),
    ];
    gateway.anthropic.say(anthropic_stream(&blocks, "tool_use"));
    let answer = gateway.ask(&chat("claude-ok").streamed(true)).await;
    let chunks = events(&answer);
    let of = |member: &str| joined(&chunks, &format!("/choices/0/delta/{member}"));
    assert_eq!([of("reasoning_content"), of("content")], ["Hm.", "So."]);
    assert_eq!(of("tool_calls/0/function/arguments"), r#"{"a":1}{"a":1}"#);
    let calls = chunks.iter().filter_map(|chunk| chunk.pointer("/choices/0/delta/tool_calls/0"));
    assert_eq!(calls.filter(|call| call["id"].is_string()).map(|call| &call["index"]).collect::<Vec<_>>(), [0, 1]);
    let text = answer.text();
    assert!(
        text.find("Hm.") < text.find("So.") && text.matches("[DONE]").count() == 1 && !text.contains("usage"),
        "{text}"
    );
}

#[tokio::test]
async fn t5_t16_signatures_return_to_their_signer_and_long_names_are_shortened() {
    let gateway = Gateway::serving(json!({})).await;
    let first_call = async |ask: Ask| {
        let answer = gateway.ask(&ask.with(json!({ "tools": tools("add") }))).await;
        answer.json()["choices"][0]["message"]["tool_calls"][0].take()
    };
    let part = json!({ "functionCall": { "id": "own", "name": "add", "args": {} }, "thoughtSignature": "c2ln" });
    gateway.gemini.say(json!({ "candidates": [{ "content": { "parts": [part] }, "finishReason": "STOP" }] }));
    let signed = [first_call(chat("gemini-ok")).await];
    assert_eq!(gateway.ask(&after_calls("gemini-ok", &signed)).await.status, 200);
    assert_eq!(gateway.gemini.last_json()["contents"][1]["parts"][0], part);
    for other in ["gpt-ok", "claude-ok", "anthropic.ok"] {
        let answer = gateway.ask(&after_calls(other, &signed)).await;
        assert_eq!((answer.status, answer.header("x-octelium-dropped")), (200, Some("thinking")), "{}", answer.text());
    }
    assert_eq!(gateway.openai.last_json()["messages"][3]["tool_call_id"], "own");

    let thinking = json!({ "type": "thinking", "thinking": "", "signature": "c2ln".repeat(40) });
    let content = json!([thinking, { "type": "tool_use", "id": "toolu_1", "name": "add", "input": {} }]);
    gateway.anthropic.say(json!({ "id": "msg_1", "content": content, "stop_reason": "tool_use" }));
    let effort = json!({ "reasoning_effort": "high" });
    let id = first_call(chat("claude-ok").with(effort.clone())).await["id"].take();
    let answer = gateway.ask(&after_calls("claude-ok", &[call(&id.as_str().unwrap()[..64])]).with(effort)).await;
    assert_eq!((answer.status, answer.header("x-octelium-dropped")), (200, Some("thinking")), "{}", answer.text());

    let (name, id) = ("n".repeat(90), "i".repeat(53));
    let messages = json!([
        { "role": "user", "content": "Add." },
        { "role": "assistant", "content": [{ "type": "tool_use", "id": id, "name": name, "input": {} }] },
        { "role": "user", "content": [{ "type": "tool_result", "tool_use_id": id, "content": "3" }] },
    ]);
    let tools = json!([{ "name": name, "input_schema": { "type": "object" } }]);
    let ask = Format::Messages.ask("gpt-ok").with(json!({ "messages": messages, "tools": tools }));
    assert_eq!(gateway.ask(&ask).await.status, 200);
    let short = &gateway.openai.last_json()["tools"][0]["function"]["name"];
    let message = json!({ "tool_calls": [with(call("call_2"), json!({ "function": { "name": short } }))] });
    gateway.openai.say(json!({ "choices": [{ "message": message, "finish_reason": "tool_calls" }] }));
    assert_eq!(gateway.ask(&ask).await.json()["content"][0]["name"], name);
}

#[tokio::test]
async fn t6_t7_t8_every_caller_streams_from_every_provider() {
    let gateway = Gateway::start().await;
    let mut ai = gateway.service("ai", json!({}));
    ai["spec"]["dynamicConfig"]["configs"][0]["llm"]["translation"]["chatOnly"] = true.into();
    gateway.apply(&[ai]).await;
    for family in ["gpt-", "claude-", "gemini-", "anthropic."] {
        let name = format!("{family}tools");
        let stream = async |format: Format| {
            let answer = gateway.ask(&format.ask(&name).stream()).await;
            let usage = json!({ "state": "COMPLETE", "inputTokens": 35, "outputTokens": 7 });
            assert_has(
                &gateway.info(&answer).await,
                json!({ "usage": usage, "cost": 105, "finishReason": "TOOL_CALL" }),
            );
            events(&answer)
        };
        let arguments = r#"{"a":1,"b":2}"#;
        if family != "gpt-" {
            let chunks = stream(Format::Chat).await;
            assert_eq!(joined(&chunks, "/choices/0/delta/content"), TEXT);
            assert_eq!(joined(&chunks, "/choices/0/delta/tool_calls/0/function/arguments"), arguments);
            assert_eq!(joined(&chunks, "/choices/0/finish_reason"), "tool_calls");
            assert_eq!(chunks.last().unwrap()["usage"]["total_tokens"], 42);
        }
        if family != "claude-" {
            let events = stream(Format::Messages).await;
            let mut order: Vec<_> = events.iter().map(|event| event["type"].as_str().unwrap()).collect();
            order.dedup();
            let block = "content_block_start content_block_delta content_block_stop";
            assert_eq!(order.join(" "), format!("message_start {block} {block} message_delta message_stop"));
            assert_eq!([joined(&events, "/delta/text"), joined(&events, "/delta/partial_json")], [TEXT, arguments]);
        }
        if family != "gemini-" {
            let events = stream(Format::Gemini).await;
            assert_eq!(joined(&events, "/candidates/0/content/parts/0/text"), TEXT);
            let calls =
                events.iter().filter_map(|event| event.pointer("/candidates/0/content/parts/0/functionCall/args"));
            assert_eq!(calls.map(Value::to_string).collect::<String>(), arguments);
        }
        let events = stream(Format::Responses).await;
        assert!(events.iter().enumerate().all(|(number, event)| event["sequence_number"] == number));
        let last = events.last().unwrap();
        assert_eq!([&events[0]["type"], &last["type"]], ["response.created", "response.completed"]);
        assert_eq!(joined(&events, "/delta"), [TEXT, arguments].concat());
        assert_eq!(last["response"]["output"][0]["content"][0]["text"], TEXT);
        assert_eq!(last["response"]["output"][1]["arguments"], arguments);
    }
    assert_eq!(gateway.openai.last().target, "/v1/chat/completions");
    assert_eq!(gateway.ask(&after_calls("anthropic.ok", &[call("call_a"), call("call_b")])).await.status, 200);

    let calls = gateway.calls();
    let answer = gateway.ask(&Format::Converse.ask("gpt-ok").stream()).await;
    assert_error(Format::Converse, &answer, 400);
    assert!(answer.code() == "TRANSLATION_UNSUPPORTED" && answer.text().contains("use OpenAI's or Anthropic's API"));
    assert_eq!(gateway.calls(), calls);
}

#[tokio::test]
async fn t9_t10_what_a_target_cannot_do_is_named_or_refused() {
    let gateway = Gateway::start().await;
    let services = [("ai", "AUTO"), ("strict", "REFUSE"), ("lax", "DROP")].map(|(name, unsupported)| {
        let mut service = gateway.service(name, json!({ "unsupported": unsupported }));
        let header = json!({ "addRequestHeaders": [{ "key": "Anthropic-Version", "value": "2026-10-21" }] });
        service["spec"]["dynamicConfig"]["configs"][1]["llm"]["header"] = header;
        service
    });
    gateway.apply(&services).await;
    let tuned = chat("claude-ok").with(json!({ "temperature": 0.5, "seed": 1 }));
    let answer = gateway.ask(&tuned).await;
    assert_eq!((answer.status, answer.header("x-octelium-dropped")), (200, Some("temperature, seed")));
    assert_eq!(gateway.info(&answer).await["dropped"], json!(["temperature", "seed"]));
    let several = chat("claude-ok").with(json!({ "n": 2 }));
    assert_eq!(gateway.ask(&several.clone().at("lax")).await.header("x-octelium-dropped"), Some("n"));
    let logprobs = chat("claude-ok").with(json!({ "logprobs": true }));
    for (ask, param) in [(tuned.at("strict"), "temperature"), (several, "n"), (logprobs, "logprobs")] {
        let answer = gateway.ask(&ask).await;
        assert_refused(&answer, 400, "octelium_invalid_request");
        assert_eq!(answer.json()["error"]["param"], param);
    }
    assert_eq!(gateway.calls(), 2);
}

#[tokio::test]
async fn t11_t12_t15_schemas_images_and_blocked_prompts() {
    let gateway = Gateway::serving(json!({})).await;
    let schema =
        json!({ "type": "object", "properties": { "sum": { "type": "integer" } }, "additionalProperties": false });
    let showing = |model: &str, url: &str| {
        let content = json!([{ "type": "image_url", "image_url": { "url": url } }]);
        let format = json!({ "type": "json_schema", "json_schema": { "name": "sum", "schema": schema } });
        chat(model).with(json!({ "messages": [{ "role": "user", "content": content }], "response_format": format }))
    };
    for model in ["claude-ok", "gemini-ok", "anthropic.ok"] {
        assert_eq!(gateway.ask(&showing(model, "data:image/png;base64,iVBORw0K")).await.status, 200);
    }
    let [anthropic, gemini, bedrock] =
        [&gateway.anthropic, &gateway.gemini, &gateway.bedrock].map(|mock| mock.last_json());
    assert_eq!(anthropic["output_config"]["format"]["schema"], schema);
    assert_eq!(gemini["generationConfig"]["responseJsonSchema"], schema);
    assert_eq!(bedrock["outputConfig"]["textFormat"]["structure"]["jsonSchema"]["schema"], schema.to_string());
    assert_eq!(anthropic["messages"][0]["content"][0]["source"]["data"], "iVBORw0K");
    assert_eq!(gemini["contents"][0]["parts"][0]["inlineData"]["data"], "iVBORw0K");
    assert_eq!(bedrock["messages"][0]["content"][0]["image"]["source"]["bytes"], "iVBORw0K");

    let answer = gateway.ask(&showing("gemini-ok", &format!("{}/x", gateway.openai.url()))).await;
    assert_eq!((answer.status, &answer.json()["error"]["param"], gateway.calls()), (400, &json!("image_url"), 3));

    gateway.gemini.say(json!({ "promptFeedback": { "blockReason": "SAFETY" } }));
    let choice = gateway.ask(&chat("gemini-ok")).await.json()["choices"][0].take();
    assert_eq!(choice["finish_reason"], "content_filter");
    assert_eq!(choice["message"]["content"].as_str().unwrap_or_default(), "");
}

#[tokio::test]
async fn t13_t14_embeddings_and_counts_of_tokens() {
    let gateway = Gateway::serving(json!({})).await;
    let post =
        async |path, body: Value| gateway.call(post_json("ai", path, body.to_string()).token(&gateway.ann)).await;
    let embeddings = json!([{ "values": [0.5, -0.25] }, { "values": [1.0, 2.0] }]);
    gateway.gemini.say(json!({ "embeddings": embeddings, "usageMetadata": { "promptTokenCount": 4 } }));
    let body = json!({ "model": "gemini-ok", "input": ["a", "b"], "encoding_format": "base64" });
    let answer = post("/v1/embeddings", body).await;
    assert_eq!(joined(answer.json()["data"].as_array().unwrap(), "/embedding"), "AAAAPwAAgL4=AACAPwAAAEA=");
    assert_eq!(
        (&answer.json()["usage"]["prompt_tokens"], answer.header("x-octelium-cost")),
        (&json!(4), Some("0.000004"))
    );
    let answer = post("/v1/embeddings", json!({ "model": "claude-ok", "input": "a" })).await;
    assert_refused(&answer, 400, "octelium_translation_unsupported");

    for (model, tokens, mark) in [("claude-ok", 100, None), ("gemini-ok", 100, None), ("gpt-ok", 104, Some("true"))] {
        let messages = json!([{ "role": "user", "content": "word".repeat(100) }]);
        let answer = post("/v1/messages/count_tokens", json!({ "model": model, "messages": messages })).await;
        assert_eq!((answer.json(), answer.header("x-octelium-estimated")), (json!({ "input_tokens": tokens }), mark));
        let contents = json!({ "contents": [{ "parts": [{ "text": "word".repeat(100) }] }] });
        let answer = gateway
            .call(
                post_json("ai", &format!("/v1beta/models/{model}:countTokens"), contents.to_string())
                    .token(&gateway.ann),
            )
            .await;
        assert_eq!((&answer.json()["totalTokens"], answer.header("x-octelium-estimated")), (&json!(tokens), mark));
    }
    assert_eq!(gateway.openai.calls(), 0);
    let answer = post("/v1beta/models/gpt-ok:embedContent", json!({ "content": { "parts": [{ "text": "a" }] } })).await;
    assert!(answer.json()["embedding"]["values"][0].is_number(), "{}", answer.text());
}

#[tokio::test]
async fn chat_becomes_responses_only_where_the_model_would_refuse_it() {
    let gateway = Gateway::serving(json!({})).await;
    let ask = after_calls("gpt-5.6", &[call("call_a")]).with(json!({ "max_completion_tokens": 1 }));
    assert_eq!(gateway.ask(&ask).await.json()["choices"][0]["message"]["content"], TEXT);
    assert_has(&gateway.openai.last_json(), json!({ "store": false, "max_output_tokens": 16 }));
    let ask = ask.with(json!({ "reasoning_effort": "none" }));
    assert_eq!(gateway.ask(&ask).await.status, 200);
    assert_eq!(gateway.openai.last().body, ask.body().to_string().as_bytes());
}

#[tokio::test]
async fn bedrock_gets_anthropics_headers_in_the_body() {
    let gateway = Gateway::serving(json!({})).await;
    let call = Format::Messages.ask("anthropic.claude-sonnet-5").call(&gateway.ann);
    let answer = gateway.call(call.header("anthropic-beta", "claude-code-20250219,context-1m-2025-08-07")).await;
    assert_eq!(
        (&answer.json()["content"][0]["text"], gateway.bedrock.last().header("anthropic-beta")),
        (&json!(TEXT), None)
    );
    assert_eq!(gateway.bedrock.last_json()["anthropic_beta"], json!(["context-1m-2025-08-07"]));
}

#[tokio::test]
async fn each_side_has_its_own_headers_and_clouds_their_own_paths() {
    let gateway = Gateway::start().await;
    let families = [("gpt-*", "oai"), ("claude-*", "ant"), ("gemini-*", "gem")];
    let mut clouds =
        gateway.service("clouds", json!({ "models": families.map(|(name, config)| model(name, &[config])) }));
    let publishers = "/v1/projects/p/locations/global/publishers";
    let bases = ["/openai/v1".to_owned(), format!("{publishers}/anthropic"), format!("{publishers}/google")];
    for (config, base) in clouds["spec"]["dynamicConfig"]["configs"].as_array_mut().unwrap().iter_mut().zip(&bases) {
        config["upstream"]["url"] = format!("{}{base}", config["upstream"]["url"].as_str().unwrap()).into();
        if base.starts_with(publishers) {
            config["llm"]["translation"]["platform"] = "VERTEX".into();
        }
    }
    gateway.apply(&[clouds, gateway.service("ai", json!({ "callerID": "PSEUDONYM" }))]).await;
    for (ask, mock, path) in [
        (Format::Messages.ask("gpt-ok"), &gateway.openai, "/openai/v1/chat/completions"),
        (Format::Messages.ask("claude-ok"), &gateway.anthropic, "/anthropic/models/claude-ok:rawPredict"),
        (chat("claude-ok").stream(), &gateway.anthropic, "/anthropic/models/claude-ok:streamRawPredict"),
        (Format::Gemini.ask("gemini-ok"), &gateway.gemini, "/google/models/gemini-ok:generateContent"),
        (chat("gemini-ok").stream(), &gateway.gemini, "/google/models/gemini-ok:streamGenerateContent?alt=sse"),
    ] {
        let answer = gateway.ask(&ask.at("clouds")).await;
        assert!(answer.text().contains("café") && mock.last().target.ends_with(path), "{path}: {}", answer.text());
    }

    let ask = Format::Messages.ask("gpt-ok").with(json!({ "metadata": { "user_id": "mallory" } }));
    let call = post_json("ai", "/v1/messages?beta=true", ask.body().to_string()).header("anthropic-beta", "x");
    assert_eq!(gateway.call(call.token(&gateway.ann)).await.status, 200);
    let (seen, pseudonym) = (gateway.openai.last(), gateway.openai.last_json()["safety_identifier"].take());
    assert!(!seen.text().contains("anthropic") && !seen.text().contains("mallory") && !seen.target.contains('?'));
    assert_eq!(gateway.ask(&chat("claude-ok").with(json!({ "user": "mallory" }))).await.status, 200);
    assert_eq!(gateway.anthropic.last().header("anthropic-version"), Some("2023-06-01"));
    assert!(pseudonym.is_string() && gateway.anthropic.last_json()["metadata"]["user_id"] == pseudonym);
}
