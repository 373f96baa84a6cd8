//! A run doesn't pass because nothing happened: each workload still got somewhere in the second half of its time.

use std::collections::BTreeMap;

/// What callers should bring about, by its name. Times are in nanoseconds.
#[derive(Debug, Default)]
pub struct Deeds(BTreeMap<&'static str, Deed>);

#[derive(Debug, Default)]
struct Deed {
    since: u64,
    count: u64,
    last: u64,
}

impl Deeds {
    pub fn expect(&mut self, names: &[&'static str], now: u64) {
        names.iter().for_each(|name| self.0.entry(name).or_default().since = now);
    }

    pub fn add(&mut self, name: &'static str, now: u64) {
        let deed = self.0.entry(name).or_default();
        (deed.count, deed.last) = (deed.count + 1, now);
    }

    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().map(|(name, deed)| (*name, deed.count))
    }

    /// What was broken, if the faults have ended at `end`.
    pub fn broken(&self, end: u64) -> Vec<String> {
        let idle = self.0.iter().filter(|(_, deed)| deed.count == 0 || deed.last < deed.since.midpoint(end));
        idle.map(|(name, deed)| format!("happened: {} {name}, and none in the second half", deed.count)).collect()
    }
}
