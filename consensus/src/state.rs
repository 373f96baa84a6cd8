//! What the log led to: resources, keys, grants of rate limits, budgets, usage and the memory of requests, in persistent maps, so that a clone costs nothing.

mod apply;
mod arena;
pub mod budgets;
mod changes;
mod compression;
mod digest;
pub mod erasures;
pub mod footprint;
pub mod grants;
mod import;
mod index;
pub mod keyspace;
mod lookup;
mod records;
mod requests;
mod resources;
mod row;
mod teams;
mod terms;
pub mod usage;

use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use imbl::OrdMap;
use octelium_api::{Kind, Object, level::Level};

pub use apply::apply;
pub(crate) use apply::apply_in_place;
pub use changes::Change;
pub(crate) use digest::LastRequest;
pub use digest::Sample;
pub use import::Import;
pub(crate) use records::{InvalidRecord, Loader};
pub use resources::Order;
pub use row::{Row, is_compressed};
pub use terms::{SERVICE_NAME_SIGNS, Term, of as terms_of};

use crate::command::Outcome;
use arena::Arena;
use budgets::Accounts;
use grants::Grants;
use requests::Requests;
use resources::Table;
use usage::Usage;

/// Keys of this prefix sign tokens; what follows is the id of the key.
pub const TOKEN_KEY_PREFIX: &str = keyspace::TOKEN_KEYS;
/// While this key is there, only what is sealed with the same key as it is written. So a change that was planned before a
/// rotation, and arrives after it, leaves nothing behind that only the old key opens.
pub const SEALED_BY: &str = keyspace::SEALED_BY;

/// The state after one log entry. A clone shares all its structure and costs a few counters. It has lent nothing yet.
#[derive(Debug, Clone)]
pub struct State {
    index: u64,
    recorded_level: Option<Level>,
    tables: OrdMap<Kind, Table>,
    lent: Arena,
    keys: OrdMap<Arc<str>, Sealed>,
    keys_footprint: usize,
    object_bytes: [usize; 2],
    requests: Requests,
    grants: Grants,
    budgets: Accounts,
    usage: Usage,
}

/// The value of a key.
#[derive(Debug, Clone)]
struct Sealed(Arc<[u8]>);

/// Compares by address first: the difference of two states compares the neighbours of each changed key, and those can be large.
impl PartialEq for Sealed {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

/// One resource as it is stored.
#[derive(Debug, Clone, PartialEq)]
pub struct Stored {
    /// The resource, without secret data.
    pub object: Object,
    /// Its secret data, sealed.
    pub sealed: Option<Arc<[u8]>>,
    /// The log index that created it.
    pub created_index: u64,
}

impl Stored {
    /// Its size, with its secret data.
    pub fn bytes(&self) -> usize {
        self.object.encoded_len() + self.sealed.as_ref().map_or(0, |sealed| sealed.len())
    }
}

impl Default for State {
    fn default() -> Self {
        Self {
            index: 0,
            recorded_level: None,
            tables: Kind::ALL.iter().map(|kind| (*kind, Table::default())).collect(),
            lent: Arena::default(),
            keys: OrdMap::new(),
            keys_footprint: 0,
            object_bytes: [0; 2],
            requests: Requests::default(),
            grants: Grants::default(),
            budgets: Accounts::default(),
            usage: Usage::default(),
        }
    }
}

impl State {
    /// The index of the last log entry that this state includes.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// The log index of the last change of a resource of this kind. After a restart it may be that of the snapshot.
    pub fn changed_index(&self, kind: Kind) -> u64 {
        self.table(kind).changed_index
    }

    /// The footprint of the resources that were written since this process knows the state: the difference between two states bounds what
    /// the older one holds beside the newer.
    pub fn written_bytes(&self) -> u64 {
        self.tables.values().map(|table| table.written_bytes).sum()
    }

    /// Whether any resource has a [`octelium_api::budget::ledger_uid`].
    pub(crate) fn has_ledger_uids(&self) -> bool {
        self.tables.values().any(|table| table.ledger_uids > 0)
    }

    /// The sealed key with this name.
    pub fn key(&self, name: &str) -> Option<&Arc<[u8]>> {
        self.keys.get(name).map(|sealed| &sealed.0)
    }

    /// All keys with their names, in the order of the names.
    pub fn keys(&self) -> impl Iterator<Item = (&str, &Arc<[u8]>)> {
        self.keys.iter().map(|(name, sealed)| (&**name, &sealed.0))
    }

    /// The keys whose names begin with `prefix`, without a look at the others.
    pub fn keys_with<'a>(&'a self, prefix: &str) -> impl Iterator<Item = (&'a str, &'a Arc<[u8]>)> {
        let from = self.keys.range::<_, Arc<str>>(Arc::from(prefix)..);
        from.map(|(name, sealed)| (&**name, &sealed.0)).take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// The names of those keys.
    pub fn key_names<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        self.keys_with(prefix).map(|(name, _)| name)
    }

    /// The bytes of the records of files and batches, and of the pending batches.
    pub fn object_bytes(&self) -> [usize; 2] {
        self.object_bytes
    }

    /// What became of the command with this request id; the last 10 000 are remembered.
    pub fn outcome(&self, request_id: &str) -> Option<&Outcome> {
        self.requests.outcome(request_id)
    }

    /// What is granted of rate limits.
    pub fn grants(&self) -> &Grants {
        &self.grants
    }

    /// What is used and held of budgets.
    pub fn budgets(&self) -> &Accounts {
        &self.budgets
    }

    /// What requests to models have used.
    pub fn usage(&self) -> &Usage {
        &self.usage
    }

    /// A copy without usage, accounts, grants and request ids. Those change with each call, so a long job would hold them all twice.
    pub fn without_counts(&self) -> Self {
        Self {
            recorded_level: Some(self.level()),
            requests: Requests::default(),
            grants: Grants::default(),
            budgets: Accounts::default(),
            usage: Usage::default(),
            ..self.clone()
        }
    }

    /// The level that every member has, since it could not have read the log otherwise.
    pub fn level(&self) -> Level {
        let has_accounting = self.budgets.has_begun() || self.usage.has_begun();
        self.recorded_level.or(has_accounting.then_some(Level::ACCOUNTING)).unwrap_or_default()
    }

    /// Has this bug in its budgets from now on, which a test must notice.
    #[cfg(feature = "planted")]
    pub fn inject_budget_bug(&mut self, injected_bug: budgets::InjectedBug) {
        self.budgets.injected_bug = Some(injected_bug);
    }

    /// Has this bug from now on, which a test must notice.
    #[cfg(feature = "planted")]
    pub fn inject_bug(&mut self, injected_bug: grants::InjectedBug) {
        self.grants.inject_bug(injected_bug);
    }

    /// A digest of everything, the same on every node that applied the same log. It reads the whole state.
    pub fn hash(&self) -> [u8; 32] {
        let mut context = Context::new(&SHA256);
        context.update(&self.index.to_be_bytes());
        // The head of a block has the checksum of its rows.
        let blocks = self.usage.closed_blocks().map(|handle| crate::form::Content::ClosedUsage(handle.head.clone()));
        for record in self.records().chain(blocks) {
            let bytes = records::encode(record);
            context.update(&(bytes.len() as u64).to_be_bytes());
            context.update(&bytes);
        }
        let mut hash = [0; 32];
        hash.copy_from_slice(context.finish().as_ref());
        hash
    }

    /// Removes keys by their names.
    pub(crate) fn forget_keys(&mut self, forget: impl Fn(&str) -> bool) {
        for name in self.keys.clone().keys().filter(|name| forget(name)) {
            self.remove_key(name);
        }
    }

    /// Returns the value that it replaces.
    fn put_key(&mut self, name: &str, sealed: Arc<[u8]>) -> Option<Arc<[u8]>> {
        self.count_key(name, &sealed, 1);
        self.keys.insert(name.into(), Sealed(sealed)).map(|old| old.0).inspect(|old| self.count_key(name, old, -1))
    }

    fn remove_key(&mut self, name: &str) -> Option<Arc<[u8]>> {
        self.keys.remove(name).map(|old| old.0).inspect(|old| self.count_key(name, old, -1))
    }

    fn count_key(&mut self, name: &str, sealed: &[u8], sign: isize) {
        let add = |sum: &mut usize, bytes: usize| *sum = sum.saturating_add_signed(sign * bytes.cast_signed());
        add(&mut self.keys_footprint, footprint::of_key(name, sealed));
        for (sum, prefix) in self.object_bytes.iter_mut().zip([keyspace::STORED, keyspace::PENDING_BATCHES]) {
            // Tables have a bound of their own.
            if name.starts_with(prefix) && !name.contains("/table/") {
                add(sum, name.len() + sealed.len());
            }
        }
    }

    /// Notes an entry that changes nothing here.
    pub(crate) fn advance(&mut self, index: u64) {
        self.index = index;
    }

    /// Notes that everything may have changed: what a snapshot replaced.
    pub(crate) fn replaced(&mut self) {
        for kind in Kind::ALL {
            self.table_mut(*kind).changed_index = self.index;
        }
    }

    fn table(&self, kind: Kind) -> &Table {
        self.tables.get(&kind).expect("there is a table for every kind from the start")
    }

    fn table_mut(&mut self, kind: Kind) -> &mut Table {
        self.lent = Arena::default();
        self.tables.get_mut(&kind).expect("there is a table for every kind from the start")
    }
}
