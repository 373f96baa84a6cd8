//! Bodies that are put together from what was read of another.

use std::task::{Context, Poll};

use bytes::Bytes;
use http::HeaderMap;

use super::{Body, BodyError, Source};

impl Body {
    /// `rest` with what was read of it before.
    pub fn prefixed(prefix: Bytes, rest: Self) -> Self {
        Self::from_source(Prefixed { prefix: Some(prefix), rest })
    }

    /// These bytes, then these trailers. With trailers it tells no length, as HTTP/1.1 has them only after chunks.
    pub fn with_trailers(bytes: Bytes, trailers: Option<HeaderMap>) -> Self {
        match trailers {
            None => Self::full(bytes),
            trailers => Self::prefixed(bytes, Self::from_source(End { error: None, trailers })),
        }
    }

    /// These bytes one after the other, without a copy.
    pub fn joined<const N: usize>(parts: [Bytes; N]) -> Self {
        Self::from_source(Joined(parts.into_iter()))
    }

    /// Nothing but this error.
    pub fn failed(error: BodyError) -> Self {
        Self::from_source(End { error: Some(error), trailers: None })
    }
}

struct Prefixed {
    prefix: Option<Bytes>,
    rest: Body,
}

impl Source for Prefixed {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        match self.prefix.take() {
            Some(prefix) => Poll::Ready(Some(Ok(prefix))),
            None => self.rest.poll_next(cx),
        }
    }

    fn length(&self) -> Option<u64> {
        let prefix = self.prefix.as_ref().map_or(0, Bytes::len);
        self.rest.length().map(|rest| rest + prefix as u64)
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.rest.take_trailers()
    }

    fn awaits_end(&self) -> bool {
        self.rest.awaits_end()
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.rest.poll_progress(cx)
    }
}

#[derive(Clone)]
struct Joined<const N: usize>(std::array::IntoIter<Bytes, N>);

impl<const N: usize> Source for Joined<N> {
    fn poll_next(&mut self, _: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        Poll::Ready(self.0.next().map(Ok))
    }

    fn length(&self) -> Option<u64> {
        Some(self.0.as_slice().iter().map(|part| part.len() as u64).sum())
    }

    fn replay(&self) -> Option<Body> {
        Some(Body::from_source(self.clone()))
    }
}

struct End {
    error: Option<BodyError>,
    trailers: Option<HeaderMap>,
}

impl Source for End {
    fn poll_next(&mut self, _: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        Poll::Ready(self.error.map(Err))
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take()
    }
}
