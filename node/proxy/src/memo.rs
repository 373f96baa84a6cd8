//! Remembers the last result of a pure function.

use std::{cell::Cell, rc::Rc};

/// One result, with all that it was computed from.
pub struct Memo<K, V>(Cell<Option<Box<Last<K, V>>>>);

struct Last<K, V> {
    key: K,
    value: Rc<V>,
}

impl<K, V> Default for Memo<K, V> {
    fn default() -> Self {
        Self(Cell::new(None))
    }
}

impl<K: PartialEq, V: PartialEq> Memo<K, V> {
    /// What `compute` returns for `key`. Debug builds compute it anyway, so every test checks that a key is complete.
    #[inline]
    pub fn get(&self, key: K, compute: impl FnOnce(&K) -> V) -> Rc<V> {
        let last = match self.0.take().filter(|last| last.key == key) {
            Some(last) => {
                debug_assert!(*last.value == compute(&key), "a remembered result depends on more than its key");
                last
            }
            None => Box::new(Last { value: Rc::new(compute(&key)), key }),
        };

        let value = last.value.clone();
        self.0.set(Some(last));
        value
    }

    /// Drops the result.
    pub fn clear(&self) {
        self.0.take();
    }
}
