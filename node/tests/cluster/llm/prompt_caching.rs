//! Conversations are cached at providers that need marks, and stay with the account that has their cache.

use std::time::Duration;

use serde_json::{Value, json};

use crate::{
    fixtures::llm::{Ctl, assert_refused, count},
    support::{
        llm::{
            Gateway,
            ask::{Ask, Format, chat, post_json},
            budget, with,
        },
        provider::{Provider, Usage, Vendor},
    },
};

const CLAUDE: &str = "anthropic/claude-sonnet-5";

/// The mocks cache, and serve as these providers.
async fn serving(llm: Value) -> Gateway {
    let gateway = Gateway::start().await;
    for provider in [&gateway.openai, &gateway.anthropic, &gateway.bedrock] {
        provider.behave("ok");
        provider.cache_prompts();
    }
    let anthropic = gateway.anthropic.url();
    let bearer = json!({ "bearer": { "fromSecret": "anthropic-key" } });
    let providers = json!([
        { "type": "ANTHROPIC", "url": anthropic, "fromSecret": "anthropic-key" },
        { "type": "VERTEX", "url": format!("{anthropic}/v1/projects/p/locations/global"), "auth": bearer },
        { "type": "BEDROCK", "url": gateway.bedrock.url(), "fromSecret": "aws-key" },
        { "type": "OPENROUTER", "url": gateway.openai.url(), "fromSecret": "openai-key" },
    ]);
    gateway.apply(&[gateway.service("ai", with(llm, json!({ "providers": providers })))]).await;
    gateway
}

/// The messages of a conversation's turn, counted from 0. The first has about 2,000 tokens.
fn history(format: Format, topic: &str, turn: usize) -> Value {
    let message = |index: usize| {
        let text = format!("Part {index} about {topic}. ").repeat(if index == 0 { 400 } else { 10 });
        match format {
            Format::Gemini => json!({ "role": (["user", "model"][index % 2]), "parts": [{ "text": text }] }),
            _ => json!({ "role": (["user", "assistant"][index % 2]), "content": text }),
        }
    };
    (0..=2 * turn).map(message).collect()
}

fn turn(format: Format, model: &str, topic: &str, turn: usize) -> Ask {
    let name = match format {
        Format::Responses => "input",
        Format::Gemini => "contents",
        _ => "messages",
    };
    format.ask(model).with(json!({ name: history(format, topic, turn) }))
}

fn last(provider: &Provider) -> Usage {
    provider.usages().pop().unwrap()
}

async fn used(gateway: &Gateway, provider: &Provider, ask: Ask) -> Usage {
    let answer = gateway.ask(&ask).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
    last(provider)
}

/// Of three turns, the first pays nothing for a cache, the second writes it, and the third reads it.
#[track_caller]
fn assert_cached(provider: &Provider, case: &str) {
    let usages = provider.usages();
    let [.., first, second, third] = usages[..] else { panic!("{case}: {usages:?}") };
    let found = [first, second, third].map(|usage| (usage.read, usage.written));
    assert_eq!(found, [(0, 0), (0, second.input), (second.input, third.input - second.input)], "{case}");
}

#[tokio::test]
async fn a_conversation_is_cached_from_each_api_at_each_provider() {
    let names = [
        ("at-anthropic", "anthropic", "claude-sonnet-5"),
        ("at-vertex", "vertex", "claude-sonnet-5"),
        ("at-bedrock", "bedrock", "us.anthropic.claude-sonnet-5"),
        ("nova", "bedrock", "us.amazon.nova-pro-v1:0"),
        ("routed", "openrouter", "anthropic/claude-sonnet-5"),
    ];
    let models =
        names.map(|(name, config, model)| json!({ "name": name, "targets": [{ "config": config, "model": model }] }));
    let gateway = serving(json!({ "models": models })).await;
    for (model, config, _) in names {
        let provider = match config {
            "bedrock" => &gateway.bedrock,
            "openrouter" => &gateway.openai,
            _ => &gateway.anthropic,
        };
        for format in [Format::Chat, Format::Responses, Format::Gemini] {
            let case = format!("{format:?} {model}");
            for index in 0..3 {
                used(&gateway, provider, turn(format, model, &case, index).streamed(index == 1)).await;
            }
            assert_cached(provider, &case);
        }

        let case = format!("Ollama {model}");
        for index in 0..3 {
            let body = json!({ "model": model, "stream": false, "messages": history(Format::Chat, &case, index) });
            let answer = gateway.call(post_json("ai", "/api/chat", body.to_string()).token(&gateway.ann)).await;
            assert_eq!(answer.status, 200, "{}", answer.text());
        }
        assert_cached(provider, &case);
    }
}

#[tokio::test]
async fn a_conversation_that_the_gateway_stores_is_cached() {
    let gateway = serving(json!({})).await;
    let mut previous = Value::Null;
    for text in ["A long question. ".repeat(500), "More".to_owned(), "Again".to_owned()] {
        let ask = Format::Responses.ask(CLAUDE).saying(&text).with(json!({ "previous_response_id": previous }));
        previous = gateway.ask(&ask).await.json()["id"].take();
    }
    assert_cached(&gateway.anthropic, "stored");
}

#[tokio::test]
async fn the_cache_outlasts_a_turn_of_many_blocks_but_not_five_idle_minutes() {
    let gateway = serving(json!({})).await;
    let claude = &gateway.anthropic;
    let second = used(&gateway, claude, turn(Format::Chat, CLAUDE, "blocks", 1)).await;

    let mut messages = history(Format::Chat, "blocks", 2);
    messages[4]["content"] = vec![json!({ "type": "text", "text": "One more." }); 30].into();
    let long = chat(CLAUDE).with(json!({ "messages": messages }));
    claude.advance(Duration::from_secs(299));
    let answer = gateway.ask(&long).await;
    assert_eq!(last(claude).read, second.input);
    assert_eq!(answer.json()["usage"]["prompt_tokens_details"]["cached_tokens"], second.input);
    assert_eq!(answer.header("x-octelium-dropped"), None);

    claude.advance(Duration::from_secs(300));
    assert_eq!(used(&gateway, claude, long).await.read, 0);
}

#[tokio::test]
async fn a_ceiling_reserves_for_the_write() {
    let gateway = serving(json!({ "plugins": [budget("day", json!({ "budget": "100", "estimate": "BOUND" }))] })).await;
    let ask = turn(Format::Chat, CLAUDE, "ceilings", 1).max(50);
    let info = gateway.info(&gateway.ask(&ask).await).await;
    assert_eq!(count(&info["budgets"][0]["charged"]), count(&info["cost"]));
    assert!(last(&gateway.anthropic).written > 0);

    // With a write that costs a thousand times as much as input, a dollar pays for the input alone.
    let price = json!({ "input": "1", "output": "1", "cacheWrite": "1000" });
    let models =
        json!([{ "name": "dear", "targets": [{ "config": "anthropic", "model": "claude-sonnet-5", "price": price }] }]);
    let plugins = [budget("day", json!({ "budget": "1", "estimate": "BOUND" }))];
    let gateway = serving(json!({ "models": models, "plugins": plugins })).await;
    let refused = gateway.ask(&turn(Format::Chat, "dear", "ceilings", 1).max(50)).await;
    assert_refused(&refused, 429, "octelium_budget_exceeded");
}

#[tokio::test]
async fn the_flag_and_a_targets_own_mark_turn_it_off() {
    let defaults = json!({ "cache_control": { "type": "ephemeral", "ttl": "1h" } });
    let target = json!({ "config": "anthropic", "model": "claude-sonnet-5", "defaults": defaults });
    let gateway = serving(json!({ "models": [{ "name": "hour", "targets": [target] }] })).await;
    let claude = &gateway.anthropic;
    used(&gateway, claude, turn(Format::Chat, "hour", "defaults", 1)).await;
    assert_eq!(claude.last_json().to_string().matches("cache_control").count(), 1);

    let Some(ctl) = Ctl::new(&gateway).await else { return };
    for (flag, is_cached) in [("--disable-auto-caching", false), ("--disable-auto-caching=false", true)] {
        ctl.run(&format!("set service ai {flag}")).await;
        for (model, provider) in [(CLAUDE, claude), ("openrouter/anthropic/claude-sonnet-5", &gateway.openai)] {
            let usage = used(&gateway, provider, turn(Format::Chat, model, flag, 1)).await;
            assert_eq!(usage.written > 0, is_cached, "{flag} {model}");
        }
    }
}

#[tokio::test]
async fn a_conversation_stays_with_its_account_on_every_node() {
    let gateway = Gateway::three().await;
    let accounts = [Provider::start(Vendor::Anthropic).await, Provider::start(Vendor::Anthropic).await];
    let service = |choose: &str, is_disabled: bool| {
        let provider = |name: &str, account: &Provider| json!({ "type": "ANTHROPIC", "name": name, "url": account.url(), "fromSecret": "anthropic-key" });
        let targets = ["one", "two"].map(|name| json!({ "config": name, "model": "claude-sonnet-5" }));
        let llm = json!({
            "providers": [provider("one", &accounts[0]), provider("two", &accounts[1])],
            "models": [{ "name": "claude", "choose": choose, "targets": targets }],
            "disableAutoCaching": is_disabled,
        });
        gateway.service("ai", llm)
    };
    let served = async |topic: usize, index: usize| {
        let answer = gateway.ask(&turn(Format::Chat, "claude", &topic.to_string(), index).on(index % 3)).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        answer.header("x-octelium-model").unwrap().to_owned()
    };
    let moves = async || {
        let mut moves = 0;
        for topic in 0..30 {
            let first = served(topic, 0).await;
            moves += usize::from(served(topic, 1).await != first || served(topic, 2).await != first);
        }
        moves
    };

    gateway.apply(&[service("WEIGHT", false)]).await;
    assert_eq!(moves().await, 0);
    assert!(accounts.iter().all(|account| account.calls() > 0), "the conversations are shared");
    gateway.apply(&[service("WEIGHT", true)]).await;
    assert!(moves().await > 0);

    // One request in twenty tries the slower account, but no later turn does.
    gateway.apply(&[service("FASTEST", false)]).await;
    accounts[0].behave("slow-1000-ok");
    let asked = async |index: usize| gateway.ask(&turn(Format::Chat, "claude", "speed", index).stream()).await.status;
    for _ in 0..2 {
        gateway.ask(&chat("claude").stream()).await;
    }
    let before = accounts[0].calls();
    for index in 1..60 {
        assert_eq!(asked(index).await, 200);
    }
    assert!(accounts[0].calls() <= before + 1, "only a target that wasn't measured yet gets a turn");
}
