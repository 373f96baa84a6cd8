//! What it takes to sell an API: prices, metering, the rates of Groups, and the end of a route.

use serde_json::{Value, json};

use crate::{Draft, Error, Field, field, json, service};

pub const OF_SERVICE: [Field; 3] = [
    Field::new(
        "group-rate-limit",
        "Rate limits of Groups",
        "GROUP=COUNT/PERIOD",
        "The rate limit for each User of this Group, in place of the Service's, such as `pro=100/second`",
    )
    .at("spec.groupRateLimits")
    .repeated()
    .rare()
    .reads(read_rates)
    .writes(write_rates),
    PRICE.at("spec.price").reads(|draft, field| field::read(draft, field).filter(|_| !has_models(draft))),
    Field::flag("metered", "Count requests", "Count its requests in usage, also without a price or a Budget")
        .at("spec.metering")
        .rare()
        .reads(|draft, field| field::read_block(draft, field).filter(|_| !has_models(draft)))
        .writes(field::write_block),
];

pub const OF_ROUTE: [Field; 4] = [
    PRICE.at("price"),
    Field::new(
        "deprecated",
        "Deprecated since",
        "DATE",
        "Tell callers that it is deprecated from this day on, such as `2027-01-31`",
    )
    .at("deprecation.since")
    .rare()
    .writes(write_deprecation),
    Field::new(
        "sunset",
        "Sunset",
        "DATE",
        "Tell callers on which day the deprecated route ends. It is still served after that",
    )
    .at("deprecation.sunset")
    .rare(),
    Field::new(
        "deprecation-link",
        "Page about its deprecation",
        "URL",
        "A page that tells the callers of the deprecated route what to do",
    )
    .at("deprecation.link")
    .rare(),
];

const PRICE: Field = Field::new("price", "Price", "DOLLARS", "US dollars for each request, such as `0.002`").rare();

/// Calls to models have prices of their own, and are always counted.
fn has_models(draft: &Draft) -> bool {
    service::block(&draft.manifest) == "llm" || draft.at("spec.config.http.llm").is_object()
}

fn read_rates(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    let text = |entry: &Value| format!("{}={}", json::text(&entry["group"]), json::text(&entry["rate"]));
    Some(draft.items(field.path).iter().map(text).collect())
}

fn write_rates(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    let mut entries = Vec::<Value>::new();
    for value in values {
        let (group, rate) = field.pair(value)?;
        // Adding a Group again changes its rate.
        entries.retain(|entry| entry["group"] != group);
        entries.push(json!({ "group": group, "rate": rate }));
    }
    draft.put(field.path, entries.into());
    Ok(())
}

/// The sunset and the link go with the deprecation.
fn write_deprecation(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    if values.is_empty() {
        draft.put("deprecation", Value::Null);
    }
    field::write(draft, field, values)
}
