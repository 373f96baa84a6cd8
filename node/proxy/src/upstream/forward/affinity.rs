//! Keeps a conversation with the endpoint that has its prompt in the cache, unless that endpoint has far more to do than the others.

use std::time::Instant;

use octelium_actors::loads::{self, Load};
use smallvec::SmallVec;

use super::{
    Forwarder,
    destinations::{Destination, Destinations},
};

/// So few calls overload no server, however idle the others are.
const LOAD_TOLERATED: f64 = 2.0;

impl Forwarder {
    /// Moves the overloaded destinations to the end, and keeps the order otherwise.
    pub(super) fn defer_overloaded(
        &self,
        destinations: &mut Destinations<'_>,
        prefix: u64,
        is_usable: impl Fn(&Destination<'_>) -> bool,
    ) {
        let now = Instant::now();
        let measure = |one: &Destination<'_>| match is_usable(one) {
            true => (f64::from(self.loads.at(one.id(), now)), f64::from(one.share.weight)),
            false => (0.0, 0.0),
        };
        let all: SmallVec<_, 8> = destinations.iter().map(|one| (*one, measure(one))).collect();
        let (total, weights) =
            all.iter().fold((0.0, 0.0), |sums, (_, (load, weight))| (sums.0 + load, sums.1 + weight));
        let is_shared = loads::is_shared(prefix);
        let is_over = |(load, weight): (f64, f64)| load > load_max(total, weight / weights, is_shared);
        let ordered =
            [false, true].into_iter().flat_map(|wanted| all.iter().filter(move |one| is_over(one.1) == wanted));
        *destinations = ordered.map(|(destination, _)| *destination).collect();
    }

    /// Counts a call at its destination, for all nodes.
    pub(super) fn count_load(&self, destination: &Destination<'_>, prefix: u64) -> Load {
        self.loads.count(destination.id(), prefix)
    }
}

/// The most of `total` calls that an endpoint with this share has and still takes another.
///
/// Hashing spreads conversations binomially, so two standard deviations above the mean move only a few in a hundred. A prefix that
/// many share will soon be in every cache, and gets no such slack.
fn load_max(total: f64, share: f64, is_shared: bool) -> f64 {
    let mean = total * share;
    if is_shared { mean } else { LOAD_TOLERATED.max(mean + 2.0 * (mean * (1.0 - share)).sqrt()) }
}
