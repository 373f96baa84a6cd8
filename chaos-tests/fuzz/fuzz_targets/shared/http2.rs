//! Gives the same frames to our HTTP/2 engine and to the crate `h2`, and records what each makes of them.
#![allow(dead_code, reason = "each target uses a part")]

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use octelium_http::{Body, Headers, Request, Response};
use octelium_http1::shared::trailer_is_allowed;
use octelium_http1::{Drain, Handler, MalformedRequest};
use octelium_http2::{Limits, PREFACE, serve};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::runtime::Builder;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{sleep, timeout};

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PING: u8 = 6;
pub const GOAWAY: u8 = 7;
pub const WINDOW_UPDATE: u8 = 8;
pub const CONTINUATION: u8 = 9;
pub const END_STREAM: u8 = 1;
pub const END_HEADERS: u8 = 4;

/// Room in a connection: more than any input or output.
pub const PIPE_BYTES: usize = 64 << 20;
const FRAMES_MAX: usize = 64;
const PIECES_MAX: usize = 128;
const FIRST_WINDOW: u64 = 65_535;

#[derive(Debug, Clone)]
pub struct Frame {
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
    pub payload: Vec<u8>,
}

impl Frame {
    pub fn to_bytes(&self) -> Vec<u8> {
        let length = (self.payload.len() as u32).to_be_bytes();
        [&length[1..], &[self.kind, self.flags], &self.stream.to_be_bytes(), &self.payload].concat()
    }

    /// The four bytes at this place of the payload.
    pub fn word(&self, at: usize) -> u32 {
        self.payload.get(at..).and_then(|rest| rest.first_chunk()).map_or(0, |word| u32::from_be_bytes(*word))
    }
}

/// Reads frames in a form that survives mutation: a byte each for kind, flags, stream and length, then the payload. The kind's
/// high bit repeats the payload 128 times, which reaches the limits of frames and windows.
pub fn frames(mut input: &[u8]) -> Vec<Frame> {
    let mut frames = Vec::new();
    while let [kind, flags, stream, length, rest @ ..] = input
        && frames.len() < FRAMES_MAX
    {
        let (payload, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        let payload = payload.repeat(if kind & 0x80 == 0 { 1 } else { 128 });
        // The last two are the largest id, and the first with the reserved bit.
        let stream = match *stream {
            0xfe => 0x7fff_ffff,
            0xff => 0x8000_0001,
            stream => stream.into(),
        };
        frames.push(Frame { kind: kind & 0x0f, flags: *flags, stream, payload });
        input = rest;
    }
    frames
}

/// Each frame as a piece of its own. `h2` drops a message that arrives together with a later fault.
pub fn whole(frames: &[Frame]) -> Vec<Vec<u8>> {
    frames.iter().map(Frame::to_bytes).collect()
}

/// The frames in pieces of `size` bytes, or of more if there would be too many. With 0 they stay whole.
pub fn cut(frames: &[Frame], size: u8) -> Vec<Vec<u8>> {
    if size == 0 {
        return whole(frames);
    }
    let bytes = whole(frames).concat();
    bytes.chunks(usize::from(size).max(bytes.len() / PIECES_MAX)).map(<[u8]>::to_vec).collect()
}

/// Runs with paused time, and fails if `future` hangs.
pub fn run<T>(future: impl Future<Output = T>) -> T {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime");
    // Shorter than the engine's timeouts, which would hide a lost wake-up.
    let ended = async { timeout(Duration::from_secs(9), future).await };
    LocalSet::new().block_on(&runtime, ended).expect("it comes to an end")
}

/// Sends `preface`, SETTINGS and the pieces, each when the other end has come to rest. Then closes, and returns all it wrote.
pub async fn talk(mut io: DuplexStream, preface: &[u8], pieces: Vec<Vec<u8>>) -> Vec<u8> {
    let settings = Frame { kind: SETTINGS, flags: 0, stream: 0, payload: Vec::new() };
    for piece in [[preface, &settings.to_bytes()].concat()].into_iter().chain(pieces) {
        if io.write_all(&piece).await.is_err() {
            break;
        }
        sleep(Duration::from_millis(1)).await;
    }
    io.shutdown().await.ok();
    let mut output = Vec::new();
    io.read_to_end(&mut output).await.ok();
    output
}

/// The frames that an engine wrote.
pub struct Written(pub Vec<Frame>);

impl Written {
    pub fn parse(mut bytes: &[u8]) -> Self {
        let mut frames = Vec::new();
        while let [a, b, c, kind, flags, s0, s1, s2, s3, rest @ ..] = bytes {
            let length = u32::from_be_bytes([0, *a, *b, *c]) as usize;
            let (payload, rest) = rest.split_at_checked(length).expect("a whole payload");
            let stream = u32::from_be_bytes([*s0, *s1, *s2, *s3]);
            frames.push(Frame { kind: *kind, flags: *flags, stream, payload: payload.to_vec() });
            bytes = rest;
        }
        assert!(bytes.is_empty(), "a part of a frame's head");
        Self(frames)
    }

    /// The last stream and the code of the first GOAWAY.
    pub fn goaway(&self) -> Option<(u32, u32)> {
        self.0.iter().find(|frame| frame.kind == GOAWAY).map(|frame| (frame.word(0), frame.word(4)))
    }

    /// Whether the engine reset this stream or ended the connection.
    pub fn gave_up(&self, stream: u32) -> bool {
        self.goaway().is_some() || has_reset(&self.0, stream)
    }

    /// Checks the frames' form, their order on each stream, and that DATA stays within all the window that `received` gave.
    pub fn check(&self, received: &[Frame]) {
        assert!(self.0.first().is_some_and(|frame| (frame.kind, frame.flags) == (SETTINGS, 0)), "SETTINGS come first");
        let (mut begun, mut ended, mut sent) = (BTreeSet::new(), BTreeSet::new(), BTreeMap::<u32, u64>::new());
        let (mut open_block, mut last_stream) = (None, u32::MAX);
        for frame in &self.0 {
            let (stream, length) = (frame.stream, frame.payload.len());
            assert!(length <= 16 << 10 && stream >> 31 == 0, "{frame:?}");
            assert_eq!(open_block.take(), (frame.kind == CONTINUATION).then_some(stream), "{frame:?}");
            let is_valid = match frame.kind {
                DATA => begun.contains(&stream) && !ended.contains(&stream),
                HEADERS => stream % 2 == 1 && !ended.contains(&stream),
                CONTINUATION => true,
                RST_STREAM => stream % 2 == 1 && length == 4,
                SETTINGS => stream == 0 && length % 6 == 0 && (frame.flags == 0 || length == 0),
                PING => stream == 0 && length == 8,
                GOAWAY => stream == 0 && length >= 8 && frame.word(0) <= last_stream,
                WINDOW_UPDATE => length == 4 && (1..1 << 31).contains(&frame.word(0)),
                _ => false,
            };
            assert!(is_valid, "{frame:?}");
            match frame.kind {
                DATA => [0, stream].into_iter().for_each(|id| *sent.entry(id).or_default() += length as u64),
                HEADERS | CONTINUATION => {
                    begun.insert(stream);
                    open_block = (frame.flags & END_HEADERS == 0).then_some(stream);
                }
                GOAWAY => last_stream = frame.word(0),
                _ => {}
            }
            if frame.kind == RST_STREAM || frame.kind <= HEADERS && frame.flags & END_STREAM != 0 {
                ended.insert(stream);
            }
        }
        assert_eq!(open_block, None);
        for (stream, bytes) in sent {
            assert!(bytes <= window(received, stream), "{bytes} bytes on stream {stream}");
        }
    }
}

/// The most window that these frames may give a stream, or the connection.
fn window(frames: &[Frame], stream: u32) -> u64 {
    let settings = frames.iter().filter(|frame| frame.kind == SETTINGS && stream != 0);
    let first = settings.flat_map(|frame| frame.payload.as_chunks().0).filter_map(|setting| match *setting {
        [0, 4, a, b, c, d] => Some(u64::from(u32::from_be_bytes([a, b, c, d]))),
        _ => None,
    });
    let updates = frames.iter().filter(|frame| frame.kind == WINDOW_UPDATE && frame.stream & 0x7fff_ffff == stream);
    first.fold(FIRST_WINDOW, u64::max) + updates.map(|frame| u64::from(frame.word(0) & 0x7fff_ffff)).sum::<u64>()
}

pub fn has_reset(frames: &[Frame], stream: u32) -> bool {
    frames.iter().any(|frame| frame.kind == RST_STREAM && frame.stream & 0x7fff_ffff == stream)
}

/// The values of each name, in their order.
pub type Fields = BTreeMap<Bytes, Vec<Bytes>>;

pub fn fields<'a>(lines: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Fields {
    let mut fields = Fields::new();
    for (name, value) in lines {
        fields.entry(Bytes::copy_from_slice(name)).or_default().push(Bytes::copy_from_slice(value));
    }
    fields
}

/// The same of a map, without the blanks at the ends of values, which `h2` keeps.
pub fn map_fields(map: &HeaderMap) -> Fields {
    fields(map.iter().map(|(name, value)| (name.as_ref(), value.as_bytes().trim_ascii())))
}

/// A request or response, as far as it has been delivered.
#[derive(Debug, Default, Clone)]
pub struct Message {
    /// Method and target, or the status.
    pub line: String,
    pub fields: Fields,
    pub body: Vec<u8>,
    /// `Some` once the message is complete.
    pub trailers: Option<Fields>,
}

impl Message {
    /// Checks that a complete body is as long as it says. `compare` can't tell: `h2` gives such a stream up.
    pub fn check_length(&self) {
        for length in self.fields.get(&b"content-length"[..]).into_iter().flatten().filter(|_| self.trailers.is_some())
        {
            assert_eq!(String::from_utf8_lossy(length).parse(), Ok(self.body.len()), "{self:?}");
        }
    }
}

pub type Recorded = Rc<RefCell<Message>>;

pub fn record(line: String, fields: Fields) -> Recorded {
    Rc::new(RefCell::new(Message { line, fields, ..Message::default() }))
}

pub async fn read_ours(mut body: Body, message: &Recorded) {
    while let Some(piece) = body.next().await {
        let Ok(piece) = piece else { return };
        message.borrow_mut().body.extend_from_slice(&piece);
    }
    message.borrow_mut().trailers = Some(map_fields(&body.take_trailers().unwrap_or_default()));
}

pub async fn read_theirs(mut body: h2::RecvStream, message: &Recorded) {
    while let Some(piece) = body.data().await {
        let Ok(piece) = piece else { return };
        body.flow_control().release_capacity(piece.len()).ok();
        message.borrow_mut().body.extend_from_slice(&piece);
    }
    let Ok(trailers) = body.trailers().await else { return };
    let mut trailers = map_fields(&trailers.unwrap_or_default());
    // The gateway drops those that would change a message's meaning.
    trailers.retain(|name, _| str::from_utf8(name).is_ok_and(trailer_is_allowed));
    message.borrow_mut().trailers = Some(trailers);
}

/// What an engine made of a connection.
pub struct Reading {
    pub messages: BTreeMap<u32, Message>,
    pub written: Written,
}

/// Compares the messages that both engines delivered. One may lack an end that the other has only if its stream was given up.
pub fn compare(ours: &Reading, theirs: &Reading, frames: &[Frame]) {
    for (&stream, our) in &ours.messages {
        let Some(their) = theirs.messages.get(&stream) else { continue };
        assert_eq!((&our.line, &our.fields), (&their.line, &their.fields), "stream {stream}");
        let is_explained = |short: &Message, long: &Message, reading: &Reading| {
            long.body.starts_with(&short.body) && (reading.written.gave_up(stream) || has_reset(frames, stream))
        };
        let is_same = match (&our.trailers, &their.trailers) {
            (Some(_), Some(_)) => (&our.body, &our.trailers) == (&their.body, &their.trailers),
            (None, Some(_)) => is_explained(our, their, ours),
            (Some(_), None) => is_explained(their, our, theirs),
            (None, None) => our.body.starts_with(&their.body) || their.body.starts_with(&our.body),
        };
        assert!(is_same, "stream {stream}\nours: {our:?}\nh2's: {their:?}");
    }
}

/// Records each request, and answers with its body.
#[derive(Default)]
struct Echo(RefCell<Vec<Recorded>>);

impl Handler for Echo {
    fn refused(&self, _: &MalformedRequest, _: &[u8]) {}

    async fn handle(&self, request: Request) -> Response {
        // A handler isn't told its stream. This shows it in the output, in the order of the requests.
        request.interims.push(StatusCode::PROCESSING, &Headers::new());
        let message = record(format!("{} {}", request.method, request.target), fields(request.headers.iter()));
        self.0.borrow_mut().push(message.clone());
        read_ours(request.body, &message).await;
        let body = Body::full(message.borrow().body.clone());
        Response { body, ..Response::new(StatusCode::OK) }
    }
}

pub async fn our_server(pieces: Vec<Vec<u8>>) -> Reading {
    let (near, far) = duplex(PIPE_BYTES);
    let (limits, echo, drain) =
        (Limits { trailers_max: usize::MAX, ..Limits::default() }, Echo::default(), Drain::new());
    let (_, output) = tokio::join!(serve(far, &limits, &echo, &drain), talk(near, PREFACE, pieces));
    let written = Written::parse(&output);
    let interims = written.0.iter().filter(|frame| frame.kind == HEADERS && frame.payload.ends_with(b"\x08\x03102"));
    let (streams, messages) = (interims.map(|frame| frame.stream).collect::<Vec<_>>(), echo.0.take());
    assert_eq!(streams.len(), messages.len(), "each request has its interim response");
    Reading { messages: streams.into_iter().zip(messages.iter().map(|message| message.take())).collect(), written }
}

pub async fn their_server(pieces: Vec<Vec<u8>>) -> Reading {
    let (near, far) = duplex(PIPE_BYTES);
    let mut messages = Vec::new();
    let server = async {
        let mut builder = h2::server::Builder::new();
        builder.initial_window_size(1 << 20).initial_connection_window_size(1 << 20);
        let Ok(mut connection) = builder.handshake::<_, Bytes>(far).await else { return };
        while let Some(Ok((request, mut respond))) = connection.accept().await {
            let (head, body) = request.into_parts();
            let message = as_over_http1(&head);
            messages.push((respond.stream_id().as_u32(), message.clone()));
            spawn_local(async move {
                read_theirs(body, &message).await;
                respond.send_response(http::Response::new(()), true).ok();
            });
        }
    };
    let ((), output) = tokio::join!(server, talk(near, PREFACE, pieces));
    let messages = messages.into_iter().map(|(stream, message)| (stream, message.take())).collect();
    Reading { messages, written: Written::parse(&output) }
}

/// Our handler gets `:authority` as `host` unless there is one, and the cookies as one header.
fn as_over_http1(head: &http::request::Parts) -> Recorded {
    let mut fields = map_fields(&head.headers);
    if let Some(authority) = head.uri.authority() {
        fields.entry("host".into()).or_insert_with(|| vec![authority.to_string().into()]);
    }
    if let Some(cookies) = fields.get_mut(&b"cookie"[..]) {
        *cookies = vec![cookies.join(&b"; "[..]).into()];
    }
    record(format!("{} {}", head.method, head.uri.path_and_query().map_or("", |target| target.as_str())), fields)
}
