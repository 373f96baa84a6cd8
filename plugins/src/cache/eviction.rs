//! Chooses what leaves a full store.
//!
//! The Service that holds the most gives way, so each can keep an equal share, and one alone can use everything. Within
//! it, a caller that holds more than half replaces its own responses. The oldest response goes first, but each hit, up to
//! three, sends it to the back of the queue instead (the CLOCK algorithm).

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc,
        atomic::{AtomicU8, AtomicU64, Ordering::Relaxed},
    },
};

use super::{key::Digest, share::Holder};

const HITS_MAX: u8 = 3;
/// The most keys that are passed over for one eviction. It bounds how long the lock is held.
const SPARED_MAX: usize = 1024;

/// What one key of the store is charged.
pub(super) struct Charge {
    key: Digest,
    holder: Holder,
    pub bytes: usize,
    hits: AtomicU8,
    /// Its place in its Service's queue.
    place: AtomicU64,
}

impl Charge {
    /// It inherits the hits of the one that it replaces.
    pub fn new(key: Digest, holder: Holder, bytes: usize, replaced: Option<&Self>) -> Arc<Self> {
        let hits = replaced.map_or(0, |replaced| replaced.hits.load(Relaxed)).into();
        Arc::new(Self { key, holder, bytes, hits, place: AtomicU64::new(0) })
    }

    pub fn hit(&self) {
        // A popular response is only read, so that workers don't contend for it.
        if let hits @ ..HITS_MAX = self.hits.load(Relaxed) {
            self.hits.store(hits + 1, Relaxed);
        }
    }
}

/// All charges.
#[derive(Default)]
pub(super) struct Ledger {
    pub bytes: usize,
    last_place: u64,
    services: HashMap<u64, Account>,
    /// The bytes of each Service, and its key.
    by_size: BTreeSet<(usize, u64)>,
}

#[derive(Default)]
struct Account {
    bytes: usize,
    queue: BTreeMap<u64, Arc<Charge>>,
    /// Each caller's bytes.
    callers: HashMap<u64, usize>,
    /// The places in the queue, each behind its caller.
    places: BTreeSet<(u64, u64)>,
}

impl Ledger {
    pub fn add(&mut self, charge: Arc<Charge>) {
        let Holder { service, caller } = charge.holder;
        let account = self.services.entry(service).or_default();
        self.by_size.remove(&(account.bytes, service));
        self.bytes += charge.bytes;
        account.bytes += charge.bytes;
        *account.callers.entry(caller).or_default() += charge.bytes;
        self.by_size.insert((account.bytes, service));
        self.last_place += 1;
        charge.place.store(self.last_place, Relaxed);
        account.places.insert((caller, self.last_place));
        account.queue.insert(self.last_place, charge);
    }

    /// `None` if it was removed before.
    pub fn remove(&mut self, charge: &Charge) -> Option<()> {
        let (Holder { service, caller }, place) = (charge.holder, charge.place.load(Relaxed));
        let account = self.services.get_mut(&service)?;
        account.queue.remove(&place)?;
        account.places.remove(&(caller, place));
        self.by_size.remove(&(account.bytes, service));
        self.bytes -= charge.bytes;
        account.bytes -= charge.bytes;
        if let left @ 1.. = account.callers.remove(&caller)? - charge.bytes {
            account.callers.insert(caller, left);
        }
        if account.queue.is_empty() {
            self.services.remove(&service);
        } else {
            self.by_size.insert((account.bytes, service));
        }
        Some(())
    }

    /// Removes the charge of the next key that has to make room for `holder`; `None` once no more than `bytes_max` are held.
    pub fn evict(&mut self, holder: Holder, bytes_max: usize) -> Option<Digest> {
        let mut spared = 0;
        while self.bytes > bytes_max {
            let charge = self.services.get(&self.by_size.last()?.1)?.oldest(holder.caller)?.clone();
            self.remove(&charge);
            let hits = charge.hits.load(Relaxed);
            if hits == 0 || spared == SPARED_MAX {
                return Some(charge.key);
            }
            charge.hits.store(hits - 1, Relaxed);
            self.add(charge);
            spared += 1;
        }
        None
    }
}

impl Account {
    fn oldest(&self, caller: u64) -> Option<&Arc<Charge>> {
        match self.callers.get(&caller).is_some_and(|bytes| *bytes > self.bytes / 2) {
            true => self.queue.get(&self.places.range((caller, 0)..).next()?.1),
            false => self.queue.values().next(),
        }
    }
}
