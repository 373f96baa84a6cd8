//! A counter of a limit: the tokens that were spent, with the times at which they come back, and the leases that nodes hold.

use std::num::NonZeroU16;

use thin_vec::ThinVec;

use super::rules::{LeaseClass, merge_within_ns, validity_ns, with_drift};

/// The most entries of [`Counter::spent`]: this, or half of the limit if that is less, but at least [`SPENT_MIN`]. Further entries are
/// merged into the later one.
const SPENT_MAX: u64 = 128;
/// See [`SPENT_MAX`].
const SPENT_MIN: u64 = 8;

/// The unit of [`Lease::recalled_after`], which is rounded up. The highest number stands for some four minutes, twice the longest validity.
const RECALL_UNIT_NS: u64 = 1 << 22;

/// Tokens that one start of one node may spend, see [`super::Grants::is_current`]. There are many leases, so it is kept small.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// Unique in this log.
    pub id: u64,
    /// The node that holds it.
    pub node: u64,
    /// The log time of the grant, in nanoseconds.
    pub given_at: u64,
    /// The request that it answers: the low half of its number. The validity counts from the sending of the request.
    pub sequence: u32,
    /// The tokens that were granted.
    pub granted: u32,
    /// How many of them were reported as spent.
    pub reported: u32,
    /// The time from the grant to the recall, in units of [`RECALL_UNIT_NS`]; `None` if it wasn't recalled.
    pub(super) recalled_after: Option<NonZeroU16>,
    /// How long it is valid.
    pub class: LeaseClass,
    /// The counter was reset since the grant: what is spent of this lease doesn't count.
    pub is_forgiven: bool,
}

const _: () = assert!(size_of::<Lease>() == 40);

impl Lease {
    /// The log time of the recall, or a little later.
    pub fn recalled_at(&self) -> Option<u64> {
        let after = u64::from(self.recalled_after?.get()) * RECALL_UNIT_NS;
        Some(self.given_at.saturating_add(after))
    }

    /// Recalls it, if that wasn't done before.
    pub(super) fn recall(&mut self, now: u64) {
        let units = now.saturating_sub(self.given_at).div_ceil(RECALL_UNIT_NS);
        let units = u16::try_from(units)
            .ok()
            .map_or(NonZeroU16::MAX, |units| NonZeroU16::new(units).unwrap_or(NonZeroU16::MIN));
        self.recalled_after.get_or_insert(units);
    }

    /// The tokens that may be unspent.
    pub fn left(&self) -> u64 {
        u64::from(self.granted.saturating_sub(self.reported))
    }

    /// The log time at which all its tokens have left the window, however late they were spent.
    fn back_at(&self, window: u64) -> u64 {
        self.given_at.saturating_add(with_drift(window.saturating_add(validity_ns(window, self.class))))
    }

    /// The log time from which on no token of it can be spent.
    pub(super) fn expires_at(&self, window: u64) -> u64 {
        self.given_at.saturating_add(with_drift(validity_ns(window, self.class)))
    }
}

/// Tokens that were spent at about the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Spent {
    /// The log time at which they may be granted again.
    pub back_at: u64,
    /// The earliest such time of the tokens that were merged into this entry.
    pub from: u64,
    /// The number of tokens.
    pub tokens: u64,
}

/// See [`Counter::usage`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// Tokens that were spent within the last window.
    pub spent: u64,
    /// Tokens that nodes hold; some may be spent and not yet reported.
    pub held: u64,
    /// The log time at which the next tokens become free without a report.
    pub back_at: Option<u64>,
}

/// A counter of a limit. There are many counters, so it is kept small.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Counter {
    /// The limit's window, in nanoseconds.
    pub window: u64,
    /// Tokens of one window.
    pub limit: u64,
    /// The version of the limit; the highest counts.
    pub revision: u64,
    /// Tokens that are spent or held: they can't be granted.
    pub used: u64,
    /// The log time of the next sweep, which removes the counter if it is out of use.
    pub sweep_at: u64,
    /// Spent tokens, ordered by the time at which they come back.
    pub spent: ThinVec<Spent>,
    /// The leases that nodes hold, the oldest first.
    pub leases: ThinVec<Lease>,
}

const _: () = assert!(size_of::<Counter>() == 56);

impl Counter {
    pub(super) fn new(window: u64, limit: u64, revision: u64) -> Self {
        Self { window, limit, revision, used: 0, sweep_at: 0, spent: ThinVec::new(), leases: ThinVec::new() }
    }

    /// What can be granted.
    pub fn free(&self) -> u64 {
        self.limit.saturating_sub(self.used)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.spent.is_empty() && self.leases.is_empty()
    }

    /// The log time at which the next tokens become free without a report.
    pub fn next_back_at(&self) -> Option<u64> {
        let leases = self.leases.iter().map(|lease| lease.back_at(self.window));
        leases.chain(self.spent.first().map(|spent| spent.back_at)).min()
    }

    /// The log time at which all present tokens have come back.
    pub(super) fn last_back_at(&self) -> u64 {
        let leases = self.leases.iter().map(|lease| lease.back_at(self.window));
        leases.chain(self.spent.last().map(|spent| spent.back_at)).max().unwrap_or_default()
    }

    /// Takes back the tokens that have left the window; returns the leases that are removed by that.
    pub(super) fn refresh(&mut self, now: u64) -> Vec<Lease> {
        let due = self.spent.partition_point(|spent| spent.back_at <= now);
        let spent: u64 = self.spent.drain(..due).map(|spent| spent.tokens).sum();
        let window = self.window;
        let gone: Vec<Lease> = self.leases.extract_if(.., |lease| lease.back_at(window) <= now).collect();
        let left: u64 = gone.iter().map(Lease::left).sum();
        self.used = self.used.saturating_sub(spent).saturating_sub(left);
        gone
    }

    pub(super) fn grant(&mut self, lease: Lease) {
        self.used = self.used.saturating_add(lease.left());
        self.leases.reserve_exact(1);
        self.leases.push(lease);
    }

    /// Books a report: of the lease `id`, `spent` tokens are spent in all, at `now` or before; `done`: the rest won't be spent.
    /// Returns the lease, if it is over. A report that says nothing new, or is of a removed lease, changes nothing.
    pub(super) fn settle(&mut self, id: u64, spent: u64, done: bool, now: u64) -> Option<Lease> {
        let place = self.leases.iter().position(|lease| lease.id == id)?;
        let lease = &mut self.leases[place];
        let news = u32::try_from(spent).unwrap_or(u32::MAX).min(lease.granted).saturating_sub(lease.reported);
        lease.reported += news;
        let news = u64::from(news);
        let is_forgiven = lease.is_forgiven;
        let back_at = lease.back_at(self.window).min(now.saturating_add(with_drift(self.window)));
        let over = done || lease.left() == 0;
        let removed = over.then(|| self.leases.remove(place));
        if let Some(lease) = &removed {
            self.used = self.used.saturating_sub(lease.left());
        }
        if news > 0 {
            match is_forgiven {
                true => self.used = self.used.saturating_sub(news),
                false => self.note(back_at, news),
            }
        }
        removed
    }

    /// Takes back tokens that were granted at `given_at` and reported as spent. It takes the first that could be those: if they are
    /// another request's, the right ones stay in their place, and for longer.
    pub(super) fn refund(&mut self, given_at: u64, mut tokens: u64, now: u64) {
        let back_from = given_at.saturating_add(with_drift(self.window));
        if back_from <= now {
            return; // they may be back already
        }
        for spent in self.spent.iter_mut().filter(|spent| spent.back_at >= back_from) {
            let taken = spent.tokens.min(tokens);
            spent.tokens -= taken;
            tokens -= taken;
            self.used = self.used.saturating_sub(taken);
        }
        self.spent.retain(|spent| spent.tokens > 0);
    }

    /// Forgets what was spent so far, whether it was reported or not. Leases stay until they come back.
    pub(super) fn reset(&mut self) {
        let spent: u64 = self.spent.drain(..).map(|spent| spent.tokens).sum();
        self.used = self.used.saturating_sub(spent);
        for lease in &mut self.leases {
            lease.is_forgiven = true;
        }
    }

    /// How full it is at a log time, for display.
    pub fn usage(&self, now: u64) -> Usage {
        let spent = self.spent.iter().filter(|spent| spent.back_at > now).map(|spent| spent.tokens).sum();
        let leases = self.leases.iter().filter(|lease| lease.back_at(self.window) > now);
        let held = leases.clone().map(Lease::left).sum();
        let leases = leases.map(|lease| lease.back_at(self.window));
        let spent_back = self.spent.iter().map(|spent| spent.back_at).filter(|at| *at > now);
        Usage { spent, held, back_at: leases.chain(spent_back).min() }
    }

    /// Notes `tokens` as spent until `back_at`, or a little later.
    fn note(&mut self, back_at: u64, tokens: u64) {
        let merge_within = merge_within_ns(self.window);
        let place = self.spent.partition_point(|spent| spent.back_at < back_at);
        if let Some(next) = self.spent.get_mut(place)
            && next.back_at - back_at <= merge_within
        {
            next.from = next.from.min(back_at);
            next.tokens += tokens;
            return;
        }
        if let Some(last) = place.checked_sub(1).and_then(|before| self.spent.get_mut(before))
            && back_at - last.from <= merge_within
        {
            last.back_at = back_at;
            last.tokens += tokens;
            return;
        }
        self.spent.insert(place, Spent { back_at, from: back_at, tokens });
        if self.spent.len() as u64 > (self.limit / 2).clamp(SPENT_MIN, SPENT_MAX) {
            self.join_cheapest();
        }
    }

    /// Merges the two neighbouring entries that lose the least by it: the tokens of the earlier one come back with the later one.
    fn join_cheapest(&mut self) {
        let cost = |pair: &[Spent]| u128::from(pair[1].back_at - pair[0].back_at) * u128::from(pair[0].tokens);
        let Some((place, _)) = self.spent.windows(2).enumerate().min_by_key(|(_, pair)| cost(pair)) else { return };
        let earlier = self.spent.remove(place);
        let later = &mut self.spent[place];
        later.tokens += earlier.tokens;
        later.from = earlier.from;
    }
}
