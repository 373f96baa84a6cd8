//! Reads the values of keywords.

use std::sync::Arc;

use hashbrown::{HashMap, HashSet};
use serde_json::Value;

use crate::{
    graph::{
        Choices, Id, Member, Members, Node, Notes, Rule, type_of_number,
        types::{self, Types},
    },
    text::{items, members, weight},
};

/// More values of an `enum` are looked up in a set.
const CHOICES_SCANNED_MAX: usize = 8;
/// A larger `example` or `default` isn't kept.
const EXAMPLE_BYTES_MAX: usize = 8 << 10;

pub(super) fn last_word(reference: &str) -> &str {
    reference.rsplit('/').next().unwrap_or(reference)
}

pub(super) fn read_types(names: &Value) -> Option<Types> {
    // YAML reads `null` without quotes as no string.
    let one = |name: &Value| {
        let name = if name.is_null() { "null" } else { name.as_str()? };
        types::NAMES.iter().find(|(known, _)| *known == name).map(|(_, bits)| *bits)
    };
    match names {
        Value::Array(names) if !names.is_empty() => names.iter().try_fold(0, |types, name| Some(types | one(name)?)),
        name => one(name),
    }
}

/// What Kubernetes takes beside the `type` that it writes, since Swagger 2 has no unions.
pub(super) fn kubernetes_types(schema: &Value, place: &str) -> Types {
    if schema["format"] == "int-or-string" || schema["x-kubernetes-int-or-string"] == true {
        types::INTEGER | types::STRING
    } else if place.ends_with("io.k8s.apimachinery.pkg.api.resource.Quantity") {
        types::NUMBER
    } else {
        0
    }
}

pub(super) fn size(value: &Value) -> Option<usize> {
    value.as_f64().filter(|size| *size >= 0.0).map(|size| size as usize)
}

pub(super) fn notes(schema: &Value) -> Option<Box<Notes>> {
    let text = |key: &str| schema[key].as_str().map(str::to_owned);
    let small = |value: Option<&Value>| value.filter(|value| weight(value) <= EXAMPLE_BYTES_MAX).cloned();
    let notes = Notes {
        name: None,
        description: text("description"),
        format: text("format").or_else(|| is_file(schema).then(|| "binary".to_owned())),
        is_format_implied: !schema["format"].is_string() && is_file(schema),
        default: small(schema.get("default")),
        example: small(schema.get("example").or(schema["examples"].get(0))),
    };
    (notes != Notes::default()).then(|| Box::new(notes))
}

pub(super) fn choices(node: &mut Node, values: Vec<Value>) -> Result<Rule, &'static str> {
    let type_of = |value: &Value| match value {
        Value::Null => types::NULL,
        Value::Bool(_) => types::BOOLEAN,
        Value::Number(number) => type_of_number(number) | types::INTEGER,
        Value::String(_) => types::STRING,
        Value::Array(_) => types::ARRAY,
        Value::Object(_) => types::OBJECT,
    };
    let possible = node.types & values.iter().fold(0, |types, value| types | type_of(value));
    if possible == 0 {
        return Err("isn't checked: none of its values has the schema's type");
    }
    node.possible &= possible;
    let texts = values.iter().filter_map(Value::as_str).map(Box::from);
    let texts = (values.len() > CHOICES_SCANNED_MAX).then(|| texts.collect());
    Ok(Rule::Choices(Box::new(Choices { bytes: values.iter().map(weight).sum(), values, texts })))
}

pub(super) fn member<'m>(all: &'m mut Members, name: &str) -> &'m mut Member {
    let name: Arc<str> = name.into();
    let index = *all.index.entry(name.clone()).or_insert(all.list.len());
    if index == all.list.len() {
        all.list.push(Member { name, schema: None, is_required: false });
    }
    &mut all.list[index]
}

pub(super) fn require(all: &mut Members, names: &Value) {
    items(names).iter().filter_map(Value::as_str).for_each(|name| member(all, name).is_required = true);
    all.required = all.list.iter().filter(|member| member.is_required).count();
}

/// A branch that `mapping` doesn't mention is chosen by its own name.
pub(super) fn tag(discriminator: &Value, sources: &Value, branches: &[Id]) -> Option<(String, Vec<(String, Id)>)> {
    let name = discriminator["propertyName"].as_str()?;
    let named = items(sources).iter().zip(branches);
    let named: Vec<_> = named.filter_map(|(source, id)| Some((last_word(source["$ref"].as_str()?), *id))).collect();
    let by_name: HashMap<_, _> = named.iter().copied().collect();
    let mapped = members(&discriminator["mapping"]);
    let mapped = mapped.filter_map(|(value, to)| Some((value.clone(), *by_name.get(last_word(to.as_str()?))?)));
    let mut values: Vec<_> = mapped.collect();
    let is_mapped: HashSet<_> = values.iter().map(|(_, id)| *id).collect();
    values.extend(named.into_iter().filter(|(_, id)| !is_mapped.contains(id)).map(|(name, id)| (name.to_owned(), id)));
    Some((name.to_owned(), values))
}

/// How OpenAPI 3.1 writes `format: binary`.
fn is_file(schema: &Value) -> bool {
    schema["contentMediaType"].as_str().is_some_and(|name| !name.starts_with("text/") && !name.ends_with("json"))
        && schema.get("contentEncoding").is_none()
}
