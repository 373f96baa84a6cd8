//! Three nodes in front of a pool of model servers: one that fails, their prompt caches, and slots that are scarce.

mod cluster;
mod failing;
mod prefixes;
mod server;
mod slots;

use anyhow::{Context, Result};

use self::cluster::Cluster;
use crate::{Options, gateways::program, table::report::machine};

/// What `--pool` measures.
#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum Part {
    Failing,
    Prefixes,
    Slots,
}

/// Prints the tables to standard output.
pub async fn run(parts: &[Part], options: &Options) -> Result<()> {
    let chosen = |file: &Option<String>, name| file.clone().map_or_else(|| program(name), Ok);
    let programs = [chosen(&options.node_binary, "octelium-node")?, chosen(&options.cli_binary, "octeliumctl")?];
    let directory = tempfile::tempdir()?;
    let cluster = Cluster::start([&programs[0], &programs[1]], directory.path()).await?;
    let wants = |part| parts.is_empty() || parts.contains(&part);
    if wants(Part::Failing) {
        failing::run(&cluster).await.context("a failing endpoint")?;
    }
    if wants(Part::Prefixes) {
        prefixes::run(&cluster, options.rounds).await.context("prompt caches")?;
    }
    if wants(Part::Slots) {
        slots::run(&cluster).await.context("slots")?;
    }
    println!("Hardware: {}.", machine()?);
    Ok(())
}

/// A number that looks random, and is the same in each run (SplitMix64).
fn mix(seed: u64) -> u64 {
    let mut mixed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
