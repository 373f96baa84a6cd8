//! Writes a message: its head, then its body, which is framed here and pulled only as fast as the peer takes it.

use std::io;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::HeaderMap;

use crate::fair_share::FairShare;
use crate::head::trailers;
use crate::outbox::Outbox;
use octelium_http::{Body, BodyError};

/// More of the body isn't pulled while this much waits to be written.
const QUEUED_BYTES_MAX: usize = 64 * 1024;

/// How the peer recognises the end of the body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Framing {
    /// No body.
    None,
    /// This many bytes are left to send.
    Length(u64),
    Chunked,
    /// The connection is closed after the last byte.
    UntilClose,
}

pub(crate) enum WriteError {
    Body(BodyError),
    Io(io::Error),
}

pub(crate) struct MessageWriter {
    pub(crate) out: Outbox,
    body: Body,
    framing: Framing,
    ended: bool,
    /// An error of the body, returned once everything before it is written.
    failed: Option<BodyError>,
    share: FairShare,
}

impl MessageWriter {
    /// `out` holds the head.
    pub(crate) fn new(out: Outbox, body: Body, framing: Framing) -> Self {
        let ended = matches!(framing, Framing::None | Framing::Length(0));
        let body = if ended { Body::empty() } else { body };
        Self { out, body, framing, ended, failed: None, share: FairShare::default() }
    }

    /// For a message whose body is complete: only `out` has to be written.
    pub(crate) fn rest(out: Outbox) -> Self {
        Self::new(out, Body::empty(), Framing::None)
    }

    /// Pulls what is available of the body without writing it. True if the body is complete.
    pub(crate) fn gather(&mut self, cx: &mut Context<'_>) -> bool {
        match self.pull(cx) {
            Ok(_) => self.ended,
            Err(error) => {
                self.failed = Some(error);
                false
            }
        }
    }

    /// Tells the body's source that its end was reached. For callers that write the gathered bytes themselves.
    pub(crate) fn finish(&mut self, cx: &mut Context<'_>) {
        self.body.finish(cx);
    }

    /// Tells the body's source that the peer has taken nothing for too long.
    pub(crate) fn stalled(&mut self) {
        self.body.stalled();
    }

    /// Whether the body was pulled completely, so that only writing is left.
    pub(crate) fn has_whole_body(&self) -> bool {
        self.ended
    }

    /// Writes what is available; ready when the whole message is written. `flush` writes the outbox to the stream.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        mut flush: impl FnMut(&mut Outbox, &mut Context<'_>) -> Poll<io::Result<()>>,
    ) -> Poll<Result<(), WriteError>> {
        loop {
            if self.share.poll_ready(cx).is_pending() {
                return Poll::Pending;
            }
            let stalled = self.pull(cx);
            self.share.consume(self.out.queued());
            match flush(&mut self.out, cx) {
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(error)) => return Poll::Ready(Err(WriteError::Io(error))),
                Poll::Pending => {
                    if let Err(error) = stalled {
                        return Poll::Ready(Err(WriteError::Body(error)));
                    }
                    return match self.body.poll_progress(cx) {
                        Ok(()) => Poll::Pending,
                        Err(error) => Poll::Ready(Err(WriteError::Body(error))),
                    };
                }
            }
            match stalled {
                Err(error) => return Poll::Ready(Err(WriteError::Body(error))),
                Ok(_) if self.ended => {
                    self.body.finish(cx);
                    return Poll::Ready(Ok(()));
                }
                Ok(true) => return Poll::Pending,
                Ok(false) => {}
            }
        }
    }

    /// Moves body bytes into the outbox. False if the outbox is full or the body has ended, true if the body has no
    /// bytes at the moment.
    fn pull(&mut self, cx: &mut Context<'_>) -> Result<bool, BodyError> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        while !self.ended && self.out.queued() < QUEUED_BYTES_MAX {
            match self.body.poll_next(cx) {
                Poll::Ready(Some(Ok(data))) => self.push(data)?,
                Poll::Ready(Some(Err(error))) => return Err(error),
                Poll::Ready(None) => self.end()?,
                Poll::Pending => return Ok(true),
            }
        }
        Ok(false)
    }

    fn push(&mut self, data: Bytes) -> Result<(), BodyError> {
        // An empty chunk would end the body.
        if data.is_empty() {
            return Ok(());
        }
        match &mut self.framing {
            Framing::None => {}
            Framing::UntilClose => self.out.push_data(data),
            Framing::Length(left) => {
                *left =
                    left.checked_sub(data.len() as u64).ok_or(BodyError::Framing("body is longer than its length"))?;
                self.ended = *left == 0;
                self.out.push_data(data);
            }
            Framing::Chunked => {
                self.out.push_hex(data.len());
                self.out.push(b"\r\n");
                self.out.push_data(data);
                self.out.push(b"\r\n");
            }
        }
        Ok(())
    }

    fn end(&mut self) -> Result<(), BodyError> {
        self.ended = true;
        match self.framing {
            Framing::None | Framing::UntilClose | Framing::Length(0) => {}
            Framing::Length(_) => return Err(BodyError::Framing("body is shorter than its length")),
            Framing::Chunked => {
                self.out.push(b"0\r\n");
                if let Some(trailers) = self.body.take_trailers() {
                    push_trailers(&mut self.out, &trailers);
                }
                self.out.push(b"\r\n");
            }
        }
        Ok(())
    }
}

pub(crate) fn push_header(out: &mut Outbox, name: &str, value: &[u8]) {
    out.push(name.as_bytes());
    out.push(b": ");
    out.push(value);
    out.push(b"\r\n");
}

fn push_trailers(out: &mut Outbox, trailers: &HeaderMap) {
    for (name, value) in trailers {
        if trailers::is_allowed(name.as_str()) {
            push_header(out, name.as_str(), value.as_bytes());
        }
    }
}
