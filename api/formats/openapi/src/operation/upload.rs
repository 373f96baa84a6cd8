//! Writes a multipart body (RFC 7578).

use std::hash::{DefaultHasher, Hash, Hasher};

use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};

use super::{
    Media,
    encode::{Shape, from_base64, shape, text},
};
use crate::{
    graph::{Graph, Id},
    mismatch::Flaw,
};

const PARTS_MAX: usize = 1000;
/// Each item of a list repeats its name.
const NAME_BYTES_MAX: usize = 256;

/// A file in a tool's arguments.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct File {
    filename: String,
    text: Option<String>,
    base64: Option<String>,
    content_type: Option<String>,
}

/// What a tool offers in place of these schemas, if they describe a file or a list of files.
pub(crate) fn schema_of_files(graph: &Graph, schemas: &[Id]) -> Option<Value> {
    let is_file = |parts: &[Id]| graph.note(parts, |notes| notes.format.as_deref()) == Some("binary");
    let file = || {
        json!({"type": "object", "required": ["filename"], "additionalProperties": false, "properties": {
            "filename": {"type": "string"},
            "text": {"type": "string", "description": "The content, if it is text."},
            "base64": {"type": "string", "description": "Otherwise the content in Base64."},
            "contentType": {"type": "string"},
        }})
    };
    let parts = graph.parts(schemas);
    match is_file(&parts) {
        true => Some(file()),
        false => is_file(&graph.parts(&graph.of_element(&parts, 0))).then(|| json!({"type": "array", "items": file()})),
    }
}

/// Returns the `Content-Type` and the body.
pub(super) fn write(graph: &Graph, media: &Media, value: &RawValue) -> Result<(String, Vec<u8>), Flaw> {
    let Shape::Map(members) = shape(value) else { return Err(Flaw::new("must be an object")) };
    let (described, mut parts) = (graph.parts(media.schema.as_slice()), Vec::new());
    for (name, member) in members {
        let is_file = schema_of_files(graph, &graph.of_member(&described, &name)).is_some();
        let items = if let Shape::List(items) = shape(member) { items } else { vec![member] };
        for item in items.into_iter().filter(|item| item.get() != "null") {
            if parts.len() == PARTS_MAX {
                return Err(Flaw::new(format!("has more than {PARTS_MAX} parts")));
            }
            parts.push(part(&name, item, is_file).map_err(|flaw| flaw.within(&name))?);
        }
    }
    // Not random: an approval holds only for a repeat with the same bytes.
    let mut hasher = DefaultHasher::new();
    parts.hash(&mut hasher);
    let boundary = format!("boundary-{:016x}", hasher.finish());
    let mut body = Vec::new();
    for part in parts {
        if part.windows(boundary.len()).any(|window| window == boundary.as_bytes()) {
            return Err(Flaw::new("must not contain its own boundary"));
        }
        body.extend([format!("--{boundary}\r\n").as_bytes(), &part, b"\r\n"].concat());
    }
    body.extend(format!("--{boundary}--\r\n").into_bytes());
    Ok((format!("{}; boundary={boundary}", media.sent()), body))
}

/// Its headers and its content.
fn part(name: &str, value: &RawValue, is_file: bool) -> Result<Vec<u8>, Flaw> {
    let head = format!("Content-Disposition: form-data; name=\"{}\"", quotable(name)?);
    if !is_file {
        let media_type = if value.get().starts_with(['{', '[']) { "\r\nContent-Type: application/json" } else { "" };
        return Ok(format!("{head}{media_type}\r\n\r\n{}", text(value)).into_bytes());
    }
    let unfit = || Flaw::new("must have `filename`, and either `text` or `base64`");
    let file = match shape(value) {
        Shape::Text(text) => {
            File { filename: name.to_owned(), text: Some(text.into()), base64: None, content_type: None }
        }
        _ => serde_json::from_str(value.get()).map_err(|_| unfit())?,
    };
    let (usual_type, content) = match (file.text, file.base64) {
        (Some(text), None) => ("text/plain", text.into_bytes()),
        (None, Some(text)) => ("application/octet-stream", from_base64(&text).map_err(|flaw| flaw.within("base64"))?),
        _ => return Err(unfit()),
    };
    if file.filename.split('/').any(|segment| matches!(segment, "" | "..")) {
        return Err(Flaw::new("must not be empty or lead to another directory").within("filename"));
    }
    let filename = quotable(&file.filename).map_err(|flaw| flaw.within("filename"))?;
    let media_type =
        quotable(file.content_type.as_deref().unwrap_or(usual_type)).map_err(|flaw| flaw.within("contentType"))?;
    Ok([format!("{head}; filename=\"{filename}\"\r\nContent-Type: {media_type}\r\n\r\n").into_bytes(), content]
        .concat())
}

/// Servers don't agree on escapes, so what would need one is refused.
fn quotable(name: &str) -> Result<&str, Flaw> {
    match name.len() > NAME_BYTES_MAX || name.contains(|c: char| c.is_control() || c == '"' || c == '\\') {
        true => Err(Flaw::new("must be a name of up to 256 bytes, without a quote, backslash or control character")),
        false => Ok(name),
    }
}
