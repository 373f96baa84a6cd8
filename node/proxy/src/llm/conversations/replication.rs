//! Keeps each stored response on three nodes: the one that served it, and the first two others in its owner's rendezvous order.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, future::join_all, stream};
use octelium_consensus::{Member, Replica, transport::CONVERSATIONS_BYTES_MAX};
use octelium_http::occupancy::{Occupancy, WhenFull};
use prost::Message;
use tokio::{
    runtime::Handle,
    sync::Semaphore,
    task::JoinSet,
    time::{Instant, interval, timeout},
};

use super::store::{Hash, PutError, Record, Store, hash};

/// How many other nodes get a copy.
const COPIES: usize = 2;
/// How many are asked for one. The order shifts when nodes join.
const ASKED_MAX: usize = 5;
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a caller waits for a slow node while another can stand in for it.
const HEDGE_DELAY: Duration = Duration::from_millis(100);
/// Lookups at other nodes at once. Their results aren't counted against the memory for bodies until they are complete.
const LOOKUPS_MAX: usize = 16;
/// An owner uses only one of so many parts of them.
const LOOKUP_SHARDS: usize = 4;
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
const HANDOVER_BATCH_BYTES: usize = 1 << 20;
const HANDOVERS_MAX: usize = 32;
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, PartialEq, prost::Message)]
struct Request {
    #[prost(bytes = "vec", tag = "1")]
    owner: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    put: Vec<Record>,
    /// Keys, one after the other.
    #[prost(bytes = "vec", tag = "3")]
    get: Vec<u8>,
    /// The one of them whose input is wanted too.
    #[prost(bytes = "vec", tag = "4")]
    with_input: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Reply {
    #[prost(message, repeated, tag = "1")]
    found: Vec<Record>,
    #[prost(bool, tag = "2")]
    lacks_base: bool,
}

/// The result of a lookup.
#[derive(Default)]
pub(super) struct Found {
    pub records: BTreeMap<Hash, Record>,
    /// Whether so many nodes were silent that a missing response may still exist.
    pub is_partial: bool,
}

/// A node's access to the cluster's stored responses.
pub struct Conversations {
    pub(super) store: Arc<Store>,
    replica: Replica,
    /// The control runtime, to which the connections between nodes belong.
    runtime: Handle,
    lookups: [Semaphore; LOOKUP_SHARDS],
}

impl Conversations {
    /// Begins to serve other nodes. It must be called on the control runtime.
    pub fn start(replica: Replica, bytes_max: usize, retention: Duration) -> Arc<Self> {
        let store = Arc::new(Store::new(bytes_max, retention));
        let served = store.clone();
        replica.serve_conversations(move |request| serve(&served, request).unwrap_or_default().encode_to_vec());
        let lookups = std::array::from_fn(|_| Semaphore::new(LOOKUPS_MAX / LOOKUP_SHARDS));
        Arc::new(Self { store, replica, runtime: Handle::current(), lookups })
    }

    /// Frees expired responses until it is stopped.
    pub async fn sweep(self: Arc<Self>) {
        let mut ticks = interval(SWEEP_INTERVAL);
        loop {
            let (now, store) = (ticks.tick().await, self.store.clone());
            tokio::task::spawn_blocking(move || store.sweep(now)).await.ok();
        }
    }

    /// Copies everything to other nodes before this one stops. They may have restarted since they got their copies.
    pub async fn hand_over(&self) {
        let mut shares = BTreeMap::<u64, (Member, Vec<Hash>)>::new();
        for owner in self.store.owners() {
            for peer in self.peers(owner).into_iter().take(COPIES) {
                shares.entry(peer.id).or_insert((peer, Vec::new())).1.push(owner);
            }
        }
        let mut transfers = Vec::new();
        for (peer, owners) in shares.into_values() {
            let transfer = move |owner| self.transfer(peer.clone(), owner).boxed();
            transfers.push(stream::iter(owners).for_each_concurrent(HANDOVERS_MAX, transfer).boxed());
        }
        if timeout(HANDOVER_TIMEOUT, join_all(transfers)).await.is_err() {
            tracing::warn!("not all stored responses could be handed over to other nodes in time");
        }
    }

    async fn transfer(&self, peer: Member, owner: Hash) {
        let mut records = self.store.export(owner, Instant::now()).into_iter().peekable();
        while records.peek().is_some() {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            while let Some(record) = records.next_if(|_| bytes < HANDOVER_BATCH_BYTES) {
                bytes += record.bytes();
                batch.push(record);
            }
            if call(&self.replica, &peer, &put(owner, batch)).await.is_none() {
                return;
            }
        }
    }

    /// The other nodes, in an order on which all nodes agree.
    fn peers(&self, owner: Hash) -> Vec<Member> {
        let mut members = self.replica.known_members();
        members.retain(|member| member.id != self.replica.node_id());
        members.sort_by_cached_key(|member| hash(&[&owner, &member.id.to_be_bytes()]));
        members
    }

    /// Copies a record that this node has stored. `added` is the part that was new here, which is usually all that others lack.
    pub(super) async fn copy(&self, owner: Hash, whole: Record, added: Record) {
        let (requests, mut calls) = (Arc::new([added, whole].map(|record| put(owner, vec![record]))), JoinSet::new());
        for peer in self.peers(owner).into_iter().take(COPIES) {
            let (replica, requests) = (self.replica.clone(), requests.clone());
            let copying = async move {
                let reply = call(&replica, &peer, &requests[0]).await?;
                if reply.lacks_base { call(&replica, &peer, &requests[1]).await } else { Some(reply) }
            };
            calls.spawn_on(copying, &self.runtime);
        }
        while calls.join_next().await.is_some_and(|reply| !matches!(reply, Ok(Some(_)))) {}
        timeout(HEDGE_DELAY, calls.join_next()).await.ok();
    }

    /// Deletes a response on all nodes that can be reached.
    pub(super) async fn delete(&self, owner: Hash, key: Hash) {
        let record = Record { key: key.into(), expires_in_millis: u64::MAX, ..Record::default() };
        self.store.put(owner, &record, Instant::now()).ok();
        let (request, mut calls) = (put(owner, vec![record]), JoinSet::new());
        self.peers(owner).into_iter().for_each(|peer| self.spawn(&mut calls, peer, request.clone()));
        while calls.join_next().await.is_some() {}
    }

    /// Looks up responses, and the input of one of them.
    pub(super) async fn get(&self, owner: Hash, mut keys: Vec<Hash>, with_input: Option<Hash>) -> Found {
        let (mut found, now) = (Found::default(), Instant::now());
        let local =
            keys.iter().filter_map(|&key| Some((key, self.store.get(owner, key, with_input == Some(key), now)?)));
        found.records.extend(local);
        keys.retain(|key| !found.records.contains_key(key));
        if !keys.is_empty() && self.store.bytes_max > 0 {
            let fetching = Box::pin(self.fetch(owner, keys, with_input, &mut found.records));
            found.is_partial = timeout(2 * PEER_TIMEOUT, fetching).await.unwrap_or(true);
        }
        found.records.retain(|_, record| !record.json.is_empty());
        found
    }

    /// Asks one node after the other for what is still missing. Returns [`Found::is_partial`].
    async fn fetch(
        &self,
        owner: Hash,
        mut keys: Vec<Hash>,
        with_input: Option<Hash>,
        records: &mut BTreeMap<Hash, Record>,
    ) -> bool {
        let _permit = self.lookups[usize::from(owner[0]) % LOOKUP_SHARDS].acquire().await;
        let mut peers = self.peers(owner).into_iter().take(ASKED_MAX);
        let (mut calls, mut failures, failures_max) = (JoinSet::new(), 0, peers.len().clamp(1, COPIES));
        while !keys.is_empty() {
            if let Some(peer) = peers.next() {
                let with_input = with_input.map(Vec::from).unwrap_or_default();
                self.spawn(&mut calls, peer, Request { get: keys.concat(), with_input, ..put(owner, Vec::new()) });
            }
            let Ok(next) = timeout(HEDGE_DELAY, calls.join_next()).await else { continue };
            match next.map(|reply| reply.ok().flatten()) {
                None => break,
                Some(None) => failures += 1,
                Some(Some(reply)) => {
                    let keyed = |record: Record| Some((Hash::try_from(&record.key[..]).ok()?, record));
                    records.extend(reply.found.into_iter().filter_map(keyed));
                    keys.retain(|key| !records.contains_key(key));
                }
            }
        }
        failures >= failures_max
    }

    fn spawn(&self, calls: &mut JoinSet<Option<Reply>>, peer: Member, request: Request) {
        let replica = self.replica.clone();
        calls.spawn_on(async move { call(&replica, &peer, &request).await }, &self.runtime);
    }

    pub fn occupancy(&self) -> [Occupancy; 2] {
        let free = self.lookups.iter().map(Semaphore::available_permits).sum();
        [self.store.occupancy(), Occupancy::from_free("conversation_lookups", WhenFull::Wait, free, LOOKUPS_MAX)]
    }
}

fn put(owner: Hash, records: Vec<Record>) -> Request {
    Request { owner: owner.into(), put: records, ..Request::default() }
}

async fn call(replica: &Replica, peer: &Member, request: &Request) -> Option<Reply> {
    Reply::decode(Box::pin(replica.ask_conversations(peer, request.encode_to_vec(), PEER_TIMEOUT)).await?).ok()
}

fn serve(store: &Store, request: bytes::Bytes) -> Option<Reply> {
    let request = Request::decode(request).ok()?;
    let (owner, now, mut reply) = (request.owner.try_into().ok()?, Instant::now(), Reply::default());
    for record in &request.put {
        reply.lacks_base |= store.put(owner, record, now) == Err(PutError::BaseMissing);
    }
    let keys = request.get.as_chunks().0.iter();
    reply.found = keys.filter_map(|key| store.get(owner, *key, request.with_input == key, now)).collect();
    (reply.encoded_len() <= CONVERSATIONS_BYTES_MAX).then_some(reply)
}
