//! Ends `cargo test --workspace` with the number of tests that were skipped, which libtest counts as passed.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
};

#[path = "../skip.rs"]
#[allow(dead_code, reason = "the other tests use the rest")]
mod skip;

fn main() -> io::Result<()> {
    let text = match fs::read_to_string(skip::log()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read?,
    };
    let tests: BTreeMap<_, _> = text.lines().filter_map(|line| line.split_once('\t')).collect();
    println!("\nSkipped tests, which are counted as passed above: {}", tests.len());
    for reason in tests.values().collect::<BTreeSet<_>>() {
        println!("{:5}  {reason}", tests.values().filter(|other| *other == reason).count());
    }
    println!("To install all of their programs and run them, use `.ci/run tests` as root on Debian.\n");
    fs::remove_file(skip::log())
}
