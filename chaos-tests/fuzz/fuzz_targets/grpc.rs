//! What the mode GRPC reads: paths, timeouts, status messages and the bodies of gRPC-Web, each against a plainer reading
//! of the whole input.
//!
//! First byte: the size of the pieces in which a body arrives. The rest is given to each parser.

#![no_main]

use std::{
    pin::pin,
    task::{Context, Poll, Waker},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use libfuzzer_sys::fuzz_target;
use octelium_http::{Body, BodyError, Source};
use octelium_proxy::grpc::{self, status::Status, timeout, web};

struct Pieces {
    rest: Bytes,
    size: usize,
}

impl Source for Pieces {
    fn poll_next(&mut self, _: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let piece = self.rest.split_to(self.size.min(self.rest.len()));
        Poll::Ready((!piece.is_empty()).then_some(Ok(piece)))
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        Some(HeaderMap::from_iter([(http::HeaderName::from_static("grpc-status"), 0.into())]))
    }
}

fn collect(body: Body) -> Option<Vec<u8>> {
    match pin!(body.collect(usize::MAX)).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(bytes) => bytes.ok().map(Vec::from),
        Poll::Pending => panic!("nothing here waits"),
    }
}

fn decoded(text: &[u8]) -> Option<Vec<u8>> {
    let parts: Option<Vec<_>> = text.chunks(4).map(|quantum| STANDARD.decode(quantum).ok()).collect();
    parts.map(|parts| parts.concat())
}

fn is_whole_messages(mut bytes: &[u8]) -> bool {
    while let Some(([_, length @ ..], rest)) = bytes.split_first_chunk::<5>() {
        let Some(next) = rest.get(u32::from_be_bytes(*length) as usize..) else { return false };
        bytes = next;
    }
    bytes.is_empty()
}

fuzz_target!(|input: &[u8]| {
    let [size, bytes @ ..] = input else { return };
    let body = || Body::from_source(Pieces { rest: Bytes::copy_from_slice(bytes), size: usize::from(*size) + 1 });
    assert_eq!(collect(web::decode_text(body())), decoded(bytes));
    let framed = is_whole_messages(bytes).then(|| [bytes, b"\x80\0\0\0\x0fgrpc-status:0\r\n"].concat());
    assert_eq!(collect(web::encode(body(), false)), framed);
    assert_eq!(collect(web::decode_text(web::encode(body(), true))), framed);

    let is_timeout = matches!(bytes, [digits @ .., unit]
        if (1..=8).contains(&digits.len()) && digits.iter().all(u8::is_ascii_digit) && b"HMSmun".contains(unit));
    assert_eq!(timeout::parse(bytes).is_some(), is_timeout);
    if let Some(read) = timeout::parse(bytes) {
        assert_eq!(timeout::parse(timeout::format(read).as_bytes()), Some(read.max(Duration::from_nanos(1))));
    }

    let status = Status::of_http(StatusCode::FORBIDDEN, bytes);
    let read = Status::from_trailers(&status.to_trailers()).expect("the trailers have a status");
    assert_eq!((read.code, read.message.as_str()), (7, status.message.trim_ascii()));

    if let Some(name) = str::from_utf8(bytes).ok().and_then(grpc::parse_path) {
        let dot = if name.package.is_empty() { "" } else { "." };
        assert_eq!(format!("/{}{dot}{}/{}", name.package, name.service, name.method).as_bytes(), bytes);
        let others = bytes.iter().filter(|byte| !byte.is_ascii_alphanumeric() && !b"._".contains(byte));
        assert!(others.eq(b"//"));
    }
});
