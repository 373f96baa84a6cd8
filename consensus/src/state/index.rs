//! A persistent ordered map whose pages have no spare room. It takes half the memory of an `OrdMap`, whose leaves are mostly half empty.

use std::{
    borrow::Borrow,
    ops::{Bound, RangeInclusive},
    sync::Arc,
};

use imbl::OrdMap;

/// Each change copies one page.
const PAGE_LENGTH_MAX: usize = 32;
/// What the first page of a split keeps. It is more than half, since many keys come in ascending order. With the counts of its `Arc`,
/// such a page of 32-byte entries fills a block of the allocator.
const SPLIT_LENGTH: usize = 23;

type Page<K, V> = Arc<[(K, V)]>;

#[derive(Debug, Clone)]
pub(super) struct Index<K: Ord, V = ()> {
    /// By their first keys. None is empty.
    pages: OrdMap<K, Page<K, V>>,
}

impl<K: Ord, V> Default for Index<K, V> {
    fn default() -> Self {
        Self { pages: OrdMap::new() }
    }
}

impl<K: Ord + Clone, V: Clone> Index<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (_, page) = self.pages.get_prev(key)?;
        Some(&page[search(page, key).ok()?].1)
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &(K, V)> {
        self.pages.values().flat_map(|page| page.iter())
    }

    pub fn iter_from(&self, first: K) -> impl Iterator<Item = &(K, V)> {
        let start = self.pages.get_prev(&first).map_or(&first, |(start, _)| start).clone();
        self.pages.range(start..).flat_map(|(_, page)| page.iter()).skip_while(move |(key, _)| *key < first)
    }

    pub fn keys_in(&self, range: RangeInclusive<K>) -> impl Iterator<Item = &K> {
        let (first, last) = range.into_inner();
        self.iter_from(first).map(|(key, _)| key).take_while(move |key| **key <= last)
    }

    /// Returns whether the key is new. Otherwise its value stays.
    pub fn insert(&mut self, key: K, value: V) -> bool {
        let page = self.page_for(&key);
        let Err(at) = search(&page, &key) else { return false };
        self.replace(&page, &[&page[..at], &[(key, value)], &page[at..]].concat());
        true
    }

    /// The same for many, which copies each page once. Returns whether all keys are new.
    pub fn extend(&mut self, mut entries: Vec<(K, V)>) -> bool {
        entries.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        let mut entries = entries.into_iter().peekable();
        let mut are_new = true;
        while let Some((least, _)) = entries.peek() {
            let page = self.page_for(least);
            let end = page.first().and_then(|(first, _)| self.first_after(first));
            let mut merged = page.to_vec();
            merged.extend(std::iter::from_fn(|| entries.next_if(|(key, _)| end.is_none_or(|end| key < end))));
            merged.sort_by(|(one, _), (other, _)| one.cmp(other));

            let length = merged.len();
            merged.dedup_by(|(one, _), (other, _)| one == other);
            are_new &= merged.len() == length;
            self.replace(&page, &merged);
        }
        are_new
    }

    /// Returns whether the key was there.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        let page = self.pages.get_prev(key).map(|(_, page)| page.clone()).unwrap_or_default();
        let Ok(at) = search(&page, key) else { return false };
        self.replace(&page, &[&page[..at], &page[at + 1..]].concat());
        true
    }

    /// The page into which a key belongs. It is empty if there is none.
    fn page_for(&self, key: &K) -> Page<K, V> {
        let found = self.pages.get_prev(key).or_else(|| self.pages.iter().next());
        found.map(|(_, page)| page.clone()).unwrap_or_default()
    }

    /// The first key of the next page.
    fn first_after(&self, key: &K) -> Option<&K> {
        self.pages.range::<_, K>((Bound::Excluded(key), Bound::Unbounded)).next().map(|(first, _)| first)
    }

    fn replace(&mut self, old: &[(K, V)], new: &[(K, V)]) {
        if let Some((first, _)) = old.first()
            && new.first().is_none_or(|(key, _)| key != first)
        {
            self.pages.remove(first);
        }

        let length = if new.len() > PAGE_LENGTH_MAX { SPLIT_LENGTH } else { PAGE_LENGTH_MAX };
        for page in new.chunks(length) {
            self.pages.insert(page[0].0.clone(), page.into());
        }
    }
}

fn search<K: Borrow<Q>, V, Q: Ord + ?Sized>(page: &[(K, V)], key: &Q) -> Result<usize, usize> {
    page.binary_search_by(|(other, _)| other.borrow().cmp(key))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::{bool::weighted, collection::vec, prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 12, ..ProptestConfig::default() })]

        #[test]
        fn it_acts_like_a_map(changes in vec((weighted(0.7), 0..2_000_u32), 0..3_000)) {
            let mut index = Index::default();
            let mut map = BTreeMap::new();
            for (is_insert, key) in changes {
                if is_insert {
                    prop_assert_eq!(index.insert(key, !key), map.insert(key, !key).is_none());
                } else {
                    prop_assert_eq!(index.remove(&key), map.remove(&key).is_some());
                }
                prop_assert_eq!(index.get(&(key / 2)), map.get(&(key / 2)));
                prop_assert!(index.keys_in(key..=key + 50).eq(map.range(key..=key + 50).map(|(key, _)| key)));
            }

            let earlier = index.clone();
            prop_assert!(map.keys().all(|key| index.remove(key)));
            prop_assert!(index.pages.is_empty());
            prop_assert!(earlier.iter().rev().copied().eq(map.into_iter().rev()));
        }

        #[test]
        fn it_takes_many_keys_at_once(batches in vec(vec(0..20_000_u32, 0..200), 0..10)) {
            let mut index = Index::default();
            let mut map = BTreeMap::new();
            for keys in batches {
                let new = keys.iter().filter(|key| map.insert(**key, !**key).is_none()).count();
                prop_assert_eq!(index.extend(keys.iter().map(|key| (*key, !key)).collect()), new == keys.len());
                prop_assert!(map.iter().all(|(key, value)| index.get(key) == Some(value)));
            }
            prop_assert!(index.iter().copied().eq(map));
        }
    }
}
