//! `/v1/conversations`, and `conversation` in requests.

use serde_json::{Value, json};

use super::made_directly;
use crate::{
    fixtures::llm::{
        assert_refused,
        owned::{answered, ask, knows_secret, start},
    },
    support::{
        http::{Call, get},
        llm::{
            Gateway,
            ask::{Ask, post_json},
            budget, with,
        },
        manifest::{only, rule},
        responses::RAW,
    },
};

fn path(conversation: &Value, rest: &str) -> String {
    format!("/v1/conversations/{}{rest}", conversation["id"].as_str().unwrap())
}

fn adding(path: &str, items: &Value) -> Call {
    post_json("ai", path, json!({ "items": items }).to_string())
}

fn saying(text: &str) -> Value {
    json!([{ "role": "user", "content": text }])
}

fn within(conversation: &Value, model: &str) -> Ask {
    ask(model).with(json!({ "conversation": conversation["id"] }))
}

/// What Ann gets. It has nothing raw.
async fn fetched(gateway: &Gateway, call: Call) -> Value {
    let answer = gateway.call(call.token(&gateway.ann)).await;
    assert!(answer.status == 200 && !answer.text().contains(RAW), "{}", answer.text());
    assert_eq!(answer.header("cache-control"), Some("private, no-store"));
    answer.json()
}

async fn created(gateway: &Gateway, model: &str) -> Value {
    fetched(gateway, adding(&format!("/v1/conversations?model={model}"), &saying("secret"))).await
}

#[tokio::test]
async fn a_conversation_has_an_owner_and_a_home_and_is_never_cached() {
    let (gateway, accounts) =
        start(json!({ "plugins": [{ "name": "cache", "condition": { "matchAny": true }, "semanticCache": {} }] }))
            .await;
    let own = created(&gateway, "two").await;
    for count in 2..6 {
        assert!(knows_secret(&gateway, &within(&own, "both")).await);
        assert_eq!(accounts.upstream.seen().len(), count);
    }
    let raw = json!({ "id": serde_json::from_slice::<Value>(&accounts.last().body).unwrap()["conversation"] });
    for (conversation, model, cause) in [
        (&own, "one", "doesn't serve this model"),
        (&own, "claude", "`conversation` can't be translated"),
        (&raw, "two", "`conversation` must be an ID from this Service"),
    ] {
        let refusal = gateway.ask(&within(conversation, model)).await;
        assert!(refusal.status == 400 && refusal.text().contains(cause), "{}", refusal.text());
    }
    assert_eq!(gateway.call(within(&own, "two").call(&gateway.bob)).await.status, 404);
    assert_eq!(
        gateway.call(adding("/v1/conversations?model=claude", &json!([])).token(&gateway.ann)).await.status,
        400
    );

    let other = answered(&gateway, &ask("one")).await;
    let items = json!([other["output"][0], with(other["output"][1].clone(), json!({ "content": "moved" }))]);
    let moved = gateway.call(adding(&path(&own, "/items"), &items).token(&gateway.ann)).await;
    assert_eq!((moved.status, moved.header("x-octelium-dropped")), (200, Some("thinking")));
    let item = &*format!("/items/{}", moved.json()["last_id"].as_str().unwrap());
    for (method, rest) in [
        ("GET", ""),
        ("POST", ""),
        ("GET", "/items"),
        ("POST", "/items"),
        ("GET", item),
        ("DELETE", item),
        ("DELETE", ""),
    ] {
        let call = |conversation| match method {
            "POST" => adding(&path(conversation, rest), &saying("more")),
            _ => Call::new(method, "ai", &path(conversation, rest)),
        };
        for (conversation, token) in [(&own, &gateway.bob), (&raw, &gateway.ann), (&other, &gateway.ann)] {
            assert_refused(&*gateway.call(call(conversation).token(token)).await, 404, "octelium_not_found");
        }
        fetched(&gateway, call(&own)).await;
    }
    let gone = gateway.call(get("ai", &path(&own, "")).token(&gateway.ann)).await;
    assert!(gone.status == 404 && gone.text().contains(own["id"].as_str().unwrap()), "{}", gone.text());
}

#[tokio::test]
async fn only_the_callers_own_ids_get_into_a_conversation() {
    let (gateway, accounts) = start(json!({})).await;
    let own = created(&gateway, "one").await;
    let bobs = gateway.call(ask("one").call(&gateway.bob)).await.json();
    for (response, status) in
        [(made_directly(&accounts).await, 404), (bobs, 404), (answered(&gateway, &ask("one")).await, 200)]
    {
        let (reasoning, message) = (&response["output"][0], &response["output"][1]);
        let file = json!({ "type": "input_file", "file_id": message["content"][0]["annotations"][0]["file_id"] });
        let reference = json!({ "type": "item_reference", "id": message["id"] });
        for items in [json!([reasoning]), json!([reference]), json!([{ "role": "user", "content": [file] }])] {
            for path in ["/v1/conversations", &path(&own, "/items")] {
                assert_eq!(gateway.call(adding(path, &items).token(&gateway.ann)).await.status, status, "{items}");
            }
            assert_eq!(gateway.ask(&within(&own, "one").with(json!({ "input": items }))).await.status, status);
        }
    }
    let labeled = json!([{ "role": "user", "content": "hi", "id": "conv_mine" }]);
    fetched(&gateway, adding(&path(&own, "/items"), &labeled)).await;
    assert!(!accounts.last().text().contains("conv_mine"));
}

#[tokio::test]
async fn items_pass_the_rules_and_guards_of_a_models_input() {
    let (gateway, accounts) = start(json!({})).await;
    let is_one = "ctx.request.llm.model == 'one'";
    let guards = [("REQUEST", "password"), ("RESPONSE", "secret")].map(|(leg, regex)| {
        let guardrail = json!({ "leg": leg, "patterns": [{ "regex": regex, "action": "STRIP" }] });
        json!({ "name": regex, "condition": { "match": is_one }, "guardrail": guardrail })
    });
    let rules = only(&[
        rule("ALLOW", &format!("{is_one} && ctx.request.llm.maxOutputTokens > 0")),
        rule("DENY", &format!("{is_one} && ctx.request.llm.texts.exists(text, text.contains('forbidden'))")),
    ]);
    let service = accounts.service(&gateway, "ai", json!({ "plugins": guards }));
    gateway.apply(&[with(service, json!({ "spec": rules }))]).await;
    let items = path(&created(&gateway, "").await, "/items");
    for path in ["/v1/conversations", &items] {
        fetched(&gateway, adding(path, &saying("my password"))).await;
        assert_eq!(gateway.call(adding(path, &saying("forbidden")).token(&gateway.ann)).await.status, 403);
        assert_eq!(String::from_utf8_lossy(&accounts.last().body), json!({ "items": saying("my ") }).to_string());
    }
    assert_eq!(fetched(&gateway, get("ai", &format!("{items}?order=asc"))).await["data"][0]["content"], "");

    let rules = only(&[rule("ALLOW", "true"), rule("DENY", "has(ctx.request.http.bodyMap.input)")]);
    gateway.apply(&[with(accounts.service(&gateway, "ai", json!({})), json!({ "spec": rules }))]).await;
    let answer = gateway.call(adding(&items, &saying("forbidden")).token(&gateway.ann)).await;
    assert!(answer.status == 400 && answer.text().contains("read whole requests"), "{}", answer.text());
}

#[tokio::test]
async fn a_ceiling_reserves_the_context_window_for_a_conversation() {
    let ceiling = budget("day", json!({ "limit": 100_000, "estimate": "BOUND" }));
    let (gateway, _accounts) = start(json!({ "plugins": [ceiling] })).await;
    let (own, first) = (created(&gateway, "codex").await, answered(&gateway, &ask("codex").max(100)).await);
    let expected = gateway.ask(&crate::fixtures::llm::owned::after(&first, "codex").max(100)).await;
    assert_ne!(expected.status, 200);
    assert_eq!(gateway.ask(&within(&own, "codex").max(100)).await.short(), expected.short());
}
