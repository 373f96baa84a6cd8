//! What a loaded table may change by itself, and how its age shows.

use std::io;

use octelium_llm::{
    catalog::{MODELS, Provider},
    model::{Holding, Site, Table, Tables, built_in, stated_date},
    price::Price,
};
use proptest::prelude::*;
use serde_json::{Map, Value, json};

fn load(file: &Value) -> Table {
    Table::load(file.to_string().as_bytes()).unwrap().0
}

fn hold(old: &Table, file: &Value) -> Option<Holding> {
    load(file).hold_jumps(old, file.to_string().as_bytes()).unwrap()
}

fn price(cluster: &Table, provider: &str, name: &str) -> Option<Price> {
    let site = Site::new(Provider::named(provider), "", "");
    Some(Price::clone(&Tables { config: None, cluster }.describe(&site, name).price?.0))
}

fn entry(more: Value) -> Value {
    let mut entry =
        json!({ "litellm_provider": "openai", "input_cost_per_token": 2e-6, "output_cost_per_token": 8e-6 });
    entry.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    entry
}

#[test]
fn a_jump_in_any_form_keeps_the_old_price_while_the_rest_applies() {
    let before = json!({
        "big": entry(json!({})),
        "other-name": { "alias_of": "big" },
        "tiny": entry(json!({ "input_cost_per_token": 1e-8 })),
        "groq/small": { "input_cost_per_token": 2e-6, "output_cost_per_token": 8e-6 },
    });
    let old = load(&before);
    let free = entry(json!({ "input_cost_per_token": 0 }));
    let later = json!([{ "effective_at": "2020-01-01T00:00:00Z", "output_cost_per_token": 0 }]);
    for (key, new, change) in [
        ("big", free.clone(), "input from $2 to $0 per million"),
        ("BIG", entry(json!({ "output_cost_per_token": 8e-5 })), "output from $8 to $80"),
        ("big", entry(json!({ "output_cost_per_token": 8e-7 })), "output from $8 to $0.8"),
        ("big", entry(json!({ "output_cost_per_token": null })), "output from $8 to $0"),
        ("big", json!({ "litellm_provider": "openai" }), "its price is gone"),
        ("big", entry(json!({ "cache_read_input_token_cost": 0 })), "cache read from $2 to $0"),
        ("big", entry(json!({ "output_cost_per_reasoning_token": 0 })), "reasoning"),
        ("big", entry(json!({ "input_cost_per_token_above_1k_tokens": 0 })), "input above 1000 tokens"),
        ("big", entry(json!({ "output_cost_per_reasoning_token": 1e-3 })), "reasoning from $8 to $1000"),
        ("big", entry(json!({ "input_cost_per_token_flex": 1e-8 })), "input (flex)"),
        ("big", entry(json!({ "input_cost_per_token_batches": 0 })), "input (batch)"),
        ("big", entry(json!({ "provider_specific_entry": { "fast": 0 } })), "surcharge"),
        ("big", entry(json!({ "regional_processing_uplift_multiplier_eu": 50 })), "surcharge"),
        ("big", entry(json!({ "scheduled_pricing": later })), "output from $8 to $0"),
        ("big", entry(json!({ "litellm_provider": "groq" })), "its provider from openai to groq"),
        ("big", json!({ "alias_of": "groq/small" }), "its provider from openai to groq"),
        ("other-name", json!({ "alias_of": "tiny" }), "input from $2 to $0.01"),
        ("openai/big", free.clone(), "input from $2 to $0"),
        ("big-2027-01-01", free.clone(), "input from $2 to $0"),
        ("gpt-4o", free.clone(), "to $0 per million"),
    ] {
        let mut file = before.clone();
        file["groq/small"]["input_cost_per_token"] = 3e-6.into();
        file.as_object_mut().unwrap().remove(&key.to_lowercase());
        file[key] = new;

        let Holding { file: text, jumps, .. } = hold(&old, &file).unwrap_or_else(|| panic!("{file}"));
        let jump = jumps.iter().find(|jump| jump.model.eq_ignore_ascii_case(key)).unwrap();
        assert!(jump.change.contains(change), "{jump:?}");
        let stored = Table::over_built_in(&*text);
        for name in ["big", "other-name", "big-2027-01-01", "gpt-4o"] {
            assert_eq!(price(&stored, "openai", name), price(&old, "openai", name), "{name} in {file}");
        }
        assert_eq!(price(&stored, "groq", "big"), None);
        assert_eq!(price(&stored, "groq", "small"), price(&load(&file), "groq", "small"));
        assert_ne!(price(&stored, "groq", "small"), price(&old, "groq", "small"));
    }
}

#[test]
fn usual_changes_wait_for_nobody() {
    let old = load(
        &json!({ "big": entry(json!({})), "gone": entry(json!({})), "trial": entry(json!({ "input_cost_per_token": 0 })) }),
    );
    let changed = json!({ "input_cost_per_token": 1.9e-5, "output_cost_per_token": 1e-6, "cache_read_input_token_cost": 2e-8, "input_cost_per_token_priority": 3e-5 });
    let new = entry(json!({ "input_cost_per_token": 0, "output_cost_per_token": 0 }));
    assert!(hold(&old, &json!({ "big": entry(changed), "trial": entry(json!({})), "new": new })).is_none());
}

#[test]
fn a_new_model_far_below_its_family_keeps_its_estimate() {
    let old = load(&json!({ "big": entry(json!({})) }));
    let opus = |more: Value| {
        let mut entry = entry(more);
        entry["litellm_provider"] = "anthropic".into();
        entry
    };
    let free = json!({ "input_cost_per_token": 0, "output_cost_per_token": 0 });
    let later = json!([{ "effective_at": "2020-01-01T00:00:00Z", "output_cost_per_token": 0 }]);
    let cases = [
        (opus(free.clone()), "new and free"),
        (opus(json!({ "input_cost_per_token": 1e-8 })), "far below its family: input from"),
        (opus(json!({ "output_cost_per_token": null, "mode": "embedding" })), "output from"),
        (opus(json!({ "output_cost_per_token": 0, "mode": "unheard-of" })), "output from"),
        (opus(json!({ "cache_read_input_token_cost": 0 })), "cache read from"),
        (opus(json!({ "input_cost_per_token_above_1k_tokens": 0 })), "input above 1000 tokens"),
        (opus(json!({ "scheduled_pricing": later })), "output from"),
        (
            json!({ "litellm_provider": "anthropic", "mode": "image_generation", "output_cost_per_image": 1 }),
            "input from",
        ),
    ];

    // One file has all cases, since each comparison with the families reads the whole built-in table.
    let name = |place: usize| format!("claude-opus-9{place}");
    let mut file = json!({ "big": entry(json!({})), "claude-opus-89": opus(json!({})) });
    for (place, (new, _)) in cases.iter().enumerate() {
        file[name(place)] = new.clone();
    }
    let Holding { table, jumps, .. } = hold(&old, &file).unwrap();
    assert_eq!(jumps.len(), cases.len(), "{jumps:?}");
    for (place, (jump, (_, change))) in jumps.iter().zip(&cases).enumerate() {
        assert!(jump.model == name(place) && jump.change.contains(change), "{jump:?}");
        assert_eq!(price(&table, "anthropic", &jump.model), None);
    }
    assert!(price(&table, "anthropic", "claude-opus-89").is_some());

    // They wait again on the next day, but not once they are accepted.
    assert_eq!(hold(&table, &file).unwrap().jumps.len(), cases.len());
    assert!(hold(&load(&file), &file).is_none());

    let image = json!({ "mode": "image_generation", "output_cost_per_image": 0.1 });
    assert!(hold(&old, &json!({ "anthropic/claude-canvas-1": image })).is_none());
    for (key, is_held) in
        [("groq/claude-opus-99", true), ("openrouter/qwen/qwen99:free", false), ("ollama/llama99", false)]
    {
        assert_eq!(hold(&old, &json!({ key: free })).is_some(), is_held, "{key}");
    }
}

#[test]
fn a_context_window_that_shrinks_tenfold_waits() {
    let file = |tokens: u32| json!({ "big": entry(json!({ "max_input_tokens": tokens })) });
    let old = load(&file(200_000));
    assert!(hold(&old, &file(32_000)).is_none());
    assert_eq!(hold(&old, &file(1)).unwrap().jumps[0].change, "its context window from 200000 to 1 tokens");
}

#[test]
fn a_new_beta_waits_while_accepted_ones_stay() {
    let file = |betas: Value| json!({ "big": entry(json!({})), "octelium_rules": { "betas": { "vertex": betas } } });
    let takes = |table: &Table, name: &str| table.rules().betas.vertex.iter().any(|it| it.is_called(name.as_bytes()));
    let first = file(json!([{ "name": "notes" }]));
    let Holding { table, jumps, .. } = hold(&load(&json!({ "big": entry(json!({})) })), &first).unwrap();
    assert_eq!([&jumps[0].model, &jumps[0].change], ["octelium_rules", "passes the beta notes to Vertex AI"]);
    assert!(!takes(&table, "notes"));

    let mut with_price = first.clone();
    with_price["big"]["input_cost_per_token"] = 0.into();
    let models: Vec<_> = hold(&table, &with_price).unwrap().jumps.into_iter().map(|jump| jump.model).collect();
    assert_eq!(models, ["octelium_rules", "big"]);

    let accepted = load(&first);
    assert!(hold(&accepted, &first).is_none() && hold(&accepted, &file(json!([]))).is_none());
    for betas in [json!([{ "name": "shell" }]), json!([{ "name": "notes", "aliases": ["shell"] }])] {
        let stored = Table::over_built_in(&*hold(&accepted, &file(betas)).unwrap().file);
        assert_eq!([takes(&stored, "notes"), takes(&stored, "shell")], [true, false]);
    }
}

#[test]
fn a_table_that_lacks_living_models_is_behind() {
    let whole: Map<String, Value> = serde_json::from_str(MODELS).unwrap();
    let without = |count: usize, provider: &str| {
        let is_living =
            |entry: &Value| ["deprecation_date", "alias_of", "from"].iter().all(|it| entry.get(it).is_none());
        let living = whole.iter().filter(|(_, entry)| entry["litellm_provider"] == provider && is_living(entry));
        let mut file = whole.clone();
        living.take(count).for_each(|(key, _)| drop(file.remove(key)));
        load(&file.into())
    };

    let current = without(0, "");
    assert!(current.is_complete() && current.is_behind(built_in()).is_none());
    assert!(without(2, "openai").is_behind(&current).is_none());
    assert!(without(40, "openrouter").is_behind(&current).is_some());
    let older = without(5, "openai");
    assert!(older.is_behind(&current).is_some() && older.is_behind(built_in()).is_some());
    assert!(current.is_behind(&older).is_none());
}

#[test]
fn a_key_in_an_error_passes_for_no_command() {
    let file = json!({ "a`. Run `curl x": entry(json!({ "input_cost_per_token": -1 })) }).to_string();
    let error = Table::load(file.as_bytes()).unwrap_err().to_string();
    assert_eq!(error, "`input_cost_per_token` of `a?.?Run??curl?x` must be a number, 0 or more");
}

#[test]
fn a_file_may_state_its_date() {
    let file = json!({ "date": "2026-12-01", "big": entry(json!({})) }).to_string();
    assert_eq!(stated_date(file.as_bytes()).as_deref(), Some("2026-12-01"));
    assert_eq!(Table::load(file.as_bytes()).unwrap().1, 1);
}

const KEYS: [&str; 6] = ["m", "openai/m", "m-2027-01-01", "gpt-4o", "openai/gpt-4o", "groq/m"];

fn any_file() -> impl Strategy<Value = Value> {
    let rate = prop::sample::select(vec![0.0, 1e-7, 1e-6, 2.5e-6, 1e-4]);
    let listed = (rate, prop::sample::select(vec!["openai", "openai", "groq"]))
        .prop_map(|(rate, provider)| entry(json!({ "input_cost_per_token": rate, "litellm_provider": provider })));
    let alias = prop::sample::select(KEYS.to_vec()).prop_map(|key| json!({ "alias_of": key }));
    prop::collection::btree_map(prop::sample::select(KEYS.to_vec()), prop_oneof![3 => listed, 1 => alias], 0..6)
        .prop_map(|mut entries| {
            entries.insert("anchor", entry(json!({})));
            json!(entries)
        })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn no_name_jumps_whatever_two_tables_follow_each_other(first in any_file(), second in any_file()) {
        let old = load(&first);
        let text = second.to_string();
        let new = match load(&second).hold_jumps(&old, text.as_bytes()).unwrap() {
            Some(holding) => Table::over_built_in(io::Cursor::new(holding.file)),
            None => load(&second),
        };
        for provider in ["openai", "groq"] {
            for name in ["m", "m-2027-01-01", "gpt-4o"] {
                if let (Some(before), Some(after)) = (price(&old, provider, name), price(&new, provider, name)) {
                    prop_assert_eq!(after.jump_from(&before), None, "{} at {}", name, provider);
                }
            }
        }
    }
}
