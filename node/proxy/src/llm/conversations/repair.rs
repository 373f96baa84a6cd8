//! Restores the copies that other nodes lack.
//!
//! A node offers the keys of what it has to the nodes that should have it too. They reply with those that they want, and with
//! their tombstones, so a deletion spreads in both directions. Erasures are in the log, and each store refuses what they cover.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use octelium_api::Kind;
use octelium_consensus::{Member, State, tick};
use octelium_records::sealed::{Hash, hash};
use tokio::{
    sync::OnceCell,
    time::{Instant, timeout},
};

use super::{
    Conversations,
    replication::COPIES,
    store::Store,
    wire::{Record, Request},
};

/// Between two rounds: as long as the last one took, within these, so that repair leaves time for requests.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Everything is offered again after this, since a running node may have lost a file or gained room.
const FULL_INTERVAL: Duration = Duration::from_secs(600);
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
const PAGE_RESPONSES: usize = 4096;
/// A node that keeps responses in memory gets only so many of each owner's newest.
const IN_MEMORY_RESPONSES: usize = 256;

/// How far the repair of another node is.
#[derive(Default)]
pub struct Progress {
    /// Under what conditions all owners last became pending, and when.
    full: Option<(Conditions, Instant)>,
    pending: BTreeSet<Hash>,
}

/// If these change, a node may lack any response.
#[derive(PartialEq)]
struct Conditions {
    process: Option<u64>,
    /// With their zones.
    members: BTreeMap<u64, String>,
}

impl Conversations {
    /// Repairs other nodes until it is stopped.
    pub async fn repair(self: Arc<Self>) {
        loop {
            let started = Instant::now();
            self.repair_round(false).await;
            tick::sleep(started.elapsed().clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
    }

    /// A last round before this node stops.
    pub async fn hand_over(&self) {
        if timeout(HANDOVER_TIMEOUT, self.repair_round(true)).await.is_err() {
            tracing::warn!("not all stored responses could be handed over to other nodes in time");
        }
    }

    async fn repair_round(&self, is_last: bool) {
        let peers = self.peers(Hash::default());
        let members: BTreeMap<_, _> =
            self.replica.known_members().into_iter().map(|member| (member.id, member.zone)).collect();
        let unconfirmed = mem::take(&mut *self.unconfirmed.lock());
        self.repairs.lock().retain(|id, progress| {
            progress.pending.extend(&unconfirmed);
            members.contains_key(id)
        });
        // A cluster without stored responses sends nothing, and keeps its level.
        if self.store.sealed.bytes() > 0 && self.freshness.has_caught_up() {
            // It takes a pass over all Users.
            let owners = OnceCell::new();
            let mut repairs = Vec::new();
            for peer in &peers {
                repairs.push(self.repair_peer(peer, members.clone(), &owners, is_last));
            }
            join_all(repairs).await;
        }
    }

    async fn repair_peer(
        &self,
        peer: &Member,
        members: BTreeMap<u64, String>,
        owners: &OnceCell<Option<BTreeSet<Hash>>>,
        is_last: bool,
    ) -> Option<()> {
        let process = self.ask(peer, &Request::default()).await?.process;
        let conditions = Conditions { process, members };
        let is_current = self.progress(peer, |progress| {
            progress.full.as_ref().is_some_and(|(then, at)| *then == conditions && at.elapsed() < FULL_INTERVAL)
        });
        // An older node doesn't tell that it has restarted.
        if !is_current || (is_last && process.is_none()) {
            let state = self.replica.state();
            let listing = self.on_disk(Hash::default(), move |store| live_owners(store, &state));
            let owners = owners.get_or_init(|| async { listing.await? }).await.clone()?;
            self.progress(peer, |progress| {
                progress.full = Some((conditions, Instant::now()));
                progress.pending = owners;
            });
        }
        for owner in self.progress(peer, |progress| progress.pending.clone()) {
            let is_holder = self.peers(owner).iter().take(COPIES).any(|holder| holder.id == peer.id);
            if !is_holder || Box::pin(self.repair_owner(peer, owner, process.is_some())).await.is_some() {
                self.progress(peer, |progress| progress.pending.remove(&owner));
            } else {
                // One owner's failure doesn't hold up the others, unless the node is gone.
                self.ask(peer, &Request::default()).await?;
            }
        }
        Some(())
    }

    fn progress<T>(&self, peer: &Member, work: impl FnOnce(&mut Progress) -> T) -> T {
        work(self.repairs.lock().entry(peer.id).or_default())
    }

    /// `None` if it must be tried again.
    async fn repair_owner(&self, peer: &Member, owner: Hash, has_disk: bool) -> Option<()> {
        let limit = if has_disk { PAGE_RESPONSES } else { IN_MEMORY_RESPONSES };
        let mut before = (i64::MAX, Hash::default());
        loop {
            let (offered, next) = self.on_disk(owner, move |store| store.offers(owner, before, limit)).await?.ok()?;
            let is_last = offered.len() < PAGE_RESPONSES;
            // The oldest first, as they would have arrived.
            for key in self.offer(peer, owner, offered).await?.into_iter().rev() {
                let found = self.ask_here(Request::get(owner, &[key], Some(key)).into()).await?.found;
                self.ask(peer, &Request::put(owner, found)).await?;
            }
            if is_last {
                return Some(());
            }
            before = next;
        }
    }

    /// Takes over the peer's tombstones, and returns the keys that it wants.
    async fn offer(&self, peer: &Member, owner: Hash, offered: Vec<Record>) -> Option<Vec<Hash>> {
        let live: Vec<_> = offered.iter().filter(|record| !record.is_tombstone()).map(Record::name).collect();
        let request = Request { offered, ..Request::tombstones(owner, &live) };
        let mut reply = self.ask(peer, &request).await?;
        let wanted = match reply.process {
            Some(_) => reply.wanted.as_chunks::<16>().0.to_vec(),
            // An older node has returned all of them that it has.
            None => {
                let known: BTreeSet<_> = reply.found.iter().map(Record::name).collect();
                request.offered.iter().map(Record::name).filter(|key| !known.contains(key)).collect()
            }
        };
        reply.found.retain(Record::is_tombstone);
        if !reply.found.is_empty() {
            self.ask_here(Request::put(owner, reply.found).into()).await?;
            // This node may have given those responses to a third one.
            self.unconfirmed.lock().insert(owner);
        }
        Some(wanted)
    }
}

/// Nobody can read a deleted User's responses, and an erasure may have freed them at other nodes without naming their owner.
fn live_owners(store: &Store, state: &State) -> Option<BTreeSet<Hash>> {
    let owners: BTreeSet<_> = store.sealed.owners().ok()?.into_iter().collect();
    let live = state.scan(Kind::User).chain(state.scan(Kind::Service));
    Some(live.map(|stored| hash(&[stored.object.uid().as_bytes()])).filter(|owner| owners.contains(owner)).collect())
}
