//! What breaks, and what operators do meanwhile.

use octelium_consensus::state::budgets::InjectedBug;

use super::{Event, Local, World, node::Finished, scenario::LULL};
use crate::sim::{MS, SECOND, clock::Clock};

/// The most log time that an election loses: its own, and that since the last entry.
const ELECTION_LOSES: u64 = 15 * SECOND;

impl World {
    pub(super) fn fault(&mut self) {
        self.under_load(SECOND, Event::Fault);
        let (id, now) = (self.any_node(), self.now);
        if self.nodes[id].process.is_none() {
            return;
        }
        let is_awake = self.nodes[id].paused.end < now;
        match self.random.below(12) {
            0..3 if self.scenario.has_crashes => self.crash(id),
            3 => {
                self.nodes[id].cut_until = self.end_of_fault().max(self.nodes[id].cut_until);
                self.locally(self.nodes[id].cut_until, id, Local::Deliver);
            }
            4 if is_awake => self.nodes[id].paused = now..self.end_of_fault(),
            5 => self.lose_leader(),
            6 => self.nodes[id].drained_until = now + self.random.below(8 * SECOND),
            7 if is_awake => self.flush(id, false),
            8 if is_awake && self.scenario.has_crashes => self.flush(id, true),
            9 if self.scenario.has_bad_disks => {
                self.nodes[id].unwritable_until = now + self.random.below(8 * SECOND);
                self.nodes[id].is_read_only = self.random.chance(30);
            }
            _ => self.nodes[id].clock.drift(now, &mut self.random),
        }
    }

    /// Some faults outlast the lull, and so the node's shares.
    fn end_of_fault(&mut self) -> u64 {
        let is_long = self.scenario.has_lull && self.now < LULL.start && self.random.chance(25);
        if is_long {
            self.kept.fell_silent();
        }
        self.random.below(6 * SECOND) + if is_long { LULL.end } else { self.now }
    }

    fn lose_leader(&mut self) {
        let takes = if self.random.chance(30) { self.random.below(3 * SECOND) } else { 0 };
        self.elect(takes);
    }

    /// With `stops`, the node closes its accounts and then exits, even if calls are still in flight.
    pub(super) fn flush(&mut self, id: usize, stops: bool) {
        self.nodes[id].running().is_stopping |= stops;
        let (budgets, began) = (self.nodes[id].running().budgets.clone(), self.now);
        self.spawn(id, async move {
            let is_done = if stops { budgets.close().await } else { budgets.flush().await };
            Finished::Flush { began, is_done, stops }
        });
    }

    pub(super) fn flushed(&mut self, id: usize, began: u64, is_done: bool, stops: bool) {
        self.kept.require("progress", is_done, || format!("the flush from {began} ns has failed"));
        self.kept.flushed(began, self.nodes[id].running().sender);
        if stops {
            self.crash(id);
        }
    }

    pub(super) fn crash(&mut self, id: usize) {
        let node = &mut self.nodes[id];
        let Some(process) = node.process.take() else { return };
        let (sender, paused) = (process.sender, std::mem::take(&mut node.paused));
        let last_ran = if paused.end >= self.now { paused.start } else { self.now };
        self.kept.crashed(last_ran.min(process.unwritten_since.unwrap_or(u64::MAX)), sender);
        if process.unwritten_since.is_some() {
            self.kept.damaged_journal(sender);
        }
        for (number, stream) in &process.streams {
            self.kept.cut_off(*number, stream.so_far);
            self.call_again(stream.account, 500 * MS);
        }
        process.waiting.iter().for_each(|account| self.call_again(*account, 500 * MS));
        if self.scenario.has_bad_disks {
            self.damage(id, sender);
        }
        if self.log.leader.node_id == id as u64 {
            self.lose_leader();
        }
        self.at(self.now + 60 * SECOND, Event::StayedDead { node: id, sender, term: self.log.leader.term });
        let back = if self.random.chance(40) { self.now } else { self.end_of_fault() };
        self.at(back, Event::Start(id));
    }

    fn damage(&mut self, id: usize, sender: u64) {
        let (node, random) = (&mut self.nodes[id], &mut self.random);
        let senders: Vec<u64> = node.journals.keys().copied().collect();
        let Some(journal) = node.journals.get_mut(&sender) else { return };
        let kept = journal.records.len().saturating_sub(random.exponential(8) as usize);
        match random.below(5) {
            0 => {
                journal.records.truncate(kept);
                journal.is_torn = true;
                return self.kept.damaged_journal(sender);
            }
            1 => node.journals.clear(),
            2 => {
                let flushes = node.state.budgets().injected_bug() != Some(InjectedBug::NoFlush);
                let flushed =
                    journal.records.iter().rposition(|record| record.is_flushed && flushes || record.is_closed);
                journal.records.truncate(kept.max(flushed.unwrap_or(0) + 1));
                for (sender, journal) in &mut node.journals {
                    journal.is_rebooted = true;
                    self.kept.rebooted(*sender, journal.records.last().is_some_and(|last| last.promises_flush));
                }
                node.clock = Clock::new(random);
                return;
            }
            _ => return,
        }
        senders.into_iter().for_each(|sender| self.kept.damaged_journal(sender));
    }

    pub(super) fn stayed_dead(&mut self, node: usize, sender: u64, term: u64) {
        // Reporting a journal renews its shares until the last request.
        if self.nodes[node].last_recovered.is_some_and(|at| at + 60 * SECOND > self.now) {
            return;
        }
        if term < self.log.leader.term {
            return self.at(self.now + ELECTION_LOSES, Event::StayedDead { node, sender, term: term + 1 });
        }
        self.kept.stayed_dead(sender, &self.log.state);
    }
}
