//! No two nodes serve different states, and none accepts a revoked key after `viewAgeMax`.

use std::time::Duration;

use super::{Run, State};

/// The default of `viewAgeMax`.
pub const VIEW_AGE_MAX: Duration = Duration::from_secs(15);

/// How two of these nodes differ, if any do.
pub fn difference(states: &[(usize, &State)]) -> Option<String> {
    let (first, expected) = states.first()?;
    if let Some((other, found)) = states.iter().find(|(_, state)| state.keys != expected.keys) {
        return Some(format!("node {first} accepts the keys {:?}, and node {other} {:?}", expected.keys, found.keys));
    }

    let mut lists = states.iter().filter_map(|(node, state)| Some((node, state.resources.as_ref()?)));
    let (first, expected) = lists.next()?;
    lists.find_map(|(other, found)| {
        let resource = expected.symmetric_difference(found).next()?;
        Some(format!("only one of the nodes {first} and {other} lists {resource}"))
    })
}

/// What was broken.
pub fn broken(run: &Run) -> Vec<String> {
    let mut broken = Vec::new();
    for revocation in &run.revocations {
        let Some(acknowledged) = revocation.acknowledged else { continue };
        for (number, node) in run.nodes.iter().enumerate() {
            let admissions = node.admissions.iter().filter(|(key, _)| *key == revocation.key);
            let delay = admissions.map(|(_, sent)| sent.saturating_sub(acknowledged)).max().unwrap_or_default();
            if delay > VIEW_AGE_MAX {
                broken.push(format!("agreed: node {number} accepted a key {delay:.0?} after its revocation"));
            }
        }
    }

    for (moment, states) in run.states() {
        broken.extend(difference(&states).map(|difference| format!("agreed: {moment}, {difference}")));
    }
    broken
}
