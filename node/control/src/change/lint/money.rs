//! Warnings about a Service's budgets and prices.

use octelium_api::{
    core::service::{
        Spec,
        spec::config::llm::{Price, plugin},
    },
    llm,
};

const WARNINGS_MAX: usize = 20;
/// A lower price in US dollars is more likely for one token than for a million.
const PLAUSIBLE_PRICE_MIN: f64 = 0.001;

pub(super) fn warnings(spec: &Spec) -> Vec<String> {
    let mut warnings = Vec::new();
    for (path, block) in llm::written_blocks(spec) {
        for (index, plugin) in block.plugins.iter().enumerate().filter(|(_, plugin)| !plugin.is_disabled) {
            if matches!(&plugin.r#type, Some(plugin::Type::TokenRateLimit(limit)) if limit.key.is_none()) {
                let each = if spec.is_anonymous { "each address" } else { "each API key and each log-in" };
                warnings.push(format!(
                    "{path}.plugins[{index}].tokenRateLimit: has no `key`, so {each} gets the whole amount; write \
                     `key: {{perUser: true}}`, or `key: {{perSession: true}}` to keep this"
                ));
            }
        }
        for (model, route) in block.models.iter().enumerate() {
            for (index, target) in route.targets.iter().enumerate() {
                let has_output = !(route.name.contains("embed") || target.model.contains("embed"));
                let found = target.price.iter().flat_map(|price| of_price(price, has_output));
                warnings
                    .extend(found.map(|warning| format!("{path}.models[{model}].targets[{index}].price.{warning}")));
            }
        }
    }
    warnings.truncate(WARNINGS_MAX);
    warnings
}

/// Each begins with its member's name.
fn of_price(price: &Price, has_output: bool) -> Vec<String> {
    let Price { input, output, cache_read, cache_write, audio_input, audio_output, .. } = price;
    let charged = |text: &str| text.parse::<f64>().ok().filter(|dollars| *dollars > 0.0);
    let mut warnings = Vec::new();
    for (member, text) in [
        ("input", input),
        ("output", output),
        ("cacheRead", cache_read),
        ("cacheWrite", cache_write),
        ("audioInput", audio_input),
        ("audioOutput", audio_output),
    ] {
        if let Some(dollars) = charged(text).filter(|dollars| *dollars < PLAUSIBLE_PRICE_MIN) {
            let meant = dollars * 1e6;
            warnings.push(format!("{member}: is for a million tokens; if ${dollars} is for one, write {meant:.0}"));
        }
    }
    if charged(&price.characters).is_some_and(|dollars| dollars < PLAUSIBLE_PRICE_MIN) {
        warnings.push("characters: is for a million characters, but looks like the price of one".to_owned());
    }
    let has_output = has_output && price.image.is_empty() && price.query.is_empty();
    for (member, is_missing, other) in
        [("input", input.is_empty(), output), ("output", has_output && output.is_empty(), input)]
    {
        if is_missing && charged(other).is_some() {
            warnings.push(format!("{member}: missing, so {member} is free; write its price, or 0"));
        }
    }
    warnings
}
