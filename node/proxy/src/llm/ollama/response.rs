//! Converts a standard response for a client of Ollama, once guards, plugins, the cache and records have seen it.

use std::rc::Rc;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, header};
use octelium_http::{Body, BodyError, Response, Transform};
use octelium_plugins::{BufferError, Reservation, buffer};
use octelium_translate::ollama::{self, Reply, Stream};
use tokio::time::{Instant, timeout_at};

use super::JSON;
use crate::{
    exchange::{Exchange, Request},
    inbound::body,
    llm::{Call, attempts::receive::has_type},
    respond::{self, Code, Rejection},
};

/// Enough for 2,048 embeddings of 3,072 dimensions.
const WHOLE_BYTES_MAX: usize = 160 << 20;
/// Of an unfinished event and the calls of tools together.
const HELD_BYTES_MAX: usize = 32 << 20;

fn is_stream(response: &Response) -> bool {
    response.status.is_success() && has_type(&response.headers, b"text/event-stream")
}

/// Converts a refusal, or a response that is no stream.
pub(crate) async fn convert_whole(
    call: Rc<Call>,
    exchange: &mut Exchange,
    response: &mut Response,
    deadline: Option<Instant>,
) {
    let Some(reply) = call.ollama.as_ref().map(|state| state.borrow().clone()) else { return };
    if is_stream(response) || matches!(response.status.as_u16(), 204 | 300..400) {
        return;
    }

    let converting = converted(reply, &exchange.request, response);
    let outcome = match deadline {
        Some(deadline) => {
            timeout_at(deadline, converting).await.unwrap_or_else(|_| Err(respond::late(exchange.outcome.time_limit)))
        }
        None => converting.await,
    };
    let body = outcome.unwrap_or_else(|rejection| {
        let failure = call.report.borrow().failure.clone();
        *response = respond::refuse(exchange, failure.unwrap_or(rejection));
        ollama::error(&response.body.as_whole().unwrap_or_default()).into()
    });

    response.headers.remove(header::CONTENT_LENGTH);
    response.headers.insert(&header::CONTENT_TYPE, &JSON);
    response.body = Body::full(body);
}

async fn converted(reply: Reply, request: &Request, response: &mut Response) -> Result<Bytes, Rejection> {
    let standard = buffer::whole(&mut response.body, WHOLE_BYTES_MAX, || body::reserve_answer(request)).await;
    let standard = standard.map_err(|error| match error {
        BufferError::Broken(error) => Rejection::new(error.code_in_response(), format!("within the answer: {error}")),
        BufferError::TooLarge(_) => Rejection::new(Code::UpstreamMalformed, error.to_string()),
        BufferError::Full => error.into(),
    })?;
    if !response.status.is_success() {
        let reason = response.status.canonical_reason().unwrap_or_default().as_bytes();
        return Ok(ollama::error(if standard.is_empty() { reason } else { &standard }).into());
    }

    let elapsed = request.started.elapsed().unwrap_or_default();
    let written = body::offload(request.owner(), &standard, move |standard| reply.whole(standard, elapsed)).await?;
    let written = written.map_err(|fault| Rejection::new(Code::UpstreamMalformed, fault))?;
    // That makes room for the copy.
    drop((standard, std::mem::take(&mut response.body)));
    Ok(buffer::counted_soon(written.into(), body::reserve_answer(request)).await?)
}

/// Converts a stream.
pub(in crate::llm) struct Lines {
    stream: Stream,
    started: Instant,
    reservation: Box<dyn Reservation>,
}

impl Lines {
    /// `None` unless the response is a stream for a client of Ollama.
    pub fn of(call: &Call, request: &Request, response: &Response) -> Option<Self> {
        let reply = call.ollama.as_ref().filter(|_| is_stream(response))?.borrow().clone();
        Some(Self { stream: Stream::new(reply), started: call.started, reservation: body::reserve_answer(request) })
    }

    pub fn wrap(self, response: &mut Response) {
        response.headers.remove(header::CONTENT_LENGTH);
        response.headers.insert(&header::CONTENT_TYPE, &HeaderValue::from_static("application/x-ndjson"));
        response.body = std::mem::take(&mut response.body).transform(self);
    }
}

impl Transform for Lines {
    fn piece(&mut self, piece: Bytes, _is_last: bool) -> Result<Bytes, BodyError> {
        let mut lines = self.stream.push(&piece, self.started.elapsed());
        let held = self.stream.held_bytes();
        if held > HELD_BYTES_MAX || !self.reservation.resize(held) {
            lines.extend(self.stream.fail(b"the gateway has no room to convert this answer"));
        }
        Ok(lines.into())
    }

    fn end(&mut self, _: &mut Option<HeaderMap>) -> Result<Bytes, BodyError> {
        Ok(self.stream.end(self.started.elapsed()).into())
    }

    fn error(&mut self, error: BodyError) -> Result<Bytes, BodyError> {
        Ok(self.stream.fail(error.code_in_response().sentence().as_bytes()).into())
    }
}
