//! The map for caches that belong to one thread. Threads that share a cache use `moka`.

use std::{borrow::Borrow, hash::Hash};

use hashbrown::HashMap;

/// A hash map of at most `MAX` entries. A new key in a full map evicts the eighth that was written longest ago.
///
/// Reads leave no trace, so a hit costs one plain lookup. Evicting in batches takes amortised constant time without a list
/// of the entries. A new map allocates nothing.
pub struct BoundedMap<K, V, const MAX: usize> {
    /// Each value with the number of its write.
    entries: HashMap<K, (V, u64)>,
    writes: u64,
}

impl<K, V, const MAX: usize> Default for BoundedMap<K, V, MAX> {
    fn default() -> Self {
        const { assert!(MAX > 0) };
        Self { entries: HashMap::new(), writes: 0 }
    }
}

impl<K: Hash + Eq, V, const MAX: usize> BoundedMap<K, V, MAX> {
    /// The key's value, unless it was evicted.
    #[inline]
    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.entries.get(key).map(|(value, _)| value)
    }

    /// Adds or replaces an entry, which becomes the newest.
    pub fn insert(&mut self, key: K, value: V) {
        if self.entries.len() >= MAX && !self.entries.contains_key(&key) {
            self.evict();
        }
        self.writes += 1;
        self.entries.insert(key, (value, self.writes));
    }

    /// Removes the key's entry, if it has one.
    pub fn remove<Q: Hash + Eq + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        self.entries.remove(key);
    }

    /// Removes stale entries if the next insertion would allocate, so that memory follows the live ones.
    pub fn sweep_before_growth(&mut self, is_live: impl Fn(&V) -> bool) {
        if self.entries.len() == self.entries.capacity() {
            self.entries.retain(|_, (value, _)| is_live(value));
            // The spare room keeps sweeps rare.
            self.entries.reserve(self.entries.len());
        }
    }

    #[cold]
    fn evict(&mut self) {
        let mut writes: Vec<u64> = self.entries.values().map(|(_, write)| *write).collect();
        let last_evicted = *writes.select_nth_unstable(MAX.div_ceil(8) - 1).1;
        self.entries.retain(|_, (_, write)| *write > last_evicted);
    }

    /// How many entries it has.
    pub fn count(&self) -> usize {
        self.entries.len()
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

    use super::BoundedMap;

    const KEYS: u8 = 40;

    /// A step writes its key, or else removes it.
    fn compare_with_a_list<const MAX: usize>(steps: &[(u8, bool)], evicted_at_once: usize) {
        let mut map = BoundedMap::<u8, usize, MAX>::default();
        let mut oldest_first: Vec<(u8, usize)> = Vec::new();
        for (value, &(key, is_write)) in steps.iter().enumerate() {
            oldest_first.retain(|(other, _)| *other != key);
            if is_write {
                if oldest_first.len() == MAX {
                    oldest_first.drain(..evicted_at_once);
                }
                oldest_first.push((key, value));
                map.insert(key, value);
            } else {
                map.remove(&key);
            }
            assert_eq!(map.entries.len(), oldest_first.len());
            assert!(oldest_first.iter().all(|(key, value)| map.get(key) == Some(value)));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_full_map_evicts_only_its_oldest_writes(steps in vec((0..KEYS, prop::bool::weighted(0.9)), 0..200)) {
            compare_with_a_list::<1>(&steps, 1);
            compare_with_a_list::<20>(&steps, 3);
        }
    }

    #[test]
    fn stale_entries_do_not_make_it_grow() {
        let mut map = BoundedMap::<u32, u32, 4096>::default();
        for now in 0..1000 {
            map.sweep_before_growth(|written| now - written < 4);
            map.insert(now, now);
            assert!(map.get(&now.saturating_sub(3)).is_some());
        }
        assert!(map.entries.capacity() < 32);
    }
}
