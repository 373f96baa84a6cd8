//! The endpoints of a Service or route: their weights, their standbys, and how long they may take.

use octelium_api::duration;
use serde_json::{Value, json};

use crate::{Draft, Error, Field, field, json, service};

pub const OF_SERVICE: [Field; 3] = [
    STANDBY.at("spec.standby").excludes(&["mcp-server"]).reads(read_standby),
    Field::flag("circuit-breaker", "Circuit breaker", "Answer at once with 503 while the upstream keeps failing")
        .at("spec.config.upstream.circuitBreaker")
        .rare()
        .excludes(&["mcp-server", "egress"])
        .reads(read_circuit_breaker)
        .writes(field::write_block),
    TIMEOUT
        .at("spec.timeout")
        .excludes(&["mcp-server"])
        .reads(|draft, field| read_timeout(draft, field).filter(|_| !service::has_only_parts(draft))),
];

pub const OF_ROUTE: [Field; 2] = [STANDBY.at("standby"), TIMEOUT.at("timeout").reads(read_timeout)];

const STANDBY: Field =
    Field::new("standby", "Standby", "URL", "Where requests go while no upstream can serve them").repeated().rare();

const TIMEOUT: Field =
    Field::new("timeout", "Timeout", "DURATION", "How long the upstream may take to begin its response, such as `30s`")
        .rare()
        .writes(write_timeout);

fn read_standby(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    field::read(draft, field).filter(|_| !service::has_only_parts(draft) && !service::has_long_upstream(draft))
}

fn read_circuit_breaker(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    field::read_block(draft, field).filter(|_| !service::has_only_parts(draft) && draft.at("spec.egress").is_null())
}

/// A duration is stored like `{seconds: 30}`.
fn read_timeout(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    let text = |(unit, count): (&String, &Value)| match unit.as_str() {
        "milliseconds" => format!("{count}ms"),
        "seconds" => format!("{count}s"),
        unit => format!("{count} {unit}"),
    };
    Some(draft.at(field.path).as_object().into_iter().flatten().map(text).collect())
}

fn write_timeout(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    if values.iter().any(|text| duration::parse(text).is_none()) {
        return Err(field.invalid("expected a duration with its unit, like `30s` or `500ms`"));
    }
    field::write(draft, field, values)
}

/// The `upstream` of a `spec` or route, with `=WEIGHT` after each URL if it has weights.
pub fn read(holder: &Value) -> Vec<String> {
    let urls = json::texts(&holder["upstream"]);
    let weights = json::texts(&holder["weights"]);
    if weights.len() != urls.len() {
        return urls;
    }
    urls.iter().zip(weights).map(|(url, weight)| format!("{url}={weight}")).collect()
}

/// Writes such values into a `spec` or route.
pub fn write(holder: &mut Value, field: &Field, values: &[String]) -> Result<(), Error> {
    let mut urls = values.to_vec();
    let mut weights = Vec::new();
    if are_weighted(holder, values) {
        urls.clear();
        for value in values {
            let unweighted = || field.invalid(format!("`{value}` has no weight; give one to each URL, or to none"));
            let (url, weight) = split_weight(value).ok_or_else(unweighted)?;
            // Adding a URL again changes its weight.
            if let Some(index) = urls.iter().position(|known| known == url) {
                weights[index] = weight;
            } else {
                urls.push(url.to_owned());
                weights.push(weight);
            }
        }
    }
    // An only URL gets all requests. Its weight 0 moves them to a standby.
    if weights.len() == 1 && weights[0] > 0 {
        weights.clear();
    }

    json::put(holder, "upstream", service::upstream(&urls));
    json::put(holder, "weights", json!(weights));
    Ok(())
}

/// The same for the field `upstream` of the draft's Service or route.
pub fn write_own(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    let owner = if draft.noun.is_part() { "" } else { "spec." };
    let mut holder = draft.at(owner).clone();
    write(&mut holder, field, values)?;

    let looks_weighted = !values.is_empty() && values.iter().all(|value| split_weight(value).is_some());
    if looks_weighted && holder["weights"].is_null() {
        let message =
            "the `=N` at the end counts as part of the path; for equal shares or a single URL, leave out the weights";
        draft.warn(field.name, message.to_owned());
    }
    for member in ["upstream", "weights"] {
        draft.put(&format!("{owner}{member}"), holder[member].clone());
    }
    Ok(())
}

fn split_weight(value: &str) -> Option<(&str, u32)> {
    let (url, weight) = value.rsplit_once('=')?;
    Some((url, weight.parse().ok()?))
}

/// A path or query may end like a weight. So that end is one only where the URLs would otherwise be invalid, or change their path.
fn are_weighted(holder: &Value, values: &[String]) -> bool {
    let stored = json::texts(&holder["upstream"]);
    let stored_path = stored.first().map(|url| path(url));
    let has_one_path = values.windows(2).all(|pair| path(&pair[0]) == path(&pair[1]));

    let mut paths = values.iter().filter_map(|value| split_weight(value)).map(|(url, _)| path(url));
    paths.any(|own| own.is_empty() || !has_one_path || stored_path == Some(own))
}

/// With its query.
fn path(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    rest.find(['/', '?']).map_or("", |start| &rest[start..])
}
