//! The nodes without a fault serve keys and commit again in time, and a revocation waits no longer than it must.

use std::time::Duration;

use super::{Attempt, Run, WITHIN};

/// A revocation may wait for this multiple of the time that a large change needs on the wire.
const WIRE_FACTOR: f64 = 1.5;

/// When the last node that should serve began to serve and commit for good.
///
/// # Errors
/// What one of them still fails with.
pub fn since(run: &Run) -> Result<Duration, String> {
    let mut latest = run.began;
    for (number, node) in run.nodes.iter().enumerate().filter(|(_, node)| node.should_serve()) {
        for (what, attempts) in [("serve keys", &node.requests), ("commit", &node.changes)] {
            let since = succeeding_since(run, attempts);
            latest = latest.max(since.map_err(|error| format!("node {number} doesn't {what}: {error:.200}"))?);
        }
    }
    Ok(latest)
}

fn succeeding_since<'a>(run: &Run, attempts: &'a [Attempt]) -> Result<Duration, &'a str> {
    let attempts = &attempts[..attempts.partition_point(|attempt| attempt.ended <= run.began + run.length)];
    if let Some(error) = &attempts.last().ok_or("no answer")?.error {
        return Err(error);
    }

    let last_failure = attempts.iter().rposition(|attempt| attempt.error.is_some());
    Ok(last_failure.map_or(run.began, |position| attempts[position + 1].ended))
}

/// What was broken.
pub fn broken(run: &Run) -> Vec<String> {
    let mut broken = Vec::new();
    if let Err(failure) = since(run) {
        let is_announced = run.nodes.iter().any(|node| !node.is_healthy() && run.events_about(node).next().is_some());
        let silence = if is_announced { "" } else { "no event names the cause, and " };
        broken.push(format!("recovered: after {:?}, {silence}{failure}", run.length));
    }

    let wait_max = run.large_change.as_ref().map_or(WITHIN, |change| change.on_wire.mul_f64(WIRE_FACTOR));
    for revocation in &run.revocations {
        match revocation.acknowledged.map(|acknowledged| acknowledged - revocation.asked) {
            None => broken.push("recovered: no key could be revoked".to_owned()),
            Some(wait) if wait > wait_max => {
                broken.push(format!("recovered: a revocation waited {wait:.0?} (allowed: {wait_max:.0?})"));
            }
            Some(_) => {}
        }
    }

    if let Some(change) = &run.large_change
        && let Some(error) = change.answer.as_ref().map_or(Some("no answer"), |answer| answer.error.as_deref())
    {
        broken.push(format!("recovered: the large change failed: {error:.200}"));
    }
    broken
}
