//! Fits what one of several servers says to the protocol's schema. SDKs reject a whole result for one member of the wrong type,
//! and with it the items of all other servers.

use std::collections::HashSet;

use self::Shape::{Flag, Fraction, Input, List, Map, Number, Object, OneOf, Output, Property, Text, Time};
use crate::{Change, Json, Listing, Version, edited, raw, string};

/// What a value must be.
enum Shape {
    Text,
    Flag,
    Number,
    Fraction,
    Time,
    OneOf(&'static [&'static str]),
    List(&'static Shape),
    /// An object whose members all have this shape.
    Map(&'static Shape),
    /// The texts that it needs, and the optional members that are known.
    Object(&'static [&'static str], &'static [(&'static str, Shape)]),
    /// The JSON Schemas of a tool's arguments, of its result, and of one property.
    Input,
    Output,
    Property,
}

const ANY: Shape = Object(&[], &[]);
const SCHEMA: Shape = Object(&[], &[("$schema", Text), ("properties", Map(&Property)), ("required", List(&Text))]);
const ICON: Shape =
    Object(&["src"], &[("mimeType", Text), ("sizes", List(&Text)), ("theme", OneOf(&["light", "dark"]))]);
const ANNOTATIONS: Shape = Object(
    &[],
    &[
        ("title", Text),
        ("readOnlyHint", Flag),
        ("destructiveHint", Flag),
        ("idempotentHint", Flag),
        ("openWorldHint", Flag),
        ("audience", List(&OneOf(&["user", "assistant"]))),
        ("priority", Fraction),
        ("lastModified", Time),
    ],
);
/// The members of all kinds of items. None has two meanings.
const ITEM: Shape = Object(
    &[],
    &[
        ("title", Text),
        ("description", Text),
        ("icons", List(&ICON)),
        ("annotations", ANNOTATIONS),
        ("_meta", ANY),
        ("inputSchema", Input),
        ("outputSchema", Output),
        ("execution", Object(&[], &[("taskSupport", OneOf(&["required", "optional", "forbidden"]))])),
        ("arguments", List(&Object(&["name"], &[("title", Text), ("description", Text), ("required", Flag)]))),
        ("mimeType", Text),
        ("size", Number),
    ],
);
const OF_LIST: Shape = Object(&[], &[("listChanged", Flag), ("subscribe", Flag)]);
const CAPABILITIES: Shape = Object(
    &[],
    &[
        ("tools", OF_LIST),
        ("prompts", OF_LIST),
        ("resources", OF_LIST),
        ("logging", ANY),
        ("completions", ANY),
        ("tasks", Object(&[], &[("cancel", ANY), ("requests", Map(&Map(&ANY)))])),
        ("experimental", Map(&ANY)),
        ("extensions", Map(&ANY)),
    ],
);
/// The most different references that are followed in one schema.
const REFERENCES_MAX: usize = 256;

/// What becomes of a value.
#[derive(PartialEq)]
enum Verdict {
    Keep,
    Replace(String),
    Remove,
}

impl Verdict {
    fn text<'a>(&'a self, value: Json<'a>) -> Option<&'a str> {
        match self {
            Self::Keep => Some(raw(value)),
            Self::Replace(text) => Some(text),
            Self::Remove => None,
        }
    }
}

/// An item as a client of `version` accepts it. A valid one keeps its bytes.
pub fn item(listing: Listing, item: Json<'_>, version: Version) -> String {
    let missing = match listing {
        Listing::Tools => Some(("inputSchema", Change::Default(r#"{"type":"object"}"#.to_owned()))),
        _ if item.get("name").escaped().is_some() => None,
        _ => item.get(listing.key()).text().map(|uri| ("name", Change::Set(string(&uri)))),
    };
    let verdict = judge(item, &ITEM, version);
    edited(Json::new(verdict.text(item).unwrap_or("{}").as_bytes()), &missing.into_iter().collect())
}

/// A server's capabilities, without those of the wrong type.
pub(crate) fn capabilities(all: Json<'_>, version: Version) -> String {
    judge(all, &CAPABILITIES, version).text(all).unwrap_or("{}").to_owned()
}

fn judge(value: Json<'_>, shape: &Shape, version: Version) -> Verdict {
    let is_of_object = || value.get("type").escaped() == Some(b"object");
    let after = |changes, shape| {
        let changed = edited(value, &changes);
        match judge(Json::new(changed.as_bytes()), shape, version) {
            Verdict::Keep => Verdict::Replace(changed),
            verdict => verdict,
        }
    };
    let fits = match shape {
        Text => value.escaped().is_some(),
        Flag => matches!(value.raw(), b"true" | b"false"),
        Number => value.count().is_some(),
        Fraction => value.number().is_some_and(|number| (0.0..=1.0).contains(&number)),
        Time => value.escaped().is_some_and(is_time),
        OneOf(words) => value.text().is_some_and(|text| words.contains(&&*text)),
        List(shape) if value.is_array() => {
            return rebuilt(value.items().map(|item| (None, item, judge(item, shape, version))).collect(), ['[', ']']);
        }
        Property if value.raw() == b"false" => return Verdict::Replace(r#"{"not":{}}"#.to_owned()),
        Property if !value.is_object() => return Verdict::Replace("{}".to_owned()),
        Property => true,
        List(_) => false,
        _ if !value.is_object() => false,
        Map(shape) => return judge_members(value, |_| Some(*shape), version),
        Object(needed, _) if needed.iter().any(|name| value.get(name).escaped().is_none()) => false,
        Object(_, known) => {
            let shape_of = |key: &[u8]| known.iter().find(|(name, _)| name.as_bytes() == key).map(|(_, shape)| shape);
            return judge_members(value, shape_of, version);
        }
        Input if !is_of_object() => return after(vec![("type", Change::Set(string("object")))], &SCHEMA),
        // Only modern clients take any schema for a result. The TypeScript SDK 1 compiles them all when it lists tools.
        Output if version.is_modern() => true,
        Output if !is_of_object() || !compiles(value, value, &mut HashSet::new()) => false,
        // It would take another server's schema with the same ID for this one.
        Output if value.get("$id").is_set() => return after(vec![("$id", Change::Remove)], &SCHEMA),
        Input | Output => return judge(value, &SCHEMA, version),
    };
    if fits { Verdict::Keep } else { Verdict::Remove }
}

/// A member with its key, or an item.
type Part<'a> = (Option<std::borrow::Cow<'a, [u8]>>, Json<'a>, Verdict);

fn judge_members(object: Json<'_>, shape_of: impl Fn(&[u8]) -> Option<&'static Shape>, version: Version) -> Verdict {
    let parts = object.members().map(|member| {
        let verdict = shape_of(&member.key).map_or(Verdict::Keep, |shape| judge(member.value, shape, version));
        (Some(member.key), member.value, verdict)
    });
    rebuilt(parts.collect(), ['{', '}'])
}

fn rebuilt(parts: Vec<Part<'_>>, [open, close]: [char; 2]) -> Verdict {
    if parts.iter().all(|(.., verdict)| *verdict == Verdict::Keep) {
        return Verdict::Keep;
    }
    let written = parts.iter().filter_map(|(key, value, verdict)| {
        let key = key.as_ref().map(|key| string(&String::from_utf8_lossy(key)) + ":").unwrap_or_default();
        Some(key + verdict.text(*value)?)
    });
    Verdict::Replace(format!("{open}{}{close}", written.collect::<Vec<_>>().join(",")))
}

/// Whether it has the form of RFC 3339. Python leaves out the offset by default.
fn is_time(text: &[u8]) -> bool {
    let form: Vec<_> = text.iter().map(|byte| if byte.is_ascii_digit() { b'0' } else { *byte }).collect();
    form.starts_with(b"0000-00-00T00:00:00")
        && ["Z", "+00:00", "-00:00"].iter().any(|end| form.ends_with(end.as_bytes()))
}

/// Whether a schema is free of the usual mistakes for which Ajv throws. `resolved` has the references that were followed.
fn compiles<'a>(schema: Json<'a>, root: Json<'a>, resolved: &mut HashSet<&'a [u8]>) -> bool {
    const TYPES: [&str; 7] = ["object", "array", "string", "number", "integer", "boolean", "null"];
    let each = octelium_json::repeated;
    schema.members().all(|member| {
        let value = member.value;
        match &*member.key {
            b"$ref" => !resolved.insert(value.raw()) || resolved.len() <= REFERENCES_MAX && resolves(value, root),
            b"type" => each(value).all(|name| name.text().is_some_and(|name| TYPES.contains(&&*name))),
            b"pattern" => value.text().is_some_and(|pattern| is_ecmascript(&pattern)),
            b"required" => value.is_array(),
            b"enum" => value.items().next().is_some(),
            b"id" => false,
            b"nullable" => schema.get("type").is_set(),
            b"minimum" | b"maximum" | b"exclusiveMinimum" | b"exclusiveMaximum" | b"minLength" | b"maxLength" => {
                value.number().is_some()
            }
            b"properties" | b"patternProperties" | b"$defs" | b"definitions" => {
                value.is_object() && value.members().all(|member| compiles(member.value, root, resolved))
            }
            b"items"
            | b"additionalProperties"
            | b"allOf"
            | b"anyOf"
            | b"oneOf"
            | b"not"
            | b"if"
            | b"then"
            | b"else" => value.is_set() && each(value).all(|inner| compiles(inner, root, resolved)),
            _ => true,
        }
    })
}

fn resolves(reference: Json<'_>, root: Json<'_>) -> bool {
    let reference = reference.text().unwrap_or_default();
    let mut steps = reference.split('/');
    let is_local = steps.next() == Some("#");
    let found = steps.fold(root, |value, step| match step.parse() {
        Ok(index) if value.is_array() => value.items().nth(index).unwrap_or_default(),
        _ => value.get(&step.replace("~1", "/").replace("~0", "~")),
    });
    is_local && found.is_set()
}

/// Whether a pattern lacks the groups and escapes that Python and Go know, but JavaScript's flag `u` doesn't.
fn is_ecmascript(pattern: &str) -> bool {
    let (mut rest, mut is_in_class) = (pattern.as_bytes(), false);
    loop {
        rest = match rest {
            [] => return !is_in_class,
            [b'\\', b'd' | b's' | b'w', b'-', next, ..] if is_in_class && *next != b']' => return false,
            [b'\\', b'-', rest @ ..] if is_in_class => rest,
            [b'\\', sign, rest @ ..] if br"^$\.*+?()[]{}|/bBcdDfknpPrsStuvwWx0123456789".contains(sign) => rest,
            [b'\\', ..] => return false,
            [b'(', b'?', sign, ..] if !is_in_class && !b":=!<".contains(sign) => return false,
            [byte, rest @ ..] => {
                is_in_class = *byte == b'[' || is_in_class && *byte != b']';
                rest
            }
        };
    }
}
