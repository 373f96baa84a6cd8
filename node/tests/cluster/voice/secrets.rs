//! Client secrets: what they open, and how long they count as tasks.

use octelium_api::control::{ListRateLimitsRequest, ListTasksRequest, RateLimitSelector, Task};
use serde_json::{Value, json};

use crate::support::{
    http::{Call, get},
    llm::{
        Gateway,
        ask::{chat, post_json},
        with,
    },
    until,
    voice::{LIVE, Peer, Provider, REALTIME, connect, events},
};

struct Secret {
    value: String,
    task: String,
}

fn request(key: &str, more: Value) -> Call {
    let body = with(json!({ "session": { "type": "realtime", "model": "voice", "instructions": "Be brief." } }), more);
    post_json("ai", "/v1/realtime/client_secrets", body.to_string()).token(key).header("X-Customer", "carol")
}

async fn create(gateway: &Gateway, key: &str, more: Value) -> Secret {
    let response = gateway.call(request(key, more)).await;
    assert_eq!((response.status, response.header("cache-control")), (200, Some("no-store")), "{}", response.text());
    Secret {
        value: response.json()["value"].as_str().unwrap().to_owned(),
        task: response.header("x-octelium-task").unwrap().to_owned(),
    }
}

async fn open(gateway: &Gateway, target: &str, key: &str) -> Result<Peer, (u16, String)> {
    let offer = format!("realtime, openai-insecure-api-key.{key}");
    connect(gateway.nodes[0].http, "ai", target, &[("Sec-WebSocket-Protocol", &offer), ("X-Customer", "dave")]).await
}

async fn task(gateway: &Gateway, id: &str) -> Task {
    let list = gateway.api.with(&gateway.ann).control().list_tasks(ListTasksRequest::default()).await.unwrap();
    list.into_inner().items.into_iter().find(|task| task.id == id).unwrap()
}

fn seconds(task: &Task) -> i64 {
    task.expires_at.unwrap().seconds - task.started_at.unwrap().seconds
}

#[tokio::test]
async fn a_client_secret_is_a_short_task_that_only_converses() {
    let gateway = Gateway::start().await;
    let provider = Provider::start().await;
    gateway.apply(&[provider.service(&gateway, "ai", json!({ "endUserHeader": "X-Customer" }))]).await;

    refuses_bad_requests(&gateway).await;
    converses_with_its_settings(&gateway, &provider).await;
    is_renewed_within_its_parent(&gateway, &provider).await;
    opens_nothing_else(&gateway).await;
    assert!(provider.try_accept().is_none());
}

async fn refuses_bad_requests(gateway: &Gateway) {
    for (more, code) in [
        (json!({ "expires_after": { "seconds": 9 } }), "PROMPT_INVALID"),
        (json!({ "expires_after": { "seconds": 7201 } }), "PROMPT_INVALID"),
        (json!({ "expires_after": { "anchor": "now" } }), "PROMPT_INVALID"),
        (json!({ "expires_after": 60 }), "PROMPT_INVALID"),
        (json!({ "expires_in": 60 }), "PROMPT_INVALID"),
        (json!({ "session": { "model": null } }), "PROMPT_INVALID"),
        (json!({ "session": { "type": "transcription" } }), "PROMPT_INVALID"),
        (json!({ "session": { "instructions": "a".repeat(16 << 10) } }), "PROMPT_INVALID"),
        (json!({ "session": { "model": "other" } }), "MODEL_UNKNOWN"),
        (json!({ "session": { "input_audio_transcription": { "model": "other" } } }), "MODEL_UNKNOWN"),
        (json!({ "session": { "model": "live" } }), "TRANSLATION_UNSUPPORTED"),
    ] {
        assert_eq!(gateway.call(request(&gateway.ann, more.clone())).await.code(), code, "{more}");
    }

    let empty = post_json("ai", "/v1/realtime/client_secrets", json!({}).to_string()).token(&gateway.ann);
    let refusal = gateway.call(empty).await.text();
    assert!(refusal.contains("session.model"), "{refusal}");

    let narrow = gateway.api.task(&gateway.ann, json!({ "models": ["scribe"] })).await;
    assert_eq!(gateway.call(request(&narrow.token, json!({}))).await.code(), "DENIED");
}

async fn converses_with_its_settings(gateway: &Gateway, provider: &Provider) {
    let audio = json!({ "input": { "transcription": { "model": "scribe" } } });
    let secret = create(gateway, &gateway.ann, json!({ "session": { "audio": audio } })).await;
    let mut caller = open(gateway, "/v1/realtime", &secret.value).await.unwrap();
    let (head, mut server) = provider.accept().await;
    assert!(!format!("{head:?}").contains(&secret.value[3..]));
    let session = server.next().await["session"].take();
    assert_eq!(session["instructions"], "Be brief.");
    assert_eq!(session["audio"]["input"]["transcription"]["model"], "gpt-4o-transcribe");

    server.pass(&events::created("one"), &mut caller).await;
    server.pass(&events::done("one", 10, 4321), &mut caller).await;
    let node = &gateway.nodes[0];
    let record = until("the response's record", async || {
        node.records(&secret.task).iter().map(Value::to_string).find(|text| text.contains(":4321"))
    })
    .await;
    assert!(record.contains(r#""endUser":"carol""#), "{record}");
    let log = node.read("access.log");
    assert!(!log.contains(&secret.value[3..]) && !log.contains("Be brief."));

    let listed = task(gateway, &secret.task).await;
    assert_eq!(seconds(&listed), 630);
    assert_eq!(listed.grant.unwrap().voice_session, "");
    gateway.api.end_task(&secret.task).await.unwrap();
    assert!(caller.closed().await.1.starts_with("SESSION_REVOKED"));
    assert_eq!(open(gateway, REALTIME, &secret.value).await.unwrap_err().0, 401);
}

async fn is_renewed_within_its_parent(gateway: &Gateway, provider: &Provider) {
    let parent = gateway.api.task(&gateway.ann, json!({ "durationSeconds": 150 })).await;
    let secret = create(gateway, &parent.token, json!({ "expires_after": { "seconds": 30 } })).await;
    assert_eq!(seconds(&task(gateway, &secret.task).await), 60);

    let bearer = format!("Bearer {}", secret.value);
    let mut caller = connect(gateway.nodes[0].http, "ai", REALTIME, &[("Authorization", &bearer)]).await.unwrap();
    let (_, mut server) = provider.accept().await;
    let renewed =
        until("a renewal", async || Some(task(gateway, &secret.task).await).filter(|task| seconds(task) > 60)).await;
    assert_eq!(renewed.expires_at, task(gateway, &parent.id).await.expires_at);
    server.pass(&events::created("two"), &mut caller).await;
}

async fn opens_nothing_else(gateway: &Gateway) {
    let Secret { value, .. } = create(gateway, &gateway.ann, json!({})).await;
    let token = value.strip_prefix("ek_").unwrap();
    for call in [chat("voice").call(token), get("ai", "/v1/models").token(token), request(token, json!({}))] {
        let response = gateway.call(call).await;
        assert!(response.status == 403 && response.text().contains("client secret"), "{}", response.text());
    }
    assert_eq!(gateway.api.try_task(token, json!({})).await.unwrap_err().code(), tonic::Code::PermissionDenied);

    assert_eq!(open(gateway, "/v1/realtime?model=scribe", &value).await.unwrap_err().0, 403);
    let two_keys = format!("{value}, openai-insecure-api-key.{}", gateway.bob);
    assert_eq!(open(gateway, REALTIME, &two_keys).await.unwrap_err().0, 401);
    assert_eq!(open(gateway, LIVE, &value).await.unwrap_err().0, 400);
}

#[tokio::test]
async fn a_rate_limit_counts_a_browsers_conversation_once_and_its_secret_apart() {
    let gateway = Gateway::start().await;
    let provider = Provider::start().await;
    let limit = json!({ "limit": 2, "window": { "days": 1 }, "key": { "perUser": true } });
    let plugin = json!({ "name": "two", "condition": { "matchAny": true }, "rateLimit": limit });
    gateway.apply(&[provider.service(&gateway, "ai", json!({ "plugins": [plugin] }))]).await;

    let first = create(&gateway, &gateway.ann, json!({})).await;
    let second = create(&gateway, &gateway.ann, json!({})).await;
    assert_eq!(gateway.call(request(&gateway.ann, json!({}))).await.code(), "RATE_LIMITED");
    for secret in [&first, &second] {
        let _caller = open(&gateway, REALTIME, &secret.value).await.unwrap();
        provider.accept().await;
    }
    for key in [&first.value, &gateway.ann] {
        assert_eq!(open(&gateway, REALTIME, key).await.unwrap_err().0, 429);
    }

    let selector = RateLimitSelector { key: "user:ann".to_owned(), ..RateLimitSelector::default() };
    let question = ListRateLimitsRequest { selector: Some(selector), ..ListRateLimitsRequest::default() };
    let listed = gateway.api.control().list_rate_limits(question).await.unwrap().into_inner().rate_limits;
    let mut keys = Vec::from_iter(listed.into_iter().map(|counter| counter.key));
    keys.sort_unstable();
    assert_eq!(keys, ["secret:user:ann", "user:ann"]);
}

#[tokio::test]
async fn the_manuals_approval_for_tasks_holds_back_agents_and_not_browsers() {
    let gateway = Gateway::start().await;
    let provider = Provider::start().await;
    let mut service = provider.service(&gateway, "ai", json!({}));
    gateway.apply(std::slice::from_ref(&service)).await;
    let agent = gateway.api.task(&gateway.ann, json!({ "name": "voice" })).await;
    let of_agent = create(&gateway, &agent.token, json!({})).await;

    let (_, recipe) = include_str!("../../../../docs/src/tasks.md").split_once("`{when: '").unwrap();
    let (when, _) = recipe.split_once("', approval: {}}`").unwrap();
    service["spec"]["require"] = json!([{ "when": when, "approval": {} }]);
    gateway.apply(&[service]).await;

    let secret = create(&gateway, &gateway.ann, json!({})).await;
    let mut caller = open(&gateway, REALTIME, &secret.value).await.unwrap();
    let (_, mut server) = provider.accept().await;
    assert_eq!(server.next().await["session"]["instructions"], "Be brief.");
    server.pass(&events::created("one"), &mut caller).await;

    assert_eq!(gateway.call(request(&agent.token, json!({}))).await.code(), "APPROVAL_REQUIRED");
    for key in [&agent.token, &of_agent.value] {
        let (_, refusal) = open(&gateway, REALTIME, key).await.unwrap_err();
        assert!(refusal.starts_with("APPROVAL_REQUIRED"), "{refusal}");
    }
}
