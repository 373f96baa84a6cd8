//! `replace`: the first two lines are `from` and `to`, and the rest is a body. How it is split doesn't change the result.
//! The same input is a rule of `rewriteRedirects`, and the value of a header.
#![no_main]

use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http::{StatusCode, header};
use libfuzzer_sys::fuzz_target;
use octelium_api::core::service::spec::config::{
    Http,
    http::{RedirectRewrite, Replacement},
};
use octelium_http::{Body, Headers, Response, urls};
use octelium_plugins::response_edits::{Address, ResponseEdits};

const OUTPUT_BYTES_MAX: usize = 8 << 20;

/// `None` if the body is damaged, or grows too large to compare.
fn edited(edits: &ResponseEdits, coding: &str, body: &[u8], pieces: usize) -> Option<Vec<u8>> {
    let pieces = body.chunks(body.len() / pieces + 1).map(Bytes::copy_from_slice);
    let body = pieces.rfold(Body::empty(), |rest, piece| Body::prefixed(piece, rest));
    let mut response = Response { body, ..Response::new(StatusCode::OK) };
    response.headers.append_own(&header::CONTENT_TYPE, "text/html");
    response.headers.append_own(&header::CONTENT_ENCODING, coding);
    edits.replace(Address::new(true, "a.org", Some(8443)), &mut response);

    let mut output = Vec::new();
    while output.len() <= OUTPUT_BYTES_MAX {
        match response.body.poll_next(&mut Context::from_waker(Waker::noop())) {
            Poll::Pending => {}
            Poll::Ready(Some(piece)) => output.extend_from_slice(&piece.ok()?),
            Poll::Ready(None) => return Some(output),
        }
    }
    None
}

/// A rule that leads to a path never leads to another site.
fn check_redirect(from: &str, to: &str, value: &[u8]) {
    let rule = RedirectRewrite { from: from.into(), to: to.into(), is_regex: from.starts_with('^') };
    let http = Http { rewrite_redirects: vec![rule], ..Http::default() };
    let edits = ResponseEdits::compile(&http, "", &mut Vec::new()).expect("it has a rule");

    let mut headers = Headers::new();
    headers.try_append(&header::LOCATION, value);
    headers.try_append(&header::REFRESH, value);
    edits.rewrite_redirects(&Address::new(true, "a.org", None), &mut headers);

    if let Some(url) = headers.get("location").filter(|url| *url != value && urls::is_path(to)) {
        assert!(urls::is_path(&String::from_utf8_lossy(url)));
    }
}

fuzz_target!(|data: &[u8]| {
    let lines: Vec<_> = data.splitn(3, |byte| *byte == b'\n').collect();
    let [from, to, body] = lines[..] else { return };
    let (Ok(from), Ok(to)) = (str::from_utf8(from), str::from_utf8(to)) else { return };
    check_redirect(from, to, body);

    let rule = Replacement { from: from.into(), to: to.into(), ..Replacement::default() };
    let http = Http { replace: vec![rule], ..Http::default() };
    let edits = ResponseEdits::compile(&http, "", &mut Vec::new()).expect("it has a rule");

    for coding in ["identity", "gzip"] {
        assert_eq!(edited(&edits, coding, body, 1), edited(&edits, coding, body, 64));
    }

    let is_plain = !from.is_empty() && !from.contains('$') && !to.contains('$');
    if is_plain
        && let Ok(text) = str::from_utf8(body)
        && let Some(output) = edited(&edits, "identity", body, 3)
    {
        assert_eq!(output, text.replace(from, to).into_bytes());
    }
});
