//! Finds out whether this node is cut off from the log, so that requests don't wait for it.

use octelium_consensus::Freshness;

/// After a pause of its own, a node needs this many looks to hear from a quorum that was never lost.
const LOOKS_MIN: u32 = 4;

pub(super) struct Detector {
    freshness: Freshness,
    index: u64,
    /// Looks in a row that found no quorum.
    looks: u32,
}

impl Detector {
    pub(super) fn new(freshness: Freshness, index: u64) -> Self {
        let looks = if freshness.has_caught_up() { 0 } else { LOOKS_MIN };
        Self { freshness, index, looks }
    }

    pub(super) fn look(&mut self) {
        self.looks = if self.freshness.is_quorum_lost() { self.looks.saturating_add(1) } else { 0 };
    }

    /// A new entry is the first sign of a quorum's return.
    pub(super) fn applied(&mut self, index: u64) {
        if std::mem::replace(&mut self.index, index) < index {
            self.looks = 0;
        }
    }

    pub(super) fn is_suspected(&self) -> bool {
        self.looks > 0
    }

    pub(super) fn is_cut_off(&self) -> bool {
        self.looks >= LOOKS_MIN
    }
}
