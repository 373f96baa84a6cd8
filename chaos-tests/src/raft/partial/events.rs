//! The events about nodes that Notifiers would get, read from the leader's view as the control plane reads them.

use std::collections::BTreeMap;

use octelium_consensus::check::{Health, verdicts};
use tokio::time::{Duration, Instant};

use super::{Injected, Run};

/// How long the control plane lets each event stay open before it sends it.
const LOST_AFTER: Duration = Duration::from_secs(30);
const FAILED_AFTER: Duration = Duration::from_secs(15);

#[derive(Default)]
pub struct Events {
    /// Since when each node has had an event that waits so long.
    open: BTreeMap<(usize, Duration), Instant>,
    /// The text of each node's first one.
    pub sent: BTreeMap<usize, String>,
}

impl Events {
    pub async fn read(&mut self, run: &Run, injected: &Injected) {
        let leads = |number: usize| run.replica(number).is_ok_and(|replica| replica.is_leader());
        let Some((leader, _)) =
            run.running().into_iter().find(|(number, _)| !injected.is_down(*number) && leads(*number))
        else {
            return;
        };
        let Ok(asking) = run.at(leader, async |replica| replica.statuses().await) else { return };
        let Ok(statuses) = asking.await else { return };

        let verdicts = verdicts(&statuses);
        let mut world = run.world.lock();
        let earlier = std::mem::take(&mut self.open);
        for (member, status) in &statuses {
            let (patience, text) = match (status, verdicts.get(&member.id)) {
                (Err(error), _) => (LOST_AFTER, error.to_string()),
                (_, Some(verdict)) if !verdict.damage.is_empty() => (Duration::ZERO, verdict.damage.join(". ")),
                (_, Some(verdict)) if verdict.health == Health::Failed => (FAILED_AFTER, verdict.problems.join("; ")),
                _ => continue,
            };
            let Some(number) = world.nodes.iter().position(|node| node.id == member.id) else { continue };

            let since = earlier.get(&(number, patience)).copied().unwrap_or_else(Instant::now);
            self.open.insert((number, patience), since);
            if since.elapsed() >= patience && !self.sent.contains_key(&number) {
                // The folder differs from run to run.
                let text = text.replace(&*world.directory.to_string_lossy(), "");
                world.note(&format!("after {:?}, an event names n{number}: {text}", injected.at.elapsed()));
                self.sent.insert(number, text);
            }
        }
    }
}
