//! What rules, limits and budgets make of a handshake, and of the messages that follow it.

use octelium_api::user::{DecideApprovalRequest, ListApprovalRequest, decide_approval_request::Decision};
use serde_json::{Value, json};

use super::assert_spent;
use crate::support::{
    llm::Gateway,
    manifest::{inline, resource, rule},
    until,
    voice::{
        LIVE, Peer, REALTIME, connect,
        events::{create, created, done, setup},
        site::{Protocol, Site},
    },
};

async fn dial(site: &Site, service: &str, target: &str) -> Result<Peer, (u16, String)> {
    let headers = [("Authorization", &*format!("Bearer {}", site.gateway.ann))];
    connect(site.gateway.nodes[0].http, service, target, &headers).await
}

/// The caller's end and the provider's.
async fn converse(site: &Site, service: &str) -> (Peer, Peer) {
    let caller = dial(site, service, REALTIME).await.unwrap();
    (caller, site.provider.accept().await.1)
}

async fn assert_not_upgraded(site: &Site, service: &str, target: &str, expected: &str) {
    let (_, refusal) = dial(site, service, target).await.expect_err(target);
    assert!(refusal.contains(expected), "{target}: {refusal}");
    assert!(site.provider.try_accept().is_none());
}

/// Asserts that the message closes the conversation without reaching the provider, and returns the Close's reason.
async fn assert_refused((mut caller, mut provider): (Peer, Peer), message: &Value, code: &str) -> String {
    caller.send(message).await;
    assert!(provider.frame().await.unwrap().close().is_some(), "the provider got {message}");
    let (status, reason) = caller.closed().await;
    assert!(status == 1008 && reason.starts_with(code), "{message}: {status} {reason}");
    reason
}

fn update(mut session: Value) -> Value {
    session["type"] = json!("realtime");
    json!({ "type": "session.update", "session": session })
}

fn transcribe(model: &str) -> Value {
    update(json!({ "audio": { "input": { "transcription": { "model": model } } } }))
}

fn say(text: &str) -> Value {
    let item = json!({ "type": "message", "role": "user", "content": [{ "type": "input_text", "text": text }] });
    json!({ "type": "conversation.item.create", "item": item })
}

async fn serve(site: &Site, name: &str, llm: Value) {
    site.gateway.apply(&[site.provider.service(&site.gateway, name, llm)]).await;
}

/// A Service in its short form, whose provider is `openai`.
async fn serve_short(site: &Site, name: &str, targets_only: bool, more_models: &[Value]) {
    let voice = json!({ "name": "voice", "targets": [{ "config": "openai", "model": "gpt-realtime" }] });
    let models = [&[voice], more_models].concat();
    let url = site.provider.url();
    let provider = json!({ "type": "OPENAI", "url": url, "fromSecret": "openai-key", "targetsOnly": targets_only });
    let llm = json!({ "providers": [provider], "passThrough": ["REALTIME"], "models": models });
    let spec = json!({ "mode": "LLM", "isPublic": true, "allow": { "groups": ["staff"] }, "config": { "llm": llm } });
    site.gateway.apply(&[resource("Service", name, spec)]).await;
}

#[tokio::test]
async fn rules_hold_for_a_handshake_and_for_each_message() {
    let site = Site::new(Gateway::start().await).await;
    a_missing_transcription_model_is_told_with_its_remedy(&site).await;
    bare_names_find_their_provider(&site).await;
    a_message_names_only_the_conversations_model(&site).await;
    rules_read_models_tools_and_texts(&site).await;
    a_session_keeps_its_earlier_tools(&site).await;
    an_approval_opens_one_conversation(&site).await;
    what_cannot_hold_for_audio_refuses_it(&site).await;
    the_services_maximum_holds(&site).await;
    a_maximum_that_is_added_later_holds(&site).await;
    the_kind_of_search_stays(&site).await;
    no_other_path_is_a_tunnel(&site).await;
    errors_do_not_repeat_the_providers_key(&site).await;
    unreserved_responses_are_charged_and_refused_ones_are_not(&site).await;
    a_conversation_keeps_its_slot(&site).await;
    a_handle_carries_the_marks_of_its_conversation(&site).await;
}

#[tokio::test]
async fn an_unknown_event_is_refused_alone() {
    let site = Site::new(Gateway::start().await).await;
    for protocol in Protocol::ALL {
        let mut conversation = site.open(protocol, 0, &site.gateway.ann).await;
        conversation.begin("one").await;
        if protocol == Protocol::OpenAi {
            conversation.caller.send(&json!({ "type": "novel", "event_id": "mine" })).await;
            let error = conversation.caller.next().await["error"].take();
            assert!(error["event_id"] == "mine" && error["message"].to_string().contains("`novel`"), "{error}");
        } else {
            conversation.caller.send(&json!({ "novel": {} })).await;
        }

        conversation.provider.pass(&json!({ "type": "news", "news": {} }), &mut conversation.caller).await;
        conversation.end("one", 10).await;
        // This would find the unknown event at the provider.
        conversation.respond("two", 10).await;
        conversation.hang_up().await;
        assert_eq!(site.charges(&conversation.agent).await.len(), 2);
        let records = site.gateway.nodes[0].records(&conversation.agent);
        assert!(records.iter().any(|record| record["entry"]["info"]["llm"]["dropped"] == json!(["novel"])));
    }
}

#[tokio::test]
async fn rules_decide_geminis_update_and_remember_its_tools() {
    let site = Site::new(Gateway::start().await).await;
    let denying = |condition: &str| {
        let mut service = site.provider.service(&site.gateway, "ai", json!({}));
        service["spec"]["authorization"] = inline(&[rule("ALLOW", "true"), rule("DENY", condition)]);
        [service]
    };
    let open = async || {
        let live = site.open(Protocol::Gemini, 0, &site.gateway.ann).await;
        (live.caller, live.provider)
    };
    let tool = |name: &str| json!({ "contextUpdate": { "tools": { "tools": [{ "functionDeclarations": [{ "name": name }] }] } } });
    let instruction = |text: &str| json!({ "contextUpdate": { "systemInstruction": { "parts": [{ "text": text }] } } });

    site.gateway
        .apply(&denying(r#""shell" in ctx.request.llm.toolNames || "swordfish" in ctx.request.llm.texts"#))
        .await;
    assert_refused(open().await, &tool("shell"), "DENIED").await;
    assert_refused(open().await, &instruction("swordfish"), "DENIED").await;
    let (mut caller, mut provider) = open().await;
    for update in [tool("find"), instruction("Be brief.")] {
        caller.pass(&update, &mut provider).await;
    }

    site.gateway.apply(&denying(r#""find" in ctx.request.llm.toolNames"#)).await;
    assert_refused((caller, provider), &json!({ "realtimeInput": { "text": "Hello" } }), "DENIED").await;
}

async fn a_missing_transcription_model_is_told_with_its_remedy(site: &Site) {
    const MODEL: &str = "gpt-4o-mini-transcribe";
    serve_short(site, "short", true, &[]).await;

    let (mut caller, _provider) = converse(site, "short").await;
    caller.send(&transcribe(MODEL)).await;
    let remedy = "add `{name: gpt-4o-mini-transcribe, targets: [{config: openai}]}` to `llm.models`";
    for told in [caller.next().await["error"]["message"].to_string(), caller.closed().await.1] {
        assert!(told.contains(remedy), "{told}");
    }

    serve_short(site, "short", true, &[json!({ "name": MODEL, "targets": [{ "config": "openai" }] })]).await;
    let (mut caller, mut provider) = converse(site, "short").await;
    caller.pass(&transcribe(MODEL), &mut provider).await;
}

async fn bare_names_find_their_provider(site: &Site) {
    serve_short(site, "bare", false, &[]).await;
    let mut caller = dial(site, "bare", "/v1/realtime?model=gpt-realtime").await.unwrap();
    let (head, mut provider) = site.provider.accept().await;
    assert_eq!(head.target, "/v1/realtime?model=gpt-realtime");
    caller.pass(&transcribe("whisper-1"), &mut provider).await;
    assert_refused((caller, provider), &transcribe("gpt-4o-transcribe"), "PROMPT_INVALID").await;
}

async fn a_message_names_only_the_conversations_model(site: &Site) {
    assert_not_upgraded(site, "ai", "/v1/realtime", "?model=NAME").await;
    assert_not_upgraded(site, "ai", "/v1/realtime?model=other", "MODEL_UNKNOWN").await;
    assert_not_upgraded(site, "ai", "/v1/realtime?model=live", "TRANSLATION_UNSUPPORTED").await;
    assert_not_upgraded(site, "ai", "/v1/realtime?model=voice&call_id=1", "`call_id`").await;

    let (mut caller, mut provider) = converse(site, "ai").await;
    for [model, scribe] in [["voice", "scribe"], ["gpt-realtime", "gpt-4o-transcribe"]] {
        caller.send(&update(json!({ "model": model }))).await;
        assert_eq!(provider.next().await["session"]["model"], "gpt-realtime");
        caller.send(&transcribe(scribe)).await;
        assert_eq!(provider.next().await, transcribe("gpt-4o-transcribe"));
    }
    assert_refused((caller, provider), &update(json!({ "model": "scribe" })), "PROMPT_INVALID").await;
    assert_refused(converse(site, "ai").await, &transcribe("live"), "MODEL_UNKNOWN").await;

    let live = site.open(Protocol::Gemini, 0, &site.gateway.ann).await;
    assert_refused((live.caller, live.provider), &setup("live"), "PROMPT_INVALID").await;
}

async fn rules_read_models_tools_and_texts(site: &Site) {
    serve(site, "ruled", json!({})).await;
    let mut earlier = converse(site, "ruled").await;
    earlier.0.pass(&say("swordfish"), &mut earlier.1).await;

    let mut service = site.provider.service(&site.gateway, "ruled", json!({}));
    service["spec"]["authorization"] = inline(&[
        rule("ALLOW", r#"ctx.user.metadata.name == "ann" && ctx.request.llm.model == "voice""#),
        rule("DENY", r#""shell" in ctx.request.llm.toolNames"#),
        rule("DENY", r#"ctx.request.llm.texts.exists(text, text.contains("swordfish"))"#),
    ]);
    site.gateway.apply(&[service]).await;
    earlier.0.pass(&say("Hello"), &mut earlier.1).await;
    assert_refused(earlier, &say("swordfish"), "DENIED").await;

    let tools = json!({ "tools": [{ "type": "function", "name": "shell" }] });
    for message in [json!({ "type": "response.create", "response": tools }), update(tools)] {
        assert_refused(converse(site, "ruled").await, &message, "DENIED").await;
    }
    let reason = assert_refused(converse(site, "ruled").await, &transcribe("scribe"), "DENIED").await;
    assert!(reason.contains("`scribe`"), "{reason}");

    for (first, code) in [(setup("live"), "DENIED"), (json!({ "realtimeInput": { "text": "Hi" } }), "PROMPT_INVALID")] {
        let mut caller = dial(site, "ruled", LIVE).await.unwrap();
        caller.send(&first).await;
        assert!(caller.closed().await.1.starts_with(code) && site.provider.try_accept().is_none());
    }
    let of_bob = connect(site.gateway.nodes[0].http, "ruled", LIVE, &[("x-goog-api-key", &site.gateway.bob)]).await;
    assert_eq!(of_bob.unwrap_err().0, 403);
}

async fn a_session_keeps_its_earlier_tools(site: &Site) {
    let mut service = site.provider.service(&site.gateway, "tooled", json!({}));
    service["spec"]["authorization"] = inline(&[
        rule("ALLOW", r#"ctx.user.metadata.name == "ann""#),
        rule("DENY", r#""read" in ctx.request.llm.toolNames && "mail" in ctx.request.llm.toolNames"#),
    ]);
    site.gateway.apply(&[service]).await;
    let offer = |name: &str| update(json!({ "tools": [{ "type": "function", "name": name }] }));

    for [first, second] in [["read", "mail"], ["mail", "read"]] {
        let (mut caller, mut provider) = converse(site, "tooled").await;
        caller.pass(&offer(first), &mut provider).await;
        caller.pass(&update(json!({ "tools": [] })), &mut provider).await;
        assert_refused((caller, provider), &offer(second), "DENIED").await;
    }
}

async fn an_approval_opens_one_conversation(site: &Site) {
    let mut service = site.provider.service(&site.gateway, "approved", json!({}));
    service["spec"]["require"] = json!([{ "when": "ctx.request.llm.stream", "approval": { "group": "interns" } }]);
    site.gateway.apply(&[service]).await;
    assert_not_upgraded(site, "approved", REALTIME, "APPROVAL_REQUIRED").await;

    let mut approver = site.gateway.api.with(&site.gateway.bob).user();
    let asked = approver.list_approval(ListApprovalRequest::default()).await.unwrap().into_inner().items.remove(0);
    let approval = DecideApprovalRequest { id: asked.id, decision: Decision::Approve.into(), reason: String::new() };
    approver.decide_approval(approval).await.unwrap();

    let (mut caller, mut provider) = converse(site, "approved").await;
    caller.pass(&say("Hello"), &mut provider).await;
    assert_not_upgraded(site, "approved", REALTIME, "APPROVAL_REQUIRED").await;
}

async fn what_cannot_hold_for_audio_refuses_it(site: &Site) {
    let controls = [
        ("guardrail", json!({ "patterns": [{ "regex": "swordfish" }] }), "GUARD_DENIED"),
        ("prompt", json!({ "system": { "content": { "value": "Be brief." } } }), "PROMPT_DENIED"),
        ("tokenRateLimit", json!({ "limit": 1_000_000, "window": { "days": 1 }, "estimate": "BOUND" }), "UNBOUNDED"),
    ];
    for (kind, settings, code) in controls {
        let llm = |condition: Value| json!({ "plugins": [{ "name": "it", "condition": condition, kind: settings }] });
        serve(site, "controlled", llm(json!({ "match": r#"ctx.request.llm.route != "REALTIME""# }))).await;
        let mut earlier = converse(site, "controlled").await;
        earlier.0.pass(&say("Hello"), &mut earlier.1).await;

        serve(site, "controlled", llm(json!({ "matchAny": true }))).await;
        assert_not_upgraded(site, "controlled", REALTIME, code).await;
        assert_refused(earlier, &create(), code).await;
    }
}

async fn the_services_maximum_holds(site: &Site) {
    serve(site, "limited", json!({ "limits": { "maxOutputTokens": 500 } })).await;
    let maximum = |max: Value| update(json!({ "max_output_tokens": max }));
    let (mut caller, mut provider) = converse(site, "limited").await;
    assert_eq!(provider.next().await, maximum(json!(500)));

    caller.pass(&maximum(json!(100)), &mut provider).await;
    caller.pass(&update(json!({ "instructions": "Be brief." })), &mut provider).await;
    caller.send(&maximum(json!("inf"))).await;
    assert_eq!(provider.next().await, maximum(json!(500)));
    assert_refused((caller, provider), &maximum(json!(501)), "LIMIT_EXCEEDED").await;
}

async fn a_maximum_that_is_added_later_holds(site: &Site) {
    let maximum = |max: u64| update(json!({ "max_output_tokens": max }));
    serve(site, "later", json!({})).await;
    let mut asking = converse(site, "later").await;
    let mut listening = converse(site, "later").await;
    let mut modest = converse(site, "later").await;
    asking.0.pass(&say("Hello"), &mut asking.1).await;
    listening.1.pass(&created("one"), &mut listening.0).await;
    modest.0.pass(&maximum(100), &mut modest.1).await;

    let mut caller = dial(site, "later", LIVE).await.unwrap();
    caller.send(&setup("live")).await;
    let mut gemini = site.provider.accept().await.1;
    gemini.next().await;

    serve(site, "later", json!({ "limits": { "maxOutputTokens": 500 } })).await;
    for ((mut caller, mut provider), max) in [(asking, 500), (modest, 100)] {
        caller.send(&create()).await;
        assert_eq!([provider.next().await, provider.next().await], [maximum(max), create()]);
        caller.pass(&create(), &mut provider).await;
    }
    listening.1.send(&done("one", 1, 1)).await;
    assert_eq!(listening.1.next().await, maximum(500));
    assert_refused((caller, gemini), &json!({ "realtimeInput": { "text": "Hello" } }), "LIMIT_EXCEEDED").await;
}

async fn the_kind_of_search_stays(site: &Site) {
    let tools = |tool: Value| update(json!({ "tools": [tool] }));
    let search = |size: &str| tools(json!({ "type": "web_search_preview", "search_context_size": size }));
    let function = tools(json!({ "type": "function", "name": "weather" }));

    serve(site, "searching", json!({})).await;
    let (mut caller, mut provider) = converse(site, "searching").await;
    for message in [&function, &search("high"), &function, &search("high")] {
        caller.pass(message, &mut provider).await;
    }
    let reason = assert_refused((caller, provider), &search("low"), "").await;
    assert!(reason.contains("one kind of web search"), "{reason}");
}

async fn no_other_path_is_a_tunnel(site: &Site) {
    serve(site, "closed", json!({ "passThrough": [] })).await;
    for target in [REALTIME, LIVE] {
        assert_not_upgraded(site, "closed", target, "passThrough: [REALTIME]").await;
    }

    let config =
        json!({ "upstream": { "url": site.provider.url() }, "http": { "llm": { "passThrough": ["REALTIME"] } } });
    let spec = json!({ "mode": "HTTP", "isPublic": true, "allow": { "groups": ["staff"] }, "config": config });
    site.gateway.apply(&[resource("Service", "mixed", spec)]).await;
    for target in
        ["/v1/realtime/", "/V1/Realtime", "/v1/realtime/calls", "/openai/realtime", &format!("{LIVE}Constrained")]
    {
        assert_not_upgraded(site, "mixed", target, "NOT_FOUND").await;
    }
    dial(site, "mixed", "/ws/chat").await.unwrap();
    assert_eq!(site.provider.accept().await.0.target, "/ws/chat");
}

async fn a_conversation_keeps_its_slot(site: &Site) {
    serve(site, "single", json!({ "callers": { "maxConcurrent": 1 }, "queue": { "timeout": { "seconds": 1 } } })).await;
    let first =
        (until("a slot", async || dial(site, "single", REALTIME).await.ok()).await, site.provider.accept().await);
    assert_not_upgraded(site, "single", REALTIME, "QUEUE_TIMEOUT").await;
    drop(first);
    until("a free slot", async || dial(site, "single", REALTIME).await.ok()).await;
    site.provider.accept().await;
}

async fn a_handle_carries_the_marks_of_its_conversation(site: &Site) {
    let mut service = site.provider.service(&site.gateway, "marked", json!({}));
    service["spec"]["require"] = json!([
        { "when": r#""read" in ctx.request.llm.texts"#, "mark": "untrusted" },
        { "when": r#""send" in ctx.request.llm.texts"#, "marked": ["untrusted"], "approval": { "group": "interns" } },
    ]);
    site.gateway.apply(&[service]).await;
    let text = |text: &str| json!({ "realtimeInput": { "text": text } });
    let open_as_new_task = async |resumption: Value| {
        let task = site.gateway.api.task(&site.gateway.ann, json!({})).await;
        let headers = [("x-goog-api-key", &*task.token)];
        let mut caller = connect(site.gateway.nodes[0].http, "marked", LIVE, &headers).await.unwrap();
        caller.send(&json!({ "setup": { "model": "models/live", "sessionResumption": resumption } })).await;
        let (_, mut provider) = site.provider.accept().await;
        provider.next().await;
        (caller, provider)
    };

    let (mut caller, mut provider) = open_as_new_task(json!({})).await;
    caller.pass(&text("send"), &mut provider).await;
    caller.pass(&text("read"), &mut provider).await;
    provider.send(&json!({ "sessionResumptionUpdate": { "newHandle": "raw", "resumable": true } })).await;
    let handle = caller.next().await["sessionResumptionUpdate"]["newHandle"].take();
    assert_refused((caller, provider), &text("send"), "DENIED").await;

    let (mut caller, mut provider) = open_as_new_task(json!({})).await;
    caller.pass(&text("send"), &mut provider).await;
    assert_refused(open_as_new_task(json!({ "handle": handle })).await, &text("send"), "DENIED").await;
}

async fn errors_do_not_repeat_the_providers_key(site: &Site) {
    let mut caller = dial(site, "ai", REALTIME).await.unwrap();
    let (head, mut provider) = site.provider.accept().await;
    provider.send(&json!({ "type": "error", "error": { "message": head.header("authorization") } })).await;
    assert_eq!(caller.next().await["error"]["message"], "Bearer …");
    provider.close(1008, head.header("authorization")).await;
    assert_eq!(caller.closed().await.1, "Bearer …");
}

async fn unreserved_responses_are_charged_and_refused_ones_are_not(site: &Site) {
    let token = site.person("carol", 10).await;
    let mut call = site.open(Protocol::OpenAi, 0, &token).await;
    for _ in 0..20 {
        call.caller.pass(&create(), &mut call.provider).await;
        call.provider.pass(&json!({ "type": "error", "error": { "message": "Not now." } }), &mut call.caller).await;
    }

    let ids = ["a", "b", "c"];
    for message in [ids.map(created), ids.map(|id| done(id, 100, 10))].concat() {
        call.provider.pass(&message, &mut call.caller).await;
    }
    call.hang_up().await;
    assert_eq!(site.charges(&call.agent).await.len(), 3);
    assert_spent(site, "carol", 3 * Protocol::OpenAi.cost(10)).await;
}
