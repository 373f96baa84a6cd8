//! The exact cache.

use serde_json::{Value, json};

use super::{Ctl, assert_refused, count};
use crate::{
    fixtures::llm::translated::{events, joined},
    support::{
        collector::assert_has,
        llm::{
            Gateway,
            ask::{Ask, Format, chat},
            budget, model, with,
        },
        manifest::{only, rule},
        provider::TEXT,
        until,
    },
};

fn cache(more: Value) -> Value {
    json!({ "name": "again", "condition": { "matchAny": true }, "semanticCache": with(json!({ "useXCacheHeader": true }), more) })
}

/// Whether the cache answered, and no provider was asked.
async fn is_hit(gateway: &Gateway, ask: &Ask) -> bool {
    let calls = gateway.calls();
    let answer = gateway.ask(ask).await;
    let is_hit = gateway.calls() == calls;
    assert_eq!(answer.header("x-cache"), Some(if is_hit { "HIT" } else { "MISS" }), "{ask:?}: {}", answer.text());
    is_hit
}

#[tokio::test]
async fn g6_g7_a_user_gets_an_answer_again_for_free_while_policies_allow_it() {
    let llm = json!({ "plugins": [cache(json!({})), budget("day", json!({ "budget": "0.0012" }))] });
    let gateway = Gateway::serving(llm.clone()).await;
    let allowed = only(&[rule("ALLOW", "'staff' in ctx.user.spec.groups || ctx.user.metadata.name == 'bob'")]);
    gateway.apply(&[with(gateway.service("ai", llm), json!({ "spec": allowed }))]).await;
    let ask = chat("claude-ok").max(100);
    let first = gateway.ask(&ask).await;
    assert_has(&gateway.info(&first).await["semanticCache"], json!({ "result": "MISS", "isStored": true }));
    assert!(!is_hit(&gateway, &ask.clone().by(&gateway.bob)).await);
    assert_eq!(gateway.ask(&ask.clone().saying("another")).await.status, 429);

    let second = gateway.ask(&ask.clone().with(json!({ "user": "x", "metadata": { "a": "b" } }))).await;
    assert_eq!((second.text(), second.header("x-cache")), (first.text(), Some("HIT")));
    assert_eq!(
        (second.header("x-octelium-cost"), second.header("x-octelium-model")),
        (Some("0"), Some("ant/claude-ok"))
    );
    let info = gateway.info(&second).await;
    assert_has(
        &info,
        json!({ "source": "SEMANTIC_CACHE", "semanticCache": { "result": "EXACT_HIT" }, "budgets": null }),
    );
    assert_eq!(count(&info["cost"]), 0);
    let chunks = events(&*gateway.ask(&ask.clone().stream()).await);
    assert_eq!((joined(&chunks, "/choices/0/delta/content").as_str(), gateway.calls()), (TEXT, 2));

    // The Service stays as it is, and so does its cache.
    gateway.apply(&[crate::support::manifest::resource("User", "ann", json!({ "type": "HUMAN" }))]).await;
    assert_refused(&*gateway.ask(&ask).await, 403, "octelium_unauthorized");
    assert!(is_hit(&gateway, &ask.by(&gateway.bob)).await);
}

#[tokio::test]
async fn only_whole_answers_are_kept_and_replayed_in_any_shape() {
    let gateway = Gateway::serving(json!({ "plugins": [cache(json!({ "maxSize": 100_000 }))] })).await;
    for format in Format::ALL {
        let ask = format.to("tools").saying(&format!("{format:?}"));
        let first = gateway.ask(&ask.clone().streamed(true)).await;
        assert_eq!(gateway.ask(&ask.clone().streamed(true)).await.body, first.body);
        assert!(is_hit(&gateway, &ask.clone().streamed(true)).await);
        let is_converted = matches!(format, Format::Chat | Format::Responses | Format::Messages);
        assert_eq!(is_hit(&gateway, &ask).await, is_converted);
        assert!(gateway.ask(&ask).await.json().to_string().contains(TEXT));
    }
    // That stream didn't show its usage.
    assert_eq!(gateway.ask(&chat("gpt-tools").saying("Chat")).await.json()["usage"]["total_tokens"], 42);

    for ask in [chat("gpt-cut").stream(), chat("gpt-late-error").stream(), chat("gpt-s500"), chat("gpt-big-1")] {
        assert!(!is_hit(&gateway, &ask).await && !is_hit(&gateway, &ask).await, "{ask:?}");
    }
    let ask = Format::Messages.to("ok");
    assert!(!is_hit(&gateway, &ask).await && !is_hit(&gateway, &ask.clone().with(json!({ "temperature": 1 }))).await);
    for (name, value) in [("Cache-Control", "no-cache"), ("Cache-Control", "no-store"), ("anthropic-beta", "x")] {
        assert_eq!(gateway.call(ask.call(&gateway.ann).header(name, value)).await.header("x-cache"), Some("MISS"));
    }
    assert!(is_hit(&gateway, &ask).await);
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    ctl.run("cache purge ai").await;
    assert!(!is_hit(&gateway, &ask).await);
}

#[tokio::test]
async fn a_shared_answer_reaches_only_callers_who_could_have_got_it() {
    let gateway = Gateway::start().await;
    let mut staff = model("staff", &["ant/ok", "oai/ok"]);
    staff["targets"][0]["condition"] = json!({ "match": "'staff' in ctx.user.spec.groups" });
    let models = [staff, model("all", &["oai/ok"]), model("own", &["gem/ok"])];
    let mut capped = budget("cap", json!({ "limit": 100_000, "outputCap": "CAP", "defaultOutputTokens": 5 }));
    capped["condition"] = json!({ "match": "ctx.user.metadata.name == 'bob'" });
    let mut ai = gateway
        .service("ai", json!({ "models": models, "plugins": [cache(json!({ "scope": { "shared": true } })), capped] }));
    let header = json!({ "addRequestHeaders": [{ "key": "X-User", "eval": "ctx.user.metadata.name" }] });
    ai["spec"]["dynamicConfig"]["configs"][2]["llm"]["header"] = header;
    let brief = gateway.service("brief", json!({ "plugins": [cache(json!({ "ttl": { "seconds": 1 } }))] }));
    gateway.apply(&[ai, brief]).await;
    let expiring = chat("gpt-ok").at("brief");
    assert!(!is_hit(&gateway, &expiring).await);

    for (name, is_shared) in [("all", true), ("staff", false), ("own", false)] {
        assert!(!is_hit(&gateway, &chat(name)).await);
        assert_eq!(is_hit(&gateway, &chat(name).by(&gateway.bob)).await, is_shared, "{name}");
    }
    gateway.openai.say(json!({ "choices": [{ "message": { "content": "Hel" }, "finish_reason": "length" }] }));
    let ask = chat("all").saying("cut short");
    assert!(!is_hit(&gateway, &ask.clone().by(&gateway.bob)).await && !is_hit(&gateway, &ask).await);
    until("the answer to expire", async || (!is_hit(&gateway, &expiring).await).then_some(())).await;
}
