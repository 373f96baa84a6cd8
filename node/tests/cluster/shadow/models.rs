//! Shadow budgets, guards and rules at models.

use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{findings, found, named_rule, plugin, shadow};
use crate::{
    fixtures::llm::Ctl,
    support::{
        http::get,
        llm::{Gateway, ask::chat, budget, with},
        manifest::inline,
        provider::TEXT,
        upstream::{Upstream, answer},
    },
};

#[tokio::test]
async fn a_budget_counts_what_it_would_have_admitted() {
    // Each answer has 50 tokens.
    let output = |limit: u64| json!({ "limit": limit, "scope": "OUTPUT", "estimate": "BOUND", "sharedAs": "team" });
    let gateway = Gateway::serving(json!({ "plugins": [shadow(budget("trial", output(160)))] })).await;
    let fitted = json!({ "limit": 1000, "scope": "OUTPUT", "outputCap": "FIT" });
    let free = json!([{ "name": "*", "targets": [{ "config": "oai" }] }]);
    let money = [shadow(budget("money", json!({ "budget": "1" })))];
    let services = [
        gateway.service("real", json!({ "plugins": [budget("real", output(100))] })),
        gateway.service("fit", json!({ "plugins": [shadow(budget("fit", fitted))] })),
        gateway.service("free", json!({ "plugins": money, "models": free })),
    ];
    gateway.apply(&services).await;

    // The refused one isn't counted, or the next wouldn't fit. The first is charged its use, and not its reservation.
    let denied = "BUDGET trial DENIED";
    for (max, is_stream, expected) in
        [(150, false, ""), (150, false, denied), (50, true, ""), (50, false, ""), (50, true, denied)]
    {
        let answer = gateway.ask(&chat("gpt-ok").max(max).streamed(is_stream)).await;
        assert_eq!((answer.status, &*found(&gateway, &answer).await), (200, expected), "{max} {is_stream}");
        assert_eq!((answer.header("ratelimit"), answer.header("ratelimit-policy")), (None, None));
    }
    for status in [200, 200, 429] {
        assert_eq!(gateway.ask(&chat("gpt-ok").max(50).at("real")).await.status, status);
    }

    let answer = gateway.ask(&chat("gpt-ok").max(5000).at("fit")).await;
    assert_eq!(findings(&gateway, &answer).await[0]["cause"], "it would have limited the output to 1000 tokens");
    assert_eq!((answer.status, &gateway.openai.last_json()["max_tokens"]), (200, &json!(5000)));
    let answer = gateway.ask(&chat("gpt-ok").at("free")).await;
    assert_eq!((answer.status, &*found(&gateway, &answer).await), (200, "BUDGET money DENIED"));

    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let counters = ctl.run("ratelimit get ai --plugin trial").await;
    assert!(
        counters.contains("trial (shadow)") && counters.contains("150") && !counters.contains("real"),
        "{counters}"
    );
}

fn guard(name: &str, guardrail: Value) -> Value {
    shadow(plugin(name, "guardrail", guardrail))
}

#[tokio::test]
async fn a_guard_reads_copies_of_requests_answers_and_streams() {
    let plugins = [
        guard("cards", json!({ "patterns": [{ "type": "CREDIT_CARD" }] })),
        guard("mail", json!({ "patterns": [{ "type": "EMAIL", "action": "REDACT" }] })),
        guard("drinks", json!({ "leg": "RESPONSE", "patterns": [{ "regex": "the café" }] })),
        guard("polite", json!({ "leg": "RESPONSE", "patterns": [{ "regex": "Hello", "action": "STRIP" }] })),
        guard("quiet", json!({ "leg": "BOTH", "patterns": [{ "secrets": {} }] })),
    ];
    let gateway = Gateway::serving(json!({ "plugins": plugins })).await;
    let mut plain = gateway.service("plain", json!({}));
    plain["spec"]["authorization"] = with(
        inline(&[named_rule("no-gpt", "DENY", "ctx.request.llm.model.startsWith('gpt')")]),
        json!({ "policies": ["allow-all"] }),
    );
    plain["spec"]["config"]["llm"]["models"][0]["name"] = "gpt-ok".into();
    gateway.apply(&[plain]).await;
    let text = "eve@example.com pays with 4111 1111 1111 1111";
    for is_stream in [false, true] {
        let ask = chat("gpt-ok").saying(text).streamed(is_stream);
        let (unguarded, answer) = (gateway.ask(&ask.clone().at("plain")).await, gateway.ask(&ask).await);
        assert_eq!((answer.status, answer.text()), (200, unguarded.text()));
        assert_eq!(answer.header("content-length"), unguarded.header("content-length"));
        assert_eq!(gateway.openai.last_json()["messages"][0]["content"], text);
        let expected = "GUARD cards DENIED, GUARD drinks DENIED, GUARD mail MODIFIED, GUARD polite MODIFIED";
        assert_eq!(found(&gateway, &answer).await, expected, "{is_stream}");
        assert_eq!(found(&gateway, &unguarded).await, "RULE no-gpt DENIED");
        let record = gateway.record(&answer).await;
        assert!(record["error"].is_null() && record["entry"]["info"]["llm"]["guardrails"].is_null(), "{record}");
        assert!(!record.to_string().contains("4111 1111") && !record.to_string().contains("eve@"), "{record}");
    }
    assert!(gateway.call(get("plain", "/v1/models").token(&gateway.ann)).await.text().contains("gpt-ok"));
}

#[tokio::test]
async fn only_the_record_waits_for_a_moderation_service() {
    let gateway = Gateway::start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let failing = Upstream::start(|_| answer("500 Oops", &[], "")).await;
    let external =
        |config| json!({ "external": { "config": config, "format": "WEBHOOK", "timeout": { "minutes": 1 } } });
    let plugins = [
        guard("slow", external("slow")),
        guard("down", external("down")),
        plugin("mail", "guardrail", json!({ "patterns": [{ "type": "EMAIL", "action": "REDACT" }] })),
    ];
    let mut service = gateway.service("ai", json!({ "plugins": plugins }));
    let urls = [("slow", format!("http://{}", listener.local_addr().unwrap())), ("down", failing.url())];
    let configs = service["spec"]["dynamicConfig"]["configs"].as_array_mut().unwrap();
    configs.extend(urls.map(|(name, url)| json!({ "name": name, "upstream": { "url": url } })));
    gateway.apply(&[service]).await;

    let answered = gateway.ask(&chat("gpt-ok").saying("I am eve@example.com")).await;
    assert!(answered.status == 200 && answered.text().contains(TEXT), "{}", answered.text());
    // It accepts no connection before the caller has the whole answer.
    let slow = Upstream::at(listener, |_| answer("200 OK", &[], r#"{"action": "DENY"}"#));
    assert_eq!(found(&gateway, &answered).await, "GUARD down UNKNOWN, GUARD slow DENIED");
    let asked: Value = serde_json::from_slice(&slow.only().body).unwrap();
    assert!(asked["texts"].to_string().contains("I am [REDACTED:email]") && asked["model"] == "gpt-ok", "{asked}");
    assert_eq!(gateway.info(&answered).await["usage"]["outputTokens"], 50);
}
