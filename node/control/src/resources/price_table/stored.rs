//! The records of the loaded table, the one before it, and the daily load. Never change or reuse a tag.

use std::io;

use aws_lc_rs::digest::{SHA256, digest};
use jiff::{Timestamp, civil::Date, tz::Offset};
use octelium_actors::router::models::tables::Record;
use octelium_api::control::price_table::Dating;
use octelium_consensus::{State, seal::head, state::keyspace::PRICES};
use octelium_llm::model::Table;
use octelium_tokens::seal::seal_key;
use prost::Message;
use url::Url;

use crate::change::{keys::open_key, store::Store};

pub const PREVIOUS: &str = "price-load/previous";
pub const ATTEMPT: &str = "price-load/attempt";

/// The loaded table as it was read.
pub struct Present {
    /// It tells whether the record has been written since.
    pub head: Option<Vec<u8>>,
    /// `None` if no table is loaded, or its record is damaged.
    pub record: Option<Record>,
}

impl Present {
    pub fn read(store: &Store) -> Self {
        let state = store.state();
        Self { head: head_in(&state), record: open(store, &state, PRICES) }
    }
}

/// What the last change of the table has replaced.
#[derive(Clone, PartialEq, Message)]
pub struct Previous {
    /// `None` stands for the built-in table.
    #[prost(message, optional, tag = "1")]
    pub record: Option<Record>,
    /// The [`identity`] of what replaced it. A restore brings another table, to which this doesn't belong.
    #[prost(bytes, tag = "2")]
    pub successor: Vec<u8>,
    /// If that change was an undo, the digest of the file that the daily load must not bring back.
    #[prost(bytes, optional, tag = "3")]
    pub undone: Option<Vec<u8>>,
}

impl Previous {
    pub fn before(store: &Store, present: &Present) -> Option<Self> {
        let previous: Self = open(store, &store.state(), PREVIOUS)?;
        (previous.successor == identity(present.record.as_ref())).then_some(previous)
    }
}

/// The last load of the ClusterConfig's URL, so that the next leader goes on from there and every node can report it.
#[derive(Clone, PartialEq, Message)]
pub struct Attempt {
    #[prost(bytes, tag = "1")]
    pub url_digest: Vec<u8>,
    #[prost(int64, tag = "2")]
    pub unix: i64,
    /// How many have failed in a row.
    #[prost(uint32, tag = "3")]
    pub failures: u32,
    #[prost(string, tag = "4")]
    pub error: String,
    /// The `ETag` of the last file that was accepted.
    #[prost(bytes, tag = "5")]
    pub etag: Vec<u8>,
    /// The digest of that file.
    #[prost(bytes, tag = "6")]
    pub digest: Vec<u8>,
}

impl Attempt {
    /// `None` if the last one was for another URL.
    pub fn at(store: &Store, url: &Url) -> Option<Self> {
        let attempt: Self = open(store, &store.state(), ATTEMPT)?;
        (attempt.url_digest == sha256(url.as_str().as_bytes())).then_some(attempt)
    }
}

fn open<T: Message + Default>(store: &Store, state: &State, name: &str) -> Option<T> {
    T::decode(open_key(state, &store.sealing, name)?.as_slice()).ok()
}

pub fn seal(store: &Store, name: &str, record: &impl Message) -> Vec<u8> {
    seal_key(&store.sealing, name, &record.encode_to_vec())
}

pub fn head_in(state: &State) -> Option<Vec<u8>> {
    state.key(PRICES).map(|sealed| head(sealed).to_vec())
}

pub fn sha256(bytes: &[u8]) -> Vec<u8> {
    digest(&SHA256, bytes).as_ref().to_vec()
}

/// It tells tables apart without reading them.
pub fn identity(record: Option<&Record>) -> Vec<u8> {
    record.map_or_else(Vec::new, |record| [&record.digest[..], &record.gzip.len().to_be_bytes()].concat())
}

/// The table of a record, or else a copy of the built-in one.
pub fn table(record: Option<&Record>) -> Table {
    record.map_or_else(|| Table::over_built_in(io::empty()), Record::table)
}

/// The day in UTC.
pub fn day(unix: i64) -> Date {
    Offset::UTC.to_datetime(Timestamp::from_second(unix).unwrap_or_default()).date()
}

/// The latest day that a loaded table can be from, and how that is known.
pub fn date(record: &Record) -> (&str, Dating) {
    if record.date.is_empty() { (&record.day, Dating::Loaded) } else { (&record.date, record.dating()) }
}
