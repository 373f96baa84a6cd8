//! The rounds of a node that leaves. Each passes over its files until none is left, or its time is up.

use std::{
    collections::VecDeque,
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use octelium_consensus::{Member, question::Unanswered, spawn::spawn_blocking};
use octelium_records::{gaps::Data, handover::File};
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use super::{
    ROUND_MIN, on_disk, receipts,
    transfer::{Error, Transfer, move_file},
    wire::{Ending, Order, Outcome, Step, StoreKind, ask_all},
};
use crate::{Control, Inner, reports::last_uses::upkeep};

/// How often a move is tried again that a crash has interrupted.
const RESUME_EVERY: Duration = Duration::from_secs(60);
/// Gives an heir's retention time to make room.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// A round gives up after so many passes in a row that have saved nothing more.
const IDLE_PASSES_MAX: usize = 3;
/// For so long after a round, its removal may still come.
const LEAVING_FOR: Duration = Duration::from_secs(15);

#[derive(Default)]
pub struct Rounds {
    latest: Mutex<Option<Latest>>,
    ordered: Notify,
}

struct Latest {
    order: Order,
    end: Option<(Instant, Outcome)>,
}

impl Rounds {
    pub fn order(&self, order: Order) {
        let mut latest = self.latest.lock();
        if latest.as_ref().is_none_or(|latest| latest.order.round != order.round) {
            *latest = Some(Latest { order, end: None });
            self.ordered.notify_one();
        }
    }

    /// The ID of the latest round, and its outcome once it has ended.
    pub fn latest(&self) -> (u64, Option<Outcome>) {
        let read = |latest: &Latest| (latest.order.round, latest.end.clone().map(|(_, outcome)| outcome));
        self.latest.lock().as_ref().map(read).unwrap_or_default()
    }

    pub fn is_recent(&self) -> bool {
        let is_recent = |latest: &Latest| latest.end.as_ref().is_none_or(|(at, _)| at.elapsed() < LEAVING_FOR);
        self.latest.lock().as_ref().is_some_and(is_recent)
    }

    fn open(&self) -> Option<Order> {
        self.latest.lock().as_ref().filter(|latest| latest.end.is_none()).map(|latest| latest.order.clone())
    }

    fn end(&self, round: u64, outcome: Outcome) {
        if let Some(latest) = self.latest.lock().as_mut().filter(|latest| latest.order.round == round) {
            latest.end = Some((Instant::now(), outcome));
        }
    }
}

/// Only this task moves files, and it never drops a move halfway.
pub async fn serve(control: &Control) {
    let rounds = &control.inner.handover.rounds;
    // A start needs a moment to list its files.
    let mut pause = RETRY_AFTER;
    loop {
        timeout(pause, rounds.ordered.notified()).await.ok(); // either begins the next turn
        pause = RESUME_EVERY.min(2 * pause);
        let Some(order) = rounds.open() else {
            resume(&control.inner).await;
            continue;
        };

        let mut round = Round::new(control, order);
        let outcome = Box::pin(round.run()).await;
        let files = round.moved.load(Relaxed);
        tracing::info!(files, problem = outcome.problem, "this node has handed over records and statistics");
        rounds.end(round.order.round, outcome);
    }
}

/// Completes the moves that have begun, whose files may be at both nodes.
async fn resume(inner: &Arc<Inner>) {
    for kind in [StoreKind::Records, StoreKind::Statistics] {
        for file in files(inner, kind).await {
            if let Some(heir) = file.heir
                && let Err(error) = Box::pin(move_file(inner, kind, file, heir)).await
            {
                tracing::warn!(%error, "the handover of a file can't be completed now");
            }
        }
    }
}

async fn files(inner: &Arc<Inner>, kind: StoreKind) -> VecDeque<File> {
    on_disk(inner, kind, |store| Ok(store.files())).await.unwrap_or_default().into()
}

struct Round<'a> {
    control: &'a Control,
    order: Order,
    deadline: Instant,
    moved: AtomicUsize,
    /// Counts the choices of an heir, so that each gets its turn.
    turn: AtomicUsize,
    /// The first of the present pass.
    failure: Mutex<Option<Error>>,
}

/// The files of one store that a pass has yet to move, and the nodes that still take them.
struct Queue {
    kind: StoreKind,
    files: Mutex<VecDeque<File>>,
    heirs: Mutex<Vec<u64>>,
    failed: AtomicUsize,
}

impl Queue {
    async fn new(inner: &Arc<Inner>, kind: StoreKind, heirs: &[Member]) -> Self {
        let files = Mutex::new(files(inner, kind).await);
        Self { kind, files, heirs: Mutex::new(heirs.iter().map(|heir| heir.id).collect()), failed: 0.into() }
    }

    fn left(&self) -> usize {
        self.files.lock().len() + self.failed.load(Relaxed)
    }
}

impl<'a> Round<'a> {
    fn new(control: &'a Control, order: Order) -> Self {
        let deadline = Instant::now() + order.within();
        Self { control, order, deadline, moved: 0.into(), turn: 0.into(), failure: Mutex::default() }
    }

    fn is_over(&self) -> bool {
        Instant::now() >= self.deadline || self.control.inner.handover.rounds.latest().0 != self.order.round
    }

    async fn run(&mut self) -> Outcome {
        let inner = &self.control.inner;
        let Some(mut heirs) = self.heirs().await else { return Outcome::default() };
        // The wait for a silent member would use up most of a short round.
        self.deadline = self.deadline.max(Instant::now() + ROUND_MIN);

        let mut outcome = self.move_all(&mut heirs).await;
        if self.order.ending() == Ending::Silent || outcome.needs_more_time && self.order.ending() != Ending::Receipt {
            return outcome;
        }

        let uses = self.copy_last_uses(&heirs).await;
        let receipt = receipts::write(inner, uses.is_ok()).await;
        if receipt.remainder.iter().all(|gap| matches!(gap.data(), Data::ArchivedRecords | Data::Content)) {
            outcome = Outcome::default();
        } else if let Err(error) = uses {
            outcome = Outcome::failed(error.to_string());
        }

        if outcome.problem.is_empty() || self.order.ending() == Ending::Receipt {
            ask_all(inner, Some(Step::Receipt(receipt))).await;
        }
        outcome
    }

    /// The members that stay and answer. `None` if there is no other that knows handovers.
    async fn heirs(&self) -> Option<Vec<Member>> {
        let replica = &self.control.inner.store.replica;
        let mut others = ask_all(&self.control.inner, None).await;
        others.retain(|(id, response)| *id != replica.node_id() && !matches!(response, Err(Unanswered::TooOld)));
        others.first()?;
        others.retain(|(id, response)| {
            !self.order.leavers.contains(id) && response.as_ref().is_ok_and(|it| !it.is_leaving())
        });

        let mut heirs = replica.known_members();
        heirs.retain(|member| others.iter().any(|(id, _)| *id == member.id));
        // A drained node is likely to be removed next.
        if heirs.iter().any(|heir| !heir.is_drained) {
            heirs.retain(|heir| !heir.is_drained);
        }
        Some(heirs)
    }

    async fn move_all(&self, heirs: &mut Vec<Member>) -> Outcome {
        let mut fewest = usize::MAX;
        let mut idle_passes = 0;
        loop {
            let left = self.pass(heirs).await;
            let failure = self.failure.lock().take();
            // One more pass takes what has come during the long one.
            if left == 0 && failure.is_none() && (fewest == 0 || self.is_over()) {
                return Outcome::default();
            }
            idle_passes = if left < fewest { 0 } else { idle_passes + 1 };
            fewest = fewest.min(left);

            match failure {
                Some(error) if idle_passes >= IDLE_PASSES_MAX => return Outcome::failed(error.to_string()),
                _ if self.is_over() => {
                    let problem = failure.map_or_else(|| format!("{left} files are left"), |error| error.to_string());
                    return Outcome { problem, needs_more_time: idle_passes == 0 && self.moved.load(Relaxed) > 0 };
                }
                Some(_) => {
                    sleep(RETRY_AFTER).await;
                    *heirs = self.heirs().await.unwrap_or_default();
                }
                None => {}
            }
        }
    }

    /// Returns how many files are left.
    async fn pass(&self, heirs: &[Member]) -> usize {
        let control = self.control.clone();
        let closed = spawn_blocking(move || close_files(&control)).await;
        *self.failure.lock() = closed.unwrap_or_else(|error| Err(error.into())).err().map(Error::Own);

        let records = Queue::new(&self.control.inner, StoreKind::Records, heirs).await;
        let statistics = Queue::new(&self.control.inner, StoreKind::Statistics, heirs).await;
        // Two files move at a time.
        tokio::join!(self.drain(&records), async {
            self.drain(&statistics).await;
            self.drain(&records).await;
        });
        records.left() + statistics.left()
    }

    async fn drain(&self, queue: &Queue) {
        while !self.is_over() {
            let Some(file) = queue.files.lock().pop_front() else { return };
            let moved = match file.heir.or_else(|| self.next_heir(queue)) {
                Some(heir) => Box::pin(move_file(&self.control.inner, queue.kind, file, heir)).await,
                None => Err(Error::NoHeir),
            };
            let Err(error) = moved else {
                self.moved.fetch_add(1, Relaxed);
                continue;
            };

            if let Error::Refused(heir, _) | Error::Unanswered(heir, _) | Error::Busy(heir) = error {
                queue.heirs.lock().retain(|id| *id != heir);
            }
            queue.failed.fetch_add(1, Relaxed);
            self.failure.lock().get_or_insert(error);
        }
    }

    fn next_heir(&self, queue: &Queue) -> Option<u64> {
        let heirs = queue.heirs.lock();
        Some(heirs[self.turn.fetch_add(1, Relaxed).checked_rem(heirs.len())?])
    }

    /// The node keeps its own, since a use that is known twice does no harm.
    async fn copy_last_uses(&self, heirs: &[Member]) -> Result<(), Error> {
        let inner = &self.control.inner;
        let exporting = inner.clone();
        let data = spawn_blocking(move || upkeep::export(&exporting)).await.map_err(io::Error::from)?;
        let name = self.order.round.to_string();

        let mut failure = Error::NoHeir;
        for heir in heirs {
            match (Transfer { inner, heir, kind: StoreKind::LastUses, name: &name, data: &data }).run().await {
                Ok(()) => return Ok(()),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

/// Puts all that the node has into files that can move. It blocks.
fn close_files(control: &Control) -> io::Result<()> {
    let inner = &control.inner;
    inner.handover.arrivals.wait();
    let Some(source) = inner.recent_records() else { return Ok(()) };
    source.flush();

    if let Some(statistics) = &inner.hooks.statistics {
        statistics.merge_now(control);
    }
    source.records().map_or(Ok(()), |records| records.close_now())
}
