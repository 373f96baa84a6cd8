//! The stored responses of a node, shared by its workers and bounded in bytes.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use moka::{Expiry, ops::compute::Op, sync::Cache};
use octelium_api::control::CacheStats;
use octelium_http::occupancy::{Occupancy, WhenFull};
use parking_lot::Mutex;

use super::{
    entry::{Entry, OVERHEAD_BYTES},
    eviction::{Charge, Ledger},
    flight::Flights,
    invalidation::Generations,
    key::Digest,
    scope::Scope,
    share::{Holder, Limits, Pool},
    stats::Counters,
};

/// The most responses of one key that `Vary` tells apart. The oldest gives way.
const VARIANTS_MAX: usize = 16;
/// The most revalidations in the background.
const BACKGROUND_MAX: Limits = Limits { total: 256, service: 128, caller: 64 };
/// How long requests don't wait for each other after a response that couldn't be stored.
const UNCACHEABLE_FOR: Duration = Duration::from_secs(30);
/// What was evicted is freed after many writes, or at once after an entry of this size.
const LARGE_BYTES: usize = 16 << 10;
/// What a store keeps under any pressure. Without its notes of uncacheable keys, their requests would wait for each other.
const BYTES_MIN: usize = 1 << 20;

/// See the module.
pub struct Store {
    slots: Cache<Digest, Arc<Slot>, hashbrown::DefaultHashBuilder>,
    bytes_max: usize,
    /// Less than `bytes_max` while the node is short of memory.
    capacity: AtomicUsize,
    /// Never locked while `slots` is called, whose listener locks it.
    ledger: Arc<Mutex<Ledger>>,
    holders: RandomState,
    /// By the Service's uid.
    services: Mutex<HashMap<Arc<str>, Partition>>,
    pub(super) flights: Flights,
    pub(super) generations: Generations,
    /// The bytes of all bodies: arriving, stored, or evicted and still being sent.
    pub(super) body_bytes: Arc<Pool>,
    pub(super) background: Arc<Pool>,
}

/// What the store knows of a Service.
struct Partition {
    counters: Arc<Counters>,
    /// The version that its entries were last compared with.
    swept: Arc<Scope>,
}

/// The entries of one key, the newest first. Without any, it says that the last response couldn't be stored.
pub(super) struct Slot {
    pub entries: Vec<Arc<Entry>>,
    pub charge: Arc<Charge>,
    counters: Arc<Counters>,
    /// Of the [`Scope`] that it was written in.
    digest: Digest,
    revision: u64,
}

impl Store {
    /// The default of `cacheBytesMax`.
    pub const BYTES_DEFAULT: usize = 128 << 20;

    /// An empty store for `bytes_max`. With the bodies in transit it takes up to half as much again.
    pub fn new(bytes_max: usize) -> Self {
        let ledger = Arc::<Mutex<Ledger>>::default();
        let slots = Cache::builder().expire_after(Retention).eviction_listener({
            let ledger = ledger.clone();
            move |_, slot: Arc<Slot>, _| {
                slot.counters.entries.subtract(slot.entries.len());
                slot.counters.bytes.subtract(slot.charge.bytes);
                ledger.lock().remove(&slot.charge);
            }
        });
        // Each limit is above `bytes_max`, so that one caller alone can fill the store and go on replacing entries.
        let [total, service, caller] = [4, 3, 2].map(|eighths| bytes_max.saturating_add(bytes_max / 8 * eighths));
        Self {
            slots: slots.build_with_hasher(hashbrown::DefaultHashBuilder::default()),
            bytes_max,
            capacity: bytes_max.into(),
            ledger,
            holders: RandomState::new(),
            services: Mutex::default(),
            flights: Flights::default(),
            generations: Generations::default(),
            body_bytes: Pool::new(Limits { total, service, caller }),
            background: Pool::new(BACKGROUND_MAX),
        }
    }

    /// Its bound.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Evicts half of what it holds, and stays at that size until it is [restored](Self::restore). It may block.
    pub fn halve(&self) {
        let held = self.ledger.lock().bytes;
        self.capacity.fetch_min((held / 2).max(BYTES_MIN), Relaxed);
        self.make_room(Holder { service: 0, caller: 0 }, 0);
        self.slots.run_pending_tasks();
    }

    /// Lets it grow to its bound again.
    pub fn restore(&self) {
        self.capacity.store(self.bytes_max, Relaxed);
    }

    /// The figures of each Service that has used the cache, with its uid for a name.
    pub fn stats(&self) -> Vec<CacheStats> {
        self.services.lock().iter().map(|(uid, partition)| partition.counters.read(uid)).collect()
    }

    pub(super) fn counters<'s>(&self, scope: &'s Arc<Scope>) -> &'s Arc<Counters> {
        scope.counters.get_or_init(|| {
            let new = || Partition { counters: Arc::default(), swept: scope.clone() };
            self.services.lock().entry(scope.uid.clone()).or_insert_with(new).counters.clone()
        })
    }

    pub(super) fn holder(&self, scope: &Scope, caller: &str) -> Holder {
        Holder { service: self.holders.hash_one(&scope.holder), caller: self.holders.hash_one((&scope.holder, caller)) }
    }

    pub(super) fn get(&self, key: &Digest) -> Option<Arc<Slot>> {
        self.slots.get(key)
    }

    /// Stores an entry in place of its variant, unless that was fetched later.
    pub(super) fn insert(&self, key: Digest, scope: &Arc<Scope>, entry: Arc<Entry>) {
        let bytes = entry.bytes();
        if !self.make_room(entry.provenance.holder, bytes) {
            return self.slots.invalidate(&key);
        }
        self.update(key, scope, false, |entries| {
            if entries.iter().any(|old| old.variant == entry.variant && old.provenance.sent > entry.provenance.sent) {
                return;
            }
            // Entries with another `Vary` go too, so that a lookup hashes the request's headers once.
            entries.retain(|old| old.variant.is_sibling_of(&entry.variant));
            entries.insert(0, entry);
            entries.truncate(VARIANTS_MAX);
        });
        if bytes >= LARGE_BYTES {
            self.slots.run_pending_tasks();
        }
    }

    pub(super) fn remove(&self, key: Digest, scope: &Arc<Scope>, entry: &Arc<Entry>) {
        self.update(key, scope, false, |entries| entries.retain(|other| !Arc::ptr_eq(other, entry)));
    }

    /// Notes that waiting for another request of this key is in vain, unless it has entries.
    pub(super) fn mark_uncacheable(&self, key: Digest, scope: &Arc<Scope>) {
        if self.make_room(self.holder(scope, ""), OVERHEAD_BYTES) {
            self.update(key, scope, true, |_| {});
        }
    }

    /// Evicts until so many bytes are free. Returns false if the store is too small for them.
    fn make_room(&self, holder: Holder, bytes: usize) -> bool {
        let Some(others_max) = self.capacity.load(Relaxed).checked_sub(bytes) else { return false };
        let evict = || self.ledger.lock().evict(holder, others_max);
        while let Some(key) = evict() {
            self.slots.invalidate(&key);
        }
        true
    }

    /// Edits the valid entries of a key, atomically.
    fn update(&self, key: Digest, scope: &Arc<Scope>, keeps_empty: bool, edit: impl FnOnce(&mut Vec<Arc<Entry>>)) {
        let counters = self.counters(scope).clone();
        self.slots.entry(key).and_compute_with(|old| {
            let old = old.as_ref().map(|old| old.value());
            let mut entries = old.map(|old| old.entries.clone()).unwrap_or_default();
            entries.retain(|entry| scope.is_valid(entry));
            edit(&mut entries);
            if entries.is_empty() && !keeps_empty {
                return Op::Remove;
            }
            let bytes = entries.iter().map(|entry| entry.bytes()).sum::<usize>().max(OVERHEAD_BYTES);
            counters.entries.add(entries.len());
            counters.bytes.add(bytes);
            let holder = entries.first().map_or_else(|| self.holder(scope, ""), |entry| entry.provenance.holder);
            let charge = Charge::new(key, holder, bytes, old.map(|old| &*old.charge));
            self.ledger.lock().add(charge.clone());
            Op::Put(Arc::new(Slot { entries, charge, counters, digest: scope.digest, revision: scope.revision }))
        });
    }

    /// Drops all entries, in constant time. A node that is cut off does so: when it hears a leader again, its routes
    /// follow a moment later, and until then it would serve what was purged meanwhile.
    pub fn clear(&self) {
        self.slots.invalidate_all();
    }

    /// Whether no Service has used it.
    pub fn is_unused(&self) -> bool {
        self.services.lock().is_empty()
    }

    /// Frees what has expired, was purged, or belongs to no Service of `scopes`, which are those at the log index
    /// `revision`. No lookup depends on it. After a purge or a change it visits all entries, so it may block.
    pub fn sweep<'s>(&self, scopes: impl Iterator<Item = &'s Arc<Scope>>, revision: u64) {
        let by_uid: HashMap<_, _> = scopes.map(|scope| (&scope.uid, scope)).collect();
        let mut has_changed = false;
        self.services.lock().retain(|uid, Partition { swept, .. }| {
            let Some(scope) = by_uid.get(uid) else {
                has_changed = true;
                return swept.revision > revision;
            };
            has_changed |= (swept.digest, swept.purges.count) != (scope.digest, scope.purges.count);
            *swept = Arc::clone(scope);
            true
        });
        if has_changed {
            let by_digest: HashMap<_, _> = by_uid.into_values().map(|scope| (scope.digest, scope)).collect();
            for (key, slot) in self.slots.iter().filter(|(_, slot)| slot.revision <= revision) {
                match by_digest.get(&slot.digest) {
                    Some(scope) if slot.entries.iter().all(|entry| scope.is_valid(entry)) => {}
                    Some(scope) => self.update(*key, scope, false, |_| {}),
                    None => self.slots.invalidate(&*key),
                }
            }
        }
        self.slots.run_pending_tasks();
    }

    /// How full it is. Memory pressure lowers its limit.
    pub fn occupancy(&self) -> [Occupancy; 3] {
        let stored = self.ledger.lock().bytes;
        [
            Occupancy::new("cache_bytes", WhenFull::Evict, stored, self.capacity.load(Relaxed)),
            self.body_bytes.occupancy("cache_body_bytes"),
            self.background.occupancy("cache_background_requests"),
        ]
    }
}

/// Keeps a slot as long as any of its entries is of use.
struct Retention;

impl Expiry<Digest, Arc<Slot>> for Retention {
    fn expire_after_create(&self, _: &Digest, slot: &Arc<Slot>, now: Instant) -> Option<Duration> {
        let last = slot.entries.iter().map(|entry| entry.freshness.evicted).max();
        Some(last.map_or(UNCACHEABLE_FOR, |last| last.saturating_duration_since(now)))
    }

    fn expire_after_update(
        &self,
        key: &Digest,
        slot: &Arc<Slot>,
        now: Instant,
        _: Option<Duration>,
    ) -> Option<Duration> {
        self.expire_after_create(key, slot, now)
    }
}
