//! Ends `cargo test --workspace` with the number of tests that were skipped, which libtest counts as passed, and
//! says that there are more.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
};

#[path = "../skip.rs"]
#[allow(dead_code, reason = "the other tests use the rest")]
mod skip;

fn main() -> io::Result<()> {
    report_skipped()?;
    println!("These were the quick tests. `.ci/run` also runs those of clusters, the manual and outside programs.");
    Ok(())
}

fn report_skipped() -> io::Result<()> {
    let text = match fs::read_to_string(skip::log()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read?,
    };
    let tests: BTreeMap<_, _> = text.lines().filter_map(|line| line.split_once('\t')).collect();
    println!("\nSkipped tests, which are counted as passed above: {}", tests.len());
    for reason in tests.values().collect::<BTreeSet<_>>() {
        println!("{:5}  {reason}", tests.values().filter(|other| *other == reason).count());
    }
    fs::remove_file(skip::log())
}
