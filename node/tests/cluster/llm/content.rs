//! Recorded prompts and answers, who may read them, and the console's page for a call.

use octelium_api::control::{CallContent, ContentPart, ReadCallContentRequest, content_part::Kind};
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::{
    fixtures::{
        console::support::{open, update, visit},
        llm::Ctl,
        teams::{denied, team},
    },
    support::{
        api::{Api, deletion},
        llm::{
            Gateway,
            ask::{Ask, Format, chat, post_json},
            budget,
            exchange::Exchange,
            model, person,
        },
        manifest::{at, inline, resource, rule},
        provider::TEXT,
        until,
        upstream::{Upstream, answer},
    },
};

fn id(exchange: &Exchange) -> String {
    exchange.header("x-request-id").unwrap().to_owned()
}

async fn try_read(api: &Api, id: &str) -> Result<CallContent, Status> {
    Ok(api.control().read_call_content(ReadCallContentRequest { id: id.to_owned() }).await?.into_inner())
}

/// The content of a call, once that has ended.
async fn read(api: &Api, exchange: &Exchange) -> CallContent {
    let has_ended = |content: &CallContent| !content.notes.iter().any(|note| note.contains("under way"));
    until("the content", async || try_read(api, &id(exchange)).await.ok().filter(has_ended)).await
}

async fn content_of(gateway: &Gateway, ask: &Ask) -> CallContent {
    read(&gateway.api, &gateway.ask(ask).await).await
}

fn brief(parts: &[ContentPart]) -> Vec<(Kind, &str, &str)> {
    parts.iter().map(|part| (part.kind(), &*part.name, &*part.text)).collect()
}

fn guard(name: &str, guardrail: Value) -> Value {
    json!({ "name": name, "condition": { "matchAny": true }, "guardrail": guardrail })
}

#[tokio::test]
async fn every_format_is_read_back_within_its_bounds_from_any_node() {
    let mut gateway = Gateway::with(&["--cluster-listen", "127.0.0.1:0"], &[]).await;
    gateway.join(tempfile::tempdir().unwrap(), &[]).await;
    gateway.apply(&[gateway.service("ai", json!({ "recordContent": true }))]).await;
    for (format, is_stream) in Format::ALL.into_iter().flat_map(|format| [(format, false), (format, true)]) {
        let content = content_of(&gateway, &format.to("tools").saying("Add them").streamed(is_stream)).await;
        let ([message], [text, call]) = (&content.messages[..], &brief(&content.answer)[..]) else {
            panic!("{format:?}: {content:?}")
        };
        assert_eq!((&*message.role, brief(&message.parts)), ("user", vec![(Kind::Text, "", "Add them")]));
        assert_eq!((*text, call.0, call.1), ((Kind::Text, "", TEXT), Kind::ToolCall, "add"), "{format:?}");
        assert_eq!(serde_json::from_str::<Value>(call.2).unwrap(), json!({ "a": 1, "b": 2 }), "{format:?}");
        assert!(content.notes.is_empty(), "{format:?}: {content:?}");
    }
    let failed = content_of(&gateway, &chat("gpt-too-long")).await;
    assert_eq!(brief(&failed.answer), [(Kind::Error, "", "prompt is too long")]);
    let cut = content_of(&gateway, &chat("gpt-cut").stream()).await;
    assert!(cut.answer[0].text == "Hello from the" && cut.notes[0].contains("broke off"), "{cut:?}");
    let embedding = post_json("ai", "/v1/embeddings", r#"{"model": "gpt-ok", "input": ["a", "b"]}"#);
    let embedded = read(&gateway.api, &gateway.call(embedding.token(&gateway.ann)).await).await;
    assert_eq!((embedded.messages.len(), brief(&embedded.answer)), (2, vec![(Kind::Attachment, "embeddings", "")]));

    // The other node serves it, so all that is kept must fit into a message between them.
    let image =
        json!({ "type": "image_url", "image_url": { "url": format!("data:image/png;base64,{}", "A".repeat(4000)) } });
    let turns = (0..40).map(|turn| json!({ "role": "user", "content": format!("{turn} {}", "word ".repeat(6000)) }));
    let messages: Value = turns.chain([json!({ "role": "user", "content": [image] })]).collect();
    let tools = json!([{ "type": "function", "function": { "name": "add", "parameters": { "type": "object" } } }]);
    let long =
        chat("gpt-big-1").on(1).stream().with(json!({ "messages": messages, "tools": tools, "temperature": 0.5 }));
    let long = content_of(&gateway, &long).await;
    let parts: Vec<_> = long.messages.iter().flat_map(|message| &message.parts).collect();
    let [first, .., latest, image] = parts[..] else { panic!("{} parts", parts.len()) };
    assert!(first.text.starts_with("0 word") && latest.text.starts_with("39 word") && latest.text.len() == 30_003);
    assert_eq!((image.kind(), &*image.name, image.bytes), (Kind::Attachment, "image/png", 3000));
    assert_eq!(parts.iter().filter(|part| part.kind() == Kind::Omitted).count(), 1);
    assert!(long.answer[0].text.starts_with("Hello") && long.answer.last().unwrap().kind() == Kind::Omitted);
    assert!(long.tools == ["add"] && long.parameters.contains(&"temperature: 0.5".to_owned()), "{:?}", long.parameters);

    // Neither turning it on again nor a new Service of the same name brings anything back.
    for is_deleted in [false, true] {
        let asked = gateway.ask(&chat("gpt-ok").saying("a private matter")).await;
        read(&gateway.api, &asked).await;
        if is_deleted {
            gateway.api.core().delete_service(deletion("ai")).await.unwrap();
        } else {
            gateway.apply(&[gateway.service("ai", json!({}))]).await;
            let unrecorded = gateway.ask(&chat("gpt-ok")).await;
            assert_eq!(try_read(&gateway.api, &id(&unrecorded)).await.unwrap_err().code(), Code::NotFound);
        }
        gateway.apply(&[gateway.service("ai", json!({ "recordContent": true }))]).await;
        assert_eq!(try_read(&gateway.api, &id(&asked)).await.unwrap_err().code(), Code::NotFound);
        gateway.record(&asked).await;
    }
    let log = gateway.nodes[0].read("access.log");
    assert!(!log.contains("private matter") && !log.contains("café"));
}

#[tokio::test]
async fn only_what_guards_let_pass_is_kept() {
    let gateway = Gateway::start().await;
    let judge = Upstream::start(|seen| {
        let is_bad = String::from_utf8_lossy(&seen.body).contains("forbidden");
        answer("200 OK", &[], json!({ "action": if is_bad { "DENY" } else { "ALLOW" } }).to_string())
    })
    .await;
    let plugins = [
        guard("mail", json!({ "patterns": [{ "type": "EMAIL", "action": "REDACT" }, { "regex": "PRJ-\\d+" }] })),
        guard("no-cafe", json!({ "leg": "RESPONSE", "patterns": [{ "regex": "café" }] })),
        guard(
            "judge",
            json!({ "external": { "config": "judge", "format": "WEBHOOK", "parallel": true, "timeout": { "minutes": 1 } } }),
        ),
    ];
    let mut service = gateway.service("ai", json!({ "recordContent": true, "plugins": plugins }));
    let configs = service["spec"]["dynamicConfig"]["configs"].as_array_mut().unwrap();
    configs.push(json!({ "name": "judge", "upstream": { "url": judge.url() } }));
    gateway.apply(&[service]).await;

    for is_stream in [false, true] {
        let content =
            content_of(&gateway, &chat("gpt-ok").saying("Write to eve@example.com").streamed(is_stream)).await;
        let all = format!("{content:?}");
        assert!(all.contains("Write to ") && !all.contains("eve@") && !all.contains("café"), "{all}");
        assert!(all.contains("`mail` changed the request") && all.contains("`no-cafe` withheld the answer"), "{all}");
    }
    for (text, name) in [("About PRJ-77", "`mail` refused"), ("Something forbidden", "`judge` refused")] {
        let content = content_of(&gateway, &chat("gpt-ok").saying(text)).await;
        assert!(content.messages.is_empty() && content.answer.is_empty(), "{content:?}");
        assert!(content.notes.iter().any(|note| note.contains(name)), "{content:?}");
    }

    // The provider fails only after the judge has allowed this call, and a later one too.
    let failing = chat("gpt-held-s401").saying("In vain");
    let (failed, ()) = tokio::join!(content_of(&gateway, &failing), async {
        let is_it = |body: &[u8]| String::from_utf8_lossy(body).contains("In vain");
        until("the judge", async || judge.seen().into_iter().find(|seen| is_it(&seen.body))).await;
        content_of(&gateway, &chat("gpt-ok")).await;
        gateway.openai.release(1);
    });
    assert!(failed.messages.iter().any(|it| brief(&it.parts) == [(Kind::Text, "", "In vain")]), "{failed:?}");
}

#[tokio::test]
async fn reading_is_a_right_of_its_own_and_leaves_a_record() {
    let gateway = Gateway::start().await;
    let (api, node) = (&gateway.api, &gateway.nodes[0]);
    let records = at(-1, rule("ALLOW", "ctx.request.grpc.method in ['ReadAccessLog', 'ExplainDecision']"));
    let mut support = inline(&[records]);
    support["policies"] = json!(["octelium-api-read-only"]);
    let mut people = Vec::new();
    for (name, group) in [("lea", "pay-leads"), ("vic", "pay"), ("sam", "support")] {
        people.push(api.with(&person(api, name, &[group]).await));
    }
    let [owner, viewer, supporter] = &people[..] else { unreachable!() };
    let provider = Upstream::start(|_| answer("200 OK", &[("Content-Type", "application/json")], "{}")).await;
    let of_team = json!({
        "mode": "LLM",
        "isPublic": true,
        "authorization": inline(&[rule("ALLOW", "true")]),
        "config": { "upstream": { "url": provider.url() }, "llm": { "recordContent": true } },
    });
    let models = [model("smart", &["oai/gpt-s503", "ant/claude-ok"]), model("gpt-*", &["oai"])];
    let limit = budget("daily", json!({ "budget": "5" }));
    gateway
        .apply(&[
            resource("Group", "support", json!({ "authorization": support })),
            team("pay", json!({ "viewers": { "groups": ["pay"] }, "upstreams": [provider.address] })),
            resource("Service", "bot.pay", of_team),
            gateway.service("ai", json!({ "recordContent": true, "models": models, "plugins": [limit] })),
            gateway.service("quiet", json!({})),
        ])
        .await;
    let markup = "<img src=x> ![a](https://example.com/a.png) \u{1b}[2J\u{202e}";
    let turns = (0..9).map(|turn| json!({ "role": "user", "content": format!("turn {turn} {}", "word ".repeat(400)) }));
    let messages: Value = turns.chain([json!({ "role": "user", "content": markup })]).collect();
    let shared = gateway.ask(&chat("smart").with(json!({ "messages": messages }))).await;
    let own = gateway.ask(&chat("gpt-ok").at("bot.pay").saying("the team's prompt")).await;
    let (shared_id, own_id) = (id(&shared), id(&own));
    gateway.record(&shared).await;

    assert_eq!(read(owner, &own).await.messages[0].parts[0].text, "the team's prompt");
    let unknown = denied(try_read(owner, &"0".repeat(32)).await, "a team that you own");
    assert_eq!(denied(try_read(owner, &shared_id).await, ""), unknown);
    denied(try_read(viewer, &own_id).await, "policy");
    denied(try_read(supporter, &shared_id).await, "policy");
    assert_eq!(try_read(api, "nonsense").await.unwrap_err().code(), Code::InvalidArgument);

    let (https, ca) = ([node.process().https], node.process().ca_file());
    let (browser, page) = (open(api, &https, &ca).await, format!("/call?id={shared_id}"));
    let text = visit(&browser, &page).await.answer.text();
    let wanted = [
        "The mock failed.",
        "claude-ok",
        "Translated from",
        "daily",
        "$0.0006",
        "6 earlier messages",
        "&#60;img src=x",
        TEXT,
    ];
    for part in wanted {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(!text.contains("<img src=x") && !text.contains('\u{202e}') && !text.contains("id=\"live\""));
    assert!(visit(&browser, "/traffic").await.answer.text().contains(&format!("/console{page}")));
    update(&browser, &page).await;
    update(&browser, &page).await;
    let refused = visit(&open(supporter, &https, &ca).await, &page).await.answer.text();
    assert!(refused.contains("<code>ReadCallContent</code>") && !refused.contains("turn 0"), "{refused}");
    let failed = gateway.ask(&chat("gpt-too-long").at("quiet")).await;
    let text = visit(&browser, &format!("/call?id={}", id(&failed))).await.answer.text();
    assert!(text.contains("prompt is too long") && text.contains("<code>recordContent: true</code>"), "{text}");

    let count = |user: &str, id: &str, status: &str| {
        let is_wanted = |record: &&Value| {
            let common = &record["entry"]["common"];
            record["contentOf"] == id && common["userRef"]["name"] == user && common["status"] == status
        };
        node.records("ReadCallContent").iter().filter(is_wanted).count()
    };
    until("the records", async || {
        let denials =
            [("lea", &shared_id), ("vic", &own_id), ("sam", &shared_id)].map(|(user, id)| count(user, id, "DENIED"));
        (denials == [1; 3] && count("lea", &own_id, "ALLOWED") > 0 && count("root", &shared_id, "ALLOWED") == 3)
            .then_some(())
    })
    .await;

    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let printed = ctl.run(&format!("why {shared_id} --content")).await;
    assert!(
        printed.contains("[user]\n    <img src=x>") && printed.ends_with(&format!("Answer\n    {TEXT}\n")),
        "{printed}"
    );
    assert!(!printed.contains(['\u{1b}', '\u{202e}']));
}
