//! Tables of models in LiteLLM's format. An entry stays text until it is first needed.

mod age;
mod corrections;
mod entry;
mod file;
mod floors;
mod hold;

use std::{borrow::Cow, collections::HashMap, sync::LazyLock};

pub use self::{
    age::stated_date,
    entry::{Entry, Source},
    file::{BYTES_MAX, Invalid},
    hold::{Holding, Jump},
};
use super::{Rules, relatives::Relatives};
use crate::{
    catalog::{self, CORRECTIONS, MEMBERS, MODELS, Provider, SOURCES},
    json::Json,
};

/// What is known of models.
#[derive(Debug, Default)]
pub struct Table {
    /// They are in the order of their keys' hashes.
    entries: Box<[Entry]>,
    /// The built-in rules with those that a loaded file adds, if it has any.
    rules: Option<Box<Rules>>,
    pub(super) relatives: Relatives,
}

/// The table that the program comes with.
pub fn built_in() -> &'static Table {
    static TABLE: LazyLock<Table> = LazyLock::new(|| {
        let (mut providers, mut start) = (HashMap::new(), 0);
        let listed = memchr::memchr_iter(b'\n', MODELS.as_bytes()).filter_map(|end| {
            let line = &MODELS[std::mem::replace(&mut start, end + 1)..end];
            let (key, rest) = line.strip_prefix('"')?.split_once('"')?;
            let text = rest.trim_matches([':', ',']);
            let name = text.strip_prefix(r#"{"litellm_provider":""#)?.split_once('"')?.0;
            let provider = *providers.entry(name).or_insert_with(|| provider_named(name));
            let source = if text.ends_with(r#""genai-prices"}"#) { Source::GenaiPrices } else { Source::LiteLlm };
            Some(Entry::new(key.into(), text.as_bytes().into(), provider, source))
        });
        let added = corrections::named().filter_map(|(key, set)| {
            Some(Entry::new(key.into(), Cow::Borrowed(b"{}"), Some(provider_of(key, set)?), Source::Corrections))
        });
        let lines = memchr::memchr_iter(b'\n', MODELS.as_bytes()).count();
        let mut entries = Vec::with_capacity(lines + corrections::named().count());
        entries.extend(listed.chain(added));
        Table::new(entries)
    });
    &TABLE
}

impl Table {
    /// The first entry of a key wins.
    fn new(mut entries: Vec<Entry>) -> Self {
        entries.sort_by_cached_key(|entry| entry.hash);
        entries.dedup_by(|later, first| later.hash == first.hash && later.key().eq_ignore_ascii_case(first.key()));
        Self { entries: entries.into(), ..Self::default() }
    }

    /// What holds for more than one model.
    pub fn rules(&self) -> &Rules {
        self.rules.as_deref().unwrap_or_else(|| Rules::built_in())
    }

    /// The entry with this key, in any case.
    pub fn get(&self, key: &str) -> Option<&Entry> {
        self.position(key).map(|index| &self.entries[index])
    }

    fn position(&self, key: &str) -> Option<usize> {
        let hash = hash(key);
        let first = self.entries.partition_point(|entry| entry.hash < hash);
        let mut same = self.entries[first..].iter().take_while(|entry| entry.hash == hash);
        Some(first + same.position(|entry| entry.key().eq_ignore_ascii_case(key))?)
    }

    /// All entries, in no useful order.
    pub fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }
}

/// FNV-1a of the key in lower case. Callers can't add keys, so they can't cause collisions.
fn hash(key: &str) -> u32 {
    key.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte.to_ascii_lowercase())).wrapping_mul(0x0100_0193))
}

/// What the keys of a provider's entries may have before a slash.
pub(super) fn prefixes(provider: &Provider) -> impl Iterator<Item = &str> {
    let own = provider.tables.is_empty().then_some(&provider.name);
    provider.tables.iter().chain(own).map(|table| table.trim_end_matches('*'))
}

/// The provider that tables call so.
fn provider_named(name: &str) -> Option<&'static Provider> {
    catalog::providers().iter().find(|provider| provider.tables.iter().any(|pattern| catalog::matches(pattern, name)))
}

/// The provider that an entry names, or else its key.
fn provider_of(key: &str, entry: Json<'_>) -> Option<&'static Provider> {
    provider_named(&entry.get("litellm_provider").text().or_else(|| Some(key.split_once('/')?.0.into()))?)
}

/// Whether a member of an entry is a part of its price.
fn is_about_price(key: &[u8]) -> bool {
    str::from_utf8(key).is_ok_and(|key| key.contains("cost") || key.contains("pricing"))
}

/// Writes members as an object. Their keys must need no escapes.
fn object<'a>(members: impl IntoIterator<Item = (impl AsRef<[u8]>, Json<'a>)>) -> Vec<u8> {
    let mut text = vec![b'{'];
    for (key, value) in members {
        let start: &[u8] = if text.len() > 1 { b",\"" } else { b"\"" };
        [start, key.as_ref(), b"\":", value.raw()].into_iter().for_each(|part| text.extend_from_slice(part));
    }
    text.push(b'}');
    text
}
