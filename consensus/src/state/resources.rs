//! The resources of one kind: by uid, by name and in the order of creation.

use std::{ops::RangeInclusive, sync::Arc};

use aws_lc_rs::digest;
use imbl::{OrdMap, OrdSet, ordmap::Entry::Occupied};
use octelium_api::{Kind, Object, budget::ledger_uid, team};

use super::{Row, Stored, compression::canonical_uuid, index::Index, row::Held, terms};

/// When a resource was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Order {
    /// The log index.
    pub index: u64,
    /// The place of the write in its command.
    pub position: u32,
}

/// The entries of an owner are counted from so many on. Most owners have fewer.
const COUNTED_MIN: usize = 8;

/// All resources of one kind.
#[derive(Debug, Clone, Default)]
pub(super) struct Table {
    pub(super) by_order: OrdMap<Order, Held>,
    by_uid: Index<Owner, Order>,
    pub(super) by_name: Index<Arc<str>, Order>,
    /// See [`Object::hostnames`]. Only within a command may a name be there twice.
    by_hostname: OrdSet<(Arc<str>, Order)>,
    /// What belongs to an owner, see [`Object::owners`], and what has one of the [`terms`].
    by_owner: Index<(Owner, Order)>,
    /// How many those are, from [`COUNTED_MIN`] on.
    owned: OrdMap<Owner, usize>,
    /// The size of what is in each Namespace.
    pub(super) namespace_bytes: OrdMap<String, usize>,
    /// The log index of the last change.
    pub(super) changed_index: u64,
    /// The footprint of all that was put here since this process knows the state.
    pub(super) written_bytes: u64,
    /// The sum of [`Held::footprint`].
    pub(super) footprint: usize,
    /// How many have a [`ledger_uid`].
    pub(super) ledger_uids: usize,
}

/// All that a table needs of a resource. Making it takes far longer than adding it.
pub(super) struct Entry {
    pub kind: Kind,
    order: Order,
    uid: Owner,
    name: Arc<str>,
    owners: Vec<Owner>,
    version: Version,
}

/// The part of an [`Entry`] that each update replaces.
struct Version {
    held: Held,
    has_ledger_uid: bool,
    hostnames: Vec<Arc<str>>,
    /// Its Namespace, and the size that counts there.
    namespace_bytes: Option<(String, usize)>,
}

/// The keys of loaded resources that the indexes don't have yet.
#[derive(Default)]
pub(super) struct Unindexed {
    uids: Vec<(Owner, Order)>,
    names: Vec<(Arc<str>, Order)>,
    owners: Vec<((Owner, Order), ())>,
}

impl Entry {
    pub fn new(order: Order, stored: &Arc<Stored>) -> Self {
        let object = &stored.object;
        Self {
            kind: object.kind(),
            order,
            uid: owner(object.uid()),
            name: object.name().into(),
            owners: owners(object).collect(),
            version: Version::new(stored),
        }
    }
}

impl Version {
    fn new(stored: &Arc<Stored>) -> Self {
        let object = &stored.object;
        Self {
            held: Held::new(stored),
            has_ledger_uid: !ledger_uid(object).is_empty(),
            hostnames: object.hostnames().iter().map(|hostname| hostname.as_str().into()).collect(),
            namespace_bytes: team::namespace_of(object).map(|namespace| (namespace.to_owned(), stored.bytes())),
        }
    }
}

impl Unindexed {
    pub fn len(&self) -> usize {
        self.uids.len() + self.names.len() + self.owners.len()
    }
}

/// An owner's uid as a number.
type Owner = u128;

/// Uids are UUIDs; whatever else stands there gets a number that no UUID is likely to have.
fn owner(uid: &str) -> Owner {
    canonical_uuid(uid.as_bytes()).map_or_else(
        || {
            let mut bytes = [0; 16];
            bytes.copy_from_slice(&digest::digest(&digest::SHA256, uid.as_bytes()).as_ref()[..16]);
            Owner::from_be_bytes(bytes)
        },
        |uuid| uuid.as_u128(),
    )
}

/// The keys of a resource in [`Table::by_owner`].
fn owners(object: &Object) -> impl Iterator<Item = Owner> {
    object.owners().map(owner).chain(terms::of(object).into_iter().map(|term| owner(&term)))
}

/// The range of an index's entries with this key.
fn all_of<K: Clone>(key: K) -> RangeInclusive<(K, Order)> {
    const FIRST: Order = Order { index: 0, position: 0 };
    const LAST: Order = Order { index: u64::MAX, position: u32::MAX };
    (key.clone(), FIRST)..=(key, LAST)
}

impl Table {
    pub fn at(&self, order: &Order) -> Option<(&Order, &Held)> {
        self.by_order.get_key_value(order)
    }

    pub fn get(&self, uid: &str) -> Option<(&Order, &Held)> {
        self.at(self.by_uid.get(&owner(uid))?)
    }

    pub fn by_name(&self, name: &str) -> Option<(&Order, &Held)> {
        self.at(self.by_name.get(name)?)
    }

    pub fn by_hostname(&self, hostname: &str) -> impl Iterator<Item = (&Order, &Held)> + use<'_> {
        self.by_hostname.range(all_of(Arc::<str>::from(hostname))).filter_map(|(_, order)| self.at(order))
    }

    pub fn indexed_by(&self, key: &str, skipped: usize) -> impl Iterator<Item = (&Order, &Held)> + use<'_> {
        self.by_owner.keys_in(all_of(owner(key))).skip(skipped).filter_map(|(_, order)| self.at(order))
    }

    pub fn count_owned_by(&self, uid: &str) -> usize {
        let owner = owner(uid);
        self.owned.get(&owner).copied().unwrap_or_else(|| self.by_owner.keys_in(all_of(owner)).count())
    }

    /// Adds a resource whose uid and name are free.
    pub fn insert(&mut self, entry: Entry) {
        let Entry { order, uid, name, owners, version, .. } = entry;
        self.by_uid.insert(uid, order);
        self.by_name.insert(name, order);
        self.note_owners(owners, order);
        self.hold(order, version);
    }

    /// Adds one of many resources. [`Self::index`] and [`Self::count_owners`] must follow. If `known` has it too, they share its memory.
    pub fn load(&mut self, entry: Entry, known: &Self, unindexed: &mut Unindexed) {
        let Entry { order, uid, name, owners, mut version, .. } = entry;
        unindexed.uids.push((uid, order));
        unindexed.names.push((name, order));
        unindexed.owners.extend(owners.into_iter().map(|owner| ((owner, order), ())));

        if let Some((_, same)) = known.at(&order).filter(|(_, held)| **held == version.held) {
            version.held = same.clone();
        }
        self.hold(order, version);
    }

    /// Returns whether all uids and names were free.
    pub fn index(&mut self, unindexed: Unindexed) -> bool {
        // A resource can have a term twice.
        self.by_owner.extend(unindexed.owners);
        self.by_uid.extend(unindexed.uids) && self.by_name.extend(unindexed.names)
    }

    /// Counts the entries of all owners anew.
    pub fn count_owners(&mut self) {
        self.owned.clear();
        let mut owners = self.by_owner.iter().map(|((owner, _), ())| *owner).peekable();
        while let Some(owner) = owners.next() {
            let count = 1 + std::iter::from_fn(|| owners.next_if_eq(&owner)).count();
            self.owned.extend((count >= COUNTED_MIN).then_some((owner, count)));
        }
    }

    /// Replaces `row`, which reads as `before`. The uid and the name must stay.
    pub fn replace(&mut self, row: &Row, before: &Stored, stored: &Arc<Stored>) {
        if !owners(&before.object).eq(owners(&stored.object)) {
            self.forget_owners(&before.object, row.order);
            self.note_owners(owners(&stored.object).collect(), row.order);
        }
        self.release(row, before);
        self.hold(row.order, Version::new(stored));
    }

    /// Removes `row`, which reads as `stored`.
    pub fn remove(&mut self, row: &Row, stored: &Stored) {
        self.by_order.remove(&row.order);
        self.by_uid.remove(&owner(stored.object.uid()));
        self.by_name.remove(stored.object.name());
        self.forget_owners(&stored.object, row.order);
        self.release(row, stored);
    }

    fn hold(&mut self, order: Order, version: Version) {
        let footprint = version.held.footprint();
        self.written_bytes += footprint as u64;
        self.footprint += footprint;
        self.ledger_uids += usize::from(version.has_ledger_uid);
        self.by_order.insert(order, version.held);

        self.by_hostname.extend(version.hostnames.into_iter().map(|hostname| (hostname, order)));
        if let Some((namespace, bytes)) = version.namespace_bytes {
            *self.namespace_bytes.entry(namespace).or_default() += bytes;
        }
    }

    fn release(&mut self, row: &Row, stored: &Stored) {
        self.footprint -= row.held.footprint();
        self.ledger_uids -= usize::from(!ledger_uid(&stored.object).is_empty());
        for hostname in stored.object.hostnames() {
            self.by_hostname.remove(&(Arc::<str>::from(hostname.as_str()), row.order));
        }

        let Some(namespace) = team::namespace_of(&stored.object) else { return };
        if let Occupied(mut bytes) = self.namespace_bytes.entry(namespace.to_owned()) {
            match bytes.get().saturating_sub(stored.bytes()) {
                0 => drop(bytes.remove()),
                left => *bytes.get_mut() = left,
            }
        }
    }

    fn note_owners(&mut self, owners: Vec<Owner>, order: Order) {
        for owner in owners {
            if !self.by_owner.insert((owner, order), ()) {
                continue;
            }
            if let Occupied(mut owned) = self.owned.entry(owner) {
                *owned.get_mut() += 1;
            } else if self.by_owner.keys_in(all_of(owner)).count() == COUNTED_MIN {
                self.owned.insert(owner, COUNTED_MIN);
            }
        }
    }

    fn forget_owners(&mut self, object: &Object, order: Order) {
        for owner in owners(object) {
            if self.by_owner.remove(&(owner, order))
                && let Occupied(mut owned) = self.owned.entry(owner)
            {
                match *owned.get() {
                    COUNTED_MIN => drop(owned.remove()),
                    _ => *owned.get_mut() -= 1,
                }
            }
        }
    }
}
