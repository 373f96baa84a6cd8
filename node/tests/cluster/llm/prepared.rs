//! A node that remembers what calls have in common sends, charges and records the same as one that doesn't. `PREPARED_SEED` picks
//! other calls and changes.

use serde_json::{Value, json};

use crate::{
    fixtures::llm::usage::report,
    support::{
        api::deletion,
        dice::Dice,
        http::{Connection, get},
        llm::{
            Gateway,
            ask::{Ask, Format},
            with,
        },
        manifest::{only, resource, rule},
        until,
    },
};

const ROUNDS: usize = 24;
const CALLS: usize = 4;
/// The members of a record that differ between two clusters, or with the time.
const UNLIKE: [&str; 18] = [
    "id",
    "uid",
    "requestId",
    "upstreamRequestId",
    "traceId",
    "spanId",
    "connectionID",
    "versions",
    "actorRef",
    "sessionRef",
    "userAgent",
    "createdAt",
    "startedAt",
    "endedAt",
    "duration",
    "start",
    "timeToFirstToken",
    "left",
];

enum Change {
    Service { llm: Value, rule_name: &'static str },
    Apply(Value),
    DeleteBudget(&'static str),
}

impl Change {
    fn service(dice: &mut Dice) -> Self {
        let mut target = |config: &str, models: &[&str]| {
            let own = dice.pick(&[
                r#"{}"#,
                r#"{ "omit": ["top_p"] }"#,
                r#"{ "defaults": { "temperature": 0.5 } }"#,
                r#"{ "maxOutputTokens": 30 }"#,
                r#"{ "baseModel": "gpt-5-mini" }"#,
            ]);
            let price = json!({ "input": dice.pick(&["1", "2"]), "output": dice.pick(&["10", "30"]) });
            with(json!({ "config": config, "model": dice.pick(models), "price": price }), own.parse().unwrap())
        };
        let models = json!([
            { "name": "fast", "targets": [target("oai", &["gpt-ok", "ok"])] },
            { "name": "pair", "targets": [target("ant", &["claude-ok"]), target("oai", &["gpt-ok"])] },
        ]);
        Self::Service { llm: json!({ "models": models }), rule_name: dice.pick(&["everybody", "all"]) }
    }

    fn user(name: &str, groups: &[&str]) -> Self {
        Self::Apply(resource("User", name, json!({ "type": "HUMAN", "groups": groups })))
    }

    fn any(dice: &mut Dice) -> Self {
        let amount = dice.pick(&[100, 200, 300]);
        let budget = |name, spec| Self::Apply(resource("Budget", name, with(json!({ "every": "MONTH" }), spec)));
        let group = dice.pick(&["staff", "red"]);
        match dice.below(8) {
            0 | 1 => Self::service(dice),
            2 => budget(group, json!({ "for": { "group": group }, "total": amount })),
            3 => budget("people", json!({ "perUser": amount, "perEndUser": 50 })),
            4 => budget("claude", json!({ "total": amount, "models": ["claude-ok"] })),
            5 => Self::DeleteBudget(dice.pick(&["people", "claude", group])),
            6 => Self::user(dice.pick(&["eve", "joe"]), &[group]),
            _ => Self::user("ann", dice.pick(&[&["staff", "red"][..], &["red", "staff"], &["staff"]])),
        }
    }

    async fn make(&self, gateway: &Gateway) {
        let document = match self {
            Self::Service { llm, rule_name } => {
                let rules = only(&[with(rule("ALLOW", "true"), json!({ "name": rule_name }))]);
                let mut service = gateway.service("ai", llm.clone());
                service["spec"] = with(service["spec"].take(), rules);
                service
            }
            Self::Apply(document) => document.clone(),
            Self::DeleteBudget(name) => {
                gateway.api.core().delete_budget(deletion(name)).await.ok(); // it may not exist
                resource("Group", "red", json!({}))
            }
        };
        gateway.apply(&[document]).await;
    }
}

/// There are few kinds, so that most calls find what an earlier one has left.
fn any_call(dice: &mut Dice) -> Ask {
    let (format, model) = dice.pick(&[(Format::Chat, "fast"), (Format::Chat, "fast"), (Format::Messages, "pair")]);
    let ask = format.ask(model).saying(dice.pick(&["hi", "a longer question"])).max(50);
    match dice.below(10) {
        0 => ask.streamed(true),
        1 => ask.max(20),
        2 => ask.with(json!({ "top_p": 0.5 })),
        3 if format == Format::Chat => ask.with(json!({ "user": dice.pick(&["kim", "lee"]) })),
        _ => ask,
    }
}

fn comparable(value: &mut Value) {
    match value {
        Value::Object(members) => {
            members.retain(|name, _| !UNLIKE.contains(&name.as_str()));
            members.values_mut().for_each(comparable);
        }
        Value::Array(items) => items.iter_mut().for_each(comparable),
        _ => {}
    }
}

/// What the provider got, and the record with its charges.
async fn outcome(gateway: &Gateway, ask: &Ask, is_ann: bool) -> (String, String, Value) {
    let answer = gateway.ask(&ask.clone().by(if is_ann { &gateway.ann } else { &gateway.bob })).await;
    assert_eq!(answer.status, 200, "{}", answer.text());

    let sent = gateway.provider(ask.format).last();
    let mut record = gateway.record(&answer).await;
    comparable(&mut record);
    // A stream tops its reservations up as its events happen to arrive.
    let llm = &mut record["entry"]["info"]["llm"];
    if llm["stream"] == true {
        llm["budgets"].as_array_mut().into_iter().flatten().for_each(|budget| budget["reserved"] = Value::Null);
    }
    (sent.target, String::from_utf8(sent.body).unwrap(), record)
}

async fn has_prepared_calls(gateway: &Gateway) -> bool {
    let mut connection = Connection::plain(gateway.nodes[0].process().metrics.unwrap()).await;
    let page = connection.call(&get("metrics", "/metrics")).await.text();
    page.lines()
        .any(|line| line.starts_with(r#"octelium_pool_used{octelium_pool="prepared_calls""#) && !line.ends_with(" 0.0"))
}

#[tokio::test]
async fn remembering_changes_nothing_that_is_sent_charged_or_recorded() {
    let seed = std::env::var("PREPARED_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut dice = Dice(seed);
    let (with_it, without) =
        tokio::join!(Gateway::start(), Gateway::with(&[], &[("TEST_WITHOUT_PREPARED_CALLS", "1")]));

    for round in 0..ROUNDS {
        let change = match round {
            0 => Change::service(&mut dice),
            // The smaller Group pays, so this changes ann's payer and nothing else of hers.
            1 => Change::user("eve", &["staff"]),
            _ => Change::any(&mut dice),
        };
        tokio::join!(change.make(&with_it), change.make(&without));
        for _ in 0..CALLS {
            let ask = any_call(&mut dice);
            let is_ann = dice.below(4) > 0;
            let (found, expected) = tokio::join!(outcome(&with_it, &ask, is_ann), outcome(&without, &ask, is_ann));
            assert_eq!(found, expected, "seed {seed}, round {round}: {ask:?}");
        }
    }

    let usage = async |gateway| report(gateway, &["user", "payer", "model"], (ROUNDS * CALLS) as u64).await.rows;
    assert_eq!(usage(&with_it).await, usage(&without).await);
    until("a prepared call", async || {
        with_it.ask(&Format::Chat.ask("fast")).await;
        has_prepared_calls(&with_it).await.then_some(())
    })
    .await;
    assert!(!has_prepared_calls(&without).await);
}

#[tokio::test]
async fn a_tool_that_a_message_adds_keeps_the_choice_of_tools() {
    let gateway = Gateway::start().await;
    Change::service(&mut Dice(1)).make(&gateway).await;
    let tool = json!({ "type": "function", "function": { "name": "read", "parameters": { "type": "object" } } });

    for (added, expected) in [(json!([]), Value::Null), (json!([tool]), json!("none")), (json!([]), Value::Null)] {
        let messages = json!([{ "role": "user", "content": "hi", "tools": added }]);
        let ask = Format::Chat.ask("fast").with(json!({ "messages": messages, "tools": [], "tool_choice": "none" }));
        let (_, sent, _) = outcome(&gateway, &ask, true).await;
        assert_eq!(sent.parse::<Value>().unwrap()["tool_choice"], expected, "{sent}");
    }
}
