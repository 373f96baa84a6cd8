//! A server's HTTP response, as the messages in it.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use http::{StatusCode, header};
use octelium_http::{Body, BodyError, CollectError, Headers, Response};
use octelium_mcp::{
    Link, Message,
    fault::{INVALID_REQUEST, METHOD_NOT_FOUND},
    sse::{Decoder, Event},
};
use octelium_plugins::{BufferError, Reservation, buffer};
use tokio::time::timeout;

use super::{Client, admit, client::lost};
use crate::{
    exchange::Exchange,
    inbound::body,
    respond::{Code, Rejection},
    upstream::forward::endpoints::EndpointGuard,
};

/// The largest message of a server.
const MESSAGE_BYTES_MAX: usize = 32 << 20;
/// So much is read of a response with an error status.
const ERROR_BYTES_MAX: usize = 64 << 10;
/// So much of an unfinished event is held without counting it against the node's memory for bodies.
const UNCOUNTED_BYTES_MAX: usize = 16 << 10;
/// How long a stream that has brought its response may take to end, so that its connection can be used again.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) struct Reply {
    pub status: StatusCode,
    pub headers: Headers,
    body: Body,
    /// Set for a stream of events.
    events: Option<(Decoder, Box<dyn Reservation>)>,
    /// How many more bytes are read.
    pub bytes_left: usize,
    /// Counts the response towards its endpoint's load.
    _endpoint: Option<EndpointGuard>,
}

/// A message, or an event that only says where its stream can be resumed.
pub(super) struct Incoming {
    pub message: Option<Message>,
    /// Without its data.
    pub event: Event,
}

pub(super) fn malformed(cause: impl Into<String>) -> Rejection {
    Rejection::new(Code::UpstreamMalformed, cause)
}

fn broken(error: BodyError) -> Rejection {
    Rejection::new(error.code_in_response(), format!("within the server's response: {error}"))
}

fn too_large() -> Rejection {
    malformed("the server's response is too large")
}

impl Reply {
    /// # Errors
    /// [`lost`] if the server doesn't know the link.
    pub async fn new(
        Response { status, headers, mut body, .. }: Response,
        exchange: &mut Exchange,
        link: &Link,
    ) -> Result<Self, Rejection> {
        if headers.get(header::CONTENT_ENCODING).is_some_and(|coding| !coding.eq_ignore_ascii_case(b"identity")) {
            return Err(malformed("the response is compressed, although that wasn't accepted"));
        }
        let is_stream = status.is_success() && headers.has_media_type("text/event-stream");
        if !status.is_success() {
            let bytes = match Box::pin(body.collect(ERROR_BYTES_MAX)).await {
                Err(CollectError::Body(error)) => return Err(broken(error)),
                bytes => bytes.unwrap_or_default(),
            };
            if is_lost(status, link, &bytes) {
                return Err(lost());
            }
            body = Body::full(bytes);
        }
        let events = is_stream.then(|| (Decoder::default(), body::reserve_answer(&exchange.request)));
        Ok(Self { status, headers, body, events, bytes_left: usize::MAX, _endpoint: exchange.outcome.endpoint.take() })
    }

    pub fn is_stream(&self) -> bool {
        self.events.is_some()
    }

    /// The failure of a response that should have had a message.
    pub fn unexpected(&self) -> Rejection {
        match self.status.is_success() {
            true if self.is_stream() => {
                Rejection::new(Code::UpstreamClosed, "the server's stream ended without a response")
            }
            true => malformed("the server's response has no JSON-RPC response"),
            false => Rejection::new(
                Code::UpstreamFailed,
                format!("the server responded with status {}", self.status.as_u16()),
            ),
        }
    }

    /// What comes next; `None` at the end.
    ///
    /// # Errors
    /// If the response breaks off, is too large, or has something else than JSON-RPC.
    pub async fn next(&mut self, client: &Client) -> Result<Option<Incoming>, Rejection> {
        let Some(mut event) = self.event(client).await? else { return Ok(None) };
        let data = std::mem::take(&mut event.data);
        if data.trim_ascii().is_empty() {
            return Ok(Some(Incoming { message: None, event }));
        }
        match admit::parse(&client.request, &data).await? {
            Ok(message) => Ok(Some(Incoming { message: Some(message), event })),
            Err(_) if !self.status.is_success() => Err(self.unexpected()),
            Err(fault) => Err(malformed(format!("in the server's response, {}", fault.message))),
        }
    }

    async fn event(&mut self, client: &Client) -> Result<Option<Event>, Rejection> {
        let Some((decoder, reservation)) = &mut self.events else {
            let read = buffer::whole(&mut self.body, self.bytes_left.min(MESSAGE_BYTES_MAX), || {
                body::reserve_answer(&client.request)
            })
            .await;
            self.body = Body::empty();
            let bytes = read.map_err(|error| match error {
                BufferError::TooLarge(_) => too_large(),
                BufferError::Broken(error) => broken(error),
                BufferError::Full => error.into(),
            })?;
            self.bytes_left = self.bytes_left.saturating_sub(bytes.len());
            return Ok((!bytes.is_empty()).then(|| bytes.into()));
        };
        let bytes_max = client.route.mcp.as_ref().map_or(MESSAGE_BYTES_MAX, |service| service.event_bytes_max);
        // Lists are filtered and results guarded, so no event can pass unread.
        let too_long = || malformed(format!("an event of the server exceeds `maxStreamEventBytes`, {bytes_max}"));
        loop {
            if let Some(event) = decoder.event() {
                if event.data.len() > bytes_max {
                    return Err(too_long());
                }
                // The room that it has taken stays taken until the next one.
                return Ok(Some(event));
            }
            // The names of its fields are held too.
            if decoder.held_bytes() > bytes_max + UNCOUNTED_BYTES_MAX {
                return Err(too_long());
            }
            if !reservation.resize(decoder.held_bytes().saturating_sub(UNCOUNTED_BYTES_MAX)) {
                return Err(BufferError::Full.into());
            }
            let Some(piece) = self.body.next().await.transpose().map_err(broken)? else { return Ok(None) };
            self.bytes_left = self.bytes_left.checked_sub(piece.len()).ok_or_else(too_large)?;
            decoder.push(&piece);
            // A server that never pauses must not keep the worker, nor timers from being looked at.
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Reads the end of a response of which nothing more is needed.
    pub fn drain(&mut self) {
        if self.body.as_whole().is_some() {
            return;
        }
        let mut draining = Box::pin(std::mem::take(&mut self.body).collect(ERROR_BYTES_MAX));
        if draining.as_mut().now_or_never().is_none() {
            tokio::task::spawn_local(timeout(DRAIN_TIMEOUT, draining));
        }
    }

    /// The ID of the session that the server has begun; empty if it keeps none.
    pub fn session(&self) -> Bytes {
        Bytes::copy_from_slice(self.headers.get(octelium_mcp::headers::SESSION).unwrap_or_default())
    }
}

/// Whether a response with an error status says that the server has forgotten the session, or isn't modern any more.
fn is_lost(status: StatusCode, link: &Link, body: &Bytes) -> bool {
    let message = Message::read(body.clone()).ok();
    let code = message.as_ref().and_then(Message::error_code);
    if link.version.is_modern() {
        return status == StatusCode::BAD_REQUEST && matches!(code, Some(INVALID_REQUEST | -32000));
    }
    // Many servers say it with status 400, some as plain text. An error of the request's own may name a session too.
    let is_unread =
        message.is_none_or(|message| !message.id().is_set()) || matches!(code, Some(INVALID_REQUEST | -32000 | -32001));
    let text = String::from_utf8_lossy(body).to_ascii_lowercase();
    let names_session = text.contains("session") || text.contains("server not initialized");
    !link.session.is_empty()
        && (matches!(status, StatusCode::NOT_FOUND | StatusCode::GONE) && code != Some(METHOD_NOT_FOUND)
            || status == StatusCode::BAD_REQUEST && is_unread && names_session)
}
