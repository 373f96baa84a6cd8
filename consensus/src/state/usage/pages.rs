//! A persistent sorted map whose entries are packed into pages. Neighbours share most of their names, so a row takes about 50 bytes.
//!
//! Where pages end depends on how the map was filled. Nothing may be decided by that, and the format is never stored.

use std::{borrow::Cow, marker::PhantomData, ops::Bound, sync::Arc};

use imbl::OrdMap;
use prost::{
    Message,
    encoding::{decode_varint, encode_varint},
};

use crate::state::compression::{compress, decompress};

/// A page is split beyond so many entries, or so many bytes of keys. Each change copies a page.
const ENTRIES_MAX: usize = if cfg!(test) { 6 } else { 64 };
const KEY_BYTES_MAX: usize = 4 << 10;
const INTACT: &str = "`Page::new` has written it";

/// Entries of one caller follow each other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key<Bytes = Arc<[u8]>> {
    pub day: u32,
    pub caller: Bytes,
    pub call: Bytes,
}

pub type KeyRef<'a> = Key<&'a [u8]>;

impl Key {
    fn borrowed(&self) -> KeyRef<'_> {
        Key { day: self.day, caller: &self.caller, call: &self.call }
    }
}

impl KeyRef<'_> {
    pub fn owned(self) -> Key {
        Key { day: self.day, caller: self.caller.into(), call: self.call.into() }
    }
}

type Entry<'a> = (KeyRef<'a>, Cow<'a, [u8]>);

#[derive(Debug, Clone)]
struct Page {
    /// Compressed. For each entry: its day plus 1 and its caller, or 0 for those of the one before, and then its call.
    keys: Arc<[u8]>,
    /// They change far more often, so they aren't compressed.
    values: Arc<[u8]>,
}

impl Page {
    /// `None` if the entries need several pages.
    fn new(entries: &[Entry<'_>]) -> Option<Self> {
        if entries.len() > ENTRIES_MAX {
            return None;
        }

        let mut keys = Vec::with_capacity(KEY_BYTES_MAX);
        let mut last = None;
        for (key, _) in entries {
            if last.replace((key.day, key.caller)) == Some((key.day, key.caller)) {
                keys.push(0);
            } else {
                encode_varint(u64::from(key.day) + 1, &mut keys);
                put(key.caller, &mut keys);
            }
            put(key.call, &mut keys);
        }

        // A User may have many Groups, and a split would repeat them.
        let fits = entries.len() == 1 || keys.len() - entries[0].0.caller.len() <= KEY_BYTES_MAX;
        fits.then(|| Self { keys: compress(&keys).into(), values: pack_values(entries) })
    }

    fn unpack<V>(&self) -> Unpacked<'_, V> {
        Unpacked { keys: decompress(&self.keys), values: &self.values, value: PhantomData }
    }
}

fn pack_values(entries: &[Entry<'_>]) -> Arc<[u8]> {
    let mut values = Vec::with_capacity(entries.iter().map(|(_, value)| value.len() + 1).sum());
    entries.iter().for_each(|(_, value)| put(value, &mut values));
    values.into()
}

fn put(bytes: &[u8], packed: &mut Vec<u8>) {
    match u8::try_from(bytes.len()) {
        Ok(length @ ..0x80) => packed.push(length),
        _ => encode_varint(bytes.len() as u64, packed),
    }
    packed.extend_from_slice(bytes);
}

fn take<'a>(packed: &mut &'a [u8]) -> &'a [u8] {
    let length = decode_varint(packed).expect(INTACT) as usize;
    let (bytes, rest) = packed.split_at(length);
    *packed = rest;
    bytes
}

/// A page that can be read.
pub struct Unpacked<'a, V> {
    keys: Vec<u8>,
    values: &'a [u8],
    value: PhantomData<V>,
}

impl<V: Message + Default> Unpacked<'_, V> {
    /// If not, none of its keys contains the text.
    pub fn mentions(&self, text: &str) -> bool {
        memchr::memmem::find(&self.keys, text.as_bytes()).is_some()
    }

    pub fn entries(&self) -> impl Iterator<Item = (KeyRef<'_>, V)> {
        self.encoded().map(|(key, value)| (key, V::decode(value).expect(INTACT)))
    }

    fn encoded(&self) -> impl Iterator<Item = (KeyRef<'_>, &[u8])> {
        let mut keys = self.keys.as_slice();
        let mut values = self.values;
        let mut key = KeyRef::default();
        std::iter::from_fn(move || {
            if keys.is_empty() {
                return None;
            }
            if let Some(day) = decode_varint(&mut keys).expect(INTACT).checked_sub(1) {
                key.day = day as u32;
                key.caller = take(&mut keys);
            }
            key.call = take(&mut keys);
            Some((key, take(&mut values)))
        })
    }
}

#[derive(Debug, Clone, Default)]
pub struct Pages<V> {
    /// By their first keys.
    pages: OrdMap<Arc<Key>, Page>,
    len: usize,
    value: PhantomData<V>,
}

impl<V: Message + Default> Pages<V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn first_day(&self) -> Option<u32> {
        self.pages.get_min().map(|(first, _)| first.day)
    }

    pub fn last_day(&self) -> Option<u32> {
        let page = self.pages.get_max()?.1.unpack::<V>();
        page.encoded().last().map(|(key, _)| key.day)
    }

    pub fn get(&self, key: &Key) -> Option<V> {
        let page = self.pages.get_prev(key)?.1.unpack::<V>();
        let wanted = key.borrowed();
        let (_, value) = page.encoded().find(|(key, _)| *key == wanted)?;
        Some(V::decode(value).expect(INTACT))
    }

    /// The pages with all entries of these days. The first and the last may have others too.
    pub fn of_days(&self, since: u32, until: u32) -> impl Iterator<Item = Unpacked<'_, V>> {
        let first: Key = Key { day: since, ..Key::default() };
        let start = self.pages.get_prev(&first).map_or(first, |(start, _)| Key::clone(start));
        let pages = self.pages.range::<_, Key>(start..).take_while(move |(first, _)| first.day <= until);
        pages.map(|(_, page)| page.unpack())
    }

    /// The pages with all entries of one day whose caller begins with `prefix`. They may have others too.
    pub fn of_callers(&self, day: u32, prefix: &[u8]) -> impl Iterator<Item = Unpacked<'_, V>> {
        let least: Key = Key { day, caller: prefix.into(), ..Key::default() };
        let start = self.pages.get_prev(&least).map_or(&least, |(start, _)| &**start).clone();
        let pages = self.pages.range::<_, Key>(start..).take_while(move |(first, _)| {
            first.borrowed() <= least.borrowed() || first.day == day && first.caller.starts_with(&least.caller)
        });
        pages.map(|(_, page)| page.unpack())
    }

    /// Gives each key the value that `merge` makes of its present one, or removes it. Sorted changes rewrite each page once.
    pub fn edit<C>(&mut self, mut changes: &[(Key, C)], mut merge: impl FnMut(&Key, Option<V>, &C) -> Option<V>) {
        while let Some((least, _)) = changes.first() {
            let found = self.pages.get_prev(least).or_else(|| self.pages.iter().next());
            let found = found.map(|(first, page)| (Arc::clone(first), page.clone()));
            let end = found.as_ref().filter(|_| changes.len() > 1).and_then(|(first, _)| self.first_after(first));
            let is_own = |(key, _): &&(Key, C)| key >= least && end.is_none_or(|end| key < end);
            let (own, rest) = changes.split_at(changes.iter().take_while(is_own).count());
            changes = rest;

            let unpacked = found.as_ref().map(|(_, page)| page.unpack::<V>());
            let mut entries: Vec<Entry<'_>> = Vec::with_capacity(ENTRIES_MAX + own.len());
            if let Some(unpacked) = &unpacked {
                entries.extend(unpacked.encoded().map(|(key, value)| (key, value.into())));
            }

            self.len -= entries.len();
            let mut has_same_keys = true;
            for (key, change) in own {
                let place = entries.binary_search_by(|(known, _)| known.cmp(&key.borrowed()));
                let old = place.ok().map(|at| V::decode(&*entries[at].1).expect(INTACT));
                let new = merge(key, old, change).map(|value| Cow::Owned(value.encode_to_vec()));
                has_same_keys &= place.is_ok() == new.is_some();
                match (place, new) {
                    (Ok(at), Some(value)) => entries[at].1 = value,
                    (Ok(at), None) => drop(entries.remove(at)),
                    (Err(at), Some(value)) => entries.insert(at, (key.borrowed(), value)),
                    (Err(_), None) => {}
                }
            }
            self.len += entries.len();

            match &found {
                Some((first, page)) if has_same_keys => {
                    self.pages.insert(
                        Arc::clone(first),
                        Page { keys: Arc::clone(&page.keys), values: pack_values(&entries) },
                    );
                }
                Some((first, _)) if entries.first().is_none_or(|(key, _)| *key != first.borrowed()) => {
                    self.pages.remove(first);
                    self.store(&entries);
                }
                _ => self.store(&entries),
            }
        }
    }

    /// Adds the entries of another map, but only if all follow these. Returns whether they do.
    pub fn append(&mut self, later: &Self) -> bool {
        if let Some(((_, last), (first, _))) = self.pages.get_max().zip(later.pages.get_min())
            && last.unpack::<V>().encoded().any(|(key, _)| key >= first.borrowed())
        {
            return false;
        }
        self.pages.extend(later.pages.clone());
        self.len += later.len;
        true
    }

    /// The first key of the next page.
    fn first_after(&self, key: &Key) -> Option<&Key> {
        self.pages.range::<_, Key>((Bound::Excluded(key), Bound::Unbounded)).next().map(|(first, _)| &**first)
    }

    fn store(&mut self, entries: &[Entry<'_>]) {
        let Some((first, _)) = entries.first() else { return };
        match Page::new(entries) {
            Some(page) => drop(self.pages.insert(Arc::new(first.owned()), page)),
            None => entries.chunks(entries.len().div_ceil(2)).for_each(|half| self.store(half)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

    use super::*;

    fn key() -> impl Strategy<Value = Key> {
        let bytes =
            || (0..3_u8, prop::sample::select(vec![0, 1, 128, 5_000])).prop_map(|(byte, length)| vec![byte; length]);
        (0..3_u32, bytes(), bytes()).prop_map(|(day, caller, call)| Key {
            day,
            caller: caller.into(),
            call: call.into(),
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 24, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn it_behaves_like_a_sorted_map(batches in vec(vec((key(), any::<Option<u64>>()), 1..30), 1..10)) {
            let mut pages = Pages::<u64>::default();
            let mut model = BTreeMap::new();
            for batch in &batches {
                pages.edit(batch, |key, old, new| {
                    assert_eq!(old, model.remove(key));
                    model.extend(new.map(|value| (key.clone(), value)));
                    *new
                });
                assert!(batch.iter().all(|(key, _)| pages.get(key) == model.get(key).copied()));
                assert_eq!((pages.len(), pages.first_day()), (model.len(), model.keys().next().map(|key| key.day)));
            }

            let read = pages.of_days(1, 1).flat_map(|page| Vec::from_iter(page.entries().map(|(key, _)| key.owned())));
            assert!(read.filter(|key| key.day == 1).eq(model.into_keys().filter(|key| key.day == 1)));
        }
    }
}
