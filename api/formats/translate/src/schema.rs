//! Providers enforce only a part of JSON Schema, and refuse the rest.

use octelium_llm::json::Json;

use crate::out::{Plain, end, put, text};

/// Each level reads its bytes again, so this bounds the time. OpenAI allows ten levels of objects.
const DEPTH_MAX: usize = 12;
const FORMATS: [&[u8]; 9] =
    [b"date-time", b"time", b"date", b"duration", b"email", b"hostname", b"ipv4", b"ipv6", b"uuid"];

enum Keyword {
    /// Its members are schemas.
    Named,
    /// Its items are schemas.
    Listed,
    /// It is a schema.
    Nested,
    /// A constraint that Claude refuses, and whether OpenAI does too.
    Constraint(bool),
    Other,
}

fn keyword(key: &[u8], value: Json<'_>) -> Keyword {
    match key {
        b"properties" | b"$defs" | b"definitions" => Keyword::Named,
        b"anyOf" | b"oneOf" | b"allOf" => Keyword::Listed,
        b"items" => Keyword::Nested,
        b"minimum" | b"maximum" | b"exclusiveMinimum" | b"exclusiveMaximum" | b"multipleOf" | b"maxItems"
        | b"minLength" | b"maxLength" => Keyword::Constraint(false),
        b"minItems" if value.count() > Some(1) => Keyword::Constraint(false),
        b"format" if !FORMATS.contains(&text(value)) => Keyword::Constraint(true),
        b"uniqueItems" | b"contains" | b"propertyNames" | b"minProperties" | b"maxProperties" | b"not" => {
            Keyword::Constraint(true)
        }
        _ => Keyword::Other,
    }
}

/// What a schema uses.
#[derive(Default)]
pub struct Survey {
    /// How many properties aren't required.
    pub optional: usize,
    pub unions: usize,
    /// It has an object with members of any name, or is too deep, so that it can't be simplified.
    pub is_free_form: bool,
    /// It has something that neither provider takes.
    is_unsupported: bool,
    has_constraints: bool,
}

impl Survey {
    pub fn of(schema: Json<'_>) -> Self {
        let mut survey = Self::default();
        survey.add(schema, 0);
        survey
    }

    pub fn suits_openai(&self) -> bool {
        !self.is_unsupported && self.optional == 0
    }

    pub fn suits_claude(&self) -> bool {
        !self.is_unsupported && !self.has_constraints
    }

    fn add(&mut self, schema: Json<'_>, depth: usize) {
        if depth > DEPTH_MAX {
            (self.is_free_form, self.is_unsupported) = (true, true);
            return;
        }
        let (mut is_object, mut properties, mut required, mut additional) = (false, 0_usize, 0, Json::default());
        for member in schema.members() {
            let (key, value) = (&*member.key, member.value);
            match (keyword(key, value), key) {
                (Keyword::Named, _) => value.members().for_each(|inner| {
                    properties += usize::from(key == b"properties");
                    self.add(inner.value, depth + 1);
                }),
                (Keyword::Listed, _) => {
                    self.unions += 1;
                    self.is_unsupported |= key == b"oneOf";
                    value.items().for_each(|inner| self.add(inner, depth + 1));
                }
                (Keyword::Nested, _) => self.add(value, depth + 1),
                (Keyword::Constraint(true), _) => self.is_unsupported = true,
                (Keyword::Constraint(false), _) => self.has_constraints = true,
                (_, b"type") => {
                    self.unions += usize::from(value.is_array());
                    is_object = value.items().chain([value]).any(|kind| text(kind) == b"object");
                }
                (_, b"required") => required = value.items().count(),
                (_, b"additionalProperties") => additional = value,
                _ => {}
            }
        }
        self.optional += properties.saturating_sub(required);
        if (is_object || properties > 0) && additional.raw() != b"false" {
            self.is_unsupported = true;
            self.is_free_form |= additional.is_set() || properties == 0;
        }
    }
}

/// Writes a schema that isn't free-form as Anthropic's SDK would: objects are closed, and constraints move into descriptions.
pub fn simplify(out: &mut Vec<u8>, schema: Json<'_>) {
    if !schema.is_object() {
        return put!(out, "$", schema);
    }
    let [description, properties, additional] = schema.pick(["description", "properties", "additionalProperties"]);
    let mut description = text(description).to_vec();
    put!(out, "{");
    for member in schema.members().filter(|member| *member.key != *b"description") {
        let (key, value) = (Plain(&member.key), member.value);
        match keyword(&member.key, value) {
            Keyword::Named => {
                put!(out, r#""$":{"#, key);
                for inner in value.members() {
                    put!(out, r#""$":"#, Plain(&inner.key));
                    simplify(out, inner.value);
                    put!(out, ",");
                }
                end(out, "},");
            }
            Keyword::Listed => {
                let is_renamed = key.0 == b"oneOf" && schema.get("anyOf").raw().is_empty();
                put!(out, r#""$":["#, if is_renamed { b"anyOf" } else { key.0 });
                for inner in value.items() {
                    simplify(out, inner);
                    put!(out, ",");
                }
                end(out, "],");
            }
            Keyword::Nested => {
                put!(out, r#""$":"#, key);
                simplify(out, value);
                put!(out, ",");
            }
            Keyword::Constraint(_) => put!(&mut description, " ($: $)", key, Plain(value.raw())),
            Keyword::Other => put!(out, r#""$":$,"#, key, value),
        }
    }
    crate::out::text_member(out, "description", description.trim_ascii_start());
    if properties.is_set() && additional.raw().is_empty() {
        put!(out, r#""additionalProperties":false"#);
    }
    end(out, "}");
}
