//! Limits how many calls a model's server, or a caller, has at once over the whole cluster (`docs/src/adr/0033-slots.md`).
//!
//! The [`leader`] keeps all slots and each Service's [`queue`] in memory. A node reports its calls to it, and holds their slots
//! under one lease, which each reply renews. If the lease lapses, the node ends those calls before the leader frees their slots.

mod leader;
mod local;
mod queue;
#[cfg(test)]
mod tests;
mod wire;

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_util::FutureExt;
use octelium_api::level::Level;
use octelium_consensus::{Freshness, Replica, boot_time_ns, transport::Method};
use parking_lot::Mutex;
use prost::Message;
use tokio::{
    sync::{oneshot, watch},
    time::{sleep, timeout},
};

pub use self::wire::Claim;
use self::{
    leader::Leader,
    local::Local,
    wire::{Reply, Report},
};
use crate::router::mcp::hash;

/// Long enough for an election, or two, between two renewals.
const LEASE: Duration = Duration::from_secs(8);
/// The leader waits this much longer, for clocks that drift and for the node to close its connections.
const MARGIN: Duration = Duration::from_secs(1);
/// The leader keeps a poll for this long if it has no news.
const POLL_WAIT: Duration = Duration::from_millis(500);
const REPLY_WITHIN: Duration = Duration::from_millis(1500);
/// How often a node with calls looks at its lease and its leader.
const TICK: Duration = Duration::from_millis(100);
/// A node without calls only has to tell a new leader so.
const IDLE_TICK: Duration = Duration::from_millis(500);

/// What the calls to one configuration of a Service are counted under.
pub fn pool(service_uid: &str, config: &str) -> u64 {
    id(&[service_uid, config])
}

/// The same number on every node for these names.
pub fn id(names: &[&str; 2]) -> u64 {
    hash(&names.map(str::as_bytes)) as u64
}

/// Why a call gets no slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The queue has no place for it.
    Full,
    /// No leader replies.
    Unavailable,
}

/// This node's calls that hold a slot or wait for one, and everybody's while it leads.
#[derive(Default)]
pub struct Slots {
    local: Mutex<Local>,
    changed: watch::Sender<()>,
    leader: Mutex<Option<Leader>>,
}

/// A place in the queue, and then a slot. Dropping it frees either.
pub struct Slot {
    slots: Arc<Slots>,
    id: u64,
    decided: oneshot::Receiver<Result<(), Refusal>>,
    /// Its sender is dropped when the lease lapses. `None` once that was seen.
    lease: Option<oneshot::Receiver<()>>,
}

impl Slot {
    /// Waits in the queue.
    ///
    /// # Errors
    /// If the call must not be sent.
    pub async fn granted(mut self) -> Result<Self, Refusal> {
        (&mut self.decided).await.unwrap_or(Err(Refusal::Unavailable)).map(|()| self)
    }

    /// Ready once the slot is about to be given to another call. This one must end at once.
    pub fn poll_lost(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.lease.take_if(|lease| Pin::new(lease).poll(cx).is_ready());
        if self.lease.is_some() { Poll::Pending } else { Poll::Ready(()) }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.local.lock().remove(self.id);
        self.slots.changed.send_replace(());
    }
}

impl Slots {
    /// Puts a call into its queue.
    pub fn claim(self: &Arc<Self>, claim: Claim) -> Slot {
        let ((decide, decided), (holder, lease)) = (oneshot::channel(), oneshot::channel());
        let id = self.local.lock().add(claim, decide, holder, now());
        self.changed.send_replace(());
        Slot { slots: self.clone(), id, decided, lease: Some(lease) }
    }

    /// How many of this node's calls to a [`pool`] hold a slot, and how many wait.
    pub fn count(&self, pool: u64) -> (u64, u64) {
        self.local.lock().count(pool)
    }

    /// Talks to the leader, and answers as the leader. It never returns.
    pub async fn run(self: Arc<Self>, replica: Replica, freshness: Freshness) {
        let slots = self.clone();
        replica.serve(Method::Slots, move |replica, from, request| {
            let (slots, freshness) = (slots.clone(), freshness.clone());
            async move { slots.answer(&replica, &freshness, from, request).await.unwrap_or_default().encode_to_vec() }
                .boxed()
        });
        // An earlier run may have lost a report.
        self.local.lock().forget_leader();
        tokio::join!(self.report(&replica), self.poll(&replica), self.watch_lease());
    }

    /// Sends what has changed, one report at a time.
    async fn report(&self, replica: &Replica) {
        let mut changed = self.changed.subscribe();
        loop {
            changed.mark_unchanged();
            let is_idle = self.local.lock().is_empty();
            let leader = replica.leader_and_term().filter(|_| !is_idle || replica.state().level() >= Level::SLOTS);
            let (report, tick) = (self.local.lock().report(leader), if is_idle { IDLE_TICK } else { TICK });
            match report {
                Some(report) if self.send(replica, &report).await => {}
                Some(_) => sleep(tick).await,
                None => drop(timeout(tick, changed.changed()).await),
            }
        }
    }

    /// Renews the lease, and learns of the slots that other nodes free.
    async fn poll(&self, replica: &Replica) {
        let mut changed = self.changed.subscribe();
        loop {
            changed.mark_unchanged();
            let poll = self.local.lock().poll();
            match poll {
                Some(poll) => drop(self.send(replica, &poll).await),
                None => drop(changed.changed().await),
            }
        }
    }

    async fn watch_lease(&self) {
        let mut changed = self.changed.subscribe();
        loop {
            changed.mark_unchanged();
            if self.local.lock().is_empty() {
                changed.changed().await.ok();
            }
            sleep(TICK).await;
            self.local.lock().enforce(now());
        }
    }

    /// Returns whether the leader has taken it.
    async fn send(&self, replica: &Replica, report: &Report) -> bool {
        let sent = now();
        let reply = replica.ask_member(report.leader, Method::Slots, report.encode_to_vec(), REPLY_WITHIN).await;
        let reply = reply.and_then(|bytes| Reply::decode(bytes).ok()).unwrap_or_default();
        let is_taken = self.local.lock().apply(report, sent, &reply, now());
        if report.is_whole || !is_taken {
            self.changed.send_replace(());
        }
        is_taken
    }

    /// `None` makes the node report all of its calls again, to whoever leads.
    async fn answer(&self, replica: &Replica, freshness: &Freshness, from: u64, request: Bytes) -> Option<Reply> {
        let report = Report::decode(request).ok()?;
        let leads = || replica.leader_and_term() == Some((replica.node_id(), report.term));
        let news = {
            let mut leader = self.leader.lock();
            if !leads() {
                return None;
            }
            leader.take_if(|leader| leader.term != report.term);
            let members = || replica.known_members().iter().map(|member| member.id).collect();
            leader.get_or_insert_with(|| Leader::new(report.term, now())).take(from, &report, members, now())?
        };
        if let Some(news) = news {
            timeout(POLL_WAIT, news).await.ok();
        }
        // A leader that was deposed without knowing it has no recent confirmation. The age is read first, because a follower's
        // confirmation must not count.
        let lease = LEASE.saturating_sub(freshness.age());
        self.leader.lock().as_ref().filter(|leader| leader.term == report.term && leads())?.reply(from, &report, lease)
    }
}

/// Goes on while the machine sleeps.
fn now() -> Duration {
    Duration::from_nanos(boot_time_ns())
}
