//! The accounts of which nobody holds anything, packed into pages. The format is never stored or sent, so it may change.

use std::{mem::take, ops::Range, sync::Arc};

use imbl::{OrdMap, OrdSet};
use prost::Message;

use super::{Account, Name};
use crate::state::{
    compression::{compress, decompress},
    grants::CounterDigest,
};

/// A page with more accounts is split.
const ENTRIES_MAX: usize = 48;

#[derive(Debug, Clone, Default)]
pub(super) struct Idle {
    /// Each has the ids from its key up to the next key. None is empty.
    pages: OrdMap<CounterDigest, Arc<Page>>,
    /// The [`Page::first_end`] of each.
    ends: OrdSet<(u64, CounterDigest)>,
}

#[derive(Debug, Clone, Default)]
struct Page {
    /// The parts of names that many accounts have in common, encoded.
    templates: Vec<Arc<[u8]>>,
    /// The entries, ordered by id: the id, the end, the number of the template, and the body after its length.
    bytes: Vec<u8>,
}

struct Entry<'a> {
    id: &'a CounterDigest,
    ends_at: u64,
    template: usize,
    body: &'a [u8],
    place: Range<usize>,
}

impl Idle {
    pub fn get(&self, id: &CounterDigest) -> Option<Account> {
        let (_, page) = self.pages.get_prev(id)?;
        Some(page.decode(&page.entries().find(|entry| entry.id == id)?))
    }

    /// In the order of the ids.
    pub fn iter(&self) -> impl Iterator<Item = (&CounterDigest, Account)> {
        self.pages.values().flat_map(|page| page.entries().map(move |entry| (entry.id, page.decode(&entry))))
    }

    pub fn first_end(&self) -> Option<(u64, CounterDigest)> {
        self.ends.get_min().copied()
    }

    pub fn last_id(&self) -> Option<CounterDigest> {
        self.pages.get_max()?.1.entries().last().map(|entry| *entry.id)
    }

    /// All ids of `later` must follow these.
    pub fn append(&mut self, later: &Self) {
        for page in later.pages.values() {
            self.pages.extend(page.entry_at(0).map(|first| (*first.id, Arc::clone(page))));
        }
        self.ends.extend(later.ends.iter().copied());
    }

    pub fn remove(&mut self, id: &CounterDigest) -> Option<Account> {
        let (key, page) = self.pages.get_prev(id)?;
        let entry = page.entries().find(|entry| entry.id == id)?;
        let account = page.decode(&entry);

        let bytes = [&page.bytes[..entry.place.start], &page.bytes[entry.place.end..]].concat();
        let rest = Page { templates: page.templates.clone(), bytes };
        self.replace(*key, rest);
        Some(account)
    }

    /// The id must be absent.
    pub fn insert(&mut self, id: CounterDigest, account: Account) {
        let (key, mut page) = match self.pages.get_prev(&id) {
            Some((key, page)) => (*key, page.with(id, account)),
            None => ([0; 16], Page::default().with(id, account)),
        };
        let upper = page.split();

        self.replace(key, page);
        if let Some((key, upper)) = upper {
            self.replace(key, upper);
        }
    }

    fn replace(&mut self, key: CounterDigest, page: Page) {
        let end = page.first_end();
        let old = if end.is_some() { self.pages.insert(key, Arc::new(page)) } else { self.pages.remove(&key) };
        let old_end = old.and_then(|old| old.first_end());
        if old_end == end {
            return;
        }

        if let Some(old_end) = old_end {
            self.ends.remove(&old_end);
        }
        self.ends.extend(end);
    }
}

impl Page {
    fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        std::iter::successors(self.entry_at(0), |entry| self.entry_at(entry.place.end))
    }

    fn entry_at(&self, start: usize) -> Option<Entry<'_>> {
        let (id, rest) = self.bytes[start..].split_first_chunk()?;
        let (ends_at, rest) = rest.split_first_chunk()?;
        let (template, rest) = rest.split_first()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (body, rest) = rest.split_at(u32::from_le_bytes(*length) as usize);

        let place = start..self.bytes.len() - rest.len();
        Some(Entry { id, ends_at: u64::from_le_bytes(*ends_at), template: usize::from(*template), body, place })
    }

    /// The account that ends first, and when.
    fn first_end(&self) -> Option<(u64, CounterDigest)> {
        self.entries().min_by_key(|entry| entry.ends_at).map(|entry| (entry.ends_at, *entry.id))
    }

    fn decode(&self, entry: &Entry<'_>) -> Account {
        let mut account = Account::decode(decompress(entry.body).as_slice()).expect("`with` has encoded it");
        account.name.merge(&*self.templates[entry.template]).expect("`with` has encoded it");
        account.name.id = entry.id.to_vec();
        account
    }

    /// A copy with one more account.
    fn with(&self, id: CounterDigest, mut account: Account) -> Self {
        let ends_at = account.ends_at().to_le_bytes();
        let Name { plugin, shared_as, key, .. } = &mut account.name;
        let own = Name { plugin: take(plugin), shared_as: take(shared_as), key: take(key), ..Name::default() };
        let template = Name { id: Vec::new(), ..std::mem::replace(&mut account.name, own) }.encode_to_vec();
        let body = compress(&account.encode_to_vec());

        let mut templates = self.templates.clone();
        let number = self.templates.iter().position(|known| **known == *template).unwrap_or_else(|| {
            let is_unused = |number: &usize| self.entries().all(|entry| entry.template != *number);
            if let Some(unused) = (0..templates.len()).find(is_unused) {
                templates[unused] = template.as_slice().into();
                return unused;
            }
            templates.push(template.as_slice().into());
            templates.len() - 1
        });

        let next = self.entries().find(|entry| *entry.id > id);
        let (before, after) = self.bytes.split_at(next.map_or(self.bytes.len(), |entry| entry.place.start));
        let bytes = [before, &id, &ends_at, &[number as u8], &(body.len() as u32).to_le_bytes(), &body, after].concat();
        Self { templates, bytes }
    }

    /// Takes the upper half off a page that is too full, and returns it with its first id.
    fn split(&mut self) -> Option<(CounterDigest, Self)> {
        self.entries().nth(ENTRIES_MAX)?;
        let (id, start) = self.entries().nth(ENTRIES_MAX / 2).map(|entry| (*entry.id, entry.place.start))?;

        let upper = Self { templates: self.templates.clone(), bytes: self.bytes[start..].to_vec() };
        // An allocator need not give back what a vector shrinks by.
        self.bytes = self.bytes[..start].to_vec();
        Some((id, upper))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use uuid::Uuid;

    use super::*;
    use crate::state::budgets::{Unit, account_id};

    const WINDOW: u64 = 32 * 86_400_000_000_000;

    fn of_key(number: u64) -> (CounterDigest, Account) {
        let plugin = format!("key-{number:06}");
        let id = account_id(Unit::MicroDollars, WINDOW, None, ["", &plugin, "", ""]);
        let mut account = Account::new(Name {
            id: id.to_vec(),
            service_uid: Uuid::max().to_string(),
            service_name: "ai.default".to_owned(),
            shared_as: format!("budget/{plugin}"),
            key: format!("@/{}//total:{plugin}", Uuid::from_bytes(id)),
            plugin,
            unit: Unit::MicroDollars.into(),
            period: format!("2027-{:02}", number / 300),
            window: WINDOW,
        });
        account.limit = 100_000_000;
        account.charge(1_000_000 + number, 0, number / 7);
        (id, account)
    }

    #[test]
    fn accounts_are_small_and_come_back_whole_by_id_and_by_end() {
        let mut idle = Idle::default();
        let mut expected = BTreeMap::new();
        let sweep = |idle: &mut Idle, expected: &mut BTreeMap<_, Account>| {
            let (_, id) = idle.first_end().unwrap();
            assert_eq!(idle.first_end(), expected.iter().map(|(id, account)| (account.ends_at(), *id)).min());
            assert_eq!(idle.remove(&id), expected.remove(&id));
            assert_eq!(idle.get(&id), None);
        };

        for (id, account) in (0..1_000).map(of_key) {
            idle.insert(id, account.clone());
            expected.insert(id, account);
            if expected.len() > 300 {
                sweep(&mut idle, &mut expected);
            }
        }
        assert!(idle.iter().map(|(id, account)| (*id, account)).eq(expected.clone()));
        let bytes = idle.pages.values().map(|page| page.bytes.len()).sum::<usize>() / expected.len();
        assert!(bytes <= 128, "{bytes}");

        while !expected.is_empty() {
            sweep(&mut idle, &mut expected);
        }
        assert!(idle.pages.is_empty() && idle.ends.is_empty());
    }
}
