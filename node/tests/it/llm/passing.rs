//! What reaches the provider, and what comes back.

use serde_json::json;

use super::{assert_error, assert_refused, count};
use crate::support::{
    collector::assert_has,
    http::{get, post},
    llm::{
        Gateway,
        ask::{Format, chat, post_json},
        budget, model, with,
    },
    manifest::{merge, service},
    provider::{TEXT, Vendor},
    upstream::Upstream,
};

#[tokio::test]
async fn l1_l10_l11_the_provider_gets_its_key_and_the_same_bytes_but_for_the_model() {
    let gateway = Gateway::start().await;
    let mut ai = gateway.service("ai", json!({ "models": [model("fast", &["oai/gpt-5-mini"])] }));
    gateway.apply(&[ai.clone()]).await;
    let body = |model: &str| {
        format!(
            "\n{{ \"zebra\" :[1.0e0,\t{{\"model\":\"fast\"}}] ,\"seed\": 12345678901234567890123,\r\n \"model\"\t: {model} , \
             \"messages\":[{{\"content\":\"\\u00e9\\/ \\\"model\\\":\\\"fast\\\" é\",\"role\":\"user\"}}]}} "
        )
    };
    let send =
        async |model| gateway.call(post_json("ai", "/v1/chat/completions", body(model)).token(&gateway.ann)).await;
    for spelling in [r#""fast""#, r#""f\u0061st""#] {
        let answer = send(spelling).await;
        assert_eq!((answer.status, &answer.body), (200, &gateway.openai.sent()), "{}", answer.text());
        assert_eq!(answer.json()["choices"][0]["message"]["content"], TEXT);
        let headers = ["x-octelium-model", "x-octelium-attempts"].map(|name| answer.header(name));
        assert_eq!(headers, [Some("oai/gpt-5-mini"), Some("1")]);
        assert_eq!(answer.header("x-octelium-cost").unwrap().parse(), Ok(0.0006));
        let seen = gateway.openai.last();
        assert_eq!(String::from_utf8_lossy(&seen.body), body(r#""gpt-5-mini""#));
        assert_eq!(seen.header("authorization").unwrap(), format!("Bearer {}", Vendor::OpenAi.key()));
        assert!(!seen.text().contains(&gateway.ann));
        let names = json!({ "requested": "fast", "effective": "gpt-5-mini", "reported": "gpt-5-mini" });
        assert_has(&gateway.info(&answer).await, json!({ "model": names, "http": { "response": { "code": 200 } } }));
    }

    ai["spec"]["dynamicConfig"]["configs"][0]["upstream"]["url"] = json!(gateway.openai.url() + "/api/v1");
    gateway.apply(&[ai]).await;
    assert_eq!(send(r#""fast""#).await.status, 200);
    assert_eq!(gateway.openai.last().target, "/api/v1/chat/completions");
}

#[tokio::test]
async fn each_format_passes_unchanged_and_its_usage_is_read() {
    let price = json!({ "input": "1", "output": "10", "cacheRead": "0.1", "cacheWrite": "2", "request": "0.001" });
    let families = [("gpt-*", "oai"), ("claude-*", "ant"), ("gemini-*", "gem"), ("anthropic.*", "aws")];
    let models =
        families.map(|(name, config)| json!({ "name": name, "targets": [{ "config": config, "price": price }] }));
    let gateway = Gateway::serving(json!({ "models": models })).await;
    for format in Format::ALL {
        for ask in [format.to("tools"), format.to("tools").stream()] {
            let (answer, provider) = (gateway.ask(&ask).await, gateway.provider(format));
            assert_eq!((answer.status, answer.is_whole), (200, true), "{ask:?}: {}", answer.text());
            assert_eq!(
                crate::fixtures::llm::as_sent(format, &answer),
                String::from_utf8_lossy(&provider.sent()),
                "{ask:?}"
            );
            assert_eq!((provider.last().target, provider.last().body), (ask.path(), ask.body().to_string().into()));
            let (protocol, route) = match format {
                Format::Chat => ("OPENAI", "CHAT_COMPLETIONS"),
                Format::Responses => ("OPENAI", "RESPONSES"),
                Format::Messages => ("ANTHROPIC", "MESSAGES"),
                Format::Gemini | Format::GeminiArray => ("GEMINI", "GENERATE_CONTENT"),
                Format::Converse => ("BEDROCK", "CONVERSE"),
            };
            // Gemini doesn't tell what it wrote to its cache, and only some tell the tokens of reasoning.
            let (written, cost) = if protocol == "GEMINI" { (0, 1087) } else { (5, 1092) };
            let info = gateway.info(&answer).await;
            let usage = json!({
                "state": "COMPLETE", "inputTokens": 35, "outputTokens": 7, "totalTokens": 42, "cacheReadInputTokens": 20,
            });
            let expected = json!({ "protocol": protocol, "route": route, "operation": "GENERATE", "usage": usage });
            assert_has(&info, with(expected, json!({ "cost": cost, "finishReason": "TOOL_CALL" })));
            assert_eq!(count(&info["usage"]["cacheWriteInputTokens"]), written, "{info}");
            if ["OPENAI", "GEMINI"].contains(&protocol) {
                assert_eq!(info["usage"]["reasoningOutputTokens"], 2, "{info}");
            }
        }
    }
}

#[tokio::test]
async fn the_other_routes_pass_and_are_charged_what_they_report() {
    let gateway = Gateway::serving(json!({ "plugins": [budget("day", json!({ "budget": "5" }))] })).await;
    let (openai, anthropic, gemini, bedrock) = (&gateway.openai, &gateway.anthropic, &gateway.gemini, &gateway.bedrock);
    let messages = json!([{ "role": "user", "content": "hi" }]);
    let content = json!({ "parts": [{ "text": "hi" }] });
    let invoke = json!({ "anthropic_version": "bedrock-2023-05-31", "max_tokens": 100, "messages": messages });
    let stream =
        json!({ "model": "gpt-ok", "prompt": "hi", "stream": true, "stream_options": { "include_usage": true } });
    let batch = json!({ "requests": [{ "model": "models/gemini-ok", "content": content }] });
    let converse = Format::Converse.to("ok").body();
    for (provider, path, body, cost) in [
        (openai, "/v1/embeddings", json!({ "model": "gpt-ok", "input": ["a", "b"] }), Some(100)),
        (openai, "/v1/completions", json!({ "model": "gpt-ok", "prompt": "hi" }), Some(600)),
        (openai, "/v1/completions", stream, Some(600)),
        (openai, "/v1/moderations", json!({ "model": "gpt-ok", "input": "hi" }), None),
        (anthropic, "/v1/messages/count_tokens", json!({ "model": "claude-ok", "messages": messages }), Some(0)),
        (gemini, "/v1/models/gemini-ok:generateContent", json!({ "contents": [content] }), Some(600)),
        (gemini, "/v1beta/models/gemini-ok:countTokens", json!({ "contents": [content] }), Some(0)),
        (gemini, "/v1beta/models/gemini-ok:embedContent", json!({ "content": content }), None),
        (gemini, "/v1beta/models/gemini-ok:batchEmbedContents", batch, None),
        (bedrock, "/model/anthropic.claude-sonnet-5-v1%3A0/converse", converse, Some(600)),
        (bedrock, "/model/anthropic.ok/invoke", invoke.clone(), Some(600)),
        (bedrock, "/model/anthropic.ok/invoke-with-response-stream", invoke, Some(600)),
    ] {
        let answer = gateway.call(post_json("ai", path, body.to_string()).token(&gateway.ann)).await;
        assert_eq!((answer.status, answer.text()), (200, String::from_utf8_lossy(&provider.sent()).into()), "{path}");
        assert_eq!((provider.last().target.as_str(), provider.last_json()), (path, body));
        let info = gateway.info(&answer).await;
        assert!(cost.is_none_or(|cost| cost == count(&info["cost"])), "{path}: {info}");
    }
}

#[tokio::test]
async fn an_alias_replaces_the_model_in_a_path() {
    let targets = [model("flash", &["gem/gemini-3-flash"]), model("sonnet", &["aws/anthropic.claude-sonnet-5-v1:0"])];
    let gateway = Gateway::serving(json!({ "models": targets })).await;
    assert_eq!(gateway.ask(&Format::Gemini.ask("flash").stream()).await.status, 200);
    assert_eq!(gateway.gemini.last().target, "/v1beta/models/gemini-3-flash:streamGenerateContent?alt=sse");
    assert_eq!(gateway.ask(&Format::Converse.ask("sonnet")).await.status, 200);
    assert_eq!(gateway.bedrock.last().target.replace("%3A", ":"), "/model/anthropic.claude-sonnet-5-v1:0/converse");

    // These name the model in the body too.
    let request = json!({ "model": "models/flash", "content": { "parts": [{ "text": "hi" }] } });
    for (action, body) in [("batchEmbedContents", json!({ "requests": [request, request] })), ("embedContent", request)]
    {
        let call = post_json("ai", &format!("/v1beta/models/flash:{action}"), body.to_string());
        let answer = gateway.call(call.token(&gateway.ann)).await;
        assert_eq!(answer.status, 200, "{action}: {}", answer.text());
    }
}

#[tokio::test]
async fn l12_headers_that_choose_or_show_the_account_are_removed() {
    let gateway = Gateway::serving(json!({})).await;
    let removed =
        ["OpenAI-Project", "OpenAI-Organization", "X-Goog-User-Project", "X-Amzn-Bedrock-Trace", "X-Octelium-Model"];
    let kept = ["anthropic-beta", "OpenAI-Beta", "Idempotency-Key"];
    for format in Format::ALL {
        let call = format.to("ok").call(&gateway.ann).header("Accept-Encoding", "gzip, br");
        let answer =
            gateway.call(removed.iter().chain(&kept).fold(call, |call, name| call.header(name, "other"))).await;
        let seen = gateway.provider(format).last();
        assert_eq!(removed.map(|name| seen.header(name)), [None; 5], "{format:?}");
        assert_eq!(kept.map(|name| seen.header(name)), [Some("other"); 3], "{format:?}");
        assert_eq!(seen.header("user-agent"), Some(answer.agent.as_str()));
        assert!(seen.header("accept-encoding").is_none_or(|value| value == "identity"), "usage must be readable");
        assert!(answer.headers.iter().all(|(name, _)| !name.contains("-ratelimit-")), "{:?}", answer.headers);
    }
}

#[tokio::test]
async fn l14_the_provider_learns_a_pseudonym_or_nothing_of_the_caller() {
    let gateway = Gateway::serving(json!({})).await;
    gateway.apply(&[gateway.service("known", json!({ "callerID": "PSEUDONYM" }))]).await;
    for (format, member, own) in [
        (Format::Chat, "/safety_identifier", json!({ "safety_identifier": "x", "user": "x" })),
        (Format::Responses, "/safety_identifier", json!({ "safety_identifier": "x" })),
        (Format::Messages, "/metadata/user_id", json!({ "metadata": { "user_id": "x" } })),
    ] {
        let (plain, provider) = (format.to("ok"), gateway.provider(format));
        let claims = plain.clone().with(own);
        let mut told = Vec::new();
        for ask in [claims.clone(), claims.clone().at("known"), plain.at("known"), claims.at("known").by(&gateway.bob)]
        {
            assert_eq!(gateway.ask(&ask).await.status, 200, "{ask:?}");
            assert!(!provider.last_json().to_string().contains(r#""x""#), "{}", provider.last_json());
            told.push(provider.last_json().pointer(member).map(|value| value.as_str().unwrap().to_owned()));
        }
        let [None, Some(ann), Some(again), Some(bob)] = &told[..] else { panic!("{format:?}: {told:?}") };
        assert!(ann == again && ann != bob && (16..=64).contains(&ann.len()), "{told:?}");
    }
}

#[tokio::test]
async fn l7_l8_the_longest_pattern_wins_and_other_names_are_not_found() {
    let models = [
        model("claude-*", &["ant/ok"]),
        model("claude-opus-*", &["ant/claude-opus-5"]),
        model("claude-opus-4", &["ant/claude-sonnet-5"]),
    ];
    let gateway = Gateway::serving(json!({ "models": models })).await;
    for (name, target) in
        [("claude-x", "ant/ok"), ("claude-opus-x", "ant/claude-opus-5"), ("claude-opus-4", "ant/claude-sonnet-5")]
    {
        assert_eq!(gateway.ask(&Format::Messages.ask(name)).await.header("x-octelium-model"), Some(target));
    }
    assert_refused(&*gateway.ask(&chat("claude")).await, 404, "model_not_found");
    for format in Format::ALL {
        assert_error(format, &*gateway.ask(&format.ask("nonsense")).await, 404);
    }
    assert_eq!(gateway.calls(), 3);
}

#[tokio::test]
async fn nothing_is_translated_for_a_server_that_speaks_both_protocols() {
    let gateway = Gateway::start().await;
    let mut ai = gateway.service("ai", json!({ "models": [model("both", &["ant/ok", "oai/ok"])] }));
    ai["spec"]["dynamicConfig"]["configs"][1]["upstream"]["url"] = gateway.openai.url().into();
    gateway.apply(&[ai]).await;
    let answer = gateway.ask(&chat("both")).await;
    assert_eq!((answer.header("x-octelium-model"), gateway.calls()), (Some("oai/ok"), 1));
}

#[tokio::test]
async fn without_models_a_service_passes_one_protocol_to_its_upstream() {
    let gateway = Gateway::start().await;
    let single = |name, url: String, llm| service(name, &url, json!({ "mode": "LLM", "config": { "llm": llm } }));
    let bearer = |secret| json!({ "auth": { "bearer": { "fromSecret": secret } } });
    let eval = json!({ "model": { "eval": "ctx.user.metadata.name == 'bob' ? 'gpt-5-mini' : ''" } });
    let services = [
        single("ai", gateway.openai.url(), bearer("openai-key")),
        single("claude", gateway.anthropic.url(), with(bearer("anthropic-key"), json!({ "protocol": "ANTHROPIC" }))),
        single(
            "fixed",
            gateway.openai.url(),
            with(bearer("openai-key"), json!({ "model": { "value": "gpt-5-mini" } })),
        ),
        single("eval", gateway.openai.url(), with(bearer("openai-key"), eval)),
    ];
    gateway.apply(&services).await;
    for ask in [chat("ok"), chat("ok").stream(), Format::Messages.to("ok").at("claude")] {
        let answer = gateway.ask(&ask).await;
        assert_eq!((answer.status, &answer.body), (200, &gateway.provider(ask.format).sent()), "{ask:?}");
        assert_has(&gateway.info(&answer).await, json!({ "usage": { "inputTokens": 100, "outputTokens": 50 } }));
    }
    let unknown = gateway.ask(&chat("nonsense")).await;
    assert_has(
        &unknown.json(),
        json!({ "error": { "code": "model_not_found", "message": "The model does not exist." } }),
    );
    assert_eq!(gateway.call(get("ai", "/v1/models").token(&gateway.ann)).await.json()["data"][0]["id"], "gpt-5-mini");
    assert_eq!(gateway.ask(&Format::Messages.to("ok")).await.status, 404);
    assert_eq!(gateway.ask(&chat("ok").at("claude")).await.status, 404);
    for (service, token, sent) in
        [("fixed", &gateway.ann, "gpt-5-mini"), ("eval", &gateway.ann, "ok"), ("eval", &gateway.bob, "gpt-5-mini")]
    {
        assert_eq!(gateway.ask(&chat("ok").at(service).by(token)).await.status, 200);
        assert_eq!(gateway.openai.last_json()["model"], sent);
    }
}

#[tokio::test]
async fn an_http_service_serves_models_beside_a_plain_api() {
    let (gateway, upstream) = (Gateway::start().await, Upstream::ok().await);
    let http = json!({ "auth": { "bearer": { "fromSecret": "openai-key" } } });
    let config = json!({ "name": "oai", "upstream": { "url": gateway.openai.url() }, "http": http });
    let mut both = service("ai", &upstream.url(), json!({ "dynamicConfig": { "configs": [config] } }));
    merge(&mut both["spec"]["config"], json!({ "http": { "llm": { "models": [model("fast", &["oai/ok"])] } } }));
    gateway.apply(&[both]).await;
    let answer = gateway.call(chat("fast").anonymous().header("X-Api-Key", &gateway.ann)).await;
    assert_eq!((answer.status, &answer.body), (200, &gateway.openai.sent()));
    assert_eq!(gateway.info(&answer).await["cost"], 600);
    assert_refused(&*gateway.ask(&chat("other")).await, 404, "model_not_found");

    let plain = gateway.call(post("ai", "/v1/orders", "not JSON").token(&gateway.ann)).await;
    assert_eq!((plain.status, upstream.only().body), (200, b"not JSON".to_vec()));
    assert_has(
        &gateway.record(&plain).await["entry"]["info"],
        json!({ "llm": null, "http": { "response": { "code": 200 } } }),
    );
    let refused = gateway.call(get("ai", "/v1/orders")).await;
    assert_eq!(refused.header("content-type"), Some("text/plain; charset=utf-8"));
}

#[tokio::test]
async fn generic_plugins_see_the_model() {
    let on = |model: &str| json!({ "match": format!("ctx.request.llm.model == '{model}'") });
    let limit = json!({ "limit": 1, "window": { "hours": 1 }, "key": { "eval": "ctx.request.llm.protocol" } });
    let gateway = Gateway::serving(json!({ "plugins": [
        { "name": "once", "condition": on("gpt-5-mini"), "rateLimit": limit },
        { "name": "retired", "condition": on("gpt-3"), "direct": { "statusCode": 410, "body": { "inline": "retired" } } },
    ] }))
    .await;
    assert_eq!(gateway.ask(&chat("gpt-5-mini")).await.status, 200);
    let refused = gateway.ask(&chat("gpt-5-mini")).await;
    assert_refused(&refused, 429, "octelium_rate_limited");
    assert_eq!((refused.code(), refused.header("x-should-retry")), ("RATE_LIMITED", Some("false")));
    let direct = gateway.ask(&chat("gpt-3")).await;
    assert_eq!((direct.status, direct.text().as_str(), gateway.calls()), (410, "retired", 1));
    assert_eq!(gateway.ask(&chat("gpt-ok")).await.status, 200);
}

#[cfg(feature = "lua")]
#[tokio::test]
async fn a_script_edits_the_request_before_its_budget_is_reserved() {
    let script = "
        function onRequest(ctx)
          local body = json.decode(octelium.req.getRequestBody())
          body.max_tokens = 70
          octelium.req.setRequestBody(json.encode(body))
          octelium.req.setRequestHeader('X-Model', ctx.request.llm.model)
        end
        function onResponse(ctx) octelium.req.setResponseHeader('X-Script', 'ran') end";
    let plugins = [
        json!({ "name": "script", "condition": { "matchAny": true }, "lua": { "inline": script } }),
        budget("output", json!({ "limit": 1000, "scope": "OUTPUT" })),
    ];
    for ask in [chat("fast").max(5), chat("fast").max(5).stream()] {
        // A node that has seen the model's answers reserves only their usual length.
        let gateway = Gateway::serving(json!({ "models": [model("fast", &["oai/ok"])], "plugins": plugins })).await;
        let answer = gateway.ask(&ask).await;
        assert_eq!((answer.status, answer.header("x-script")), (200, Some("ran")), "{}", answer.text());
        assert_has(&gateway.openai.last_json(), json!({ "model": "ok", "max_tokens": 70 }));
        assert_eq!(gateway.openai.last().header("x-model"), Some("fast"));
        assert_has(&gateway.info(&answer).await["budgets"][0], json!({ "reserved": 70, "charged": 50 }));
    }
}
