//! What people do with an AI gateway, with their manifests (`jobs/`) and commands. Only addresses and dates are replaced.

use serde_json::{Value, json};

use crate::{
    fixtures::llm::{Ctl, assert_refused, counters, usage::report},
    support::{
        http::get,
        llm::{
            Gateway,
            ask::{Format, chat, post_json},
            person,
        },
        manifest::service,
        provider::{Provider, TEXT, Vendor},
        until,
        upstream::Upstream,
    },
};

const MODELS: &str = include_str!("jobs/1.yaml");
const AGENT: &str = include_str!("jobs/2.yaml");
const POLICY: &str = include_str!("jobs/3.yaml");
const BUDGETS: &str = include_str!("jobs/4.yaml");
const FALLBACK: &str = include_str!("jobs/5.yaml");

#[tokio::test]
async fn jobs_1_and_3_one_address_for_all_models_and_rules_for_who_uses_which() {
    let (gateway, own) = (Gateway::start().await, Provider::start(Vendor::Own).await);
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    ctl.apply(&[POLICY, MODELS], Some(&own)).await;
    let (eve, bot) = (person(&gateway.api, "eve", &["engineers"]).await, gateway.api.caller("bot").await);

    assert_eq!(gateway.ask(&chat("fast")).await.json()["choices"][0]["message"]["content"], TEXT);
    assert_eq!(gateway.openai.last_json()["model"], "gpt-5-mini");
    let embed = post_json("ai", "/v1/embeddings", r#"{"model":"embed","input":"hi"}"#);
    assert_eq!(gateway.call(embed.token(&gateway.ann)).await.header("x-octelium-model"), Some("own/all-MiniLM-L6-v2"));
    let claude = Format::Messages.ask("claude-sonnet-5");
    assert_eq!(gateway.ask(&claude).await.status, 403);
    assert_eq!(gateway.ask(&claude.by(&eve)).await.json()["content"][0]["text"], TEXT);
    let hello = r#"{"model":"claude-sonnet-5","messages":[{"role":"user","content":"hello"}]}"#;
    let answer = gateway.call(post_json("ai", "/v1/chat/completions", hello).token(&eve)).await;
    assert_eq!(answer.json()["choices"][0]["message"]["content"], TEXT);

    let searching = Format::Responses.ask("fast").with(json!({ "tools": [{ "type": "web_search" }] }));
    for (ask, status) in [(searching.clone(), 200), (searching.by(&bot), 403), (chat("fast").by(&bot), 200)] {
        assert_eq!(gateway.ask(&ask).await.status, status, "{ask:?}");
    }
    for (token, names) in
        [(&gateway.ann, "embed fast"), (&bot, "embed fast"), (&eve, "claude-opus-5 claude-sonnet-5 embed fast")]
    {
        let list = gateway.call(get("ai", "/v1/models").token(token)).await.json();
        let mut listed: Vec<_> =
            list["data"].as_array().unwrap().iter().filter_map(|model| model["id"].as_str()).collect();
        listed.sort_unstable();
        assert_eq!(listed.join(" "), names);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_2_l13_a_key_does_one_thing_until_it_is_locked() {
    let (gateway, own, other) = (Gateway::three().await, Provider::start(Vendor::Own).await, Upstream::ok().await);
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    ctl.apply(&[POLICY, MODELS, AGENT], Some(&own)).await;
    let token = ctl.agent_token().await;
    gateway.apply(&[service("other", &other.url(), json!({}))]).await;
    for node in 0..3 {
        assert_eq!(gateway.ask(&chat("fast").by(&token).on(node)).await.status, 200);
    }
    for name in ["embed", "smart"] {
        assert_refused(&*gateway.ask(&chat(name).by(&token)).await, 403, "octelium_unauthorized");
    }
    assert_eq!(gateway.call(get("other", "/").token(&token)).await.status, 403);
    assert_eq!(gateway.call(get("ai", "/v1/models").token(&token)).await.json()["data"].as_array().unwrap().len(), 1);
    ctl.run("lock credential ci-agent").await;
    for node in 0..3 {
        let ask = chat("fast").by(&token).on(node);
        until("the key to be refused", async || (gateway.ask(&ask).await.status == 401).then_some(())).await;
    }
}

#[tokio::test]
async fn jobs_4_and_10_budgets_hold_and_reports_say_who_spent_what() {
    crate::support::calendar::avoid_midnight_in_berlin().await;
    let gateway = Gateway::start().await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    ctl.apply(&[POLICY, BUDGETS, AGENT], None).await;
    let (rae, agent) = (person(&gateway.api, "rae", &["team-red"]).await, ctl.agent_token().await);
    gateway.openai.behave("use-40000-10000");
    let answer = gateway.ask(&chat("fast").by(&rae).max(10_000)).await;
    assert_eq!(answer.header("x-octelium-cost").unwrap().parse(), Ok(0.03));
    let budgets = gateway.info(&answer).await["budgets"].take();
    let charged = |budget: &Value| (budget["plugin"].as_str().unwrap().to_owned(), budget["charged"].as_u64().unwrap());
    let expected =
        [("red-month", 30_000), ("key-day", 30_000), ("user-minute", 50_000)].map(|(name, sum)| (name.to_owned(), sum));
    assert_eq!(budgets.as_array().unwrap().iter().map(charged).collect::<Vec<_>>(), expected);
    let period = counters(&gateway.api).await.into_iter().find(|counter| counter.plugin == "red-month").unwrap().period;
    let table = ctl.run("ratelimit get ai.default --plugin red-month").await;
    assert!(table.contains(&format!("2000.00 USD in {period}")) && table.contains("team-red"), "{table}");

    // At $2 for a million tokens of output, this may cost more than a WORKLOAD is allowed.
    assert_eq!(gateway.ask(&chat("fast").by(&agent).max(300_000)).await.status, 403);
    gateway.openai.behave("use-0-10000000");
    assert_eq!(gateway.ask(&chat("fast").by(&agent).max(100)).await.status, 200);
    let refused = gateway.ask(&chat("fast").by(&agent).max(100)).await;
    assert!(refused.status == 429 && refused.text().contains("key-day"), "{}", refused.text());
    assert_eq!(ctl.run("ratelimit reset ai.default --plugin key-day --key ci-agent").await, "1 counter reset\n");
    let refused = gateway.ask(&chat("fast").by(&agent).max(100)).await;
    assert!(refused.status == 429 && refused.text().contains("user-minute"), "{}", refused.text());

    report(&gateway, &[], 2).await;
    let table = ctl.run("usage get --by group,model --since 2020-12-01").await;
    let row = |group: &str| table.lines().find(|line| line.contains(group)).unwrap_or_else(|| panic!("{table}"));
    assert!(row("team-red").contains("0.03") && row("agents").contains("20"), "{table}");
    let found = ctl.json("usage get --by user --service ai --key ci-agent -o json").await.to_string();
    assert!(found.contains("ci-agent") && found.contains("10000000") && !found.contains("rae"), "{found}");
    assert!(!ctl.run("usage get --by user --until 2020-12-01 -o csv").await.contains("rae"));
}

#[tokio::test]
async fn job_5_a_provider_fails_and_callers_do_not_notice() {
    let gateway = Gateway::start().await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let own = Provider::start(Vendor::Own).await;
    ctl.apply(&[POLICY, FALLBACK], Some(&own)).await;
    let eu = person(&gateway.api, "eva", &["eu"]).await;
    // Each Session has its own first target, so every provider gets its turn to be the only one that is well.
    let mocks = [&gateway.anthropic, &gateway.bedrock, &own];
    for (well, target) in
        ["anthropic/claude-sonnet-5", "bedrock/anthropic.claude-sonnet-5", "own/qwen3-32b"].into_iter().enumerate()
    {
        mocks.iter().enumerate().for_each(|(index, mock)| mock.behave(if index == well { "ok" } else { "s529" }));
        for format in [Format::Chat, Format::Responses, Format::Messages] {
            let answer = gateway.ask(&format.ask("fast").stream().by(&eu)).await;
            assert_eq!(
                (answer.header("x-octelium-model"), answer.text().contains("café")),
                (Some(target), true),
                "{}",
                answer.text()
            );
        }
    }
    assert!(gateway.bedrock.last().header("authorization").unwrap().starts_with("AWS4-HMAC-SHA256"));

    own.behave("s529");
    gateway.bedrock.behave("ok");
    assert_eq!(gateway.ask(&Format::Messages.ask("fast")).await.status, 529, "ann isn't in the Group eu");
    let table = ctl.run("upstream get ai").await;
    assert!(["anthropic", "bedrock", "qwen3-32b", "OVERLOADED"].iter().all(|word| table.contains(word)), "{table}");
}

#[tokio::test]
async fn an_api_key_calls_a_model_and_is_named_in_the_report() {
    let gateway = Gateway::serving(json!({})).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let printed = ctl.run("create key laptop --user ann --expire-in 90d").await;
    let key = printed.split_whitespace().max_by_key(|word| word.len()).unwrap();
    let answer = gateway.call(Format::Messages.to("ok").anonymous().header("X-Api-Key", key)).await;
    assert_eq!(answer.status, 200, "{printed}");
    assert_eq!(report(&gateway, &["user", "key"], 1).await.rows[0].names, ["ann", "laptop"]);
}
