//! Measures how far the nodes' clocks are off, warns of it, sets the cluster's clock, and records the counted time.

use std::{
    collections::{BTreeMap, HashMap, hash_map::Entry},
    time::Duration,
};

use tokio::time::{Instant, MissedTickBehavior};

use crate::{
    Control,
    change::{
        clock::{
            Now,
            counted::{record, recorded_unix},
        },
        keys::open_key,
        plan::Actor,
        rejection::Rejection,
        store::Store,
    },
};

const MEASURE_EVERY: Duration = Duration::from_secs(2);
/// Calls to models wait for the first comparison, if the time is in doubt.
const MEASURE_IN_DOUBT_EVERY: Duration = Duration::from_millis(100);
/// A start whose wall clock differs this much from the counted time can't tell which of them is right.
const DOUBT_FROM_SECONDS: u64 = 60;
const RECORD_EVERY_SECONDS: u64 = 5 * 60;
const RECORD_RETRY_AFTER: Duration = Duration::from_secs(60);
/// A wall clock that moves this much against the monotonic one was set.
const JUMP_NANOS: u64 = 1_000_000_000;
const WARN_FROM_MILLIS: u64 = 10_000;
const WARN_EVERY: Duration = Duration::from_secs(60 * 60);

/// In milliseconds; positive if ahead.
pub(crate) struct Skews {
    /// Of each node that tells its time, against the median. A single clock has only the counted time to go by.
    pub of_nodes: BTreeMap<u64, i64>,
    /// Of the median against the counted time, if there are several clocks.
    of_median: Option<i64>,
}

impl Store {
    /// Records the counted time, unless that was done a moment ago.
    pub(crate) async fn renew_time_record(&self) -> Result<(), Rejection> {
        let recorded = recorded_unix(|name| open_key(&self.state(), &self.sealing, name));
        if recorded.is_some_and(|at| at.abs_diff(self.now().counted().unix()) < RECORD_EVERY_SECONDS) {
            return Ok(());
        }
        let actor = Actor { operation: "recordTime".to_owned(), ..Actor::default() };
        let recording = self.change(&actor, |plan| {
            plan.key(record(plan.now(), &self.sealing));
            Ok(())
        });
        recording.await.map(drop)
    }

    pub(crate) async fn measure_skews(&self) -> Skews {
        let before = self.now();
        let mut offsets = self.replica.clock_offsets().await;
        let after = self.now();
        offsets.insert(self.replica.node_id(), 0);
        let (median, counted) = self.counted.compare(offsets.values().copied().collect());
        let is_single = offsets.len() == 1;
        let lead = |now: Now| now.unix_nanos().saturating_sub(now.counted().unix_nanos());
        let members = self.replica.known_members();
        // The only voter serves without the others, so it can't wait for their clocks.
        let is_only_voter = members.iter().all(|member| member.is_voter == (member.id == self.replica.node_id()));
        let ends_doubt = self.views.clock.is_in_doubt() && (is_only_voter || !is_doubtful(after));
        if members.len() <= 1 {
            self.views.clock.set(None);
        } else if (!is_single || ends_doubt) && lead(before).abs_diff(lead(after)) < JUMP_NANOS {
            self.views.clock.set(Some(after.unix_nanos().saturating_add(median.saturating_mul(1_000_000))));
        }
        let reference = if is_single { counted } else { median };
        self.replica.set_clock_skew_millis(reference.saturating_neg());
        Skews {
            of_nodes: offsets.into_iter().map(|(node, offset)| (node, offset.saturating_sub(reference))).collect(),
            of_median: (!is_single).then(|| median.saturating_sub(counted)),
        }
    }
}

/// An outage looks the same as a wall clock that was set.
fn is_doubtful(now: Now) -> bool {
    now.unix().abs_diff(now.counted().unix()) >= DOUBT_FROM_SECONDS
}

impl Control {
    /// Sets the cluster's clock before the first request. Until another member answers, it isn't ahead of the counted time, and
    /// dates nothing if the wall clock contradicts that.
    pub async fn start_cluster_clock(&self) {
        let store = &self.inner.store;
        let now = store.now();
        match is_doubtful(now) {
            true => store.views.clock.guess(now.confirmed().unix_nanos()),
            false => store.views.clock.set(Some(now.confirmed().unix_nanos())),
        }
        if !store.is_quorum_lost() {
            store.measure_skews().await;
        }
    }

    /// Compares the clocks and, on the leader, records the counted time. Goes on until it is dropped.
    pub async fn watch_clocks(self) {
        let store = &self.inner.store;
        let mut tick = tokio::time::interval(MEASURE_EVERY);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // By node; `None` stands for all of them together.
        let mut warned = HashMap::<Option<u64>, Instant>::new();
        let mut record_from = Instant::now();
        loop {
            tick.tick().await;
            if store.replica.is_leader() && Instant::now() >= record_from && store.renew_time_record().await.is_err() {
                record_from = Instant::now() + RECORD_RETRY_AFTER;
            }
            let Skews { of_nodes, of_median } = store.measure_skews().await;
            if store.views.clock.is_in_doubt() {
                tick.reset_after(MEASURE_IN_DOUBT_EVERY);
            }
            warned.retain(|_, at| at.elapsed() < WARN_EVERY);
            let all = of_nodes.into_iter().map(|(node, skew)| (Some(node), skew));
            for (whose, skew) in all.chain(of_median.map(|skew| (None, skew))) {
                let node = whose.map_or_else(|| "all".to_owned(), |node| format!("{node:016x}"));
                let skew_seconds = skew / 1_000;
                if skew.unsigned_abs() < WARN_FROM_MILLIS {
                    if warned.remove(&whose).is_some() {
                        tracing::info!(node, "the clock is right again");
                    }
                } else if let Entry::Vacant(first) = warned.entry(whose) {
                    first.insert(Instant::now());
                    if whose.is_some() && of_median.is_some() {
                        tracing::warn!(
                            node,
                            skew_seconds,
                            "clock skew: this clock differs from those of the other nodes, so tokens expire early or late \
                             there; correct it"
                        );
                    } else {
                        tracing::warn!(
                            node,
                            skew_seconds,
                            "clock skew: the clock differs from cluster time. Correct it, unless the \
                             cluster was stopped for that long. Only what has expired by both times is deleted"
                        );
                    }
                }
            }
        }
    }
}
