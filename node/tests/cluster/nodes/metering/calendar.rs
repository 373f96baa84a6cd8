//! The date at the nodes, whose clocks libfaketime sets.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};

use chrono::Utc;

pub const JANUARY: &str = "2027-01";
pub const FEBRUARY: &str = "2027-02";
/// The first second of February, in UTC.
const MIDNIGHT_UNIX: i64 = 1_801_440_000;
/// A node's reading of the same clock may be so far ahead.
const MARGIN_MILLIS: i64 = 100;

#[derive(Default)]
pub struct Calendar {
    offset_seconds: AtomicI64,
    is_february: AtomicBool,
}

impl Calendar {
    pub fn set_before_midnight(&self, seconds: i64) {
        self.offset_seconds.store(MIDNIGHT_UNIX - seconds - Utc::now().timestamp(), SeqCst);
    }

    /// The nodes' offset, as libfaketime takes it.
    pub fn offset(&self) -> String {
        format!("{:+}", self.offset_seconds.load(SeqCst))
    }

    /// Whether no node can be in February yet.
    pub fn is_january(&self) -> bool {
        Utc::now().timestamp_millis() + MARGIN_MILLIS < (MIDNIGHT_UNIX - self.offset_seconds.load(SeqCst)) * 1_000
    }

    /// Whether all nodes are known to be in February.
    pub fn is_february(&self) -> bool {
        self.is_february.load(SeqCst)
    }

    pub fn note_february(&self) {
        self.is_february.store(true, SeqCst);
    }
}
