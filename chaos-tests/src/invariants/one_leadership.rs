//! A leadership (a term and the node that leads in it) is led by one start of that node: who forgot that it led leads anew.

use std::collections::BTreeMap;

use super::Broken;

#[derive(Default)]
pub struct OneLeadership {
    starts: BTreeMap<(u64, u64), u64>,
    /// The last term in which each node has led.
    led: BTreeMap<u64, u64>,
    pub broken: Broken,
}

impl OneLeadership {
    /// The node was seen to lead in this term, in its `start`-th start.
    pub fn leads(&mut self, term: u64, node: u64, start: u64) {
        self.led.insert(node, term);
        let known = *self.starts.entry((term, node)).or_insert(start);
        if known != start {
            self.broken.add(|| {
                format!("one leadership: node {node:016x} leads in term {term} after starts {known} and {start}")
            });
        }
    }

    /// The node was seen in this term. If it has led in a later one, only openraft's assertion keeps it from leading there again,
    /// and a release has none.
    pub fn is_in(&mut self, term: u64, node: u64) {
        if let Some(led) = self.led.get(&node).filter(|led| **led > term) {
            self.broken
                .add(|| format!("one leadership: node {node:016x} has led in term {led}, and is back in {term}"));
        }
    }
}
