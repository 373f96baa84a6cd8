//! A request id has one effect: however often it is asked for, and of whomever, the answer names the same entry of the log.

use std::collections::BTreeMap;

use super::Broken;

#[derive(Default)]
pub struct OneEffect {
    entries: BTreeMap<String, u64>,
    pub broken: Broken,
}

impl OneEffect {
    /// The request was acknowledged as the entry at `index`.
    pub fn acknowledged(&mut self, request: &str, index: u64) {
        let known = *self.entries.entry(request.to_owned()).or_insert(index);
        if known != index {
            self.broken.add(|| format!("one effect: the request {request} took effect at {known} and at {index}"));
        }
    }
}
