//! Turns the response of an API into the result of its tool.

use std::borrow::Cow;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use encoding_rs::{Encoding, WINDOWS_1252};
use octelium_http::{Headers, Response};
use octelium_openapi::Document;
use octelium_plugins::{
    buffer,
    compression::{self, Coding},
};
use serde_json::{Value, json};

use crate::{
    exchange::Id,
    inbound::body,
    mcp::Client,
    respond::{Code, Rejection},
    share,
};

/// The largest body, also after it is decoded. No model could read more.
const BODY_BYTES_MAX: usize = 4 << 20;
/// The headers that an agent needs for its next call. Others may hold credentials.
const SHOWN_HEADERS: [&str; 7] =
    ["link", "location", "operation-location", "etag", "content-range", "retry-after", "x-total"];
/// APIs have many names for those that lead through a list.
const PAGING_WORDS: [&str; 8] =
    ["-page", "page-", "pagination", "cursor", "continuation", "total-count", "hasmore", "has-more"];
const HEADERS_BYTES_MAX: usize = 8 << 10;

/// `is_safe`: whether the request only reads. `id` is that of its record.
pub(super) async fn of(client: &Client, document: &Document, mut response: Response, is_safe: bool, id: Id) -> String {
    let (call, status) = (&client.call, response.status);
    let is_error = !status.is_success();
    let bytes = match read(client, &mut response).await {
        Ok(bytes) => bytes,
        Err(failure) => {
            let problem = match failure.code {
                Code::BodyTooLarge => format!("has more than {} MiB. Ask for less", BODY_BYTES_MAX >> 20),
                _ => "couldn't be read".to_owned(),
            };
            // A model that is told of an error would repeat what has had its effect.
            return call.text_result(
                &format!("The API responded with {status}, but its body {problem}."),
                is_error || is_safe,
            );
        }
    };
    let header = |name| response.headers.get(name).map(String::from_utf8_lossy);
    let content_type = header("content-type").unwrap_or_default();
    let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let kind = media_type.split('/').next().unwrap_or_default();
    let is_media = matches!(kind, "image" | "audio") && !media_type.ends_with("+xml");
    let text = (!is_media).then(|| decode(&bytes, &content_type.to_ascii_lowercase())).flatten();
    let text = text.as_deref();
    // The headers are an item of their own, so that the first stays the body alone.
    let result = |body: Value, structured: Option<&str>| match shown_headers(&response.headers, document) {
        Some(lines) => {
            call.tool_result(&format_args!("{body},{}", json!({ "type": "text", "text": lines })), structured, is_error)
        }
        None => call.tool_result(&body, structured, is_error),
    };
    if is_error || bytes.is_empty() {
        let location = header("location")
            .map(|location| format!(" Location: {}", document.without_credentials(&location)))
            .unwrap_or_default();
        let text = format!("The API responded with {status}.{location}\n{}", text.unwrap_or_default());
        return result(json!({ "type": "text", "text": text.trim_end() }), None);
    }
    let Some(text) = text.map(|text| text.trim_start_matches('\u{feff}')) else {
        let (data, media_type) = (
            STANDARD.encode(&bytes),
            Some(&*media_type).filter(|name| !name.is_empty()).unwrap_or("application/octet-stream"),
        );
        let content = match is_media {
            true => json!({ "type": kind, "data": data, "mimeType": media_type }),
            false => {
                json!({ "type": "resource", "resource": { "uri": format!("octelium:response/{id}"), "mimeType": media_type, "blob": data } })
            }
        };
        return result(content, None);
    };
    // Legacy clients take only an object.
    let is_object = media_type.ends_with("json")
        && text.trim_start().starts_with('{')
        && octelium_llm::json::check(text.as_bytes()).is_ok();
    let structured = is_object.then(|| text.replace(['\r', '\n'], " "));
    result(json!({ "type": "text", "text": text }), structured.as_deref())
}

/// `None` if it is no text. Valid UTF-8 is taken for that whatever its label says, which is often a server's default.
fn decode<'b>(bytes: &'b [u8], content_type: &str) -> Option<Cow<'b, str>> {
    let label = content_type.split(';').find_map(|parameter| parameter.trim().strip_prefix("charset="));
    let named = label.and_then(|label| Encoding::for_label_no_replacement(label.trim_matches('"').as_bytes()));
    let is_text = content_type.starts_with("text/")
        || ["/json", "+json", "/xml", "+xml"].iter().any(|it| content_type.contains(it));
    let text = match str::from_utf8(bytes) {
        Ok(text) if !text.contains(['\0', '\u{1b}']) || named.is_none() => text.into(),
        _ if is_text => match named.unwrap_or(WINDOWS_1252).decode(bytes) {
            (text, _, false) => text,
            _ => return None,
        },
        other => Cow::Borrowed(other.ok()?),
    };
    (!text.contains('\0')).then_some(text)
}

fn shown_headers(headers: &Headers, document: &Document) -> Option<String> {
    let mut lines = String::new();
    for (name, value) in headers.iter() {
        let name = String::from_utf8_lossy(name);
        let is_shown = SHOWN_HEADERS.contains(&&*name) || PAGING_WORDS.iter().any(|word| name.contains(word));
        if is_shown && lines.len() + name.len() + value.len() <= HEADERS_BYTES_MAX {
            lines.extend(["\n", &name, ": ", &document.without_credentials(&String::from_utf8_lossy(value))]);
        }
    }
    (!lines.is_empty()).then(|| format!("Response headers:{lines}"))
}

async fn read(client: &Client, response: &mut Response) -> Result<Bytes, Rejection> {
    let reserve = || body::reserve_answer(&client.request);
    let bytes = buffer::whole(&mut response.body, BODY_BYTES_MAX, reserve).await?;
    let Some(coding) = Coding::of_body(&response.headers)?.filter(|_| !bytes.is_empty()) else { return Ok(bytes) };
    let _turn = share::turn(client.request.owner()).await;
    compression::decode(coding, bytes, BODY_BYTES_MAX, reserve()).await
}
