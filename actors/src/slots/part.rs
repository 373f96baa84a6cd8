//! The part of each limit that a node may grant without a leader, and the record in the log that reserves it.

use std::{collections::BTreeMap, time::Duration};

use prost::Message;

use super::{MARGIN, local::Local};

const RENEW_AFTER_LEAST: Duration = Duration::from_secs(5);

/// One in so many slots of every limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part {
    pub divisor: u32,
}

impl Part {
    pub const NONE: Self = Self { divisor: u32::MAX };

    /// Rounded down, so that a dead node never keeps all of a small limit from the majority.
    pub fn of(self, max: u32) -> u32 {
        max.checked_div(self.divisor).filter(|_| self != Self::NONE).unwrap_or(0)
    }

    pub fn at_most(self, other: Self) -> Self {
        Self { divisor: self.divisor.max(other.divisor) }
    }

    /// The largest part that fits beside these.
    fn beside(others: impl Iterator<Item = Self>) -> Self {
        let left = others.fold(u64::MAX, |left, other| left.saturating_sub(u64::MAX / u64::from(other.divisor.max(1))));
        // Without the subtraction, rounding would turn an exact quarter into a fifth.
        let divisor = (u64::MAX - u64::from(u32::MAX)).div_ceil(left.max(1));
        Self { divisor: divisor.try_into().unwrap_or(u32::MAX) }
    }
}

/// While this is in the log, every leader allows for the node's part.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Record {
    #[prost(uint32, tag = "1")]
    divisor: u32,
    /// By the node's boot clock. To others, it only tells a renewal from the record before.
    #[prost(uint64, tag = "2")]
    proposed_nanos: u64,
    #[prost(uint64, tag = "3")]
    valid_seconds: u64,
}

impl Record {
    pub fn part(&self) -> Part {
        Part { divisor: self.divisor }
    }

    fn proposed(&self) -> Duration {
        Duration::from_nanos(self.proposed_nanos)
    }

    fn validity(&self) -> Duration {
        Duration::from_secs(self.valid_seconds.min(u32::MAX.into()))
    }

    fn end(&self) -> Duration {
        self.proposed() + self.validity()
    }
}

/// By node.
pub type Records = BTreeMap<u64, Record>;

/// Replaces or deletes a node's record, if that still is as it was read. The node's permit must be saved first.
#[derive(Clone, Copy)]
pub struct Change {
    pub node: u64,
    pub record: Option<Record>,
}

/// Keeps this node's record up to date, and deletes those that have expired.
pub struct Keeper {
    node: u64,
    age_max: Duration,
    proposed: Option<Record>,
    /// Since when each record is unchanged. Followers count too, so that an election doesn't start the time again.
    seen: BTreeMap<u64, (Record, Duration)>,
}

impl Keeper {
    pub fn new(node: u64, age_max: Duration) -> Self {
        Self { node, age_max, proposed: None, seen: BTreeMap::new() }
    }

    /// Permits this node's part once its record is committed.
    pub fn observe(&mut self, records: &Records, local: &mut Local, now: Duration) {
        self.seen.retain(|node, (record, _)| records.get(node) == Some(record));
        for (node, record) in records {
            self.seen.entry(*node).or_insert((*record, now));
        }
        if let Some(own) = self.committed(records) {
            // Records from before a node joined are too large. Of any two nodes, the later one sees the other's record, and yields.
            let others = records.iter().filter(|(node, _)| **node != self.node).map(|(_, record)| record.part());
            local.permit.renew(own.part().at_most(Part::beside(others)), own.end(), now);
        }
    }

    /// What to propose while there is a quorum. `members` is `None` if this node wants no part.
    pub fn plan(
        &mut self,
        records: &Records,
        members: Option<&[u64]>,
        local: &mut Local,
        now: Duration,
    ) -> Option<Change> {
        let renew_after = (self.age_max / 24).max(RENEW_AFTER_LEAST);
        let wanted = members.map(|members| Record {
            // A node that was removed may not know it.
            divisor: (members.len() + records.keys().filter(|node| !members.contains(node)).count()) as u32,
            proposed_nanos: now.as_nanos() as u64,
            valid_seconds: self.age_max.saturating_add(2 * renew_after).as_secs(),
        });
        // The proposal may be committed without this node ever learning of it.
        let (part, end) = wanted.map_or((Part::NONE, Duration::ZERO), |wanted| (wanted.part(), wanted.end()));
        local.permit.restrict(part, end);
        local.enforce(now);
        let is_current = match wanted {
            Some(_) => {
                self.committed(records).is_some_and(|own| own.part() == part && now < own.proposed() + renew_after)
            }
            None => !records.contains_key(&self.node),
        };
        if !is_current {
            self.proposed = wanted;
            return Some(Change { node: self.node, record: wanted });
        }
        // Clocks may drift by a thousandth.
        let has_expired =
            |record: &Record, since: Duration| now >= since + record.validity() + record.validity() / 1000 + MARGIN;
        let (node, _) = self.seen.iter().find(|(_, (record, since))| has_expired(record, *since))?;
        Some(Change { node: *node, record: None })
    }

    fn committed(&self, records: &Records) -> Option<Record> {
        self.proposed.filter(|proposed| records.get(&self.node) == Some(proposed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_fits_beside_the_others() {
        let beside = |others: &[u32]| Part::beside(others.iter().map(|divisor| Part { divisor: *divisor }));
        assert!((1..100).all(|nodes| beside(&vec![nodes; nodes as usize - 1]).divisor == nodes));
        assert_eq!((beside(&[3, 4, 4]).divisor, beside(&[3, 3, 3]), beside(&[2, 2, 3])), (6, Part::NONE, Part::NONE));
    }
}
