//! What a node holds, and whether its memory is flat.

use std::{fmt, fs, time::Duration};

use anyhow::{Result, ensure};

use crate::{gateways::Node, statistics::median};

/// Within half of this, the ring of records, the history and a person's Sessions have reached their bounds.
const JUDGED_FROM: Duration = Duration::from_secs(40 * 60);
/// Room for the allocator, and for bounded stores that take longer to fill: the IDs of changes, spent states of log-ins,
/// and ended MCP sessions.
const GROWTH_MIB_MAX: f64 = 8.0;

/// What the node holds at one moment.
#[derive(Clone, Copy)]
pub struct Sample {
    pub rss_mib: f64,
    /// Without the program's own pages, which the kernel loads and drops as it likes.
    anonymous_mib: f64,
    pub files: usize,
    threads: usize,
}

impl Sample {
    pub fn take(node: &Node) -> Result<Self> {
        let mib = |field| node.process().memory_kib(field).map(|kib| kib / 1024.0);
        let count = |what| fs::read_dir(format!("/proc/{}/{what}", node.pid())).map(Iterator::count);
        let anonymous_mib = mib("RssAnon")? + mib("VmSwap")?;
        Ok(Self { rss_mib: mib("VmRSS")?, anonymous_mib, files: count("fd")?, threads: count("task")? })
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rss_mib, anonymous_mib, files, threads } = self;
        write!(f, "{rss_mib:.1} MiB resident, {anonymous_mib:.1} MiB anonymous, {files} open files, {threads} threads")
    }
}

/// Compares the median of anonymous memory in the last sixth of the run with that in the last sixth of its first half.
pub fn judge(samples: &[Sample], length: Duration) -> Result<()> {
    let anonymous: Vec<_> = samples.iter().map(|sample| sample.anonymous_mib).collect();
    let sixths: Vec<_> = anonymous.chunks(anonymous.len() / 6).map(median).collect();
    let growth = sixths[5] - sixths[2];
    println!("Anonymous MiB, as the median of each sixth: {sixths:.1?}. From the third to the last: {growth:+.1}.");
    if length < JUDGED_FROM {
        println!(
            "Memory isn't judged: in a run of less than {} minutes, stores still fill.",
            JUDGED_FROM.as_secs() / 60
        );
        return Ok(());
    }
    ensure!(growth <= GROWTH_MIB_MAX, "memory grew by {growth:.1} MiB in the second half");
    Ok(())
}
