//! The headers that a route or a Namespace sets and removes.

use serde_json::{Value, json};

use crate::{Draft, Error, Field, json};

/// The fields for the lists at these paths: `addRequestHeaders`, `removeRequestHeaders`, and the same for responses.
pub const fn fields(paths: [&'static str; 4]) -> [Field; 4] {
    [
        added("request-header", "Headers for the upstream", "Set this header on requests to the upstream").at(paths[0]),
        removed("remove-request-header", "Headers kept from the upstream", "Remove this header from requests")
            .at(paths[1]),
        added("response-header", "Headers for callers", "Set this header on responses").at(paths[2]),
        removed("remove-response-header", "Headers kept from callers", "Remove this header from responses")
            .at(paths[3]),
    ]
}

const fn added(name: &'static str, label: &'static str, help: &'static str) -> Field {
    Field::new(name, label, "NAME=VALUE", help).repeated().rare().reads(read).writes(write)
}

const fn removed(name: &'static str, label: &'static str, help: &'static str) -> Field {
    Field::new(name, label, "NAME", help).list().rare()
}

/// `None` for a rule that is more than a fixed value. Such rules stay as they are.
fn text(rule: &Value) -> Option<String> {
    let value = rule["value"].as_str().filter(|value| !value.is_empty() && json::has_only(rule, &["key", "value"]))?;
    Some(format!("{}={value}", json::text(&rule["key"])))
}

fn read(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    Some(draft.items(field.path).iter().filter_map(text).collect())
}

fn write(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    for value in values {
        field.pair(value)?;
    }
    let rule = |text: &str| {
        let (key, value) = text.split_once('=').unwrap_or_default();
        json!({ "key": key, "value": value })
    };
    let rules = json::with_names(draft.at(field.path), values, &text, &rule);
    draft.put(field.path, rules);
    Ok(())
}
