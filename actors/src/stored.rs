//! Records of the files and batches that providers store for Users, as sealed keys of the replicated state.
//!
//! A key's name has its owner, so that nobody's list costs more than their own records. Until a batch is charged, it also has a
//! [`Pending`] record. The messages are stored forms: never change or reuse a tag.

pub mod mark_sets;
mod pending;
mod provenance;
pub mod tables;

use std::{cmp::Reverse, sync::Arc};

use octelium_api::Kind;
use octelium_consensus::{
    Accounting, Command, Freshness, Level, Outcome, Replica, SealingKey, State, Write,
    seal::{bound, head},
    state::{Term, budgets::BudgetRequest, keyspace},
};
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_http::{Code, Rejection, memory::STORED_OBJECTS};
use prost::Message;
use tokio::runtime::Handle;

pub use self::{
    pending::{Claim, Part, Pending},
    provenance::Provenance,
};
use crate::router::{Route, share};

/// The most bytes of [`Record`]s, and again of [`Pending`] ones: for one owner, and for a team's Users.
const OWN_BYTES_MAX: usize = 2 << 20;
const TEAM_BYTES_MAX: usize = 16 << 20;
/// All owners together have so many with any memory.
const BYTES_MIN: usize = 64 << 20;

/// What a record is of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordKind {
    /// An upload, or a batch's results.
    File,
    /// A batch, running or ended.
    Batch,
    /// A file at Gemini. This and the following kinds need a Service of level 23, so no older node meets them.
    GeminiFile,
    /// A cache at Gemini.
    Cache,
    /// A container that was created by a request of its own.
    Container,
}

impl RecordKind {
    fn name(self) -> &'static str {
        match self {
            Self::File => "file",
            Self::Batch => "batch",
            Self::GeminiFile => "gemini-file",
            Self::Cache => "cache",
            Self::Container => "container",
        }
    }

    /// The path of all such objects, after the API's version.
    pub fn collection(self, is_anthropic: bool) -> &'static str {
        match self {
            Self::File | Self::GeminiFile => "files",
            Self::Batch if is_anthropic => "messages/batches",
            Self::Batch => "batches",
            Self::Cache => "cachedContents",
            Self::Container => "containers",
        }
    }

    /// The name of a record's key.
    pub fn key(self, owner: &str, id: &str) -> String {
        [keyspace::STORED, owner, "/", self.name(), "/", id].concat()
    }

    /// The kind, the owner and the ID in such a name.
    pub fn parse(key: &str) -> Option<(Self, &str, &str)> {
        let (owner, rest) = key.strip_prefix(keyspace::STORED)?.split_once('/')?;
        let (kind, id) = rest.split_once('/')?;
        let known =
            [Self::File, Self::GeminiFile, Self::Cache, Self::Container].into_iter().find(|it| it.name() == kind);
        Some((known.unwrap_or(Self::Batch), owner, id))
    }
}

/// Whose something is, and where it is stored.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Origin {
    /// The uid of the User; empty for anonymous callers.
    #[prost(string, tag = "1")]
    pub owner: String,
    /// The name of the Service.
    #[prost(string, tag = "2")]
    pub service: String,
    /// The name of the provider's configuration.
    #[prost(string, tag = "3")]
    pub config: String,
    /// Whether the API is Anthropic's. Otherwise the record's kind tells it.
    #[prost(bool, tag = "4")]
    pub is_anthropic: bool,
    /// Tells the Service's Namespace from later ones of its name. It is 0 if a node below level 26 has written the record.
    #[prost(fixed64, tag = "5")]
    pub namespace: u64,
}

impl Origin {
    /// The value of [`Self::namespace`] at a Service.
    pub fn namespace_of(route: &Route) -> u64 {
        share::key(&route.namespace.uid)
    }

    /// Whether this is its Service. One that was created anew counts, unless it belongs to another team.
    pub fn is_at(&self, route: &Route) -> bool {
        let is_of_other_team = route.team().is_some() && ![0, Self::namespace_of(route)].contains(&self.namespace);
        self.service == route.reference.name && !is_of_other_team
    }
}

/// A file, batch, cache or container.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Record {
    /// Whose it is, and where.
    #[prost(message, required, tag = "1")]
    pub origin: Origin,
    /// The provider's ID.
    #[prost(string, tag = "2")]
    pub id: String,
    /// Orders lists.
    #[prost(int64, tag = "3")]
    pub created_unix_nanos: i64,
    /// 0 if the provider keeps it until it is deleted. For results, it is when the leader asks whether they still exist.
    #[prost(int64, tag = "4")]
    pub expires_unix: i64,
    /// That of a file at OpenAI, the model that a cache's maker asked for, or a container's name.
    #[prost(string, tag = "5")]
    pub purpose: String,
    /// What the request path needs to know of its content.
    #[prost(bytes = "vec", tag = "6")]
    pub notes: Vec<u8>,
    /// For a batch and its results, its [`Pending::number`]. A batch has 0 once it is charged and all its files were recorded.
    #[prost(fixed64, tag = "7")]
    pub pending: u64,
    /// See [`Pending::is_presumed`]. No list has it.
    #[prost(bool, tag = "8")]
    pub is_presumed: bool,
    /// Since when its owner or its provider is known to be gone, or 0.
    #[prost(int64, tag = "9")]
    pub orphaned_unix: i64,
    /// Which of its owner's callers has made it. Nodes below level 20 drop it.
    #[prost(message, required, tag = "10")]
    pub provenance: Provenance,
}

impl Record {
    /// The purpose of a file with a batch's results or errors.
    pub const OUTPUT_PURPOSE: &str = "batch_output";

    /// Whether it is such a file.
    pub fn is_output(&self) -> bool {
        self.purpose == Self::OUTPUT_PURPOSE
    }

    /// Whether it has expired at this time.
    pub fn is_expired(&self, unix: i64) -> bool {
        (1..=unix).contains(&self.expires_unix)
    }
}

/// Why records can't be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The owner's records have reached their bound.
    #[error("you have too many files and batches; delete some files, or wait for batches to end")]
    OwnerFull,
    /// Those of all Users of the owner's team have.
    #[error("your team has too many files and batches; delete some files, or wait for batches to end")]
    TeamFull,
    /// All records have reached theirs.
    #[error("the gateway keeps track of too many files and batches; tell the administrator")]
    Full,
    /// Other writes came first each time.
    #[error("the record of this file or batch is being changed; try again")]
    Contended,
    /// The log isn't available.
    #[error("files, batches and stored responses are unavailable: {0}")]
    Log(#[from] octelium_consensus::Error),
}

impl From<Error> for Rejection {
    fn from(error: Error) -> Self {
        let is_full = matches!(error, Error::OwnerFull | Error::TeamFull | Error::Full);
        Self::new(if is_full { Code::StoredLimit } else { Code::ControlUnavailable }, error.to_string())
    }
}

/// Opens the record with this name.
pub fn open<M: Message + Default>(state: &State, sealing: &SealingKey, name: &str) -> Option<M> {
    M::decode(bound::open_key(sealing, name, state.key(name)?)?.as_slice()).ok()
}

/// A write of a record that conflicts unless its key still is as in `state`.
pub fn replace(state: &State, sealing: &SealingKey, name: String, record: &impl Message) -> Write {
    let was = state.key(&name).map(|sealed| head(sealed).to_vec());
    Write::PutKeyIf { sealed: bound::seal_key(sealing, &name, &record.encode_to_vec()), name, was }
}

/// Refuses a further record below `prefix`. Concurrent writes may each find the last room.
///
/// # Errors
/// If the owner's records, its team's, or all, have reached their bound.
pub fn check_bounds(state: &State, prefix: &str, owner: &str) -> Result<(), Error> {
    check_within(state, prefix, owner, bytes_max())
}

fn check_within(state: &State, prefix: &str, owner: &str, bytes_max: usize) -> Result<(), Error> {
    let bytes_of = |owner: &str| bytes(state, &[prefix, owner, "/"].concat());
    let of_team = || -> usize {
        let user = state.row(Kind::User, owner).map(|user| user.read());
        let team = user.as_ref().and_then(|user| state.team_of(&user.object));
        let users = team.into_iter().flat_map(|team| state.rows_with_term(Kind::User, Term::Namespace(team.name)));
        users.map(|user| bytes_of(user.read().object.uid())).sum()
    };
    let [stored, pending] = state.object_bytes();
    let of_all = if prefix == keyspace::STORED { stored } else { pending };

    match () {
        () if bytes_of(owner) >= OWN_BYTES_MAX => Err(Error::OwnerFull),
        () if of_all >= TEAM_BYTES_MAX && of_team() >= TEAM_BYTES_MAX => Err(Error::TeamFull),
        () if of_all >= bytes_max => Err(Error::Full),
        () => Ok(()),
    }
}

/// Only the node that proposes a record checks it, so nodes may differ.
fn bytes_max() -> usize {
    BYTES_MIN.max(STORED_OBJECTS.bytes())
}

fn bytes(state: &State, prefix: &str) -> usize {
    let objects = state.keys_with(prefix).filter(|(name, _)| !tables::is_table(name));
    objects.map(|(name, sealed)| name.len() + sealed.len()).sum()
}

/// How near all records are to their bounds.
pub fn occupancy(state: &State) -> [Occupancy; 2] {
    let [stored, pending] = state.object_bytes();
    [("stored_object_bytes", stored), ("pending_batch_bytes", pending)]
        .map(|(pool, bytes)| Occupancy::new(pool, WhenFull::Refuse, bytes, bytes_max()))
}

/// The bytes of the fuller of those pools, and its bound.
pub fn capacity(state: &State) -> [usize; 2] {
    let [stored, pending] = state.object_bytes();
    [stored.max(pending), bytes_max()]
}

/// A worker's access to the records. What any node has written before a call, the call sees.
#[derive(Clone)]
pub struct Records {
    /// The log.
    pub replica: Replica,
    /// Without a quorum, reads go by this node's state.
    pub freshness: Freshness,
    /// Seals and opens them.
    pub sealing: Arc<SealingKey>,
    /// The runtime that has the links to other nodes.
    pub runtime: Handle,
    /// The Unix time that has passed even if the wall clock is ahead.
    pub confirmed_unix: Arc<dyn Fn() -> i64 + Send + Sync>,
    /// The cluster time, which no setting of the wall clock moves. A wait that ends in a deletion begins by it.
    pub counted_unix: Arc<dyn Fn() -> i64 + Send + Sync>,
}

impl Records {
    /// How often a change is planned at most, if others come first.
    const ATTEMPTS: usize = 8;

    async fn call<T: Send + 'static, F>(&self, call: impl FnOnce(Replica) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, octelium_consensus::Error>> + Send + 'static,
    {
        let task = self.runtime.spawn(Box::pin(call(self.replica.clone())));
        Ok(task.await.map_err(|_| octelium_consensus::Error::Closed)??)
    }

    /// A state with all that was acknowledged before.
    pub async fn newest(&self) -> Result<Arc<State>, Error> {
        self.call(async |replica| replica.confirm().await.map(|_| replica.state())).await
    }

    async fn readable(&self) -> Result<Arc<State>, Error> {
        tokio::select! {
            biased;
            () = self.freshness.quorum_lost() => Ok(self.replica.state()),
            newest = self.newest() => newest,
        }
    }

    /// Returns `false` if the writes conflict.
    pub async fn commit(&self, writes: Vec<Write>) -> Result<bool, Error> {
        let outcome = self.call(async move |replica| replica.propose(Command::new(0, writes)).await).await?;
        Ok(matches!(outcome, Outcome::Applied { .. }))
    }

    /// Commits what `plan` makes of the newest state, and plans again after a conflict. Returns whether there were writes.
    pub async fn change(&self, mut plan: impl FnMut(&State) -> Vec<Write>) -> Result<bool, Error> {
        for _ in 0..Self::ATTEMPTS {
            let writes = plan(&*self.newest().await?);
            let has_writes = !writes.is_empty();
            if !has_writes || self.commit(writes).await? {
                return Ok(has_writes);
            }
        }
        Err(Error::Contended)
    }

    /// Brings log time up to date. Writes go by the last stamp, which may be old.
    pub async fn stamp(&self) -> Result<(), Error> {
        self.call(async |replica| replica.account(Accounting::Budgets(BudgetRequest::default())).await.map(drop)).await
    }

    /// Makes sure that the owner can have another record.
    pub async fn check_room(&self, owner: &str) -> Result<(), Error> {
        let state = self.newest().await?;
        self.call(async |replica| replica.require(Level::OWNERS).await).await?;
        check_bounds(&state, keyspace::STORED, owner)
    }

    /// Creates or replaces a record.
    pub async fn put(&self, kind: RecordKind, record: &Record) -> Result<(), Error> {
        self.check_room(&record.origin.owner).await?;
        self.change(|state| vec![self.write(state, kind, record)]).await.map(drop)
    }

    /// See [`replace`].
    pub fn write(&self, state: &State, kind: RecordKind, record: &Record) -> Write {
        replace(state, &self.sealing, kind.key(&record.origin.owner, &record.id), record)
    }

    /// See [`open`].
    pub fn open<M: Message + Default>(&self, state: &State, name: &str) -> Option<M> {
        open(state, &self.sealing, name)
    }

    /// The owner's record with the provider's ID.
    pub async fn get(&self, kind: RecordKind, owner: &str, id: &str) -> Result<Option<Record>, Error> {
        Ok(self.open(&*self.readable().await?, &kind.key(owner, id)).filter(|record: &Record| !record.is_presumed))
    }

    /// The owner's records at a Service, the newest first.
    pub async fn list(&self, kind: RecordKind, owner: &str, route: &Route, unix: i64) -> Result<Vec<Record>, Error> {
        let (state, prefix) = (self.readable().await?, kind.key(owner, ""));
        let mut all: Vec<Record> = state.key_names(&prefix).filter_map(|name| self.open(&state, name)).collect();
        all.retain(|record| record.origin.is_at(route) && !record.is_presumed);
        all.retain(|record| record.is_output() || !record.is_expired(unix));
        all.sort_by_key(|record| Reverse(record.created_unix_nanos));
        Ok(all)
    }

    /// Deletes a record, if it exists.
    pub async fn delete(&self, kind: RecordKind, owner: &str, id: &str) -> Result<(), Error> {
        let name = kind.key(owner, id);
        let plan = |state: &State| Vec::from_iter(state.key(&name).map(|_| Write::DeleteKey { name: name.clone() }));
        self.change(plan).await.map(drop)
    }

    /// Edits the [`Pending`] record with this name, unless its batch is settled.
    pub async fn edit(&self, name: &str, edit: impl Fn(&mut Pending)) -> Result<(), Error> {
        let plan = |state: &State| {
            let old: Pending = self.open(state, name)?;
            let mut new = old.clone();
            edit(&mut new);
            (new != old).then(|| new.write(state, &self.sealing))
        };
        self.change(|state| Vec::from_iter(plan(state))).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use octelium_consensus::state::apply;

    use super::*;

    #[test]
    fn records_are_bounded_for_each_owner_and_in_all() {
        let mut state = State::default();
        for owner in (0..32).map(|number| number.to_string()) {
            assert!(check_bounds(&state, keyspace::STORED, &owner).is_ok());
            let write = Write::PutKey { name: RecordKind::File.key(&owner, "a"), sealed: vec![0; 2 << 20] };
            apply(&mut state, 1, &Command::new(0, vec![write]));
            assert!(matches!(check_bounds(&state, keyspace::STORED, &owner), Err(Error::OwnerFull)));
        }
        assert!(matches!(check_within(&state, keyspace::STORED, "", BYTES_MIN), Err(Error::Full)));
        assert!(check_bounds(&state, keyspace::STORED, "").is_ok(), "more memory holds more");
    }
}
