//! One node's stored responses: its sealed store, in the terms that nodes use with each other.
//!
//! A *prefix* is the hash of an input's item and all before it. A copy names the prefix that its receiver should have, and carries
//! only the items after it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use moka::{policy::EvictionPolicy, sync::Cache};
use octelium_consensus::transport::CONVERSATIONS_BYTES_MAX;
use octelium_records::sealed::{self, Entry, Error, Hash, Metadata, hash};

use super::wire::{Record, Reply, Request};

/// The prefix before the first item.
const START: Hash = [0; 16];
const PREFIXES_MAX: u64 = 32_768;
/// After a longer pause, one turn of a conversation is copied whole.
const PREFIXES_LAST: Duration = Duration::from_secs(15 * 60);

/// The latest that it may be now, in milliseconds of Unix time.
pub type Clock = Box<dyn Fn() -> i64 + Send + Sync>;

pub struct Store {
    pub sealed: Arc<sealed::Store>,
    retention_millis: u64,
    clock: Clock,
    /// By owner and prefix: a response whose input begins so, and with how many items.
    prefixes: Cache<(Hash, Hash), (Hash, usize)>,
    is_failing: AtomicBool,
}

impl Store {
    pub fn new(sealed: Arc<sealed::Store>, retention: Duration, clock: Clock) -> Self {
        let prefixes = Cache::builder()
            .max_capacity(PREFIXES_MAX)
            .time_to_live(PREFIXES_LAST)
            .eviction_policy(EvictionPolicy::lru())
            .build();
        let retention_millis = retention.as_millis().try_into().unwrap_or(u64::MAX);
        Self { sealed, retention_millis, clock, prefixes, is_failing: AtomicBool::new(false) }
    }

    pub fn is_on(&self) -> bool {
        self.sealed.bytes_max() > 0
    }

    /// Notes the prefixes of a whole record, and returns it without the items that were known. It needs no disk.
    pub fn note_prefixes(&self, owner: Hash, whole: &Record) -> Record {
        let mut prefixes = vec![START];
        for (index, item) in whole.items.iter().enumerate() {
            prefixes.push(hash(&[&prefixes[index], item]));
        }
        let known = prefixes.iter().rposition(|prefix| self.prefixes.contains_key(&(owner, *prefix))).unwrap_or(0);
        for (items, prefix) in prefixes.iter().enumerate().skip(known.max(1)) {
            self.prefixes.insert((owner, *prefix), (whole.name(), items));
        }
        let (key, json, items) = (whole.key.clone(), whole.json.clone(), whole.items[known..].to_vec());
        Record { key, json, base: prefixes[known].into(), items, ..*whole }
    }

    /// Answers a request of this node or another. It waits for the disk.
    pub fn answer(&self, request: &Request, is_from_peer: bool) -> Reply {
        let Ok(owner) = Hash::try_from(&request.owner[..]) else { return Reply::default() };
        self.try_answer(owner, request, is_from_peer).unwrap_or_else(|error| {
            self.report(&error);
            Reply { has_failed: true, ..Reply::default() }
        })
    }

    fn try_answer(&self, owner: Hash, request: &Request, is_from_peer: bool) -> Result<Reply, Error> {
        let (now, mut reply) = ((self.clock)(), Reply::default());
        for record in &request.put {
            let Some(whole) = self.completed(owner, record, now)? else {
                reply.lacks_base = true;
                continue;
            };
            reply.is_refused |= !self.put(owner, &whole, now)?;
            if is_from_peer {
                self.note_prefixes(owner, &whole);
            }
        }
        let names = request.get.as_chunks::<16>().0;
        reply.found = match request.wants_only_tombstones {
            true => self.sealed.tombstones(owner, names)?.iter().map(|tombstone| record(tombstone, now)).collect(),
            false => self.read(owner, names, &request.with_input, now)?,
        };
        if !request.offered.is_empty() && self.is_on() {
            let offered = request.offered.iter().map(|offered| self.metadata(owner, offered, now));
            let offered: Vec<_> = offered.filter(|metadata| metadata.expires_millis > now).collect();
            reply.wanted = self.sealed.wanted(owner, &offered)?.concat();
        }
        Ok(reply)
    }

    /// A page of an owner's responses as [`Request::offered`] has them, from new to old, and where the next one begins.
    pub fn offers(&self, owner: Hash, before: (i64, Hash), limit: usize) -> Result<(Vec<Record>, (i64, Hash)), Error> {
        let (now, place) = ((self.clock)(), |metadata: &Metadata| (metadata.created_millis, metadata.name));
        let page = self.sealed.list(Some(owner), now, limit, &|metadata| place(metadata) < before)?;
        let offer = |metadata: &Metadata| {
            let json = if metadata.is_deleted { Bytes::new() } else { Bytes::from_static(b"{}") };
            Record { json, ..record(metadata, now) }
        };
        Ok((page.iter().map(offer).collect(), page.last().map_or(before, place)))
    }

    fn read(&self, owner: Hash, names: &[Hash], with_input: &[u8], now: i64) -> Result<Vec<Record>, Error> {
        let (mut found, mut bytes) = (Vec::new(), 0);
        for name in names {
            if let Some(Entry { metadata, body, parts }) = self.sealed.read(owner, *name, now, with_input == name)? {
                let items = parts.into_iter().map(Bytes::from).collect();
                let record = Record { json: body.into(), items, ..record(&metadata, now) };
                bytes += record.bytes();
                if bytes > CONVERSATIONS_BYTES_MAX {
                    break;
                }
                found.push(record);
            }
        }
        Ok(found)
    }

    /// A record with all its items; `None` if those of its base aren't known here.
    fn completed(&self, owner: Hash, record: &Record, now: i64) -> Result<Option<Record>, Error> {
        let mut whole = record.clone();
        if let Some(base) = Hash::try_from(&record.base[..]).ok().filter(|base| *base != START) {
            let Some((name, items)) = self.prefixes.get(&(owner, base)) else { return Ok(None) };
            let entry = self.sealed.get(owner, name, now)?.filter(|entry| entry.parts.len() >= items);
            let Some(entry) = entry else { return Ok(None) };
            whole.items.splice(0..0, entry.parts.into_iter().take(items).map(Bytes::from));
        }
        Ok(Some(whole))
    }

    /// Returns whether there was room.
    fn put(&self, owner: Hash, whole: &Record, now: i64) -> Result<bool, Error> {
        let items: Vec<&[u8]> = whole.items.iter().map(|item| &item[..]).collect();
        let result = self.sealed.put(&self.metadata(owner, whole, now), &whole.json, &items);
        let is_stored = result.is_ok();
        match result {
            Ok(()) => self.is_failing.store(false, Relaxed),
            Err(Error::TooLarge) => {}
            Err(Error::Full) => self.report(&Error::Full),
            Err(error) => return Err(error),
        }
        Ok(is_stored)
    }

    fn metadata(&self, owner: Hash, record: &Record, now: i64) -> Metadata {
        let expires_in_millis = record.expires_in_millis.min(self.retention_millis.saturating_sub(record.age_millis));
        Metadata {
            owner,
            name: record.name(),
            team: record.team,
            scope: 0,
            created_millis: now.saturating_sub_unsigned(record.age_millis),
            expires_millis: now.saturating_add_unsigned(expires_in_millis),
            log_index: record.log_index,
            is_deleted: record.is_tombstone(),
        }
    }

    /// Logs only the first error since a response was stored.
    fn report(&self, error: &Error) {
        if !self.is_failing.swap(true, Relaxed) {
            let directory = self.sealed.directory().display();
            tracing::warn!(%directory, %error, "this node can't store or read a response: check its disk and `conversationBytesMax`");
        }
    }
}

/// Without its JSON and items.
fn record(metadata: &Metadata, now: i64) -> Record {
    Record {
        key: metadata.name.into(),
        expires_in_millis: metadata.expires_millis.saturating_sub(now).try_into().unwrap_or(0),
        age_millis: now.saturating_sub(metadata.created_millis).try_into().unwrap_or(0),
        team: metadata.team,
        log_index: metadata.log_index,
        ..Record::default()
    }
}
