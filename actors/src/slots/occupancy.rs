//! How full each target's slots and queue are, for the metrics.

use std::collections::HashSet;

use octelium_http::occupancy::{Occupancy, WhenFull};

use super::{Slots, pool, service};
use crate::router::Routes;

impl Slots {
    /// The leader counts the calls of all nodes. Any other node counts its own, against its part while it grants them.
    pub fn occupancy(&self, routes: &Routes) -> Vec<Occupancy> {
        let (term, part) = {
            let local = self.local.lock();
            (local.term(), local.part_in_use())
        };
        let (mut found, mut seen) = (Vec::new(), HashSet::new());
        for (route, models) in routes.all().flat_map(|route| route.models().map(move |models| (route, models))) {
            for target in models.routes.iter().flat_map(|model| &model.targets) {
                let (pool, max) = (pool(&route.uid, &target.config.name), target.max_concurrent);
                if (max == 0 && models.queue.caller_max == 0) || !seen.insert(pool) {
                    continue;
                }
                let of_all = match &*self.leader.lock() {
                    Some(leader) if Some(leader.term) == term && part.is_none() => {
                        Some(leader.count(service(&route.uid), pool))
                    }
                    _ => None,
                };
                let (held, waiting) = of_all.unwrap_or_else(|| self.count(pool));
                let reading = |name, when_full, used: u64, limit: u32| {
                    Occupancy::new(name, when_full, used as usize, limit as usize)
                        .with_label("octelium.service", &route.reference.name)
                        .with_label("octelium.config", &target.config.name)
                };
                if max > 0 {
                    found.push(reading("slots", WhenFull::Wait, held, part.map_or(max, |part| part.of(max))));
                }
                found.push(reading("slot_queue", WhenFull::Refuse, waiting, models.queue.size));
            }
        }
        found
    }
}
