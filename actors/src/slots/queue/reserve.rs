//! The slots that a leader keeps free, because their nodes may grant them on their own.

use std::collections::BTreeMap;

use super::{Flow, Limit, Party, Queue, Ticket};
use crate::slots::part::Part;

/// How surely a node's part is out of the leader's reach.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// The node won't use it before a lease that begins now has ended.
    Lent,
    /// It would lend it if it were asked.
    Kept,
    Silent,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Reserve {
    pub node: u64,
    pub part: Part,
    pub standing: Standing,
}

/// How a Service's calls stand to the reserves.
#[derive(Default)]
pub struct Review {
    /// Whether some node needs slots from another's part.
    pub needs_loans: bool,
    /// The limits that would be exceeded if the nodes used the parts that they haven't lent.
    pub overcommitted: Vec<Limit>,
    /// The calls whose end would make room for the silent nodes.
    pub surplus: Vec<Ticket>,
}

impl Queue {
    /// Whether a call of this flow leaves room for the other nodes of at least this standing.
    pub(super) fn leaves_room(&self, flow: &Flow, reserves: &[Reserve], standing: Standing) -> bool {
        let fits = |limit, max| {
            let others = reserves.iter().filter(|reserve| reserve.node != flow.node && reserve.standing >= standing);
            max == 0 || u64::from(self.count(Party::All(limit)).held) + self.unused(limit, max, others) < u64::from(max)
        };
        reserves.is_empty()
            || (fits(Limit::Pool(flow.pool), self.pool_max(flow.pool))
                && fits(Limit::Caller(flow.caller), flow.caller_max))
    }

    pub fn review(&self, is_open: bool, reserves: &[Reserve]) -> Review {
        let mut review = Review::default();
        if reserves.is_empty() {
            return review;
        }
        let demand = |party| {
            let count = self.count(party);
            count.held + if is_open { count.waiting } else { 0 }
        };
        for (party, count) in &self.counts {
            let Party::All(limit) = *party else { continue };
            let max = match limit {
                Limit::Pool(pool) => self.pool_max(pool),
                Limit::Caller(_) => count.caller_max,
            };
            if reserves.iter().all(|reserve| reserve.part.of(max) == 0) {
                continue;
            }
            let idle = reserves.iter().map(|it| it.part.of(max).saturating_sub(demand(Party::AtNode(limit, it.node))));
            review.needs_loans |= idle.fold(demand(*party), u32::saturating_add) > max;
            let excess = |standing| {
                let unused = self.unused(limit, max, reserves.iter().filter(|reserve| reserve.standing >= standing));
                // A limit that was only lowered ends no call.
                if unused == 0 { 0 } else { (u64::from(count.held) + unused).saturating_sub(max.into()) }
            };
            if excess(Standing::Kept) > 0 {
                review.overcommitted.push(limit);
                review.surplus.extend(self.borrowers(limit, max, reserves).take(excess(Standing::Silent) as usize));
            }
        }
        review
    }

    fn unused<'a>(&self, limit: Limit, max: u32, reserves: impl Iterator<Item = &'a Reserve>) -> u64 {
        let held = |node| self.count(Party::AtNode(limit, node)).held;
        reserves.map(|reserve| u64::from(reserve.part.of(max).saturating_sub(held(reserve.node)))).sum()
    }

    /// The calls beyond their nodes' parts. The newest one of the node that has most comes first.
    fn borrowers(&self, limit: Limit, max: u32, reserves: &[Reserve]) -> impl Iterator<Item = Ticket> {
        let mut held = BTreeMap::<u64, Vec<u64>>::new();
        for ((node, id), (flow, arrival)) in &self.calls {
            if arrival.is_none() && flow.parties().contains(&Party::All(limit)) {
                held.entry(*node).or_default().push(*id);
            }
        }
        let mut ranked = Vec::new();
        for (node, mut ids) in held {
            let part = reserves.iter().find(|reserve| reserve.node == node).map_or(0, |reserve| reserve.part.of(max));
            ids.sort_unstable();
            ranked.extend(ids.into_iter().skip(part as usize).map(|id| (node, id)).enumerate());
        }
        ranked.sort_unstable();
        ranked.into_iter().rev().map(|(_, ticket)| ticket)
    }
}
