//! The rows of a table that still grow, in memory.

use std::{mem::take, ops::RangeInclusive, sync::Arc};

use imbl::OrdMap;
use prost::Message;

use super::{
    Labels, Row, Sums,
    block::{self, Block},
    table::{THOUSAND, Table},
};

/// The rows of a month for which callers may choose names. No User gets more than half of what is still free.
const MONTH_ROWS_MAX: usize = 300 * THOUSAND;
/// What a key gets although its User's other keys have taken the User's quota.
const KEY_ROWS_MIN: usize = 16;

/// Labels in their encoded form, which takes a fraction of the memory.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    day: u32,
    /// Shared among the caller's rows, since a User may have many Groups.
    caller: Arc<[u8]>,
    call: Arc<[u8]>,
}

impl Key {
    fn new(mut labels: Labels) -> Self {
        let [model, provider, end_user] = [&mut labels.model, &mut labels.provider, &mut labels.end_user].map(take);
        let call = Labels { model, provider, end_user, ..Labels::default() }.encode_to_vec().into();
        Self { day: take(&mut labels.day), caller: labels.encode_to_vec().into(), call }
    }

    fn labels(&self) -> Labels {
        let mut labels = Labels { day: self.day, ..Labels::default() };
        for part in [&self.caller, &self.call] {
            labels.merge(&**part).expect("a key is made of encoded labels");
        }
        labels
    }
}

/// A month, a User in it, or a key of that User.
type Scope = (u32, Option<Arc<str>>, Option<Arc<str>>);

fn scopes(Labels { day, user, key, .. }: &Labels) -> [Scope; 3] {
    let user = Some(Arc::from(user.as_str()));
    [(*day, None, None), (*day, user.clone(), None), (*day, user, Some(key.as_str().into()))]
}

#[derive(Debug, Clone)]
pub struct OpenRows {
    table: Table,
    rows: OrdMap<Key, Sums>,
    /// How many rows each scope has. Only monthly tables count them.
    counts: OrdMap<Scope, usize>,
}

impl OpenRows {
    pub fn new(table: Table) -> Self {
        Self { table, rows: OrdMap::new(), counts: OrdMap::new() }
    }

    /// Whether these labels have a row, or may get one. A key may have `quota` rows in a month, and a User twice as many.
    pub fn admits(&self, labels: &Labels, quota: usize) -> bool {
        let labels = self.table.project(labels);
        let [of_month, of_user, of_key] = scopes(&labels).map(|scope| self.counts.get(&scope).copied().unwrap_or(0));
        let is_within_quota = of_key < quota && (of_user < 2 * quota || of_key < KEY_ROWS_MIN);
        is_within_quota && 2 * of_user + of_month < MONTH_ROWS_MAX || self.rows.contains_key(&Key::new(labels))
    }

    pub fn add(&mut self, labels: &Labels, sums: &Sums) {
        let mut key = Key::new(self.table.project(labels));
        if let Some(present) = self.rows.get_mut(&key) {
            return present.add(sums);
        }
        if self.table.is_monthly() {
            scopes(&key.labels()).into_iter().for_each(|scope| *self.counts.entry(scope).or_default() += 1);
        }
        let first_of_caller = self.rows.get_next(&Key { call: Arc::default(), ..key.clone() });
        if let Some((known, _)) = first_of_caller.filter(|(known, _)| known.caller == key.caller) {
            key.caller = Arc::clone(&known.caller);
        }
        self.rows.insert(key, *sums);
    }

    pub fn of_days(&self, days: RangeInclusive<u32>) -> impl Iterator<Item = Row> {
        let since = self.rows.range(Key { day: *days.start(), ..Key::default() }..);
        since
            .take_while(move |(key, _)| key.day <= *days.end())
            .map(|(key, sums)| Row { labels: key.labels(), sums: *sums })
    }

    /// The same rows without allocating each: those of one caller follow each other, and differ only in their call.
    pub fn visit(&self, days: RangeInclusive<u32>, mut visit: impl FnMut(&Labels, &Sums)) {
        let (mut labels, mut caller) = (Labels::default(), None);
        let since = self.rows.range(Key { day: *days.start(), ..Key::default() }..);
        for (key, sums) in since.take_while(|(key, _)| key.day <= *days.end()) {
            if caller.replace(&key.caller) != Some(&key.caller) {
                labels.clear();
                labels.merge(&*key.caller).expect("a key is made of encoded labels");
            }
            [&mut labels.model, &mut labels.provider, &mut labels.end_user].into_iter().for_each(String::clear);
            labels.merge(&*key.call).expect("a key is made of encoded labels");
            labels.day = key.day;
            visit(&labels, sums);
        }
    }

    pub fn blocks(&self) -> impl Iterator<Item = Block> {
        block::encode(self.table, self.of_days(0..=u32::MAX))
    }

    /// Takes out a block of the oldest rows, if their time is over or there are too many.
    pub fn close(&mut self, last_over: Option<u32>) -> Option<Block> {
        let is_over = Some(self.table.last_day(self.rows.get_min()?.0.day)) <= last_over;
        if !is_over && self.rows.len() <= self.table.open_rows_max() {
            return None;
        }
        let block = self.blocks().next()?;
        let closed: Vec<_> = self.rows.keys().take(block.rows as usize).cloned().collect();
        closed.iter().for_each(|key| self.remove(key));
        Some(block)
    }

    fn remove(&mut self, key: &Key) {
        self.rows.remove(key);
        if self.table.is_monthly() {
            for scope in scopes(&key.labels()) {
                match self.counts.get_mut(&scope) {
                    Some(count) if *count > 1 => *count -= 1,
                    _ => _ = self.counts.remove(&scope),
                }
            }
        }
    }
}
