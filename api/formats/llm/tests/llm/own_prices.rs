//! An operator's own rates, and base models.

use std::sync::Arc;

use octelium_llm::{
    Media, Usage,
    catalog::{CORRECTIONS, Provider},
    json::Json,
    model::{Site, Table, Tables, built_in},
    price::{Kind, Options, Price},
};

fn site(provider: &str) -> Site {
    Site::new(Provider::named(provider), "", "")
}

fn price(config: &str, site: &Site, model: &str) -> Option<Arc<Price>> {
    let table = Table::read(config.as_bytes()).unwrap();
    Some(Tables { config: Some(&table), ..Tables::default() }.describe(site, model).price?.0)
}

/// The text of an entry with the corrected values of its members. It gains none, so a copy has to inherit those.
fn with_current_rates(key: &str, entry: Json<'_>) -> String {
    let is_key = |model: Json<'_>| model.text().as_deref() == Some(key);
    let corrections = Json::new(CORRECTIONS[0].as_bytes()).items().filter(|one| one.get("models").items().any(is_key));
    let mut text = String::from_utf8_lossy(entry.raw()).into_owned();
    for member in corrections.flat_map(|one| one.get("set").members()) {
        let name = String::from_utf8_lossy(&member.key);
        let written = |value: Json<'_>| format!(r#""{name}":{}"#, String::from_utf8_lossy(value.raw()));
        text = text.replace(&written(entry.get(&name)), &written(member.value));
    }
    text
}

#[test]
fn a_copy_of_a_listed_entry_costs_the_same() {
    let parts =
        Usage { cache_read: 1000, cache_write: 2000, cache_write_hour: 1000, audio_input: 1000, ..Usage::default() };
    let usage = Usage { input: 300_000, output: 9000, reasoning: 1000, image_output: 1000, ..parts };
    let mut count = 0;
    for entry in built_in().iter().filter(|entry| !entry.json().get("alias_of").is_set()) {
        if !["perplexity/", "gemini/", "claude-", "gpt-5", "fireworks_ai/"].iter().any(|it| entry.key().starts_with(it))
        {
            continue;
        }
        let (site, name) = (Site::new(entry.provider, "", ""), entry.key());
        let copy = format!(r#"{{"{name}": {}}}"#, with_current_rates(name, entry.json()));
        let costs = |config: &str| {
            let price = price(config, &site, name)?;
            Some([Options::default(), Options::default().dearest()].map(|options| price.cost(&usage, options)))
        };
        // Two keys can name one model.
        if price("{}", &site, name).as_deref() == built_in().price(entry).as_ref() {
            assert_eq!(costs(&copy), costs("{}"), "{name}");
            count += 1;
        }
    }
    assert!(count > 100);
}

#[test]
fn own_rates_change_only_amounts() {
    let short = Usage { input: 100, output: 10, ..Usage::default() };
    let (long, drawn) = (Usage { input: 300_000, ..Usage::default() }, Usage { image_output: 10, ..short });
    for (provider, model, [input, output], request, usage, cost) in [
        ("perplexity", "sonar", [2, 2], None, short, 5220),
        ("perplexity", "sonar", [2, 2], Some(3000), short, 3220),
        ("perplexity", "sonar", [2, 2], Some(0), short, 220),
        ("perplexity", "sonar", [0, 0], None, short, 0),
        ("gemini", "gemini-2.5-pro", [1, 8], None, long, 600_000),
        ("gemini", "gemini-2.5-flash-image", [1, 2], None, drawn, 340),
        ("gemini", "gemini-2.5-flash-image", [1, 30], None, drawn, 400),
        ("openai", "gpt-image-1", [1, 20], None, drawn, 300),
    ] {
        let fee = request.map(|fee: u64| format!(r#", "input_cost_per_request": {fee}e-6"#)).unwrap_or_default();
        let config = format!(
            r#"{{"{model}": {{"input_cost_per_token": {input}e-6, "output_cost_per_token": {output}e-6{fee}}}}}"#
        );
        let [listed, of_config] = ["{}", &config].map(|config| price(config, &site(provider), model).unwrap());
        let written = Price::written([(Kind::Input, input * 1_000_000), (Kind::Output, output * 1_000_000)], request);
        let costs = [&*of_config, &written.over(&listed)].map(|price| price.cost(&usage, Options::default()));
        assert_eq!(costs, [cost; 2], "{config}");
    }
    let named = r#"{"sonar": {"litellm_provider": "perplexity", "input_cost_per_token": 1e-6}}"#;
    assert_eq!(price(named, &site(""), "sonar").unwrap().cost(&short, Options::default()), 5100);
    let by_second = price(r#"{"m": {"input_cost_per_second": 0.001}}"#, &site(""), "m").unwrap();
    assert!(by_second.covers(Some(&Media::Speech)) && !by_second.covers(None));
}

#[test]
fn a_base_model_has_its_price_at_any_host() {
    for (provider, model, rate) in [
        ("vllm", "gpt-4o", Some(2_500_000)),
        ("", "openai/gpt-4o", Some(2_500_000)),
        ("ollama", "perplexity/sonar", Some(1_000_000)),
        ("github-copilot", "claude-haiku-4.5", Some(1_000_000)),
        ("vllm", "unheard-of", Some(0)),
        ("", "unheard-of", None),
    ] {
        let price = Tables::default().describe_base(&site(provider), model).price;
        assert_eq!(price.map(|(price, _)| price.rate(Kind::Input, 1, Options::default())), rate, "{model}");
    }
}

#[test]
fn flex_costs_half_at_vertex() {
    let (price, mut flex) = (price("{}", &site("vertex"), "gemini-3-flash-preview").unwrap(), Options::default());
    flex.set_tier("ON_DEMAND_FLEX");
    let usage = Usage { input: 8, output: 52, reasoning: 51, ..Usage::default() };
    assert_eq!([Options::default(), flex].map(|options| price.cost(&usage, options)), [160, 80]);
}
