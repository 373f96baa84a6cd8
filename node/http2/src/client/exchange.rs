//! One request and its response. The request's body goes out while the response is awaited and, if that comes early,
//! while its body is read.

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{HeaderMap, Method};
use octelium_http::{Body, BodyError, Interims, Response, Source, TimeLimit, Timeouts};
use octelium_http1::shared::{Timer, decimal, keep_waker};
use octelium_http1::{PoolLimits, SendError};

use super::connection::PooledConnection;
use super::request::RequestHead;
use crate::body_writer::{BodyWriter, StreamError};
use crate::error::Aborted;
use crate::incoming::Incoming;
use crate::stream::{ResponseHead, Stream};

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

impl From<Aborted> for FailedAttempt {
    fn from(aborted: Aborted) -> Self {
        let error = match aborted {
            Aborted::Reset | Aborted::Unprocessed => SendError::Closed,
            Aborted::PeerReset(reason) => SendError::Reset(reason.0),
            Aborted::Malformed => SendError::Framing("response breaks HTTP/2's rules"),
            Aborted::Io(kind) => SendError::Io(kind.into()),
        };
        Self { error, is_retryable: aborted == Aborted::Unprocessed }
    }
}

/// Sends a request and waits for the response's head.
pub(super) async fn send(
    pooled: &PooledConnection,
    head: &RequestHead<'_>,
    body: Body,
    is_call: bool,
    timeouts: Timeouts,
    limits: &PoolLimits,
) -> Result<Response, FailedAttempt> {
    let (method, length) = (&head.request.method, body.length());
    let has_own_deadline = head.request.has_own_deadline;
    let write_timeout = limits.write_limit(is_call, has_own_deadline);
    let read = pooled.shared.borrow().peer.bytes_read;
    let state = pooled.shared.borrow_mut().begin_stream().ok_or(Aborted::Unprocessed)?;
    let stream = Stream::new(&pooled.shared, state);
    stream.with(|connection, state| {
        state.awaits_head = true;
        state.expected = (method == Method::HEAD).then_some(0);
        connection.send_headers(state, length == Some(0), |block| head.write(block, length))
    })?;
    let mut pending = PendingResponse {
        upload: (length != Some(0)).then(|| BodyWriter::new(stream.clone(), body, write_timeout)),
        stream,
        interims: &head.request.interims,
        waiting: pooled.timers.borrow_mut().pop().unwrap_or_default(),
        head_limit: limits.head_limit(timeouts, is_call, has_own_deadline),
        limits,
    };
    let received = poll_fn(|cx| pending.poll(cx)).await;
    let PendingResponse { stream, upload, mut waiting, .. } = pending;
    waiting.clear();
    pooled.timers.borrow_mut().push(waiting);
    match received {
        Ok(head) => Ok(response(stream, head, upload, limits, timeouts, has_own_deadline)?),
        Err(mut failed) => {
            if matches!(failed.error, SendError::HeadTimeout(_) | SendError::Io(_)) {
                pooled.is_retired.set(true);
            }
            // A connection that went stale fails like this.
            let is_silent = pooled.shared.borrow().peer.bytes_read == read;
            failed.is_retryable |= head.request.is_repeatable() && is_silent && is_disconnect(&failed.error);
            Err(failed)
        }
    }
}

fn is_disconnect(error: &SendError) -> bool {
    matches!(error, SendError::Io(error) if error.kind() != io::ErrorKind::TimedOut)
}

fn response(
    stream: Stream,
    head: ResponseHead,
    upload: Option<BodyWriter>,
    limits: &PoolLimits,
    timeouts: Timeouts,
    has_own_deadline: bool,
) -> Result<Response, SendError> {
    check(&head, limits)?;
    let ResponseHead { status, headers, length, .. } = head;
    let body = if stream.state().is_at_end() {
        Body::empty()
    } else {
        let limit = limits.silence_limit(timeouts, &headers, has_own_deadline);
        let mut incoming = Incoming::new(stream, length, limits.trailers_max, limit.time());
        incoming.silence_limit = Some(limit);
        match upload {
            None => Body::from_source(incoming),
            upload => {
                incoming.is_duplex = headers.is_call();
                Body::from_source(EarlyResponse { incoming, upload })
            }
        }
    };
    Ok(Response { status, headers, body, upgrade: None })
}

/// Checks the head as strictly as over HTTP/1.1.
fn check(ResponseHead { headers, .. }: &ResponseHead, limits: &PoolLimits) -> Result<(), SendError> {
    if headers.len() > limits.headers_max {
        return Err(SendError::Framing("too many headers"));
    }
    let mut lengths = headers.get_all("content-length");
    let Some(length) = lengths.next() else { return Ok(()) };
    if lengths.any(|other| other != length) {
        return Err(SendError::Framing("content-length headers that differ"));
    }
    decimal(length).map(drop).ok_or(SendError::Framing("content-length is not one number"))
}

/// A response whose head hasn't come.
struct PendingResponse<'a> {
    stream: Stream,
    upload: Option<BodyWriter>,
    interims: &'a Interims,
    waiting: Timer,
    head_limit: TimeLimit,
    limits: &'a PoolLimits,
}

impl PendingResponse<'_> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<ResponseHead, FailedAttempt>> {
        match poll_upload(&mut self.upload, cx) {
            // An upstream that wants no more of the body may still send a response.
            Ok(()) | Err(StreamError::Closed) => {}
            Err(StreamError::Timeout) => return Poll::Ready(Err(SendError::Io(io::ErrorKind::TimedOut.into()).into())),
            Err(StreamError::Body(error)) => return Poll::Ready(Err(SendError::RequestBody(error).into())),
        }
        let state = &mut *self.stream.state();
        if state.interim_count > self.limits.interim_responses_max {
            return Poll::Ready(Err(SendError::Framing("too many interim responses").into()));
        }
        state.interims.drain(..).for_each(|(status, headers)| self.interims.push(status, &headers));
        if let Some(head) = state.head.take() {
            return Poll::Ready(Ok(head));
        }
        if let Some(aborted) = state.aborted {
            return Poll::Ready(Err(aborted.into()));
        }
        keep_waker(&mut state.receiver, cx);
        // While the request is being sent, the timeouts for its body and for window apply.
        if self.upload.is_some() {
            return Poll::Pending;
        }
        ready!(self.waiting.poll_after(self.head_limit.time(), cx));
        Poll::Ready(Err(SendError::HeadTimeout(self.head_limit).into()))
    }
}

/// Sends more of a request's body, and forgets it at its end.
fn poll_upload(upload: &mut Option<BodyWriter>, cx: &mut Context<'_>) -> Result<(), StreamError> {
    let Some(Poll::Ready(sent)) = upload.as_mut().map(|upload| upload.poll(cx)) else { return Ok(()) };
    *upload = None;
    sent
}

/// The body of a response that began before its request had ended, with the rest of the request's body.
struct EarlyResponse {
    incoming: Incoming,
    upload: Option<BodyWriter>,
}

impl Source for EarlyResponse {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let error = match poll_upload(&mut self.upload, cx) {
            Ok(()) | Err(StreamError::Closed) => return self.incoming.poll_next(cx),
            Err(StreamError::Timeout) => BodyError::Timeout,
            Err(StreamError::Body(error @ BodyError::Plugin(..))) => error,
            Err(StreamError::Body(_)) => BodyError::Request,
        };
        Poll::Ready(Some(Err(error)))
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
        poll_upload(&mut self.upload, cx).ok();
        Ok(())
    }
}
