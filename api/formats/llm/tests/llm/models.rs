//! Tables of models, and how a model is found in them.

use octelium_llm::{
    catalog::{Feature, Provider},
    json::Json,
    model::{Description, Invalid, Mode, Parameters, Site, Source, Table, Tables, built_in},
    price::{Kind, Options},
};
use serde_json::{Value, json};

const OPENAI: &str = "api.openai.com";
const AZURE: &str = "a.openai.azure.com";
const VIRGINIA: &str = "bedrock-runtime.us-east-1.amazonaws.com";

fn describe(tables: Tables<'_>, url: &str, model: &str) -> Description {
    let (host, path) = url.split_once('/').unwrap_or((url, ""));
    tables.describe(&Site::new(Provider::at(host).or(Provider::named(host)), host, path), model)
}

/// In dollars for a million tokens.
fn input(found: &Description) -> Option<u64> {
    Some(found.price.as_ref()?.0.rate(Kind::Input, 0, Options::default()) / 1_000_000)
}

fn entry(provider: &str, dollars: u32) -> Value {
    json!({
        "litellm_provider": provider, "mode": "chat", "max_output_tokens": 77,
        "input_cost_per_token": f64::from(dollars) / 1e6, "output_cost_per_token": 0,
        "regional_processing_uplift_multiplier_eu": 1.1, "regional_endpoint_uplift_multiplier": 1.2,
    })
}

fn load(table: &Value) -> Table {
    Table::load(format!("\u{feff}{table:#}").as_bytes()).unwrap().0
}

#[test]
fn a_price_depends_on_provider_region_and_name() {
    let table = load(&json!({
        "gpt-z": entry("openai", 10), "gpt-z-2020-01-01": entry("openai", 12), "ft:gpt-z": entry("openai", 13),
        "gpt-y": entry("openai", 14), "gpt-alias": { "alias_of": "gpt-y" },
        "azure/gpt-z": entry("azure", 20), "azure/us-gov/gpt-z": entry("azure", 21), "azure_ai/z": entry("azure_ai", 22),
        "a.z:0": entry("bedrock_converse", 30), "us.a.z:0": entry("bedrock_converse", 31),
        "bedrock/eu-west-2/a.z:0": entry("bedrock", 32),
        "gemini/gemini-z": entry("gemini", 40), "gemini-z": entry("vertex_ai-language-models", 50),
        "openrouter/a/z": entry("openrouter", 70),
    }));
    let tables = Tables { config: None, cluster: &table };
    for (url, model, dollars) in [
        (OPENAI, "gpt-z", Some(10)),
        ("eu.api.openai.com", "gpt-z", Some(11)),
        (OPENAI, "gpt-z-2020-01-01", Some(12)),
        (OPENAI, "gpt-z-2030-01-01", Some(10)),
        (OPENAI, "ft:gpt-z-2030-01-01:org::id", Some(13)),
        (OPENAI, "ft:gpt-y:org::id", None),
        (OPENAI, "gpt-alias", Some(14)),
        (AZURE, "gpt-z", Some(20)),
        (AZURE, "gpt-z.ft-1", None),
        ("a.openai.azure.us", "gpt-z", Some(21)),
        (AZURE, "us-gov/gpt-z", Some(21)),
        (AZURE, "Z", Some(22)),
        (VIRGINIA, "global.a.z:0", Some(30)),
        (VIRGINIA, "jp.a.z:0", Some(31)),
        (VIRGINIA, "arn:aws:bedrock:us-east-1:1:inference-profile/us.a.z:0", Some(31)),
        ("bedrock-runtime.eu-west-2.amazonaws.com", "a.z:0", Some(32)),
        ("generativelanguage.googleapis.com", "models/gemini-z", Some(40)),
        ("aiplatform.googleapis.com/v1/projects/p/locations/global", "gemini-z@001", Some(50)),
        ("us-east5-aiplatform.googleapis.com/v1/projects/p/locations/us-east5", "gemini-z", Some(60)),
        ("openrouter.ai", "a/z:floor", Some(70)),
        ("openrouter.ai", "a/z:online", None),
        ("vllm", "gpt-z", Some(0)),
        ("a.example", "gpt-z", None),
    ] {
        let found = describe(tables, url, model);
        assert_eq!((input(&found), found.facts.output_max), (dollars, Some(77)), "{model} at {url}");
    }
    let application = "arn:aws:bedrock:us-east-1:1:application-inference-profile/a.z:0";
    for (url, model) in [(OPENAI, "gpt-z-pro"), (OPENAI, "azure/gpt-z"), (VIRGINIA, application), (AZURE, "")] {
        let found = describe(tables, url, model);
        assert_eq!((input(&found), found.facts.mode), (None, Mode::Unknown), "{model} at {url}");
    }
}

#[test]
fn every_built_in_entry_is_valid_and_is_found_at_its_provider() {
    let mut priced = 0;
    for entry in built_in().iter() {
        let (key, resolved) = (entry.key(), built_in().resolve(entry).json());
        assert!(entry.provider.is_some() && !resolved.get("alias_of").is_set(), "{key}");
        let found = Tables::default().describe(&Site::new(entry.provider, "", ""), entry.name_at(entry.provider));
        assert!(found.price.is_some() || !resolved.get("input_cost_per_token").is_set(), "{key}");
        priced += usize::from(found.price.is_some());
    }
    assert!(priced > 6_000, "{priced}");
}

#[test]
fn a_loaded_price_replaces_the_built_in_one_and_keeps_its_facts() {
    let table = load(&json!({ "gpt-5-mini": { "input_cost_per_token": 9e-6 } }));
    let loaded = Tables { config: None, cluster: &table };
    let [before, after] = [Tables::default(), loaded].map(|tables| describe(tables, OPENAI, "gpt-5-mini"));
    let (price, source) = after.price.unwrap();
    assert_eq!((price.rate(Kind::CacheRead, 0, Options::default()), source), (9_000_000, Source::Loaded));
    assert_eq!((after.facts, before.facts.mode), (before.facts, Mode::Chat));
    assert_eq!(describe(loaded, OPENAI, "gpt-5").price.unwrap().1, Source::LiteLlm);
}

#[test]
fn expired_rates_are_corrected_unless_a_loaded_price_has_others() {
    let rates = |cluster: &Table, model: &str| {
        let price = cluster.price(cluster.get(model).unwrap()).unwrap();
        [Kind::Input, Kind::CacheRead].map(|kind| price.rate(kind, 0, Options::default()))
    };
    let model = "gemini/gemini-3.8-flash";
    assert_eq!(rates(built_in(), model), [1_500_000, 150_000]);
    assert_eq!(rates(built_in(), "vertex_ai/gemini-flash-latest"), [1_500_000, 150_000]);

    let expired = load(&json!({ model: { "input_cost_per_token": 7.5e-7, "cache_read_input_token_cost": 7.5e-8 } }));
    assert_eq!(rates(&expired, model), [1_500_000, 150_000]);
    let own = load(&json!({ model: { "input_cost_per_token": 9e-6 } }));
    assert_eq!(rates(&own, model), [9_000_000; 2]);
}

#[test]
fn no_entry_is_lost_where_the_parts_of_a_file_meet() {
    let members = r#""n": 123, "groq/a{": {"mode": "}"}, "groq/b": {"input_cost_per_token": 0}}"#;
    for cut in 0..members.len() {
        let table = Table::over_built_in(format!("{{{}{members}", " ".repeat((16 << 10) - 1 - cut)).as_bytes());
        assert!(table.get("groq/a{").and(table.get("groq/b")).is_some(), "{cut}");
    }
}

#[test]
fn a_config_comes_first_and_its_plain_keys_apply_everywhere() {
    let table = json!({ "gpt-5": entry("openai", 5), "azure/gpt-5": entry("azure", 6), "ollama/gpt-5": entry("", 7) });
    let table = Table::read(table.to_string().as_bytes()).unwrap();
    let tables = Tables { config: Some(&table), ..Tables::default() };
    let found = [OPENAI, "a.example", AZURE, "ollama"].map(|url| input(&describe(tables, url, "gpt-5")));
    assert_eq!(found, [5, 5, 6, 7].map(Some));
}

#[test]
fn a_bad_table_is_refused_with_its_cause() {
    for (text, cause) in [
        (r#"{"groq/m": {"input_cost_per_token": 1e-"#, "cut off"),
        (r#"{"groq/m": {"input_cost_per_token": -1e-6}}"#, "`input_cost_per_token` of `groq/m`"),
        (r#"{"groq/m": {"input_cost_per_token": "1"}}"#, "must be a number"),
        (r#"{"m": {"tiered_pricing": [{"input_cost_per_token": -1}]}}"#, "`tiered_pricing` of `m`"),
        (r#"{"m": {"input_cost_per_token": 1e-6}}"#, "litellm_provider"),
        ("{}", "no price"),
        ("<html>", "JSON object"),
        (&format!(r#"{{"m": {{"a": "{}"}}}}"#, "a".repeat(40_000)), "the entry `m`"),
    ] {
        let error = Table::load(text.as_bytes()).err().unwrap().to_string();
        assert!(error.contains(cause), "{error}");
    }
    assert_eq!(Table::load(&vec![0; 100_000_000]).err(), Some(Invalid::TooLarge));
    assert_eq!(Table::load(b"\xff\xfe{\0").err(), Some(Invalid::Utf16));
}

#[test]
fn claudes_one_hour_cache_costs_twice_the_input_unless_a_rate_is_stated() {
    let mut plain = entry("anthropic", 4);
    plain["cache_creation_input_token_cost"] = json!(5e-6);
    plain["input_cost_per_token_above_200k_tokens"] = json!(6e-6);
    let mut stated = plain.clone();
    stated["cache_creation_input_token_cost_above_1hr"] = json!(7e-6);
    let table = load(&json!({ "claude-y": plain, "claude-z": stated, "other": plain }));
    for (model, dollars) in [("claude-y", [8, 12]), ("claude-z", [7, 12]), ("other", [5, 5])] {
        let price = describe(Tables { config: None, cluster: &table }, "api.anthropic.com", model).price.unwrap().0;
        let rate = |input| price.rate(Kind::CacheWriteHour, input, Options::default()) / 1_000_000;
        assert_eq!([1, 300_000].map(rate), dollars, "{model}");
    }
}

#[test]
fn a_model_that_no_table_has_takes_what_its_newest_relative_takes() {
    for (url, unknown, newest) in [
        ("api.anthropic.com", "claude-opus-9", "claude-opus-latest"),
        (OPENAI, "gpt-9", "gpt-astra-latest"),
        ("generativelanguage.googleapis.com", "gemini-9-pro", "gemini-pro-latest"),
    ] {
        let found = describe(Tables::default(), url, unknown).facts.parameters;
        assert_eq!(found, Parameters::read(newest, Json::default()), "{unknown}");
        assert!(found.reasons_by_default && found.can_skip_reasoning == Some(false), "{unknown}");
    }
    // A guess must neither shorten an answer nor pass for the bound of a ceiling.
    let facts = describe(Tables::default(), "api.anthropic.com", "claude-opus-9").facts;
    assert_eq!((facts.parameters.output_assumed, facts.output_max, facts.input_max), (64_000, None, None));
}

#[test]
fn a_loaded_table_adds_families_and_overrules_their_rules() {
    let file = r#"{"octelium_rules": {"later": 1, "families": [
        {"name": "gpt", "rules": [
            {"from": "5.5", "set": {"stops": true, "later": true, "sampling": "no"}},
            {"from": "9", "words": ["mini"], "set": {"efforts": ["low"], "canSkipReasoning": true}},
            {"from": "9", "laterCondition": 1, "set": {"system": false}},
            {"from": 9, "set": {"system": false}},
            {"models": "gpt-9", "set": {"system": false}}
        ]},
        {"name": "lyra", "models": ["lyra-*"], "versionAfter": ["lyra-"], "rules": [{"from": "2", "set": {"sampling": false}}]},
        null
    ]}, "gpt-5": {"litellm_provider": "openai", "input_cost_per_token": 1e-6}}"#;
    let (table, count) = Table::load(file.as_bytes()).unwrap();
    assert_eq!(count, 1);
    let of = |model| describe(Tables { config: None, cluster: &table }, OPENAI, model).facts.parameters;

    assert_eq!(["gpt-5.4", "gpt-5.5", "gpt-9"].map(|model| of(model).lacks(Feature::Stops)), [true, false, false]);
    assert_eq!(["gpt-9", "gpt-9-mini"].map(|model| of(model).nearest_effort("max")), [Some("max"), Some("low")]);
    assert!(!of("gpt-9").lacks(Feature::System) && !of("gpt-9").lacks(Feature::Sampling));
    assert_eq!(["lyra-1.5", "lyra-2"].map(|model| of(model).lacks(Feature::Sampling)), [false, true]);

    let large = format!(r#"{{"octelium_rules": {{"families": [{}0]}}}}"#, "0,".repeat(20_000));
    assert_eq!(Table::load(large.as_bytes()).err(), Some(Invalid::EntryTooLarge("octelium_rules".to_owned())));
}
