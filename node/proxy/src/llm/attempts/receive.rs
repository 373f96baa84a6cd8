//! Reads a provider's response until it is known to have content.

use std::future::poll_fn;

use bytes::Bytes;
use http::{HeaderValue, header};
use octelium_http::{Body, Headers, Response, Sniffed};
use octelium_llm::{Endpoint, Failure, Framing, Prompt, Protocol, Reading, Recognized, json::Json};
use octelium_plugins::{BufferError, buffer};
use octelium_translate::Back;

use super::events::Events;
use crate::{
    exchange::Request,
    inbound::body,
    llm::{Call, diagnosis::RawError, failed::Failed, stream::Stream},
    respond::{Code, Rejection},
};

/// A stream that has sent so much without content goes to the caller anyway.
const HELD_BYTES_MAX: usize = 64 << 10;
/// The largest response that is read whole. Of a larger one, only the end is read.
const WHOLE_BYTES_MAX: usize = 8 << 20;
/// The largest one that is translated.
const TRANSLATED_BYTES_MAX: usize = 64 << 20;
const BEDROCK_COUNTS: [&str; 4] = [
    "x-amzn-bedrock-input-token-count",
    "x-amzn-bedrock-cache-read-input-token-count",
    "x-amzn-bedrock-cache-write-input-token-count",
    "x-amzn-bedrock-output-token-count",
];

/// What a response of status 2xx is read with.
pub(in crate::llm) struct Receiver<'a> {
    pub call: &'a Call,
    /// The provider's.
    pub route: &'a Recognized,
    pub prompt: &'a Prompt,
    pub back: &'a mut Option<Box<Back>>,
    pub reserver: &'a body::Reserver,
    pub request: &'a Request,
}

impl Receiver<'_> {
    /// Gives the response its body, or returns what was held back of it. `events` has the rest then.
    pub async fn read(self, response: &mut Response, events: &mut Events) -> Result<Option<Bytes>, Failed> {
        let Self { call, route, prompt, back, reserver, request } = self;
        if response
            .headers
            .get(header::CONTENT_ENCODING)
            .is_some_and(|coding| !coding.eq_ignore_ascii_case(b"identity"))
        {
            let cause = "the response is compressed, although that wasn't accepted";
            return Err(Rejection::new(Code::UpstreamMalformed, cause).into());
        }
        if let Some(framing) = framing(route, &response.headers) {
            call.meter.0.borrow_mut().stream = Some(match back.take() {
                Some(back) => {
                    let stream = back.stream(framing);
                    let is_sse = stream.framing() == Framing::Sse;
                    set_type(&mut response.headers, if is_sse { "text/event-stream" } else { "application/json" });
                    Stream::Translated(Box::new(stream))
                }
                None => Stream::Passed(Box::new(octelium_llm::Stream::new(route, prompt, framing))),
            });
            return Ok(Some(first_content(call, prompt, events).await?));
        }
        // Speech is played while it arrives, and a transcript may be plain text.
        if route.endpoint == Endpoint::Audio && !has_type(&response.headers, b"application/json") {
            return Ok(Some(Bytes::new()));
        }
        // An interaction has its usage before its images, so the end wouldn't show it.
        let needs_all = back.is_some() || route.endpoint == Endpoint::Interactions;
        let bytes_max = if needs_all { TRANSLATED_BYTES_MAX } else { WHOLE_BYTES_MAX };
        // What can be passed on as it arrives needn't wait for room.
        let reserve = || if needs_all { reserver.reserve_answer() } else { reserver.reserve() };
        let mut bytes = match buffer::whole(&mut events.body, bytes_max, reserve).await {
            Ok(bytes) => bytes,
            Err(BufferError::Broken(error)) => {
                return Err(Rejection::new(error.code_in_response(), error.to_string()).into());
            }
            Err(_) if back.is_none() => return Ok(Some(Bytes::new())),
            Err(error) => return Err(no_room(error).into()),
        };
        read_whole(call, route.endpoint, &response.headers, &bytes)?;
        if let Some(back) = back.take() {
            let reading = Box::new(call.meter.borrow().whole.clone());
            let translate = move |bytes: &[u8]| {
                let mut dropped = Vec::new();
                back.whole_noting(bytes, &reading, &mut dropped).map(|translated| (translated, dropped))
            };
            let translated = Box::pin(body::offload(request.owner(), &bytes, translate)).await?;
            let (translated, dropped) = translated.map_err(|failure| within_success(call, failure))?;
            call.report.borrow_mut().dropped.extend(dropped);
            bytes =
                Box::pin(buffer::counted_soon(translated.into(), reserver.reserve_answer())).await.map_err(no_room)?;
            set_type(&mut response.headers, "application/json");
        }
        response.body = Body::full(bytes);
        Ok(None)
    }
}

pub(super) fn no_room(error: BufferError) -> Rejection {
    Rejection::new(Code::Overloaded, format!("the response can't be translated: {error}"))
}

/// Describes a body that the gateway has written.
pub(in crate::llm) fn set_type(headers: &mut Headers, media_type: &'static str) {
    headers.remove(header::CONTENT_LENGTH);
    headers.insert(&header::CONTENT_TYPE, &HeaderValue::from_static(media_type));
}

pub(in crate::llm) fn has_type(headers: &Headers, media_type: &[u8]) -> bool {
    let start = headers.get(header::CONTENT_TYPE).and_then(|value| value.get(..media_type.len()));
    start.is_some_and(|start| start.eq_ignore_ascii_case(media_type))
}

/// How a success is divided into events; `None` if it is no stream.
pub(in crate::llm) fn framing(route: &Recognized, headers: &Headers) -> Option<Framing> {
    Framing::of(route, headers.get(header::CONTENT_TYPE).unwrap_or_default())
}

/// Gives a success that [lacks a type](Response::is_untyped) the one that its provider should have sent. Every later stage, and the
/// caller, goes by that.
pub(super) async fn add_type(response: &mut Response, route: &Recognized, wants_stream: bool) {
    let choose = |sniffed| match (route.endpoint, sniffed) {
        // Sound and plain transcripts may begin with anything.
        (Endpoint::Audio, _) if !wants_stream || sniffed != Sniffed::Field => None,
        (Endpoint::CohereChatV1, Sniffed::Object) if wants_stream => Some(Framing::LINES_TYPE),
        (_, Sniffed::Zero) if route.protocol == Protocol::Bedrock && route.is_stream => {
            Some(Framing::EVENT_STREAM_TYPE)
        }
        _ => Sniffed::media_type(sniffed),
    };
    response.sniff_type(choose).await;
}

pub(super) fn within_success(call: &Call, failure: Failure) -> Failed {
    let error = Some(Box::new(RawError::of_failure(&failure)));
    call.report.borrow_mut().message = failure.message;
    Failed { error, ..Failed::of_cause(failure.cause, "an error within status 200") }
}

/// Reads a stream until it has content or is complete, and returns the bytes so far.
async fn first_content(call: &Call, prompt: &Prompt, events: &mut Events) -> Result<Bytes, Failed> {
    let mut held = Vec::new();
    loop {
        let read = poll_fn(|cx| events.poll(call, cx)).await;
        let (bytes, has_ended) = read.map_err(|error| Rejection::new(error.code_in_response(), error.to_string()))?;
        let (failure, has_content, is_complete) = {
            let meter = call.meter.borrow();
            // The first event of a background response has its ID, and the next may take minutes.
            let has_id = prompt.is_background && meter.stream.as_ref().is_some_and(|stream| stream.events() > 0);
            (meter.reading().failure.clone(), meter.reading().has_content || has_id, meter.reading().is_complete)
        };
        if let Some(failure) = failure.filter(|_| !has_content) {
            return Err(within_success(call, failure));
        }
        if has_content || is_complete || held.len() + bytes.len() > HELD_BYTES_MAX {
            return Ok(if held.is_empty() { bytes } else { [&held[..], &bytes].concat().into() });
        }
        if has_ended {
            return Err(Rejection::new(Code::UpstreamClosed, "the stream ended before any content").into());
        }
        held.extend_from_slice(&bytes);
    }
}

pub(super) fn reading_of(endpoint: Endpoint, headers: &Headers, body: &[u8]) -> Reading {
    let mut reading = Reading::default();
    read_into(&mut reading, endpoint, headers, body);
    reading
}

/// `reading` must be empty.
fn read_into(reading: &mut Reading, endpoint: Endpoint, headers: &Headers, body: &[u8]) {
    reading.is_complete = true;
    reading.add(endpoint, &[], Json::new(body));
    reading.output_bytes = body.len() as u64;
    if endpoint == Endpoint::InvokeModel {
        reading.set_counts(BEDROCK_COUNTS.map(|name| Json::new(headers.get(name).unwrap_or_default())));
    }
}

fn read_whole(call: &Call, endpoint: Endpoint, headers: &Headers, body: &[u8]) -> Result<(), Failed> {
    read_into(&mut call.meter.0.borrow_mut().whole, endpoint, headers, body);
    let failure = call.meter.borrow().whole.failure.clone();
    if !matches!(endpoint, Endpoint::InvokeModel | Endpoint::Other)
        && !endpoint.is_passed()
        && !Json::new(body).is_object()
    {
        let cause = "the response is no JSON object; check the provider's URL";
        return Err(Rejection::new(Code::UpstreamMalformed, cause).into());
    }
    failure.map_or(Ok(()), |failure| Err(within_success(call, failure)))
}
