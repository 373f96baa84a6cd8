//! Limits how many calls a model's server, or a caller, has at once over the whole cluster (`docs/src/adr/0033-slots.md`).
//!
//! The [`leader`] keeps all slots and each Service's [`queue`] in memory. A node reports its calls to it, and holds their slots
//! under one lease, which each reply renews. If the lease lapses, the node ends those calls before the leader frees their slots.
//!
//! With a long `viewAgeMax`, a node also has a [`part`] of each limit, which it grants by itself while no leader does. The leader
//! gives those slots to others only while the node lends them, and lets calls that have them finish.

// The simulation drives the public modules.
#[doc(hidden)]
pub mod leader;
mod limits;
#[doc(hidden)]
pub mod local;
mod occupancy;
#[doc(hidden)]
pub mod part;
#[doc(hidden)]
pub mod permit;
mod queue;
mod records;
#[cfg(test)]
mod tests;
#[doc(hidden)]
pub mod wire;

use std::{
    path::PathBuf,
    pin::Pin,
    sync::{Arc, OnceLock, atomic::AtomicBool},
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_util::FutureExt;
use octelium_api::level::Level;
use octelium_consensus::{Freshness, Replica, SealingKey, boot_time_ns, tick, transport::Method};
use parking_lot::Mutex;
use prost::Message;
use tokio::{
    sync::{Notify, oneshot, watch},
    time::{sleep, timeout},
};

use self::{
    leader::Leader,
    local::Local,
    part::Records,
    permit::Permit,
    wire::{Reply, Report},
};
pub use self::{limits::warning, wire::Claim};
use crate::{Views, router::mcp::hash};

/// Long enough for an election, or two, between two renewals.
pub const LEASE: Duration = Duration::from_secs(8);
/// The leader waits this much longer, for clocks that drift and for the node to close its connections.
const MARGIN: Duration = Duration::from_secs(1);
/// A loan outlasts a lease by this much, which is the time that a node has to extend it.
const GRACE: Duration = Duration::from_secs(3);
/// Up to this `viewAgeMax`, which is the default, a part would serve too briefly to be worth keeping from the others.
const PART_ABOVE: Duration = Duration::from_secs(15);
/// The leader keeps a poll for this long if it has no news.
const POLL_WAIT: Duration = Duration::from_millis(500);
const REPLY_WITHIN: Duration = Duration::from_millis(1500);
/// How often a node with calls looks at its lease and its leader.
const TICK: Duration = Duration::from_millis(100);
/// A node without calls only has to tell a new leader so.
const IDLE_TICK: Duration = Duration::from_millis(500);

/// What the calls to a Service are counted under.
pub fn service(uid: &str) -> u64 {
    id(&["service", uid])
}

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
    /// No leader replies, and the node has no part of the limit.
    Unavailable,
    /// The same, because the limit is below the number of nodes.
    Indivisible,
}

/// This node's calls that hold a slot or wait for one, and everybody's while it leads.
#[derive(Default)]
pub struct Slots {
    local: Mutex<Local>,
    changed: watch::Sender<()>,
    leader: Mutex<Option<Leader>>,
    /// The records at this log index.
    opened: Mutex<(u64, Records)>,
    /// The permit's file, once it was read.
    file: OnceLock<PathBuf>,
    unsaved: Notify,
    /// Locked during a save, so that an older permit can't replace a newer one.
    has_save_failed: Mutex<bool>,
    is_stopping: AtomicBool,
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
    pub async fn serve(self: Arc<Self>, replica: Replica, views: Views, data_dir: PathBuf) {
        let file = self.file.get_or_init(|| {
            let file = data_dir.join("slots");
            self.local.lock().permit = Permit::load(&file).unwrap_or_else(|| Permit::unknown(now()));
            file
        });
        let shared = (self.clone(), views.freshness.clone(), views.sealing.clone());
        replica.serve(Method::Slots, move |replica, from, request| {
            let (slots, freshness, sealing) = shared.clone();
            async move {
                let reply = slots.answer(&replica, &freshness, sealing.as_deref(), from, request).await;
                reply.unwrap_or_default().encode_to_vec()
            }
            .boxed()
        });
        // An earlier run may have lost a report.
        self.local.lock().forget_leader();
        tokio::join!(
            self.report(&replica),
            self.poll(&replica),
            self.watch_lease(&views),
            Box::pin(self.keep_records(&replica, &views, file)),
            self.keep_file(file)
        );
    }

    /// Sends what has changed, one report at a time.
    async fn report(&self, replica: &Replica) {
        let mut changed = self.changed.subscribe();
        loop {
            changed.mark_unchanged();
            let is_idle = self.local.lock().is_empty();
            let leader = replica.leader_and_term().filter(|_| !is_idle || replica.state().level() >= Level::SLOTS);
            let report = self.local.lock().report(leader);
            let pause = if is_idle { tick::aligned(IDLE_TICK) } else { TICK };
            match report {
                Some(report) if self.send(replica, &report).await => {}
                Some(_) => sleep(pause).await,
                None => drop(timeout(pause, changed.changed()).await),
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

    async fn watch_lease(&self, views: &Views) {
        let mut changed = self.changed.subscribe();
        loop {
            changed.mark_unchanged();
            let (is_idle, has_record) = {
                let (mut local, now) = (self.local.lock(), now());
                local.fresh_until = now.saturating_add(views.age_max.saturating_sub(views.freshness.age()));
                local.enforce(now);
                (local.is_empty(), local.has_record())
            };
            if is_idle {
                changed.changed().await.ok();
            } else if has_record {
                timeout(TICK, changed.changed()).await.ok();
            } else {
                sleep(TICK).await;
            }
        }
    }

    /// Returns whether the leader has taken it.
    async fn send(&self, replica: &Replica, report: &Report) -> bool {
        let sent = now();
        let reply = replica.ask_member(report.leader, Method::Slots, report.encode_to_vec(), REPLY_WITHIN).await;
        let reply = reply.and_then(|bytes| Reply::decode(bytes).ok()).unwrap_or_default();
        let mut local = self.local.lock();
        let is_taken = local.apply(report, sent, &reply, now());
        if local.has_unsaved_loan() {
            self.unsaved.notify_one();
        }
        if report.is_whole || !is_taken {
            self.changed.send_replace(());
        }
        is_taken
    }

    /// `None` makes the node report all of its calls again, to whoever leads.
    async fn answer(
        &self,
        replica: &Replica,
        freshness: &Freshness,
        sealing: Option<&SealingKey>,
        from: u64,
        request: Bytes,
    ) -> Option<Reply> {
        let report = Report::decode(request).ok()?;
        let leads = || replica.leader_and_term() == Some((replica.node_id(), report.term));
        let records = || self.records(&replica.state(), sealing);
        let news = {
            let mut leader = self.leader.lock();
            if !leads() {
                return None;
            }
            leader.take_if(|leader| leader.term != report.term);
            let members = || replica.known_members().iter().map(|member| member.id).collect();
            leader.get_or_insert_with(|| Leader::new(report.term, now())).take(
                from,
                &report,
                members,
                &records(),
                now(),
            )?
        };
        if let Some(news) = news {
            timeout(POLL_WAIT, news).await.ok();
        }
        // A leader that was deposed without knowing it has no recent confirmation. The age is read first, because a follower's
        // confirmation must not count.
        let lease = LEASE.saturating_sub(freshness.age());
        let mut leader = self.leader.lock();
        leader.as_mut().filter(|leader| leader.term == report.term && leads())?.reply(
            from,
            &report,
            lease,
            &records(),
            now(),
        )
    }
}

/// Goes on while the machine sleeps.
fn now() -> Duration {
    Duration::from_nanos(boot_time_ns())
}
