//! Widens the windows of connections to fit their paths.
//!
//! A peer sends at most one window in each round trip: with 64 KiB over 50 ms, that is 1.3 MB/s. So the windows of a
//! connection double whenever a reader has taken half of one within a round trip. A slow reader makes none grow, and
//! the growth of all connections of the process together is bounded.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use octelium_http::memory::{self, Pressure};
use octelium_http1::clock;
use tokio::time::Instant;

/// Nearer peers need no wider windows than the first ones, which allow 64 MB/s.
const ROUND_TRIP_MIN: Duration = Duration::from_millis(1);
/// The widest window that a stream grows to: 80 MB/s over 50 ms. One that began wider doesn't grow.
const STREAM_BYTES_MAX: u32 = 4 << 20;
/// Streams that may leave a whole window unread without using up the connection's first window.
const UNREAD_STREAMS: u32 = 2;
/// A step takes at most 1/`PART` of what is left of [`memory::WINDOWS`], so that something is left for others.
const PART: usize = 8;

static GROWN_BYTES: AtomicUsize = AtomicUsize::new(0);

/// What the windows of all connections of the process have grown by.
pub fn grown_window_bytes() -> usize {
    GROWN_BYTES.load(Ordering::Relaxed)
}

/// The windows that one connection gives its peer.
pub(crate) struct WindowTuner {
    stream: u32,
    connection: u32,
    first_connection: u32,
    /// When the SETTINGS were sent that the peer hasn't acknowledged yet.
    settings_sent_at: Option<Instant>,
    /// The shortest time until an acknowledgement; later ones may have waited behind a body.
    round_trip: Option<Duration>,
    round: u32,
    round_ends: Instant,
}

/// What one reader has taken within the current round trip.
#[derive(Default)]
pub(crate) struct ReadRate {
    round: u32,
    bytes: usize,
}

impl WindowTuner {
    pub(crate) fn new(stream: u32, connection: u32) -> Self {
        Self {
            stream,
            connection,
            first_connection: connection,
            settings_sent_at: None,
            round_trip: None,
            round: 0,
            round_ends: Instant::now(),
        }
    }

    /// The window that each stream gets.
    pub(crate) fn stream(&self) -> u32 {
        self.stream
    }

    pub(crate) fn settings_sent(&mut self) {
        self.settings_sent_at = Some(Instant::now());
    }

    pub(crate) fn awaits_acknowledgement(&self) -> bool {
        self.settings_sent_at.is_some()
    }

    pub(crate) fn settings_acknowledged(&mut self) {
        if let Some(sent_at) = self.settings_sent_at.take() {
            let took = sent_at.elapsed();
            self.round_trip = Some(self.round_trip.map_or(took, |shortest| shortest.min(took)));
        }
    }

    /// Records that a reader has taken `bytes`. True if it is so fast that the windows should grow.
    pub(crate) fn record_read(&mut self, rate: &mut ReadRate, bytes: usize) -> bool {
        let Some(round_trip) = self.round_trip.filter(|found| *found >= ROUND_TRIP_MIN) else { return false };
        let now = clock::now();
        if now >= self.round_ends {
            self.round = self.round.wrapping_add(1);
            self.round_ends = now + round_trip;
        }
        if rate.round != self.round {
            *rate = ReadRate { round: self.round, bytes: 0 };
        }
        rate.bytes += bytes;
        rate.bytes >= self.stream as usize / 2
    }

    /// Grows the windows if it may, and returns by how much: a stream's and the connection's. `streams`: how many streams
    /// must be able to use a whole window at the same time.
    pub(crate) fn grow(&mut self, streams: usize) -> Option<(u32, u32)> {
        if self.awaits_acknowledgement() || self.stream >= STREAM_BYTES_MAX || Pressure::ShrinkCaches.is_reached() {
            return None;
        }
        let stream = self.stream.saturating_mul(2).min(STREAM_BYTES_MAX);
        let connection = self.first_connection.saturating_add(UNREAD_STREAMS * stream);
        if streams > (connection / stream) as usize {
            return None;
        }
        let more = (connection - self.connection) as usize;
        let take =
            |grown: usize| (more <= memory::WINDOWS.bytes().saturating_sub(grown) / PART).then_some(grown + more);
        GROWN_BYTES.try_update(Ordering::Relaxed, Ordering::Relaxed, take).ok()?;
        let growth = (stream - self.stream, connection - self.connection);
        (self.stream, self.connection) = (stream, connection);
        Some(growth)
    }

    pub(crate) fn has_grown(&self) -> bool {
        self.connection > self.first_connection
    }

    /// How many streams can use a whole window at the same time.
    pub(crate) fn streams_max(&self) -> usize {
        (self.connection / self.stream) as usize
    }
}

impl Drop for WindowTuner {
    fn drop(&mut self) {
        GROWN_BYTES.fetch_sub((self.connection - self.first_connection) as usize, Ordering::Relaxed);
    }
}
