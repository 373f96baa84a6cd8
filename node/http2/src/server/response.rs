//! A response's head as it goes to the client.

use http::StatusCode;
use octelium_http::{Body, Headers};
use octelium_http1::shared::{date, described_length};

use crate::error::Aborted;
use crate::stream::Stream;

/// Sends the head, and returns whether a body follows. The engine sets `content-length`, and `date` if there is none.
pub(super) fn send_head(
    stream: &Stream,
    status: StatusCode,
    mut headers: Headers,
    body: &Body,
    is_head: bool,
) -> Result<bool, Aborted> {
    if status.is_informational() {
        // The handler is at fault: an interim response can't be a final one.
        return send_head(stream, StatusCode::INTERNAL_SERVER_ERROR, Headers::new(), &Body::empty(), false);
    }
    let only_describes = is_head || matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    let length = if only_describes { described_length(&headers, body, status) } else { body.length() };
    let has_body = !only_describes && length != Some(0);
    remove_connection_options(&mut headers);
    stream.with(|connection, state| {
        state.unanswered_since = None;
        connection.send_headers(state, !has_body, |block| {
            block.status(status);
            // HTTP/2 forbids what belongs to a connection (RFC 9113 §8.2.2).
            for (_, name, value) in
                headers.lines().filter(|(kind, name, _)| !kind.is_per_connection() && *name != b"te")
            {
                block.field(name, value);
            }
            if let Some(length) = length {
                block.content_length(length);
            }
            if !headers.contains_key("date") {
                block.field(b"date", &date());
            }
        })
    })?;
    Ok(has_body)
}

/// Removes the headers that `connection` names.
fn remove_connection_options(headers: &mut Headers) {
    if headers.contains_key("connection") {
        let options = headers.get_all("connection").collect::<Vec<_>>().join(&b',').to_ascii_lowercase();
        headers.retain(|name, _| !options.split(|byte| *byte == b',').any(|option| option.trim_ascii() == name));
    }
}
