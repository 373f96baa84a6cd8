//! Detects floods. It bounds what costs the peer next to nothing and us some work: streams given up or broken on purpose,
//! SETTINGS, PING, frames that carry nothing, window updates that nothing explains.

use std::time::Duration;

use tokio::time::Instant;

use crate::Limits;
use crate::frame::{CONTINUATION, DATA, END_STREAM, GOAWAY, HEADERS, Head, PING, RST_STREAM, SETTINGS, WINDOW_UPDATE};

/// A peer may send one WINDOW_UPDATE for this many bytes of bodies.
const BYTES_PER_WINDOW_UPDATE: u64 = 256;
/// It may also send this many for each header block of its own.
const WINDOW_UPDATES_PER_HEADERS: u64 = 4;
/// And this many for each DATA frame: one for the stream and one for the connection.
const WINDOW_UPDATES_PER_DATA: u64 = 2;
/// Frames that carry nothing which a peer may send for each header block and for each DATA frame with content: it may
/// state a request's priority, and begin or end a body with an empty frame.
const EMPTY_PER_HEADERS: u32 = 2;
const EMPTY_PER_DATA: u32 = 1;

/// A caller that gives a stream up sooner than this never wanted a response.
const SHORT_WAIT: Duration = Duration::from_millis(1);
/// A caller that has waited this long may always give up.
const LONG_WAIT: Duration = Duration::from_millis(100);

/// What a client does too much of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Flood {
    /// It opens streams and gives them up.
    #[error("too many streams were given up")]
    Resets,
    /// It makes the gateway reset its streams.
    #[error("too many streams broke HTTP/2's rules")]
    Faults,
    /// SETTINGS and PING.
    #[error("too many SETTINGS or PING frames")]
    Control,
    /// Empty DATA, PRIORITY, unknown types.
    #[error("too many frames that carry nothing")]
    Empty,
    /// WINDOW_UPDATE.
    #[error("too many WINDOW_UPDATE frames")]
    WindowUpdates,
    /// A header block that is far over its limit, before or after decoding, or in too many frames.
    #[error("a header block without an end")]
    HeaderBlock,
}

/// The counts of one connection.
pub(crate) struct FloodGuard {
    /// Of streams that waited for less than [`SHORT_WAIT`], and for less than [`LONG_WAIT`].
    resets: TokenBucket,
    early_resets: TokenBucket,
    faults: TokenBucket,
    control: RateLimit,
    empty: RateLimit,
    /// WINDOW_UPDATE frames that the peer may still send.
    window_updates: u64,
    /// One PING is free after we have sent DATA: gRPC measures the round trip that way, with one PING at a time.
    is_ping_free: bool,
    /// Complete messages of ours whose streams may still be reset: a peer that is still sending may close them so, which
    /// costs nobody anything.
    complete: u32,
    streams_max: u32,
}

impl FloodGuard {
    pub(crate) fn new(limits: &Limits) -> Self {
        let since = Instant::now();
        let bucket = |max, seconds| TokenBucket { max, period: Duration::from_secs(seconds), taken: 0, since };
        let rate = || RateLimit { max: limits.control_frames_per_second_max, count: 0, since };
        Self {
            resets: bucket(limits.resets_max, 60),
            early_resets: bucket(limits.resets_max.saturating_mul(10), 10),
            faults: bucket(limits.resets_max, 60),
            control: rate(),
            empty: rate(),
            window_updates: limits.window_updates_max,
            is_ping_free: false,
            complete: 0,
            streams_max: limits.streams_max,
        }
    }

    /// Counts a frame from the peer. `content` is its length without padding.
    #[inline]
    pub(crate) fn count(&mut self, head: Head, content: usize) -> Result<(), Flood> {
        let allow = |is_allowed: bool, flood| if is_allowed { Ok(()) } else { Err(flood) };
        match head.kind {
            HEADERS => {
                self.window_updates += WINDOW_UPDATES_PER_HEADERS;
                self.empty.count = self.empty.count.saturating_sub(EMPTY_PER_HEADERS);
            }
            DATA if content > 0 || head.has(END_STREAM) => {
                self.empty.count = self.empty.count.saturating_sub(EMPTY_PER_DATA);
            }
            // A header block has its own limits, and a reset is counted with its stream.
            CONTINUATION | RST_STREAM => {}
            PING if self.is_ping_free => self.is_ping_free = false,
            SETTINGS | PING | GOAWAY => allow(self.control.count(), Flood::Control)?,
            WINDOW_UPDATE => self.window_updates = self.window_updates.checked_sub(1).ok_or(Flood::WindowUpdates)?,
            _ => allow(self.empty.count(), Flood::Empty)?,
        }
        Ok(())
    }

    /// Counts a reset from the peer. `waited`: for how long its stream had been waiting for a response.
    ///
    /// The limit on open streams bounds the work of those that wait long. A flood resets its streams early to get around it.
    pub(crate) fn count_reset(&mut self, waited: Duration) -> Result<(), Flood> {
        let is_allowed = match waited {
            _ if waited >= LONG_WAIT => true,
            _ if self.complete > 0 => {
                self.complete -= 1;
                true
            }
            _ if waited >= SHORT_WAIT => self.early_resets.take(),
            _ => self.resets.take(),
        };
        if is_allowed { Ok(()) } else { Err(Flood::Resets) }
    }

    /// Counts a stream on which the peer broke the rules.
    pub(crate) fn count_fault(&mut self) -> Result<(), Flood> {
        if self.faults.take() { Ok(()) } else { Err(Flood::Faults) }
    }

    /// Records a DATA frame to the peer.
    pub(crate) fn sent_data(&mut self, bytes: usize) {
        self.window_updates += WINDOW_UPDATES_PER_DATA + bytes as u64 / BYTES_PER_WINDOW_UPDATE;
        self.is_ping_free = true;
    }

    /// Records the end of a message to the peer.
    pub(crate) fn sent_end(&mut self) {
        // No more streams than these can be open.
        self.complete = (self.complete + 1).min(self.streams_max);
    }
}

/// Allows `max` at once, and `max` more in each period.
struct TokenBucket {
    max: u64,
    period: Duration,
    taken: u64,
    since: Instant,
}

impl TokenBucket {
    fn take(&mut self) -> bool {
        self.taken += 1;
        if self.taken <= self.max {
            return true;
        }
        // The clock is read only now.
        let passed = self.since.elapsed().as_millis();
        let back = u64::try_from(passed * u128::from(self.max) / self.period.as_millis()).unwrap_or(u64::MAX);
        if back > 0 {
            self.taken = self.taken.saturating_sub(back);
            self.since = Instant::now();
        }
        self.taken <= self.max
    }
}

/// Allows `max` in a second on average. The clock is read only when `max` is reached.
struct RateLimit {
    max: u32,
    count: u32,
    since: Instant,
}

impl RateLimit {
    fn count(&mut self) -> bool {
        self.count += 1;
        if self.count <= self.max {
            return true;
        }
        let now = Instant::now();
        let is_slow = now - self.since >= Duration::from_secs(1);
        (self.count, self.since) = (1, now);
        is_slow
    }
}
