//! How full a node's caches and queues are, so that growth can be attributed.

use std::collections::BTreeMap;

use anyhow::Result;

use crate::client::Target;

const REQUEST: &str = "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n";
/// Smaller pools explain no memory.
const PRINTED_MIN: f64 = 100.0;

/// The readings of `octelium_pool_used`, by pool.
#[derive(Default)]
pub struct Pools(BTreeMap<String, Vec<f64>>);

impl Pools {
    pub async fn sample(&mut self, metrics: &Target) -> Result<()> {
        let text = metrics.fetch(REQUEST).await?;
        for (pool, used) in text.lines().filter_map(reading) {
            self.0.entry(pool.to_owned()).or_default().push(used);
        }
        Ok(())
    }

    pub fn print(&self) {
        println!("\n| Pool | Used after each sixth |\n|---|---|");
        for (pool, readings) in &self.0 {
            if readings.iter().any(|used| *used >= PRINTED_MIN) {
                println!("| {pool} | {readings:.0?} |");
            }
        }
    }
}

fn reading(line: &str) -> Option<(&str, f64)> {
    let (pool, rest) = line.strip_prefix("octelium_pool_used{octelium_pool=\"")?.split_once('"')?;
    Some((pool, rest.rsplit_once(' ')?.1.parse().ok()?))
}
