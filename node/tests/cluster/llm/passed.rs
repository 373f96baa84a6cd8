//! The routes and betas that an administrator passes to a provider, and what callers learn of those that nobody serves.

use octelium_api::llm::passed::Route;
use serde_json::{Value, json};

use crate::support::{
    api::violations,
    cluster::Cluster,
    collector::assert_has,
    http::{Call, get},
    llm::{Gateway, ask::post_json, budget, person, with},
    manifest::{resource, text},
    shell::shell,
    upstream::{Reply, Seen, Upstream, answer},
};

const SEARCH: &str = "/v1/alpha/search";

/// Responds with the request's own `reply`, which is a stream if it is a list of events.
fn provider(seen: &Seen) -> Reply {
    let request: Value = serde_json::from_slice(&seen.body).unwrap_or_default();
    let as_json = [("Content-Type", "application/json")];
    match &request["reply"] {
        _ if request["model"] == "gpt-live-1.1" => answer("400 Bad Request", &as_json, r#"{"error":{"message":"No"}}"#),
        _ if seen.target.ends_with("/content") => {
            answer("200 OK", &[("Content-Type", "video/mp4")], vec![7_u8; 300_000])
        }
        Value::Array(events) => {
            let stream: String = events.iter().map(|event| format!("data: {event}\n\n")).collect();
            answer("200 OK", &[("Content-Type", "text/event-stream")], stream)
        }
        Value::Null => {
            let choices = json!([{ "message": { "content": "Yes" }, "finish_reason": "stop" }]);
            answer("200 OK", &as_json, json!({ "type": "message", "content": [], "choices": choices }).to_string())
        }
        reply => answer("200 OK", &as_json, reply.to_string()),
    }
}

/// The Service `ai`. Its models `fast`, `smart` and `wide` cost 1 for a token of input, and 10 for one of output.
fn ai(upstream: &Upstream, more: Value) -> Value {
    let provider = |kind: &str, secret: &str, routes: &[&str]| json!({ "type": kind, "url": upstream.url(), "fromSecret": secret, "passRoutes": routes });
    let providers = [
        provider("OPENAI", "openai-key", &["POST /v1/alpha/search", "GET /v1/videos/*/content"]),
        provider("ANTHROPIC", "anthropic-key", &["POST /v1/messages/next"]),
        provider("GEMINI", "gemini-key", &["POST /v1beta/models/*:next"]),
        provider("DEEPSEEK", "gemini-key", &[]),
        with(provider("BEDROCK", "aws-key", &[]), json!({ "passBetas": ["timing-2026-09-09"] })),
    ];
    let model = |name: &str, config: &str, sent: &str| {
        let price = json!({ "input": "1", "output": "10", "cacheRead": "0" });
        json!({ "name": name, "targets": [{ "config": config, "model": sent, "price": price }] })
    };
    let models = [
        model("fast", "openai", "gpt-5-mini"),
        model("smart", "anthropic", "claude-sonnet-5"),
        model("wide", "gemini", "gemini-3-pro"),
        model("cloud", "bedrock", "us.anthropic.claude-sonnet-5"),
    ];
    let llm = json!({ "providers": providers, "models": models });
    resource("Service", "ai", with(json!({ "allow": { "users": ["ann", "bob"] }, "config": { "llm": llm } }), more))
}

async fn start() -> (Gateway, Upstream) {
    let gateway = Gateway::start().await;
    let upstream = Upstream::start(provider).await;
    gateway.apply(&[ai(&upstream, json!({}))]).await;
    (gateway, upstream)
}

fn ask(path: &str, body: Value) -> Call {
    post_json("ai", path, body.to_string())
}

fn last(upstream: &Upstream) -> (Seen, Value) {
    let seen = upstream.seen().pop().unwrap();
    let body = serde_json::from_slice(&seen.body).unwrap_or_default();
    (seen, body)
}

#[tokio::test]
async fn a_passed_route_is_charged_by_its_usage_or_marked() {
    let (gateway, upstream) = start().await;
    let send = async |call: Call| gateway.call(call.token(&gateway.ann)).await;

    let body = json!({ "model": "fast", "commands": { "open": [1] }, "reply": { "output": "found" } });
    let response = send(ask(&format!("{SEARCH}?page=2"), body.clone())).await;
    assert_eq!((response.status, response.json()), (200, body["reply"].clone()));
    let (seen, sent) = last(&upstream);
    assert_eq!(
        (&*seen.target, seen.header("authorization")),
        ("/v1/alpha/search?page=2", Some("Bearer key-of-OpenAi"))
    );
    assert_eq!(sent, with(body, json!({ "model": "gpt-5-mini" })));
    let info = gateway.info(&response).await;
    assert_has(&info, json!({ "route": "OTHER", "operation": "RAW_INFERENCE", "usage": { "state": "ESTIMATED" } }));
    assert!(info["cost"].as_u64() > Some(0), "{info}");

    let usage = json!({ "input_tokens": 7, "output_tokens": 2 });
    let of_chat = json!({ "usage": { "prompt_tokens": 7, "completion_tokens": 2 } });
    let of_response = json!({ "type": "response.completed", "response": { "usage": usage } });
    let cached = with(usage.clone(), json!({ "cache_read_input_tokens": 5 }));
    let started = json!({ "type": "message_start", "message": { "usage": { "input_tokens": 7, "output_tokens": 1 } } });
    let delta = json!({ "type": "message_delta", "usage": { "output_tokens": 2 } });
    let of_gemini = |output: u32| json!({ "usageMetadata": { "promptTokenCount": 7, "candidatesTokenCount": output } });
    for (path, model, reply) in [
        (SEARCH, "fast", json!({ "usage": usage })),
        (SEARCH, "fast", json!([{ "delta": "a" }, of_chat])),
        (SEARCH, "fast", json!([of_response])),
        ("/v1/messages/next", "smart", json!({ "usage": cached })),
        ("/v1/messages/next", "smart", json!([started, delta])),
        ("/v1beta/models/wide:next", "models/other", json!([of_gemini(1), of_gemini(2)])),
    ] {
        let response = send(ask(path, json!({ "model": model, "reply": reply }))).await;
        assert!(
            response.is_whole && response.status == 200 && !response.text().contains("error"),
            "{}",
            response.text()
        );
        assert_has(&gateway.info(&response).await, json!({ "cost": 27, "usage": { "state": "COMPLETE" } }));
    }
    let (seen, sent) = last(&upstream);
    assert_eq!((&*seen.target, &sent["model"]), ("/v1beta/models/gemini-3-pro:next", &json!("models/gemini-3-pro")));

    let response = send(ask("/v1/messages/next", json!({ "model": "smart", "reply": [started] }))).await;
    assert_eq!(gateway.info(&response).await["usage"]["state"], "ESTIMATED");

    let response = send(get("ai", "/v1/videos/video_1/content")).await;
    assert_eq!((response.status, response.body.len()), (200, 300_000));
    assert_eq!((&*last(&upstream).0.method, last(&upstream).0.body.len()), ("GET", 0));
    let info = gateway.info(&response).await;
    assert_eq!(info["usage"]["state"], "ESTIMATED");
    assert_ne!(info["cost"], 0);
}

#[tokio::test]
async fn only_that_route_reaches_only_that_provider() {
    let (gateway, upstream) = start().await;
    let fast = || json!({ "model": "fast" });
    let upgrade = get("ai", "/v1/videos/a/content").header("Connection", "Upgrade").header("Upgrade", "websocket");
    for (call, status, words) in [
        (ask(SEARCH, json!({ "model": "deepseek/a" })), 404, "isn't open at this model's provider"),
        (ask(SEARCH, json!({ "model": "none" })), 404, "no model `none`"),
        (ask(SEARCH, fast()).header("anthropic-version", "2023-06-01"), 400, "isn't translated"),
        (ask(SEARCH, json!({ "model": "fast", "Model": "smart" })), 400, "`model`"),
        (ask(SEARCH, json!({ "model": ["fast"] })), 400, "`model`"),
        (ask(SEARCH, json!([fast()])), 400, "JSON object"),
        (ask(SEARCH, json!({ "model": "fast", "models": ["smart"] })), 400, "`models`"),
        (get("ai", SEARCH), 404, "pass-route+='GET /v1/alpha/search'"),
        (ask("/v1/alpha/search/", fast()), 404, "doesn't serve it"),
        (get("ai", "/v1/videos/..%2Ffiles%2Fa/content"), 400, ""),
        (get("ai", "/v1/videos/../files/a/content"), 404, "passThrough: [FILES]"),
        (get("ai", "/v1/videos/a;b/content"), 404, "can't pass such a path"),
        (upgrade, 404, "passes no WebSocket"),
        (ask("/v1/live/sessions", fast()), 404, "doesn't serve it, and can't pass it, as it is for voice"),
        (get("ai", "/v1/organization/admin_api_keys"), 404, "manages the provider's account"),
    ] {
        let response = gateway.call(call.token(&gateway.ann)).await;
        assert!(response.status == status && response.text().contains(words), "{words}: {}", response.text());
    }
    // The unknown name was looked for in providers' lists.
    assert!(upstream.seen().iter().all(|seen| seen.target.contains("/models")), "{:?}", upstream.seen());

    let mut service = ai(&upstream, json!({}));
    let openai = &mut service["spec"]["config"]["llm"]["providers"][0];
    openai["passRoutes"] = json!(["GET /v1/files/*"]);
    openai["passBetas"] = json!(["a\"b"]);
    let found = violations(&gateway.api.try_apply(&text(&[service])).await.unwrap_err());
    let paths: Vec<_> =
        found.iter().filter_map(|(path, _)| path.split_once("providers[0].")).map(|(_, rest)| rest).collect();
    assert_eq!(paths.len(), 3, "{found:?}");
    assert!(["passRoutes[0]", "passBetas[0]", "passBetas"].iter().all(|path| paths.contains(path)), "{found:?}");
}

#[test]
fn no_route_that_the_gateway_knows_can_be_passed() {
    let rows = include_str!("../../../../api/formats/translate/tests/translate/reach.txt").lines();
    for row in rows.filter(|row| !row.is_empty() && !row.starts_with('#')) {
        let words: Vec<_> = row.split_whitespace().collect();
        let route = words[2..4].join(" ");
        for route in [route.replace("/m:", "/*:").replace("/m/", "/*/"), route] {
            assert!(route.parse::<Route>().is_err(), "{route}");
        }
    }
}

#[tokio::test]
async fn what_is_passed_is_closed_to_callers_whose_controls_would_miss_it() {
    let (gateway, upstream) = start().await;
    // Whether the caller has the route, and whether Bedrock gets the beta with its member.
    let reach = async |token: &str| {
        let before = upstream.seen().len();
        let response = gateway.call(ask(SEARCH, json!({ "model": "fast" })).token(token)).await;
        let has_route = response.status == 200;
        assert!(has_route || response.short() == (403, "ROUTE_CLOSED"), "{}", response.text());
        assert_eq!(upstream.seen().len() - before, usize::from(has_route));

        let messages = json!([{ "role": "user", "content": "Hi" }]);
        let body = json!({ "model": "cloud", "max_tokens": 9, "timing": {"now": 1}, "messages": messages });
        let call = ask("/v1/messages", body).header("anthropic-beta", "timing-2026-09-09,context-1m-2025-08-07");
        assert_eq!(gateway.call(call.token(token)).await.status, 200);
        let (_, sent) = last(&upstream);
        let has_beta = sent["anthropic_beta"][1] == "timing-2026-09-09";
        assert!(
            sent["anthropic_beta"][0] == "context-1m-2025-08-07" && sent["timing"].is_object() == has_beta,
            "{sent}"
        );
        [has_route, has_beta]
    };

    for (limits, expected) in [
        (json!({ "budget": "5" }), [true, true]),
        (json!({ "budget": "5", "isCeiling": true }), [false, false]),
        (json!({ "models": ["fast", "cloud"] }), [false, false]),
        (json!({ "models": ["fast", "cloud", "openai/*"] }), [true, false]),
    ] {
        assert_eq!(reach(&gateway.api.task(&gateway.ann, limits.clone()).await.token).await, expected, "{limits}");
    }

    // Each of these is for bob alone.
    let of_bob = json!({ "match": "ctx.user.metadata.name == 'bob'" });
    let plugin =
        |plugin: Value| json!({ "config": { "llm": { "plugins": [with(plugin, json!({ "condition": of_bob }))] } } });
    let guard = plugin(json!({ "name": "secrets", "guardrail": { "patterns": [{ "regex": "swordfish" }] } }));
    let mut ceiling = budget("day", json!({ "limit": 10_000_000, "estimate": "BOUND" }));
    ceiling["condition"] = Value::Null;
    let mut capped = budget("day", json!({ "limit": 10_000_000, "outputCap": "CAP" }));
    capped["condition"] = Value::Null;
    let denying = |condition: Value| {
        let condition = json!({ "all": { "of": [of_bob, condition] } });
        let policy = json!({ "spec": { "rules": [{ "effect": "DENY", "condition": condition }] } });
        json!({ "authorization": { "inlinePolicies": [policy] } })
    };
    let denial = |models: Value| denying(json!({ "select": { "models": models } }));
    let by_expression = |text: &str| ai(&upstream, denying(json!({ "match": text })));
    let mut with_allow = ai(&upstream, json!({}));
    let reserved = json!({ "name": "large", "targets": [{ "config": "openai", "model": "gpt-5" }], "allow": { "users": ["ann"] } });
    with_allow["spec"]["config"]["llm"]["models"].as_array_mut().unwrap().push(reserved);
    for (service, expected) in [
        (ai(&upstream, guard), [false, false]),
        (ai(&upstream, plugin(ceiling)), [false, false]),
        (ai(&upstream, denial(json!(["openai/gpt-5"]))), [false, true]),
        (ai(&upstream, denial(json!(["deepseek/*"]))), [true, true]),
        (with_allow, [false, true]),
        (ai(&upstream, plugin(capped)), [false, true]),
        (by_expression("ctx.request.llm.model == 'openai/gpt-5'"), [false, false]),
        (by_expression("'gpt-5' in ctx.request.llm.providerModels"), [false, false]),
        (by_expression("ctx.request.llm.maxOutputTokens > 100"), [false, false]),
        (by_expression("'web_search' in ctx.request.llm.toolNames"), [false, false]),
        (by_expression("ctx.request.llm.route == 'IMAGES'"), [true, true]),
    ] {
        gateway.apply(std::slice::from_ref(&service)).await;
        assert_eq!([reach(&gateway.ann).await, reach(&gateway.bob).await], [[true, true], expected], "{service}");
    }

    let mut at_target = ai(&upstream, json!({}));
    at_target["spec"]["config"]["llm"]["models"][0]["targets"][0]["maxOutputTokens"] = json!(100);
    let limited = |name: &str| ai(&upstream, json!({ "config": { "llm": { "limits": { name: 100 } } } }));
    for service in ["maxOutputTokens", "maxTools", "maxToolSchemaBytes"].map(limited).into_iter().chain([at_target]) {
        gateway.apply(std::slice::from_ref(&service)).await;
        assert_eq!(reach(&gateway.ann).await, [false, true], "{service}");
    }
}

#[tokio::test]
async fn one_command_opens_a_route_and_why_agrees_with_calls() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let upstream = Upstream::start(provider).await;
    let ann = person(&cluster.api, "ann", &[]).await;
    let run = async |command: &str| Box::pin(shell.run(&Vec::from_iter(command.split('|')))).await;
    let body = r#"{"model":"own/small"}"#;
    let search = async || cluster.call(&post_json("ai", SEARCH, body).token(&ann)).await;
    let why = async || run(&format!("why|--as|ann|POST|ai{SEARCH}|-d|{body}")).await.out;

    run(&format!("create|provider|own|--url|{}", upstream.url())).await.ok();
    run("set|service|ai|--allow-user|ann").await.ok();
    let advice = "octeliumctl set provider NAME pass-route+='POST /v1/alpha/search'";
    assert!(search().await.text().contains(advice));

    let opened = run("set|provider|own|pass-route+=POST /v1/alpha/search").await;
    assert!(opened.code == 0 && opened.errors.contains("closed to callers who have one: guards"), "{opened:?}");
    assert!(opened.errors.contains("also `maxOutputTokens`"), "{opened:?}");
    assert_eq!(search().await.status, 200);
    let foreseen = why().await;
    assert!(foreseen.starts_with("ALLOWED") && !foreseen.contains("ROUTE_CLOSED"), "{foreseen}");

    let guarded = run("create|guard|secrets|--service|ai|--block|secrets").await;
    assert_eq!(guarded.code, 0, "{guarded:?}");
    let refused = search().await;
    assert!(
        refused.short() == (403, "ROUTE_CLOSED") && refused.text().contains("guard `secrets`"),
        "{}",
        refused.text()
    );
    let foreseen = why().await;
    assert!(foreseen.contains("ROUTE_CLOSED") && foreseen.contains("guard `secrets`"), "{foreseen}");

    run("unset|provider|own|pass-route").await.ok();
    assert_eq!(search().await.status, 404);
}

#[tokio::test]
async fn codex_keeps_its_header_only_where_its_body_keeps_its_form() {
    const LITE: &str = "x-openai-internal-codex-responses-lite";
    let (gateway, upstream) = start().await;
    let tool = json!({ "type": "function", "name": "run", "parameters": { "type": "object" } });
    let input = json!([{ "type": "additional_tools", "role": "developer", "tools": [tool] }, { "role": "user", "content": "Hi" }]);

    for (model, header, has_item, has_context) in [
        ("openai/gpt-6.3-astra", Some("true"), true, true),
        ("fast", None, true, false),
        ("deepseek/deepseek-chat", None, false, false),
        ("smart", None, false, false),
    ] {
        let body = json!({ "model": model, "input": input, "reasoning": { "context": "all_turns" }, "store": false });
        gateway.call(ask("/v1/responses", body).header(LITE, "true").token(&gateway.ann)).await;
        let (seen, sent) = last(&upstream);
        assert!(model.ends_with(sent["model"].as_str().unwrap()) || !model.contains('/'), "{model}: {sent}");
        assert_eq!(seen.header(LITE), header, "{model}");
        let kept = ["additional_tools", "all_turns"].map(|word| sent.to_string().contains(word));
        assert_eq!((kept, sent["tools"].is_array()), ([has_item, has_context], !has_item), "{model}: {sent}");
    }
}

#[tokio::test]
async fn a_hint_that_its_provider_refuses_is_left_out_under_any_name() {
    let (gateway, upstream) = start().await;
    let providers = json!([{ "type": "MISTRAL", "url": upstream.url(), "fromSecret": "openai-key" }]);
    let messages = json!([{ "role": "user", "content": "Hi" }]);
    let body = json!({ "model": "mistral/mistral-large-latest", "messages": messages, "store": false, "seed": 1 });

    for (unsupported, has_hint) in [("AUTO", false), ("REFUSE", true)] {
        let llm = json!({ "providers": providers, "unsupported": unsupported });
        gateway
            .apply(&[resource("Service", "ai", json!({ "allow": { "users": ["ann"] }, "config": { "llm": llm } }))])
            .await;
        assert_eq!(gateway.call(ask("/v1/chat/completions", body.clone()).token(&gateway.ann)).await.status, 200);
        let (_, sent) = last(&upstream);
        assert_eq!((sent.get("store").is_some(), &sent["seed"]), (has_hint, &json!(1)), "{sent}");
    }
}

#[tokio::test]
async fn what_is_not_served_says_so() {
    let (gateway, _upstream) = start().await;
    let send = async |call: Call| gateway.call(call.token(&gateway.ann)).await;

    let response = send(ask("/v1/chat/completions", json!({ "model": "openai/gpt-live-1.1", "messages": [] }))).await;
    assert!(
        response.status == 404 && response.text().contains("routes that the gateway doesn't"),
        "{}",
        response.text()
    );

    // By these words, Claude Code goes on without the tool.
    let tools = json!([{ "type": "advisor_20260301", "name": "advisor", "model": "claude-opus-5-6" }]);
    let response = send(ask("/v1/messages", json!({ "model": "smart", "tools": tools, "messages": [] }))).await;
    assert!(
        response.status == 400 && response.text().contains("the advisor tool is not available"),
        "{}",
        response.text()
    );
}
