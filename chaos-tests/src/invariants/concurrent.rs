//! A model's server never works on more calls than `maxConcurrent` allows, by its own count.

use std::time::Duration;

/// A call reached the server.
#[derive(Debug, Clone, Copy)]
pub struct Arrival {
    /// In nanoseconds.
    pub at: u64,
    pub node: usize,
    /// The calls that the server then worked on, including this one.
    pub running: usize,
}

/// The most calls at once.
pub fn peak(arrivals: &[Arrival]) -> usize {
    arrivals.iter().map(|arrival| arrival.running).max().unwrap_or(0)
}

/// What was broken.
pub fn broken(arrivals: &[Arrival], cap: usize) -> Vec<String> {
    let sentence = |Arrival { at, node, running }: &Arrival| {
        let at = Duration::from_nanos(*at);
        format!("concurrent: at {at:.3?} a call of node {node} made it {running} calls at once, and {cap} are allowed")
    };
    arrivals.iter().filter(|arrival| arrival.running > cap).take(3).map(sentence).collect()
}
