//! While a node holds no lease to pay with, it admits at most its part of a limit in any window, however often it restarts.

use std::collections::{BTreeMap, VecDeque};

use super::{Admitted, Broken};
use crate::sim::Limit;

pub struct WithinPart {
    part: u64,
    window: u64,
    /// The admissions of each node within the last window.
    times: BTreeMap<usize, VecDeque<u64>>,
    pub broken: Broken,
}

impl WithinPart {
    pub fn new(limit: &Limit, nodes: usize) -> Self {
        Self {
            part: limit.part(nodes),
            window: limit.shortest_window(),
            times: BTreeMap::new(),
            broken: Broken::default(),
        }
    }

    pub fn admitted(&mut self, Admitted { at, node, .. }: Admitted) {
        let times = self.times.entry(node).or_default();
        times.retain(|earlier| at - earlier < self.window);
        times.push_back(at);
        let (admitted, part) = (times.len() as u64, self.part);
        if admitted > part {
            self.broken.add(|| format!("within part: node {node} admitted {admitted} until {at}, of a part of {part}"));
        }
    }

    pub fn may_have_paid(&mut self, node: usize) {
        self.times.remove(&node);
    }
}
