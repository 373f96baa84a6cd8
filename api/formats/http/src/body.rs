//! A request or response body: nothing, bytes at hand, or a source that is read only when asked.

mod sources;
mod transform;

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http::HeaderMap;

pub use self::transform::Transform;
use crate::{Code, TimeLimit};

/// Why a body ended before its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// The bytes break the framing, or the body isn't as long as it says.
    #[error("body framing: {0}")]
    Framing(&'static str),
    /// The peer closed before the body was complete, or the exchange that it belonged to is over.
    #[error("connection closed within the body")]
    Closed,
    /// The peer reset its HTTP/2 stream with this error code (RFC 9113 §7).
    #[error("the stream was reset with error code {0}")]
    Reset(u32),
    /// The peer sent nothing for too long.
    #[error("no body bytes within the timeout")]
    Timeout,
    /// An upstream sent nothing for as long as this limit allows.
    #[error("the upstream was silent for {0}")]
    Silent(TimeLimit),
    /// The request that is being answered broke off.
    #[error("the request's body ended early")]
    Request,
    /// Whoever it is for may not have more of it.
    #[error("withdrawn before its end")]
    Withdrawn,
    /// The gateway can't go on with it, through no fault of the caller.
    #[error("interrupted by the gateway")]
    Interrupted(Code),
    /// A request's body has grown beyond its configuration's limit.
    #[error("the body is larger than `maxBodySize`")]
    TooLarge,
    /// Reading failed.
    #[error("reading the body: {0}")]
    Io(io::ErrorKind),
    /// A plugin that the body passes has failed.
    #[error("a plugin: {1}")]
    Plugin(Code, &'static str),
}

impl BodyError {
    /// The code of an exchange whose request's body ends so.
    pub fn code_in_request(self) -> Code {
        match self {
            Self::Plugin(code, _) => code,
            Self::TooLarge => Code::BodyTooLarge,
            _ => Code::BodyBroken,
        }
    }

    /// The code of an exchange whose response's body ends so.
    pub fn code_in_response(self) -> Code {
        match self {
            Self::Framing(_) => Code::UpstreamMalformed,
            Self::Timeout | Self::Silent(_) => Code::UpstreamTimeout,
            Self::Closed | Self::Reset(_) | Self::Io(_) => Code::UpstreamClosed,
            Self::Request => Code::BodyBroken,
            Self::TooLarge => Code::BodyTooLarge,
            Self::Withdrawn => Code::AccessWithdrawn,
            Self::Interrupted(code) | Self::Plugin(code, _) => code,
        }
    }
}

/// Why a body couldn't be collected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CollectError {
    /// It is longer than the caller accepts.
    #[error("body is too large")]
    TooLarge,
    /// It failed.
    #[error(transparent)]
    Body(#[from] BodyError),
}

/// Makes a body's bytes when they are asked for. It isn't polled again after `None` or an error.
pub trait Source {
    /// The next piece; empty pieces are allowed and mean nothing.
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>>;

    /// Bytes left, if that is known exactly. The engine closes the connection when it proves wrong.
    fn length(&self) -> Option<u64> {
        None
    }

    /// A second copy of the bytes that are left, if they are at hand.
    fn replay(&self) -> Option<Body> {
        None
    }

    /// The trailers, asked for once after the end.
    fn take_trailers(&mut self) -> Option<HeaderMap> {
        None
    }

    /// The trailers that tell the recipient of an error of [`poll_progress`](Self::poll_progress). Over HTTP/2 they end
    /// the stream in place of a reset.
    fn take_error_trailers(&mut self) -> Option<HeaderMap> {
        None
    }

    /// Whether its sender says the end by itself, and takes a source for given up that is dropped before it was asked for that.
    fn awaits_end(&self) -> bool {
        false
    }

    /// Called before the source is dropped because its recipient has taken nothing for too long.
    fn stalled(&mut self) {}

    /// Called while the reader of this body is held up elsewhere, for work that must go on meanwhile. An error ends the body
    /// at once.
    fn poll_progress(&mut self, _cx: &mut Context<'_>) -> Result<(), BodyError> {
        Ok(())
    }
}

/// A request or response body, from either side or made here.
///
/// Nothing is read before [`next`](Self::next) asks for it. Dropping a body that came from a connection before its end
/// gives up that connection (an upstream's) or leaves the rest to be drained (a downstream's).
#[derive(Default)]
pub struct Body {
    kind: Kind,
}

#[derive(Default)]
enum Kind {
    #[default]
    Empty,
    Full(Bytes),
    Source(Box<dyn Source>),
    /// A source has ended with these trailers.
    Trailers(Box<HeaderMap>),
}

impl Body {
    /// No bytes.
    #[inline]
    pub fn empty() -> Self {
        Self::default()
    }

    /// These bytes.
    pub fn full(bytes: impl Into<Bytes>) -> Self {
        let bytes = bytes.into();
        Self { kind: if bytes.is_empty() { Kind::Empty } else { Kind::Full(bytes) } }
    }

    /// The bytes that `source` makes.
    pub fn from_source(source: impl Source + 'static) -> Self {
        Self::from_box(Box::new(source))
    }

    /// The same for one that lies in a box already.
    #[inline]
    pub fn from_box(source: Box<dyn Source>) -> Self {
        Self { kind: Kind::Source(source) }
    }

    /// Bytes left, if known exactly.
    #[inline]
    pub fn length(&self) -> Option<u64> {
        match &self.kind {
            Kind::Empty | Kind::Trailers(_) => Some(0),
            Kind::Full(bytes) => Some(bytes.len() as u64),
            Kind::Source(source) => source.length(),
        }
    }

    /// Whether nothing is left. A body of unknown length isn't at its end until [`next`](Self::next) said so.
    #[inline]
    pub fn is_end(&self) -> bool {
        self.length() == Some(0)
    }

    /// The next bytes, `None` at the end. After an error only `None` follows.
    pub async fn next(&mut self) -> Option<Result<Bytes, BodyError>> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// [`next`](Self::next) as a poll function.
    #[inline]
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let source = match &mut self.kind {
            Kind::Empty | Kind::Trailers(_) => return Poll::Ready(None),
            Kind::Full(_) => {
                let Kind::Full(bytes) = std::mem::take(&mut self.kind) else { return Poll::Ready(None) };
                return Poll::Ready(Some(Ok(bytes)));
            }
            Kind::Source(source) => source,
        };
        let next = ready!(source.poll_next(cx));
        if !matches!(next, Some(Ok(_))) {
            // The source is dropped at once, for what it holds (a connection) may be of use elsewhere.
            self.kind = source.take_trailers().map_or(Kind::Empty, |trailers| Kind::Trailers(Box::new(trailers)));
        }
        Poll::Ready(next)
    }

    /// The trailers, once, after [`next`](Self::next) returned `None`.
    pub fn take_trailers(&mut self) -> Option<HeaderMap> {
        let Kind::Trailers(trailers) = &mut self.kind else { return None };
        let trailers = std::mem::take(&mut **trailers);
        self.kind = Kind::Empty;
        Some(trailers)
    }

    /// See [`Source::take_error_trailers`].
    pub fn take_error_trailers(&mut self) -> Option<HeaderMap> {
        match &mut self.kind {
            Kind::Source(source) => source.take_error_trailers(),
            _ => None,
        }
    }

    /// See [`Source::stalled`].
    pub fn stalled(&mut self) {
        if let Kind::Source(source) = &mut self.kind {
            source.stalled();
        }
    }

    /// All bytes that are left, if they are at most `bytes_max`.
    pub async fn collect(mut self, bytes_max: usize) -> Result<Bytes, CollectError> {
        if self.length().is_some_and(|length| length > bytes_max as u64) {
            return Err(CollectError::TooLarge);
        }
        let mut first = Bytes::new();
        let mut all = BytesMut::new();
        while let Some(piece) = self.next().await {
            let piece = piece?;
            if piece.len() > bytes_max - first.len() - all.len() {
                return Err(CollectError::TooLarge);
            }
            if first.is_empty() && all.is_empty() {
                first = piece;
            } else {
                all.extend_from_slice(&std::mem::take(&mut first));
                all.extend_from_slice(&piece);
            }
        }
        Ok(if all.is_empty() { first } else { all.freeze() })
    }

    /// Lets the source work on while the reader is held up; a source that wraps a body passes this on.
    ///
    /// # Errors
    /// If the body is to be given up.
    #[inline]
    pub fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        match &mut self.kind {
            Kind::Source(source) => source.poll_progress(cx),
            _ => Ok(()),
        }
    }

    /// Lets the source see its end, once all bytes were taken.
    #[inline]
    pub fn finish(&mut self, cx: &mut Context<'_>) {
        if self.awaits_end() {
            let _ = self.poll_next(cx);
        }
    }

    /// See [`Source::awaits_end`].
    #[inline]
    pub fn awaits_end(&self) -> bool {
        matches!(&self.kind, Kind::Source(source) if source.awaits_end())
    }

    /// A second copy of this body, if it can be sent twice.
    #[inline]
    pub fn replay(&self) -> Option<Self> {
        match &self.kind {
            Kind::Empty | Kind::Trailers(_) => Some(Self::empty()),
            Kind::Full(bytes) => Some(Self { kind: Kind::Full(bytes.clone()) }),
            Kind::Source(source) => source.replay(),
        }
    }

    /// All its bytes, if they are at hand.
    pub fn as_whole(&self) -> Option<Bytes> {
        match &self.kind {
            Kind::Empty | Kind::Trailers(_) => Some(Bytes::new()),
            Kind::Full(bytes) => Some(bytes.clone()),
            Kind::Source(_) => None,
        }
    }
}

impl std::fmt::Debug for Body {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Body").field("length", &self.length()).finish_non_exhaustive()
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self::full(bytes)
    }
}
