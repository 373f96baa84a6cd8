//! The downstream side: reads requests off one connection, one after the other, and writes what the handler answers.

mod request_body;
pub(crate) mod respond;
mod shared_stream;

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use http::{Method, StatusCode, Version};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::chunked::Decoder;
use crate::clock;
use crate::drain::{Drain, DrainWatch, IN_FLIGHT_GRACE};
use crate::head::framing::BodyLength;
use crate::head::request::{self, RequestHead};
use crate::head::{Scan, Scanned};
use crate::limits::Limits;
use crate::message_writer::{Framing, MessageWriter, WriteError};
use crate::outbox::Outbox;
use crate::upgrade::takeover::{Switched, Takeover};
use crate::upgrade::{Tunnel, TunnelTimeouts, UpgradedStream};
use crate::waker;
use crate::wire::Wire;
use crate::write_batch::{self, DeferredWrite};
use octelium_http::{Body, BodyError, Headers, InterimSink, Interims, Request, Response};
use request_body::RequestBody;
use shared_stream::SharedStream;

/// How much of an unread request body is read and dropped to keep the connection.
const DRAIN_BYTES_MAX: usize = 64 * 1024;
/// After a final response that the client may not expect yet, its bytes are read and dropped until it pauses for this
/// long. Closing a socket with unread bytes makes TCP reset the connection, and the client would never see the
/// response.
const LINGER: Duration = Duration::from_secs(2);
/// The upper bound for all of that time.
const LINGER_MAX: Duration = Duration::from_secs(30);
/// Pipelined requests that are answered before other connections are served.
const PIPELINED_MAX: u64 = 8;
/// How much of later requests is read ahead to notice that the client has disconnected.
const AHEAD_BYTES_MAX: u64 = 32 * 1024;
const REFUSED_HEAD_BYTES_MAX: usize = 1024;
/// Interim responses beyond this size are dropped, as they are only hints.
const INTERIM_BYTES_MAX: usize = 16 * 1024;

/// A request that the engine answers itself, as it is malformed, too large, too slow or not supported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MalformedRequest {
    /// The status that the client gets.
    pub status: StatusCode,
    /// What was wrong, for the log.
    pub reason: &'static str,
}

/// Answers the requests of a connection.
pub trait Handler {
    /// Answers one request. The future is dropped when the client goes away before the response's head was written; a
    /// guard inside it may log that.
    ///
    /// The engine sets `Content-Length`, `Transfer-Encoding` and `Connection` itself (a `Content-Length` is kept where
    /// it only describes: HEAD and 304) and adds `Date` if there is none. An absolute target is reduced to path and
    /// query, since it agrees with `host`.
    fn handle(&self, request: Request) -> impl Future<Output = Response>;

    /// Reports a request that the engine answers itself, for the access log. `head`: its first bytes, at most 1 KiB.
    fn refused(&self, malformed: &MalformedRequest, head: &[u8]);

    /// Reports a request that its client gave up before [`Handler::handle`] was called, for the access log. This
    /// happens over HTTP/2 only.
    fn given_up(&self, _request: Request) {}

    /// Reports that an HTTP/2 connection has as many streams as it may. Its client holds further requests back, so
    /// nothing else shows this.
    fn stream_limit_reached(&self) {}

    /// Reports whether bytes for the client are still on their way, which may be long after a response's body has
    /// ended.
    fn sending(&self, _is_so: bool) {}
}

/// Why a connection ended in the middle of something.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The client closed or reset the connection while its request was being answered.
    #[error("client went away")]
    Aborted,
    /// Reading or writing failed; a write without progress is `TimedOut`.
    #[error("downstream connection: {0}")]
    Io(#[from] io::Error),
    /// The response's body failed after its head was written.
    #[error("response body: {0}")]
    Body(#[source] BodyError),
}

/// Serves one connection until it ends. Requests are answered in order; the next head isn't parsed before the response
/// is written.
pub fn serve<IO, H>(io: IO, limits: &Limits, handler: &H, drain: &Drain) -> impl Future<Output = Result<(), ServeError>>
where
    IO: AsyncRead + AsyncWrite + Unpin + 'static,
    H: Handler,
{
    serve_with_cork(io, |_| {}, limits, handler, drain)
}

/// As [`serve`]. `cork` is called when only one complete response is left to write before the stream is shut down, so
/// that a socket can send both in one packet.
pub fn serve_with_cork<IO, H>(
    io: IO,
    cork: fn(&IO),
    limits: &Limits,
    handler: &H,
    drain: &Drain,
) -> impl Future<Output = Result<(), ServeError>>
where
    IO: AsyncRead + AsyncWrite + Unpin + 'static,
    H: Handler,
{
    let shared = Shared {
        wire: RefCell::new(Wire::new(io)),
        exchange: Cell::new(0),
        ends_at_half_close: Cell::new(0),
        body_held: Cell::new(false),
        wants_continue: Cell::new(false),
        pending: RefCell::default(),
        is_deferred: Cell::new(false),
        waker: RefCell::default(),
        interim_bytes: Cell::new(0),
        write_timeout: limits.write_timeout,
    };
    let mut connection = Connection { shared: Rc::new(shared), cork, limits, drain: drain.watch(), served: 0 };
    // Not an `async fn`, which would keep room for its arguments as long as the connection lasts.
    async move {
        let result = connection.run(handler).await;
        // A body that the handler kept somewhere must not read on.
        connection.shared.exchange.set(u64::MAX);
        result
    }
}

/// What the connection and the body of its current request both use. A borrow of `wire` lasts for one poll of the
/// stream and never while the handler's or a body's code runs.
struct Shared<IO> {
    wire: RefCell<Wire<IO>>,
    /// Number of the current request. Bodies of earlier requests have ended.
    exchange: Cell<u64>,
    /// Number of the last request that ends when the client closes its own side.
    ends_at_half_close: Cell<u64>,
    /// Whether somebody still holds the current request's body.
    body_held: Cell<bool>,
    /// Whether the client waits for a 100 before it sends its body.
    wants_continue: Cell<bool>,
    /// Bytes that are written before anything else: interim responses and deferred responses.
    pending: RefCell<Outbox>,
    /// Whether `pending` is queued as a deferred write.
    is_deferred: Cell<bool>,
    /// Woken if a deferred write can't be completed at once.
    waker: RefCell<Option<Waker>>,
    /// Bytes of interim responses to the current request.
    interim_bytes: Cell<usize>,
    write_timeout: Duration,
}

struct Connection<'a, IO> {
    shared: Rc<Shared<IO>>,
    cork: fn(&IO),
    limits: &'a Limits,
    drain: DrainWatch,
    served: u64,
}

/// Reads one head, which may arrive in pieces.
#[derive(Default)]
struct HeadReader {
    scan: Scan,
    begun: bool,
    /// Whether the timeout for the head is running.
    timed: bool,
    skipped_empty_line: bool,
    /// Whether no more than [`IN_FLIGHT_GRACE`] is left for it to begin.
    hurried: bool,
}

enum HeadOutcome {
    Request(RequestHead),
    Refused {
        malformed: MalformedRequest,
        head: Bytes,
    },
    Closed,
    /// Somebody else serves the connection from now on.
    HandedOver,
}

/// What happens to the connection after a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AfterResponse {
    KeepAlive,
    Close,
    /// Close, but the client may still be sending.
    Linger,
}

impl<IO: AsyncRead + AsyncWrite + Unpin + 'static> Connection<'_, IO> {
    async fn run<H: Handler>(&mut self, handler: &H) -> Result<(), ServeError> {
        let after = loop {
            let mut reader = HeadReader::default();
            let next = poll_fn(|cx| {
                let next = self.poll_head(&mut reader, cx);
                if next.is_pending() {
                    handler.sending(!self.shared.is_deferred.get() && !self.shared.pending.borrow().is_done());
                }
                next
            });
            let answering = match next.await? {
                // Boxed, so that a waiting connection holds no room for a request. Allocating first lets the future be
                // built in place.
                HeadOutcome::Request(head) => Box::into_pin(Box::write(Box::new_uninit(), self.answer(head, handler))),
                HeadOutcome::Refused { malformed, head } => {
                    handler.refused(&malformed, &head);
                    respond::write_error_response(&mut self.shared.pending.borrow_mut(), malformed.status);
                    break AfterResponse::Linger;
                }
                HeadOutcome::Closed => break AfterResponse::Close,
                HeadOutcome::HandedOver => return Ok(()),
            };
            match answering.await? {
                AfterResponse::KeepAlive => {}
                after => break after,
            }
        };
        self.close(after == AfterResponse::Linger).await;
        Ok(())
    }

    fn poll_head(&mut self, reader: &mut HeadReader, cx: &mut Context<'_>) -> Poll<io::Result<HeadOutcome>> {
        // No further request is read from a client that doesn't read its responses.
        if !self.shared.is_deferred.get() && !self.shared.pending.borrow().is_done() {
            ready!(self.shared.poll_write_pending(cx))?;
            // The timeouts for the next head start when the response is written.
            self.shared.wire.borrow_mut().read_timer.clear();
        }
        let wire = &mut *self.shared.wire.borrow_mut();
        loop {
            let mut next = None;
            let filled = if wire.buffer.is_empty() {
                // A waiting connection holds no buffer, and a head that arrives complete needs none.
                wire.buffer = BytesMut::new();
                wire.poll_fill_via(cx, |bytes, _| reader.take(bytes, self.limits, &mut next))
            } else {
                let taken = reader.take(&wire.buffer, self.limits, &mut next);
                wire.buffer.advance(taken);
                match next.is_some() || taken > 0 {
                    true => Poll::Ready(Ok(1)),
                    false => wire.poll_fill(cx),
                }
            };
            if reader.begun && !std::mem::replace(&mut reader.timed, true) {
                // From here on, the timeout for the head applies.
                wire.read_timer.clear();
            }
            if let Some(next) = next {
                wire.read_timer.clear();
                return Poll::Ready(Ok(next));
            }
            let refused = match filled {
                Poll::Ready(Ok(0)) if !reader.begun => return Poll::Ready(Ok(HeadOutcome::Closed)),
                Poll::Ready(Ok(0)) => bad_request("connection closed within the head"),
                Poll::Ready(Ok(_)) => continue,
                // Some clients close their connection by a reset between two requests.
                Poll::Ready(Err(_)) if !reader.begun => return Poll::Ready(Ok(HeadOutcome::Closed)),
                Poll::Ready(Err(_)) => bad_request("connection broken within the head"),
                Poll::Pending if !reader.begun => {
                    if !self.drain.poll(cx) {
                        ready!(wire.read_timer.poll_after(self.limits.idle_timeout, cx));
                    } else if self.shared.pending.borrow().is_done() && self.drain.offer(&wire.io) {
                        return Poll::Ready(Ok(HeadOutcome::HandedOver));
                    } else if self.served == 0 {
                        // The client may have spent all the time since the announcement on a handshake.
                        if !std::mem::replace(&mut reader.hurried, true) {
                            wire.read_timer.clear();
                        }
                        ready!(wire.read_timer.poll_after(IN_FLIGHT_GRACE, cx));
                    }
                    return Poll::Ready(Ok(HeadOutcome::Closed));
                }
                Poll::Pending => {
                    ready!(wire.read_timer.poll_after(self.limits.head_timeout, cx));
                    MalformedRequest { status: StatusCode::REQUEST_TIMEOUT, reason: "timeout within the head" }
                }
            };
            return Poll::Ready(Ok(HeadOutcome::refused(refused, &wire.buffer)));
        }
    }

    async fn answer<H: Handler>(&mut self, head: RequestHead, handler: &H) -> Result<AfterResponse, ServeError> {
        self.served += 1;
        let RequestHead {
            method,
            host,
            target,
            version,
            headers,
            body_length,
            keep_alive,
            expects_continue,
            wants_websocket,
        } = head;
        let is_head = method == Method::HEAD;
        let body = self.request_body(body_length, expects_continue, &headers);
        let other = crate::offered_upgrade(&headers, version, !body.is_end()).map(Box::<[u8]>::from);
        let interims = match version {
            Version::HTTP_11 => Interims::new(self.shared.clone(), self.served),
            // HTTP/1.0 has none (RFC 9110 §15.2).
            _ => Interims::default(),
        };
        let request = Request {
            method,
            host,
            target,
            version,
            headers,
            body,
            wants_upgrade: wants_websocket,
            has_own_deadline: false,
            is_at_most_once: false,
            interims,
        };

        let mut response = {
            let mut handling = pin!(handler.handle(request));
            poll_fn(|cx| match handling.as_mut().poll(cx) {
                Poll::Ready(response) => Poll::Ready(Some(response)),
                // A client that has disconnected may still read the responses to earlier requests.
                Poll::Pending => match ready!(self.shared.poll_write_pending(cx)) {
                    Ok(()) if !self.poll_client_gone(cx) => Poll::Pending,
                    _ => Poll::Ready(None),
                },
            })
            .await
        };
        match response {
            None => Err(ServeError::Aborted),
            Some(Response { status: StatusCode::SWITCHING_PROTOCOLS, headers, upgrade: Some(upgrade), .. })
                if wants_websocket || other.is_some() =>
            {
                self.switch(&headers, upgrade, other.as_deref()).await
            }
            Some(ref mut response) => {
                handler.sending(true);
                let after = self.respond(response, is_head, version, keep_alive).await;
                handler.sending(false);
                after
            }
        }
    }

    /// Answers 101, and serves the upgraded connection to its end. `other` is the protocol, unless that is WebSocket.
    async fn switch(
        &mut self,
        headers: &Headers,
        upgrade: Box<dyn Any>,
        other: Option<&[u8]>,
    ) -> Result<AfterResponse, ServeError> {
        let mut out = self.shared.pending.take();
        respond::write_switch(&mut out, headers, other.unwrap_or(b"websocket"));
        poll_fn(|cx| self.shared.wire.borrow_mut().poll_write(&mut out, cx, self.limits.write_timeout)).await?;
        drop(out);
        let timeouts = TunnelTimeouts {
            idle_timeout: self.limits.upgraded_idle_timeout,
            half_closed_timeout: self.limits.body_idle_timeout,
            write_timeout: self.limits.write_timeout,
        };

        let upgrade = match upgrade.downcast::<Takeover>() {
            Ok(takeover) => {
                let buffered = std::mem::take(&mut self.shared.wire.borrow_mut().buffer);
                let io = Box::new(SharedStream(self.shared.clone()));
                (takeover.0)(Switched { io, buffered, idle: None }, timeouts).await;
                return Ok(AfterResponse::Linger);
            }
            // Other upgrades come from this engine's client alone, as HTTP/2 has none.
            Err(upgrade) => *upgrade.downcast::<UpgradedStream>().map_err(|_| ServeError::Aborted)?,
        };
        let mut tunnel = Tunnel::new(&mut self.shared.wire.borrow_mut(), upgrade, timeouts, other.is_none());
        let is_clean = poll_fn(|cx| tunnel.poll(&mut self.shared.wire.borrow_mut(), cx)).await?;
        // A client that is still sending would lose what it hasn't read.
        Ok(if is_clean { AfterResponse::Close } else { AfterResponse::Linger })
    }

    /// Prepares the wire to read the request's body.
    fn request_body(&mut self, body_length: BodyLength, expects_continue: bool, headers: &Headers) -> Body {
        self.shared.exchange.set(self.served);
        let decoder = match body_length {
            BodyLength::Unspecified => Decoder::Done(None),
            BodyLength::Exact(length) => Decoder::length(length),
            BodyLength::Chunked => Decoder::chunked(self.limits.chunks()),
        };
        let has_body = !decoder.is_done();
        self.shared.wire.borrow_mut().decoder = decoder;
        self.shared.body_held.set(has_body);
        self.shared.wants_continue.set(has_body && expects_continue);
        self.shared.interim_bytes.set(0);
        if !has_body {
            return Body::empty();
        }
        let is_live = body_length == BodyLength::Chunked && headers.is_live();
        let idle_timeout = if is_live { self.limits.live_idle_timeout } else { self.limits.body_idle_timeout };
        Body::from_source(RequestBody::new(self.shared.clone(), idle_timeout))
    }

    async fn respond(
        &mut self,
        response: &mut Response,
        is_head: bool,
        version: Version,
        keep_alive: bool,
    ) -> Result<AfterResponse, ServeError> {
        // Once the final response begins, no 100 may follow.
        let unexpected_body = self.shared.wants_continue.replace(false);
        let mut keep = keep_alive
            && !unexpected_body
            && !self.drain.is_announced()
            && self.limits.requests_per_connection_max.is_none_or(|max| self.served < max);
        if keep && !self.shared.body_held.get() && !self.shared.wire.borrow().decoder.is_done() {
            keep = poll_fn(|cx| Poll::Ready(self.can_skip_body(cx))).await;
        }

        let mut out = Outbox::new();
        let framing = respond::write_head(&mut out, response, is_head, version, &mut keep);
        let is_live = matches!(framing, Framing::Chunked | Framing::UntilClose) && response.headers.is_live();
        let mut writer = MessageWriter::new(out, std::mem::take(&mut response.body), framing);
        response.headers = Headers::default();
        if keep && poll_fn(|cx| Poll::Ready(self.shared.queue(&mut writer, cx))).await {
            drop(writer);
            if self.served.is_multiple_of(PIPELINED_MAX) && !self.shared.wire.borrow().buffer.is_empty() {
                // Lets other connections run.
                tokio::task::yield_now().await;
            }
            return Ok(AfterResponse::KeepAlive);
        }
        // Interim and earlier responses are written first. They must not wait for this one, which may fail, or for
        // which the client may not wait.
        if !self.shared.pending.borrow().is_done() {
            poll_fn(|cx| self.shared.poll_write_pending(cx)).await?;
        }
        if !keep && poll_fn(|cx| Poll::Ready(writer.gather(cx))).await {
            (self.cork)(&self.shared.wire.borrow().io);
        }
        let Limits { write_timeout, live_idle_timeout, .. } = *self.limits;
        let write_timeout = if is_live { live_idle_timeout.max(write_timeout) } else { write_timeout };
        let mut written = 0;
        let sent = poll_fn(|cx| {
            let sent = writer.poll(cx, |out, cx| self.shared.wire.borrow_mut().poll_write(out, cx, write_timeout));
            if writer.out.written() > written {
                written = writer.out.written();
                self.shared.wire.borrow_mut().read_timer.clear();
            }
            match sent {
                Poll::Ready(sent) => Poll::Ready(Some(sent)),
                Poll::Pending if !writer.has_whole_body() && self.poll_client_gone(cx) => Poll::Ready(None),
                Poll::Pending => Poll::Pending,
            }
        })
        .await;
        if matches!(&sent, Some(Err(WriteError::Io(error))) if error.kind() == io::ErrorKind::TimedOut) {
            writer.stalled();
        }
        // Dropping the response's body also drops what it held, such as the request's body on its way upstream.
        drop(writer);
        match sent {
            Some(Ok(())) => {}
            Some(Err(WriteError::Io(error))) => return Err(error.into()),
            Some(Err(WriteError::Body(error))) => return Err(ServeError::Body(error)),
            None => return Err(ServeError::Aborted),
        }

        if self.shared.wire.borrow().decoder.is_done() {
            return Ok(match (keep, keep_alive) {
                (true, _) => AfterResponse::KeepAlive,
                // The client may have sent more.
                (false, true) => AfterResponse::Linger,
                (false, false) => AfterResponse::Close,
            });
        }
        self.shared.exchange.set(u64::MAX);
        let mut budget = DRAIN_BYTES_MAX;
        let is_skipped = keep
            && poll_fn(|cx| match self.drain.poll(cx) {
                true => Poll::Ready(false),
                false => self.poll_skip_body(&mut budget, cx),
            })
            .await;
        Ok(if is_skipped { AfterResponse::KeepAlive } else { AfterResponse::Linger })
    }

    /// Whether the client has disconnected. This is checked only once the whole request has arrived, and no longer when
    /// the client has sent much more than that.
    fn poll_client_gone(&self, cx: &mut Context<'_>) -> bool {
        let wire = &mut *self.shared.wire.borrow_mut();
        let Some(left) = wire.decoder.left() else { return false };
        while (left..=left.saturating_add(AHEAD_BYTES_MAX)).contains(&(wire.buffer.len() as u64)) {
            match wire.poll_fill(cx) {
                Poll::Ready(Ok(0)) if self.shared.ends_at_half_close.get() == self.served => return true,
                // It may have closed only its own side.
                Poll::Ready(Ok(0)) => {
                    return wire.read_timer.poll_after(self.limits.half_closed_timeout, cx).is_ready();
                }
                Poll::Ready(Ok(_)) => {}
                Poll::Ready(Err(_)) => return true,
                Poll::Pending => return false,
            }
        }
        false
    }

    /// Whether the rest of an unread body has arrived, or is short enough to be read after the response.
    fn can_skip_body(&self, cx: &mut Context<'_>) -> bool {
        let mut budget = DRAIN_BYTES_MAX;
        match self.poll_skip_body(&mut budget, cx) {
            Poll::Ready(skipped) => skipped,
            Poll::Pending => self.shared.wire.borrow().decoder.left().is_some_and(|left| left <= budget as u64),
        }
    }

    fn poll_skip_body(&self, budget: &mut usize, cx: &mut Context<'_>) -> Poll<bool> {
        let wire = &mut *self.shared.wire.borrow_mut();
        loop {
            match ready!(wire.poll_body(cx, self.limits.body_idle_timeout)) {
                None => return Poll::Ready(true),
                Some(Ok(data)) if data.len() <= *budget => *budget -= data.len(),
                Some(_) => return Poll::Ready(false),
            }
        }
    }

    /// Writes what is pending, and closes the stream. Errors don't matter any more.
    async fn close(&mut self, linger: bool) {
        let written = poll_fn(|cx| self.shared.poll_write_pending(cx)).await;
        self.shared.wire.borrow_mut().write_timer.clear();
        let shut = written.is_ok()
            && poll_fn(|cx| {
                let wire = &mut *self.shared.wire.borrow_mut();
                match Pin::new(&mut wire.io).poll_shutdown(cx) {
                    Poll::Ready(shut) => Poll::Ready(shut.is_ok()),
                    Poll::Pending => wire.write_timer.poll_after(LINGER, cx).map(|()| false),
                }
            })
            .await;
        if linger && shut {
            self.linger().await;
        }
    }

    async fn linger(&mut self) {
        {
            let wire = &mut *self.shared.wire.borrow_mut();
            wire.read_timer.clear();
            wire.decoder = Decoder::Done(None);
        }
        let until = clock::now() + LINGER_MAX;
        poll_fn(|cx| {
            let wire = &mut *self.shared.wire.borrow_mut();
            loop {
                wire.buffer.clear();
                match wire.poll_fill(cx) {
                    Poll::Ready(Ok(1..)) if clock::now() < until => wire.read_timer.clear(),
                    Poll::Ready(_) => return Poll::Ready(()),
                    Poll::Pending => return wire.read_timer.poll_after(LINGER, cx),
                }
            }
        })
        .await;
    }
}

impl HeadReader {
    /// Consumes an empty line or a complete head at the beginning of `bytes`. Returns the number of bytes consumed.
    fn take(&mut self, bytes: &[u8], limits: &Limits, next: &mut Option<HeadOutcome>) -> usize {
        let mut taken = 0;
        if !self.skipped_empty_line && bytes.starts_with(b"\r\n") {
            *self = Self { skipped_empty_line: true, ..Self::default() };
            taken = 2;
        }
        let bytes = &bytes[taken..];
        if bytes.is_empty() {
            return taken;
        }
        self.begun = true;
        if self.scan.is_fresh()
            && let Some((length, parsed)) = request::parse_fast(bytes, limits)
        {
            *next = Some(
                parsed.map_or_else(|malformed| HeadOutcome::refused(malformed, &bytes[..length]), HeadOutcome::Request),
            );
            return taken + length;
        }
        let found = match self.scan.step(bytes, limits.request_line_bytes_max, limits.head_bytes_max) {
            Ok(Scanned::Partial) => return taken,
            Ok(Scanned::Complete(length)) => {
                taken += length;
                let head = &bytes[..length];
                request::parse(head, limits.headers_max)
                    .map_or_else(|malformed| HeadOutcome::refused(malformed, head), HeadOutcome::Request)
            }
            Err(error) => HeadOutcome::refused(error.into(), bytes),
        };
        *next = Some(found);
        taken
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> Shared<IO> {
    /// Writes pending interim and deferred responses, as far as the client takes them.
    fn poll_write_pending(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let pending = &mut *self.pending.borrow_mut();
        if pending.is_done() {
            return Poll::Ready(Ok(()));
        }
        ready!(self.wire.borrow_mut().poll_write(pending, cx, self.write_timeout))?;
        // A waiting connection holds no buffer.
        *pending = Outbox::default();
        Poll::Ready(Ok(()))
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin + 'static> Shared<IO> {
    /// Makes a response pending if it is complete and nothing is left of its request. Returns whether it did. Unless its
    /// write is deferred, it is written before the next head is read.
    fn queue(self: &Rc<Self>, writer: &mut MessageWriter, cx: &mut Context<'_>) -> bool {
        if !self.wire.borrow().decoder.is_done() || !writer.gather(cx) {
            return false;
        }
        let all = self.pending.borrow().queued() + writer.out.queued();
        if all > write_batch::MESSAGE_BYTES_MAX {
            return false;
        }
        if write_batch::should_defer() && !self.is_deferred.get() {
            if !write_batch::queue(self.clone()) {
                return false;
            }
            self.is_deferred.set(true);
        }
        self.pending.borrow_mut().append(std::mem::take(&mut writer.out));
        writer.finish(cx);
        waker::keep(&mut self.waker.borrow_mut(), cx);
        true
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> DeferredWrite for Shared<IO> {
    fn write_deferred(self: Rc<Self>) {
        self.is_deferred.set(false);
        let Some(waker) = &*self.waker.borrow() else { return };
        if !matches!(self.poll_write_pending(&mut Context::from_waker(waker)), Poll::Ready(Ok(()))) {
            // The connection's task writes the rest, or meets the same error and ends.
            waker.wake_by_ref();
        }
    }
}

impl<IO> InterimSink for Shared<IO> {
    fn end_at_half_close(&self, exchange: u64) {
        self.ends_at_half_close.set(exchange);
    }

    fn push(&self, exchange: u64, status: StatusCode, headers: &Headers) {
        if exchange != self.exchange.get() || self.interim_bytes.get() >= INTERIM_BYTES_MAX {
            return;
        }
        let pending = &mut *self.pending.borrow_mut();
        let before = pending.queued();
        respond::write_interim(pending, status, headers);
        self.interim_bytes.set(self.interim_bytes.get() + pending.queued() - before);
    }
}

impl HeadOutcome {
    fn refused(malformed: MalformedRequest, head: &[u8]) -> Self {
        Self::Refused { malformed, head: Bytes::copy_from_slice(&head[..head.len().min(REFUSED_HEAD_BYTES_MAX)]) }
    }
}

fn bad_request(reason: &'static str) -> MalformedRequest {
    MalformedRequest { status: StatusCode::BAD_REQUEST, reason }
}
