//! Removes the trailers of requests. Some upstreams treat trailers as headers, but header rules, policies and
//! credentials don't cover them. RFC 9112 §7.1.2 lets a recipient discard them, and gRPC has them in responses only.

use std::task::{Context, Poll};

use bytes::Bytes;
use octelium_http::{Body, BodyError, Source};

/// The same body without trailers, for HTTP/1.1. Other bodies lose them in a [`Recording`](super::recording::Recording).
pub fn strip(body: Body) -> Body {
    // None can follow a body of known length.
    if body.length().is_some() { body } else { Body::from_source(WithoutTrailers(body)) }
}

struct WithoutTrailers(Body);

impl Source for WithoutTrailers {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        self.0.poll_next(cx)
    }

    fn length(&self) -> Option<u64> {
        self.0.length()
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.0.poll_progress(cx)
    }
}
