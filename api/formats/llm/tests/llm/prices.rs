//! Amounts and rates.

use std::sync::LazyLock;

use octelium_llm::{
    Usage,
    json::Json,
    model::built_in,
    price::{Kind, Options, Price, dollars, parse_dollars},
};
use proptest::prelude::*;

use crate::support::seeded;

const ENTRY: &str = r#"{
    "litellm_provider": "anthropic", "input_cost_per_token": 3e-06, "output_cost_per_token": 1.5e-05,
    "cache_read_input_token_cost": 3e-07, "cache_creation_input_token_cost": 3.75e-06,
    "cache_creation_input_token_cost_above_1hr": 6e-06, "input_cost_per_token_above_200k_tokens": 6e-06,
    "input_cost_per_token_flex": 1e-06, "input_cost_per_token_priority": 5e-06, "input_cost_per_token_batches": 1,
    "provider_specific_entry": {"fast": 6, "us": 1.1}
}"#;

static BUILT_IN: LazyLock<Vec<(&str, Price)>> =
    LazyLock::new(|| built_in().iter().filter_map(|entry| Some((entry.key(), built_in().price(entry)?))).collect());

fn tier(name: &str) -> Options {
    let mut options = Options::default();
    options.set_tier(name);
    options
}

fn input(input: u64) -> Usage {
    Usage { input, ..Usage::default() }
}

#[test]
fn dollars_are_read_and_written() {
    for (text, amount) in [("0", 0), ("10", 10_000_000), ("0.000001", 1), ("999999999999.5", 999_999_999_999_500_000)] {
        assert_eq!((parse_dollars(text), &*dollars(amount)), (Some(amount), text));
    }
    for text in ["", ".5", "5.", "-1", "+1", "1e3", " 1", "0.0000001", "1000000000000", "1.2.3"] {
        assert_eq!(parse_dollars(text), None, "{text}");
    }
}

#[test]
fn cost_rounds_up_once_and_saturates() {
    let price = Price::flat([(Kind::Input, 250_000), (Kind::Output, 250_000)], 7);
    assert_eq!(price.cost(&Usage { output: 1, ..input(1) }, tier("")), 1 + 7);
    // A missing rate for the cache is that of the input, and no part is more than the whole.
    assert_eq!(price.cost(&Usage { cache_read: 900, cache_write: 900, ..input(400) }, tier("")), 100 + 7);
    assert_eq!(Price::flat([(Kind::Output, u64::MAX)], 1).most(1, u64::MAX, tier("")), u64::MAX);
}

#[test]
fn rates_depend_on_cache_length_and_tier() {
    let (price, mut special) = (Price::read(Json::new(ENTRY.as_bytes())).unwrap().unwrap(), tier(""));
    (special.is_fast, special.is_regional) = (true, true);
    let cached = Usage { cache_read: 100, cache_write: 300, cache_write_hour: 100, output: 10, ..input(1000) };
    for (usage, options, cost) in [
        (cached, tier(""), 1800 + 30 + 750 + 600 + 150),
        (input(200_000), tier("auto"), 600_000),
        (input(200_001), tier(""), 1_200_006),
        (input(200_001), tier("priority"), 1_200_006),
        (input(1000), tier("flex"), 1000),
        (input(1000), tier("priority"), 5000),
        (input(1000), special, 19_800),
    ] {
        assert_eq!(price.cost(&usage, options), cost, "{usage:?}, {options:?}");
    }
}

proptest! {
    #![proptest_config(seeded(12))]

    #[test]
    fn no_built_in_price_costs_more_than_was_reserved(counts in prop::array::uniform6(0..400_000_u64)) {
        let [tokens, cache_read, cache_write, cache_write_hour, output, spare] = counts;
        let usage = Usage { cache_read, cache_write, cache_write_hour, output, ..input(tokens) };
        prop_assert!(BUILT_IN.len() > 100);
        for (model, price) in &*BUILT_IN {
            for (asked, used) in [("", ""), ("", "priority"), ("flex", "flex"), ("ultrafast", "ultrafast")] {
                let most = price.most(tokens + spare, output, tier(asked).dearest());
                prop_assert!(price.cost(&usage, tier(used)) <= most, "{model} at {used}");
            }
        }
    }
}
