//! Which target is tried first.

use futures_util::{StreamExt, stream};
use serde_json::{Value, json};

use crate::support::{
    llm::{
        Gateway,
        ask::{Ask, chat},
        model, with,
    },
    provider::{Provider, Vendor},
};

/// A gateway whose configurations `p0`, `p1` and `p2` are providers of their own.
async fn start(model: Value) -> (Gateway, Vec<Provider>) {
    let (gateway, mut providers) = (Gateway::start().await, Vec::new());
    let mut ai = gateway.service("ai", json!({ "models": [model] }));
    for index in 0..3 {
        providers.push(Provider::start(Vendor::Own).await);
        let config = json!({ "name": format!("p{index}"), "upstream": { "url": providers[index].url() } });
        ai["spec"]["dynamicConfig"]["configs"].as_array_mut().unwrap().push(config);
    }
    gateway.apply(&[ai]).await;
    (gateway, providers)
}

/// Who answered each of `count` requests, of which eight run at once.
async fn answered(gateway: &Gateway, count: usize, ask: impl Fn(usize) -> Ask) -> Vec<String> {
    let one = async |index| {
        let answer = gateway.ask(&ask(index)).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        answer.header("x-octelium-model").unwrap()[..2].to_owned()
    };
    stream::iter(0..count).map(one).buffered(8).collect().await
}

fn share(answered: &[String], config: &str) -> usize {
    answered.iter().filter(|name| *name == config).count()
}

#[tokio::test]
async fn f10_the_fastest_gets_most_requests_and_a_change_is_followed() {
    let (gateway, providers) = start(with(model("ok", &["p0", "p1"]), json!({ "choose": "FASTEST" }))).await;
    let ask = |_| chat("ok").stream();
    providers[0].behave("slow-300-ok");
    let fast = share(&answered(&gateway, 1000, ask).await, "p1");
    assert!((900..=990).contains(&fast), "{fast}");
    providers[0].behave("ok");
    providers[1].behave("slow-300-ok");
    let fast = share(&answered(&gateway, 400, ask).await[200..], "p0");
    assert!(fast >= 170, "{fast}");
}

#[tokio::test]
async fn f11_the_cheapest_depends_on_the_request() {
    let target = |config, input, output| json!({ "config": config, "price": { "input": input, "output": output } });
    let targets = [target("p0", "1", "100"), target("p1", "10", "1")];
    let (gateway, _providers) = start(json!({ "name": "ok", "choose": "CHEAPEST", "targets": targets })).await;
    // The gateway learns that answers are short, whatever their maximum.
    answered(&gateway, 40, |_| chat("ok").max(32_000)).await;
    assert_eq!(answered(&gateway, 1, |_| chat("ok").max(32_000)).await, ["p1"]);
    assert_eq!(answered(&gateway, 1, |_| chat("ok").max(32_000).saying(&"word ".repeat(8_000))).await, ["p0"]);
}

#[tokio::test]
async fn f12_a_conversation_stays_at_its_target_while_that_is_well() {
    let sticky = json!({ "choose": "WEIGHT", "stickyTo": "ctx.request.llm.texts[0]" });
    let (gateway, providers) = start(with(model("ok", &["p0", "p1", "p2"]), sticky)).await;
    let round = async || answered(&gateway, 300, |index| chat("ok").saying(&format!("topic {index}"))).await;
    let first = round().await;
    assert!(["p0", "p1", "p2"].iter().all(|config| (55..=145).contains(&share(&first, config))), "{first:?}");
    for _ in 1..5 {
        assert_eq!(round().await, first);
    }
    providers[1].behave("s500");
    let after = round().await;
    assert!(first.iter().zip(&after).all(|(first, after)| (first == "p1") != (first == after)), "{first:?} {after:?}");
    assert!(["p0", "p2"].iter().all(|config| share(&after, config) > share(&first, config)), "both take a part");
}

#[tokio::test]
async fn weights_are_shares() {
    let targets = json!([{ "config": "p0", "weight": 4 }, { "config": "p1" }]);
    let (gateway, _providers) = start(json!({ "name": "ok", "choose": "WEIGHT", "targets": targets })).await;
    // Six standard deviations to either side.
    let heavy = share(&answered(&gateway, 400, |_| chat("ok")).await, "p0");
    assert!((272..=368).contains(&heavy), "{heavy}");
}
