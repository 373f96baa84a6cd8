//! Makes a leader give way that others can't reach, that can't commit, or whose disk hangs. Its heartbeats may pass all the same, and
//! then nobody else would begin an election.

use std::{sync::Weak, time::Duration};

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::{LIVE_WITHIN, Member, member};
use crate::{
    raft::LogId,
    replica::{Erased, Inner, Replica},
    transport::{transfer::time_to_store, wire},
};

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Every member sends its leader something twice a second.
const HEARD_WITHIN: Duration = Duration::from_millis(2_500);
/// A leader gives way when nothing was committed or sent for so long, which is after its first append has been given up.
const STUCK_AFTER: Duration = Duration::from_secs(12);
/// If no node can commit, they mustn't elect all the time.
const AGAIN_AFTER: Duration = Duration::from_secs(30);
/// The others need this long to elect one of themselves. The old leader has the longest log, and would win again.
const ABSTAIN_FOR: Duration = Duration::from_secs(5);

/// Since when the leader has had entries to commit, and hasn't got beyond `committed`.
#[derive(Clone, Copy)]
pub(crate) struct Stall {
    since: Instant,
    committed: Option<LogId>,
}

struct Handover {
    successor: u64,
    cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Cause {
    CannotCommit,
    Unreachable,
    StalledDisk,
}

/// A member that answers the leader, with its own word on whom it doesn't reach.
struct Witness {
    member: Member,
    status: wire::Status,
}

/// Runs for as long as the replica lives.
pub async fn watch(inner: Weak<Erased<Inner>>) {
    let mut was_due = false;
    let mut not_before = Instant::now();
    loop {
        sleep(LOOK_EVERY).await;
        let Some(inner) = inner.upgrade() else { return };
        let replica = Replica { inner };
        replica.note_stall();

        let due = if replica.is_leader() { replica.due_handover().await } else { None };
        let due = due.filter(|handover| handover.cause != Cause::CannotCommit || Instant::now() >= not_before);
        // One look may have caught a node at its start.
        let is_confirmed = std::mem::replace(&mut was_due, due.is_some());
        if let Some(handover) = due.filter(|_| is_confirmed) {
            replica.give_way(handover).await;
            not_before = Instant::now() + AGAIN_AFTER;
        }
    }
}

impl Replica {
    /// For how long this leader has had entries, and committed none of them.
    pub fn commit_stall(&self) -> Duration {
        let stall = self.inner.stall.lock().filter(|stall| stall.committed == self.inner.storage.committed());
        stall.map_or(Duration::ZERO, |stall| stall.since.elapsed())
    }

    fn note_stall(&self) {
        let committed = self.inner.storage.committed();
        let is_waiting = self.is_leader() && self.inner.storage.last() > committed;

        let mut stall = self.inner.stall.lock();
        let lasting = stall.filter(|stall| stall.committed == committed);
        *stall = is_waiting.then(|| lasting.unwrap_or(Stall { since: Instant::now(), committed }));
    }

    /// The bytes of the entries that wait for their commit.
    pub(crate) fn uncommitted_bytes(&self) -> u64 {
        self.inner.storage.bytes_after(self.inner.storage.committed().map_or(0, |committed| committed.index))
    }

    async fn due_handover(&self) -> Option<Handover> {
        #[cfg(feature = "simulation")]
        if crate::simulation::is_injected(crate::simulation::InjectedBug::StubbornLeader) {
            return None;
        }

        let mut others: Vec<Member> = self.members_here().members.into_iter().map(member).collect();
        let voters = others.iter().filter(|member| member.is_voter).count();
        others.retain(|other| other.id != self.inner.node_id && other.silent.is_some_and(|it| it <= LIVE_WITHIN));

        let can_elect = others.iter().filter(|other| other.is_voter).count() > voters / 2;
        if can_elect && self.is_stuck() {
            return Some(Handover { successor: self.successor()?, cause: Cause::CannotCommit });
        }

        let is_unheard = others.iter().any(|other| !self.inner.contacts.has_heard(other.id, HEARD_WITHIN));
        let is_disk_stalled = !self.disk_stall().is_zero();
        if !is_unheard && !is_disk_stalled {
            return None;
        }

        let asking = others.into_iter().map(async |member| {
            let status = self.ask_status(&member).await.ok()?;
            Some(Witness { member, status })
        });
        let witnesses: Vec<_> = join_all(asking).await.into_iter().flatten().collect();
        self.better_leader(&witnesses, voters, is_disk_stalled)
    }

    fn is_stuck(&self) -> bool {
        let stall = self.commit_stall();
        let silence = self.inner.progress.last().map_or(stall, |moved| stall.min(moved.elapsed()));
        silence > STUCK_AFTER && silence > STUCK_AFTER + time_to_store(self.uncommitted_bytes())
    }

    /// Only a strictly better one, so that a fault which stays doesn't pass the lead around.
    fn better_leader(&self, witnesses: &[Witness], voters: usize, is_disk_stalled: bool) -> Option<Handover> {
        let own = self.inner.node_id;
        let reaches = |from: &Witness, to: u64| match &from.status.check {
            Some(check) => !check.unreached.contains(&to),
            // An older version doesn't tell, so it is taken to reach all or nobody.
            None => self.inner.contacts.has_heard(from.member.id, HEARD_WITHIN),
        };
        let are_linked = |one: &Witness, other: &Witness| {
            one.member.id != other.member.id && reaches(one, other.member.id) && reaches(other, one.member.id)
        };
        let followers_of = |leader: &Witness| {
            witnesses.iter().filter(|other| are_linked(leader, other)).count() + usize::from(reaches(leader, own))
        };
        // This node's disk may not be able to store its vote.
        let can_win = |leader: &Witness| {
            let others = witnesses.iter().filter(|other| other.member.is_voter && are_linked(leader, other));
            1 + others.count() + usize::from(reaches(leader, own) && !is_disk_stalled) > voters / 2
        };

        let successors = self.successors();
        let fit = witnesses.iter().filter(|witness| {
            let has_good_disk = !witness.status.is_disk_full && witness.status.disk_stall_millis == 0;
            has_good_disk && can_win(witness) && successors.iter().any(|successor| successor.id == witness.member.id)
        });
        let best = fit.max_by_key(|witness| (followers_of(witness), witness.member.matched))?;

        let own_followers = witnesses.iter().filter(|witness| reaches(witness, own)).count();
        let cause = match followers_of(best) {
            followers if followers > own_followers => Cause::Unreachable,
            followers if followers == own_followers && is_disk_stalled => Cause::StalledDisk,
            _ => return None,
        };
        Some(Handover { successor: best.member.id, cause })
    }

    /// It doesn't wait for a change of the members, which may be what can't be committed.
    async fn give_way(&self, Handover { successor, cause }: Handover) {
        tracing::warn!(successor = %format!("{successor:016x}"), ?cause, "this node hands the lead over");
        let raft = &self.inner.raft;
        raft.runtime_config().elect(false);
        raft.trigger().transfer_leader(successor).await.ok();
        sleep(ABSTAIN_FOR).await;
        raft.runtime_config().elect(true);
    }
}
