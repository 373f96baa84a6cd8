//! What a client may send and how long it may take. Every limit has a name; the defaults are the node's.

use std::time::Duration;

/// A header list of up to this many times the limit is refused with its stream alone. A longer one ends the connection.
pub(crate) const HEADER_LIST_SLACK: usize = 4;

/// Bounds for one downstream connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Streams open at once.
    pub streams_max: u32,
    /// Bytes of one stream's body that may be on their way to us at first; more once they are taken fast (`window_tuner.rs`).
    pub stream_window_bytes: u32,
    /// The same for all streams together.
    pub connection_window_bytes: u32,
    /// Bytes of a decoded header list, with 32 for each field (RFC 9113 §6.5.2); more is answered with 431. A block that
    /// is four times as long, before or after decoding, ends the connection.
    pub header_list_bytes_max: u32,
    /// Header fields of a request; more is answered with 431.
    pub headers_max: usize,
    /// Bytes of path and query; more is answered with 414.
    pub target_bytes_max: usize,
    /// Trailer fields of a body.
    pub trailers_max: usize,
    /// Streams that a client may give up at once on one connection (`flood_guard.rs`), and as many on which it may break
    /// the rules. As many more are allowed each minute.
    pub resets_max: u64,
    /// SETTINGS and PING frames in a second, and as many frames that carry nothing (empty DATA, PRIORITY, unknown types).
    pub control_frames_per_second_max: u32,
    /// WINDOW_UPDATE frames beyond what requests and the bytes of responses explain.
    pub window_updates_max: u64,
    /// From a header block's first byte to its last; also for the connection's preface.
    pub head_timeout: Duration,
    /// How long a connection may be without a stream. With streams, it is asked after a minute of silence at most whether it is
    /// alive, and has as long to answer.
    pub idle_timeout: Duration,
    /// Waiting time between two parts of a request's body.
    pub body_idle_timeout: Duration,
    /// The same for live streams, whose messages may be far apart, and whose readers may pause as long.
    pub live_idle_timeout: Duration,
    /// How long a response may wait for window, or the connection for room to write.
    pub write_timeout: Duration,
}

impl Limits {
    /// Bytes of the header lists of all streams of a connection. HPACK lets a client fill each for a few bytes.
    pub(crate) fn heads_bytes_max(&self) -> usize {
        (self.streams_max as usize / 10).max(100).saturating_mul(self.header_list_bytes_max as usize)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            streams_max: 1000,
            stream_window_bytes: 64 << 10,
            connection_window_bytes: 1 << 20,
            header_list_bytes_max: 64 << 10,
            headers_max: 100,
            target_bytes_max: 8 << 10,
            trailers_max: 100,
            resets_max: 1000,
            control_frames_per_second_max: 100,
            window_updates_max: 1000,
            head_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(650),
            body_idle_timeout: Duration::from_secs(60),
            live_idle_timeout: Duration::from_secs(3600),
            write_timeout: Duration::from_secs(60),
        }
    }
}
