//! Shows the bytes of a body to an observer as they pass, without holding them up.

use bytes::Bytes;
use http::HeaderMap;
use octelium_http::{Body, BodyError, Transform};

/// Has `observe` see each piece of the body, and whether it is the last. A whole body is seen at once and stays whole.
pub fn tap(body: &mut Body, mut observe: impl FnMut(&[u8], bool) + 'static) {
    match body.as_whole() {
        Some(whole) => observe(&whole, true),
        None => *body = std::mem::take(body).transform(Tap(observe)),
    }
}

struct Tap<F>(F);

impl<F: FnMut(&[u8], bool)> Transform for Tap<F> {
    const IS_TRANSPARENT: bool = true;

    fn piece(&mut self, piece: Bytes, is_last: bool) -> Result<Bytes, BodyError> {
        self.0(&piece, is_last);
        Ok(piece)
    }

    fn end(&mut self, _: &mut Option<HeaderMap>) -> Result<Bytes, BodyError> {
        self.piece(Bytes::new(), true)
    }
}
