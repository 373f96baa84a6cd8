//! Callers of a LiteLLM proxy, at a Service with its dialect. A call of `ok` costs $0.0006.

use serde_json::{Value, json};

use crate::{
    fixtures::llm::translated::events,
    support::{
        collector::assert_has,
        http::get,
        llm::{
            Gateway,
            ask::{Format, chat, post_json},
            model, with,
        },
        manifest::{only, resource, rule},
        until,
    },
};

const ASKS_FOR_GUARD: &str = "'x-litellm-guardrails' in ctx.request.http.headers || ctx.request.llm.model == 'guarded'";

fn service(gateway: &Gateway) -> Value {
    let mut models: Vec<_> =
        ["fast", "cached", "guarded", "private", "limited"].map(|name| model(name, &["oai/ok"])).into();
    models.push(model("spent", &["gem/ok"]));
    models.extend(["gpt-4o", "s500", "s401", "too-long", "held-ok"].map(|name| model(name, &["oai"])));

    let mut claude = model("claude", &["ant/ok"]);
    claude["targets"][0]["baseModel"] = json!("claude-haiku-4-5");
    let mut backed = model("backed", &["oai/s500", "ant/ok"]);
    backed["targets"][1]["isStandby"] = json!(true);
    models.extend([claude, backed]);

    let asks_for = |name| json!({ "match": format!("ctx.request.llm.model == '{name}'") });
    let patterns = json!([{ "regex": "hazard", "action": "DENY" }]);
    let limit = json!({ "limit": 1, "window": { "days": 1 } });
    let plugins = json!([
        { "name": "again", "condition": asks_for("cached"), "semanticCache": {} },
        { "name": "guard-no-hazard", "condition": { "match": ASKS_FOR_GUARD }, "guardrail": { "patterns": patterns } },
        { "name": "rare", "condition": asks_for("limited"), "rateLimit": limit },
    ]);
    let rules = [
        rule("ALLOW", "ctx.request.llm.model != 'private'"),
        rule(
            "DENY",
            "'x-litellm-tags' in ctx.request.http.headers && 'banned' in ctx.request.http.headersAll['x-litellm-tags']",
        ),
    ];
    let llm = json!({ "dialect": "LITELLM", "models": models, "plugins": plugins });
    with(gateway.service("ai", llm), json!({ "spec": only(&rules) }))
}

#[tokio::test]
async fn callers_of_litellm_change_nothing() {
    let gateway = Gateway::start().await;
    let own = resource("Budget", "own", json!({ "every": "MONTH", "for": { "key": "bob" }, "total": "5" }));
    let spent = resource("Budget", "spent", json!({ "every": "MONTH", "models": ["spent"], "total": "0" }));
    gateway.apply(&[service(&gateway), gateway.service("plain", json!({})), own, spent]).await;

    members_and_headers_reach_rules_and_records_but_no_provider(&gateway).await;
    responses_have_the_name_that_was_asked_for(&gateway).await;
    a_request_controls_the_cache(&gateway).await;
    a_request_turns_guards_on_but_never_off(&gateway).await;
    a_fallback_passes_all_that_a_call_of_its_model_would(&gateway).await;
    a_fallback_has_its_own_header_rules_shadows_and_approval(&gateway).await;
    errors_have_litellms_statuses(&gateway).await;
    its_routes_tell_only_what_is_the_callers(&gateway).await;
    other_services_know_none_of_it(&gateway).await;
}

async fn members_and_headers_reach_rules_and_records_but_no_provider(gateway: &Gateway) {
    let ask = chat("fast").with(json!({ "litellm_session_id": "s1", "metadata": { "tags": ["a"] }, "no-log": true }));
    let call = ask.anonymous().header("X-LiteLLM-API-Key", &format!("Bearer {}", gateway.ann));
    let answer = gateway.call(call.header("x-litellm-tags", "b, c").header("x-litellm-customer-id", "acme")).await;
    assert_eq!(answer.header("x-litellm-response-cost"), Some("0.0006"), "{}", answer.text());
    assert_eq!(gateway.openai.last_json(), chat("ok").body());
    assert!(!format!("{:?}", gateway.openai.last()).contains("litellm"));
    assert_has(&gateway.info(&answer).await, json!({ "tags": ["a", "b", "c"], "sessionID": "s1", "endUser": "acme" }));
    assert_eq!(gateway.ask(&chat("fast").with(json!({ "tags": ["a", "banned"] }))).await.status, 403);

    gateway.ask(&chat("gpt-4o").with(json!({ "user": "u1" }))).await;
    assert_eq!(gateway.openai.last_json()["user"], "u1");
    gateway.ask(&chat("claude").with(json!({ "user": "u1" }))).await;
    assert_eq!(gateway.anthropic.last_json()["metadata"], json!({ "user_id": "u1" }));

    let unfit = chat("claude").with(json!({ "logprobs": true, "drop_params": true }));
    assert_eq!(gateway.ask(&unfit).await.status, 200);
}

async fn responses_have_the_name_that_was_asked_for(gateway: &Gateway) {
    for name in ["fast", "claude"] {
        for format in [Format::Chat, Format::Messages, Format::Responses] {
            assert_eq!(gateway.ask(&format.ask(name)).await.json()["model"], name, "{format:?}");
        }
        let chunks = events(&*gateway.ask(&chat(name).stream()).await);
        assert!(
            chunks.len() > 2 && chunks.iter().filter(|it| it.is_object()).all(|it| it["model"] == name),
            "{chunks:?}"
        );
        assert_eq!(events(&*gateway.ask(&Format::Messages.ask(name).stream()).await)[0]["message"]["model"], name);
    }

    let answer = gateway.ask(&chat("backed")).await;
    assert_eq!(answer.header("x-litellm-model-group"), Some("claude"));
    assert_eq!(answer.header("x-litellm-attempted-fallbacks"), Some("1"));
}

async fn a_request_controls_the_cache(gateway: &Gateway) {
    for (cache, is_hit) in [
        (json!({ "no-store": true }), false),
        (json!({ "ttl": 0 }), false),
        (json!({ "ttl": 600 }), false),
        (json!({ "no-store": true }), true),
        (json!({ "no-cache": true }), false),
        (json!({ "no-cache": true }), false),
        (json!({ "namespace": "other" }), false),
        (json!({ "s-maxage": 600 }), true),
    ] {
        let calls = gateway.calls();
        let answer = gateway.ask(&chat("cached").with(json!({ "cache": cache }))).await;
        assert_eq!(gateway.calls() == calls, is_hit, "{cache}");
        assert_eq!(answer.header("x-litellm-cache-key").is_some(), is_hit);
        assert_eq!(answer.json()["model"], "cached");
    }
}

async fn a_request_turns_guards_on_but_never_off(gateway: &Gateway) {
    for (name, text, more, code) in [
        ("fast", "hazard", json!({}), ""),
        ("fast", "hi", json!({ "guardrails": ["No_Hazard"] }), ""),
        ("fast", "hazard", json!({ "metadata": { "guardrails": ["No_Hazard"] } }), "GUARD_DENIED"),
        ("fast", "hi", json!({ "guardrails": ["missing"] }), "PROMPT_INVALID"),
        ("guarded", "hazard", json!({ "guardrails": [], "disable_global_guardrails": true }), "GUARD_DENIED"),
    ] {
        let answer = gateway.ask(&chat(name).saying(text).with(more.clone())).await;
        assert_eq!(answer.short(), (if code.is_empty() { 200 } else { 400 }, code), "{more}");
    }
}

async fn a_fallback_passes_all_that_a_call_of_its_model_would(gateway: &Gateway) {
    for (name, more, status, calls) in [
        ("s500", json!({ "fallbacks": ["unknown", "s401", "claude"] }), 200, 3),
        ("s500", json!({ "fallbacks": ["claude"], "stream": true }), 200, 2),
        ("s500", json!({ "fallbacks": ["private"] }), 403, 0),
        ("s500", json!({ "fallbacks": ["guarded"] }), 400, 1),
        ("s500", json!({ "fallbacks": ["spent"] }), 422, 1),
        ("s500", json!({ "fallbacks": ["limited"] }), 500, 1),
        ("s500", json!({ "fallbacks": ["fast"], "disable_fallbacks": true }), 500, 1),
        ("s500", json!({ "context_window_fallbacks": [{ "s500": ["fast"] }] }), 500, 1),
        ("too-long", json!({ "context_window_fallbacks": [{ "too-long": ["fast"] }] }), 200, 2),
        ("backed", json!({ "disable_fallbacks": true }), 500, 1),
        ("s500", json!({ "num_retries": 1 }), 500, 2),
        ("fast", json!({ "api_base": gateway.anthropic.url() }), 400, 0),
    ] {
        let before = gateway.calls();
        let answer = gateway.ask(&chat(name).saying("hazard").with(more.clone())).await;
        assert_eq!((answer.status, gateway.calls() - before), (status, calls), "{more}: {}", answer.text());
    }

    let answer = gateway.ask(&chat("s500").with(json!({ "fallbacks": [{ "model": "fast", "seed": 7 }] }))).await;
    assert_eq!(gateway.openai.last_json(), chat("ok").with(json!({ "seed": 7 })).body());
    let info = gateway.info(&answer).await;
    assert_has(&info, json!({ "model": { "requested": "fast" }, "cost": 600 }));
    assert_has(&info["failedModels"][0], json!({ "model": "s500", "cause": "SERVER_ERROR" }));
}

async fn a_fallback_has_its_own_header_rules_shadows_and_approval(gateway: &Gateway) {
    let models = [model("s500", &["oai"]), model("fast", &["oai/ok"]), model("dear", &["oai/ok"])];
    let header = json!({ "addResponseHeaders": [{ "key": "X-Model", "eval": "ctx.request.llm.model" }] });
    let rules = [
        rule("ALLOW", "ctx.request.llm.model != ''"),
        with(rule("ALLOW", "ctx.request.http.bodyMap.seed == 7"), json!({ "approval": {} })),
        with(rule("DENY", "ctx.request.llm.model == 'fast'"), json!({ "name": "soon", "isShadow": true })),
    ];
    let service = gateway.service("edited", json!({ "dialect": "LITELLM", "models": models, "header": header }));
    gateway.apply(&[with(service, json!({ "spec": only(&rules) }))]).await;

    let fallbacks = json!({ "fallbacks": [{ "model": "dear", "seed": 7 }, "fast"] });
    let answer = gateway.ask(&chat("s500").at("edited").with(fallbacks)).await;
    assert_eq!((answer.status, answer.header("x-model")), (200, Some("fast")), "{}", answer.text());
    assert_has(&gateway.record(&answer).await["shadow"][0], json!({ "name": "soon", "result": "DENIED" }));
}

async fn errors_have_litellms_statuses(gateway: &Gateway) {
    for (ask, status, kind, start) in [
        (chat("unknown"), 400, "invalid_request_error", "there is no model"),
        (chat("fast").by("wrong"), 401, "auth_error", ""),
        (chat("spent"), 422, "budget_exceeded", ""),
        (chat("s401"), 401, "authentication_error", "litellm.AuthenticationError: "),
        (chat("too-long"), 400, "invalid_request_error", "litellm.ContextWindowExceededError: "),
        (chat("held-ok").with(json!({ "timeout": 0.05 })), 408, "invalid_request_error", "litellm.Timeout: "),
    ] {
        let answer = gateway.ask(&ask).await;
        let error = answer.json()["error"].take();
        assert_eq!(answer.status, status, "{error}");
        assert_has(&error, json!({ "type": kind, "code": status.to_string() }));
        assert!(error["message"].as_str().unwrap().starts_with(start), "{error}");
    }
}

async fn its_routes_tell_only_what_is_the_callers(gateway: &Gateway) {
    let read = async |path: &str| gateway.call(get("ai", path).token(&gateway.bob)).await;
    assert_eq!(gateway.call(get("ai", "/health/liveliness")).await.json(), "I'm alive!");
    for path in ["/v1/models", "/v1/model/info", "/model_group/info", "/health", "/key/info", "/user/info"] {
        assert_eq!(gateway.call(get("ai", path)).await.status, 401, "{path}");
        let answer = read(path).await;
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        assert!(!answer.text().contains("private") && !answer.text().contains("127.0.0.1"), "{}", answer.text());
    }
    assert_eq!(read("/key/list").await.status, 404);

    let models = read("/v1/model/info").await.json();
    let claude = models["data"].as_array().unwrap().iter().find(|it| it["model_name"] == "claude").unwrap();
    let expected = json!({ "supports_prompt_caching": true, "supports_vision": true, "input_cost_per_token": 1e-6 });
    assert_has(&claude["model_info"], expected);

    assert_eq!(gateway.ask(&chat("fast").by(&gateway.bob)).await.header("x-litellm-key-spend"), Some("0.0006"));
    let own = format!("/key/info?key={}", gateway.bob);
    let info =
        until("the charge", async || Some(read(&own).await.json()["info"].take()).filter(|it| it["spend"] != 0.0))
            .await;
    assert_has(&info, json!({ "key_alias": "bob", "spend": 0.0006, "max_budget": 5.0 }));
    let foreign = read(&format!("/key/info?key={}", gateway.ann)).await;
    assert_eq!(foreign.status, 403);
    assert!(!gateway.record(&foreign).await.to_string().contains(&gateway.ann));

    for (path, ask, status) in [
        ("/utils/token_counter", chat("fast"), 200),
        ("/engines/fast/chat/completions", chat("other"), 200),
        ("/engines/private/chat/completions", chat("fast"), 403),
        ("/anthropic/v1/messages", Format::Messages.ask("claude"), 200),
        ("/gemini/v1beta/models/fast:generateContent", Format::Gemini.ask(""), 200),
        ("/gemini/v1beta/models/private:generateContent", Format::Gemini.ask(""), 403),
    ] {
        let answer = gateway.call(post_json("ai", path, ask.body().to_string()).token(&gateway.ann)).await;
        assert_eq!(answer.status, status, "{path}: {}", answer.text());
    }
}

async fn other_services_know_none_of_it(gateway: &Gateway) {
    let ask = chat("gpt-ok").at("plain");
    assert_eq!(gateway.ask(&ask).await.header("x-litellm-call-id"), None);
    assert_eq!(gateway.call(ask.anonymous().header("x-litellm-api-key", &gateway.ann)).await.status, 401);
    assert_eq!(gateway.ask(&ask.with(json!({ "fallbacks": ["claude-ok"] }))).await.status, 400);
    assert_eq!(gateway.call(get("plain", "/health/liveliness")).await.status, 401);
}
