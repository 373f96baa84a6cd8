//! Tells by its first bytes what a response is whose server doesn't say so. ChatGPT's backend streams without a `Content-Type`.

use http::{HeaderValue, header};

use crate::{Body, Response};

/// What servers and their proxies send when nobody has set a type.
const GENERIC_TYPES: [&str; 5] = ["", "text/plain", "application/octet-stream", "binary/octet-stream", "*/*"];
/// The fields of server-sent events (HTML Standard §9.2.6).
const FIELDS: [&[u8]; 4] = [b"data:", b"event:", b"id:", b"retry:"];
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// A body that has shown nothing within so many bytes is [`Sniffed::Other`].
const SNIFFED_BYTES_MAX: usize = 4096;

/// What a body begins with, after any white space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sniffed {
    /// A field of a server-sent event.
    Field,
    /// A colon, as a comment between such events does.
    Comment,
    /// A JSON object.
    Object,
    /// A JSON array.
    Array,
    /// A zero byte, as a length in binary does.
    Zero,
    /// Anything else, or nothing.
    Other,
}

impl Sniffed {
    /// `None` if only more bytes can tell.
    fn of(start: &[u8]) -> Option<Self> {
        if BYTE_ORDER_MARK.starts_with(start) {
            return None;
        }

        let start = start.strip_prefix(BYTE_ORDER_MARK).unwrap_or(start).trim_ascii_start();
        match start.first()? {
            b':' => Some(Self::Comment),
            b'{' => Some(Self::Object),
            b'[' => Some(Self::Array),
            0 => Some(Self::Zero),
            _ if FIELDS.iter().any(|field| start.starts_with(field)) => Some(Self::Field),
            _ if FIELDS.iter().any(|field| field.starts_with(start)) => None,
            _ => Some(Self::Other),
        }
    }

    /// The type of such a body, in a protocol that has only JSON and server-sent events.
    pub fn media_type(self) -> Option<&'static str> {
        match self {
            Self::Field | Self::Comment => Some("text/event-stream"),
            Self::Object | Self::Array => Some("application/json"),
            Self::Zero | Self::Other => None,
        }
    }
}

impl Response {
    /// Whether it is a success whose `Content-Type` is missing, or says nothing about its format.
    #[inline]
    pub fn is_untyped(&self) -> bool {
        let value = self.headers.get("content-type").unwrap_or_default();
        if value.starts_with(b"application/json") || value.starts_with(b"text/event-stream") {
            return false;
        }

        let name = value.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
        self.status.is_success() && GENERIC_TYPES.iter().any(|generic| name.eq_ignore_ascii_case(generic.as_bytes()))
    }

    /// Waits for the first bytes, and sets the `Content-Type` that `choose` returns for them. Afterwards the body yields what it
    /// would have, its error included.
    pub async fn sniff_type(&mut self, choose: impl FnOnce(Sniffed) -> Option<&'static str>) {
        if let Some(media_type) = choose(sniff(&mut self.body).await) {
            self.headers.insert(&header::CONTENT_TYPE, &HeaderValue::from_static(media_type));
        }
    }
}

async fn sniff(body: &mut Body) -> Sniffed {
    if let Some(whole) = body.as_whole() {
        return Sniffed::of(&whole).unwrap_or(Sniffed::Other);
    }

    let mut start = Vec::new();
    let mut sniffed = None;
    while sniffed.is_none() && start.len() < SNIFFED_BYTES_MAX {
        match body.next().await {
            Some(Ok(piece)) => start.extend_from_slice(&piece),
            Some(Err(error)) => {
                *body = Body::failed(error);
                break;
            }
            None => {
                *body = Body::with_trailers(start.into(), body.take_trailers());
                return Sniffed::Other;
            }
        }
        sniffed = Sniffed::of(&start);
    }

    if !start.is_empty() {
        *body = Body::prefixed(start.into(), std::mem::take(body));
    }
    sniffed.unwrap_or(Sniffed::Other)
}

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        task::{Context, Poll, Waker},
    };

    use bytes::Bytes;
    use proptest::{prelude::*, sample::select};

    use super::*;

    fn at_once<T>(future: impl Future<Output = T>) -> T {
        match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(value) => value,
            Poll::Pending => panic!("the body is in memory"),
        }
    }

    #[test]
    fn the_first_bytes_tell_the_format() {
        for (start, sniffed) in [
            ("event: response.created", Some(Sniffed::Field)),
            ("\u{feff}\r\ndata:{", Some(Sniffed::Field)),
            (": processing", Some(Sniffed::Comment)),
            ("\n \n{", Some(Sniffed::Object)),
            ("<!doctype html>", Some(Sniffed::Other)),
            ("database is down", Some(Sniffed::Other)),
            ("data", None),
            (" ", None),
        ] {
            assert_eq!(Sniffed::of(start.as_bytes()), sniffed, "{start:?}");
        }
    }

    proptest! {
        #[test]
        fn cuts_change_neither_the_format_nor_the_body(
            parts in prop::collection::vec(select(&["\u{feff}", "\n", "data", "id", ":", "{", "[", "\0", "é"][..]), 0..6),
        ) {
            let whole = Bytes::from(parts.concat());
            let pieces = (0..whole.len()).rev().map(|at| whole.slice(at..=at));
            let mut body = pieces.fold(Body::empty(), |rest, piece| Body::prefixed(piece, rest));

            prop_assert_eq!(at_once(sniff(&mut body)), Sniffed::of(&whole).unwrap_or(Sniffed::Other));
            prop_assert_eq!(at_once(body.collect(usize::MAX)).unwrap(), whole);
        }
    }
}
