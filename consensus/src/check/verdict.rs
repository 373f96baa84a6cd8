//! Reads the self-checks of all members together, since one node can't tell whose fault a failed connection or commit is.

use std::{collections::BTreeMap, time::Duration};

use crate::{
    group::{Member, Status, StatusError},
    transport::wire::{Check, Problem, Step},
};

/// Others may not have noticed yet that a node which has started this lately is back.
const STARTING_FOR: Duration = Duration::from_secs(10);

/// The result of a node's self-check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// Some step has no result yet.
    Pending,
    /// All steps have passed, apart from connections that fail through another node's fault.
    Passed,
    /// It can't commit, through the fault of other nodes.
    Blocked,
    /// It is at fault.
    Failed,
}

/// What the self-checks of all members say about one of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// The result.
    pub health: Health,
    /// How long ago the least recent of its steps ended.
    pub age: Option<Duration>,
    /// Why it has failed or is blocked, as sentences about the node without full stops. The gravest comes first.
    pub problems: Vec<String>,
    /// What to do about the first of them.
    pub remedy: &'static str,
    /// The damage that it has lately found in its files, and what it did about it.
    pub damage: Vec<String>,
}

/// A member that answers, and checks itself.
struct Checked<'a> {
    member: &'a Member,
    check: &'a Check,
}

impl Checked<'_> {
    fn problems(&self, step: Step) -> impl Iterator<Item = &Problem> {
        self.check.problems.iter().filter(move |problem| problem.step == i32::from(step))
    }
}

/// Connections from one node to another that fail.
struct Break<'a> {
    from: u64,
    to: u64,
    reason: &'a str,
}

/// By the members' IDs. One that doesn't answer, or is too old to check itself, has none.
pub fn verdicts(statuses: &[(Member, Result<Status, StatusError>)]) -> BTreeMap<u64, Verdict> {
    let answering: Vec<_> =
        statuses.iter().filter_map(|(member, status)| Some((member, status.as_ref().ok()?))).collect();
    let checked: Vec<_> = answering
        .iter()
        .filter_map(|&(member, status)| Some(Checked { member, check: status.check.as_ref()? }))
        .collect();

    let is_settled = |id: u64| answering.iter().any(|(member, status)| member.id == id && status.up >= STARTING_FOR);
    let mut breaks = Vec::<Break<'_>>::new();
    for node in checked.iter().filter(|node| is_settled(node.member.id)) {
        for problem in node.problems(Step::Dial) {
            let from = node.member.id;
            if let Some(to) =
                problem.peer.filter(|to| is_settled(*to) && !breaks.iter().any(|it| (it.from, it.to) == (from, *to)))
            {
                breaks.push(Break { from, to, reason: &problem.text });
            }
        }
    }

    let voters = statuses.iter().filter(|(member, _)| member.is_voter).count();
    let can_store = |status: &Status| !status.is_disk_full && status.disk_stall.is_zero();
    let has_quorum =
        answering.iter().filter(|(member, status)| member.is_voter && can_store(status)).count() > voters / 2;
    let leader = statuses.iter().find(|(member, _)| member.is_leader).map(|(member, _)| member.id);
    let stuck_leader =
        checked.iter().find(|node| node.member.is_leader && node.problems(Step::Commit).next().is_some());

    let verdict = |node: &Checked<'_>| {
        let id = node.member.id;
        let cannot_commit = node.problems(Step::Commit).next().is_some();
        let obstacle = match leader {
            _ if !has_quorum => Some("too few voters can store changes".to_owned()),
            None => Some("it knows no leader".to_owned()),
            Some(leader) if leader == id => None,
            Some(leader) if stuck_leader.is_some() => Some(format!("its leader {leader:016x} can't commit")),
            Some(leader) if cannot_commit && breaks.iter().any(|it| it.from == id && it.to == leader) => {
                Some(format!("it can't reach its leader {leader:016x}"))
            }
            Some(_) => None,
        };
        (id, node.verdict(&breaks, obstacle))
    };
    checked.iter().map(verdict).collect()
}

impl Checked<'_> {
    /// `obstacle` is what keeps it from committing, if that isn't its own fault.
    fn verdict(&self, breaks: &[Break<'_>], obstacle: Option<String>) -> Verdict {
        let mut faults: Vec<(Step, String)> = Vec::new();
        for problem in self.check.problems.iter().filter(|problem| problem.peer.is_none()) {
            if problem.step() != Step::Commit || obstacle.is_none() {
                faults.push((problem.step(), problem.text.clone()));
            }
        }
        faults.extend(connection_faults(self.member.id, breaks).map(|text| (Step::Dial, text)));
        faults.sort_by_key(|(step, _)| *step);
        // A stalled leader's own probe fails too, which says nothing more.
        faults.dedup_by(|later, earlier| later.0 == Step::Commit && earlier.0 == Step::Commit);

        let age = self.check.age_millis.map(Duration::from_millis);
        let (health, remedy) = match faults.first() {
            Some((step, _)) => (Health::Failed, remedy(*step)),
            None if obstacle.is_some() => (Health::Blocked, "See the other nodes in `octeliumctl get nodes`."),
            None if age.is_none() => (Health::Pending, ""),
            None => (Health::Passed, ""),
        };
        let problems = faults.into_iter().map(|(_, text)| text).chain(obstacle.filter(|_| health == Health::Blocked));
        Verdict { health, age, problems: problems.collect(), remedy, damage: self.check.damage.clone() }
    }
}

/// A break is the fault of the end that has more of them, and of both ends if they have equally many.
fn connection_faults(node: u64, breaks: &[Break<'_>]) -> impl Iterator<Item = String> {
    let count = |node: u64| breaks.iter().filter(|it| it.from == node || it.to == node).count();
    let incoming: Vec<_> = breaks.iter().filter(|it| it.to == node && count(node) >= count(it.from)).collect();
    let outgoing: Vec<_> = breaks.iter().filter(|it| it.from == node && count(node) >= count(it.to)).collect();

    // Healthy nodes go unnamed where the fault is clear.
    let callers = |first: &Break<'_>| match incoming.len() {
        1 => format!("{} can't reach it: {}", names([first.from]), first.reason),
        many => format!("{many} nodes can't reach it: {}", first.reason),
    };
    let called = |first: &Break<'_>| match outgoing.len() {
        1 => format!("it can't reach {}: {}", names([first.to]), first.reason),
        many => format!("it can't reach {many} nodes: {}", first.reason),
    };
    [incoming.first().copied().map(callers), outgoing.first().copied().map(called)].into_iter().flatten()
}

fn remedy(step: Step) -> &'static str {
    match step {
        Step::State => {
            "Bring the other voters back. If none is missing, remove the node whose state is wrong, and let it join as a new one."
        }
        Step::Files => "Don't stop it: it may not start again. Check its disk, and make a backup.",
        Step::Dial => "Check the firewalls and DNS for the cluster port.",
        Step::Commit => "Check the network between the nodes, and their disks.",
    }
}

/// Such as `node 00000000000000a1`, or `nodes … and …`.
pub(super) fn names(nodes: impl IntoIterator<Item = u64>) -> String {
    let mut ids: Vec<_> = nodes.into_iter().map(|id| format!("{id:016x}")).collect();
    match ids.pop() {
        None => "no node".to_owned(),
        Some(only) if ids.is_empty() => format!("node {only}"),
        Some(last) => format!("nodes {} and {last}", ids.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 leads. For each node, the digits are those that it can't reach, `c` is a failed commit, and `x` no answer.
    fn healths(nodes: &[&str]) -> String {
        let status = |(id, signs): (u64, &&str)| {
            let problem = |sign: char| match sign.to_digit(10) {
                Some(peer) => Problem { peer: Some(peer.into()), ..Problem::new(Step::Dial, String::new()) },
                None => Problem::new(Step::Commit, String::new()),
            };
            let check =
                Check { age_millis: Some(1), problems: signs.chars().map(problem).collect(), ..Check::default() };
            let status = Status { up: STARTING_FOR, check: Some(check), ..Status::default() };
            let member = Member { id, is_voter: true, is_leader: id == 1, ..Member::default() };
            (member, if *signs == "x" { Err(StatusError::Other(String::new())) } else { Ok(status) })
        };

        let found = verdicts(&Vec::from_iter((1..).zip(nodes).map(status)));
        let letter = |id| found.get(&id).map_or('-', |verdict| format!("{:?}", verdict.health).chars().next().unwrap());
        (1..=nodes.len() as u64).map(letter).collect()
    }

    #[test]
    fn the_node_at_fault_fails_and_no_other() {
        for (nodes, expected) in [
            (["", "", ""], "PPP"),
            (["3", "3", "x"], "PP-"),
            (["3", "3", ""], "PPF"),
            (["", "", "12c"], "PPF"),
            (["", "1c", "1c"], "FBB"),
            (["", "3", ""], "PFF"),
            (["", "c", ""], "PFP"),
            (["c", "c", ""], "FBB"),
            (["23c", "x", "x"], "B--"),
        ] {
            assert_eq!(healths(&nodes), expected, "{nodes:?}");
        }
    }
}
