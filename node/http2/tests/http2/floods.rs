//! Clients that make work: each is told to calm down and cut off, and pays before we do.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use http::Request;
use octelium_http::Body;
use octelium_http2::{Flood, Limits, ServeError};

use crate::support::{
    ACK, CONTINUATION, DATA, END_HEADERS, END_STREAM, ENHANCE_YOUR_CALM, GET, GOAWAY, HEADERS, PING, PRIORITY, Peer,
    RST_STREAM, SETTINGS, WINDOW_UPDATE, act, block, frame, full, get, post, reset, run, text, ticks,
};

fn repeat(count: usize, make: impl Fn(usize) -> Vec<u8>) -> Vec<u8> {
    (0..count).flat_map(make).collect()
}

#[test]
fn a_flood_ends_its_connection() {
    let cases: Vec<(&str, Vec<u8>, Flood)> = vec![
        ("SETTINGS", repeat(150, |_| frame(SETTINGS, 0, 0, &[])), Flood::Control),
        ("PING", repeat(150, |_| frame(PING, 0, 0, &[0; 8])), Flood::Control),
        ("answers to pings", repeat(150, |_| frame(PING, ACK, 0, &[0; 8])), Flood::Control),
        ("PRIORITY", repeat(150, |_| frame(PRIORITY, 0, 1, &[0, 0, 0, 0, 9])), Flood::Empty),
        ("unknown types", repeat(150, |_| frame(0xfa, 0, 0, b"grease")), Flood::Empty),
        ("empty DATA", [post(1), repeat(150, |_| frame(DATA, 0, 1, &[]))].concat(), Flood::Empty),
        (
            "window, a byte at a time",
            [post(1), repeat(1100, |_| frame(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 1]))].concat(),
            Flood::WindowUpdates,
        ),
        (
            "CONTINUATION",
            [
                frame(HEADERS, END_STREAM, 1, &block(&GET)),
                repeat(40, |_| frame(CONTINUATION, 0, 1, &block(&[("x", "y")]))),
            ]
            .concat(),
            Flood::HeaderBlock,
        ),
        (
            "long CONTINUATION",
            [
                frame(HEADERS, END_STREAM, 1, &block(&GET)),
                repeat(17, |_| frame(CONTINUATION, 0, 1, &block(&[("x", &"y".repeat(16_000))]))),
            ]
            .concat(),
            Flood::HeaderBlock,
        ),
        (
            "streams given up at once",
            repeat(1200, |at| [post(2 * at as u32 + 1), reset(2 * at as u32 + 1)].concat()),
            Flood::Resets,
        ),
        // Each field is one byte on the wire and 4 KiB in the list: a static table can't hold them, the dynamic one can.
        ("an HPACK bomb", bomb(), Flood::HeaderBlock),
        (
            "streams that provoke a reset",
            repeat(1200, |at| {
                [post(2 * at as u32 + 1), frame(WINDOW_UPDATE, 0, 2 * at as u32 + 1, &[0x7f; 4]).repeat(2)].concat()
            }),
            Flood::Faults,
        ),
        (
            "header blocks for a stream that was reset",
            repeat(1200, |_| frame(HEADERS, END_HEADERS, 1, &block(&GET[1..]))),
            Flood::Faults,
        ),
        (
            "DATA that is only padding",
            [post(1), repeat(150, |_| frame(DATA, 8, 1, &[3, 0, 0, 0]))].concat(),
            Flood::Empty,
        ),
    ];
    for (what, bytes, flood) in cases {
        run(async {
            let handler = act(async |_: Request<Body>| std::future::pending().await);
            let mut peer = Peer::new(handler, Limits::default()).await;
            // In portions, so that the server has its turns.
            for portion in bytes.chunks(2000) {
                peer.send(portion).await;
                tokio::task::yield_now().await;
            }
            let goaway = peer.expect(GOAWAY).await;
            assert_eq!(goaway.code(), ENHANCE_YOUR_CALM, "{what}");
            let ended = peer.ended().await;
            let Err(ServeError::Flood(found)) = ended else { panic!("{what}: {ended:?}") };
            assert_eq!(found, flood, "{what}");
        });
    }
}

fn bomb() -> Vec<u8> {
    let mut first = block(&GET);
    first.push(0x40); // with incremental indexing: entry 62 from now on
    crate::support::string(&mut first, b"x");
    crate::support::string(&mut first, &[b'y'; 3900]);
    let mut second = block(&GET);
    second.extend([0xbe; 10_000]); // entry 62, again and again
    [frame(HEADERS, END_STREAM | END_HEADERS, 1, &first), frame(HEADERS, END_STREAM | END_HEADERS, 3, &second)].concat()
}

#[test]
fn what_an_eager_client_does_is_no_flood() {
    run(async {
        let handler = act(async |_: Request<Body>| text(Body::full(vec![b'x'; 3000])));
        let mut peer = Peer::new(handler, Limits::default()).await;
        for round in 0..600_u32 {
            let stream = 2 * round + 1;
            // A priority with each request, a ping after each answer, window for each piece.
            peer.send(&[get(stream), frame(PRIORITY, 0, stream, &[0, 0, 0, 0, 9])].concat()).await;
            let mut got = 0;
            while got < 3000 {
                got += peer.expect(DATA).await.payload.len();
            }
            peer.send(&frame(WINDOW_UPDATE, 0, 0, &3000_u32.to_be_bytes())).await;
            peer.send(&frame(PING, 0, 0, &[0; 8])).await;
            peer.expect(PING).await;
        }
        peer.ended().await.unwrap();
    });
}

#[test]
fn bodies_with_empty_frames_are_no_flood() {
    run(async {
        let handler = act(async |request: Request<Body>| {
            text(Body::full(request.into_body().collect(1 << 20).await.unwrap().len().to_string()))
        });
        let mut peer = Peer::new(handler, Limits::default()).await;
        for round in 0..500 {
            let stream = 2 * round + 1;
            let piece = [frame(DATA, 0, stream, &[]), frame(DATA, 0, stream, b"ab")].concat();
            peer.send(&[post(stream), piece.repeat(2), frame(DATA, 0, stream, &[])].concat()).await;
            peer.send(&frame(DATA, END_STREAM, stream, &[])).await;
            assert_eq!(peer.expect(DATA).await.payload, b"4");
        }
        peer.ended().await.unwrap();
    });
}

#[test]
fn slow_settings_and_pings_are_no_flood() {
    run(async {
        let handler = act(async |_: Request<Body>| text(full("")));
        let mut peer = Peer::new(handler, Limits::default()).await;
        for _ in 0..500 {
            peer.send(&frame(PING, 0, 0, &[0; 8])).await;
            peer.expect(PING).await;
            tokio::time::advance(Duration::from_millis(11)).await;
        }
        peer.ended().await.unwrap();
    });
}

#[test]
fn what_may_be_given_up_comes_back_with_time() {
    run(async {
        let handler = act(async |_: Request<Body>| std::future::pending().await);
        let limits = Limits { resets_max: 10, ..Limits::default() };
        let mut peer = Peer::new(handler, limits).await;
        let mut stream = 1;
        for allowed in [10, 5] {
            for _ in 0..allowed {
                peer.send(&[post(stream), reset(stream)].concat()).await;
                stream += 2;
            }
            peer.send(&frame(PING, 0, 0, &[7; 8])).await;
            peer.expect(PING).await;
            tokio::time::advance(std::time::Duration::from_secs(30)).await;
        }
        for _ in 0..20 {
            peer.send(&[post(stream), reset(stream)].concat()).await;
            stream += 2;
        }
        assert_eq!(peer.expect(GOAWAY).await.code(), ENHANCE_YOUR_CALM);
    });
}

#[test]
fn cancelling_is_no_flood() {
    run(async {
        let handler = act(async |_: Request<Body>| text(ticks(usize::MAX, Duration::from_nanos(1))));
        let mut peer = Peer::new(handler, Limits { resets_max: 10, ..Limits::default() }).await;
        for stream in (1..200).step_by(2) {
            peer.send(&get(stream)).await;
            peer.expect(HEADERS).await;
            peer.send(&reset(stream)).await;
        }
        peer.send(&frame(PING, 0, 0, &[7; 8])).await;
        peer.expect(PING).await;
    });
    // Deadlines that pass before the response. Many streams at once with a very short one are a flood all the same.
    for (streams, millis, is_flood) in [(1, 2, false), (10, 20, false), (500, 100, false), (100, 2, true)] {
        run(async {
            let handler = act(async |_: Request<Body>| std::future::pending().await);
            let mut peer = Peer::new(handler, Limits { streams_max: 500, ..Limits::default() }).await;
            let id = |round: usize, at: usize| (2 * (round * streams + at) + 1) as u32;
            for round in 0..15_000 / streams {
                peer.send(&repeat(streams, |at| get(id(round, at)))).await;
                tokio::time::sleep(Duration::from_millis(millis)).await;
                peer.send(&repeat(streams, |at| reset(id(round, at)))).await;
            }
            peer.send(&frame(PING, 0, 0, &[7; 8])).await;
            assert_eq!(peer.next().await.unwrap().kind, if is_flood { GOAWAY } else { PING }, "{streams} {millis}");
        });
    }
}

#[test]
fn there_are_never_more_streams_than_allowed() {
    run(async {
        let handler = act(async |_: Request<Body>| std::future::pending().await);
        let mut peer = Peer::new(handler.clone(), Limits { streams_max: 10, ..Limits::default() }).await;
        peer.send(&repeat(15, |at| post(2 * at as u32 + 1))).await;
        for expected in [21, 23, 25, 27, 29] {
            let refused = peer.next().await.unwrap();
            assert_eq!((refused.stream, refused.code()), (expected, 7), "REFUSED_STREAM");
        }
        let refused: Vec<u16> = handler.refused.borrow().iter().map(|malformed| malformed.status.as_u16()).collect();
        assert_eq!(refused, [429; 5], "each has its record");
    });
}

#[test]
fn many_streams_can_not_all_have_the_largest_head() {
    run(async {
        let handler = act(async |_: Request<Body>| std::future::pending().await);
        let mut peer = Peer::new(handler, Limits { header_list_bytes_max: 4096, ..Limits::default() }).await;
        let head = crate::support::with(&GET, &[("x", &"y".repeat(3880))]);
        let large = |stream| frame(HEADERS, END_STREAM | END_HEADERS, stream, &head);
        peer.send(&repeat(101, |at| large(2 * at as u32 + 1))).await;
        let refused = peer.next().await.unwrap();
        assert_eq!((refused.stream, refused.code()), (201, 7));
        peer.send(&reset(1)).await;
        tokio::time::sleep(Duration::from_millis(1)).await;
        peer.send(&[large(203), frame(PING, 0, 0, &[7; 8])].concat()).await;
        assert_eq!(peer.next().await.unwrap().kind, PING);
    });
}

/// What gRPC does for each message, unless its last PING is still under way.
async fn measure(peer: &mut Peer) {
    peer.send(&[frame(WINDOW_UPDATE, 0, 0, &4_u32.to_be_bytes()), frame(PING, 0, 0, &[2; 8])].concat()).await;
    peer.expect(PING).await;
}

#[test]
fn grpc_calls_and_messages_are_no_flood() {
    run(async {
        let handler = act(async |_: Request<Body>| text(full("tick")));
        let mut peer = Peer::new(handler, Limits::default()).await;
        for round in 0..1500 {
            peer.send(&get(2 * round + 1)).await;
            peer.expect(DATA).await;
            measure(&mut peer).await;
        }
        peer.ended().await.unwrap();
    });
    run(async {
        let handler = act(async |_: Request<Body>| text(ticks(1500, Duration::from_millis(5))));
        let mut peer = Peer::new(handler, Limits::default()).await;
        peer.send(&get(1)).await;
        for _ in 0..1500 {
            assert_eq!(peer.expect(DATA).await.payload, b"tick");
            measure(&mut peer).await;
        }
        peer.ended().await.unwrap();
    });
}

#[test]
fn short_messages_that_nobody_takes_yet_are_no_flood() {
    run(async {
        let handler = act(async |request: Request<Body>| {
            tokio::time::sleep(Duration::from_secs(1)).await;
            text(Body::full(request.into_body().collect(1 << 20).await.unwrap().len().to_string()))
        });
        let mut peer = Peer::new(handler, Limits::default()).await;
        peer.send(&[post(1), repeat(2600, |_| frame(DATA, 0, 1, &[0; 25]))].concat()).await;
        peer.send(&frame(DATA, END_STREAM, 1, &[])).await;
        assert_eq!(peer.expect(DATA).await.payload, b"65000");
    });
}

#[test]
fn what_was_on_its_way_when_its_stream_was_answered_is_no_flood() {
    run(async {
        let handler = act(async |_: Request<Body>| text(full("no")));
        let mut peer = Peer::new(handler, Limits { resets_max: 50, ..Limits::default() }).await;
        let streams = || (0..150).map(|at| 2 * at + 1);
        for stream in streams() {
            peer.send(&post(stream)).await;
            peer.expect(RST_STREAM).await;
        }
        for stream in streams() {
            peer.send(&frame(DATA, 0, stream, b"late")).await;
        }
        peer.send(&frame(PING, 0, 0, &[7; 8])).await;
        assert_eq!(peer.next().await.unwrap().kind, PING);
    });
}

#[test]
fn each_request_has_its_record_however_its_connection_ends() {
    let ends = [
        ("an error", frame(DATA, 0, 0, b"x")),
        ("a flood", repeat(200, |_| frame(SETTINGS, 0, 0, &[]))),
        ("the client leaves", Vec::new()),
    ];
    for (what, end) in ends {
        run(async {
            let begun = Rc::new(Cell::new(0));
            let handler = act({
                let begun = begun.clone();
                async move |_: Request<Body>| {
                    begun.set(begun.get() + 1);
                    text(full("ok"))
                }
            });
            let mut peer = Peer::new(handler.clone(), Limits::default()).await;
            peer.expect(SETTINGS).await;
            // In one go, so that the server sees all of it together.
            peer.send(&[repeat(50, |at| get(2 * at as u32 + 1)), end].concat()).await;
            peer.ended().await.ok();
            assert_eq!(begun.get() + handler.given_up.get() + handler.refused.borrow().len(), 50, "{what}");
        });
    }
}

#[test]
fn a_request_whose_header_block_never_ends_has_its_record() {
    let begun = frame(HEADERS, END_STREAM, 1, &block(&GET));
    let cases = [
        ("half a frame", get(1)[..12].to_vec()),
        ("no CONTINUATION", begun.clone()),
        ("another frame", [begun.clone(), frame(PING, 0, 0, &[0; 8])].concat()),
        ("a flood", [begun, repeat(40, |_| frame(CONTINUATION, 0, 1, &[]))].concat()),
    ];
    for (what, bytes) in cases {
        run(async {
            let handler = act(async |request: Request<Body>| panic!("{request:?}"));
            let mut peer = Peer::new(handler.clone(), Limits::default()).await;
            peer.send(&bytes).await;
            peer.rest().await;
            peer.ended().await.unwrap_err();
            assert_eq!(handler.refused.borrow().len(), 1, "{what}");
        });
    }
}
