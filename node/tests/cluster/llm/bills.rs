//! `check bill`, against providers that bill the calls that they have served. Those are today's, so most checks are `--partial`.

mod month;

use serde_json::{Value, json};

use crate::fixtures::llm::{
    Ctl,
    bills::{assert_rows, check, run, service, start},
};
use crate::support::{
    bills::{ADMIN_KEY, Biller, Fault, Served, prompt, today},
    llm::{
        Gateway,
        ask::{Ask, Format, chat},
    },
    manifest::resource,
    shell::Run,
    upstream::Upstream,
};

const ANTHROPIC: &str = "anthropic --since today --partial";
const OPENAI: &str = "openai --since today --partial";
/// They cost $0.62 at Sonnet, $1.55 at Opus, $0.31 at Haiku, $0.2625 at GPT-5.4 mini and $1.75 at GPT-5.5.
const TOKENS: [u64; 4] = [100_000, 100_000, 0, 40_000];

fn ask(model: &str) -> Ask {
    chat(model).saying(&prompt(TOKENS, 0, false))
}

async fn send(gateway: &Gateway, asks: &[Ask]) {
    for ask in asks {
        let answer = gateway.ask(ask).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
    }
}

/// The printed commands that contain a text.
fn commands<'a>(run: &'a Run, text: &str) -> Vec<&'a str> {
    run.out.lines().filter_map(|line| line.strip_prefix("  ")).filter(|line| line.contains(text)).collect()
}

#[tokio::test]
async fn a_true_bill_shows_no_difference() {
    let cache = json!({ "name": "cache", "condition": { "matchAny": true }, "semanticCache": {} });
    let (gateway, biller) = start(json!({ "plugins": [cache] })).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let searching =
        Format::Messages.ask("anthropic/claude-sonnet-5").saying(&prompt([1_000, 0, 80_000, 500], 3, false));
    let asks = [ask("smart"), ask("smart"), ask("anthropic/claude-opus-5"), searching, ask("openai/gpt-5.4-mini")];
    send(&gateway, &asks).await;
    assert_eq!(biller.upstream.seen().len(), 4, "the gateway's cache has answered one");

    let found = check(&ctl, &biller, ANTHROPIC).await;
    let expected = "\
MODEL             BILLED   RECORDED   DIFFERENCE
claude-opus-5     3.10     3.10       0.0 %
claude-sonnet-5   0.237    0.237      0.0 %
";
    assert_eq!((found.code, &*found.out), (0, expected), "{}", found.errors);
    assert_rows(&check(&ctl, &biller, OPENAI).await, 0, &["gpt-5.4-mini 0.2625 0.2625 0.0 %"]);

    let document: Value = serde_json::from_str(&check(&ctl, &biller, &format!("{OPENAI} -o json")).await.ok()).unwrap();
    assert_eq!((&document["differs"], &document["rows"][0]["billedMicroDollars"]), (&json!(false), &json!(262_500)));
}

#[tokio::test]
async fn four_differences_are_named_and_their_remedies_work() {
    let (gateway, biller) = start(json!({})).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    send(&gateway, &["anthropic/claude-sonnet-5", "smart", "anthropic/claude-haiku-4-5"].map(ask)).await;
    biller.reprice("claude-sonnet-5", 0.8);
    biller.add(Served { project: "lab".into(), requests: 2, ..Served::new("claude-opus-5", [2_000_000, 0, 0, 0]) });
    biller.charge(today(), 200_000);
    biller.forget("claude-haiku-4-5");

    let found = check(&ctl, &biller, ANTHROPIC).await;
    let rest = [
        "claude-sonnet-5 0.496 0.62 -0.124 at a wrong price, from ",
        "code execution 0.20 0.00 0.20 for a charge that this gateway doesn't know, from ",
        "claude-haiku-4-5 0.00 0.31 -0.31 recorded but not billed, from ",
    ];
    assert_rows(&found, 1, &[&["claude-opus-5 11.55 1.55 10.00 used outside this gateway, from "], &rest[..]].concat());

    let pasted = async |text: &str| run(&ctl, commands(&found, text)[0].strip_prefix("octeliumctl ").unwrap()).await;
    assert_rows(&pasted("--workspace gateway").await, 1, &[&["claude-opus-5 1.55 1.55 0.0 %"], &rest[..]].concat());
    assert!(pasted("--by day").await.out.starts_with("DAY "));
    assert!(pasted("get usage").await.ok().contains("claude-haiku-4-5"));

    let piped = commands(&found, "create config")[0].strip_prefix("echo '").unwrap();
    let (table, create) = piped.split_once("' | octeliumctl ").unwrap();
    ctl.run_with(create, table).await;
    pasted("set service").await.ok();
    // This waits until the node goes by all changes.
    gateway.apply(&[resource("Group", "later", json!({}))]).await;
    send(&gateway, &[ask("anthropic/claude-sonnet-5")]).await;
    let found = check(&ctl, &biller, ANTHROPIC).await;
    assert!(found.out.contains("0.992    1.12       -0.124 at a wrong price"), "{}", found.out);
    assert!(found.out.contains("Usage keeps the price of its time") && commands(&found, "config").is_empty());

    let data = gateway.nodes[0].read("access.log");
    assert!(!data.contains(ADMIN_KEY) && data.contains("SummarizeUsage"));
}

#[tokio::test]
async fn the_same_four_are_named_on_openais_bill() {
    let (gateway, biller) = start(json!({})).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    send(&gateway, &["openai/gpt-5.4-mini", "openai/gpt-5.5"].map(ask)).await;
    biller.reprice("gpt-5.4-mini", 2.0);
    biller.add(Served { project: "lab".into(), ..Served::new("gpt-5.4-mini", [4_000_000, 0, 0, 0]) });
    biller.charge(today(), 200_000);
    biller.forget("gpt-5.5");

    let found = check(&ctl, &biller, OPENAI).await;
    let expected = [
        "gpt-5.4-mini 6.53 0.2625 6.00 used outside this gateway, from ",
        "vector store storage 0.20 0.00 0.20 for a charge that this gateway doesn't know",
        "gpt-5.5 0.00 1.75 -1.75 recorded but not billed",
    ];
    assert_rows(&found, 1, &expected);
    assert!(found.out.contains("; 0.2625 at a wrong price, from "), "{}", found.out);
    let table = commands(&found, "create config")[0].split('\'').nth(1).unwrap();
    let rates =
        json!({ "input_cost_per_token": 1.5e-6, "cache_read_input_token_cost": 1.5e-7, "output_cost_per_token": 9e-6 });
    assert_eq!(serde_json::from_str::<Value>(table).unwrap(), json!({ "openai/gpt-5.4-mini": rates }));
    assert_eq!(commands(&found, "--project gateway").len(), 1);
}

#[tokio::test]
async fn other_accounts_own_prices_and_the_priority_tier_are_no_difference() {
    let (gateway, biller) = start(json!({})).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let account =
        |name| json!({ "type": "ANTHROPIC", "name": name, "url": biller.upstream.url(), "fromSecret": "project" });
    let marked_up =
        json!({ "config": "anthropic", "model": "claude-haiku-4-5", "price": { "input": "2", "output": "10" } });
    let models = json!([
        { "name": "resold", "targets": [marked_up] },
        { "name": "smart", "targets": [{ "config": "second", "model": "claude-opus-5" }] },
    ]);
    let providers = json!([account("anthropic"), account("second")]);
    gateway.apply(&service(&biller, json!({ "providers": providers, "models": models }))).await;
    let priority = Format::Messages.ask("anthropic/claude-sonnet-5").saying(&prompt(TOKENS, 0, true));
    send(&gateway, &[ask("resold"), ask("smart"), priority]).await;

    let found = check(&ctl, &biller, &format!("{ANTHROPIC} --provider anthropic --service ai")).await;
    let expected = [
        "claude-opus-5 1.55 0.00 1.55 used through accounts that are left out",
        "claude-haiku-4-5 0.31 0.62 -0.31 at your own price",
        "claude-sonnet-5 0.00 ",
    ];
    assert_rows(&found, 0, &expected);
    assert!(found.out.contains("with a tier whose cost the report leaves out"), "{}", found.out);
    assert!(found.errors.contains("the priority tier") && found.errors.contains("`second` of ai"), "{}", found.errors);
    assert_eq!(check(&ctl, &biller, &format!("{ANTHROPIC} --provider secnod")).await.code, 3);
    assert_eq!(check(&ctl, &biller, &format!("{ANTHROPIC} --workspace gatewya")).await.code, 3);

    // The usage of a removed provider no longer tells its model.
    gateway.apply(&service(&biller, json!({ "models": [models[0]] }))).await;
    let found = check(&ctl, &biller, ANTHROPIC).await;
    assert_rows(&found, 0, &expected);
    assert!(found.errors.contains("were removed, or that you may not see: `second`"), "{}", found.errors);
}

#[track_caller]
fn assert_fails(run: &Run, text: &str) {
    assert!(run.code == 2 && run.out.is_empty() && run.errors.contains(text), "{run:?}");
}

#[tokio::test]
async fn what_a_report_lacks_is_named_and_never_compared() {
    let (gateway, biller) = start(json!({})).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    send(&gateway, &["smart", "anthropic/claude-sonnet-5", "openai/gpt-5.5"].map(ask)).await;

    for provider in ["anthropic", "openai"] {
        let found = check(&ctl, &biller, &format!("{provider} --since 40d")).await;
        assert!(found.errors.contains("compared: the provider's report isn't complete yet"), "{found:?}");
        assert_eq!(found.ok(), "Nothing was billed or recorded\n");
        assert_fails(&check(&ctl, &biller, &format!("{provider} --since today")).await, "--partial");

        let week = format!("{provider} --since 9d --partial");
        biller.fail(Some(Fault::Euros));
        let found = check(&ctl, &biller, &week).await;
        assert!(found.code == 0 && found.errors.contains("isn't compared: the bill is in EUR"), "{found:?}");
        biller.fail(Some(Fault::SecondPage("503 Service Unavailable")));
        assert_fails(&check(&ctl, &biller, &week).await, "page 2 of ");
        biller.fail(Some(Fault::NoCursor));
        assert_fails(&check(&ctl, &biller, &week).await, "names no next page");
        biller.fail(None);
    }
    assert_fails(&check(&ctl, &biller, "openai --month 2020-01").await, "13 months");
    assert_fails(&check(&ctl, &biller, "openai --month 2026-13").await, "such as 2026-12");
}

#[tokio::test]
async fn only_the_provider_gets_the_key() {
    let (gateway, biller) = start(json!({})).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let elsewhere = Upstream::ok().await;
    biller.fail(Some(Fault::Redirect(elsewhere.url())));
    assert_fails(&check(&ctl, &biller, OPENAI).await, "follows no redirect");
    assert!(elsewhere.seen().is_empty());

    let biller = Biller::start().await;
    let line = format!("check bill openai --url {} --admin-key-file", biller.upstream.url());
    assert_fails(&run(&ctl, &format!("{line} {ADMIN_KEY}")).await, "--admin-key-file: ");
    let refused = ctl.output(&format!("{line} -"), "sk-dummy-for-models\n").await;
    let errors = String::from_utf8(refused.stderr).unwrap();
    assert!(errors.contains("must be an administrator's") && !errors.contains("sk-dummy"), "{errors}");

    // Without a key, nothing is sent whatever the URL is.
    for (url, problem) in [("https://ai.octelium.test", "leads to the cluster"), ("http://provider.test", "https")] {
        assert_fails(&run(&ctl, &format!("check bill openai --url {url}")).await, problem);
    }
}
