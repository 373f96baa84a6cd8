//! A hash table whose clones share what neither has changed.

use std::sync::Arc;

use hashbrown::HashTable;

/// A change copies one shard, and their list.
const SHARDS: usize = 1 << u8::BITS;

/// Values, each with its hash.
type Shard<T> = HashTable<(u64, T)>;

#[derive(Clone)]
pub struct Shards<T>(Arc<[Arc<Shard<T>>]>);

impl<T> Default for Shards<T> {
    fn default() -> Self {
        let empty = Arc::new(HashTable::new());
        Self((0..SHARDS).map(|_| empty.clone()).collect())
    }
}

impl<T: Clone> Shards<T> {
    #[inline]
    pub fn find(&self, hash: u64, is_it: impl Fn(&T) -> bool) -> Option<&T> {
        self.0[shard(hash)].find(hash, |(known, value)| *known == hash && is_it(value)).map(|(_, value)| value)
    }

    /// Replaces a value with what `change` makes of it. `None` stands for no value.
    pub fn update(&mut self, hash: u64, is_it: impl Fn(&T) -> bool, change: impl FnOnce(Option<T>) -> Option<T>) {
        let shard = Arc::make_mut(&mut Arc::make_mut(&mut self.0)[shard(hash)]);
        let old = shard.find_entry(hash, |(known, value)| *known == hash && is_it(value)).ok();
        if let Some(new) = change(old.map(|entry| entry.remove().0.1)) {
            shard.insert_unique(hash, (hash, new), |(known, _)| *known);
        }
    }

    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|shard| shard.is_empty())
    }
}

/// By bits that the tables don't use: those use the highest and the lowest.
fn shard(hash: u64) -> usize {
    usize::from(hash.to_be_bytes()[2])
}
