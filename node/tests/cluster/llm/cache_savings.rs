//! The hit rate and the saving of providers' prompt caches, in usage, tasks and pages.

use octelium_api::control::Usage;
use serde_json::{Value, json};

use crate::{
    fixtures::{
        console::support::{open, visit},
        llm::{Ctl, usage::report},
    },
    support::{
        llm::{
            Gateway,
            ask::{Ask, Format, chat},
        },
        until,
    },
};

/// `claude-ok` costs so many dollars for a million tokens of input, and `gpt-ok` has no price.
fn models(input: f64) -> Value {
    let [input, read, write] = [input, input / 10.0, input * 1.25].map(|rate| rate.to_string());
    let price = json!({ "input": input, "output": "10", "cacheRead": read, "cacheWrite": write });
    json!({ "models": [
        { "name": "claude-ok", "targets": [{ "config": "ant", "price": price }] },
        { "name": "gpt-ok", "targets": [{ "config": "oai" }] },
    ] })
}

async fn caching(llm: Value) -> Gateway {
    let gateway = Gateway::serving(llm).await;
    gateway.anthropic.cache_prompts();
    gateway.openai.cache_prompts();
    gateway
}

/// A call with about 10,000 tokens of instructions before its mark.
fn marked() -> Ask {
    let system = json!([{ "type": "text", "text": "word".repeat(10_000), "cache_control": { "type": "ephemeral" } }]);
    Format::Messages.to("ok").with(json!({ "system": system }))
}

/// The saving in the call's record.
async fn saved(gateway: &Gateway, ask: Ask) -> Option<i64> {
    let exchange = gateway.ask(&ask).await;
    assert_eq!(exchange.status, 200, "{}", exchange.text());
    gateway.info(&exchange).await["cacheSaved"].as_i64()
}

async fn total(gateway: &Gateway, requests: u64) -> Usage {
    report(gateway, &["model"], requests).await.total.unwrap()
}

#[tokio::test]
async fn a_saving_is_net_of_writes_and_outlasts_new_prices_and_a_restart() {
    let mut gateway = caching(models(1.0)).await;
    assert_eq!(saved(&gateway, Format::Messages.to("ok")).await, None);
    let of_write = saved(&gateway, marked()).await.unwrap();
    let tokens = gateway.anthropic.usages()[1].written as i64;
    assert!(tokens >= 10_000 && of_write.abs_diff(-tokens / 4) <= 1, "{of_write} for {tokens}");
    assert_eq!(total(&gateway, 2).await.cache_saved_micro_dollars, of_write);

    let of_read = saved(&gateway, marked().stream()).await.unwrap();
    assert!(of_read.abs_diff(tokens * 9 / 10) <= 1, "{of_read} for {tokens}");
    let before = total(&gateway, 3).await;
    let without_cache = before.input_tokens + 10 * before.output_tokens;
    assert_eq!(before.micro_dollars as i64 + before.cache_saved_micro_dollars, without_cache as i64);
    assert!(before.micro_dollars.abs_diff(gateway.anthropic.billed()) <= 3, "{before:?}");

    gateway.apply(&[gateway.service("ai", models(10.0))]).await;
    gateway.nodes[0].process.take().unwrap().kill().await;
    gateway.nodes[0].restart().await;
    gateway.api = gateway.api_at(0).await;
    assert_eq!(total(&gateway, 3).await, before);

    assert_eq!(saved(&gateway, marked()).await, Some(tokens * 9));
    let after = total(&gateway, 4).await;
    assert_eq!(after.cache_saved_micro_dollars, of_write + of_read + tokens * 9);
    assert_eq!(after.cache_priced_tokens, after.cache_read_tokens + after.cache_write_tokens);
}

#[tokio::test]
async fn commands_and_pages_show_it_and_say_what_is_unknown() {
    let gateway = caching(models(100.0)).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let task = gateway.api.task(&gateway.ann, json!({ "name": "fix" })).await;
    let write = gateway.ask(&marked().by(&task.token)).await;
    saved(&gateway, marked().by(&task.token)).await;
    let write_id = gateway.record(&write).await["metadata"]["id"].as_str().unwrap().to_owned();

    let whole = "49% cached, saved $0.65";
    let described = async || ctl.run(&format!("describe task {}", task.id)).await;
    until("the task's saving", async || described().await.contains(&format!("{whole}\n")).then_some(())).await;
    let why = ctl.run(&format!("why {write_id}")).await;
    assert!(why.contains("0% cached, writes cost $0.25"), "{why}");

    let node = gateway.nodes[0].process();
    let browser = open(&gateway.api, &[node.https], &node.ca_file()).await;
    total(&gateway, 2).await;
    for (path, expected) in [
        ("/spending".to_owned(), whole),
        (format!("/tasks?id={}", task.id), whole),
        (format!("/call?id={write_id}"), "0% cached, writes cost $0.25 extra"),
    ] {
        let page = visit(&browser, &path).await;
        let page = page.text();
        assert!(page.contains(expected) && !page.contains("(partial)"), "{path}: {page}");
    }

    for _ in 0..2 {
        assert_eq!(saved(&gateway, chat("gpt-ok").saying(&"word".repeat(2000))).await, None);
    }
    total(&gateway, 4).await;
    let table = ctl.run("get usage --by model").await;
    let lines: Vec<_> = table.lines().collect();
    assert!(lines[0].ends_with("HIT RATE   SAVED USD") && lines[1].contains("49%        0.65"), "{table}");
    assert!(lines[2].ends_with("50%        unknown") && lines[3].ends_with(" (partial)"), "{table}");
    let unpriced = &ctl.json("get usage --by model -o json").await["rows"][1];
    assert_eq!(unpriced.get("cacheSavedMicroDollars"), Some(&Value::Null));
    assert_eq!(unpriced["cacheUnpricedTokens"], gateway.openai.usages()[1].read);
    let page = visit(&browser, "/spending?by=model").await;
    let page = page.text();
    assert!(page.contains("50% cached, saving unknown") && page.contains("saved $0.65 (partial)"), "{page}");
}
