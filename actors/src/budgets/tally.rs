//! The unreported charges to one share. In a sliding window they keep their times, since an outage can outlast the window.

use std::collections::BTreeMap;

use super::backlog::Charge;
use crate::usage::Amount;

/// Charges within one part in so many of a window are kept as one, with the time of the last.
const WINDOW_PARTS: u64 = 16;

pub(super) struct Tally {
    /// Their sum, with the time of the last.
    pub(super) total: Charge,
    /// Those that were still in the window then. Empty for a calendar period.
    recent: BTreeMap<u64, Amount>,
}

impl Tally {
    pub(super) fn new(like: &Charge) -> Self {
        Self { total: Charge { used: 0, ..like.clone() }, recent: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, used: u64, at: u64) {
        self.total.used = self.total.used.saturating_add(used);
        self.total.at = self.total.at.max(at);
        let Some(window) = self.window() else { return };
        self.recent.entry(at / (window / WINDOW_PARTS).max(1)).or_default().add(Amount { used, at });
        self.recent.retain(|_, amount| self.total.at - amount.at < window);
    }

    /// What hasn't left the window.
    pub(super) fn counted(&self, now: u64) -> u64 {
        let Some(window) = self.window() else { return self.total.used };
        let recent = self.recent.values().filter(|amount| now.saturating_sub(amount.at) < window);
        recent.fold(0, |sum, amount| sum.saturating_add(amount.used))
    }

    /// Charges that count the same from now on.
    pub(super) fn charges(&self) -> impl Iterator<Item = Charge> {
        let recent = self.recent.values().map(|&Amount { used, at }| Charge { used, at, ..self.total.clone() });
        recent.chain(self.window().is_none().then(|| self.total.clone()))
    }

    fn window(&self) -> Option<u64> {
        self.total.name.expires_after_ns()
    }
}
