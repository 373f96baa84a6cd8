//! The metrics that only traffic produces keep their names, units, types and labels. `node/tests/cluster/promises.rs` has the others.

use std::{collections::BTreeSet, fs};

use super::metrics;
use crate::protocol::observe;

/// Those of release 0.7.0, a line for each label. `UPDATE=1` writes it: only for a release, and never to make a change pass.
const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/observe/telemetry/promises.txt");

#[test]
fn the_metrics_of_a_release_are_there() {
    let mut found = BTreeSet::new();
    let shared = [
        &metrics::REQUESTS,
        &metrics::OPERATIONS,
        &metrics::ERRORS,
        &metrics::USERS,
        &metrics::CALLS,
        &metrics::STREAMS,
        &metrics::ATTEMPTS,
        &metrics::PLUGINS,
        &metrics::SHADOWS,
        &metrics::MIRRORS,
    ];
    for instrument in shared.into_iter().chain(observe::INSTRUMENTS) {
        for (output, metric) in instrument.outputs {
            let line = |label| format!("{} [{}] {output:?} {{{label}}}\n", metric.name, metric.unit);
            found.extend(instrument.labels.iter().map(line));
        }
    }
    if std::env::var_os("UPDATE").is_some() {
        fs::write(RELEASED, String::from_iter(found.clone())).unwrap();
    }
    let released = fs::read_to_string(RELEASED).unwrap();
    let gone: Vec<_> = released.split_inclusive('\n').filter(|line| !found.contains(*line)).collect();
    assert!(!released.is_empty() && gone.is_empty(), "gone: {gone:#?}");
}
