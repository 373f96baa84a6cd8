//! Finds the key of a browser, which can set no header on a WebSocket, and offers it as a subprotocol instead.

use http::header::{AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL};
use octelium_http::Headers;
use octelium_tokens::TOKEN_CHARS;

use super::secret::PREFIX;
use crate::llm::admit::OUR_HEADER;

const KEY_PROTOCOL: &[u8] = b"openai-insecure-api-key.";

/// Moves an offered key to where tokens are looked for, so that no rule, record or provider sees it. Several keys become several
/// headers, which authentication refuses.
pub(in crate::llm) fn take_key(headers: &mut Headers) {
    let bearer = headers.get_one("authorization").and_then(|value| value.strip_prefix(b"Bearer "));
    if let Some(value) = bearer.and_then(token_of_secret).map(|token| [b"Bearer ".as_slice(), token].concat()) {
        headers.remove(AUTHORIZATION);
        headers.try_append(&AUTHORIZATION, &value);
    }

    let offer = Vec::from_iter(headers.get_all("sec-websocket-protocol")).join(&b',');
    let protocols = offer.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
    let (keys, others): (Vec<_>, Vec<_>) = protocols.partition(|protocol| protocol.starts_with(KEY_PROTOCOL));
    if keys.is_empty() {
        return;
    }

    headers.remove(SEC_WEBSOCKET_PROTOCOL);
    if !others.is_empty() {
        headers.try_append(&SEC_WEBSOCKET_PROTOCOL, &others.join(&b','));
    }
    // A sandbox's relay sets that header, and its command must not call as anyone else.
    if !headers.contains_key(&OUR_HEADER) {
        for key in keys.iter().take(2).map(|protocol| &protocol[KEY_PROTOCOL.len()..]) {
            headers.try_append(&OUR_HEADER, token_of_secret(key).unwrap_or(key));
        }
    }
}

/// An imported key or a provider's own may have the prefix too.
fn token_of_secret(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(PREFIX.as_bytes()).filter(|token| token.len() == TOKEN_CHARS)
}
