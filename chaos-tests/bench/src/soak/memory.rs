//! What a node holds, and whether its memory and open files are flat.

use std::{fmt, fs};

use anyhow::Result;

use crate::{gateways::Node, statistics::median};

/// Room for the allocator, and for bounded stores that take longer to fill: spent states of log-ins, and ended MCP sessions.
const GROWTH_MIB_MAX: f64 = 8.0;
/// Connections come and go, so medians differ by a few.
const GROWTH_FILES_MAX: f64 = 8.0;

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

/// Compares medians in the last sixth of the run with those in the last sixth of its first half. Only a long run has faults.
pub fn judge(samples: &[Sample], is_long: bool) -> Vec<String> {
    let fault = |what: &str, figure: fn(&Sample) -> f64, growth_max: f64| {
        let figures: Vec<_> = samples.iter().map(figure).collect();
        let sixths: Vec<_> = figures.chunks(figures.len() / 6).map(median).collect();
        let growth = sixths[5] - sixths[2];
        println!("The median of {what} in each sixth: {sixths:.1?}. From the third to the last: {growth:+.1}.");
        (is_long && growth > growth_max).then(|| format!("{what} grew by {growth:.1} in the second half"))
    };
    let memory = fault("anonymous MiB", |sample| sample.anonymous_mib, GROWTH_MIB_MAX);
    memory.into_iter().chain(fault("open files", |sample| sample.files as f64, GROWTH_FILES_MAX)).collect()
}
