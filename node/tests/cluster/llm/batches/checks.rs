//! The requests and results of a batch pass what a single call does.

use serde_json::{Value, json};

use super::{Setup, assert_says, submit};
use crate::support::{
    batches::calls::{create, lines, upload},
    http::{Connection, get},
    llm::{
        ask::{Format, chat, post_json},
        budget, model, with,
    },
    until,
};

fn guard(leg: &str, regex: &str, action: &str) -> Value {
    let guardrail = json!({ "leg": leg, "patterns": [{ "regex": regex, "action": action }] });
    json!({ "name": regex, "condition": { "match": "ctx.request.llm.model.endsWith('a')" }, "guardrail": guardrail })
}

#[tokio::test]
async fn one_refused_request_stops_a_batch_and_is_named() {
    let setup = Setup::start(json!({})).await;
    let direct = json!({ "name": "off", "condition": { "match": "ctx.request.llm.model.endsWith('off')" }, "direct": { "statusCode": 410 } });
    let llm = json!({ "plugins": [guard("REQUEST", "secret", "DENY"), direct], "limits": { "maxOutputTokens": 500, "maxRequestBytes": 2000 } });
    setup.apply(llm, "ctx.request.llm.model.endsWith('forbidden') || ctx.request.http.bodyMap.temperature == 2").await;
    for (format, place) in [(Format::Chat, "line 2: "), (Format::Messages, "request 2: ")] {
        let good = || format.to("a");
        for (bad, status, words) in [
            (format.to("forbidden"), 403, "policies don't allow this request to `"),
            (good().with(json!({ "temperature": 2 })), 403, "policies"),
            (good().saying("a secret"), 400, "The guard `secret` refuses"),
            (good().max(501), 400, "the request has 501 tokens"),
            (good().saying(&"a".repeat(2000)), 413, ""),
            (good().saying(&"a".repeat(9000)), 413, ""),
            (good().streamed(true), 400, "a batch has no streams"),
            (format.ask("other"), 404, "there is no model"),
            (format.to("off"), 400, "a plugin answers"),
        ] {
            assert_says(&*setup.send(submit(&[good(), bad, good()])).await, status, &[place, words].concat());
        }
    }
    let denied = setup.send(submit(&[chat("gpt-forbidden")])).await;
    assert_eq!(setup.gateway.record(&denied).await["entry"]["common"]["status"], "DENIED");
    assert!(setup.account.seen().is_empty());
}

#[tokio::test]
async fn guards_change_requests_and_results() {
    let plugins =
        [guard("REQUEST", "one", "STRIP"), guard("RESPONSE", "two", "STRIP"), guard("RESPONSE", "three", "DENY")];
    let setup = Setup::start(json!({ "plugins": plugins })).await;
    for format in [Format::Chat, Format::Messages] {
        let results = setup.results(&["<one>", "say three", "(two)"].map(|text| format.to("a").saying(text))).await;
        let [first, second, third] = results.lines().collect::<Vec<_>>()[..] else { panic!("{results}") };
        assert!(first.contains("\"<>\"") && third.contains("\"()\""), "{results}");
        assert!(
            second.contains("\"r1\"") && second.contains("refuses the response") && !second.contains("say"),
            "{second}"
        );
        assert!(setup.results(&[format.to("b").saying("one two three")]).await.contains("one two three"));
    }
    assert!(setup.account.seen().iter().all(|seen| !seen.text().contains("<one>")));
}

#[tokio::test]
async fn a_file_becomes_a_batch_with_the_rights_of_that_moment() {
    let llm = |more| with(json!({ "models": [model("alpha", &["oai/small"])], "callerID": "PSEUDONYM" }), more);
    let setup = Setup::start(llm(json!({}))).await;
    let file = setup.id(submit(&[chat("alpha").max(100).saying("secret").with(json!({ "user": "eve" }))])).await;
    for (more, denied, status, words) in [
        (json!({}), "ctx.request.llm.model == 'alpha'", 403, "line 1: policies"),
        (json!({}), "ctx.request.llm.endUser == 'eve'", 403, "line 1: policies"),
        (json!({ "plugins": [guard("REQUEST", "secret", "STRIP")] }), "false", 400, "upload the file again"),
        (json!({ "models": [model("alpha", &["oai/large"])] }), "false", 400, "upload the file again"),
        (json!({ "plugins": [budget("day", json!({ "limit": 1 }))] }), "false", 429, "`day`"),
    ] {
        setup.apply(llm(more), denied).await;
        assert_says(&*setup.send(create(&file)).await, status, words);
    }
    let unlimited = setup.id(submit(&[chat("alpha")])).await;
    setup.apply(llm(json!({ "limits": { "maxOutputTokens": 100 } })), "false").await;
    assert_says(&*setup.send(create(&unlimited)).await, 400, "the limit on output has changed");
    assert_eq!(setup.account.started(), 0);
    setup.id(create(&file)).await;
    setup.id(create(&setup.id(submit(&[chat("alpha")])).await)).await;
}

#[tokio::test]
async fn a_model_that_is_withdrawn_during_the_upload_starts_no_batch() {
    let setup = Setup::start(json!({})).await;
    let bytes = submit(&[Format::Messages.to("a").saying(&"a".repeat(1 << 21))]).token(&setup.gateway.ann).bytes();
    let mut client = Connection::plain(setup.gateway.nodes[0].http).await;
    client.send(&bytes[..bytes.len() - 1]).await;
    until("the request to pass", async || (setup.account.connections() > 0).then_some(())).await;
    setup.apply(json!({}), "ctx.request.llm.model == 'claude-a'").await;
    client.send("}").await;
    assert_eq!((client.answer().await.code(), setup.account.started()), ("ACCESS_WITHDRAWN", 0));
}

#[tokio::test]
async fn only_a_checked_file_becomes_a_batch() {
    let setup = Setup::start(json!({})).await;
    let unchecked = setup.id(upload("user_data", lines(&[chat("gpt-forbidden")]))).await;
    let checked = setup.id(submit(&[chat("gpt-a")])).await;
    for file in [unchecked, setup.output(&setup.id(create(&checked)).await).await] {
        assert_says(&*setup.send(create(&file)).await, 400, "with the purpose `batch`");
    }
    assert_says(&*setup.send(create(setup.account.objects()[1]["id"].as_str().unwrap())).await, 404, "not found");
    for name in ["input_blob", "Input_File_ID", "model"] {
        let body = with(serde_json::from_slice(&create(&checked).body).unwrap(), json!({ name: "other" }));
        assert_says(&*setup.send(post_json("ai", "/v1/batches", body.to_string())).await, 400, "may have only");
    }
    assert_eq!(setup.account.started(), 1);
}

#[tokio::test]
async fn a_file_with_ids_must_be_uploaded_again_once_raw_ids_are_refused() {
    let setup = Setup::start(json!({})).await;
    let using = |id: &str| {
        let messages = json!([{ "role": "user", "content": [{ "type": "file", "file": { "file_id": id } }] }]);
        submit(&[chat("gpt-a"), chat("gpt-a").with(json!({ "messages": messages }))])
    };
    let (raw, plain) = (setup.id(using("file-OfBob")).await, setup.id(submit(&[chat("gpt-a")])).await);
    setup.id(create(&raw)).await;
    setup.apply(json!({ "ownedIDsOnly": true }), "false").await;
    assert_says(&*setup.send(create(&raw)).await, 400, "line 2: `ownedIDsOnly` has changed");
    let owned = setup.id(using(&setup.id(upload("user_data", "text")).await)).await;
    for file in [plain, owned] {
        setup.id(create(&file)).await;
    }
    assert_eq!(setup.account.started(), 3);
}

#[tokio::test]
async fn a_result_leads_to_its_response_unless_the_batch_builds_on_a_raw_id() {
    let setup = Setup::start(json!({})).await;
    let run = async |more| {
        let mut creation = create(&setup.id(submit(&[Format::Responses.to("a").with(more)])).await);
        creation.body = String::from_utf8(creation.body).unwrap().replace("chat/completions", "responses").into();
        setup.output(&setup.id(creation).await).await
    };
    let id_in = async |output: &str| {
        let result: Value = serde_json::from_str(&setup.content(output).await).unwrap();
        result["response"]["body"]["id"].as_str().unwrap().to_owned()
    };
    let asked = || setup.account.seen().iter().filter(|seen| seen.target.starts_with("/v1/responses/resp_Raw")).count();
    let reaches = async |output: &str, token: &str| {
        let before = asked();
        setup.gateway.call(get("ai", &format!("/v1/responses/{}", id_in(output).await)).token(token)).await;
        asked() > before
    };
    let (ann, bob) = (&setup.gateway.ann, &setup.gateway.bob);
    let (own, inherited) = (run(json!({})).await, run(json!({ "previous_response_id": "resp_OfBob" })).await);
    for is_strict in [false, true] {
        setup.apply(json!({ "ownedIDsOnly": is_strict }), "false").await;
        for (output, is_readable) in [(&own, true), (&inherited, false)] {
            let next = run(json!({ "previous_response_id": id_in(output).await })).await;
            assert_eq!([reaches(output, ann).await, reaches(&next, ann).await], [is_readable; 2], "{is_strict}");
            assert!(!reaches(output, bob).await);
        }
    }
}

#[tokio::test]
async fn plugins_amend_each_request_once() {
    let llm = |text: &str| {
        let system = json!({ "mode": "REJECT", "content": { "value": text } });
        let plugin = json!({ "name": "rules", "condition": { "matchAny": true }, "prompt": { "system": system } });
        json!({ "plugins": [plugin] })
    };
    let setup = Setup::start(llm("Be brief.")).await;
    for format in [Format::Chat, Format::Messages] {
        let own = format.to("a").with(json!({ "system": "mine" }));
        assert_says(&*setup.send(submit(&[format.to("a"), own])).await, 400, " 2: The plugin `rules` takes no");
        setup.results(&[format.to("a")]).await;
    }
    let sent = setup.account.seen().into_iter().map(|seen| String::from_utf8_lossy(&seen.body).into_owned());
    assert_eq!(sent.map(|body| body.matches("Be brief.").count()).sum::<usize>(), 2);

    let file = setup.id(submit(&[chat("gpt-a")])).await;
    setup.apply(llm("Be kind."), "false").await;
    assert_says(&*setup.send(create(&file)).await, 400, "upload the file again");
}
