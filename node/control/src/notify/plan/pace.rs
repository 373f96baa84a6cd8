//! Decides whether events get a message each or one summary, so that their number doesn't decide that of messages.

use std::time::Duration;

/// The most events of one round that get a message each, and the most within [`WINDOW`].
pub const SINGLY_AT_ONCE_MAX: usize = 5;
const SINGLY_MAX: usize = 10;
/// Also the least time between two summaries.
const WINDOW: Duration = Duration::from_secs(300);
/// That time for events that soon expire, and also the longest that they are gathered.
const URGENT_GAP: Duration = Duration::from_secs(30);
/// A summary waits until no further event has come for [`QUIET`], but no longer than [`GATHERING_MAX`].
const QUIET: Duration = Duration::from_secs(3);
const GATHERING_MAX: Duration = Duration::from_secs(60);

/// When the recent messages about one kind of news were made.
#[derive(Default)]
pub struct Pace {
    singly: Vec<Duration>,
    summary: Option<Duration>,
}

impl Pace {
    /// How many events each message should have now; `None` if they must wait. `waited` is how long each has been due.
    pub fn take(&mut self, waited: &[Duration], now: Duration, is_urgent: bool) -> Option<usize> {
        let is_within = |at: Duration, span: Duration| now.saturating_sub(at) < span;
        self.singly.retain(|at| is_within(*at, WINDOW));
        let is_few = waited.len() <= SINGLY_AT_ONCE_MAX && self.singly.len() + waited.len() <= SINGLY_MAX;
        if is_few && !self.summary.is_some_and(|at| is_within(at, 2 * WINDOW)) {
            self.singly.extend(waited.iter().map(|_| now));
            return Some(1);
        }
        let gap = if is_urgent { URGENT_GAP } else { WINDOW };
        let is_gathering = *waited.iter().min()? < QUIET && *waited.iter().max()? < GATHERING_MAX.min(gap);
        if is_gathering || self.summary.is_some_and(|at| is_within(at, gap)) {
            return None;
        }
        self.summary = Some(now);
        Some(waited.len())
    }
}
