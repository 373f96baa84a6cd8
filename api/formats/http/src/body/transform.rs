//! Rewrites or observes a body while it streams.

use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::HeaderMap;

use super::{Body, BodyError, Source};

/// Gets a body's pieces, and then its end or its error. It may hold bytes back by returning empty pieces.
pub trait Transform {
    /// Whether every piece stays as it is. Only then does the body keep its length.
    const IS_TRANSPARENT: bool = false;

    /// What is sent in place of a piece. After one that `is_last`, the reader of a transparent body may not ask for the
    /// end.
    ///
    /// # Errors
    /// An error ends the body.
    fn piece(&mut self, piece: Bytes, is_last: bool) -> Result<Bytes, BodyError>;

    /// The last bytes. What is left in `trailers` follows them.
    ///
    /// # Errors
    /// If the body must not end here.
    fn end(&mut self, _trailers: &mut Option<HeaderMap>) -> Result<Bytes, BodyError> {
        Ok(Bytes::new())
    }

    /// The last bytes of a body that broke off, for formats that can report an error in band.
    ///
    /// # Errors
    /// By default the same error.
    fn error(&mut self, error: BodyError) -> Result<Bytes, BodyError> {
        Err(error)
    }
}

impl Body {
    /// This body, passed through `transform`.
    #[must_use]
    pub fn transform(self, transform: impl Transform + 'static) -> Self {
        Self::from_source(Transformed { body: self, transform, trailers: None, is_ended: false })
    }
}

struct Transformed<T> {
    body: Body,
    transform: T,
    trailers: Option<HeaderMap>,
    is_ended: bool,
}

impl<T: Transform> Source for Transformed<T> {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        if self.is_ended {
            return Poll::Ready(None);
        }
        let last = match ready!(self.body.poll_next(cx)) {
            Some(Ok(piece)) => return Poll::Ready(Some(self.transform.piece(piece, self.body.is_end()))),
            Some(Err(error)) => self.transform.error(error),
            None => {
                self.trailers = self.body.take_trailers();
                self.transform.end(&mut self.trailers)
            }
        };
        self.is_ended = true;
        Poll::Ready(Some(last).filter(|last| !last.as_ref().is_ok_and(Bytes::is_empty)))
    }

    fn length(&self) -> Option<u64> {
        self.body.length().filter(|_| T::IS_TRANSPARENT)
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take()
    }

    fn take_error_trailers(&mut self) -> Option<HeaderMap> {
        // They speak of the body before it was rewritten.
        self.body.take_error_trailers().filter(|_| T::IS_TRANSPARENT)
    }

    fn awaits_end(&self) -> bool {
        self.body.awaits_end()
    }

    fn stalled(&mut self) {
        self.body.stalled();
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.body.poll_progress(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    struct Shout;

    impl Transform for Shout {
        fn piece(&mut self, piece: Bytes, _: bool) -> Result<Bytes, BodyError> {
            Ok(piece.to_ascii_uppercase().into())
        }

        fn end(&mut self, _: &mut Option<HeaderMap>) -> Result<Bytes, BodyError> {
            Ok("!".into())
        }

        fn error(&mut self, error: BodyError) -> Result<Bytes, BodyError> {
            if error == BodyError::Timeout { Ok("?".into()) } else { Err(error) }
        }
    }

    fn read(body: &mut Body) -> Result<Vec<u8>, BodyError> {
        let mut all = Vec::new();
        while let Poll::Ready(Some(piece)) = body.poll_next(&mut Context::from_waker(Waker::noop())) {
            all.extend(piece?);
        }
        Ok(all)
    }

    #[test]
    fn a_rewritten_body_loses_its_length_and_keeps_its_trailers() {
        assert_eq!(Body::full("ab").transform(Shout).length(), None);
        let trailers = HeaderMap::from_iter([(http::header::ETAG, 1.into())]);
        let mut body = Body::with_trailers("ab".into(), Some(trailers.clone())).transform(Shout);
        assert_eq!(read(&mut body), Ok(b"AB!".to_vec()));
        assert_eq!(body.take_trailers(), Some(trailers));
    }

    #[test]
    fn an_error_is_passed_on_or_reported_in_band() {
        let broken = |error| read(&mut Body::prefixed("ab".into(), Body::failed(error)).transform(Shout));
        assert_eq!(broken(BodyError::Timeout), Ok(b"AB?".to_vec()));
        assert_eq!(broken(BodyError::Closed), Err(BodyError::Closed));
    }
}
