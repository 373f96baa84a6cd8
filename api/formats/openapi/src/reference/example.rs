//! Finds a request that passes an operation's checks. Authors' examples often don't, so each part has several candidates.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{
    Value, json,
    value::{RawValue, to_raw_value},
};

use crate::{
    Document, MismatchKind, Operation, Outgoing,
    graph::{ANYTHING, Id},
    operation::{Input, Kind, Media},
};

/// Refusals after which the search ends.
const ATTEMPTS_MAX: usize = 32;

/// With whether it passes.
pub(super) fn of(document: &Document, index: usize) -> (Outgoing, bool) {
    let operation = &document.operations()[index];
    let required = operation.parameters.iter().filter(|parameter| parameter.is_required);
    let mut parameters: Vec<_> =
        required.map(|it| (&**it, candidates(operation, it.example.as_deref(), it.schema))).collect();
    let mut bodies = operation.body.as_deref().map(|body| bodies(operation, &body.media[0])).unwrap_or_default();
    let mut first = None;
    for _ in 0..ATTEMPTS_MAX {
        let given = parameters.iter().filter_map(|(parameter, values)| Some((*parameter, &**values.first()?)));
        let input = Input { parameters: given.collect(), body: bodies.first().map(|body| &**body), media: 0 };
        let mismatch = match document.request(index, &input) {
            Ok(request) => return (request, true),
            Err(mismatch) => mismatch,
        };
        first = first.or_else(|| document.encode(operation, &input).ok());
        // The last of several in a path is the likeliest to look like another operation's text.
        let is_blamed = |place: &str, key: &str| match mismatch.field.strip_prefix(place) {
            Some(rest) => {
                rest.is_empty()
                    || rest[1..].strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
            }
            None => false,
        };
        let blamed = match mismatch.kind {
            MismatchKind::Parameter => {
                let found =
                    parameters.iter_mut().rfind(|(it, values)| values.len() > 1 && is_blamed(it.place.name(), &it.key));
                found.map(|(_, values)| values)
            }
            _ => Some(&mut bodies).filter(|bodies| !bodies.is_empty()),
        };
        let Some(values) = blamed else { break };
        values.remove(0);
    }
    let bare = || Outgoing {
        method: operation.method.clone(),
        target: operation.path.to_string(),
        headers: Vec::new(),
        body: Vec::new(),
    };
    (first.unwrap_or_else(bare), false)
}

fn raw(values: impl IntoIterator<Item = Value>) -> impl Iterator<Item = Box<RawValue>> {
    values.into_iter().filter_map(|value| to_raw_value(&value).ok())
}

/// The author's example, one from those within the schema, and one that is all made up.
fn candidates(operation: &Operation, example: Option<&RawValue>, schema: Id) -> Vec<Box<RawValue>> {
    let samples = [false, true].into_iter().filter_map(|is_own| operation.graph.sample(schema, is_own));
    example
        .map(RawValue::to_owned)
        .into_iter()
        .chain(raw(samples))
        .chain(raw([json!({"key": "value"}), json!("string")]))
        .collect()
}

fn bodies(operation: &Operation, media: &Media) -> Vec<Box<RawValue>> {
    match (media.kind, media.schema) {
        (Kind::Binary, _) => raw([json!(STANDARD.encode("example"))]).collect(),
        (Kind::Json, None) if media.example.is_none() => raw([json!({})]).collect(),
        (_, schema) => candidates(operation, media.example.as_deref(), schema.unwrap_or(ANYTHING)),
    }
}
