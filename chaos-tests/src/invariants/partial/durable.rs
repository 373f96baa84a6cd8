//! Every node that serves has all that was acknowledged, both under the fault and after all nodes were restarted.

use super::{Run, State};

/// What was broken.
pub fn broken(run: &Run) -> Vec<String> {
    let mut broken = Vec::new();
    for (moment, states) in run.states() {
        let loss =
            |(node, state): &(usize, &State)| Some(format!("durable: {moment}, node {node} {}", lost(run, state)?));
        broken.extend(states.iter().filter_map(loss));
    }
    broken
}

fn lost(run: &Run, state: &State) -> Option<String> {
    let mut revoked = run.revocations.iter().filter(|revocation| revocation.acknowledged.is_some());
    if let Some(revocation) = revoked.find(|revocation| state.keys.contains(revocation.key)) {
        return Some(format!("accepts the revoked key `{}`", revocation.key));
    }

    let resource = run.acknowledged.difference(state.resources.as_ref()?).next()?;
    Some(format!("lacks {resource}, which was acknowledged"))
}
