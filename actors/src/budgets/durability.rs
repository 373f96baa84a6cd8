//! Decides which records of the journal are flushed at once, so that even a reboot leaves nothing of a ceiling unknown.
//!
//! The disk mustn't limit the rate of calls, so a busy node withdraws that promise, in a record that is flushed too.

const SECOND: u64 = 1_000_000_000;
const FLUSHES_PER_SECOND: u32 = 32;

#[derive(Default)]
pub(super) struct Durability {
    /// When the current second began, and its records that concern a ceiling.
    since: u64,
    records: u32,
    is_busy: bool,
}

impl Durability {
    /// Whether the next record that concerns a ceiling will be flushed.
    pub(super) fn is_promised(&self) -> bool {
        !self.is_busy
    }

    /// Counts a record that concerns a ceiling. Returns whether to flush it.
    pub(super) fn count(&mut self, now: u64) -> bool {
        if now >= self.since + SECOND {
            let is_busy = self.records > FLUSHES_PER_SECOND && now < self.since + 2 * SECOND;
            *self = Self { since: now, records: 0, is_busy };
        }
        let was_promised = self.is_promised();
        self.records += 1;
        self.is_busy |= self.records > FLUSHES_PER_SECOND;
        was_promised
    }
}
