//! A narrow caller reaches only what it has stored, and marks follow what is resumed.

use octelium_api::control::{GetTaskRequest, Task};
use serde_json::{Value, json};

use crate::{
    fixtures::{
        llm::{
            Ctl,
            owned::{after, answered, ask, assert_not_found, knows_secret},
        },
        tasks::Started,
        teams::key,
    },
    support::{
        batches::{Account, calls},
        http::{Call, get, post},
        llm::{
            Gateway,
            ask::{chat, post_json},
            with,
        },
        manifest::{inline, rule},
        responses::{Accounts, RAW},
        until,
    },
};

/// They share a node.
#[tokio::test]
async fn objects_stay_with_their_makers_and_pass_their_marks_on() {
    let mut gateway = Gateway::start().await;
    let accounts = Accounts::start().await;
    gateway.apply(&[with_marks(accounts.service(&gateway, "ai", json!({})))]).await;
    responses(&gateway).await;
    transcripts(&gateway, &accounts).await;
    keys(&gateway).await;
    items(&gateway).await;
    marked_responses(&gateway).await;
    marked_conversations(&gateway).await;
    resumed_tasks(&gateway).await;
    background(&gateway).await;

    let account = Account::start().await;
    gateway.apply(&[with_marks(account.serve(gateway.service("ai", json!({}))))]).await;
    files(&gateway).await;
    account.hold();
    batches(&mut gateway).await;
}

/// The header `x-read` marks a request, and one with `x-send` then needs an approval.
fn with_marks(service: Value) -> Value {
    let require = json!([
        { "when": "'x-read' in ctx.request.http.headers", "mark": "private" },
        { "when": "'x-send' in ctx.request.http.headers", "marked": ["private"], "approval": {} },
    ]);
    with(service, json!({ "spec": { "require": require } }))
}

async fn narrow(gateway: &Gateway) -> Started {
    gateway.api.task(&gateway.ann, json!({ "budget": "1" })).await
}

async fn unlimited(gateway: &Gateway) -> Started {
    gateway.api.task(&gateway.ann, json!({})).await
}

async fn described(gateway: &Gateway, task: &Started) -> Task {
    let request = GetTaskRequest { task: task.id.clone(), ..Default::default() };
    gateway.api.control().get_task(request).await.unwrap().into_inner().task.unwrap()
}

async fn fetched(gateway: &Gateway, token: &str, call: Call) -> Value {
    let response = gateway.call(call.token(token)).await;
    assert_eq!(response.status, 200, "{}", response.text());
    response.json()
}

fn path(collection: &str, object: &Value, rest: &str) -> String {
    format!("/v1/{collection}/{}{rest}", object["id"].as_str().unwrap())
}

/// Whether this call marks a new task.
async fn marks(gateway: &Gateway, call: Call) -> bool {
    let task = unlimited(gateway).await;
    fetched(gateway, &task.token, call).await;
    described(gateway, &task).await.marks == ["private"]
}

async fn responses(gateway: &Gateway) {
    let task = narrow(gateway).await;
    let other = narrow(gateway).await;
    let child = gateway.api.task(&task.token, json!({})).await;
    for model in ["one", "claude"] {
        let made = answered(gateway, &ask(model).saying("secret").by(&child.token)).await;
        assert!(made["id"].as_str().unwrap().len() <= 64);
        for token in [&child.token, &task.token, &gateway.ann] {
            assert!(knows_secret(gateway, &after(&made, model).by(token)).await);
            assert_eq!(fetched(gateway, token, get("ai", &path("responses", &made, ""))).await, made);
        }

        for token in [&task.token, &other.token, &gateway.ann] {
            let foreign = answered(gateway, &ask(model).by(token)).await;
            assert_not_found(gateway, &after(&foreign, model).by(&child.token)).await;
            let item = json!({ "input": [{ "type": "item_reference", "id": foreign["output"][0]["id"] }] });
            assert_not_found(gateway, &ask(model).with(item).by(&child.token)).await;
            for method in ["GET", "DELETE"] {
                let call = Call::new(method, "ai", &path("responses", &foreign, ""));
                assert_eq!(gateway.call(call.token(&child.token)).await.status, 404);
            }
        }
    }
}

/// An earlier task's transcript goes on, but none of its IDs reaches the provider.
async fn transcripts(gateway: &Gateway, accounts: &Accounts) {
    let earlier = answered(gateway, &ask("one").by(&narrow(gateway).await.token)).await;
    let input = json!([
        earlier["output"][0],
        { "type": "reasoning", "summary": [], "encrypted_content": earlier["id"] },
        { "role": "user", "content": "Go on", "id": earlier["output"][1]["id"] },
    ]);
    answered(gateway, &ask("one").with(json!({ "input": input })).by(&narrow(gateway).await.token)).await;
    assert!(!String::from_utf8_lossy(&accounts.last().body).contains(RAW));
}

async fn keys(gateway: &Gateway) {
    let spec = json!({ "user": "ann", "scope": { "services": ["ai"] } });
    let first = key(&gateway.api, "narrow", spec.clone()).await.unwrap();
    let made = answered(gateway, &ask("one").by(&gateway.api.task(&first, json!({})).await.token)).await;
    let rotated = key(&gateway.api, "narrow", spec).await.unwrap();
    answered(gateway, &after(&made, "one").by(&rotated)).await;

    let of_ann = after(&answered(gateway, &ask("one")).await, "one");
    assert_not_found(gateway, &of_ann.clone().by(&rotated)).await;
    let rules = json!({ "inlinePolicies": [octelium_api::compose::model_key_policy("ai", &[])] });
    let released = key(&gateway.api, "released", json!({ "user": "ann", "authorization": rules })).await.unwrap();
    answered(gateway, &of_ann.by(&released)).await;
}

/// `twin` would take these items at the same account, but is outside one scope.
async fn items(gateway: &Gateway) {
    let denial = inline(&[rule("DENY", "ctx.request.llm.model == 'one' && 'secret' in ctx.request.llm.texts")]);
    let body = json!({ "items": [{ "role": "user", "content": "secret" }] }).to_string();
    for (models, status) in [(json!(["one", "twin"]), 200), (json!(["one"]), 403)] {
        let spec = json!({ "user": "ann", "scope": { "models": models }, "authorization": denial });
        let token = key(&gateway.api, "ruled", spec).await.unwrap();
        assert_eq!(gateway.call(post_json("ai", "/v1/conversations", &body).token(&token)).await.status, status);
    }
}

async fn marked_responses(gateway: &Gateway) {
    for model in ["one", "claude"] {
        let task = narrow(gateway).await;
        let before = answered(gateway, &ask(model).by(&task.token)).await;
        let marked = fetched(gateway, &task.token, ask(model).anonymous().header("x-read", "1")).await;
        gateway.api.end_task(&task.id).await.unwrap();

        assert!(!marks(gateway, after(&before, model).anonymous()).await);
        assert!(marks(gateway, get("ai", &path("responses", &marked, ""))).await);
        let sending = after(&marked, model).call(&unlimited(gateway).await.token).header("x-send", "1");
        assert_eq!(gateway.call(sending).await.code(), "APPROVAL_REQUIRED");
    }
}

async fn marked_conversations(gateway: &Gateway) {
    let task = narrow(gateway).await;
    let conversation = fetched(gateway, &task.token, post_json("ai", "/v1/conversations?model=one", "{}")).await;
    let items = || get("ai", &path("conversations", &conversation, "/items"));
    let turn = || ask("one").with(json!({ "conversation": conversation["id"] })).anonymous();
    let of_agent = |id| ask("one").anonymous().header("x-claude-code-session-id", id);
    for call in [items(), turn()] {
        assert_eq!(gateway.call(call.token(&narrow(gateway).await.token)).await.status, 404);
    }
    assert!(!marks(gateway, turn()).await);

    fetched(gateway, &task.token, turn().header("x-read", "1")).await;
    fetched(gateway, &task.token, of_agent("first")).await;
    for call in [items(), turn(), of_agent("first")] {
        assert!(marks(gateway, call).await);
    }
    assert!(!marks(gateway, of_agent("second")).await);
    fetched(gateway, &gateway.bob, of_agent("first").header("x-send", "1")).await;
}

async fn resumed_tasks(gateway: &Gateway) {
    let mut earlier = narrow(gateway).await;
    fetched(gateway, &earlier.token, ask("one").anonymous().header("x-read", "1")).await;
    for (token, count) in [(&gateway.ann, 1), (&gateway.ann, 1), (&gateway.bob, 0)] {
        gateway.api.end_task(&earlier.id).await.unwrap();
        earlier = gateway.api.task(token, json!({ "resumes": [earlier.id] })).await;
        assert_eq!(described(gateway, &earlier).await.marks.len(), count);
    }
    gateway.api.try_task(&gateway.ann, json!({ "resumes": ["no-id"] })).await.unwrap_err();

    let Some(ctl) = Ctl::new(gateway).await else { return };
    let token = ctl.run("token --name reader").await;
    fetched(gateway, token.trim(), ask("one").anonymous().header("x-read", "1")).await;
    let script = format!("'{}' get tasks", crate::support::process::client_program("octeliumctl").unwrap().display());
    let runs = [("--resume reader -- /bin/sh", true), ("-- /bin/sh", false), ("-- /bin/sh -s -- --continue", true)];
    for (words, is_marked) in runs {
        assert_eq!(ctl.run_with(&format!("run {words}"), &script).await.contains("private"), is_marked, "{words}");
    }
}

async fn cancelled(gateway: &Gateway, path: &str) {
    let status = async || fetched(gateway, &gateway.ann, get("ai", path)).await["status"].take();
    until("the cancellation", async || (status().await == "cancelled").then_some(())).await;
}

async fn background(gateway: &Gateway) {
    let running = ask("one").with(json!({ "background": true }));
    let response = until("a call within the task's time", async || {
        let task = gateway.api.try_task(&gateway.ann, json!({ "durationSeconds": 2 })).await.ok()?;
        Some(gateway.call(running.call(&task.token)).await).filter(|response| response.status == 200)
    });
    cancelled(gateway, &path("responses", &response.await.json(), "")).await;
}

async fn files(gateway: &Gateway) {
    let task = narrow(gateway).await;
    let of_ann = fetched(gateway, &gateway.ann, calls::upload("user_data", "{}")).await;
    let upload = calls::upload("batch", calls::lines(&[chat("gpt-ok")])).header("x-read", "1");
    let own = fetched(gateway, &task.token, upload).await;
    assert_eq!(fetched(gateway, &task.token, get("ai", "/v1/files")).await["data"], json!([own]));
    assert_eq!(fetched(gateway, &gateway.ann, get("ai", "/v1/files")).await["data"], json!([own, of_ann]));

    let content = json!([{ "type": "file", "file": { "file_id": of_ann["id"] } }]);
    let prompt = chat("gpt-ok").with(json!({ "messages": [{ "role": "user", "content": content }] })).anonymous();
    for call in
        [get("ai", &path("files", &of_ann, "/content")), Call::new("DELETE", "ai", &path("files", &of_ann, "")), prompt]
    {
        assert_eq!(gateway.call(call.token(&task.token)).await.status, 404);
    }

    let batch = fetched(gateway, &unlimited(gateway).await.token, calls::create(own["id"].as_str().unwrap())).await;
    let batch = fetched(gateway, &gateway.ann, get("ai", &path("batches", &batch, ""))).await;
    assert_eq!(batch["input_file_id"], own["id"]);
    for (file, is_marked) in [(of_ann, false), (own, true), (json!({ "id": batch["output_file_id"] }), true)] {
        assert_eq!(marks(gateway, get("ai", &path("files", &file, "/content"))).await, is_marked);
    }
}

async fn batch(gateway: &Gateway, token: &str) -> Value {
    let lines = calls::lines(&[chat("gpt-ok").max(10), chat("gpt-ok").max(10)]);
    let file = fetched(gateway, token, calls::upload("batch", lines)).await;
    fetched(gateway, token, calls::create(file["id"].as_str().unwrap())).await
}

async fn batches(gateway: &mut Gateway) {
    let task = narrow(gateway).await;
    let child = gateway.api.task(&task.token, json!({})).await;
    let of_ann = batch(gateway, &gateway.ann).await;
    let own = batch(gateway, &child.token).await;
    assert_eq!(fetched(gateway, &task.token, get("ai", "/v1/batches")).await["data"], json!([own]));
    assert_eq!(gateway.call(post("ai", &path("batches", &of_ann, "/cancel"), "").token(&task.token)).await.status, 404);

    gateway.nodes[0].process.take().unwrap().signal("TERM").await;
    gateway.nodes[0].restart().await;
    gateway.api = gateway.api_at(0).await;
    gateway.api.end_task(&task.id).await.unwrap();
    cancelled(gateway, &path("batches", &own, "")).await;
    for task in [task, child] {
        until("the cost", async || (described(gateway, &task).await.spent == "0.00003").then_some(())).await;
    }
    assert_eq!(fetched(gateway, &gateway.ann, get("ai", &path("batches", &of_ann, ""))).await, of_ann);
}
