//! Remembers the ids of the accounts that a thread has used. Their digest would be most of a reservation's work.

use std::{cell::RefCell, hash::BuildHasher};

use hashbrown::{DefaultHashBuilder, HashTable};
use jiff::civil::Date;
use octelium_consensus::state::{
    budgets::{Unit, account_id},
    grants::CounterDigest,
};

use crate::usage::is_same;

/// A full cache starts over.
const ENTRIES_MAX: usize = 1536;
/// Callers can choose some keys, so longer names aren't kept.
const TEXT_BYTES_MAX: usize = 256;

#[derive(Default)]
struct Cache {
    hasher: DefaultHashBuilder,
    entries: HashTable<Entry>,
}

/// An id with all that it was made from, so it is never out of date.
struct Entry {
    hash: u64,
    period: (Unit, u64, Option<Date>),
    parts: [Box<str>; 4],
    id: CounterDigest,
}

thread_local!(static CACHE: RefCell<Cache> = RefCell::default());

/// The same as [`account_id`].
pub(super) fn cached(unit: Unit, window: u64, first_day: Option<Date>, parts: [&str; 4]) -> CounterDigest {
    CACHE.with_borrow_mut(|Cache { hasher, entries }| {
        let period = (unit, window, first_day);
        let hash = hasher.hash_one((parts, first_day));
        let matches =
            |entry: &Entry| entry.period == period && entry.parts.iter().zip(parts).all(|(own, it)| is_same(own, it));
        if let Some(entry) = entries.find(hash, matches) {
            return entry.id;
        }

        let id = account_id(unit, window, first_day, parts);
        if entries.len() >= ENTRIES_MAX {
            entries.clear();
        }
        if parts.iter().map(|part| part.len()).sum::<usize>() <= TEXT_BYTES_MAX {
            entries.insert_unique(hash, Entry { hash, period, parts: parts.map(Box::from), id }, |entry| entry.hash);
        }
        id
    })
}

#[cfg(test)]
mod tests {
    use jiff::civil::date;

    use super::*;

    #[test]
    fn no_account_gets_the_id_of_another() {
        let periods = [
            (Unit::Tokens, 1, None),
            (Unit::MicroDollars, 1, None),
            (Unit::Tokens, 2, None),
            (Unit::Tokens, 2, Some(date(2027, 1, 1))),
            (Unit::Tokens, 2, Some(date(2027, 1, 2))),
        ];
        for key in (0..2 * TEXT_BYTES_MAX).map(|bytes| "k".repeat(bytes)) {
            for (unit, window, day) in periods.repeat(2) {
                for parts in [["", "team", "UTC", &key], ["team", "", "UTC", &key]] {
                    assert_eq!(cached(unit, window, day, parts), account_id(unit, window, day, parts));
                }
            }
            assert!(CACHE.with_borrow(|cache| cache.entries.len() <= ENTRIES_MAX));
        }
    }
}
