//! An upstream's responses, frame by frame: those without a body, `100 Continue`, padding, and what comes too late.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use octelium_http::{Body, Request, Response};
use octelium_http1::{Connect, Drain, PoolLimits, SendError};
use octelium_http2::{PREFACE, Pool, SendOptions};
use tokio::io::{AsyncReadExt, DuplexStream, duplex};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::timeout;

use crate::flow::{PADDED, Silent, data_bytes, first_window, padded, settled, window_update};
use crate::support::{
    CANCEL, DATA, END_HEADERS, END_STREAM, HEADERS, Peer, RST_STREAM, SETTINGS, Server, WINDOW_UPDATE, block, frame,
    run,
};

/// An upstream that can be dialed once, so that a test fails if the connection is lost.
pub struct Once(Cell<Option<DuplexStream>>);

impl Once {
    pub fn new(io: DuplexStream) -> Self {
        Self(Cell::new(Some(io)))
    }
}

impl Connect for Once {
    type Io = DuplexStream;

    async fn connect(&self) -> io::Result<DuplexStream> {
        self.0.take().ok_or(io::ErrorKind::ConnectionRefused.into())
    }
}

/// A pool, and the far end of its connection.
pub struct Upstream {
    pool: Pool,
    dial: Rc<Once>,
    pub peer: Peer,
}

impl Upstream {
    pub async fn new() -> Self {
        let ((near, mut far), (io, mut frames)) = (duplex(64 << 10), duplex(64 << 10));
        // A `Peer` reads only frames.
        let ended = spawn_local(async move {
            far.read_exact(&mut [0; PREFACE.len()]).await?;
            tokio::io::copy_bidirectional(&mut far, &mut frames).await?;
            Ok(())
        });
        let mut peer = Peer { server: Server { io, drain: Drain::new(), ended } };
        peer.send(&frame(SETTINGS, 0, 0, &[])).await;
        Self { pool: Pool::new(PoolLimits::default()), dial: Rc::new(Once::new(near)), peer }
    }

    pub fn begin(&self, request: Request) -> JoinHandle<Result<Response, SendError>> {
        let (pool, dial) = (self.pool.clone(), self.dial.clone());
        spawn_local(async move { pool.forward("k", &*dial, request, SendOptions::default()).await })
    }

    /// Answers a request without a body with the frames that `answer` makes for its stream.
    async fn exchange(&mut self, method: &str, answer: impl FnOnce(u32) -> Vec<u8>) -> Result<Response, SendError> {
        let response = self.begin(request(method, Body::empty()));
        let stream = self.peer.expect(HEADERS).await.stream;
        self.peer.send(&answer(stream)).await;
        response.await.unwrap()
    }
}

pub fn request(method: &str, body: Body) -> Request {
    let mut request = Request { body, ..Request::new(method.parse().unwrap(), "/") };
    request.headers.append_valid(b"host", b"a.test");
    request
}

fn head(stream: u32, flags: u8, fields: &[(&str, &str)]) -> Vec<u8> {
    frame(HEADERS, END_HEADERS | flags, stream, &block(fields))
}

#[test]
fn a_length_may_describe_a_body_that_is_not_sent() {
    run(async {
        let mut upstream = Upstream::new().await;
        for (method, status) in [("HEAD", "200"), ("GET", "204"), ("GET", "304")] {
            let fields = [(":status", status), ("content-length", "5")];
            for data in [None, Some(""), Some("hello")] {
                let answer = |stream| match data {
                    None => head(stream, END_STREAM, &fields),
                    Some(data) => [head(stream, 0, &fields), frame(DATA, END_STREAM, stream, data.as_bytes())].concat(),
                };
                let body = match upstream.exchange(method, answer).await {
                    Ok(response) => {
                        assert_eq!(response.headers.get("content-length"), Some(&b"5"[..]), "{method} {status}");
                        response.body.collect(100).await.ok()
                    }
                    Err(_) => None,
                };
                let expected = (data != Some("hello")).then_some(&b""[..]);
                assert_eq!(body.as_deref(), expected, "{method} {status} with DATA {data:?}");
            }
        }
        let short = |stream| head(stream, END_STREAM, &[(":status", "200"), ("content-length", "5")]);
        assert!(matches!(upstream.exchange("GET", short).await, Err(SendError::Framing(_))));
    });
}

#[test]
fn an_expectation_is_met_by_100_and_by_nothing_else() {
    for (status, is_met) in [("100", true), ("103", false), ("417", false)] {
        run(async {
            let mut upstream = Upstream::new().await;
            let mut request = request("POST", Body::from_source(Silent));
            let expectation = request.interims.expect_continue();
            let response = upstream.begin(request);
            let sent = upstream.peer.expect(HEADERS).await;
            assert!(sent.flags & END_STREAM == 0 && sent.payload.ends_with(b"\x0f\x14\x0c100-continue"), "{sent:?}");
            let met = || timeout(Duration::from_millis(100), poll_fn(|cx| expectation.poll_met(cx)));
            assert!(met().await.is_err());

            let is_final = status == "417";
            upstream.peer.send(&head(1, if is_final { END_STREAM } else { 0 }, &[(":status", status)])).await;
            assert_eq!(met().await.is_ok(), is_met, "{status}");
            if !is_final {
                upstream.peer.send(&head(1, END_STREAM, &[(":status", "200")])).await;
            }
            assert_eq!(response.await.unwrap().unwrap().status, if is_final { 417 } else { 200 });
            // The request has no end, and nobody wants it any more.
            assert_eq!(upstream.peer.expect(RST_STREAM).await.code(), CANCEL);
        });
    }
}

#[test]
fn a_callers_own_expect_header_is_not_sent() {
    run(async {
        let mut upstream = Upstream::new().await;
        let mut request = request("POST", Body::full("x"));
        request.headers.append_valid(b"expect", b"100-continue");
        let _response = upstream.begin(request);
        let sent = upstream.peer.expect(HEADERS).await.payload;
        assert!(!sent.windows(12).any(|part| part == b"100-continue"));
    });
}

#[test]
fn padding_is_no_part_of_a_response() {
    run(async {
        let fields = block(&[(":status", "200"), ("content-length", "2")]);
        let answer = |stream| {
            let data = frame(DATA, PADDED | END_STREAM, stream, &padded(b"ok", 255));
            [frame(HEADERS, PADDED | END_HEADERS, stream, &padded(&fields, 7)), data].concat()
        };
        let response = Upstream::new().await.exchange("GET", answer).await.unwrap();
        assert_eq!(response.body.collect(100).await.unwrap(), "ok");
    });
}

#[test]
fn what_arrives_after_our_reset_still_changes_the_table_and_gets_its_window_back() {
    run(async {
        let mut upstream = Upstream::new().await;
        drop(upstream.exchange("GET", |stream| head(stream, 0, &[(":status", "200")])).await.unwrap());
        assert_eq!(upstream.peer.expect(RST_STREAM).await.code(), CANCEL);
        // Half of the connection's window.
        upstream.peer.send(&frame(DATA, 0, 1, &[0; 16_384]).repeat(200)).await;
        upstream.peer.send(&frame(HEADERS, END_HEADERS | END_STREAM, 1, b"\x40\x01x\x04late")).await;
        let sent = settled(&mut upstream.peer).await;
        assert!(
            !sent.is_empty() && sent.iter().all(|frame| (frame.kind, frame.stream) == (WINDOW_UPDATE, 0)),
            "{sent:?}"
        );
        let indexed = |stream| frame(HEADERS, END_HEADERS | END_STREAM, stream, &[0x88, 0xbe]);
        assert_eq!(upstream.exchange("GET", indexed).await.unwrap().headers.get("x"), Some(&b"late"[..]));
    });
}

#[test]
fn an_upload_follows_changes_of_the_first_window() {
    run(async {
        let mut upstream = Upstream::new().await;
        let _response = upstream.begin(request("POST", Body::full(vec![0; 200_000])));
        let steps = [
            (window_update(0, 1 << 20), 65_535),
            (first_window(535), 0),
            (window_update(1, 65_000), 0),
            (window_update(1, 1), 1),
            (first_window(1535), 1000),
        ];
        for (at, (frames, bytes)) in steps.into_iter().enumerate() {
            upstream.peer.send(&frames).await;
            assert_eq!(data_bytes(&settled(&mut upstream.peer).await, 1), bytes, "step {at}");
        }
    });
}
