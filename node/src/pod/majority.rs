//! Decides whether a pod that hears no leader should get callers: only if the other pods are no better off.

use std::{collections::BTreeMap, time::Duration};

use octelium_k8s::members::{leader::HEARTBEAT_EVERY, objects::Pod};
use tokio::time::Instant;

/// If the record's heartbeat stands still for this long, no leader has a majority.
pub const HEARTBEAT_TIMEOUT: Duration = HEARTBEAT_EVERY.saturating_mul(3);

/// What a pod has seen since it last heard a leader. No two clocks are compared.
#[derive(Default)]
pub struct Outage {
    /// The last count of the record's heartbeat, and when it was read.
    read: Option<(u64, Instant)>,
    changed: Option<Instant>,
    /// Since when nothing has shown a majority.
    quiet_since: Option<Instant>,
    is_lost: bool,
}

/// The result of asking the API server and the other pods once.
pub struct Survey {
    /// `None` if the API server didn't answer. If it hasn't for long, this pod is probably the one that is cut off.
    pub heartbeat: Option<u64>,
    /// Whether another pod reports a majority.
    pub has_majority: bool,
    /// For how long nothing must have shown one.
    pub patience: Duration,
}

impl Outage {
    pub fn is_majority_lost(&mut self, survey: Survey, now: Instant) -> bool {
        if let Some(count) = survey.heartbeat
            && self.read.replace((count, now)).is_some_and(|(last, _)| last != count)
        {
            self.changed = Some(now);
        }
        let is_recent = |then: Instant| now - then < HEARTBEAT_TIMEOUT;
        let stands_still = self.read.is_some_and(|(_, read)| is_recent(read)) && !self.changed.is_some_and(is_recent);
        self.quiet_since = (stands_still && !survey.has_majority).then_some(self.quiet_since.unwrap_or(now));
        // Otherwise two pods that become ready together would each give way to the other.
        self.is_lost = self.quiet_since.is_some_and(|since| self.is_lost || now - since >= survey.patience);
        self.is_lost
    }
}

/// How long the pod `name`, which hasn't caught up since its start, leaves callers to other pods that are ready.
/// `sessions`: how long those may serve Sessions that it has to refuse.
pub fn patience(name: &str, pods: &BTreeMap<String, Pod>, sessions: Duration) -> Duration {
    let Some(own) = pods.get(name) else { return Duration::MAX };
    let ready = pods.iter().filter(|(other, pod)| *other != name && pod.is_ready && !pod.is_terminating);
    // A rolling update would go on, and replace the pods that are known to work.
    let beside = |pod: &Pod| if pod.revision == own.revision { HEARTBEAT_TIMEOUT.max(sessions) } else { Duration::MAX };
    ready.map(|(_, pod)| beside(pod)).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outage() -> impl FnMut(Option<u64>, u64, u64) -> bool {
        let (mut outage, now) = (Outage::default(), Instant::now());
        move |heartbeat, seconds, patience| {
            let survey = Survey { heartbeat, has_majority: false, patience: Duration::from_secs(patience) };
            outage.is_majority_lost(survey, now + Duration::from_secs(seconds))
        }
    }

    #[test]
    fn only_a_recent_change_of_the_heartbeat_shows_a_leader() {
        let mut lost = outage();
        assert!(!lost(None, 0, 0));
        assert!(lost(Some(7), 0, 0), "it may be years old");
        assert!(!lost(Some(8), 1, 0) && !lost(Some(8), 5, 0) && lost(Some(8), 13, 0));
        assert!(lost(None, 17, 0) && !lost(None, 25, 0), "one slow call changes nothing");
    }

    #[test]
    fn a_pod_that_has_waited_stays_ready_until_there_is_a_leader() {
        let mut lost = outage();
        assert!(!lost(Some(7), 0, 12) && !lost(Some(7), 11, 12) && lost(Some(7), 12, 12));
        assert!(lost(Some(7), 13, 3_600) && !lost(Some(8), 14, 0));
    }

    #[test]
    fn a_starting_pod_gives_way_to_ready_ones() {
        let hour = Duration::from_secs(3_600);
        let beside = |is_ready, revision: &str, sessions| {
            let mut pods = BTreeMap::from([("a-0".to_owned(), Pod::default())]);
            let other = pods.entry("a-1".to_owned()).or_default();
            other.is_ready = is_ready;
            other.revision = revision.to_owned();
            patience("a-0", &pods, sessions)
        };
        assert_eq!(beside(false, "old", hour), Duration::ZERO);
        assert_eq!(beside(true, "", Duration::ZERO), HEARTBEAT_TIMEOUT);
        assert_eq!(beside(true, "", hour), hour);
        assert_eq!(beside(true, "old", Duration::ZERO), Duration::MAX);
        assert_eq!(patience("a-0", &BTreeMap::new(), Duration::ZERO), Duration::MAX, "the pods aren't listed yet");
    }
}
