//! The table of `docs/src/performance.md`: each row measures the node and one peer in turn.

mod checks;
mod contender;
pub mod floor;
mod h2load;
pub mod keys;
pub mod measure;
mod peers;
pub mod report;
mod rows;

use std::time::Instant;

use anyhow::{Result, ensure};
use clap::builder::PossibleValuesParser;

use self::contender::{Program, Setup};
use crate::{Options, gateways::binaries};

pub fn row_names() -> PossibleValuesParser {
    PossibleValuesParser::new(rows::ROWS.iter().map(|row| row.name))
}

/// Prints the table to standard output, and progress to standard error. Fails at the end if a row has failed.
pub async fn run(options: &Options) -> Result<()> {
    let (setup, node, start) = (Setup::new()?, Program::Node(binaries()?), Instant::now());
    let baseline = options.baseline.clone().map(Program::Node);
    let mut lines = Vec::new();
    for row in rows::ROWS.iter().filter(|row| row.is_among(&options.rows)) {
        let other = baseline.clone().unwrap_or(Program::Peer(row.peer));
        let figures = measure::row(row, [&node, &other], &setup, options).await;
        let line = report::Line { row, other, figures };
        eprintln!("{:4} s  {}", start.elapsed().as_secs(), line.progress());
        lines.push(line);
    }
    print!("{}", report::markdown(&node, &lines, options)?);
    ensure!(lines.iter().all(|line| line.figures.is_ok()), "some rows have failed");
    Ok(())
}
