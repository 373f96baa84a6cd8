//! Frames of an upstream, in pieces, for `Pool` and for the crate `h2`: no panic, no hang, what is written is well-formed, and a
//! response that both deliver is the same one.

#![no_main]

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;

use bytes::Bytes;
use http::Method;
use libfuzzer_sys::fuzz_target;
use octelium_http::{Body, Request};
use octelium_http1::{Connect, PoolLimits};
use octelium_http2::{PREFACE, Pool, SendOptions};
use tokio::io::{DuplexStream, duplex};
use tokio::task::{JoinHandle, spawn_local};

#[path = "shared/http2.rs"]
mod http2;

use http2::{Reading, Recorded, Written};

const HEAD_STREAM: u32 = 3;
/// Stream, method and bytes of the body. The upload is larger than the first window, so it is still open when the frames come.
const REQUESTS: [(u32, Method, usize); 3] =
    [(1, Method::GET, 0), (HEAD_STREAM, Method::HEAD, 0), (5, Method::POST, 70_000)];

/// An upstream that can be dialed once.
struct Once(Cell<Option<DuplexStream>>);

impl Connect for Once {
    type Io = DuplexStream;

    async fn connect(&self) -> io::Result<DuplexStream> {
        self.0.take().ok_or(io::ErrorKind::ConnectionRefused.into())
    }
}

type Responses = Rc<RefCell<Vec<(u32, Recorded)>>>;

async fn our_client(pieces: Vec<Vec<u8>>) -> Reading {
    let (near, far) = duplex(http2::PIPE_BYTES);
    let pool = Pool::new(PoolLimits { trailers_max: usize::MAX, ..PoolLimits::default() });
    let (upstream, responses) = (Rc::new(Once(Cell::new(Some(far)))), Responses::default());
    let tasks = REQUESTS.map(|(stream, method, bytes)| {
        let (pool, upstream, responses) = (pool.clone(), upstream.clone(), responses.clone());
        spawn_local(async move {
            let mut request = Request { body: Body::full(vec![b'x'; bytes]), ..Request::new(method, "/") };
            request.headers.append_valid(b"host", b"a.test");
            let Ok(response) = pool.forward("k", &*upstream, request, SendOptions::default()).await else { return };
            let message = http2::record(response.status.as_str().into(), http2::fields(response.headers.iter()));
            responses.borrow_mut().push((stream, message.clone()));
            http2::read_ours(response.body, &message).await;
        })
    });
    reading(near, pieces, tasks, &responses).await
}

async fn their_client(pieces: Vec<Vec<u8>>) -> Reading {
    let (near, far) = duplex(http2::PIPE_BYTES);
    let mut builder = h2::client::Builder::new();
    builder.enable_push(false).initial_window_size(1 << 20).initial_connection_window_size(1 << 20);
    let (mut client, connection) = builder.handshake::<_, Bytes>(far).await.expect("room for the preface");
    spawn_local(connection);
    let responses = Responses::default();
    let tasks = REQUESTS.map(|(stream, method, bytes)| {
        let request = http::Request::builder().method(method).uri("http://a.test/").body(()).expect("a request");
        let (response, mut upload) = client.send_request(request, bytes == 0).expect("a stream");
        if bytes > 0 {
            upload.send_data(vec![b'x'; bytes].into(), true).expect("an open stream");
        }
        let responses = responses.clone();
        spawn_local(async move {
            let Ok((head, body)) = response.await.map(http::Response::into_parts) else { return };
            let message = http2::record(head.status.as_str().into(), http2::map_fields(&head.headers));
            responses.borrow_mut().push((stream, message.clone()));
            http2::read_theirs(body, &message).await;
        })
    });
    reading(near, pieces, tasks, &responses).await
}

async fn reading(io: DuplexStream, pieces: Vec<Vec<u8>>, tasks: [JoinHandle<()>; 3], responses: &Responses) -> Reading {
    let output = http2::talk(io, b"", pieces).await;
    for task in tasks {
        task.await.expect("the request ends with its connection");
    }
    let messages = responses.take().into_iter().map(|(stream, message)| (stream, message.take())).collect();
    Reading { messages, written: Written::parse(output.strip_prefix(PREFACE).expect("the preface")) }
}

fuzz_target!(|input: &[u8]| {
    let [size, input @ ..] = input else { return };
    let frames = http2::frames(input);
    let ours = http2::run(our_client(http2::cut(&frames, *size)));
    ours.written.check(&frames);
    for (stream, response) in &ours.messages {
        match (*stream, &*response.line) {
            (HEAD_STREAM, _) | (_, "204" | "304") => assert!(response.body.is_empty(), "{response:?}"),
            _ => response.check_length(),
        }
    }
    let theirs = http2::run(their_client(http2::whole(&frames)));
    http2::compare(&ours, &theirs, &frames);
});
