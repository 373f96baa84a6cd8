//! Turns Google's subset of OpenAPI's schemas into JSON Schema.

use octelium_llm::json::Json;

use super::spelling::{pick, spells};
use crate::{
    losses::Losses,
    out::{Plain, end, list_member, member, put, text, word},
};

/// Each level reads all that is within it again.
const DEPTH_MAX: usize = 32;
const TYPES: [&str; 7] = ["object", "array", "string", "integer", "number", "boolean", "null"];
const COPIED: [&str; 7] = ["title", "description", "required", "default", "pattern", "minimum", "maximum"];
/// Protobuf writes these numbers as strings.
const COUNTS: [&str; 6] = ["minItems", "maxItems", "minLength", "maxLength", "minProperties", "maxProperties"];
/// These don't restrict the values.
const IGNORED: [&str; 3] = ["propertyOrdering", "example", "$schema"];
/// The names for definitions: Google's, JSON Schema's, and that of its older drafts.
const DEFINITIONS: [&str; 3] = ["defs", "$defs", "definitions"];

/// With `is_closed`, objects get only the properties that they list, as in Gemini's own responses.
pub fn convert(schema: Json<'_>, is_closed: bool, losses: &mut Losses) -> Vec<u8> {
    let mut out = Vec::with_capacity(schema.raw().len());
    write(&mut out, schema, is_closed, 0, losses);
    out.pop();
    out
}

fn write(out: &mut Vec<u8>, schema: Json<'_>, is_closed: bool, depth: usize, losses: &mut Losses) {
    if depth > DEPTH_MAX {
        return losses.invalid("schema", "may have at most 32 levels");
    }
    if !schema.is_object() {
        return put!(out, "$,", schema);
    }
    let names =
        ["type", "nullable", "enum", "format", "properties", "additionalProperties", "items", "anyOf", "ref", "$ref"];
    let [kind, nullable, values, format, properties, additional, items, any_of, reference, standard_reference] =
        pick(schema, names, |key| {
            let mut others = COPIED.iter().chain(&COUNTS).chain(&IGNORED).chain(&DEFINITIONS);
            if !others.any(|name| spells(key.as_bytes(), name)) {
                losses.hint("schema");
            }
        });
    let definitions = schema.pick(DEFINITIONS).into_iter().find(|map| map.is_set()).unwrap_or_default();
    let known = TYPES.into_iter().find(|known| known.as_bytes().eq_ignore_ascii_case(text(kind)));
    let is_nullable = nullable.raw() == b"true" && known != Some("null");
    put!(out, "{");
    match known {
        Some(known) if is_nullable => put!(out, r#""type":["$","null"],"#, known),
        Some(known) => put!(out, r#""type":"$","#, known),
        None if kind.is_array() => member(out, "type", kind),
        None => {}
    }
    COPIED.into_iter().zip(schema.pick(COPIED)).for_each(|(name, value)| member(out, name, value));
    for (name, value) in COUNTS.into_iter().zip(pick(schema, COUNTS, |_| {})) {
        if let Some(count) = value.count().or(Json::new(text(value)).count()) {
            put!(out, r#""$":$,"#, name, count);
        }
    }
    // The formats of numbers are OpenAPI's own.
    if known == Some("string") && text(format) != b"enum" {
        member(out, "format", format);
    }
    list_member(out, "enum", |out| {
        for value in values.items() {
            match word(value).parse::<i64>() {
                Ok(number) if matches!(known, Some("integer" | "number")) => put!(out, "$,", &*number.to_string()),
                _ => put!(out, "$,", value),
            }
        }
        if is_nullable && values.items().next().is_some() {
            put!(out, "null");
        }
    });
    let reference = if reference.is_set() { reference } else { standard_reference };
    match word(reference).strip_prefix("#/").and_then(|path| path.split_once('/')) {
        Some((map, name)) if DEFINITIONS.contains(&map) => {
            put!(out, r#""$":"$$","#, "$ref", "#/$defs/", Plain(name.as_bytes()))
        }
        _ => member(out, "$ref", reference),
    }
    let mut inner = |out: &mut Vec<u8>, schema: Json<'_>| write(out, schema, is_closed, depth + 1, losses);
    // OpenAI refuses a function whose object has no `properties`.
    let is_bare = depth == 0 && known == Some("object") && !properties.is_set();
    for (name, map) in [("properties", if is_bare { Json::new(b"{}") } else { properties }), ("$defs", definitions)] {
        if map.is_object() {
            put!(out, r#""$":{"#, name);
            for member in map.members() {
                put!(out, r#""$":"#, Plain(&member.key));
                inner(out, member.value);
            }
            end(out, "},");
        }
    }
    let closes = is_closed && properties.is_set() && !additional.is_set();
    let additional = if closes { Json::new(b"false") } else { additional };
    for (name, schema) in [("items", items), ("additionalProperties", additional)] {
        if schema.is_set() {
            put!(out, r#""$":"#, name);
            inner(out, schema);
        }
    }
    list_member(out, "anyOf", |out| {
        any_of.items().for_each(|schema| inner(out, schema));
        if is_nullable && any_of.items().next().is_some() {
            put!(out, r#"{"type":"null"}"#);
        }
    });
    end(out, "},");
}
