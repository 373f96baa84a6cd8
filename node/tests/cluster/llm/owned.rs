//! What a provider stores has an owner and a home.

mod conversations;
mod keys;
mod routes;

use serde_json::{Value, json};

use crate::{
    fixtures::llm::{
        assert_refused,
        owned::{after, answered, ask, assert_not_found, knows_secret, start},
    },
    support::{
        http::{Connection, get},
        llm::{
            Gateway,
            ask::{Ask, Format},
            with,
        },
        provider::Vendor,
        responses::Accounts,
        upstream::{Upstream, answer},
    },
};

/// The next turn of an agent, which sends all items again.
fn replaying(response: &Value, model: &str) -> Ask {
    let user = [json!({ "role": "user", "content": "hi" })];
    ask(model).with(json!({ "input": ([&user[..], response["output"].as_array().unwrap(), &user].concat()) }))
}

/// A response that was made at the account `one` without the gateway.
async fn made_directly(accounts: &Accounts) -> Value {
    Connection::plain(accounts.upstream.address)
        .await
        .call(&ask("one").saying("secret").call(&Vendor::OpenAi.key()))
        .await
        .json()
}

/// A request for each place at which something of a response can stand, after `change`.
fn places(response: &Value, model: &str, change: fn(&str) -> String) -> [Ask; 9] {
    let at = |pointer: &str| change(response.pointer(pointer).unwrap().as_str().unwrap());
    let [file, container] =
        ["file_id", "container_id"].map(|key| at(&format!("/output/1/content/0/annotations/0/{key}")));
    let part = json!({ "type": "input_file", "file_id": file });
    [
        json!({ "previous_response_id": at("/id") }),
        json!({ "input": [{ "type": "item_reference", "id": at("/output/1/id") }] }),
        json!({ "input": [{ "id": at("/output/1/id") }] }),
        json!({ "input": [{ "type": "reasoning", "id": at("/output/0/id") }] }),
        json!({ "input": [{ "type": "reasoning", "encrypted_content": at("/output/0/encrypted_content") }] }),
        json!({ "input": [{ "role": "user", "content": [part] }] }),
        json!({ "input": [{ "type": "function_call_output", "call_id": "c", "output": [part] }] }),
        json!({ "tools": [{ "type": "code_interpreter", "container": container }] }),
        json!({ "tools": [{ "type": "code_interpreter", "container": { "type": "auto", "file_ids": [file] } }] }),
    ]
    .map(|more| ask(model).with(more))
}

#[tokio::test]
async fn an_id_works_only_whole_and_for_its_owner_at_every_place() {
    let (gateway, accounts) = start(json!({})).await;
    gateway.apply(&[accounts.service(&gateway, "other", json!({}))]).await;
    for is_stream in [true, false] {
        let first = answered(&gateway, &ask("both").saying("secret").streamed(is_stream)).await;
        assert!(first["id"].as_str().is_some_and(|id| id.starts_with("resp_") && id.len() <= 64));
        assert_eq!(answered(&gateway, &after(&first, "both")).await["previous_response_id"], first["id"]);
        let own = places(&first, "both", str::to_owned);
        for ask in &own {
            assert!(knows_secret(&gateway, ask).await, "{}", ask.body());
        }
        let calls = accounts.upstream.seen().len();
        let refused = [
            own.clone().map(|ask| ask.by(&gateway.bob)),
            own.map(|ask| ask.at("other")),
            places(&first, "both", |id| id[..id.len() - 4].to_owned()),
            places(&first, "claude", |id| id[..10].to_owned()),
            places(&first, "both", |id| [&id[..20], "AAAAAAAA", &id[28..]].concat()),
        ];
        for ask in refused.as_flattened() {
            assert_not_found(&gateway, ask).await;
        }
        assert_eq!(accounts.upstream.seen().len(), calls);

        let id = first["id"].as_str().unwrap();
        let echo =
            answered(&gateway, &ask("one").saying(id).with(json!({ "metadata": { "id": "a", "file_id": id } }))).await;
        assert_eq!((accounts.last().text().matches(id).count(), &echo["metadata"]["id"]), (2, &json!("a")));
    }
}

#[tokio::test]
async fn anthropics_containers_and_files_have_an_owner() {
    let (gateway, _accounts) = start(json!({})).await;
    let claude = |more| Format::Messages.ask("claude").with(more);
    let tools = json!({ "tools": [{ "type": "code_execution_20250825", "name": "code_execution" }] });
    let first = answered(&gateway, &claude(tools).saying("secret")).await;
    let file = &first["content"][1]["content"]["content"][0]["file_id"];
    let block = |block| json!({ "messages": [{ "role": "user", "content": [block] }] });
    for more in [
        json!({ "container": first["container"]["id"] }),
        json!({ "container": first["container"] }),
        json!({ "messages": [{ "role": "assistant", "content": first["content"] }] }),
        block(json!({ "type": "container_upload", "file_id": file })),
        block(json!({ "type": "image", "source": { "type": "file", "file_id": file } })),
    ] {
        assert!(knows_secret(&gateway, &claude(more.clone())).await);
        assert_not_found(&gateway, &claude(more).by(&gateway.bob)).await;
    }
}

#[tokio::test]
async fn a_conversation_returns_to_its_account_and_an_agent_goes_on_without_it() {
    let (gateway, accounts) = start(json!({})).await;
    let mut sticky = accounts.service(&gateway, "ai", json!({}));
    sticky["spec"]["config"]["llm"]["models"][5]["stickyTo"] = "ctx.user.metadata.name".into();
    gateway.apply(&[sticky]).await;
    for home in ["one", "two"] {
        let first = answered(&gateway, &ask(home).saying("secret")).await;
        for model in ["both"; 8].into_iter().chain(["codex"]) {
            assert!(
                knows_secret(&gateway, &replaying(&first, model)).await
                    && knows_secret(&gateway, &after(&first, model)).await
            );
        }
    }
    let first = answered(&gateway, &ask("one").saying("secret")).await;
    for (model, code) in [("two", "octelium_invalid_request"), ("claude", "previous_response_not_found")] {
        assert!(!knows_secret(&gateway, &replaying(&first, model)).await);
        assert!(accounts.last().text().contains("heard secret") && !accounts.last().text().contains("encrypted"));
        assert_refused(&*gateway.ask(&after(&first, model)).await, 400, code);
    }
    assert!(knows_secret(&gateway, &after(&first, "twin")).await);

    accounts.break_last();
    let moved = gateway.ask(&replaying(&first, "both")).await;
    assert_eq!((moved.status, moved.header("x-octelium-dropped")), (200, Some("thinking")));
    let stuck = gateway.ask(&after(&first, "both")).await;
    assert_eq!((stuck.status, stuck.header("x-octelium-attempts")), (500, Some("1")));
}

#[tokio::test]
async fn reasoning_within_another_format_has_an_owner_and_a_home() {
    let (gateway, _accounts) = start(json!({})).await;
    for format in [Format::Messages, Format::Chat] {
        let thinking = (format == Format::Messages).then(|| json!({ "type": "adaptive" }));
        let codex = format.ask("codex").with(json!({ "thinking": thinking }));
        let first = answered(&gateway, &codex.clone().saying("secret")).await;
        let of_messages = json!({ "role": "assistant", "content": first["content"] });
        let (user, said) =
            (json!({ "role": "user", "content": "hi" }), first.pointer("/choices/0/message").unwrap_or(&of_messages));
        let second = codex.with(json!({ "messages": [user, said, user] }));
        for _ in 0..8 {
            assert!(knows_secret(&gateway, &second).await, "{first}");
        }
        assert_not_found(&gateway, &second.by(&gateway.bob)).await;
    }
}

#[tokio::test]
async fn raw_ids_work_until_the_service_refuses_them() {
    let (gateway, accounts) = start(json!({})).await;
    let (old, own) = (made_directly(&accounts).await, answered(&gateway, &ask("one").saying("secret")).await);
    for ask in places(&old, "one", str::to_owned) {
        assert!(gateway.ask(&ask).await.text().contains("secret"), "{}", ask.body());
    }
    let name = "ai".to_owned();
    gateway.api.core().delete_service(octelium_api::meta::DeleteOptions { name, ..Default::default() }).await.unwrap();
    gateway.apply(&[accounts.service(&gateway, "ai", json!({ "ownedIDsOnly": true }))]).await;
    let store = ask("one").with(json!({ "tools": [{ "type": "file_search", "vector_store_ids": ["vs_1"] }] }));
    let cached = Format::Gemini.ask("one").with(json!({ "cachedContent": "cachedContents/1" }));
    for ask in places(&old, "one", str::to_owned).into_iter().chain([store, cached]) {
        assert_not_found(&gateway, &ask).await;
    }
    let labelled = json!({ "input": [{ "role": "user", "id": old["output"][1]["id"], "content": "hi" }] });
    assert!(!knows_secret(&gateway, &ask("one").with(labelled)).await);
    assert!(knows_secret(&gateway, &replaying(&own, "both")).await);
}

#[tokio::test]
async fn a_shared_cache_shares_no_ids_but_anonymous_callers_do() {
    let cache =
        json!({ "name": "all", "condition": { "matchAny": true }, "semanticCache": { "scope": { "shared": true } } });
    let (gateway, accounts) = start(json!({ "plugins": [cache] })).await;
    let first = answered(&gateway, &ask("one")).await;
    assert_eq!(answered(&gateway, &ask("one")).await, first);
    let of_bob = answered(&gateway, &ask("one").by(&gateway.bob)).await;
    answered(&gateway, &after(&of_bob, "one").by(&gateway.bob)).await;
    answered(&gateway, &replaying(&first, "one")).await;
    assert_not_found(&gateway, &replaying(&first, "one").by(&gateway.bob)).await;

    let open = json!({ "spec": { "isAnonymous": true, "authorization": null } });
    gateway.apply(&[with(accounts.service(&gateway, "ai", json!({})), open)]).await;
    let public = gateway.call(ask("both").anonymous()).await.json();
    assert_eq!(gateway.call(after(&public, "both").anonymous()).await.status, 200);
    assert_eq!(gateway.call(after(&first, "both").anonymous()).await.status, 400);
}

#[tokio::test]
async fn what_a_caller_has_written_as_a_files_id_leads_to_no_response() {
    let provider = Upstream::start(|seen| {
        let cited = json!({ "annotations": [{ "file_id": "resp_0f" }, { "file_id": "../files" }] });
        let body = match seen.target.ends_with("/input_items") {
            true => json!({ "data": [{ "role": "assistant", "content": [cited] }] }),
            false => json!({ "id": "resp_01", "object": "response", "status": "completed", "output": [] }),
        };
        answer("200 OK", &[("Content-Type", "application/json")], body.to_string())
    });
    let (provider, gateway) = (provider.await, Gateway::start().await);
    let providers = json!([{ "type": "OPENAI", "url": provider.url(), "fromSecret": "openai-key" }]);
    gateway.apply(&[gateway.service("ai", json!({ "providers": providers }))]).await;
    let read = async |id: &Value, rest: &str| {
        gateway.call(get("ai", &format!("/v1/responses/{}{rest}", id.as_str().unwrap())).token(&gateway.ann)).await
    };
    let list = read(&answered(&gateway, &ask("openai/gpt-ok")).await["id"], "/input_items").await.json();
    for cited in list["data"][0]["content"][0]["annotations"].as_array().unwrap() {
        assert_refused(&*read(&cited["file_id"], "").await, 404, "octelium_not_found");
    }
}
