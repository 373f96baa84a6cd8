//! Content codings: the first line is `Accept-Encoding` and `Content-Encoding`, the rest a body.
#![no_main]

use std::sync::LazyLock;

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use libfuzzer_sys::fuzz_target;
use octelium_api::core::service::spec::config::http::Compression as Block;
use octelium_http::{Body, Headers, Response};
use octelium_plugins::{
    Reservation,
    compression::{Coding, Compression, decode},
};
use tokio::runtime::{Builder, Runtime};

const BYTES_MAX: usize = 64 << 10;

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Builder::new_current_thread().build().expect("a runtime"));

struct Plenty;

impl Reservation for Plenty {
    fn resize(&mut self, _: usize) -> bool {
        true
    }

    fn bytes_max(&self) -> usize {
        1 << 30
    }
}

async fn check(line: &[u8], body: Bytes) {
    let mut headers = Headers::new();
    headers.try_append(&header::ACCEPT_ENCODING, line);
    headers.try_append(&header::CONTENT_ENCODING, line);
    let line = String::from_utf8_lossy(line).to_ascii_lowercase();
    if let Ok(Some(coding)) = Coding::of_body(&headers) {
        assert!(line.contains(coding.name()));
        let decoded = decode(coding, body.clone(), BYTES_MAX, Box::new(Plenty)).await;
        assert!(decoded.unwrap_or_default().len() <= BYTES_MAX);
    }
    let compression = Compression::compile(&Block { min_size: 1, ..Block::default() });
    let Some(coding) = compression.negotiate(&headers) else { return };
    assert!(line.contains(coding.name()) || line.contains('*'));
    let mut response = Response { body: Body::full(body.clone()), ..Response::new(StatusCode::OK) };
    response.headers.append(header::CONTENT_TYPE, &HeaderValue::from_static("text/plain"));
    compression.apply(Some(coding), &mut response, || Box::new(Plenty));
    let sent = response.body.collect(usize::MAX).await.expect("a body in memory is compressed");
    assert_eq!(decode(coding, sent, body.len(), Box::new(Plenty)).await.expect("and decoded again"), body);
}

fuzz_target!(|data: &[u8]| {
    let mut parts = data.splitn(2, |byte| *byte == b'\n');
    let (line, body) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    RUNTIME.block_on(check(line, Bytes::copy_from_slice(body)));
});
