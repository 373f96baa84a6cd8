//! Flow control (RFC 9113 §5.2 and §6.9), frame by frame, and what bounds a client that doesn't read.

use std::cell::Cell;
use std::future::pending;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use octelium_http::{Body, BodyError, Source};
use octelium_http2::Limits;
use tokio::time::timeout;

use crate::support::{
    DATA, END_HEADERS, END_STREAM, FLOW_CONTROL_ERROR, Frame, GET, GOAWAY, HEADERS, POST, PROTOCOL_ERROR, Peer,
    RST_STREAM, SETTINGS, WINDOW_UPDATE, act, block, frame, get, post, reset, run, server_over, text, with,
};

pub const PADDED: u8 = 8;
const HAS_PRIORITY: u8 = 0x20;
const FIRST_WINDOW: usize = 65_535;

/// A body that never has anything.
pub struct Silent;

impl Source for Silent {
    fn poll_next(&mut self, _: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        Poll::Pending
    }
}

pub fn padded(content: &[u8], padding: u8) -> Vec<u8> {
    [&[padding], content, &vec![0; padding.into()]].concat()
}

pub fn first_window(bytes: u32) -> Vec<u8> {
    frame(SETTINGS, 0, 0, &[&[0, 4][..], &bytes.to_be_bytes()].concat())
}

pub fn window_update(stream: u32, bytes: u32) -> Vec<u8> {
    frame(WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes())
}

/// The frames that come until the other end is at rest.
pub async fn settled(peer: &mut Peer) -> Vec<Frame> {
    let mut frames = Vec::new();
    while let Ok(Some(frame)) = timeout(Duration::from_millis(10), peer.any()).await {
        frames.push(frame);
    }
    frames
}

pub fn data_bytes(frames: &[Frame], stream: u32) -> usize {
    frames.iter().filter(|frame| (frame.kind, frame.stream) == (DATA, stream)).map(|frame| frame.payload.len()).sum()
}

fn window_given(frames: &[Frame], stream: u32) -> usize {
    let updates = frames.iter().filter(|frame| (frame.kind, frame.stream) == (WINDOW_UPDATE, stream));
    updates.map(|frame| u32::from_be_bytes(frame.payload[..].try_into().unwrap()) as usize).sum()
}

async fn echo(request: Request<Body>) -> Response<Body> {
    text(Body::full(request.into_body().collect(1 << 20).await.unwrap_or_default()))
}

async fn download(_: Request<Body>) -> Response<Body> {
    text(Body::full(vec![0; 1 << 20]))
}

#[test]
fn padding_is_no_part_of_a_request() {
    for padding in [0, 1, 255] {
        run(async {
            let mut peer = Peer::new(act(echo), Limits::default()).await;
            let head = [&[0, 0, 0, 0, 9][..], &with(&POST, &[("content-length", "5")])].concat();
            peer.send(&frame(HEADERS, PADDED | HAS_PRIORITY | END_HEADERS, 1, &padded(&head, padding))).await;
            for piece in ["he", "", "llo"] {
                peer.send(&frame(DATA, PADDED, 1, &padded(piece.as_bytes(), padding))).await;
            }
            let trailers = padded(&block(&[("x", "y")]), padding);
            peer.send(&frame(HEADERS, PADDED | END_HEADERS | END_STREAM, 1, &trailers)).await;
            assert_eq!(peer.expect(DATA).await.payload, b"hello");
        });
    }
}

#[test]
fn padding_that_is_longer_than_its_frame_ends_the_connection() {
    let within_priority = frame(HEADERS, PADDED | HAS_PRIORITY | END_HEADERS, 3, &[1, 0, 0, 0, 0, 9]);
    for bad in [frame(DATA, PADDED, 1, &[3, 0, 0]), within_priority] {
        run(async {
            let mut peer = Peer::new(act(echo), Limits::default()).await;
            peer.send(&[post(1), bad].concat()).await;
            assert_eq!(peer.expect(GOAWAY).await.code(), PROTOCOL_ERROR);
        });
    }
}

#[test]
fn padding_gets_its_window_back_without_a_reader() {
    run(async {
        let mut peer = Peer::new(act(async |_unread: Request<Body>| pending().await), Limits::default()).await;
        peer.send(&post(1)).await;
        let mut window = FIRST_WINDOW;
        for _ in 0..20 {
            window = window.checked_sub(50 * 257).expect("window for more");
            peer.send(&frame(DATA, PADDED, 1, &padded(b"x", 255)).repeat(50)).await;
            window += window_given(&settled(&mut peer).await, 1);
        }
        assert!(window <= FIRST_WINDOW - 20 * 50, "none comes back for the content");
    });
}

#[test]
fn open_streams_follow_changes_of_the_first_window() {
    run(async {
        let mut peer = Peer::new(act(download), Limits::default()).await;
        // Frames, and the bytes that streams 1 and 3 then send.
        let steps = [
            ([first_window(0), get(1)].concat(), [0, 0]),
            (first_window(1000), [1000, 0]),
            // Stream 1 now has a window of -900.
            ([first_window(100), get(3)].concat(), [0, 100]),
            (window_update(1, 900), [0, 0]),
            (window_update(1, 1), [1, 0]),
            (first_window(0), [0, 0]),
            (first_window(100), [0, 0]),
            (first_window(150), [50, 50]),
            // Only the last value of a frame counts.
            (frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 9, 0, 0, 4, 0, 0, 0, 160]), [10, 10]),
            // The setting doesn't change the connection's window.
            ([reset(3), first_window(1 << 20)].concat(), [FIRST_WINDOW - 1221, 0]),
        ];
        for (at, (frames, bytes)) in steps.into_iter().enumerate() {
            peer.send(&frames).await;
            let sent = settled(&mut peer).await;
            assert_eq!([1, 3].map(|stream| data_bytes(&sent, stream)), bytes, "step {at}");
        }
    });
}

#[test]
fn a_setting_that_overflows_an_open_streams_window_ends_the_connection() {
    run(async {
        let mut peer = Peer::new(act(echo), Limits::default()).await;
        peer.send(&[post(1), window_update(1, 1), first_window(0x7fff_ffff)].concat()).await;
        assert_eq!(peer.expect(GOAWAY).await.code(), FLOW_CONTROL_ERROR);
    });
}

#[test]
fn streams_take_turns_at_a_small_connection_window() {
    for increment in [1, 1000, 20_000] {
        run(async {
            let streams = [1, 3, 5, 7];
            let mut peer = Peer::new(act(download), Limits::default()).await;
            peer.send(&[first_window(1 << 30), streams.map(get).concat()].concat()).await;
            settled(&mut peer).await;
            let mut sent = Vec::new();
            for _ in 0..40 {
                peer.send(&window_update(0, increment)).await;
                sent.extend(settled(&mut peer).await);
            }
            let (shares, increment) = (streams.map(|stream| data_bytes(&sent, stream)), increment as usize);
            assert_eq!(shares.iter().sum::<usize>(), 40 * increment);
            assert!(shares.iter().all(|share| *share >= 8 * increment), "{increment} at a time: {shares:?}");
        });
    }
}

#[test]
fn the_connection_window_comes_back_to_the_byte() {
    fn begin(stream: u32, path: &str, more: &[(&str, &str)]) -> Vec<u8> {
        frame(HEADERS, END_HEADERS, stream, &with(&[&POST[..3], &[(":path", path)]].concat(), more))
    }
    fn data(flags: u8) -> Vec<u8> {
        frame(DATA, flags | PADDED, 1, &padded(&[0; 2900], 99))
    }
    let hold = || begin(1, "/hold", &[]);
    let cases = [
        ("reset by the client", vec![hold(), data(0), data(0), reset(1)]),
        ("reset after its end", vec![hold(), data(END_STREAM), reset(1)]),
        ("DATA after the client's reset", vec![hold(), reset(1), data(0)]),
        ("DATA after the end", vec![hold(), data(END_STREAM), data(0)]),
        ("answered unread", vec![begin(1, "/drop", &[]), data(0), data(0), data(END_STREAM)]),
        ("read in part", vec![begin(1, "/part", &[]), data(0), data(0), data(0)]),
        ("too long", vec![begin(1, "/hold", &[("content-length", "4000")]), data(0), data(0), data(0)]),
        ("too short", vec![begin(1, "/hold", &[("content-length", "9000")]), data(0), data(END_STREAM)]),
        ("refused with a status", vec![begin(1, "/hold", &[("host", "b.test")]), data(0), data(0)]),
        ("refused with a reset", vec![begin(1, "/hold", &[("connection", "close")]), data(0), data(0)]),
    ];
    for (what, frames) in cases {
        let used = 3000 * frames.iter().filter(|frame| frame[3] == DATA).count();
        for pieces in [vec![frames.concat()], frames] {
            run(async {
                let handler = act(async |mut request: Request<Body>| {
                    match request.uri().path() {
                        "/hold" => pending().await,
                        "/part" => drop(request.body_mut().next().await),
                        _ => {}
                    }
                    text(Body::empty())
                });
                let limits = Limits { connection_window_bytes: FIRST_WINDOW as u32, ..Limits::default() };
                let (mut peer, mut window) = (Peer::new(handler, limits).await, FIRST_WINDOW - used);
                for piece in &pieces {
                    peer.send(piece).await;
                    window += window_given(&settled(&mut peer).await, 0);
                }
                // Updates are held back while much window is left. A body that nobody reads brings them all out.
                peer.send(&begin(3, "/hold", &[])).await;
                let mut held = 0;
                while window > 0 && held <= FIRST_WINDOW {
                    let bytes = window.min(16_384);
                    peer.send(&frame(DATA, 0, 3, &vec![0; bytes])).await;
                    held += bytes;
                    window = window - bytes + window_given(&settled(&mut peer).await, 0);
                }
                assert_eq!(held, FIRST_WINDOW, "{what}, in {} pieces", pieces.len());
            });
        }
    }
}

#[test]
fn trailers_after_our_reset_are_ignored_but_change_the_table() {
    for head in [post(1), frame(HEADERS, END_HEADERS, 1, &with(&POST, &[("connection", "close")]))] {
        run(async {
            let handler = act(async |request: Request<Body>| {
                text(Body::full(request.headers().get("x").map_or(Vec::new(), |value| value.as_bytes().to_vec())))
            });
            let mut peer = Peer::new(handler, Limits::default()).await;
            peer.send(&head).await;
            peer.expect(RST_STREAM).await;
            peer.send(&frame(DATA, 0, 1, b"body")).await;
            peer.send(&frame(HEADERS, END_HEADERS | END_STREAM, 1, b"\x40\x01x\x04late")).await;
            assert_eq!(settled(&mut peer).await, []);
            peer.send(&frame(HEADERS, END_HEADERS | END_STREAM, 3, &[block(&GET), vec![0xbe]].concat())).await;
            assert_eq!(peer.expect(DATA).await.payload, b"late");
        });
    }
}

#[test]
fn a_client_that_never_reads_is_not_read_either() {
    const BACKLOG_BYTES_MAX: usize = 2 << 20;
    // Answers without a body need no window and close their streams. Refusals need no stream at all.
    for (streams_max, answer_bytes) in [(100, 1000), (0, 13)] {
        run(async {
            let handled = Rc::new(Cell::new(0));
            let handler = act({
                let handled = handled.clone();
                async move |_: Request<Body>| {
                    handled.set(handled.get() + 1);
                    Response::builder().header("x", "y".repeat(1000)).body(Body::empty()).unwrap()
                }
            });
            let limits = Limits { streams_max, ..Limits::default() };
            let mut peer = Peer::of(server_over(1024, handler.clone(), limits)).await;
            let request = |stream| frame(HEADERS, END_HEADERS | END_STREAM, stream, b"\x82\x87\x84\x01\x01a");
            let mut sent = 0;
            while let Ok(is_open) = timeout(Duration::from_secs(1), peer.send(&request(2 * sent + 1))).await {
                sent += 1;
                assert!(is_open && sent as usize * answer_bytes < BACKLOG_BYTES_MAX, "{sent} requests were read");
            }
            // It goes on where it stopped once the client reads.
            let answers = settled(&mut peer).await.iter().filter(|frame| frame.stream != 0).count();
            assert_eq!((answers, handled.get() + handler.refused.borrow().len()), (sent as usize, sent as usize));
        });
    }
}

/// As clients with default windows do: they give a stream's window back together with the connection's.
#[test]
fn a_stream_that_gets_window_does_not_take_the_turn_of_others() {
    run(async {
        let mut peer = Peer::new(act(async |_| text(Body::full(vec![0; 1 << 20]))), Limits::default()).await;
        peer.send(&[get(1), get(3)].concat()).await;
        let mut senders = Vec::new();
        for _ in 0..4 {
            let frames = settled(&mut peer).await;
            let sender = if data_bytes(&frames, 1) > 0 { 1 } else { 3 };
            let bytes = data_bytes(&frames, sender) as u32;
            peer.send(&[window_update(sender, bytes), window_update(0, bytes)].concat()).await;
            senders.push(sender);
        }
        assert_eq!(senders, [1, 3, 1, 3]);
    });
}

#[test]
fn streams_that_use_up_their_windows_behind_a_full_outbox_time_out() {
    run(async {
        let limits = Limits { write_timeout: Duration::from_secs(5), ..Limits::default() };
        let mut peer = Peer::new(act(async |_| text(Body::full(vec![0; 1 << 20]))), limits).await;
        peer.send(&window_update(0, 1 << 30)).await;
        peer.send(&(0..10).flat_map(|at| get(2 * at + 1)).collect::<Vec<u8>>()).await;
        for _ in 0..10 {
            timeout(Duration::from_secs(10), peer.expect(RST_STREAM)).await.unwrap();
        }
    });
}
