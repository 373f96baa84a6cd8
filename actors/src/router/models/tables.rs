//! Opens the tables of models that operators have stored: the loaded one, and those in Configs.

use std::{
    io::Read,
    sync::{Arc, OnceLock, Weak},
};

use arc_swap::ArcSwap;
use flate2::bufread::GzDecoder;
use octelium_api::{
    Kind,
    control::{HeldPrice, price_table::Dating},
};
use octelium_consensus::{
    SealingKey, State,
    seal::{bound, head},
    spawn::spawn_blocking,
    state::keyspace,
};
use octelium_llm::model::{self, Invalid, Table, Tables};
use parking_lot::Mutex;
use prost::Message;

use super::ClusterTargets;
use crate::router::{compile::Upstreams, configs};

/// The loaded table that the router has opened last, with the head of its envelope. It spares a change reading that again.
static LAST_LOADED: Mutex<(Vec<u8>, Weak<Opened>)> = Mutex::new((Vec::new(), Weak::new()));

/// Why a table can't be used.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages say it")]
pub enum Error {
    #[error(transparent)]
    Invalid(#[from] Invalid),
    #[error("it is cut off, or isn't compressed with gzip")]
    NoGzip,
    #[error("it must have the table as text in `data.value`")]
    NoValue,
    #[error("its stored form is damaged")]
    Damaged,
}

/// The stored form of the loaded table: never change or reuse a tag.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Record {
    /// The whole file, compressed, since a later version may read more of it.
    #[prost(bytes, tag = "1")]
    pub gzip: Vec<u8>,
    /// The day on which it was loaded, like `2026-12-01`.
    #[prost(string, tag = "2")]
    pub day: String,
    /// The day that the file or its server gave; empty if neither did. Release 0.6.0 ignores this and all that follows.
    #[prost(string, tag = "3")]
    pub date: String,
    /// Which of them gave it.
    #[prost(enumeration = "Dating", tag = "4")]
    pub dating: i32,
    /// The server that it came from; empty for a file.
    #[prost(string, tag = "5")]
    pub host: String,
    /// The SHA-256 of the file as it came.
    #[prost(bytes, tag = "6")]
    pub digest: Vec<u8>,
    /// The file as it came, compressed, if `gzip` has old entries in place of held ones.
    #[prost(bytes, tag = "7")]
    pub proposed: Vec<u8>,
    /// The first of those entries.
    #[prost(message, repeated, tag = "8")]
    pub held: Vec<HeldPrice>,
    /// How many there are.
    #[prost(uint32, tag = "9")]
    pub held_count: u32,
}

impl Record {
    fn file(&self) -> impl Read {
        GzDecoder::new(&*self.gzip).take(model::BYTES_MAX as u64 + 1)
    }

    /// The file over the built-in table. It blocks.
    pub fn table(&self) -> Table {
        Table::over_built_in(self.file())
    }

    /// The whole file.
    ///
    /// # Errors
    /// If it isn't gzip, or is too large.
    pub fn decompress(&self) -> Result<Vec<u8>, Error> {
        // Gzip ends with the size of its content (RFC 1952 §2.3.1).
        let size = self.gzip.last_chunk().map_or(0, |size| u32::from_le_bytes(*size) as usize);
        let mut file = Vec::with_capacity(size.min(model::BYTES_MAX) + 1);
        match self.file().read_to_end(&mut file).map_err(|_| Error::NoGzip)? {
            ..=model::BYTES_MAX => Ok(file),
            _ => Err(Invalid::TooLarge.into()),
        }
    }
}

/// A table that an operator has stored.
pub struct Opened {
    /// `Config NAME`, or `loaded` with the day.
    pub title: String,
    table: Result<Table, Error>,
}

impl Opened {
    fn new(title: String, table: Result<Table, Error>) -> Self {
        if let Err(error) = &table {
            tracing::error!(table = title, %error, "a table of prices can't be read");
        }
        Self { title, table }
    }

    fn loaded(sealed: &[u8], sealing: Option<&SealingKey>) -> Self {
        let open = |sealing| Record::decode(&**bound::open_key(sealing, keyspace::PRICES, sealed)?).ok();
        let Some(record) = sealing.and_then(open) else { return Self::new("loaded".to_owned(), Err(Error::Damaged)) };
        Self::new(format!("loaded, {}", record.day), Ok(record.table()))
    }
}

/// The operator's tables that apply to a Service.
#[derive(Default)]
pub struct Prices {
    /// That of `prices.fromConfig`.
    pub config: Option<Arc<Opened>>,
    /// That of `octeliumctl update prices`.
    pub loaded: Option<Arc<Opened>>,
    /// For a team with lent Secrets. The router replaces them in place, so that no team's Service is compiled again.
    pub(in crate::router) cluster_targets: OnceLock<Arc<ArcSwap<ClusterTargets>>>,
}

impl Prices {
    /// Those of a Service without a Config. It blocks if it must read the loaded table.
    pub fn of_cluster(state: &State, sealing: &SealingKey) -> Self {
        let loaded = state.key(keyspace::PRICES).map(|sealed| {
            let (known, last) = LAST_LOADED.lock().clone();
            let last = last.upgrade().filter(|last| known == head(sealed) && last.table.is_ok());
            last.unwrap_or_else(|| Arc::new(Opened::loaded(sealed, Some(sealing))))
        });
        Self { loaded, ..Self::default() }
    }

    /// Opens each table once for all Services, so that no request has to.
    pub(super) fn compile(config: Option<&str>, state: &State, upstreams: &Upstreams) -> Self {
        model::built_in();
        let sealing = upstreams.sealing.as_deref();
        let config = config.and_then(|name| state.by_name(Kind::Config, name)).map(|stored| {
            upstreams.lasting(format!("{} {}", stored.object.uid(), stored.object.resource_version()), || {
                let data = sealing.and_then(|sealing| bound::open_data(sealing, stored)).ok_or(Error::Damaged);
                Opened::new(format!("Config {}", stored.object.name()), data.and_then(|data| read_config(&data)))
            })
        });
        let loaded = state.key(keyspace::PRICES).map(|sealed| {
            let opened = upstreams.lasting(format!("prices {:?}", head(sealed)), || Opened::loaded(sealed, sealing));
            *LAST_LOADED.lock() = (head(sealed).to_vec(), Arc::downgrade(&opened));
            opened
        });
        Self { config, loaded, ..Self::default() }
    }

    /// Opens the loaded table on a blocking thread. Services that are compiled while the result lives take it from there.
    pub(in crate::router) async fn open_ahead(state: Arc<State>, upstreams: Upstreams) -> Self {
        spawn_blocking(move || Self::compile(None, &state, &upstreams)).await.unwrap_or_default()
    }

    /// The tables in which to look.
    ///
    /// # Errors
    /// The title of one that can't be read, and the reason.
    pub fn tables(&self) -> Result<Tables<'_>, (&str, &Error)> {
        let [config, loaded] = [&self.config, &self.loaded].map(|opened| {
            opened.as_ref().map(|opened| opened.table.as_ref().map_err(|error| (&*opened.title, error))).transpose()
        });
        Ok(Tables { config: config?, cluster: loaded?.unwrap_or(model::built_in()) })
    }
}

/// Reads the table in a Config's encoded `data`.
///
/// # Errors
/// If it has none, or an invalid one.
pub fn read_config(data: &[u8]) -> Result<Table, Error> {
    Ok(Table::read(configs::text_of(data).ok_or(Error::NoValue)?.as_bytes())?)
}
