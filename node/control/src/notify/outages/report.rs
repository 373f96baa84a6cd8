//! What nodes tell each other about outages, and how they agree on a sender without the log. Never change or reuse a tag.

use std::collections::BTreeMap;

use octelium_api::core::Event;
use uuid::Uuid;

/// With these, a report fits into a question between nodes.
const OUTAGES_MAX: usize = 8;
pub const NOTIFIERS_MAX: usize = 100;
/// Messages are given up so long after the end.
const RETRY_SECONDS: i64 = 86_400;

#[derive(Clone, PartialEq, prost::Message)]
pub struct Report {
    #[prost(fixed64, tag = "1")]
    pub node: u64,
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
    #[prost(bool, tag = "3")]
    pub has_quorum: bool,
    /// What the node wants to have announced.
    #[prost(message, optional, tag = "4")]
    pub problem: Option<Event>,
    /// The oldest first. Finished ones stay, so that a node that returns with an older copy sends nothing again.
    #[prost(message, repeated, tag = "5")]
    pub outages: Vec<Outage>,
}

/// A node advances one step in each round, so one missed answer doesn't depose a sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub enum Role {
    Idle = 0,
    PreCandidate = 1,
    Candidate = 2,
    Sender = 3,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Outage {
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// Orders outages without a clock.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    #[prost(message, required, tag = "3")]
    pub event: Event,
    #[prost(int64, tag = "4")]
    pub began_unix: i64,
    #[prost(int64, optional, tag = "5")]
    pub ended_unix: Option<i64>,
    /// By the uids of the Notifiers that there were at its beginning.
    #[prost(btree_map = "string, enumeration(Stage)", tag = "6")]
    pub stages: BTreeMap<String, i32>,
}

/// What a Notifier's receiver has accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
pub enum Stage {
    Untold = 0,
    Announced = 1,
    Resolved = 2,
}

impl Report {
    /// Adds what another copy knows, and returns whether that was news. The order of merges doesn't matter.
    pub fn merge(&mut self, outages: &[Outage]) -> bool {
        let before = self.outages.clone();
        for other in outages {
            let Some(own) = self.outages.iter_mut().find(|own| own.id == other.id) else {
                self.outages.push(other.clone());
                continue;
            };
            own.ended_unix = own.ended_unix.max(other.ended_unix);
            for (uid, stage) in &mut own.stages {
                *stage = other.stages.get(uid).copied().unwrap_or_default().max(*stage);
            }
        }
        self.outages.sort_by_key(|outage| (outage.sequence, outage.id));
        self.outages.drain(..self.outages.len().saturating_sub(OUTAGES_MAX));
        self.outages != before
    }

    /// `others` must have been asked after the last call. Of two candidates, at least one then sees the other.
    pub fn elect(&mut self, has_work: bool, others: &[Self]) {
        let rank = |report: &Self| (report.role(), report.node);
        let rival = others.iter().filter(|other| other.role() != Role::Idle).map(rank).max();
        self.set_role(match self.role() {
            _ if !has_work || rival > Some(rank(self)) => Role::Idle,
            // It may have advanced since it answered, so it must give way first.
            role if rival.is_some() => role,
            Role::Idle => Role::PreCandidate,
            Role::PreCandidate => Role::Candidate,
            Role::Candidate | Role::Sender => Role::Sender,
        });
    }

    pub fn has_open(&self) -> bool {
        self.outages.iter().any(|outage| outage.ended_unix.is_none())
    }

    /// Begins an outage, unless one is open.
    pub fn open(&mut self, event: Event, notifiers: &[String], began_unix: i64) {
        if !self.has_open() {
            let (id, sequence) =
                (Uuid::new_v4().as_u64_pair().1, self.outages.last().map_or(0, |last| last.sequence + 1));
            let stages = notifiers.iter().map(|uid| (uid.clone(), Stage::Untold.into())).collect();
            self.merge(&[Outage { id, sequence, event, began_unix, ended_unix: None, stages }]);
        }
    }

    pub fn end(&mut self, unix: i64) {
        for outage in &mut self.outages {
            outage.ended_unix.get_or_insert(unix);
        }
    }

    /// The outage that a Notifier is to hear of next, and the stage that this takes it to.
    pub fn next(&self, uid: &str, unix: i64) -> Option<(Outage, Stage)> {
        self.outages.iter().find_map(|outage| match (outage.get_stages(uid)?, outage.ended_unix) {
            (_, Some(ended)) if unix.saturating_sub(ended) > RETRY_SECONDS => None,
            (Stage::Untold, _) => Some((outage.clone(), Stage::Announced)),
            (Stage::Announced, Some(_)) => Some((outage.clone(), Stage::Resolved)),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_of_two_nodes_sends_however_their_rounds_interleave() {
        for schedule in 0..1_u32 << 16 {
            let mut nodes = [1, 2].map(|node| Report { node, ..Report::default() });
            let mut answers = [None, None];
            let senders = |nodes: &[Report]| nodes.iter().filter(|node| node.role() == Role::Sender).count();
            for turn in (0..16).map(|bit| (schedule >> bit) as usize & 1).chain([0, 1].repeat(16)) {
                match answers[turn].take() {
                    None => answers[turn] = Some(nodes[1 - turn].clone()),
                    Some(other) => nodes[turn].elect(true, &[other]),
                }
                assert!(senders(&nodes) <= 1, "{schedule:b}");
            }
            assert_eq!(senders(&nodes), 1, "{schedule:b}");
        }
    }

    #[test]
    fn an_older_copy_repeats_nothing_and_a_full_report_fits_a_question() {
        let uids: Vec<_> = (0..NOTIFIERS_MAX).map(|_| Uuid::new_v4().to_string()).collect();
        let event = Event { detail: "x".repeat(2000), ..Event::default() };
        let (mut report, mut first) = (Report { problem: Some(event.clone()), ..Report::default() }, None);
        for _ in 0..2 * OUTAGES_MAX {
            report.open(event.clone(), &uids, 0);
            let older = first.get_or_insert_with(|| report.outages.clone());
            report.end(0);
            for expected in [Stage::Announced, Stage::Resolved] {
                let (mut outage, stage) = report.next(&uids[0], 0).unwrap();
                outage.insert_stages(uids[0].clone(), stage);
                assert!(stage == expected && report.merge(&[outage]));
            }
            assert!(!report.merge(older) && report.next(&uids[0], 0).is_none());
        }
        assert!(report.next(&uids[1], RETRY_SECONDS).is_some() && report.next(&uids[1], RETRY_SECONDS + 1).is_none());
        assert!(prost::Message::encoded_len(&report) < 63 << 10);
    }
}
