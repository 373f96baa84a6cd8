//! Each node proves its work again and again, since heartbeats show only that it runs.
//!
//! It commits through the leader and dials its peers anew here, rereads its files in `files`, and compares its state in `state`. Each
//! step repeats by itself, sooner while it fails. A node reports only what it saw. `verdict` reads the reports of all, and names the
//! node that is at fault.

mod files;
mod state;
mod verdict;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::{BoxFuture, join, join_all, join5};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

pub(crate) use self::state::Checkpoints;
pub use self::verdict::{Health, Verdict, verdicts};
use crate::{
    command::{Command, Outcome},
    error::Error,
    group::Member,
    replica::Replica,
    state::Sample,
    transport::wire::{self, Problem, Step},
};

/// The pause after a step has passed. With a failure's second try and an event's delay, people hear of a fault within 90 seconds.
pub const CHECK_EVERY: Duration = Duration::from_secs(45);
/// A step has failed when a second try after this time has too.
const SECOND_TRY_AFTER: Duration = Duration::from_secs(2);
const FAILED_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// An older result counts as a failure, since its step hangs.
const RESULT_AGE_MAX: Duration = Duration::from_secs(180);
/// Greetings that fail, or entries that wait for their commit, are a problem after this time.
const LASTING: Duration = Duration::from_secs(5);
/// Damage that was found is reported for this long.
const DAMAGE_SHOWN_FOR: Duration = Duration::from_mins(10);
const DAMAGE_SHOWN_MAX: usize = 8;
const VERDICTS_EVERY: Duration = Duration::from_secs(10);
const STEPS: [Step; 4] = [Step::State, Step::Files, Step::Dial, Step::Commit];

/// The results of this node's steps, and what has them run early.
#[derive(Default)]
pub(crate) struct Checks {
    results: Mutex<BTreeMap<Step, StepResult>>,
    /// When each was last found, the newest last.
    damage: Mutex<Vec<(Instant, String)>>,
    damage_count: AtomicU64,
    /// Those of all members, while something is amiss.
    verdicts: Mutex<Option<BTreeMap<u64, Verdict>>>,
    has_begun: watch::Sender<bool>,
    cannot_dial: AtomicBool,
    /// When another node last said that it can't dial.
    heard_failed_dial: Mutex<Option<Instant>>,
    dial_now: Notify,
    commit_now: Notify,
    files: tokio::sync::Mutex<files::Cursors>,
    pub checkpoints: Arc<Checkpoints>,
}

struct StepResult {
    at: Instant,
    problems: Vec<Problem>,
}

impl Problem {
    fn new(step: Step, text: String) -> Self {
        Self { step: step.into(), peer: None, text }
    }
}

impl Checks {
    /// Lets the steps run that need the cluster.
    pub fn begin(&self) {
        self.has_begun.send_replace(true);
    }

    pub fn cannot_dial(&self) -> bool {
        self.cannot_dial.load(Relaxed)
    }

    pub fn hear_of_failed_dial(&self) {
        let is_news = !self.has_heard_failed_dial();
        *self.heard_failed_dial.lock() = Some(Instant::now());
        if is_news {
            self.dial_now.notify_one();
        }
    }

    fn has_heard_failed_dial(&self) -> bool {
        self.heard_failed_dial.lock().is_some_and(|heard| heard.elapsed() < VERDICTS_EVERY)
    }

    async fn begun(&self) {
        // The sender lives as long as this.
        self.has_begun.subscribe().wait_for(|has_begun| *has_begun).await.ok();
    }

    fn has_failed(&self, step: Step) -> bool {
        self.results.lock().get(&step).is_some_and(|result| !result.problems.is_empty())
    }

    /// Returns whether the step has passed.
    fn record(&self, step: Step, problems: Vec<Problem>) -> bool {
        let has_passed = problems.is_empty();
        let had_passed = !self.has_failed(step);
        match problems.first() {
            Some(problem) if had_passed => {
                let peer = problem.peer.map(|peer| format!("{peer:016x}"));
                tracing::warn!(?step, peer, problem = problem.text, "this node's self-check fails");
            }
            None if !had_passed => tracing::info!(?step, "this node's self-check passes again"),
            _ => {}
        }

        self.results.lock().insert(step, StepResult { at: Instant::now(), problems });
        has_passed
    }

    /// Runs a step, twice if it fails, and records the result.
    async fn run<F: Future<Output = Vec<Problem>>>(&self, step: Step, attempt: impl Fn() -> F) -> bool {
        let mut problems = attempt().await;
        if !problems.is_empty() {
            sleep(SECOND_TRY_AFTER).await;
            problems = attempt().await;
        }
        self.record(step, problems)
    }
}

/// Waits for a step's next turn. Returns whether `early` has brought it.
async fn pause(has_passed: bool, early: &Notify) -> bool {
    timeout(if has_passed { CHECK_EVERY } else { FAILED_AGAIN_AFTER }, early.notified()).await.is_ok()
}

impl Replica {
    /// Runs this node's self-check until it is dropped. It should begin before [`Self::ready`], which another history would hold up.
    pub fn keep_checking(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let checks = &self.inner.checks;
            let commits = async {
                checks.begun().await;
                loop {
                    pause(self.check_commit().await, &checks.commit_now).await;
                }
            };
            let dials = async {
                checks.begun().await;
                loop {
                    pause(self.check_dials().await, &checks.dial_now).await;
                }
            };
            join5(commits, dials, self.keep_checking_files(), self.keep_comparing(), self.keep_verdicts()).await;
        })
    }

    /// Runs all steps now, on all files. The state is compared as far as the last [`Self::sample_whole_state`] has asked.
    pub fn check_now(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let of_cluster = async {
                if self.reaches_majority().await == Ok(true) && join(self.check_commit(), self.check_dials()).await.0 {
                    self.comparison_ended().await;
                }
            };
            drop(join(of_cluster, self.check_files()).await);
        })
    }

    /// Has every node compare its whole state, if the cluster can commit.
    pub fn sample_whole_state(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if self.reaches_majority().await == Ok(true) {
                // The nodes' own commits tell why this fails.
                self.commit_probe(Some(Sample { turn: 0, parts: 1 })).await.ok();
            }
        })
    }

    async fn check_commit(&self) -> bool {
        self.inner.checks.run(Step::Commit, || async { Vec::from_iter(self.commit_problem().await) }).await
    }

    async fn commit_problem(&self) -> Option<Problem> {
        let text = match self.commit_probe(self.due_sample()).await.err()? {
            Error::NotLeader => "it can't commit: no leader answers it".to_owned(),
            Error::Unknown => "it can't commit: the leader doesn't confirm its entry".to_owned(),
            Error::Behind { at, wanted } => format!("it doesn't get the leader's log: it has entry {at} of {wanted}"),
            error => format!("it can't commit: {}", error.finding()),
        };
        Some(Problem::new(Step::Commit, text))
    }

    /// Commits an entry that changes nothing, and sees it applied here.
    pub(crate) async fn commit_probe(&self, sample: Option<Sample>) -> Result<(), Error> {
        let before = self.state().index();
        let probe = Command { sample, ..Command::new(0, Vec::new()) };
        let Outcome::Applied { index } = self.propose(probe).await? else { return Err(Error::Unknown) };
        self.refuse_if(index <= before)?;

        let at = self.state().index();
        if at < index { Err(Error::Behind { at, wanted: index }) } else { Ok(()) }
    }

    /// Learners dial only the voters, so that the connections don't grow with the square of the nodes.
    async fn check_dials(&self) -> bool {
        let checks = &self.inner.checks;
        let attempt = || async {
            let members = self.known_members();
            let is_voter = members.iter().any(|member| member.id == self.inner.node_id && member.is_voter);
            let peers =
                members.iter().filter(|member| member.id != self.inner.node_id && (is_voter || member.is_voter));

            let problems: Vec<_> =
                join_all(peers.map(|peer| self.dial_problem(peer))).await.into_iter().flatten().collect();
            checks.cannot_dial.store(!problems.is_empty(), Relaxed);
            problems
        };
        checks.run(Step::Dial, attempt).await
    }

    /// A peer that doesn't answer on its present connection either is down or cut off, which greetings and heartbeats tell.
    async fn dial_problem(&self, peer: &Member) -> Option<Problem> {
        self.ask_status(peer).await.ok()?;
        let reason = self.dial(peer.id, &peer.address).await.err()?;
        self.ask_status(peer).await.ok()?;
        Some(Problem { peer: Some(peer.id), ..Problem::new(Step::Dial, format!("new connections fail: {reason}")) })
    }

    /// Reports damage for a while, since its disk may be failing even if the file is whole again.
    pub(crate) fn note_damage(&self, text: String) {
        let checks = &self.inner.checks;
        let mut damage = checks.damage.lock();
        if damage.extract_if(.., |(_, known)| *known == text).count() == 0 {
            tracing::error!(damage = text, "this node has found a damaged file");
            checks.damage_count.fetch_add(1, Relaxed);
        }
        if damage.len() == DAMAGE_SHOWN_MAX {
            damage.remove(0);
        }
        damage.push((Instant::now(), text));
    }

    /// How many damaged files this node has found since its start.
    pub fn damaged_files(&self) -> u64 {
        self.inner.checks.damage_count.load(Relaxed)
    }

    pub(crate) fn check_report(&self) -> wire::Check {
        let checks = &self.inner.checks;
        let unreached = self.inner.contacts.unreached();
        let lasting = unreached.iter().filter(|unreached| unreached.since.elapsed() >= LASTING);
        let mut problems: Vec<_> =
            lasting.map(|it| Problem { peer: Some(it.node), ..Problem::new(Step::Dial, it.reason.clone()) }).collect();
        problems.extend(self.commit_stall_cause().map(|cause| Problem::new(Step::Commit, cause)));

        let results = checks.results.lock();
        problems.extend(results.values().flat_map(|result| result.problems.iter().cloned()));
        // Without commits, no state is due for a comparison.
        let can_commit = problems.iter().all(|problem| problem.step() != Step::Commit);
        for (step, result) in results.iter().filter(|(_, result)| can_commit && result.at.elapsed() > RESULT_AGE_MAX) {
            let text =
                format!("the step `{step:?}` of its self-check hasn't ended for {} s", result.at.elapsed().as_secs());
            problems.push(Problem::new(*step, text.to_lowercase()));
        }

        let oldest = results.values().map(|result| result.at).min().filter(|_| results.len() == STEPS.len());
        let mut damage = checks.damage.lock();
        damage.retain(|(at, _)| at.elapsed() < DAMAGE_SHOWN_FOR);
        wire::Check {
            unreached: unreached.iter().map(|unreached| unreached.node).collect(),
            age_millis: oldest.map(|oldest| u64::try_from(oldest.elapsed().as_millis()).unwrap_or(u64::MAX)),
            problems,
            damage: damage.iter().map(|(_, text)| text.clone()).collect(),
        }
    }

    /// What this leader's entries wait for, if they have done so for a while.
    pub fn commit_stall_cause(&self) -> Option<String> {
        let stall = Some(self.commit_stall()).filter(|stall| *stall >= LASTING)?;
        let committed = self.inner.storage.committed().map_or(0, |committed| committed.index);
        let members = self.known_members();
        let late = members.iter().filter(|member| member.is_voter && member.matched <= committed);

        let how = if self.inner.progress.is_recent() { "are on a slow way to" } else { "don't get through to" };
        Some(format!(
            "it leads, and has committed nothing for {} s: {} KiB of changes {how} {}",
            stall.as_secs(),
            self.uncommitted_bytes().div_ceil(1 << 10),
            verdict::names(late.map(|member| member.id))
        ))
    }

    /// The members' verdicts as this node last knew them. While all is well it asks nobody, and knows only its own.
    pub fn known_health(&self) -> BTreeMap<u64, Health> {
        if let Some(verdicts) = &*self.inner.checks.verdicts.lock() {
            return verdicts.iter().map(|(id, verdict)| (*id, verdict.health)).collect();
        }

        let report = self.check_report();
        let has_passed = report.age_millis.is_some() && report.problems.iter().all(|problem| problem.peer.is_some());
        [(self.inner.node_id, if has_passed { Health::Passed } else { Health::Pending })].into()
    }

    async fn keep_verdicts(&self) {
        let checks = &self.inner.checks;
        loop {
            sleep(VERDICTS_EVERY).await;
            let is_amiss = !self.check_report().problems.is_empty() || checks.has_heard_failed_dial();
            let found = if is_amiss { Some(verdicts(&self.statuses().await)) } else { None };
            *checks.verdicts.lock() = found;
        }
    }
}
