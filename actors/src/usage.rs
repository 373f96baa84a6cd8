//! Where workers note calls to models and metered requests, until the holder of the budgets collects them a few milliseconds later.
//!
//! A call's end, its usage and its charges are noted together, so that a crash keeps all of them or none.

use std::{
    collections::BTreeMap,
    hash::BuildHasher,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use octelium_api::Object;
pub use octelium_consensus::state::usage::Sums;
use octelium_consensus::state::usage::{Labels, OTHER, is_of_api};
use octelium_http::occupancy::{Occupancy, WhenFull};
use parking_lot::{Mutex, MutexGuard};
use smallvec::SmallVec;
use tokio::{sync::Notify, time::timeout};

use crate::{
    accounting::Flush,
    budgets::{Hold, Key},
    router::{Route, models::budget::Spender},
};

/// Each thread has its own shard, up to so many.
const SHARDS: usize = 64;
/// Beyond so many rows in a shard, new ones lose the names that callers choose.
const ROWS_MAX: usize = 16_384;
/// With so many rows in a shard, metered requests are collected as soon as calls to models are.
const URGENT_ROWS: usize = 1_536;
/// A model's name is cut off after so many bytes.
const MODEL_BYTES_MAX: usize = 128;
/// The longest wait for the journal.
const JOURNALED_WITHIN: Duration = Duration::from_secs(5);

/// What a call is accounted to.
#[derive(Debug, Clone, Copy, Default)]
pub struct Names<'a> {
    /// When it began, in Unix seconds.
    pub unix: i64,
    /// The full name of the Service.
    pub service: &'a str,
    /// The name of the User; empty for an anonymous caller.
    pub user: &'a str,
    /// The User's Groups.
    pub groups: &'a [String],
    /// The name of the Credential, or empty.
    pub key: &'a str,
    /// The model.
    pub model: &'a str,
    /// Who pays.
    pub payer: &'a str,
    /// The configuration that serves it.
    pub provider: &'a str,
    /// On whose behalf the caller asks, or empty.
    pub end_user: &'a str,
    /// See [`Labels::user_uid`].
    pub user_uid: &'a str,
    /// See [`Labels::team_uid`].
    pub team_uid: &'a str,
    /// See [`Labels::service_team_uid`].
    pub service_team_uid: &'a str,
}

/// What hasn't been collected yet.
pub struct Ledger {
    shards: Box<[Shard]>,
    hasher: DefaultHashBuilder,
    is_dirty: AtomicBool,
    /// Whether the changes are more than a few rows of metered requests, which may wait longer.
    is_urgent: AtomicBool,
    pub(crate) wake: Notify,
    pub(crate) journal: Flush,
}

/// On a cache line of its own.
#[derive(Default)]
#[repr(align(128))]
struct Shard(Mutex<Table>);

#[derive(Default)]
struct Table {
    changes: Changes,
    /// The number of the last call, of the last that was collected, and of the last that a former holder knew.
    begun: u64,
    collected: u64,
    lost: u64,
}

/// What happened on one thread since the last collection.
#[derive(Default)]
pub(crate) struct Changes {
    pub(crate) rows: HashTable<(u64, Arc<Labels>, Sums)>,
    pub(crate) charges: BTreeMap<Key, Amount>,
    /// Calls in flight that are new or have a new estimate, by their IDs.
    pub(crate) estimates: HashMap<u64, Estimate>,
    pub(crate) ended: Vec<u64>,
}

/// Of one budget.
#[derive(Clone, Copy, Default)]
pub(crate) struct Amount {
    pub(crate) used: u64,
    /// From when it counts in a window.
    pub(crate) at: u64,
}

impl Amount {
    pub(crate) fn add(&mut self, other: Self) {
        *self = Self { used: self.used.saturating_add(other.used), at: self.at.max(other.at) };
    }
}

/// What a call is charged if the node crashes.
pub(crate) struct Estimate {
    pub(crate) labels: Arc<Labels>,
    pub(crate) sums: Sums,
    pub(crate) charges: SmallVec<(Key, Amount), 2>,
}

/// A call in flight. Dropping it charges nothing.
pub struct Call {
    ledger: Arc<Ledger>,
    shard: usize,
    /// 0 once it has ended.
    number: u64,
    hash: u64,
    labels: Arc<Labels>,
    is_to_model: bool,
}

impl Default for Ledger {
    fn default() -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Shard::default()).collect(),
            hasher: DefaultHashBuilder::default(),
            is_dirty: AtomicBool::new(false),
            is_urgent: AtomicBool::new(false),
            wake: Notify::new(),
            journal: Flush::default(),
        }
    }
}

/// How many threads have a shard.
static THREADS: AtomicUsize = AtomicUsize::new(0);

fn own_shard() -> usize {
    thread_local!(static SHARD: usize = THREADS.fetch_add(1, SeqCst) % SHARDS);
    SHARD.with(|shard| *shard)
}

impl Ledger {
    /// Notes a call that is about to be sent. If the node crashes, it is charged `estimate`, and its budgets what is `owed`.
    pub fn begin<'a>(
        self: &Arc<Self>,
        mut names: Names<'_>,
        estimate: Sums,
        owed: impl Iterator<Item = (&'a Hold, u64)>,
    ) -> Call {
        names.model = &names.model[..names.model.floor_char_boundary(MODEL_BYTES_MAX)];
        let shard = own_shard();
        let is_to_model = !is_of_api(names.provider);
        let mut table = self.change(shard, is_to_model);
        if table.changes.rows.len() >= ROWS_MAX {
            (names.model, names.end_user) = (OTHER, if names.end_user.is_empty() { "" } else { OTHER });
        }
        // The other names follow from these, or have few values.
        let hash = self.hasher.hash_one([names.service, names.user, names.key, names.model, names.end_user]);
        let known = table.changes.rows.find(hash, |(_, labels, _)| names.are(labels));
        let labels = known.map_or_else(|| Arc::new(names.to_labels()), |(_, labels, _)| Arc::clone(labels));
        table.begun += 1;
        let call = Call { ledger: Arc::clone(self), shard, number: table.begun, hash, labels, is_to_model };
        table.changes.estimates.insert(call.id(), call.estimate(estimate, owed));
        call
    }

    /// Waits until a crash can't free what the calls so far have reserved under a ceiling. `false` if that takes too long.
    pub async fn journaled(&self) -> bool {
        timeout(JOURNALED_WITHIN, self.journal.ask()).await == Ok(true)
    }

    /// Notes a charge that belongs to no call.
    pub(crate) fn charge(&self, key: Key, amount: Amount) {
        self.change(own_shard(), true).changes.charge(key, amount);
    }

    pub(crate) fn occupancy(&self) -> Occupancy {
        let fullest = self.shards.iter().map(|shard| shard.0.lock().changes.rows.len()).max();
        Occupancy::new("usage_rows", WhenFull::Drop, fullest.unwrap_or(0), ROWS_MAX)
    }

    pub(crate) fn is_dirty(&self) -> bool {
        self.is_dirty.load(SeqCst)
    }

    pub(crate) fn is_urgent(&self) -> bool {
        self.is_urgent.load(SeqCst)
    }

    /// Takes all changes out.
    pub(crate) fn collect(&self) -> impl Iterator<Item = Changes> {
        self.is_dirty.store(false, SeqCst);
        self.is_urgent.store(false, SeqCst);
        self.shards.iter().take(THREADS.load(SeqCst)).map(|shard| {
            let mut table = shard.0.lock();
            table.collected = table.begun;
            std::mem::take(&mut table.changes)
        })
    }

    /// Forgets the calls so far, as a crash would: the former holder's journal accounts for them.
    pub(crate) fn forget(&self) {
        for shard in &self.shards {
            let mut table = shard.0.lock();
            (table.lost, table.changes) = (table.begun, Changes::default());
        }
    }

    fn change(&self, shard: usize, is_urgent: bool) -> MutexGuard<'_, Table> {
        let table = self.shards[shard].0.lock();
        let raise = |flag: &AtomicBool| !flag.load(SeqCst) && !flag.swap(true, SeqCst);
        let has_become_urgent = (is_urgent || table.changes.rows.len() >= URGENT_ROWS) && raise(&self.is_urgent);
        if raise(&self.is_dirty) || has_become_urgent {
            self.wake.notify_one();
        }
        table
    }
}

impl Changes {
    fn charge(&mut self, key: Key, amount: Amount) {
        self.charges.entry(key).or_default().add(amount);
    }
}

impl Call {
    /// Replaces what [`Ledger::begin`] was told.
    pub fn update<'a>(&self, estimate: Sums, owed: impl Iterator<Item = (&'a Hold, u64)>) {
        let mut table = self.ledger.change(self.shard, self.is_to_model);
        if self.number > table.lost {
            table.changes.estimates.insert(self.id(), self.estimate(estimate, owed));
        }
    }

    /// Counts its usage, and settles its reservations.
    pub fn settle(mut self, sums: Sums, used: impl Iterator<Item = (Hold, u64)>) {
        // Holds take the lock when they are dropped unsettled, so they outlive it.
        let mut holds: SmallVec<(Hold, u64), 4> = used.collect();
        let mut table = self.ledger.change(self.shard, self.is_to_model);
        for (hold, used) in holds.iter_mut().filter(|(hold, _)| hold.is_in(&self.ledger)) {
            hold.end(*used, |key, amount| table.changes.charge(key, amount));
        }
        let is_empty = Sums { unpriced_requests: None, ..sums } == Sums::default();
        if self.end(&mut table) && !is_empty {
            let row = table.changes.rows.entry(self.hash, |(_, labels, _)| *labels == self.labels, |(hash, ..)| *hash);
            row.or_insert_with(|| (self.hash, Arc::clone(&self.labels), Sums::default())).get_mut().2.add(&sums);
        }
        drop(table);
        self.number = 0;
        holds.into_iter().for_each(|(hold, used)| hold.settle(used));
    }

    fn id(&self) -> u64 {
        self.number * SHARDS as u64 + self.shard as u64
    }

    fn estimate<'a>(&self, sums: Sums, owed: impl Iterator<Item = (&'a Hold, u64)>) -> Estimate {
        let charges = owed.filter(|(hold, _)| hold.is_in(&self.ledger)).map(|(hold, used)| hold.charge(used));
        Estimate { labels: Arc::clone(&self.labels), sums, charges: charges.collect() }
    }

    /// Returns whether it still counts.
    fn end(&self, table: &mut Table) -> bool {
        table.changes.estimates.remove(&self.id());
        if self.number <= table.collected {
            table.changes.ended.push(self.id());
        }
        self.number > table.lost
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if self.number > 0 {
            self.end(&mut self.ledger.change(self.shard, self.is_to_model));
        }
    }
}

/// Compares texts that are often empty. With AVX-512, glibc's `memcmp` is very slow on the dangling pointer of an empty `String`.
#[inline]
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    if one.is_empty() { other.is_empty() } else { one == other }
}

impl<'a> Names<'a> {
    /// Those that follow from the caller and the Service.
    pub fn of(Spender { session, team }: Spender<'a>, route: &'a Route) -> Self {
        let groups = session.and_then(|session| match &session.user.user.stored().object {
            Object::User(user) => Some(user.spec.as_ref()?.groups.as_slice()),
            _ => None,
        });
        let credential = session.and_then(|session| session.status()?.credential_ref.as_ref());
        Self {
            service: &route.reference.name,
            user: session.map_or("", |session| &session.principal.user().name),
            groups: groups.unwrap_or_default(),
            key: credential.map_or("", |credential| &credential.name),
            user_uid: session.map_or("", |session| session.principal.ledger_uid()),
            team_uid: team.map_or("", |team| team.ledger_uid),
            service_team_uid: route.confinement.as_ref().map_or("", |it| it.team().ledger_uid),
            ..Self::default()
        }
    }

    fn are(&self, labels: &Labels) -> bool {
        let Labels {
            day,
            groups,
            user,
            service,
            key,
            model,
            payer,
            provider,
            end_user,
            user_uid,
            team_uid,
            service_team_uid,
        } = labels;
        let pairs = [
            (self.user, user),
            (self.service, service),
            (self.key, key),
            (self.model, model),
            (self.payer, payer),
            (self.provider, provider),
            (self.end_user, end_user),
            (self.user_uid, user_uid),
            (self.team_uid, team_uid),
            (self.service_team_uid, service_team_uid),
        ];
        self.day() == *day && self.groups == groups && pairs.iter().all(|(name, label)| is_same(name, label))
    }

    fn day(self) -> u32 {
        u32::try_from(self.unix / 86_400).unwrap_or(0)
    }

    /// Its row.
    pub fn to_labels(self) -> Labels {
        Labels {
            day: self.day(),
            groups: self.groups.to_vec(),
            user: self.user.to_owned(),
            service: self.service.to_owned(),
            key: self.key.to_owned(),
            model: self.model.to_owned(),
            payer: self.payer.to_owned(),
            provider: self.provider.to_owned(),
            end_user: self.end_user.to_owned(),
            user_uid: self.user_uid.to_owned(),
            team_uid: self.team_uid.to_owned(),
            service_team_uid: self.service_team_uid.to_owned(),
        }
    }
}
