//! What is measured of one node during the run, and its faults at the end.

use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::time::sleep;

use super::{
    NODES, SAMPLES,
    disk::Disk,
    member::Member,
    memory::{self, Sample},
    pools::Pools,
    records::Records,
};

/// Files that may stay open beyond those of a quiet node. Two nodes open up to three connections to each other as they need them.
const SPARE_FILES: usize = 4 + 2 * 3 * (NODES - 1);

pub struct Watch {
    pub disk: Disk,
    records: Records,
    pools: Pools,
    quiet: Sample,
    samples: Vec<Sample>,
}

impl Watch {
    pub fn new(member: &Member) -> Result<Self> {
        let quiet = Sample::take(&member.node)?;
        println!("{} is quiet: {quiet}", member.name);
        Ok(Self {
            disk: Disk::new(&member.directory),
            records: Records::new(&member.directory),
            pools: Pools::default(),
            quiet,
            samples: Vec::new(),
        })
    }

    pub async fn sample(&mut self, member: &Member, elapsed: Duration) -> Result<()> {
        let sample = Sample::take(&member.node)?;
        let minutes = elapsed.as_secs_f64() / 60.0;
        println!("{minutes:5.1} min, {}: {sample}, {}, {} requests", member.name, self.disk, member.requests.get());
        self.samples.push(sample);

        let ends_sixth = self.samples.len().is_multiple_of(SAMPLES as usize / 6);
        if ends_sixth && let Err(error) = self.pools.sample(&member.metrics).await {
            println!("The pools of {} can't be read: {error:#}", member.name);
        }
        self.records.rotate(&member.node).await
    }

    /// Returns a fault unless the node closes its files by the deadline.
    pub async fn await_rest(&self, member: &Member, deadline: Instant) -> Result<Option<String>> {
        member.control.close();
        let files_max = self.quiet.files + SPARE_FILES;
        let mut after = Sample::take(&member.node)?;
        while after.files > files_max && Instant::now() < deadline {
            sleep(Duration::from_secs(1)).await;
            after = Sample::take(&member.node)?;
        }

        let name = &member.name;
        println!("{name} is at rest: {after}");
        let fault = format!("{name}: {} files are still open, {} were at the start", after.files, self.quiet.files);
        Ok((after.files > files_max).then_some(fault))
    }

    /// Stops the node, prints its figures, and returns its faults.
    pub fn judge(self, Member { name, node, requests, .. }: Member, is_long: bool) -> Result<Vec<String>> {
        drop(node);
        let records = self.records.finish()?;
        println!("\n{name}: {} requests to Services left {records} records.", requests.get());

        let mut faults = memory::judge(&self.samples, is_long);
        self.pools.print();
        faults.extend(self.disk.judge(is_long));
        if records != requests.get() {
            faults.push("the records don't match the requests".to_owned());
        }
        Ok(faults.iter().map(|fault| format!("{name}: {fault}")).collect())
    }
}
