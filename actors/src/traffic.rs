//! This node's figures of the last 24 hours: requests, refusals, errors and latency, by Service and tool.
//!
//! Time is cut into steps of three lengths. Workers add to the shortest step in batches. When that ends, it is added to the two
//! longer ones, and a step that has ended is kept in encoded form. So memory has a fixed bound, and a step without requests takes none.

mod step;
mod tally;

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use prost::Message;

pub use self::{
    step::{Cause, OTHER, Row, Source, Step, Table},
    tally::{Ending, Latency, Tally},
};

/// The seconds of a step, and how many such steps are kept.
pub const RESOLUTIONS: [(u64, usize); 3] = [(5, 60), (60, 60), (900, 96)];

/// What workers have counted.
pub struct Traffic {
    tiers: Mutex<[Tier; RESOLUTIONS.len()]>,
    began: Instant,
}

/// The steps of one length. Times are Unix seconds.
#[derive(Default)]
struct Tier {
    open: Table,
    open_since: u64,
    closed: VecDeque<(u64, Arc<[u8]>)>,
}

impl Tier {
    /// Makes the step that `time` is in the open one. The clock may have been set back.
    fn advance(&mut self, time: u64, (seconds, kept): (u64, usize)) {
        let start = time - time % seconds;
        if start != self.open_since && !self.open.is_empty() {
            if self.closed.len() == kept {
                self.closed.pop_front();
            }
            self.closed.push_back((self.open_since, std::mem::take(&mut self.open).close().into()));
        }
        self.open_since = start;
    }
}

impl Default for Traffic {
    fn default() -> Self {
        Self { tiers: Mutex::default(), began: Instant::now() }
    }
}

impl Traffic {
    /// Lets `count` add requests that have ended at `unix`.
    pub fn add(&self, unix: u64, count: impl FnOnce(&mut Table)) {
        let [shortest, longer @ ..] = &mut *self.tiers.lock();
        if unix - unix % RESOLUTIONS[0].0 != shortest.open_since && !shortest.open.is_empty() {
            for (tier, resolution) in longer.iter_mut().zip(&RESOLUTIONS[1..]) {
                tier.advance(shortest.open_since, *resolution);
                tier.open.absorb(&shortest.open);
            }
        }
        shortest.advance(unix, RESOLUTIONS[0]);
        count(&mut shortest.open);
    }

    /// The steps of one of the [`RESOLUTIONS`] that began at `since` or later, each with a time within it. A step may come in
    /// several parts.
    pub fn steps(&self, resolution: usize, since: u64) -> impl Iterator<Item = (u64, Step)> + use<> {
        let tiers = self.tiers.lock();
        let chosen = tiers.get(resolution);
        let closed: Vec<_> =
            chosen.iter().flat_map(|tier| &tier.closed).filter(|(at, _)| *at >= since).cloned().collect();
        // The longer steps don't have the open short one yet.
        let open =
            chosen.into_iter().chain((resolution > 0).then(|| &tiers[0])).filter(|tier| tier.open_since >= since);
        let open: Vec<_> = open.map(|tier| (tier.open_since, tier.open.to_step())).collect();
        closed.into_iter().filter_map(|(at, bytes)| Some((at, Step::decode(&*bytes).ok()?))).chain(open)
    }

    /// How long it has been counting.
    pub fn age(&self) -> Duration {
        self.began.elapsed()
    }
}

#[cfg(test)]
mod tests;
