//! The guards and rate limits among a Service's plugins.

use octelium_api::{Kind, long_form::rate_limit, manifest};
use serde_json::{Value, json};

use crate::{Draft, Error, Field, Noun, Part, Type, field, json, selector, service};

/// Keeps secrets and personal data from a model or an MCP server.
pub static GUARD: Noun = Noun {
    part: Some(Part { list: guards, name: |item| name_if(item, "guardrail"), removed: |_, _| Ok(()) }),
    one_of: &["block", "redact"],
    start: start_guard,
    ..Noun::new("guard", "guard", Kind::Service, &[&OF_GUARD, &[selector::OF_PLUGIN[0], selector::OF_PLUGIN[1]]])
};

/// Limits each User's selected requests.
pub static RATE_LIMIT: Noun = Noun {
    part: Some(Part { list: limits, name: |item| name_if(item, "rateLimit"), removed: |_, _| Ok(()) }),
    start: selector::start,
    ..Noun::new("ratelimit", "rate limit", Kind::Service, &[&[RATE], &selector::OF_PLUGIN])
};

const PATTERNS: &str = "guardrail.patterns";

const OF_GUARD: [Field; 3] = [
    patterns(Field::new("block", "Refuse", "KIND", "Refuse a text that has one of these")),
    patterns(Field::new("redact", "Redact", "KIND", "Replace these with a placeholder")),
    Field::flag("responses", "Responses too", "Inspect responses as well as requests")
        .at("guardrail.leg")
        .reads(|draft, field| match json::text(draft.at(field.path)) {
            "RESPONSE" => None,
            leg => Some(Vec::from_iter((leg == "BOTH").then(|| "true".to_owned()))),
        })
        .writes(|draft, field, values| {
            draft.put(field.path, json!(values.first().map(|_| "BOTH")));
            Ok(())
        }),
];

const RATE: Field = Field::new("rate", "Rate", "COUNT/PERIOD", "The most requests of each User, such as `10/minute`")
    .at("rateLimit")
    .required()
    .reads(read_rate)
    .writes(write_rate);

const fn patterns(field: Field) -> Field {
    let kinds = || field::words(&["SECRETS", "EMAIL", "CREDIT_CARD", "IBAN", "US_SSN"]);
    field.of(Type::Choice(kinds)).at(PATTERNS).list().reads(read_patterns).writes(write_patterns)
}

/// Other plugins stand in the same list, and have no name here.
fn name_if(plugin: &Value, member: &str) -> String {
    plugin["name"].as_str().filter(|_| plugin[member].is_object()).unwrap_or_default().to_owned()
}

fn guards(manifest: &Value) -> String {
    let has_tools = service::block(manifest) == "mcp" || manifest["spec"]["config"]["http"]["mcp"].is_object();
    service::block_path(manifest, if has_tools { "mcp" } else { "llm" }) + ".plugins"
}

fn limits(manifest: &Value) -> String {
    format!("spec.config.{}.plugins", service::block(manifest))
}

fn start_guard(draft: &mut Draft) -> Result<(), Error> {
    selector::start(draft)?;
    let stored = draft.stored.as_deref().map(manifest::to_json).unwrap_or_default();
    let http = &stored["spec"]["config"]["http"];
    if service::block(&stored) == "http" && !http["llm"].is_object() && !http["mcp"].is_object() {
        let message = format!("Service `{}` has neither models nor MCP servers to guard", draft.resource_name());
        return Err(Error::refused(message));
    }

    // By default, a guard of models would miss the system prompt and the results of tools.
    let of_models = guards(&stored).ends_with("llm.plugins");
    draft.put("guardrail.scopes", if of_models { json!(["ALL"]) } else { Value::Null });
    Ok(())
}

/// What a pattern finds, if it has this field's action and no other setting.
fn kind_of(pattern: &Value, field: &Field) -> Option<String> {
    let actions: &[&str] = if field.name == "block" { &["", "DENY"] } else { &["REDACT"] };
    let kind = if json::has_only(&pattern["secrets"], &[]) { "SECRETS" } else { pattern["type"].as_str()? };
    actions.contains(&json::text(&pattern["action"])).then(|| field::word(kind))
}

fn read_patterns(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    Some(draft.items(PATTERNS).iter().filter_map(|pattern| kind_of(pattern, field)).collect())
}

fn write_patterns(draft: &mut Draft, field: &Field, kinds: &[String]) -> Result<(), Error> {
    let action = if field.name == "block" { "DENY" } else { "REDACT" };
    let new = |kind: &str| match kind {
        "secrets" => json!({ "secrets": {}, "action": action }),
        _ => json!({ "type": kind.to_ascii_uppercase().replace('-', "_"), "action": action }),
    };
    draft.put(PATTERNS, json::with_names(draft.at(PATTERNS), kinds, &|pattern| kind_of(pattern, field), &new));
    Ok(())
}

fn read_rate(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    let block = draft.at(field.path);
    if block.is_null() {
        return Some(Vec::new());
    }
    let limit = json::texts(&block["limit"]).pop()?;
    let (unit, count) = block["window"].as_object()?.iter().next()?;
    let period = match json::texts(count).pop()?.as_str() {
        "1" => unit.trim_end_matches('s').to_owned(),
        count => format!("{count}{unit}"),
    };
    Some(vec![format!("{limit}/{period}")])
}

/// Its other settings stay.
fn write_rate(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    let parsed =
        rate_limit::parse(values.first().map_or("", String::as_str)).map_err(|message| field.invalid(message))?;
    let parsed = manifest::message_to_json(&parsed);
    if draft.at(field.path).is_null() {
        draft.put(field.path, parsed);
    } else {
        draft.put("rateLimit.limit", parsed["limit"].clone());
        draft.put("rateLimit.window", parsed["window"].clone());
    }
    Ok(())
}
