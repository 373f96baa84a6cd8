//! A target's `price`.

use serde_json::{Map, Value, json};

use super::{
    budget::dollars,
    settings::{Reader, Settings},
};

/// Each rate, LiteLLM's name for it, how many of LiteLLM's units it is for, and the only routes on which it means the same.
const RATES: [(&str, &str, f64, Option<&str>); 13] = [
    ("input", "input_cost_per_token", 1e6, None),
    ("output", "output_cost_per_token", 1e6, None),
    ("cacheRead", "cache_read_input_token_cost", 1e6, None),
    ("cacheWrite", "cache_creation_input_token_cost", 1e6, None),
    ("request", "input_cost_per_request", 1.0, None),
    ("audioInput", "input_cost_per_audio_token", 1e6, Some("REALTIME")),
    ("audioOutput", "output_cost_per_audio_token", 1e6, Some("REALTIME")),
    ("minute", "input_cost_per_second", 60.0, Some("AUDIO")),
    ("minute", "output_cost_per_second", 60.0, Some("AUDIO")),
    ("characters", "input_cost_per_character", 1e6, Some("AUDIO")),
    ("image", "output_cost_per_image", 1.0, Some("IMAGES")),
    ("image", "input_cost_per_image", 1.0, Some("IMAGES")),
    ("query", "input_cost_per_query", 1.0, Some("RERANK")),
];

/// `routes`: the deployment's entry of `llm.passThrough`.
pub fn read(reader: &mut Reader, params: &mut Settings, info: &mut Settings, routes: Option<&str>) -> Option<Value> {
    let (mut price, mut of_tokens) = (Map::<String, Value>::new(), None);
    for (ours, theirs, units, only_for) in RATES {
        if only_for.is_some() && only_for != routes || price.get(ours).is_some_and(|rate| rate != "0") {
            continue;
        }
        let setting = reader.first([params.take(theirs), info.take(theirs)]);
        if let Some(rate) = reader.number(setting.clone(), 0.0, 1e6 / units) {
            price.insert(ours.to_owned(), json!(dollars(rate * units)));
            of_tokens = setting.filter(|_| only_for.is_none() || theirs.ends_with("_token"));
        }
    }
    if let Some(setting) = of_tokens.filter(|_| price.get("input").and(price.get("output")).is_none()) {
        reader.warn(&setting.path, "the target's `price` lacks `input` or `output`, which then costs nothing");
    }
    (!price.is_empty()).then_some(Value::Object(price))
}
