//! Proposes the lease requests of [`Leases`] to the log, and hands granted tokens to waiting requests.
//! Told by: the feed of the replicated state, and the queue of counters that need tokens. Publishes: tokens, in [`LocalCounters`].

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use octelium_consensus::{Freshness, LeaseRequest, Level, Outcome, Replica, boot_time_ns, spawn::boxed, tick};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort, rpc::CallResult};
use tokio::task::{JoinHandle, JoinSet};
use uuid::Uuid;

use super::{
    LOOK_EVERY,
    counters::LocalCounters,
    leases::{GATHER_NS, Leases},
    nanos,
    outage::Detector,
    parts::file::PartsFile,
};
use crate::StateFeed;

/// The shortest time between two lease requests, in which demands are gathered.
const TICK: Duration = Duration::from_millis(5);
/// The pause after a lease request that failed.
const AGAIN_AFTER: Duration = Duration::from_millis(50);
/// A lease request that isn't answered within this time counts as failed.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// How often counters out of use are dropped.
const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// What the actor is told.
pub enum Msg {
    /// The replicated state moved on; answers with its index.
    Follow(RpcReplyPort<u64>),
    /// Some counter needs tokens.
    Wake(RpcReplyPort<()>),
    /// The time for which the actor set its alarm has come.
    Tick,
    /// It is time to look at the quorum and at this node's parts.
    Look,
    /// The outcome of a lease request.
    Answered {
        /// Its number.
        sequence: u64,
        /// Whether it was committed and applied.
        applied: bool,
    },
    /// The node stops: all leases end. Answers once the log knows.
    ReleaseAll(RpcReplyPort<()>),
    /// What is held, for tests and inspection.
    Inspect(RpcReplyPort<Report>),
    /// Fails the actor, to test its supervision.
    #[cfg(test)]
    Fail,
}

/// See [`Msg::Inspect`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Report {
    /// Counters that this node knows.
    pub counters: usize,
    /// Leases that it holds.
    pub leases: usize,
    /// Lease requests that it sent.
    pub requests: u64,
    /// Whether it does nothing more unless it is told something.
    pub idle: bool,
}

/// What the actor needs.
#[derive(Clone)]
pub struct Args {
    /// Where the replicated state comes from.
    pub feed: StateFeed,
    /// Where lease requests go.
    pub replica: Replica,
    /// The node's counters.
    pub counters: Arc<LocalCounters>,
    /// Tells whether there is a quorum.
    pub freshness: Freshness,
    /// Without it, a restart renews the node's parts.
    pub parts_file: Option<Arc<PartsFile>>,
}

/// The actor.
pub struct RateLimiterActor;

/// A message that is sent later.
type Alarm = JoinHandle<Result<(), ractor::MessagingErr<Msg>>>;

/// What the actor keeps.
pub struct OwnState {
    args: Args,
    leases: Leases,
    requests: u64,
    /// Something may be in the queue of the counters.
    woken: bool,
    /// When the lease request in flight was sent.
    sent_at: u64,
    /// No lease request is sent before this time.
    not_before: u64,
    /// Until then, a lease request is sent only for what can't wait. Each is an entry of the log, which costs far more than a demand in it.
    gathers_until: Option<u64>,
    swept_at: u64,
    alarm: Option<(u64, Alarm)>,
    /// Answered once the log knows that no lease is held any more.
    release_reply: Option<RpcReplyPort<()>>,
    /// The node stops, so a new lease would be lost for a whole window.
    is_stopping: bool,
    outage: Detector,
    members: usize,
    /// Whether parts wait for tokens.
    is_paying: bool,
    tasks: JoinSet<()>,
}

impl Actor for RateLimiterActor {
    type Msg = Msg;
    type State = OwnState;
    type Arguments = Args;

    async fn pre_start(&self, _: ActorRef<Msg>, args: Args) -> Result<OwnState, ActorProcessingErr> {
        let (high, low) = Uuid::new_v4().as_u64_pair();
        let leases = Leases::new(args.counters.clone(), args.replica.node_id(), high ^ low);
        let stored = args.feed.borrow().clone();
        let members = args.replica.known_members().len();
        // What was spent before a restart has aged since, unless nobody knows for how long.
        let now = boot_time_ns();
        args.counters.parts.follow(
            stored.grants(),
            members,
            now.checked_sub(nanos(args.freshness.age())).unwrap_or(now),
        );
        let mut tasks = JoinSet::new();
        if let Some(file) = args.parts_file.clone() {
            tasks.spawn(boxed(file.keep()));
        }
        let state = OwnState {
            outage: Detector::new(args.freshness.clone(), stored.index()),
            members,
            is_paying: false,
            tasks,
            args,
            leases,
            requests: 0,
            woken: true,
            sent_at: 0,
            not_before: 0,
            gathers_until: None,
            swept_at: boot_time_ns(),
            alarm: None,
            release_reply: None,
            is_stopping: false,
        };
        state.publish();
        Ok(state)
    }

    async fn post_start(&self, myself: ActorRef<Msg>, state: &mut OwnState) -> Result<(), ActorProcessingErr> {
        crate::follow::start(myself.clone(), state.args.feed.clone(), Msg::Follow);
        wake(myself.clone(), state.args.counters.clone());
        state.arm(&myself);
        myself.send_after(tick::aligned(LOOK_EVERY), || Msg::Look);
        Ok(())
    }

    async fn handle(&self, myself: ActorRef<Msg>, msg: Msg, state: &mut OwnState) -> Result<(), ActorProcessingErr> {
        match msg {
            Msg::Follow(reply) => {
                let index = state.absorb();
                reply.send(index).ok(); // the follower may have stopped waiting; that is no failure
            }
            Msg::Wake(reply) => {
                state.woken = true;
                reply.send(()).ok(); // as above
            }
            Msg::Tick => {
                state.alarm = None;
                state.tick(&myself);
            }
            Msg::Look => {
                // The task that saves the parts ends only by a panic.
                state.tasks.try_join_next().transpose()?;
                state.look();
                // The detector counts looks, so a shorter pause would shorten its wait.
                let pause = if state.outage.is_suspected() { LOOK_EVERY } else { tick::aligned(LOOK_EVERY) };
                myself.send_after(pause, || Msg::Look);
            }
            // The request may have timed out here meanwhile. Its leases are in the state all the same.
            Msg::Answered { applied: true, .. } => {
                state.args.counters.last_request_failed.store(false, Relaxed);
                state.args.counters.is_late.store(false, Relaxed);
                state.absorb();
            }
            Msg::Answered { sequence, applied: false } => {
                state.args.counters.last_request_failed.store(true, Relaxed);
                state.leases.failed(sequence);
                state.not_before = boot_time_ns() + nanos(AGAIN_AFTER);
            }
            Msg::ReleaseAll(reply) => {
                state.leases.release_all();
                state.woken = true;
                state.release_reply = Some(reply);
                state.is_stopping = true;
                state.tick(&myself);
            }
            Msg::Inspect(reply) => {
                reply.send(state.report()).ok(); // as above
            }
            #[cfg(test)]
            Msg::Fail => return Err("asked to fail".into()),
        }
        if (state.leases.has_released_all() || state.args.counters.is_cut_off())
            && let Some(reply) = state.release_reply.take()
        {
            reply.send(()).ok(); // as above
        }
        state.arm(&myself);
        state.publish();
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Msg>, state: &mut OwnState) -> Result<(), ActorProcessingErr> {
        // No answer can come any more: waiting requests don't extend their wait.
        state.args.counters.last_request_failed.store(true, Relaxed);
        state.tasks.shutdown().await;
        Ok(())
    }
}

impl OwnState {
    fn look(&mut self) {
        let (newest, now) = (self.args.feed.borrow().clone(), boot_time_ns());
        self.members = self.args.replica.known_members().len();
        self.outage.look();
        self.args.counters.parts.follow(newest.grants(), self.members, now);
        self.pay(now);
    }

    fn pay(&mut self, now: u64) {
        self.is_paying = !self.is_stopping && self.leases.pay(now);
    }

    /// Updates what requests and metrics read.
    fn publish(&self) {
        // A lone node is its own quorum, however slow.
        self.args.counters.is_cut_off.store(self.members > 1 && self.outage.is_cut_off(), Relaxed);
        let metrics = &self.args.counters.metrics;
        metrics.leases.store(self.leases.held() as u64, Relaxed);
    }

    /// Takes in the newest state; returns its index.
    fn absorb(&mut self) -> u64 {
        let newest = self.args.feed.borrow_and_update().clone();
        let now = boot_time_ns();
        self.outage.applied(newest.index());
        if self.args.counters.parts.is_active() {
            self.args.counters.parts.follow(newest.grants(), self.members, now);
        }
        self.leases.absorb(newest.grants(), now);
        // A request that was in flight may have brought a lease, whose tokens would be lost for a whole window.
        if self.release_reply.is_some() {
            self.leases.release_all();
        }
        if self.is_paying {
            self.pay(now);
        }
        self.woken |= self.gathers_until.is_some() && !self.leases.may_gather(now);
        newest.index()
    }

    fn tick(&mut self, myself: &ActorRef<Msg>) {
        let now = boot_time_ns();
        if let Some(sequence) = self.leases.in_flight()
            && now >= self.sent_at + nanos(ANSWER_WITHIN)
        {
            self.leases.failed(sequence);
        }
        if now >= self.swept_at + nanos(SWEEP_EVERY) {
            self.args.counters.sweep(now);
            self.swept_at = now;
        }
        // Requests would only pile up, and get leases that have expired when they arrive.
        if self.args.counters.is_cut_off() {
            self.not_before = now + nanos(AGAIN_AFTER);
        }
        if now < self.not_before {
            return;
        }
        self.woken = false;
        self.gather(None);
        let newest = self.args.feed.borrow().clone();
        if let Some(request) = self.leases.next_request(newest.grants(), now) {
            self.requests += 1;
            self.args.counters.metrics.requests.fetch_add(1, Relaxed);
            self.sent_at = now;
            self.not_before = now + nanos(TICK);
            self.gather(self.leases.may_gather(now).then_some(now + GATHER_NS));
            send(myself.clone(), self.args.replica.clone(), request);
        }
    }

    fn gather(&mut self, until: Option<u64>) {
        self.gathers_until = until;
        self.args.counters.set_gathering(until.is_some());
    }

    /// Sets the alarm: [`Msg::Tick`] comes when there is something to do, and only then.
    fn arm(&mut self, myself: &ActorRef<Msg>) {
        let due = if self.leases.in_flight().is_some() {
            Some(self.sent_at + nanos(ANSWER_WITHIN))
        } else if self.woken || self.leases.is_busy() {
            Some(self.not_before)
        } else {
            self.gathers_until.or_else(|| self.leases.next_deadline()).map(|at| at.max(self.not_before))
        };
        match (due, &self.alarm) {
            (Some(due), Some((at, _))) if *at == due => return,
            (None, None) => return,
            _ => {}
        }
        if let Some((_, alarm)) = self.alarm.take() {
            alarm.abort();
        }
        self.alarm = due.map(|due| {
            let after = Duration::from_nanos(due.saturating_sub(boot_time_ns()));
            (due, myself.send_after(after, || Msg::Tick))
        });
    }

    fn report(&self) -> Report {
        let idle = self.alarm.is_none() && self.leases.in_flight().is_none() && !self.woken && !self.leases.is_busy();
        Report { counters: self.args.counters.len(), leases: self.leases.held(), requests: self.requests, idle }
    }
}

/// Proposes a lease request and tells the actor its outcome.
fn send(actor: ActorRef<Msg>, replica: Replica, mut request: LeaseRequest) {
    let sequence = request.sequence;
    #[allow(clippy::disallowed_methods, reason = "ends with its answer, after two seconds at the latest")]
    tokio::spawn(boxed(async move {
        let asking = async {
            // An older member would ignore them, and its state would differ.
            if !request.refunds.is_empty() && !Box::pin(replica.try_require(Level::MEMBERS)).await? {
                request.refunds.clear();
            }
            replica.request_leases(request).await
        };
        let asked = tokio::time::timeout(ANSWER_WITHIN, asking).await;
        let applied = matches!(asked, Ok(Ok(Outcome::Applied { .. })));
        if let Ok(Err(error)) = asked {
            tracing::debug!(%error, "a request for rate limit leases failed");
        }
        actor.cast(Msg::Answered { sequence, applied }).ok(); // if the actor ended, its successor makes a new request
    }));
}

/// Tells the actor when counters need tokens: one message at a time, however many counters there are.
fn wake(actor: ActorRef<Msg>, counters: Arc<LocalCounters>) {
    #[allow(clippy::disallowed_methods, reason = "ends with its actor, which is supervised")]
    tokio::spawn(boxed(async move {
        loop {
            counters.wake.notified().await;
            if !matches!(actor.call(Msg::Wake, None).await, Ok(CallResult::Success(()))) {
                // The actor ended: its successor is told instead.
                counters.wake.notify_one();
                return;
            }
        }
    }));
}

#[cfg(test)]
mod tests;
