//! The routes below `/v1/responses`.

use serde_json::{Value, json};

use super::{made_directly, replaying};
use crate::{
    fixtures::llm::{
        assert_refused,
        owned::{after, answered, ask, knows_secret, start},
    },
    support::{
        http::{Call, get},
        llm::{ask::post_json, budget, with},
        manifest::{only, rule},
        responses::RAW,
        upstream::Upstream,
    },
};

const ACTIONS: [(&str, &str); 5] =
    [("GET", ""), ("GET", "?stream=true"), ("GET", "/input_items"), ("POST", "/cancel"), ("DELETE", "")];

fn call(response: &Value, (method, rest): (&str, &str), token: &str) -> Call {
    Call::new(method, "ai", &format!("/v1/responses/{}{rest}", response["id"].as_str().unwrap())).token(token)
}

#[tokio::test]
async fn only_its_owner_reads_and_deletes_a_response() {
    let (gateway, accounts) = start(json!({})).await;
    let (ann, old) = (&gateway.ann, made_directly(&accounts).await);
    let child = gateway.ask(&after(&old, "one")).await.json();
    assert_eq!(child["previous_response_id"], old["id"]);
    let (grandchild, own) = (answered(&gateway, &after(&child, "both")).await, answered(&gateway, &ask("two")).await);
    let id = own["id"].as_str().unwrap();
    assert_eq!(gateway.call(get("ai", &format!("/openai/responses/{id}?api-version=1")).token(ann)).await.json(), own);
    assert_refused(
        &*gateway.call(call(&own, ("GET", "/input_items?after=msg_-AAAA"), ann)).await,
        404,
        "octelium_not_found",
    );
    let short = json!({ "id": id[..60] });
    for action in ACTIONS {
        for (response, token) in [(&own, &gateway.bob), (&short, ann), (&old, ann), (&child, ann), (&grandchild, ann)] {
            assert_refused(&*gateway.call(call(response, action, token)).await, 404, "octelium_not_found");
        }
        let answer = gateway.call(call(&own, action, ann)).await;
        assert!(answer.status == 200 && !answer.text().contains(RAW), "{action:?}: {}", answer.text());
        assert_eq!(
            (answer.header("x-octelium-cost"), answer.header("cache-control")),
            (None, Some("private, no-store"))
        );
    }
    for (gone, status) in [(call(&own, ACTIONS[0], ann), 404), (after(&own, "both").call(ann), 400)] {
        let error = gateway.call(gone).await;
        assert!(error.status == status && error.text().contains(id), "{}", error.text());
    }
}

#[tokio::test]
async fn compaction_is_charged_and_counting_is_free_and_a_websocket_gets_426() {
    let (gateway, accounts) = start(json!({ "plugins": [budget("day", json!({ "limit": 100_000 }))] })).await;
    let body = after(&answered(&gateway, &ask("two").saying("secret")).await, "both").body().to_string();
    let send = async |action, token| {
        gateway.call(post_json("ai", &format!("/openai/v1/responses/{action}"), &body).token(token)).await
    };
    let (counted, compacted) = (send("input_tokens", &gateway.ann).await, send("compact", &gateway.ann).await);
    assert!(!accounts.last().text().contains("max_"));
    assert_eq!((&counted.json()["input_tokens"], counted.header("x-octelium-cost")), (&json!(9), None));
    assert_eq!(gateway.info(&compacted).await["cost"], 60);
    for action in ["input_tokens", "compact"] {
        assert_refused(&*send(action, &gateway.bob).await, 400, "previous_response_not_found");
    }
    for model in ["one", "claude"] {
        let moved = gateway.ask(&replaying(&compacted.json(), model)).await;
        assert_eq!((moved.status, moved.header("x-octelium-dropped")), (200, Some("compaction")));
    }
    assert!(knows_secret(&gateway, &replaying(&compacted.json(), "both")).await);
    accounts.break_last();
    assert_eq!(gateway.ask(&replaying(&compacted.json(), "both")).await.status, 500);

    let upgrade =
        get("ai", "/v1/responses").token(&gateway.ann).header("Connection", "Upgrade").header("Upgrade", "websocket");
    let upgrade = upgrade.header("Sec-WebSocket-Version", "13").header("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==");
    assert_eq!(gateway.call(upgrade).await.short(), (426, "WEBSOCKET_UNSUPPORTED"));
}

#[tokio::test]
async fn policies_and_the_guards_of_its_model_hold_for_a_stored_response() {
    let (gateway, accounts) = start(json!({})).await;
    let is_one = "ctx.request.llm.model == 'one'";
    let guardrail = json!({ "leg": "RESPONSE", "patterns": [{ "regex": "secret", "action": "STRIP" }] });
    let plugins = json!({ "plugins": [{ "name": "strip", "condition": { "match": is_one }, "guardrail": guardrail }] });
    let rules = only(&[rule("ALLOW", &format!("{is_one} && ctx.request.http.method != 'DELETE'"))]);
    gateway.apply(&[with(accounts.service(&gateway, "ai", plugins), json!({ "spec": rules }))]).await;
    let first = answered(&gateway, &ask("one").saying("secret")).await;
    for action in ACTIONS {
        let answer = gateway.call(call(&first, action, &gateway.ann)).await;
        let status = if action.0 == "DELETE" { 403 } else { 200 };
        assert!(answer.status == status && !answer.text().contains("secret"), "{action:?}: {}", answer.text());
    }
    let compact = post_json("ai", "/v1/responses/compact", ask("two").body().to_string());
    assert_eq!(gateway.call(compact.token(&gateway.ann)).await.status, 403);
}

#[tokio::test]
async fn an_api_beside_the_models_keeps_its_paths() {
    let ((gateway, accounts), api) = (start(json!({})).await, Upstream::ok().await);
    let mut service = accounts.service(&gateway, "ai", json!({}));
    let config = json!({ "upstream": { "url": api.url() }, "http": service["spec"]["config"].take() });
    service["spec"]["config"] = config;
    gateway.apply(&[with(service, json!({ "spec": { "mode": "HTTP", "dynamicConfig": null } }))]).await;
    let first = answered(&gateway, &ask("one")).await;
    assert_eq!(gateway.call(call(&first, ACTIONS[0], &gateway.ann)).await.json(), first);
    let reached = async |method, path: &str, token| {
        assert_eq!(gateway.call(Call::new(method, "ai", path).token(token)).await.status, 200, "{path}");
        api.seen().pop().unwrap().target
    };
    let files = format!(
        "/v1/containers/{}/files",
        first["output"][1]["content"][0]["annotations"][0]["container_id"].as_str().unwrap()
    );
    for (method, path) in [
        ("GET", "/v1/responses/7"),
        ("GET", "/v1/responses/a--b"),
        ("POST", "/v1/responses/compact"),
        ("POST", "/v1/conversations"),
        ("GET", "/v1/conversations/conv_1/items"),
        ("GET", &files),
    ] {
        assert_eq!(reached(method, path, &gateway.bob).await, path);
    }
    assert!(reached("GET", &files, &gateway.ann).await.contains(RAW));
}

#[tokio::test]
async fn the_provider_of_a_stored_response_gets_the_headers_that_it_lists() {
    let (gateway, accounts) = start(json!({ "forwardHeaders": ["X-Tenant"] })).await;
    let own = answered(&gateway, &ask("one")).await;
    for action in ACTIONS {
        let sent = call(&own, action, &gateway.ann).header("X-Tenant", "a").header("X-Other", "b");
        assert_eq!(gateway.call(sent).await.status, 200);
        let seen = accounts.last();
        assert_eq!((seen.header("x-tenant"), seen.header("x-other")), (Some("a"), None), "{action:?}");
    }
}
