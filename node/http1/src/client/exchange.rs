//! One request and its response on an upstream connection.
//!
//! The request's body goes out while the response is awaited and, if that comes early, while its body is read. The
//! connection returns to the pool only when both messages have ended exactly.

use std::io;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use http::{HeaderMap, Method, StatusCode};

use super::deferred_request::{self, DeferredRequest};
use super::{FailedAttempt, SendError, SharedUpstream, Upstream};
use crate::chunked::Decoder;
use crate::head::framing::{BodyLength, decimal};
use crate::head::response::{self, ResponseHead};
use crate::head::{HeadError, Scan, Scanned};
use crate::limits::PoolLimits;
use crate::message_writer::{MessageWriter, WriteError};
use crate::pool::Pool;
use crate::upgrade::UpgradedStream;
use crate::write_batch;
use octelium_http::{Body, BodyError, Headers, Interims, Request, Response, Source, TimeLimit, Timeouts};

pub(super) struct Exchange {
    pool: Pool,
    /// `None` once the response has ended.
    upstream: Option<SharedUpstream>,
    /// `None` once the request is written or deferred, or writing has failed.
    writer: Option<MessageWriter>,
    /// Whether deferring the write may still be tried; that happens once.
    may_defer: bool,
    /// Whether the write is deferred, as of the last check.
    is_deferred: bool,
    /// Whether the task is registered for bytes from the upstream, none of which had arrived when this was set.
    is_watched: bool,
    /// Whether the connection may be used again afterwards.
    keep: bool,
    /// Whether it may be used again only after a while.
    needs_quarantine: bool,
    write_error: Option<io::Error>,
    /// Bytes of the request that were written before sending stopped.
    written: u64,
    scan: Scan,
    /// Interim responses so far, and where they go.
    interims: usize,
    interims_to: Interims,
    /// The protocol that the request has asked for.
    upgrade: Option<Box<[u8]>>,
    is_call: bool,
    has_own_deadline: bool,
    timeouts: Timeouts,
    /// For the response's head, and then for each piece of its body.
    limit: TimeLimit,
    trailers: Option<Box<HeaderMap>>,
}

impl Exchange {
    pub(super) fn new(
        pool: Pool,
        upstream: SharedUpstream,
        is_watched: bool,
        request: &Request,
        timeouts: Timeouts,
    ) -> Self {
        let is_call = request.method == Method::POST && request.headers.is_call();
        Self {
            limit: pool.0.limits.head_limit(timeouts, is_call, request.has_own_deadline),
            pool,
            timeouts,
            upstream: Some(upstream),
            writer: None,
            may_defer: true,
            is_deferred: false,
            is_watched,
            keep: !binds_connection(&request.headers),
            needs_quarantine: false,
            write_error: None,
            written: 0,
            scan: Scan::default(),
            interims: 0,
            interims_to: request.interims.clone(),
            upgrade: request.wants_upgrade.then(|| super::request::upgrade_protocol(request).into()),
            is_call,
            has_own_deadline: request.has_own_deadline,
            trailers: None,
        }
    }

    /// Makes the request's bytes, which are sent from the next poll on.
    pub(super) fn begin(&mut self, request: &Request, body: Body) -> Result<(), FailedAttempt> {
        let unsent = |reason| FailedAttempt { error: SendError::Framing(reason), is_silent: false, is_unsent: true };
        self.writer = Some(super::request::write(request, body).map_err(unsent)?);
        Ok(())
    }

    /// Ready with the final response's head.
    pub(super) fn poll_head(&mut self, cx: &mut Context<'_>) -> Poll<Result<ResponseHead, FailedAttempt>> {
        let head = ready!(self.poll_final_head(cx));
        Poll::Ready(head.map_err(|(error, is_silent)| {
            let written = self.writer.as_ref().map_or(self.written, |writer| writer.out.written());
            FailedAttempt { error, is_silent, is_unsent: written == 0 }
        }))
    }

    /// The response that begins with `head`. If the exchange [goes on](Self::is_open), it is the body's source.
    pub(super) fn response(&mut self, method: &Method, head: ResponseHead) -> Response {
        self.interims_to = Interims::default();
        if head.status == StatusCode::SWITCHING_PROTOCOLS {
            let upstream = self.upstream.take().and_then(Rc::into_inner);
            let upgrade = upstream.map(|upstream| {
                Box::new(UpgradedStream::new(upstream.into_inner().wire, self.timeouts.idle()))
                    as Box<dyn octelium_http::Upgrade>
            });
            return Response { status: head.status, headers: head.headers, body: Body::empty(), upgrade };
        }
        self.keep &= head.keep_alive;
        if let Some(upstream) = &self.upstream {
            let upstream = &mut *upstream.borrow_mut();
            upstream.keep_alive_timeout = head.headers.get("keep-alive").and_then(keep_alive_timeout);
            upstream.has_streamed = head.body_length == BodyLength::Chunked && head.headers.is_live();
        }
        let body = self.body(method, &head);
        Response { status: head.status, headers: head.headers, body, upgrade: None }
    }

    #[inline]
    pub(super) fn is_open(&self) -> bool {
        self.upstream.is_some()
    }

    /// Ready with the final response's head, or with an error and whether the upstream closed without a byte.
    fn poll_final_head(&mut self, cx: &mut Context<'_>) -> Poll<Result<ResponseHead, (SendError, bool)>> {
        if let Err(error) = self.poll_send(cx) {
            return Poll::Ready(Err((SendError::RequestBody(error), false)));
        }
        if let Some(error) = self.write_error.take_if(|error| error.kind() == io::ErrorKind::TimedOut) {
            return Poll::Ready(Err((SendError::Io(error), false)));
        }
        let was_watched = std::mem::take(&mut self.is_watched);
        loop {
            let Some(upstream) = &self.upstream else { return Poll::Ready(Err((SendError::Closed, false))) };
            let wire = &mut upstream.borrow_mut().wire;
            let mut heads = Heads {
                scan: &mut self.scan,
                interims: &mut self.interims,
                interims_to: &self.interims_to,
                upgrade: self.upgrade.as_deref(),
                limits: &self.pool.0.limits,
            };
            let is_silent = wire.buffer.is_empty() && *heads.interims == 0;
            let mut found = Ok(None);
            let filled = if was_watched && self.write_error.is_none() {
                // The request has only just been sent.
                Poll::Pending
            } else if wire.buffer.is_empty() {
                wire.poll_fill_via(cx, |bytes, _| heads.take(bytes, &mut found))
            } else {
                let taken = heads.take(&wire.buffer, &mut found);
                wire.buffer.advance(taken);
                match matches!(found, Ok(None)) && taken == 0 {
                    true => wire.poll_fill(cx),
                    false => Poll::Ready(Ok(1)),
                }
            };
            if self.is_deferred && filled.is_ready() {
                // The upstream sent something or closed before the request was written. This is no response to it, and
                // the connection wasn't idle as it should have been.
                return Poll::Ready(Err((SendError::Closed, true)));
            }
            if let Some(head) = found.map_err(|reason| (SendError::Framing(reason), false))? {
                wire.read_timer.clear();
                return Poll::Ready(Ok(head));
            }
            return Poll::Ready(Err(match filled {
                Poll::Ready(Ok(1..)) => continue,
                Poll::Ready(Ok(0)) => (self.write_error.take().map_or(SendError::Closed, SendError::Io), is_silent),
                Poll::Ready(Err(error)) => {
                    let is_silent = is_silent && is_disconnect(&error);
                    (SendError::Io(self.write_error.take().unwrap_or(error)), is_silent)
                }
                // While the request is being sent, the timeouts for writing and for its body apply.
                Poll::Pending if self.writer.is_some() => return Poll::Pending,
                Poll::Pending => {
                    ready!(wire.read_timer.poll_after(self.limit.time(), cx));
                    (SendError::HeadTimeout(self.limit), false)
                }
            }));
        }
    }

    /// Sends what is available of the request. Only a failure of its body is an error: after a failed write, the
    /// upstream may still have a response for us.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.check_deferred(cx);
        let Some(upstream) = &self.upstream else { return Ok(()) };
        let Some(writer) = &mut self.writer else { return Ok(()) };
        let timeout = self.pool.0.limits.write_limit(self.is_call, self.has_own_deadline);
        if std::mem::take(&mut self.may_defer) && write_batch::should_defer() && writer.gather(cx) {
            match deferred_request::queue(upstream, std::mem::take(&mut writer.out), timeout, cx) {
                Ok(()) => {
                    self.is_deferred = true;
                    self.writer = None;
                    return Ok(());
                }
                Err(out) => writer.out = out,
            }
        }
        let wire = &mut upstream.borrow_mut().wire;
        let sent = match writer.poll(cx, |out, cx| wire.poll_write(out, cx, timeout)) {
            Poll::Pending => return Ok(()),
            Poll::Ready(sent) => sent,
        };
        self.written = writer.out.written();
        self.writer = None;
        match sent {
            Ok(()) => Ok(()),
            Err(WriteError::Io(error)) => {
                self.keep = false;
                self.write_error = Some(error);
                Ok(())
            }
            Err(WriteError::Body(error)) => {
                self.keep = false;
                Err(error)
            }
        }
    }

    /// Takes over what has become of a deferred write.
    fn check_deferred(&mut self, cx: &Context<'_>) {
        let Some(upstream) = self.upstream.as_ref().filter(|_| self.is_deferred) else { return };
        let Upstream { deferred, wire, .. } = &mut *upstream.borrow_mut();
        self.is_deferred = false;
        match std::mem::take(deferred) {
            DeferredRequest::None => {}
            DeferredRequest::Queued { out, waker, write_timeout } => {
                let waker = if waker.will_wake(cx.waker()) { waker } else { cx.waker().clone() };
                *deferred = DeferredRequest::Queued { out, waker, write_timeout };
                self.is_deferred = true;
            }
            DeferredRequest::Blocked(out) => {
                // The timeout for the response's head starts when everything is written.
                wire.read_timer.clear();
                self.writer = Some(MessageWriter::rest(out));
            }
            DeferredRequest::Written(written) => self.written = written,
            DeferredRequest::Failed(written, error) => {
                self.written = written;
                self.keep = false;
                self.write_error = Some(error);
            }
        }
    }

    /// The response's body if it has arrived already, which frees the connection.
    fn body(&mut self, method: &Method, head: &ResponseHead) -> Body {
        let announces_body = !matches!(head.body_length, BodyLength::Unspecified | BodyLength::Exact(0));
        if method == Method::HEAD || head.status == StatusCode::NOT_MODIFIED {
            // Some upstreams send the body all the same, announced or not. It must not arrive while the next request
            // waits for its response.
            self.needs_quarantine =
                announces_body || method == Method::HEAD && head.body_length == BodyLength::Unspecified;
            self.finish();
            return Body::empty();
        }
        if head.status == StatusCode::NO_CONTENT {
            // An upstream that announces a body here may or may not send it.
            self.keep &= !announces_body;
            self.finish();
            return Body::empty();
        }
        match self.begin_body(head.body_length) {
            Some(body) => {
                self.finish();
                Body::full(body.freeze())
            }
            None => {
                self.limit = self.pool.0.limits.silence_limit(self.timeouts, &head.headers, self.has_own_deadline);
                Body::empty()
            }
        }
    }

    /// Prepares the wire to read a body, or returns the body if it has arrived already.
    fn begin_body(&mut self, body_length: BodyLength) -> Option<BytesMut> {
        let wire = &mut self.upstream.as_ref()?.borrow_mut().wire;
        wire.decoder = match body_length {
            // The buffer holds the body and nothing else, so it is taken as it is.
            BodyLength::Exact(length) if length == wire.buffer.len() as u64 => {
                return Some(std::mem::take(&mut wire.buffer));
            }
            BodyLength::Exact(length) if length < wire.buffer.len() as u64 => {
                return Some(wire.buffer.split_to(length as usize));
            }
            BodyLength::Exact(length) => Decoder::length(length),
            BodyLength::Chunked => Decoder::chunked(self.pool.0.limits.chunks()),
            BodyLength::Unspecified => {
                self.keep = false;
                Decoder::UntilClose
            }
        };
        None
    }

    /// Ends the response. The connection returns to the pool if the request has ended too and no bytes are left over.
    fn finish(&mut self) {
        let Some(upstream) = self.upstream.take() else { return };
        let is_request_done = self.writer.is_none() && !self.is_deferred;
        self.writer = None;
        let is_free = {
            let wire = &mut upstream.borrow_mut().wire;
            self.trailers = wire.decoder.take_trailers().map(Box::new);
            let is_free = self.keep && is_request_done && wire.buffer.is_empty();
            if is_free {
                wire.decoder = Decoder::Done(None);
                wire.buffer = BytesMut::new();
                wire.read_timer.clear();
                wire.write_timer.clear();
            }
            is_free
        };
        if is_free {
            self.pool.put(upstream, self.needs_quarantine);
        }
    }
}

/// Parses response heads from an upstream's bytes.
struct Heads<'a> {
    scan: &'a mut Scan,
    interims: &'a mut usize,
    interims_to: &'a Interims,
    upgrade: Option<&'a [u8]>,
    limits: &'a PoolLimits,
}

impl Heads<'_> {
    /// Parses complete heads at the beginning of `bytes`. Interim responses are passed on; the final one goes into
    /// `found` and ends the call. Returns the number of bytes consumed.
    fn take(&mut self, bytes: &[u8], found: &mut Result<Option<ResponseHead>, &'static str>) -> usize {
        let mut taken = 0;
        while taken < bytes.len() {
            match self.one(&bytes[taken..]) {
                Ok(Some((length, head))) => {
                    taken += length;
                    if head.is_some() {
                        *found = Ok(head);
                        break;
                    }
                }
                Ok(None) => break,
                Err(reason) => {
                    *found = Err(reason);
                    break;
                }
            }
        }
        taken
    }

    /// The length of a whole head, and the head itself if it is the final one.
    fn one(&mut self, bytes: &[u8]) -> Result<Option<(usize, Option<ResponseHead>)>, &'static str> {
        let plain = match self.scan.is_fresh() {
            true => response::parse_fast(bytes, self.limits.head_bytes_max, self.limits.headers_max),
            false => None,
        };
        let found = match plain {
            Some((length, head)) => Some((length, head?)),
            None => self.scanned(bytes)?,
        };
        let Some((length, head)) = found else { return Ok(None) };
        if !head.status.is_informational() {
            return Ok(Some((length, Some(head))));
        }
        // Some upstreams state that there is no body, which is redundant but harmless.
        if !matches!(head.body_length, BodyLength::Unspecified | BodyLength::Exact(0)) {
            return Err("interim response with a body");
        }
        if head.status == StatusCode::SWITCHING_PROTOCOLS {
            let protocols = self.upgrade.zip(head.headers.get_one("upgrade"));
            return match head.names_upgrade && protocols.is_some_and(|(asked, got)| asked.eq_ignore_ascii_case(got)) {
                true => Ok(Some((length, Some(head)))),
                false => Err("unsolicited 101"),
            };
        }
        *self.interims += 1;
        if *self.interims > self.limits.interim_responses_max {
            return Err("too many interim responses");
        }
        self.interims_to.push(head.status, &head.headers);
        Ok(Some((length, None)))
    }

    /// A whole head and its length, checked line by line.
    fn scanned(&mut self, bytes: &[u8]) -> Result<Option<(usize, ResponseHead)>, &'static str> {
        let length = match self.scan.step(bytes, usize::MAX - 1, self.limits.head_bytes_max) {
            Ok(Scanned::Partial) => return Ok(None),
            Ok(Scanned::Complete(length)) => length,
            Err(HeadError::Malformed(reason)) => return Err(reason),
            Err(HeadError::FirstLineTooLong | HeadError::TooLong) => return Err("response head is too long"),
        };
        *self.scan = Scan::default();
        response::parse(&bytes[..length], self.limits.headers_max).map(|head| Some((length, head)))
    }
}

impl Source for Exchange {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        if self.poll_send(cx).is_err() {
            self.upstream = None;
            return Poll::Ready(Some(Err(BodyError::Request)));
        }
        let Some(upstream) = &self.upstream else { return Poll::Ready(None) };
        let mut next = ready!(upstream.borrow_mut().wire.poll_body(cx, self.limit.time()));
        let is_last = upstream.borrow().wire.decoder.is_done();
        match &mut next {
            Some(Ok(_)) if !is_last => {}
            // After the last piece, the connection may serve others even before that piece is written downstream.
            Some(Ok(_)) | None => self.finish(),
            Some(Err(error)) => {
                self.upstream = None;
                if *error == BodyError::Timeout {
                    *error = BodyError::Silent(self.limit);
                }
            }
        }
        Poll::Ready(next)
    }

    fn length(&self) -> Option<u64> {
        self.upstream.as_ref().map_or(Some(0), |upstream| upstream.borrow().wire.decoder.left())
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take().map(|trailers| *trailers)
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        if self.poll_send(cx).is_err()
            && let Some(upstream) = &self.upstream
        {
            // The next read of this body returns the error.
            upstream.borrow_mut().wire.decoder = Decoder::Failed;
        }
        Ok(())
    }
}

/// Whether the request authenticates the connection itself, as NTLM does. Nobody else may use the connection
/// afterwards.
fn binds_connection(headers: &Headers) -> bool {
    headers.get("authorization").is_some_and(|value| {
        let scheme = value.split(|byte| *byte == b' ').next().unwrap_or_default();
        scheme.eq_ignore_ascii_case(b"ntlm") || scheme.eq_ignore_ascii_case(b"negotiate")
    })
}

/// How long an upstream keeps an idle connection, as in `Keep-Alive: timeout=5, max=100` (RFC 2068 §19.7.1.1).
fn keep_alive_timeout(value: &[u8]) -> Option<Duration> {
    value.split(|byte| *byte == b',').find_map(|part| {
        let at = part.iter().position(|byte| *byte == b'=')?;
        let (name, seconds) = (part[..at].trim_ascii(), part[at + 1..].trim_ascii());
        let seconds = name.eq_ignore_ascii_case(b"timeout").then(|| decimal(seconds))??;
        Some(Duration::from_secs(seconds.min(u32::MAX.into())))
    })
}

/// Whether the error means that the peer closed the connection without a clean end.
fn is_disconnect(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected, UnexpectedEof};
    matches!(error.kind(), ConnectionReset | BrokenPipe | ConnectionAborted | NotConnected | UnexpectedEof)
}
