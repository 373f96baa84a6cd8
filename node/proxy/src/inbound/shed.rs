//! Refuses what is large while the node is short of memory. The gateway's own endpoints don't pass here.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

use bytes::Bytes;
use http::Method;
use octelium_http::{
    BodyError, Response, Transform,
    memory::{Pressure, SMALL_BYTES_MAX},
};

use crate::{
    exchange::Request,
    respond::{Code, Rejection},
};

/// What a response of unknown length has sent before it counts as large. It is below HTTP/2's first window, at which a caller
/// that reads nothing holds it up.
const UNDECLARED_BYTES_MAX: u64 = 32 << 10;
/// How long callers that read nothing may keep the memory for which others are refused.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// What a slow reader is assumed to hold until it is measured.
const SLOW_READER_BYTES: u64 = 1 << 20;

static SLOW_READERS: AtomicU64 = AtomicU64::new(0);
static SLOW_READERS_MAX: AtomicU64 = AtomicU64::new(u64::MAX);
static COUNT: AtomicU64 = AtomicU64::new(0);

/// The requests that were refused or ended here.
pub fn count() -> u64 {
    COUNT.load(Relaxed)
}

fn is_large(bytes: u64) -> bool {
    bytes > SMALL_BYTES_MAX as u64
}

fn refusal(what: &str) -> Rejection {
    COUNT.fetch_add(1, Relaxed);
    Rejection::new(Code::Overloaded, format!("the node is short of memory (memoryBytesMax), and {what}"))
}

/// Refuses a large request before its body is read. One of unknown length fails once it proves large.
#[cold]
pub(crate) fn request(request: &mut Request) -> Result<(), Rejection> {
    match request.body.length() {
        Some(length) if is_large(length) => return Err(refusal("the request is large")),
        // The length of a stream of messages says nothing about the memory that it needs.
        None if !request.wants_upgrade && !request.protocol.is_message_stream() => {
            request.body = std::mem::take(&mut request.body).transform(Counted(0));
        }
        _ => {}
    }
    Ok(())
}

/// Refuses a large download. Other methods have had their effect, which a retry would repeat.
#[cold]
pub(crate) fn download(request: &Request, response: &Response) -> Option<Rejection> {
    let is_download = request.route.is_some() && request.method == Method::GET;
    (is_download && response.body.length().is_some_and(is_large)).then(|| refusal("the response is large"))
}

/// The large responses in flight that have had to wait for their callers, and so have filled their buffers.
pub fn slow_readers() -> u64 {
    SLOW_READERS.load(Relaxed)
}

/// Leaves `bytes` to further slow readers than those that a reading of the memory has `seen`. A burst of them would fill it
/// before the next reading.
pub fn limit_slow_readers(seen: u64, bytes: u64) {
    SLOW_READERS_MAX.store(seen + bytes.div_ceil(SLOW_READER_BYTES), Relaxed);
}

/// The waits of a response for its caller.
#[derive(Default)]
pub(crate) struct Stall {
    /// How much it had sent when it last waited under pressure, and since when.
    last: Option<(u64, Instant)>,
    is_slow_reader: bool,
}

impl Stall {
    /// Whether to end a response that waits for its caller, after `sent` bytes and with `left` to go.
    pub(crate) fn check(&mut self, request: &Request, sent: u64, left: Option<u64>) -> Option<Rejection> {
        request.route.as_ref()?;
        let has_much_left =
            request.protocol.sheds_large_response() && left.map_or(sent > UNDECLARED_BYTES_MAX, is_large);
        let lacks_room = has_much_left && (Pressure::EndLarge.is_reached() || !self.admit());
        let ends = lacks_room || Pressure::RefuseLarge.is_reached() && self.is_timed_out(sent);
        ends.then(|| refusal("the caller reads the response too slowly"))
    }

    fn admit(&mut self) -> bool {
        std::mem::replace(&mut self.is_slow_reader, true)
            || SLOW_READERS.fetch_add(1, Relaxed) < SLOW_READERS_MAX.load(Relaxed)
    }

    fn is_timed_out(&mut self, sent: u64) -> bool {
        self.last.take_if(|(before, _)| *before != sent);
        let (_, since) = self.last.get_or_insert_with(|| (sent, Instant::now()));
        since.elapsed() >= STALL_TIMEOUT
    }
}

impl Drop for Stall {
    #[inline]
    fn drop(&mut self) {
        if self.is_slow_reader {
            SLOW_READERS.fetch_sub(1, Relaxed);
        }
    }
}

struct Counted(u64);

impl Transform for Counted {
    const IS_TRANSPARENT: bool = true;

    fn piece(&mut self, piece: Bytes, _: bool) -> Result<Bytes, BodyError> {
        self.0 += piece.len() as u64;
        if is_large(self.0) && Pressure::RefuseLarge.is_reached() {
            COUNT.fetch_add(1, Relaxed);
            return Err(BodyError::Plugin(Code::Overloaded, "the node is short of memory (memoryBytesMax)"));
        }
        Ok(piece)
    }
}
