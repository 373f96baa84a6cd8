//! Tables of prices that operators supply, and requests without a price.

use std::io::Write;

use flate2::{Compression, write::GzEncoder};
use octelium_api::control::LoadPricesRequest;
use serde_json::{Value, json};

use crate::{
    fixtures::llm::{Ctl, assert_refused, manifests::refusal, usage::report},
    support::llm::{Gateway, ask::chat, budget, model},
};

fn table(input: f64) -> String {
    json!({ "groq/ok": { "input_cost_per_token": input, "output_cost_per_token": 4e-6 } }).to_string()
}

/// A Service whose model `listed` is Groq's `ok`.
fn at_groq(gateway: &Gateway, mut llm: Value) -> Value {
    llm["models"] =
        json!([{ "name": "listed", "targets": [{ "config": "oai", "model": "ok" }] }, model("own", &["oai/ok"])]);
    let mut service = gateway.service("ai", llm);
    service["spec"]["dynamicConfig"]["configs"][0]["llm"]["translation"]["provider"] = "GROQ".into();
    service
}

async fn cost(gateway: &Gateway) -> Value {
    gateway.info(&gateway.ask(&chat("listed")).await).await["cost"].take()
}

#[tokio::test]
async fn a_loaded_table_applies_until_a_valid_one_replaces_it() {
    let gateway = Gateway::start().await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let service = at_groq(&gateway, json!({ "plugins": [budget("day", json!({ "budget": "1" }))] }));
    assert_eq!(ctl.run_with("price load - --dry-run", &table(2e-6)).await, "Would load 1 entry\nNew prices: groq/ok\n");
    assert!(refusal(&gateway, &service).await.contains("update prices"));
    ctl.run_with("price load -", &table(2e-6)).await;
    gateway.apply(&[service]).await;
    assert_eq!(cost(&gateway).await, 400);
    assert_eq!(ctl.run_with("price load -", &table(3e-6)).await, "Loaded 1 entry\nChanged prices: groq/ok\n");
    assert!(ctl.run("price get --service ai").await.contains("loaded, 20"));

    let huge = " ".repeat(33 << 20);
    for (text, cause) in [(&table(1e-6)[..30], "cut off"), (&table(-1e-6), "0 or more"), (&huge, "32 MiB")] {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        gzip.write_all(text.as_bytes()).unwrap();
        let request = LoadPricesRequest { table: gzip.finish().unwrap(), ..Default::default() };
        let status = gateway.api.control().load_prices(request).await.unwrap_err();
        assert!(status.message().contains(cause), "{status}");
    }
    assert_eq!(cost(&gateway).await, 500);

    assert_eq!(ctl.run("price reset").await, "Removed the loaded table\nRemoved prices: groq/ok\n");
    assert_refused(&*gateway.ask(&chat("listed")).await, 400, "octelium_unpriced");
    assert_eq!(gateway.ask(&chat("own")).await.status, 200);
}

#[tokio::test]
async fn a_config_with_a_services_prices_must_be_valid() {
    let gateway = Gateway::start().await;
    let config = |input| json!({ "kind": "Config", "metadata": { "name": "prices" }, "spec": {}, "data": { "value": table(input) } });
    let service = at_groq(&gateway, json!({ "prices": { "fromConfig": "prices" } }));
    gateway.apply(&[config(-1e-6)]).await;
    assert!(refusal(&gateway, &service).await.contains("0 or more"));
    gateway.apply(&[config(2e-6), service]).await;
    assert!(refusal(&gateway, &config(-1e-6)).await.contains("Service `ai.default`"));
    assert_eq!(cost(&gateway).await, 400);
}

#[tokio::test]
async fn usage_tells_unpriced_requests_from_free_ones_at_any_level() {
    let route = |name, target| json!({ "name": name, "targets": [target] });
    let free = route("free", json!({ "config": "oai", "model": "ok", "price": { "input": "0" } }));
    let gateway = Gateway::serving(json!({ "models": [free, route("ok", json!({ "config": "oai" }))] })).await;
    let unpriced = async |names: [&str; 2], total| {
        for name in names {
            assert_eq!(gateway.ask(&chat(name)).await.status, 200);
        }
        let rows = report(&gateway, &["model"], total).await.rows;
        names.map(|name| rows.iter().find(|row| row.names == [name]).unwrap().unpriced_requests)
    };
    assert_eq!(unpriced(["free", "ok"], 2).await, [0, 1]);
    // Naming a provider raises the cluster's level.
    gateway.apply(&[at_groq(&gateway, json!({}))]).await;
    assert_eq!(unpriced(["own", "listed"], 4).await, [0, 1]);
}
