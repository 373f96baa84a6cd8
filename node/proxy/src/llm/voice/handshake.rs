//! The opening handshakes of WebSocket (RFC 6455 §4), with the caller and with the provider. Neither agrees on an extension.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::{Engine, engine::general_purpose::STANDARD};
use http::{
    StatusCode,
    header::{
        SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_EXTENSIONS, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL,
        SEC_WEBSOCKET_VERSION,
    },
};
use octelium_http::{Headers, Response};
use octelium_http1::Switched;

use crate::{
    exchange::Request,
    respond::{Code, Rejection},
};

const VERSION: &[u8] = b"13";
const KEY_BYTES: usize = 16;
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// The only subprotocol that is echoed. A browser's others may hold its key.
const SUBPROTOCOL: &[u8] = b"realtime";

/// The value of `Sec-WebSocket-Accept` for a key.
fn hash(key: &[u8]) -> String {
    STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key, KEY_SUFFIX].concat()))
}

/// The answer to a caller's valid handshake.
pub(in crate::llm) struct Accept {
    hash: String,
    has_subprotocol: bool,
}

impl Accept {
    pub fn of(request: &Request) -> Result<Self, Rejection> {
        let invalid = |sentence| Rejection::new(Code::PromptInvalid, sentence);
        let headers = &request.headers;
        let is_websocket = headers.get("upgrade").is_none_or(|name| name.eq_ignore_ascii_case(b"websocket"));
        if !(request.wants_upgrade && is_websocket) {
            return Err(invalid("Voice needs a WebSocket. Connect with a WebSocket client, over HTTP/1.1."));
        }
        if headers.get_one("sec-websocket-version") != Some(VERSION) {
            return Err(invalid("Sec-WebSocket-Version must be 13."));
        }
        let key = headers
            .get_one("sec-websocket-key")
            .filter(|key| STANDARD.decode(key).is_ok_and(|bytes| bytes.len() == KEY_BYTES))
            .ok_or_else(|| invalid("Sec-WebSocket-Key must be 16 bytes in base64."))?;

        let mut offered = headers.get_all("sec-websocket-protocol").flat_map(|list| list.split(|byte| *byte == b','));
        let has_subprotocol = offered.any(|name| name.trim_ascii() == SUBPROTOCOL);
        Ok(Self { hash: hash(key), has_subprotocol })
    }

    pub fn response(&self) -> Response {
        let mut response = Response::new(StatusCode::SWITCHING_PROTOCOLS);
        response.headers.append_own(&SEC_WEBSOCKET_ACCEPT, &self.hash);
        if self.has_subprotocol {
            response.headers.append_own(&SEC_WEBSOCKET_PROTOCOL, SUBPROTOCOL);
        }
        response
    }
}

/// A handshake that a provider has yet to answer.
pub(in crate::llm) struct Offer {
    hash: String,
}

impl Offer {
    /// Replaces whatever `headers` have of the caller's handshake.
    pub fn add(headers: &mut Headers) -> Self {
        for name in [SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_EXTENSIONS] {
            headers.remove(name);
        }

        let key = STANDARD.encode(rand::random::<[u8; KEY_BYTES]>());
        headers.append_own(&SEC_WEBSOCKET_KEY, &key);
        headers.append_own(&SEC_WEBSOCKET_VERSION, VERSION);
        Self { hash: hash(key.as_bytes()) }
    }

    /// Takes the connection out of a response that completes this handshake.
    pub fn check(self, response: &mut Response) -> Result<Switched, Rejection> {
        let malformed = |cause| Rejection::new(Code::UpstreamMalformed, cause);
        let switched = response.upgrade.take().and_then(Switched::of);
        let switched = switched.ok_or_else(|| malformed("the provider didn't switch to WebSocket"))?;

        if response.headers.get_one("sec-websocket-accept") != Some(self.hash.as_bytes()) {
            return Err(malformed("the provider's Sec-WebSocket-Accept doesn't match the key"));
        }
        if response.headers.contains_key(SEC_WEBSOCKET_EXTENSIONS) {
            return Err(malformed("the provider chose a WebSocket extension that wasn't offered"));
        }
        Ok(switched)
    }
}
