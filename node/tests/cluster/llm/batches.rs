//! Files and batches. `system/llm.rs` has their ordinary use, with the official SDKs.

mod checks;
mod input;
mod providers;

use serde_json::{Value, json};

use crate::support::{
    batches::{
        Account,
        calls::{create, create_inline, lines, upload},
    },
    http::{Answer, Call, get},
    llm::{
        Gateway,
        ask::{Ask, Format, chat},
        exchange::Exchange,
        model,
    },
    manifest::{merge, only, rule},
};

/// Ann's view of a gateway in front of an account.
struct Setup {
    gateway: Gateway,
    account: Account,
}

impl Setup {
    async fn start(llm: Value) -> Self {
        let this = Self { gateway: Gateway::start().await, account: Account::start().await };
        this.apply(llm, "ctx.request.llm.model.endsWith('forbidden')").await;
        this
    }

    /// Its policy speaks only of models and prompts.
    async fn apply(&self, llm: Value, denied: &str) {
        let mut service = self.account.serve(self.gateway.service("ai", llm));
        merge(&mut service["spec"], only(&[rule("DENY", denied), rule("ALLOW", "ctx.request.llm.model != ''")]));
        self.gateway.apply(&[service]).await;
    }

    async fn send(&self, call: Call) -> Exchange {
        self.gateway.call(call.token(&self.gateway.ann)).await
    }

    async fn text(&self, call: Call) -> String {
        let answer = self.send(call).await;
        assert!(answer.status == 200 && answer.is_whole, "{} {}", answer.status, answer.text());
        answer.text()
    }

    async fn member(&self, call: Call, name: &str) -> String {
        serde_json::from_str::<Value>(&self.text(call).await).unwrap()[name].as_str().unwrap().to_owned()
    }

    async fn id(&self, call: Call) -> String {
        self.member(call, "id").await
    }

    async fn output(&self, batch: &str) -> String {
        self.member(get("ai", &format!("/v1/batches/{batch}")), "output_file_id").await
    }

    async fn content(&self, file: &str) -> String {
        self.text(get("ai", &format!("/v1/files/{file}/content"))).await
    }

    /// Runs a batch of Chat or Messages.
    async fn results(&self, asks: &[Ask]) -> String {
        let id = self.id(submit(asks)).await;
        match asks[0].format {
            Format::Messages => self.text(get("ai", &format!("/v1/messages/batches/{id}/results"))).await,
            _ => self.content(&self.output(&self.id(create(&id)).await).await).await,
        }
    }
}

/// The call that carries these requests to the gateway.
fn submit(asks: &[Ask]) -> Call {
    if asks[0].format == Format::Messages { create_inline(asks) } else { upload("batch", lines(asks)) }
}

#[track_caller]
fn assert_says(answer: &Answer, status: u16, words: &str) {
    assert!(answer.status == status && answer.text().contains(words), "{words}: {} {}", answer.status, answer.text());
}

#[tokio::test]
async fn each_person_lists_and_reaches_only_their_own() {
    let setup = Setup::start(json!({})).await;
    let anthropic = |call: Call| call.header("anthropic-version", "2023-06-01");
    let as_bob = async |call: Call| setup.gateway.call(call.token(&setup.gateway.bob)).await;
    let file = setup.id(submit(&[chat("gpt-a")])).await;
    let batch = setup.id(create(&file)).await;
    let output = setup.output(&batch).await;
    let inline = setup.id(submit(&[Format::Messages.to("a")])).await;
    let document = setup.id(anthropic(upload("", "text"))).await;
    let of_files = [("GET", ""), ("GET", "/content"), ("DELETE", "")];
    let cases: [(_, _, _, &[_]); 5] = [
        (&file, "files", false, &of_files),
        (&batch, "batches", false, &[("GET", ""), ("POST", "/cancel")]),
        (&output, "files", false, &of_files),
        (&inline, "messages/batches", true, &[("GET", ""), ("GET", "/results"), ("POST", "/cancel"), ("DELETE", "")]),
        (&document, "files", true, &of_files),
    ];
    for ((id, collection, is_anthropic, actions), raw) in cases.into_iter().zip(setup.account.objects()) {
        let call = |method, rest: &str| {
            let call = Call::new(method, "ai", &format!("/v1/{collection}{rest}"));
            if is_anthropic { anthropic(call) } else { call }
        };
        let mut all = vec![("GET", "?after=ID".to_owned())];
        all.extend(actions.iter().map(|(method, action)| (*method, format!("/ID{action}"))));
        for (method, rest) in all {
            assert_says(&*as_bob(call(method, &rest.replace("ID", id))).await, 404, "not found");
            for wrong in [raw["id"].as_str().unwrap(), &id[..id.len() - 1], &format!("{id}A")] {
                assert_says(&*setup.send(call(method, &rest.replace("ID", wrong))).await, 404, "not found");
            }
        }
        let list = setup.text(call("GET", "")).await;
        assert!(list.contains(id) && !list.contains("Raw0"), "{list}");
        assert_eq!(as_bob(call("GET", "")).await.json()["data"], json!([]));
    }
    assert_says(&*as_bob(create(&file)).await, 404, "not found");
    assert_eq!((setup.account.started(), setup.account.objects().len()), (2, 5));
    assert!(setup.account.seen().iter().all(|seen| !seen.text().contains(&setup.gateway.ann)));

    setup.account.fail(Some(("GET /v1/files", 400)));
    assert_says(&*setup.send(get("ai", &format!("/v1/files/{file}"))).await, 400, &format!("{file} failed"));
}

#[tokio::test]
async fn ids_in_requests_and_results_have_an_owner() {
    let setup = Setup::start(json!({})).await;
    let ask = Format::Responses.to("a");
    let mut creation = create(&setup.id(submit(std::slice::from_ref(&ask))).await);
    assert_says(&*setup.send(creation.clone()).await, 400, "`endpoint` must be");
    creation.body = String::from_utf8(creation.body).unwrap().replace("chat/completions", "responses").into();
    let result = setup.content(&setup.output(&setup.id(creation).await).await).await;
    let id = serde_json::from_str::<Value>(&result).unwrap()["response"]["body"]["id"].take();
    assert!(!result.contains("Raw0"), "{result}");

    let document = setup.id(upload("user_data", "text")).await;
    let input = json!([{ "role": "user", "content": [{ "type": "input_file", "file_id": document }] }]);
    for (more, status, raw) in
        [(json!({ "previous_response_id": id }), 400, "resp_Raw0"), (json!({ "input": input }), 404, "file-Raw0")]
    {
        let asks = [ask.clone(), ask.clone().with(more)];
        assert_says(&*setup.gateway.call(submit(&asks).token(&setup.gateway.bob)).await, status, "line 2: ");
        let file = setup.id(submit(&asks)).await;
        assert!(setup.account.files().last().unwrap().contains(raw));
        // A response's ID comes back in a form that can continue it, but not retrieve it.
        let content = setup.content(&file).await;
        assert!(!content.contains("Raw0") && (content == lines(&asks) || raw == "resp_Raw0"), "{content}");
        let again = upload("batch", &content);
        assert_says(&*setup.gateway.call(again.clone().token(&setup.gateway.bob)).await, status, "line 2: ");
        let first = setup.account.files().pop();
        setup.id(again).await;
        assert_eq!(setup.account.files().pop(), first);
    }
}

#[tokio::test]
async fn downloading_a_file_of_requests_turns_no_raw_id_into_an_owned_one() {
    let setup = Setup::start(json!({ "ownedIDsOnly": true })).await;
    let document = setup.id(upload("user_data", "text")).await;
    let input = json!([{ "role": "user", "content": [{ "type": "input_file", "file_id": document }] }]);
    let nested = (0..14).fold(json!("file-OfBob"), |inner, _| json!([inner]));
    let asks = [Format::Responses.to("a").with(json!({ "input": input, "id": "resp_OfBob", "file_ids": nested }))];
    assert_eq!(setup.content(&setup.id(submit(&asks)).await).await, lines(&asks));
}

#[tokio::test]
async fn a_batch_goes_to_the_provider_of_its_model() {
    let (setup, azure) = (Setup::start(json!({})).await, Account::start().await);
    let models =
        [model("fast", &["ant/claude-a", "azure/small"]), model("gpt-*", &["oai"]), model("claude-*", &["ant"])];
    let providers = json!([{ "type": "AZURE", "url": azure.url(), "fromSecret": "openai-key" }]);
    setup.apply(json!({ "models": models, "providers": providers }), "false").await;
    assert!(setup.results(&[chat("fast")]).await.contains(r#""model":"small""#));
    assert!(azure.seen()[0].target == "/openai/v1/files" && setup.account.seen().is_empty());
    assert!(setup.results(&[Format::Messages.ask("fast")]).await.contains(r#""model":"claude-a""#));
    assert_eq!(setup.content(&setup.id(submit(&[chat("fast")])).await).await, lines(&[chat("fast")]));

    assert_says(&*setup.send(submit(&[chat("fast"), chat("gpt-a")])).await, 400, "line 2: `gpt-a` isn't at the first");
    assert_says(&*setup.send(submit(&[chat("claude-a")])).await, 400, "batches aren't translated");
    setup.id(upload("user_data", "default")).await;
    let mut call = upload("user_data", "chosen");
    call.target += "?model=gpt-a";
    let chosen = setup.id(call).await;
    assert_eq!([azure.files().pop().unwrap(), setup.account.files().concat()], ["default", "chosen"]);
    let list = setup.send(get("ai", "/v1/files?purpose=user_data")).await.json();
    assert_eq!((list["data"].as_array().unwrap().len(), &list["first_id"]), (2, &json!(chosen)));

    azure.hold();
    let batch = setup.id(create(&setup.id(submit(&[chat("fast")])).await)).await;
    assert_eq!(
        setup.member(Call::new("POST", "ai", &format!("/v1/batches/{batch}/cancel")), "status").await,
        "cancelled"
    );
}

#[tokio::test]
async fn no_spelling_of_a_path_reaches_the_files_of_a_plain_upstream() {
    let setup = Setup::start(json!({})).await;
    let http = json!({ "auth": { "bearer": { "fromSecret": "openai-key" } }, "llm": { "passThrough": ["BATCHES"] } });
    let more = json!({ "config": { "http": http } });
    setup.gateway.apply(&[crate::support::manifest::service("plain", &setup.account.url(), more)]).await;
    assert_eq!(setup.send(get("plain", "/v1/files")).await.json()["data"], json!([]));
    for path in ["/v1/files/", "/V1/Files", "/v1/batches/x/y"] {
        assert_says(&*setup.send(get("plain", path)).await, 404, "is no route");
    }
    assert!(setup.account.seen().is_empty());
}

#[tokio::test]
async fn retries_repeat_nothing_that_may_have_created_a_file_or_batch() {
    let setup = Setup::start(json!({})).await;
    let mut service = setup.account.serve(setup.gateway.service("ai", json!({})));
    let retry = json!({ "retryOnServerErrors": true, "statusCodes": [429], "maxRetries": 2, "initialInterval": "1s" });
    // Only mode HTTP has `retry`.
    let spec = &mut service["spec"];
    (spec["mode"], spec["config"]) = (json!("HTTP"), json!({ "http": spec["config"] }));
    for config in spec["dynamicConfig"]["configs"].as_array_mut().unwrap() {
        let llm = config["llm"].take();
        let http = json!({ "retry": retry, "auth": llm["auth"], "llm": { "translation": llm["translation"] } });
        merge(config, json!({ "llm": null, "http": http }));
    }
    setup.gateway.apply(&[service]).await;
    let file = setup.id(submit(&[chat("gpt-a")])).await;
    let posts = || setup.account.seen().iter().filter(|seen| seen.method == "POST").count();
    for (status, attempts) in [(429, 2), (500, 1)] {
        setup.account.fail(Some(("POST", status)));
        for call in [upload("user_data", "text"), create(&file), submit(&[Format::Messages.to("a")])] {
            let before = posts();
            assert_eq!(setup.send(call).await.status, status);
            assert_eq!(posts() - before, attempts, "{status}");
        }
    }
}
