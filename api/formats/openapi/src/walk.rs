//! The structure of a document, so that a `$ref` in an example, or a property named `example`, is taken for what it is.

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};

use crate::{Error, visible::shown};

/// The members of a path item that are operations.
pub(crate) const METHODS: [&str; 9] = ["get", "head", "post", "put", "patch", "delete", "options", "trace", "query"];
/// References to parameters, bodies and the like that may follow each other.
const HOPS_MAX: usize = 32;

/// The objects of OpenAPI 3 and Swagger 2.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "they have the specification's names")]
pub enum Part {
    Root,
    Components,
    PathItem,
    Operation,
    Parameter,
    RequestBody,
    MediaType,
    Encoding,
    Response,
    Header,
    Schema,
    Example,
    Link,
    Callback,
    SecurityScheme,
    /// One that holds no other, such as `info`.
    Other,
}

const SECTIONS: [(&str, Part); 11] = [
    ("schemas", Part::Schema),
    ("parameters", Part::Parameter),
    ("requestBodies", Part::RequestBody),
    ("responses", Part::Response),
    ("headers", Part::Header),
    ("examples", Part::Example),
    ("links", Part::Link),
    ("callbacks", Part::Callback),
    ("mediaTypes", Part::MediaType),
    ("pathItems", Part::PathItem),
    ("securitySchemes", Part::SecurityScheme),
];

impl Part {
    /// The member of `components` that holds such objects.
    pub fn section(self) -> Option<&'static str> {
        SECTIONS.iter().find(|(_, part)| *part == self).map(|(section, _)| *section)
    }

    pub(crate) fn in_section(name: &str) -> Option<Self> {
        SECTIONS.iter().find(|(section, _)| *section == name).map(|(_, part)| *part)
    }
}

/// What stands somewhere in a document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Position {
    /// Such an object, or a list of them.
    One(Part),
    /// Such objects, by names that the author chose.
    Named(Part),
}

impl Position {
    /// What the member `key` is. `None` for data, such as an example, and for extensions.
    pub fn child(self, key: &str) -> Option<Self> {
        use {Part::*, Position::*};
        let parent = match self {
            Named(PathItem) if key.starts_with("x-") => return None,
            Named(part) => return Some(One(part)),
            One(part) => part,
        };
        Some(match (parent, key) {
            (Root, "paths" | "webhooks") => Named(PathItem),
            (Root, "components") => One(Components),
            (Root, "info" | "tags" | "servers") => One(Other),
            (Root, "definitions") => Named(Schema),
            (Root, "securityDefinitions") => Named(SecurityScheme),
            (Root, "parameters" | "responses") | (Components, _) => Named(Part::in_section(key)?),
            (PathItem | Operation, "parameters") => One(Parameter),
            (PathItem, _) if METHODS.contains(&key) => One(Operation),
            (Operation, "requestBody") => One(RequestBody),
            (Operation, "responses") => Named(Response),
            (Operation, "callbacks") => Named(Callback),
            (Callback, _) if !key.starts_with("x-") => One(PathItem),
            (Parameter | Header | MediaType | Response, "schema") | (Parameter | Header, "items") => One(Schema),
            (Parameter | Header | RequestBody | Response, "content") => Named(MediaType),
            (Parameter | Header | MediaType, "examples") => Named(Example),
            (MediaType, "itemSchema") => One(Schema),
            (MediaType, "encoding") => Named(Encoding),
            (Response | Encoding, "headers") => Named(Header),
            (Response, "links") => Named(Link),
            (Schema, "properties" | "patternProperties" | "$defs" | "definitions") => Named(Schema),
            (Schema, "dependentSchemas" | "dependencies") => Named(Schema),
            (Schema, "allOf" | "anyOf" | "oneOf" | "not" | "if" | "then" | "else" | "contentSchema") => One(Schema),
            (Schema, "items" | "prefixItems" | "additionalItems" | "contains" | "unevaluatedItems") => One(Schema),
            (Schema, "additionalProperties" | "propertyNames" | "unevaluatedProperties") => One(Schema),
            _ => return None,
        })
    }
}

/// Visits each object in `value`, before those that it holds.
pub fn walk(value: &mut Value, position: Position, visit: &mut dyn FnMut(&mut Map<String, Value>, Position)) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| walk(item, position, visit)),
        Value::Object(members) => {
            visit(members, position);
            for (key, member) in members {
                if let Some(position) = position.child(key) {
                    walk(member, position, visit);
                }
            }
        }
        _ => {}
    }
}

/// What a reference such as `#/paths/~1orders~1%7Bid%7D` points to.
pub fn resolve<'a>(root: &'a Value, reference: &str) -> Option<&'a Value> {
    root.pointer(&percent_decode_str(reference.strip_prefix('#')?).decode_utf8().ok()?)
}

/// `value`, or what its `$ref` finally points to. `place` is its name in errors.
///
/// # Errors
/// If the references point to nothing, outside the document or in a circle.
pub fn follow<'a>(root: &'a Value, mut value: &'a Value, place: &str) -> Result<&'a Value, Error> {
    for _ in 0..HOPS_MAX {
        let Some(reference) = value["$ref"].as_str() else {
            return Ok(value);
        };
        value = target(root, reference, place)?;
    }
    Err(circle(place))
}

pub(crate) fn target<'a>(root: &'a Value, reference: &str, place: &str) -> Result<&'a Value, Error> {
    resolve(root, reference).ok_or_else(|| match reference.starts_with('#') {
        true => Error::invalid(place, format!("refers to `{}`, which isn't in the document", shown(reference, 200))),
        false => Error::Outside(shown(reference, 200)),
    })
}

pub(crate) fn circle(place: &str) -> Error {
    Error::invalid(place, "leads into a circle of references that says nothing; remove one of them")
}

/// Identifies an object of a parsed document, however it was reached.
pub(crate) fn address(value: &Value) -> usize {
    std::ptr::from_ref(value).addr()
}
