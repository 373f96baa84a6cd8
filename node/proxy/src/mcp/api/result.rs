//! Turns the response of an API into the result of its tool.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use octelium_http::Response;
use octelium_plugins::{
    buffer,
    compression::{self, Coding},
};
use serde_json::json;

use crate::{
    exchange::Id,
    inbound::body,
    mcp::Client,
    respond::{Code, Rejection},
    share,
};

/// The largest body, also after it is decoded. No model could read more.
const BODY_BYTES_MAX: usize = 4 << 20;

/// `is_safe`: whether the request only reads. `id` is that of its record.
pub(super) async fn of(client: &Client, mut response: Response, is_safe: bool, id: Id) -> String {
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
    let media_type = header("content-type").unwrap_or_default();
    let media_type = media_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let kind = media_type.split('/').next().unwrap_or_default();
    let is_media = matches!(kind, "image" | "audio") && !media_type.ends_with("+xml");
    let text = str::from_utf8(&bytes).ok().filter(|text| !is_media && !text.contains('\0'));
    if is_error || bytes.is_empty() {
        let location = header("location").map(|location| format!(" Location: {location}")).unwrap_or_default();
        let text = format!("The API responded with {status}.{location}\n{}", text.unwrap_or_default());
        return call.text_result(text.trim_end(), is_error);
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
        return call.tool_result(&content, None, false);
    };
    // Legacy clients take only an object.
    let is_object = media_type.ends_with("json")
        && text.trim_start().starts_with('{')
        && octelium_llm::json::check(text.as_bytes()).is_ok();
    let structured = is_object.then(|| text.replace(['\r', '\n'], " "));
    call.tool_result(&json!({ "type": "text", "text": text }), structured.as_deref(), false)
}

async fn read(client: &Client, response: &mut Response) -> Result<Bytes, Rejection> {
    let reserve = || body::reserve(&client.request);
    let bytes = buffer::whole(&mut response.body, BODY_BYTES_MAX, reserve).await?;
    let Some(coding) = Coding::of_body(&response.headers)?.filter(|_| !bytes.is_empty()) else { return Ok(bytes) };
    let _turn = share::turn(client.request.owner()).await;
    compression::decode(coding, bytes, BODY_BYTES_MAX, reserve()).await
}
