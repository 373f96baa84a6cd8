//! Keeps one team, caller or Service from taking all of a pool (`docs/src/overload.md`).
//!
//! Seven eighths of a pool go to whoever comes first, at the price of one atomic addition. The last eighth is the
//! reserve. Only there is it counted who holds what, and nobody gets more of it than leaves room for others.

mod queue;
mod rates;
mod teams;

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, Hash},
    net::Ipv6Addr,
    num::NonZeroU64,
    sync::{
        LazyLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use hashbrown::DefaultHashBuilder;
pub(crate) use octelium_records::sizes::Sizes;
use parking_lot::Mutex;

pub(crate) use self::{
    queue::single_turn,
    rates::Rates,
    teams::{caller_at, guest_team, service_team},
};
pub use self::{queue::turn, teams::caller_team};

/// A number that stands for a name in this process.
pub fn key(name: impl Hash) -> u64 {
    static HASHER: LazyLock<DefaultHashBuilder> = LazyLock::new(DefaultHashBuilder::default);
    HASHER.hash_one(name)
}

/// The key of a caller without a Session. The addresses of an IPv6 /64 are one caller.
pub(crate) fn address_key(address: &str) -> u64 {
    match address.contains(':').then(|| address.parse::<Ipv6Addr>()) {
        Some(Ok(v6)) => key(u128::from(v6) >> 64),
        _ => key(address),
    }
}

/// Whom something is charged to. All are [keys](key).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Owner {
    /// The team for which the caller works, or else the User, or the address of a caller without a Session.
    pub caller: u64,
    /// The Service's team, or else the Service.
    pub service: u64,
    /// The caller itself at the Service itself, if a team stands for either. It leaves a part of the team's share to the others.
    inner: Option<NonZeroU64>,
}

impl Owner {
    /// A caller at a Service, both outside teams.
    pub fn new(caller: u64, service: u64) -> Self {
        Self { caller, service, inner: None }
    }

    /// Lets the team of its caller and that of its Service, given by their keys, stand for them.
    #[inline]
    #[must_use]
    pub fn in_teams(self, of_caller: Option<u64>, of_service: Option<u64>) -> Self {
        Self {
            caller: of_caller.unwrap_or(self.caller),
            // A team has one account as a caller, and another as a Service.
            service: of_service.map_or(self.service, |team| !team),
            inner: of_caller.or(of_service).and_then(|_| NonZeroU64::new(self.accounts()[0])),
        }
    }

    /// The caller at this Service, the caller, and the Service. The first has a smaller share than the others: a caller
    /// that has used it up can still reach other Services, and other callers can still reach this one.
    fn accounts(self) -> [u64; 3] {
        [self.caller ^ self.service.rotate_left(32), self.caller, self.service]
    }

    /// The same, and its account within a team.
    fn all_accounts(self) -> impl Iterator<Item = u64> {
        self.accounts().into_iter().chain(self.inner.map(NonZeroU64::get))
    }
}

/// The part of a pool of size `max` that isn't reserved. Small pools reserve more, so that there is something to share.
pub(crate) fn unreserved(max: usize) -> usize {
    max - (max / 8).max((max / 2).min(4))
}

/// Counts what is in use of a pool. Its size is an argument of each call.
#[derive(Default)]
pub(crate) struct Pool {
    used: AtomicUsize,
    /// What each account holds of the reserve.
    reserve: Mutex<BTreeMap<u64, usize>>,
}

/// One place in a [`Pool`], which must be [released](Pool::release).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Ticket {
    #[default]
    Unreserved,
    /// In the reserve, and not charged to anybody yet.
    Uncharged,
    Charged(Owner),
}

/// An amount of a [`Pool`], which must be given back with [`Pool::shrink`].
#[derive(Debug, Default)]
pub(crate) struct Holding {
    pub amount: usize,
    /// The part of it that lies in the reserve.
    reserved: usize,
}

impl Pool {
    pub const fn new() -> Self {
        Self { used: AtomicUsize::new(0), reserve: Mutex::new(BTreeMap::new()) }
    }

    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Takes a place for an owner that isn't known yet; `None` if the pool is full.
    #[inline]
    pub fn take(&self, max: usize) -> Option<Ticket> {
        let before = self.used.fetch_add(1, Relaxed);
        if before < max / 2 || before < unreserved(max) {
            return Some(Ticket::Unreserved);
        }
        if before >= max {
            self.used.fetch_sub(1, Relaxed);
            return None;
        }
        Some(Ticket::Uncharged)
    }

    /// Charges a place to `owner`, instead of whomever it was charged to. Returns whether it is within the share.
    pub fn charge(&self, ticket: &mut Ticket, owner: Owner, max: usize) -> bool {
        match *ticket {
            Ticket::Unreserved => return true,
            Ticket::Uncharged => {}
            Ticket::Charged(earlier) => self.credit(earlier, 1),
        }
        let is_within = self.debit(owner, 1, max);
        *ticket = if is_within { Ticket::Charged(owner) } else { Ticket::Uncharged };
        is_within
    }

    #[inline]
    pub fn release(&self, ticket: &Ticket) {
        self.used.fetch_sub(1, Relaxed);
        if let Ticket::Charged(owner) = ticket {
            self.credit(*owner, 1);
        }
    }

    /// Adds to a holding. Returns whether there is room within the owner's share.
    pub fn grow(&self, holding: &mut Holding, owner: Owner, more: usize, max: usize) -> bool {
        let fits = |used: usize| used.checked_add(more).filter(|used| *used <= max);
        let Ok(before) = self.used.try_update(Relaxed, Relaxed, fits) else { return false };
        let reserved = (before + more).saturating_sub(unreserved(max)).min(more);
        if reserved > 0 && !self.debit(owner, reserved, max) {
            self.used.fetch_sub(more, Relaxed);
            return false;
        }
        holding.amount += more;
        holding.reserved += reserved;
        true
    }

    /// Gives back what a holding has above `amount`.
    pub fn shrink(&self, holding: &mut Holding, owner: Owner, amount: usize) {
        let less @ 1.. = holding.amount.saturating_sub(amount) else { return };
        let reserved = less.min(holding.reserved);
        self.used.fetch_sub(less, Relaxed);
        if reserved > 0 {
            self.credit(owner, reserved);
        }
        holding.amount -= less;
        holding.reserved -= reserved;
    }

    /// Notes that `owner` holds more of the reserve, unless that is above its share. A caller at one Service may hold
    /// half of what it leaves free. A caller or a Service may hold twice what it leaves free. Within a team, a caller at one
    /// Service may hold a quarter.
    #[cold]
    fn debit(&self, owner: Owner, amount: usize, max: usize) -> bool {
        let mut reserve = self.reserve.lock();
        let (accounts, free) = (owner.accounts(), max.saturating_sub(self.used()));
        // The first unit is always within the share, so that the last place of a pool can be taken.
        let held = |account: u64| reserve.get(&account).unwrap_or(&0) + amount - 1;
        let ([pair, caller, service], inner) = (accounts.map(held), owner.inner.map_or(0, |inner| held(inner.get())));
        if inner > free / 4 || pair > free / 2 || caller.max(service) > free * 2 {
            return false;
        }
        for account in owner.all_accounts() {
            *reserve.entry(account).or_default() += amount;
        }
        true
    }

    #[cold]
    fn credit(&self, owner: Owner, amount: usize) {
        let mut reserve = self.reserve.lock();
        for account in owner.all_accounts() {
            match reserve.get_mut(&account) {
                Some(held) if *held > amount => *held -= amount,
                _ => drop(reserve.remove(&account)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn owner(caller: &str, service: &str) -> Owner {
        Owner::new(key(caller), key(service))
    }

    #[test]
    fn nobody_takes_all_and_a_lone_caller_gets_most() {
        let (pool, mut held) = (Pool::new(), Vec::new());
        let mut fill = |caller, service| {
            let (owner, mut holding) = (owner(caller, service), Holding::default());
            while pool.grow(&mut holding, owner, 1, 2400) {}
            held.push((owner, holding));
            pool.used()
        };
        assert_eq!(fill("alice", "a"), 2200);
        assert_eq!(fill("bob", "a"), 2267, "another caller of the Service");
        assert_eq!(fill("carol", "a"), 2300, "the Service's share");
        assert_eq!(fill("dave", "a"), 2300);
        assert!(fill("alice", "b") > 2320, "the same caller at another Service");
        for (owner, mut holding) in held {
            pool.shrink(&mut holding, owner, 0);
        }
        assert!(pool.used() == 0 && pool.reserve.lock().is_empty());
    }

    #[test]
    fn a_place_moves_to_its_new_owner() {
        let pool = Pool::new();
        let mut tickets: Vec<_> = std::iter::from_fn(|| pool.take(4)).collect();
        assert!(pool.charge(&mut tickets[2], owner("192.0.2.1", "a"), 4));
        assert!(pool.charge(&mut tickets[2], owner("alice", "a"), 4));
        assert!(!pool.charge(&mut tickets[3], owner("alice", "b"), 4));
        assert!(pool.charge(&mut tickets[3], owner("192.0.2.1", "b"), 4));
        tickets.iter().for_each(|ticket| pool.release(ticket));
        assert!(pool.used() == 0 && pool.reserve.lock().is_empty());
    }

    #[test]
    fn an_ipv6_network_is_one_caller() {
        assert_eq!(address_key("2001:db8::1"), address_key("2001:db8::2"));
        assert_ne!(address_key("2001:db8::1"), address_key("2001:db8:0:1::1"));
    }
}
