//! What a node without a quorum serves from: its state holds only committed entries, and all that are older than its age.

use std::{sync::Arc, time::Duration};

use octelium_consensus::{Outcome, State};

use super::Broken;

/// A state knows the outcomes of at least so many entries.
const REMEMBERED: u64 = 10_000;

#[derive(Default)]
pub struct StoredState {
    /// When any node first showed each higher index, in nanoseconds. That includes all that was acknowledged.
    applied: Vec<(u64, u64)>,
    starts: Vec<(usize, Arc<State>)>,
    furthest: Arc<State>,
    pub broken: Broken,
}

impl StoredState {
    pub fn started(&mut self, node: usize, state: Arc<State>) {
        self.starts.push((node, state));
    }

    pub fn seen(&mut self, node: usize, state: &Arc<State>, age: Duration, now: u64) {
        let index = state.index();
        if index > self.furthest.index() {
            self.furthest = state.clone();
            self.applied.push((now, index));
        }
        let Some((at, missing)) = self.applied.get(self.applied.partition_point(|(_, applied)| *applied <= index))
        else {
            return;
        };
        let ago = Duration::from_nanos(now - at);
        // The node's clock may drift.
        if ago - ago / 1000 > age {
            self.broken.add(|| {
                format!("true age: node {node} has the age {age:?}, and lacks entry {missing} from {ago:?} ago")
            });
        }
    }

    /// Each node must have started with a prefix of the final log, as far as these request IDs tell.
    pub fn ended(&mut self, requests: impl Iterator<Item = String>) {
        for request in requests {
            let index_in = |state: &State| match state.outcome(&request) {
                Some(Outcome::Applied { index }) => Some(*index),
                _ => None,
            };
            let committed = index_in(&self.furthest);
            // A long run has forgotten its first requests.
            let comparable = self.starts.iter().filter(|_| committed.is_some() || self.furthest.index() < REMEMBERED);
            for (node, state) in comparable {
                let stored = index_in(state);
                if stored != committed.filter(|index| *index <= state.index()) {
                    self.broken.add(|| format!("only committed: node {node} started with request {request} at {stored:?}, not {committed:?}"));
                }
            }
        }
    }
}
