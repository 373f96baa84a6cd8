//! A cluster without a fault raises no event of any type, and every node always passes its own check.

use super::Run;

/// What was broken.
pub fn broken(run: &Run) -> Vec<String> {
    let events = run.events.iter().map(|event| format!("quiet: after {} s: {}", run.seconds(event.at), event.text));
    let checks = run.nodes.iter().enumerate().filter_map(|(number, node)| {
        let mut failed = node.health.iter().filter(|health| !health.is_ok());
        let first = failed.next()?;
        Some(format!("quiet: node {number} wasn't ok in {} listings, first: {}", 1 + failed.count(), first.text))
    });
    events.chain(checks).collect()
}
