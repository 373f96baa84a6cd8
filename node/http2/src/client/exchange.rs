//! One request and its response. The request's body goes out while the response is awaited and, if that comes early,
//! while its body is read.

use std::future::{Future, poll_fn};
use std::io;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use h2::RecvStream;
use h2::client::ResponseFuture;
use http::header::{CONTENT_LENGTH, EXPECT, HOST, HeaderMap, TE};
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, Version};
use octelium_http::{Body, BodyError, Headers, Interims, Source};
use octelium_http1::shared::{Timer, decimal, host};
use octelium_http1::{PoolLimits, SendError};

use super::connection::StreamPermit;
use super::{is_unprocessed, send_error};
use crate::body_writer::{BodyWriter, StreamError};
use crate::header_map::{is_connection_specific, remove_matching};
use crate::incoming::{Activity, Incoming, is_grpc, is_live};

/// A request that failed.
pub(super) struct FailedAttempt {
    pub(super) error: SendError,
    /// Whether it may be sent again: the upstream did nothing with it, or doing it twice is harmless.
    pub(super) is_retryable: bool,
}

impl From<SendError> for FailedAttempt {
    fn from(error: SendError) -> Self {
        Self { error, is_retryable: false }
    }
}

/// The head as it is sent, and the body.
pub(super) fn head(request: Request<Body>, interims: &Interims) -> Result<(Request<()>, Body), SendError> {
    let (mut parts, body) = request.into_parts();
    if parts.method == Method::CONNECT {
        return Err(SendError::Framing("CONNECT is not supported"));
    }
    let mut hosts = parts.headers.get_all(HOST).iter();
    let (Some(authority), None) = (hosts.next(), hosts.next()) else {
        return Err(SendError::Framing("not exactly one host header"));
    };
    host::split(authority.as_bytes()).ok_or(SendError::Framing("host"))?;
    let authority = Authority::try_from(authority.as_bytes()).map_err(|_| SendError::Framing("host"))?;
    let mut uri = std::mem::take(&mut parts.uri).into_parts();
    let path = uri.path_and_query.get_or_insert_with(|| PathAndQuery::from_static("/"));
    if !path.as_str().bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(SendError::Framing("request target"));
    }
    uri.scheme.get_or_insert(Scheme::HTTP);
    uri.authority = Some(authority);
    parts.uri = Uri::from_parts(uri).map_err(|_| SendError::Framing("request target"))?;
    parts.version = Version::HTTP_2;
    let wants_trailers = parts.headers.get(TE).is_some_and(|te| te.as_bytes().eq_ignore_ascii_case(b"trailers"));
    parts.headers.remove(HOST);
    remove_matching(&mut parts.headers, |name| match name {
        "content-length" | "expect" => true,
        "te" => !wants_trailers,
        other => is_connection_specific(other),
    });
    if wants_trailers {
        parts.headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    if interims.expects_continue() {
        parts.headers.insert(EXPECT, HeaderValue::from_static("100-continue"));
    }
    let is_usual = matches!(parts.method, Method::POST | Method::PUT | Method::PATCH);
    if let Some(length) = body.length().filter(|length| *length > 0 || is_usual) {
        parts.headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
    }
    Ok((Request::from_parts(parts, ()), body))
}

/// Sends a request and waits for the response's head.
pub(super) async fn send(
    permit: StreamPermit,
    head: Request<()>,
    body: Body,
    interims_to: &Interims,
    head_timeout: Duration,
    limits: &PoolLimits,
) -> Result<Response<Body>, FailedAttempt> {
    let has_no_body = body.length() == Some(0);
    let is_idempotent = head.method().is_idempotent();
    // Such an error means that the connection had ended before, so that nothing left this node.
    let unprocessed = |error| FailedAttempt { error: send_error(error), is_retryable: true };
    let read = permit.bytes_read();
    // A new handle is always ready: only its own earlier stream could hold it up.
    let (response, stream) = permit.send().send_request(head, has_no_body).map_err(unprocessed)?;
    let upload = (!has_no_body).then(|| BodyWriter::new(stream, body, limits.write_timeout, None));
    let mut pending =
        PendingResponse { response, upload, interims_to, interims: 0, waiting: Timer::default(), head_timeout, limits };
    let response = match poll_fn(|cx| pending.poll(cx)).await {
        Ok(response) => response,
        Err(mut failed) => {
            if matches!(failed.error, SendError::HeadTimeout | SendError::Io(_)) {
                permit.retire();
            }
            // A connection that went stale fails like this.
            let is_silent = permit.bytes_read() == read;
            failed.is_retryable |= is_idempotent && is_silent && is_disconnect(&failed.error);
            return Err(failed);
        }
    };
    let (parts, stream) = response.into_parts();
    let length = check(&parts.headers, limits)?;
    let body = if stream.is_end_stream() {
        Body::empty()
    } else {
        let idle_timeout =
            if is_live(&parts.headers) { limits.event_stream_idle_timeout } else { limits.body_idle_timeout };
        let mut incoming = Incoming::new(stream, permit.flood_guard(), length, limits.trailers_max, idle_timeout);
        if let Some(upload) = pending.upload.as_mut().filter(|_| is_grpc(&parts.headers)) {
            incoming.activity = Some(upload.activity.insert(Activity::default()).clone());
        }
        Body::from_source(ResponseBody { incoming, upload: pending.upload, _permit: permit })
    };
    Ok(Response::from_parts(parts, body))
}

fn is_disconnect(error: &SendError) -> bool {
    matches!(error, SendError::Io(error) if error.kind() != io::ErrorKind::TimedOut)
}

/// Checks what `h2` doesn't, and returns the body's length.
fn check(headers: &HeaderMap, limits: &PoolLimits) -> Result<Option<u64>, SendError> {
    if headers.len() > limits.headers_max {
        return Err(SendError::Framing("too many headers"));
    }
    let blank = |byte: Option<&u8>| byte.is_some_and(|byte| matches!(byte, b' ' | b'\t'));
    if headers.values().any(|value| blank(value.as_bytes().first()) || blank(value.as_bytes().last())) {
        return Err(SendError::Framing("header value begins or ends with a space"));
    }
    let mut lengths = headers.get_all(CONTENT_LENGTH).iter();
    let Some(length) = lengths.next() else { return Ok(None) };
    if lengths.any(|other| other != length) {
        return Err(SendError::Framing("content-length headers that differ"));
    }
    decimal(length.as_bytes()).map(Some).ok_or(SendError::Framing("content-length is not one number"))
}

/// A response whose head hasn't come.
struct PendingResponse<'a> {
    response: ResponseFuture,
    upload: Option<BodyWriter<'static>>,
    interims_to: &'a Interims,
    interims: usize,
    waiting: Timer,
    head_timeout: Duration,
    limits: &'a PoolLimits,
}

impl PendingResponse<'_> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Response<RecvStream>, FailedAttempt>> {
        if let Some(upload) = &mut self.upload
            && let Poll::Ready(sent) = upload.poll(cx)
        {
            self.upload = None;
            match sent {
                // An upstream that wants no more of the body may still send a response.
                Ok(()) | Err(StreamError::Closed) => {}
                Err(StreamError::Timeout) => {
                    return Poll::Ready(Err(SendError::Io(io::ErrorKind::TimedOut.into()).into()));
                }
                Err(StreamError::Body(error)) => return Poll::Ready(Err(SendError::RequestBody(error).into())),
            }
        }
        while let Poll::Ready(Some(Ok(interim))) = self.response.poll_informational(cx) {
            self.interims += 1;
            if interim.status() == StatusCode::SWITCHING_PROTOCOLS {
                return Poll::Ready(Err(SendError::Framing("101 within HTTP/2").into()));
            }
            if self.interims > self.limits.interim_responses_max {
                return Poll::Ready(Err(SendError::Framing("too many interim responses").into()));
            }
            self.interims_to.push(interim.status(), &Headers::from(interim.headers()));
        }
        match std::pin::Pin::new(&mut self.response).poll(cx) {
            Poll::Ready(Ok(response)) => Poll::Ready(Ok(response)),
            Poll::Ready(Err(error)) => {
                let is_retryable = is_unprocessed(&error);
                Poll::Ready(Err(FailedAttempt { error: send_error(error), is_retryable }))
            }
            // While the request is being sent, the timeouts for its body and for window apply.
            Poll::Pending if self.upload.is_some() => Poll::Pending,
            Poll::Pending => {
                ready!(self.waiting.poll_after(self.head_timeout, cx));
                Poll::Ready(Err(SendError::HeadTimeout.into()))
            }
        }
    }
}

/// A response's body, with the rest of the request's body and the permit of their stream.
struct ResponseBody {
    incoming: Incoming,
    upload: Option<BodyWriter<'static>>,
    _permit: StreamPermit,
}

impl ResponseBody {
    fn poll_upload(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        if let Some(upload) = &mut self.upload
            && let Poll::Ready(sent) = upload.poll(cx)
        {
            self.upload = None;
            match sent {
                Ok(()) | Err(StreamError::Closed) => {}
                Err(StreamError::Timeout) => return Err(BodyError::Timeout),
                Err(StreamError::Body(error @ BodyError::Plugin(..))) => return Err(error),
                Err(StreamError::Body(_)) => return Err(BodyError::Request),
            }
        }
        Ok(())
    }
}

impl Source for ResponseBody {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        if let Err(error) = self.poll_upload(cx) {
            return Poll::Ready(Some(Err(error)));
        }
        self.incoming.poll_next(cx)
    }

    fn length(&self) -> Option<u64> {
        self.incoming.length()
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.incoming.take_trailers()
    }

    fn awaits_end(&self) -> bool {
        self.incoming.awaits_end()
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        // An error ends the stream, which the response's body shows.
        self.poll_upload(cx).ok();
        self.incoming.poll_progress(cx)
    }
}
