//! A provider that is closed to a mark gets nothing from the callers who have it.

use serde_json::{Value, json};

use super::selectors::{done, provider, run};
use crate::fixtures::marks::servers;
use crate::support::{
    cluster::Cluster,
    http::get,
    llm::{
        ask::{Format, chat},
        person, with,
    },
    manifest::{resource, secret},
    mcp::{self, Client, MODERN},
    shell::shell,
    upstream::{Upstream, answer},
};

#[tokio::test]
async fn two_commands_keep_what_was_read_of_an_api_at_home() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let Some(shell) = shell(&cluster).await else { return };
    let cloud = provider().await;
    let local = provider().await;
    let ann = person(api, "ann", &[]).await;

    for command in [
        format!("create service hr --upstream {} --allow-user ann", local.url()),
        format!("create provider cloud --url {}", cloud.url()),
        format!("create provider local --url {}", local.url()),
        format!("create provider cloud --service lab --url {}", cloud.url()),
        "create model work --service ai --target cloud/large --fallback local/small".to_owned(),
        "set service ai --allow-user ann".to_owned(),
    ] {
        done(&shell, &command).await;
    }
    let warned = done(&shell, "set provider cloud --service ai --not-after private").await;
    assert!(warned.contains("the mark `private`, which nothing sets"), "{warned}");
    assert!(warned.contains("`cloud` of Service `lab.default` has the server of `cloud`, and stays open"), "{warned}");
    done(&shell, "set service hr --mark private").await;

    let reader = api.task(&ann, json!({})).await;
    let other = api.task(&ann, json!({})).await;
    let served_by = async |token: &str| {
        cluster.call(&chat("work").call(token)).await.header("x-octelium-model").unwrap_or_default().to_owned()
    };
    assert_eq!(served_by(&reader.token).await, "cloud/large");
    assert_eq!(cluster.call(&get("hr", "/salaries").token(&reader.token)).await.status, 200);

    let before = cloud.seen().len();
    assert_eq!(served_by(&reader.token).await, "local/small");
    let refused = cluster.call(&chat("cloud/large").call(&reader.token)).await;
    assert!(
        refused.short() == (403, "PROVIDER_CLOSED") && refused.text().contains("marked `private`"),
        "{}",
        refused.text()
    );
    let listed = cluster.call(&get("ai", "/v1/models").token(&reader.token)).await.text();
    assert!(listed.contains("work") && !listed.contains("cloud/"), "{listed}");
    assert_eq!(cloud.seen().len(), before);
    assert_eq!(served_by(&other.token).await, "cloud/large");

    let explained = run(&shell, &format!("why {}", refused.header("x-octelium-request-id").unwrap())).await.ok();
    assert!(explained.contains("PROVIDER_CLOSED"), "{explained}");
    let foreseen = run(&shell, "why --as ann --mark private ai --model work").await.ok();
    assert!(foreseen.contains("local/small") && !foreseen.contains("cloud/large"), "{foreseen}");
    let foreseen = run(&shell, "why --as ann --mark private ai --model cloud/large").await.out;
    assert!(foreseen.contains("PROVIDER_CLOSED"), "{foreseen}");

    let warned = done(&shell, "unset provider cloud --service ai not-after").await;
    assert!(warned.contains("marked `private` now reach the provider `cloud`"), "{warned}");
    assert_eq!(served_by(&reader.token).await, "cloud/large");
}

fn ai(cloud: &Upstream, local: &Upstream, more: Value) -> Value {
    let providers = json!([
        { "type": "OPENAI", "url": cloud.url() + "/v1", "fromSecret": "key", "notAfter": ["private"] },
        { "type": "VLLM", "name": "local", "url": local.url() },
    ]);
    let targets = json!([{ "config": "openai", "model": "gpt-5" }, { "config": "local", "model": "small" }]);
    let llm =
        json!({ "providers": providers, "models": [{ "name": "work", "targets": targets }], "passThrough": ["FILES"] });
    resource("Service", "ai", with(json!({ "allow": { "users": ["ann"] }, "config": { "llm": llm } }), more))
}

#[tokio::test]
async fn stored_conversations_and_guards_services_are_closed_too() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let response = json!({ "id": "resp_1", "object": "response", "status": "completed", "output": [], "results": [{ "flagged": false }] });
    let cloud =
        Upstream::start(move |_| answer("200 OK", &[("Content-Type", "application/json")], response.to_string())).await;
    let local = provider().await;
    let ann = person(api, "ann", &[]).await;
    let hr = json!({ "upstream": local.url(), "allow": { "users": ["ann"] }, "require": [{ "mark": "private" }] });
    api.apply(&[secret("key", "key"), resource("Service", "hr", hr), ai(&cloud, &local, json!({}))]).await;

    let task = api.task(&ann, json!({})).await;
    let first = cluster.call(&Format::Responses.ask("work").call(&task.token)).await.json();
    let id = first["id"].as_str().unwrap();
    cluster.call(&get("hr", "/").token(&task.token)).await;
    for call in [
        Format::Responses.ask("work").with(json!({ "previous_response_id": id })).anonymous(),
        get("ai", &format!("/v1/responses/{id}")),
    ] {
        let refused = cluster.call(&call.token(&task.token)).await;
        assert_eq!(refused.short(), (403, "PROVIDER_CLOSED"), "{}", refused.text());
    }
    let upload = crate::support::batches::calls::upload("user_data", "salaries");
    assert_ne!(cluster.call(&upload.token(&task.token)).await.status, 200);

    // The guard's service has another credential and path, but is at the closed provider's server.
    for (on_error, expected) in [("DENY", "PROVIDER_CLOSED"), ("ALLOW", "")] {
        let external = json!({ "config": "moderation", "format": "OPENAI_MODERATION", "onError": on_error });
        let guarded = json!({
            "config": { "llm": { "plugins": [{ "name": "judge", "guardrail": { "leg": "BOTH", "external": external } }] } },
            "dynamicConfig": { "configs": [{ "name": "moderation", "upstream": { "url": cloud.url() } }] },
        });
        api.apply(&[ai(&cloud, &local, guarded)]).await;
        assert_eq!(cluster.call(&chat("work").call(&task.token)).await.code(), expected);
    }
    assert_eq!(cloud.seen().len(), 1);
}

#[tokio::test]
async fn callers_who_cannot_carry_marks_are_named() {
    let cluster = Cluster::start().await;
    let cloud = provider().await;
    let providers = json!([{ "type": "VLLM", "url": cloud.url(), "notAfter": ["private"] }]);
    let open = json!({ "mode": "LLM", "isPublic": true, "isAnonymous": true, "config": { "llm": { "providers": providers } } });
    let routes = json!([{ "path": "/hook", "isAnonymous": true }]);
    let require = json!([{ "methods": ["POST"], "mark": "private" }]);
    let hr = json!({ "upstream": cloud.url(), "allow": {}, "routes": routes, "require": require });

    let results = cluster.api.apply(&[resource("Service", "ai", open), resource("Service", "hr", hr)]).await.results;
    let warned = Vec::from_iter(results.iter().flat_map(|result| result.warnings.clone())).join("\n");
    assert!(warned.contains("anonymous callers can't carry marks, so `vllm` stays open to them"), "{warned}");
    assert!(warned.contains("at the open route `/hook`, callers without a token get 403"), "{warned}");
}

#[tokio::test]
async fn the_result_that_marks_its_caller_stays_from_a_closed_guard() {
    let cluster = Cluster::start().await;
    let servers = servers().await;
    let judge =
        Upstream::start(|_| answer("200 OK", &[("Content-Type", "application/json")], r#"{"action":"ALLOW"}"#)).await;
    let ann = person(&cluster.api, "ann", &[]).await;

    let guard = json!({ "leg": "RESPONSE", "external": { "config": "judge", "format": "WEBHOOK" } });
    let mut tools = mcp::service(
        &[servers[0].config(), servers[1].config()],
        json!({ "plugins": [{ "name": "judge", "guardrail": guard }] }),
    );
    let closed = with(mcp::config("judge", &judge.url()), json!({ "notAfter": ["private"] }));
    tools["spec"]["dynamicConfig"]["configs"].as_array_mut().unwrap().push(closed);
    tools["spec"]["require"] = json!([{ "tools": ["crm_*"], "mark": "private" }]);
    cluster.api.apply(&[tools]).await;

    let task = cluster.api.task(&ann, json!({})).await;
    let client = Client::connect(cluster.http, MODERN, Some(&task.token)).await;
    client.call("web_echo", json!({ "text": "weather" })).await;
    assert_eq!(judge.seen().len(), 1);
    client.call("crm_echo", json!({ "text": "salaries" })).await;
    assert_eq!((servers[1].count("tools/call"), judge.seen().len()), (1, 1));
}
