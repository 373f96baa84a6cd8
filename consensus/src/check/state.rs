//! Compares this node's state with the voters', at a log entry that asks all nodes for a digest.
//!
//! A node stops only if most voters agree that it is the one that differs, so a wrong node can't stop the others.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use octelium_api::level::Level;
use openraft::BasicNode;
use parking_lot::Mutex;
use prost::Message;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use super::{CHECK_EVERY, Checks, FAILED_AGAIN_AFTER, SECOND_TRY_AFTER, verdict::names};
use crate::{
    group::STATUS_WITHIN,
    machine,
    replica::Replica,
    state::{Sample, State},
    transport::{
        Method,
        wire::{self, Comparison, Position, Problem, Step},
    },
};

/// A regular digest covers about this much of the state.
const PART_BYTES: u64 = 8 << 20;
/// Within this time after one node's sample, the others ask for none.
const SAMPLE_AGE_MAX: Duration = CHECK_EVERY.saturating_sub(Duration::from_secs(5));
const DIGESTS_KEPT: usize = 4;
/// The others have this long for their digests, and as long again as this node's took.
const DIGESTS_WITHIN: Duration = Duration::from_secs(5);
const ASK_AGAIN_FIRST: Duration = Duration::from_millis(10);
/// Each entry that a node refuses would start a comparison.
const SUSPICION_PAUSE: Duration = Duration::from_millis(500);
/// An asked check waits this long for the digests of a whole state.
const WHOLE_WITHIN: Duration = Duration::from_secs(40);

/// The states that log entries have marked for a comparison, and their digests.
#[derive(Default)]
pub(crate) struct Checkpoints {
    /// Only one waits, since it holds all that has changed since.
    waiting: Mutex<Option<(State, Sample)>>,
    last: Mutex<Option<Marked>>,
    digests: Mutex<BTreeMap<u64, Vec<u8>>>,
    /// The log index of the last one whose comparison has ended.
    compared: watch::Sender<u64>,
    due: Notify,
}

#[derive(Clone, Copy)]
struct Marked {
    at: Instant,
    index: u64,
    turn: u32,
}

impl Checkpoints {
    pub fn offer(&self, state: State, sample: Sample) {
        let mut waiting = self.waiting.lock();
        // Somebody has asked for the whole one.
        if waiting.as_ref().is_none_or(|(_, earlier)| earlier.parts > 1 || sample.parts == 1) {
            *self.last.lock() = Some(Marked { at: Instant::now(), index: state.index(), turn: sample.turn });
            *waiting = Some((state, sample));
        }
        self.due.notify_one();
    }
}

impl Checks {
    /// Has this node compare its history with the voters' now.
    pub fn suspect_difference(&self) {
        self.checkpoints.due.notify_one();
    }
}

/// What the voters' answers say about this node.
#[derive(Debug, PartialEq)]
enum Finding {
    Same,
    /// Those that could tell have no digest of the same entry, or not yet.
    Unknown,
    /// It differs from these nodes, which are too few to decide.
    Disputed(Vec<u64>),
    /// Most voters have another history, or agree on another state.
    Wrong(String),
}

/// One voter's answer.
struct Answer {
    node: u64,
    has_other_history: bool,
    /// Absent if it runs another version.
    digests: Option<BTreeMap<u64, Vec<u8>>>,
}

/// `is_voter` is about this node, and `voters` counts it then.
fn judge(own: Option<(u64, &[u8])>, is_voter: bool, voters: usize, answers: &[Answer]) -> Finding {
    // A single voter may be the wrong one itself.
    let can_overrule = |nodes: &[u64]| nodes.len() > voters / 2 && nodes.len() > 1;

    let mut differing: Vec<u64> = answers.iter().filter(|it| it.has_other_history).map(|it| it.node).collect();
    if can_overrule(&differing) {
        return Finding::Wrong(format!("this node has committed other log entries than {}", names(differing)));
    }

    let mut by_digest = BTreeMap::<&[u8], Vec<u64>>::new();
    for answer in answers.iter().filter(|answer| !answer.has_other_history) {
        if let Some(digest) = own.and_then(|(index, _)| answer.digests.as_ref()?.get(&index)) {
            by_digest.entry(digest).or_default().push(answer.node);
        }
    }
    let agreeing = own.and_then(|(_, digest)| by_digest.remove(digest)).map_or(0, |nodes| nodes.len());
    if let Some((nodes, (index, _))) = by_digest.values().find(|nodes| can_overrule(nodes)).zip(own) {
        let names = names(nodes.iter().copied());
        return Finding::Wrong(format!("after log entry {index}, this node has another state than {names}"));
    }

    differing.extend(by_digest.into_values().flatten());
    let comparable = answers.iter().filter(|answer| answer.digests.is_some()).count();
    match () {
        () if own.is_some() && agreeing + usize::from(is_voter) > voters / 2 => Finding::Same,
        () if !differing.is_empty() => Finding::Disputed(differing),
        () if own.is_some() && agreeing == comparable => Finding::Same,
        () => Finding::Unknown,
    }
}

fn version() -> String {
    format!("{} {}", env!("CARGO_PKG_VERSION"), Level::CURRENT)
}

impl Replica {
    /// The sample for this node's next commit, unless another node has just had one.
    pub(super) fn due_sample(&self) -> Option<Sample> {
        let last = *self.inner.checks.checkpoints.last.lock();
        if last.is_some_and(|last| last.at.elapsed() < SAMPLE_AGE_MAX) {
            return None;
        }

        let state = self.state();
        let parts = self.inner.snapshots.bytes().max(state.footprint() as u64).div_ceil(PART_BYTES).max(1);
        // After a start any part may come first, so that restarts don't keep the later ones from their turn.
        let turn = last.map_or(state.index() as u32, |last| last.turn.wrapping_add(1));
        Some(Sample { turn, parts: u32::try_from(parts).unwrap_or(u32::MAX) })
    }

    pub(crate) fn comparison_with(&self, other: &Position) -> Comparison {
        Comparison {
            contradicts: self.refuse_if(self.contradicts(other)).is_err(),
            position: self.position(),
            version: version(),
            digests: self.inner.checks.checkpoints.digests.lock().clone(),
        }
    }

    /// Waits until the last marked state has been compared.
    pub(super) async fn comparison_ended(&self) {
        let checkpoints = &self.inner.checks.checkpoints;
        let marked = checkpoints.last.lock().map_or(0, |last| last.index);
        let mut compared = checkpoints.compared.subscribe();
        if timeout(WHOLE_WITHIN, compared.wait_for(|compared| *compared >= marked)).await.is_err() {
            let text = format!("its state wasn't compared within {} s", WHOLE_WITHIN.as_secs());
            self.inner.checks.record(Step::State, vec![Problem::new(Step::State, text)]);
        }
    }

    pub(super) async fn keep_comparing(&self) {
        let checks = &self.inner.checks;
        let mut is_disputed = false;
        loop {
            match is_disputed {
                // A voter that comes back may decide it.
                true => drop(timeout(FAILED_AGAIN_AFTER, checks.checkpoints.due.notified()).await),
                false => checks.checkpoints.due.notified().await,
            }

            let began = Instant::now();
            let is_new = self.digest_waiting().await;
            let patience = if is_new { DIGESTS_WITHIN + began.elapsed() } else { Duration::ZERO };
            let (index, finding) = self.compare(Instant::now() + patience).await;
            is_disputed = matches!(finding, Finding::Disputed(_));

            match finding {
                Finding::Wrong(difference) => return self.stop_diverged(&difference).await,
                Finding::Disputed(nodes) => {
                    let text = format!(
                        "its state differs from that of {}, and too few voters agree on which is right",
                        names(nodes)
                    );
                    checks.record(Step::State, vec![Problem::new(Step::State, text)]);
                }
                // An old digest proves nothing new, but may end a dispute.
                Finding::Same if is_new || checks.has_failed(Step::State) => {
                    checks.record(Step::State, Vec::new());
                }
                Finding::Unknown if is_new => self.ask_for_sample().await,
                Finding::Same | Finding::Unknown => {}
            }

            checks.checkpoints.compared.send_replace(index);
            if !is_new {
                sleep(SUSPICION_PAUSE).await;
            }
        }
    }

    /// The others have started since the last sample, or passed it over with a snapshot.
    async fn ask_for_sample(&self) {
        let checks = &self.inner.checks;
        if timeout(SECOND_TRY_AFTER, checks.checkpoints.due.notified()).await.is_ok() {
            return checks.checkpoints.due.notify_one();
        }
        *checks.checkpoints.last.lock() = None;
        checks.commit_now.notify_one();
    }

    /// Returns whether a state was waiting for its digest.
    async fn digest_waiting(&self) -> bool {
        let checkpoints = &self.inner.checks.checkpoints;
        let Some((state, sample)) = checkpoints.waiting.lock().take() else { return false };
        let index = state.index();
        let Ok(digest) = machine::blocking(move || state.digest(sample)).await else { return false };

        let mut digests = checkpoints.digests.lock();
        digests.insert(index, digest);
        if digests.len() > DIGESTS_KEPT {
            digests.pop_first();
        }
        true
    }

    /// Compares the newest digest, whose index it returns too. It waits for the voters' digests until `deadline`, or a newer state.
    async fn compare(&self, deadline: Instant) -> (u64, Finding) {
        let checkpoints = &self.inner.checks.checkpoints;
        let own = checkpoints.digests.lock().last_key_value().map(|(index, digest)| (*index, digest.clone()));
        let index = own.as_ref().map_or(0, |(index, _)| *index);

        let mut pause = ASK_AGAIN_FIRST;
        loop {
            let mut voters = self.known_members();
            voters.retain(|member| member.is_voter);
            let is_voter = voters.iter().any(|voter| voter.id == self.inner.node_id);
            let others = voters.iter().filter(|voter| voter.id != self.inner.node_id);
            let answers = join_all(others.map(|voter| self.ask_comparison(voter.id, &voter.address))).await;
            let answers: Vec<_> = answers.into_iter().flatten().collect();

            let finding =
                judge(own.as_ref().map(|(index, digest)| (*index, &digest[..])), is_voter, voters.len(), &answers);
            let is_late =
                |answer: &Answer| answer.digests.as_ref().is_some_and(|it| it.range(index..).next().is_none());
            let is_open = matches!(finding, Finding::Unknown | Finding::Disputed(_)) && answers.iter().any(is_late);
            let has_newer = finding == Finding::Unknown && checkpoints.waiting.lock().is_some();
            if !is_open || has_newer || Instant::now() >= deadline {
                return (index, finding);
            }
            sleep(pause).await;
            pause = (2 * pause).min(SUSPICION_PAUSE);
        }
    }

    async fn ask_comparison(&self, node: u64, address: &str) -> Option<Answer> {
        #[cfg(feature = "simulation")]
        if crate::simulation::is_injected(crate::simulation::InjectedBug::IgnoredDifference) {
            return None;
        }

        let target = Some((node, BasicNode::new(address)));
        let answer =
            self.send(target, Method::Compare, self.position().encode_to_vec(), Instant::now() + STATUS_WITHIN);
        let comparison: Comparison = wire::message(&answer.await?.ok()?).ok()?;
        Some(Answer {
            node,
            has_other_history: comparison.contradicts || self.contradicts(&comparison.position),
            digests: (comparison.version == version()).then_some(comparison.digests),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This node has the digest `a`. Another letter is another digest, `!` another history, `?` no digest, and `-` another version.
    fn judged(is_voter: bool, voters: usize, others: &str) -> &'static str {
        let answer = |(node, letter): (u64, u8)| Answer {
            node,
            has_other_history: letter == b'!',
            digests: (letter != b'-')
                .then(|| letter.is_ascii_alphabetic().then(|| (7, vec![letter])).into_iter().collect()),
        };
        match judge(Some((7, b"a")), is_voter, voters, &Vec::from_iter((1..).zip(others.bytes()).map(answer))) {
            Finding::Same => "same",
            Finding::Unknown => "unknown",
            Finding::Disputed(_) => "disputed",
            Finding::Wrong(_) => "wrong",
        }
    }

    #[test]
    fn a_node_stops_only_if_most_voters_agree_against_it() {
        for (is_voter, voters, others, expected) in [
            (true, 1, "", "same"),
            (true, 3, "ab", "same"),
            (true, 3, "a!", "same"),
            (true, 3, "--", "same"),
            (true, 3, "??", "unknown"),
            (true, 3, "b", "disputed"),
            (true, 3, "!?", "disputed"),
            (true, 3, "bc", "disputed"),
            (true, 3, "bb", "wrong"),
            (true, 3, "!!", "wrong"),
            (true, 5, "abb", "disputed"),
            (true, 5, "aabb", "same"),
            (true, 5, "abbb", "wrong"),
            (false, 1, "b", "disputed"),
            (false, 3, "abb", "wrong"),
        ] {
            assert_eq!(judged(is_voter, voters, others), expected, "{others} of {voters} voters");
        }
    }
}
