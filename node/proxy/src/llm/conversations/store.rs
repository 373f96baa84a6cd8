//! One node's stored responses, in memory.
//!
//! A response's input is a linked list of items, each named by the hash of itself and all before it. So the turns of a
//! conversation share their history, whether the caller names it or sends it again, and none depends on an earlier response.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use octelium_http::occupancy::{Occupancy, WhenFull};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::share::{self, Sizes};

/// What an item or a response takes beside its JSON.
const ENTRY_BYTES: usize = 256;
/// The first nodes of an owner's maps.
const OWNER_BYTES: usize = 3072;
/// Stands before the first item.
const START: Hash = [0; 16];

pub type Hash = [u8; 16];

/// All parts but the last must have a fixed length.
pub fn hash(parts: &[&[u8]]) -> Hash {
    let mut context = Context::new(&SHA256);
    parts.iter().for_each(|part| context.update(part));
    *context.finish().as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}

/// A response as it enters or leaves a store. Nodes send it to each other.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Record {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// Empty for a deleted response. That is remembered, so that a late copy can't bring it back.
    #[prost(bytes = "bytes", tag = "2")]
    pub json: Bytes,
    /// The hash of the input before `items`, or empty if these are all.
    #[prost(bytes = "vec", tag = "3")]
    pub base: Vec<u8>,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub items: Vec<Bytes>,
    /// Relative, because the clocks of nodes may differ.
    #[prost(uint64, tag = "5")]
    pub expires_in_millis: u64,
    /// Stands for the team that has made its owner. Nodes below level 14 drop it, and then each owner has a share.
    #[prost(fixed64, optional, tag = "6")]
    pub team: Option<u64>,
}

impl Record {
    pub fn bytes(&self) -> usize {
        self.json.len() + self.items.iter().map(Bytes::len).sum::<usize>()
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PutError {
    #[error("the record has no valid key")]
    Malformed,
    #[error("the beginning of the input isn't stored")]
    BaseMissing,
    #[error("the conversation exceeds half of `conversationBytesMax`")]
    TooLarge,
}

pub struct Store {
    pub bytes_max: usize,
    pub retention: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    partitions: BTreeMap<Hash, Partition>,
    sizes: Sizes<Hash>,
}

/// What one owner has stored.
#[derive(Default)]
struct Partition {
    team: Option<u64>,
    responses: BTreeMap<Hash, Entry>,
    by_use: BTreeMap<u64, Hash>,
    items: BTreeMap<Hash, Item>,
    bytes: usize,
}

struct Entry {
    json: Bytes,
    last_item: Hash,
    expires: Instant,
    /// Its key in `by_use`.
    used: u64,
}

struct Item {
    json: Bytes,
    previous: Hash,
    /// Of itself and all before it.
    total_bytes: usize,
    /// How many items and responses follow it directly.
    references: usize,
}

impl Store {
    pub fn new(bytes_max: usize, retention: Duration) -> Self {
        Self { bytes_max, retention, state: Mutex::default() }
    }

    /// Stores a response, and returns it without the input that was stored already.
    pub fn put(&self, owner: Hash, record: &Record, now: Instant) -> Result<Record, PutError> {
        let key = Hash::try_from(&record.key[..]).map_err(|_| PutError::Malformed)?;
        let mut hashes = vec![Hash::try_from(&record.base[..]).unwrap_or(START)];
        for (index, item) in record.items.iter().enumerate() {
            hashes.push(hash(&[&hashes[index], item]));
        }
        let expires = now + self.retention.min(Duration::from_millis(record.expires_in_millis));
        let share = (self.bytes_max / 2).saturating_sub(OWNER_BYTES);
        let mut state = self.state.lock();
        let known = state.change(owner, |partition| partition.insert(key, record, &hashes, expires, share))?;
        // Whoever has the most makes room, so nobody loses anything to one who has more.
        while let Some((_, largest)) = state.sizes.largest().filter(|_| state.sizes.total() > self.bytes_max) {
            state.change(largest, Partition::evict);
        }
        drop(state);
        let (key, json, items) = (record.key.clone(), record.json.clone(), record.items[known..].to_vec());
        Ok(Record { key, json, base: hashes[known].into(), items, ..*record })
    }

    pub fn get(&self, owner: Hash, key: Hash, with_input: bool, now: Instant) -> Option<Record> {
        let mut state = self.state.lock();
        let partition = state.partitions.get_mut(&owner)?;
        let record = partition.record(key, now, |_| with_input)?;
        partition.touch(key);
        Some(record)
    }

    pub fn owners(&self) -> Vec<Hash> {
        self.state.lock().partitions.keys().copied().collect()
    }

    /// All of an owner's responses, least recently used first. Each leaves out the input that those before it have.
    pub fn export(&self, owner: Hash, now: Instant) -> Vec<Record> {
        let (state, mut seen) = (self.state.lock(), HashSet::new());
        let Some(partition) = state.partitions.get(&owner) else { return Vec::new() };
        partition.by_use.values().filter_map(|key| partition.record(*key, now, |item| seen.insert(item))).collect()
    }

    /// Frees what has expired.
    pub fn sweep(&self, now: Instant) {
        for owner in self.owners() {
            self.state.lock().change(owner, |partition| {
                let expired = partition.responses.iter().filter(|(_, entry)| entry.expires <= now);
                let keys: Vec<_> = expired.map(|(key, _)| *key).collect();
                keys.into_iter().for_each(|key| partition.remove(key));
            });
        }
    }

    pub fn occupancy(&self) -> Occupancy {
        Occupancy::new("conversation_bytes", WhenFull::Evict, self.state.lock().sizes.total(), self.bytes_max)
    }
}

impl State {
    fn change<T>(&mut self, owner: Hash, change: impl FnOnce(&mut Partition) -> T) -> T {
        let mut partition = self.partitions.remove(&owner).unwrap_or_default();
        let party = |partition: &Partition| partition.team.unwrap_or_else(|| share::key(owner));
        if partition.bytes > 0 {
            self.sizes.change(party(&partition), owner, 0, OWNER_BYTES + partition.bytes);
        }
        let result = change(&mut partition);
        if partition.bytes > 0 {
            self.sizes.change(party(&partition), owner, OWNER_BYTES + partition.bytes, 0);
            self.partitions.insert(owner, partition);
        }
        result
    }
}

impl Partition {
    /// `hashes` are those of the record's base and of each of its items. Returns how many of the items were known.
    fn insert(
        &mut self,
        key: Hash,
        record: &Record,
        hashes: &[Hash],
        expires: Instant,
        bytes_max: usize,
    ) -> Result<usize, PutError> {
        let known = hashes.iter().rposition(|hash| *hash == START || self.items.contains_key(hash));
        let known = known.ok_or(PutError::BaseMissing)?;
        let mut total_bytes = self.items.get(&hashes[known]).map_or(0, |item| item.total_bytes);
        let added: usize = record.items[known..].iter().chain([&record.json]).map(weight).sum();
        if total_bytes + added > bytes_max {
            return Err(PutError::TooLarge);
        }
        if self.responses.contains_key(&key) && !record.json.is_empty() {
            return Ok(known);
        }
        self.items.entry(hashes[known]).and_modify(|item| item.references += 1);
        for (index, json) in record.items.iter().enumerate().skip(known) {
            total_bytes += weight(json);
            // Copied, since a slice would keep the whole request alive.
            let item = Item { json: Bytes::copy_from_slice(json), previous: hashes[index], total_bytes, references: 1 };
            self.items.insert(hashes[index + 1], item);
        }
        self.remove(key);
        let (json, last_item) = (Bytes::copy_from_slice(&record.json), hashes[record.items.len()]);
        self.responses.insert(key, Entry { json, last_item, expires, used: 0 });
        self.touch(key);
        self.bytes += added;
        self.team = record.team.or(self.team);
        while self.bytes > bytes_max {
            self.evict();
        }
        Ok(known)
    }

    fn touch(&mut self, key: Hash) {
        let Some(entry) = self.responses.get_mut(&key) else { return };
        self.by_use.remove(&entry.used);
        entry.used = self.by_use.last_key_value().map_or(1, |(last, _)| last + 1);
        self.by_use.insert(entry.used, key);
    }

    fn evict(&mut self) {
        if let Some((_, key)) = self.by_use.pop_first() {
            self.remove(key);
        }
    }

    fn remove(&mut self, key: Hash) {
        let Some(entry) = self.responses.remove(&key) else { return };
        self.by_use.remove(&entry.used);
        self.bytes -= weight(&entry.json);
        let mut hash = entry.last_item;
        while let Some(item) = self.items.get_mut(&hash) {
            item.references -= 1;
            if item.references > 0 {
                break;
            }
            self.bytes -= weight(&item.json);
            let unused = std::mem::replace(&mut hash, item.previous);
            self.items.remove(&unused);
        }
    }

    /// A response with its input, back to the first item that isn't wanted.
    fn record(&self, key: Hash, now: Instant, mut is_wanted: impl FnMut(Hash) -> bool) -> Option<Record> {
        let entry = self.responses.get(&key).filter(|entry| entry.expires > now)?;
        let (mut base, mut items) = (entry.last_item, Vec::new());
        while let Some(item) = self.items.get(&base).filter(|_| is_wanted(base)) {
            items.push(item.json.clone());
            base = item.previous;
        }
        items.reverse();
        let expires_in_millis = (entry.expires - now).as_millis() as u64;
        Some(Record {
            key: key.into(),
            json: entry.json.clone(),
            base: base.into(),
            items,
            expires_in_millis,
            team: self.team,
        })
    }
}

fn weight(json: &Bytes) -> usize {
    ENTRY_BYTES + json.len()
}
