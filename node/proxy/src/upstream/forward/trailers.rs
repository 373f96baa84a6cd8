//! Removes the trailers of requests. Some upstreams treat trailers as headers, but header rules, policies and
//! credentials don't cover them. RFC 9112 §7.1.2 lets a recipient discard them, and gRPC has them in responses only.

use bytes::Bytes;
use http::HeaderMap;
use octelium_http::{Body, BodyError, Transform};

/// The same body without trailers, for HTTP/1.1. Other bodies lose them in a [`Recording`](super::recording::Recording).
pub fn strip(body: Body) -> Body {
    // None can follow a body of known length.
    if body.length().is_some() { body } else { body.transform(WithoutTrailers) }
}

struct WithoutTrailers;

impl Transform for WithoutTrailers {
    const IS_TRANSPARENT: bool = true;

    fn piece(&mut self, piece: Bytes, _: bool) -> Result<Bytes, BodyError> {
        Ok(piece)
    }

    fn end(&mut self, trailers: &mut Option<HeaderMap>) -> Result<Bytes, BodyError> {
        *trailers = None;
        Ok(Bytes::new())
    }
}
