//! `get usage -o focus`, and `check bill --file`. The tests of `octelium-bill` have the clouds' wording and the kinds of files.

use std::fs;

use serde_json::json;

use crate::{
    fixtures::llm::{
        Ctl,
        bills::{assert_rows, run, start},
    },
    support::{
        bills::prompt,
        llm::{Gateway, ask::chat},
    },
};

/// It costs $0.62 at Sonnet, $1.55 at Opus and $0.2625 at GPT-5.4 mini.
async fn call(gateway: &Gateway, model: &str) {
    let answer = gateway.ask(&chat(model).saying(&prompt([100_000, 100_000, 0, 40_000], 0, false))).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
}

/// Saves a file, and returns its path.
fn save(gateway: &Gateway, name: &str, text: &str) -> String {
    let path = gateway.nodes[0].path(name);
    fs::write(&path, text).unwrap();
    path.display().to_string()
}

#[tokio::test]
async fn the_gateways_own_export_shows_no_difference() {
    let (gateway, _biller) = start(json!({})).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    for model in ["smart", "anthropic/claude-sonnet-5", "openai/gpt-5.4-mini"] {
        call(&gateway, model).await;
    }
    let export = ctl.run("get usage -o focus").await;
    assert!(export.lines().next().unwrap().ends_with(",x_User,x_Team,x_Key"), "{export}");
    assert_eq!(export.matches("(not an invoice)").count(), 3, "{export}");
    let line = format!("check bill anthropic --since today --file {}", save(&gateway, "usage.csv", &export));

    let found = run(&ctl, &format!("{line} --partial")).await;
    assert_rows(&found, 0, &["claude-opus-5 1.55 1.55 0.0 %", "claude-sonnet-5 0.62 0.62 0.0 %"]);
    assert!(found.errors.contains("own record, not a provider's bill"), "{}", found.errors);

    call(&gateway, "smart").await;
    let found = run(&ctl, &line).await;
    assert!(found.code == 2 && found.errors.contains("no day is complete"), "{}", found.errors);

    for flags in ["--by group", "--top 1"] {
        assert_eq!(run(&ctl, &format!("get usage -o focus {flags}")).await.code, 2);
    }
}

#[tokio::test]
async fn a_file_is_compared_and_the_remedy_names_it() {
    let (gateway, _biller) = start(json!({})).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    call(&gateway, "openai/gpt-5.4-mini").await;

    let period = format!("{day}T00:00:00Z,{day}T01:00:00Z", day = chrono::Utc::now().date_naive());
    let rows = [
        "0.075,gpt-5.4-mini input tokens,0.1",
        "7.5E-3,gpt-5.4-mini cached input tokens,0.1",
        "0.18,Small one output tokens,0.04",
        "5,gpt-5.5 input tokens,1",
    ];
    let header = "BilledCost,ChargeDescription,PricingQuantity,PricingUnit,BillingCurrency,ChargePeriodStart,ChargePeriodEnd,\
        ChargeCategory,ServiceName,ProviderName";
    let lines = rows.map(|row| format!("{row},1M Tokens,USD,{period},Usage,API,OpenAI\n")).concat();
    let later = "0,Storage,1,GB,USD,2999-01-01T00:00:00Z,2999-01-02T00:00:00Z,Usage,Disks,Other";
    let path = save(&gateway, "bill.csv", &format!("{header}\n{lines}{later}\n"));

    let line = format!("check bill openai --since today --partial --file {path}");
    let found = run(&ctl, &line).await;
    assert!(found.errors.contains("the model of `Small one output tokens` can't be told"), "{}", found.errors);

    let found = run(&ctl, &format!("{line} --map Small=gpt-5.4-mini")).await;
    assert_rows(&found, 1, &["gpt-5-5 5.00 0.00 5.00 used outside this gateway", "gpt-5.4-mini 0.2625 0.2625 0.0 %"]);
    let remedy = found.out.lines().find_map(|line| line.strip_prefix("  octeliumctl ")).unwrap();
    assert!(run(&ctl, &remedy.replace('\'', "")).await.out.starts_with("DAY "), "{remedy}");

    let workbook = save(&gateway, "bill.xlsx", "PK\x03\x04");
    let second_part = save(&gateway, "export-00002.csv", header);
    for (flags, expected) in [
        (format!("openai --file {workbook}"), "bill.xlsx: it is an Excel workbook"),
        (format!("openai --file {second_part}"), "export-00001 is missing"),
        (format!("openai --file {path} {path}"), "it repeats the rows of an earlier file"),
        ("bedrock".to_owned(), "give its export in FOCUS with --file"),
    ] {
        let found = run(&ctl, &format!("check bill {flags} --since today")).await;
        assert!(found.code == 2 && found.errors.contains(expected), "{}", found.errors);
    }
}
