//! When rights were last used, over all nodes. Each node knows only its own requests, which `upkeep` keeps on its disk.

pub(crate) mod upkeep;

use std::collections::{BTreeMap, BTreeSet};

use octelium_actors::{Views, last_uses::Right};
use octelium_consensus::{
    Member,
    question::{Question, Reply, Unanswered},
};
use octelium_records::last_uses::Observed;

use self::upkeep::Memory;
use crate::Inner;

/// The most Users in a question, which has 64 KiB, and the most uses in an answer, which has 1 MiB.
pub const USERS_MAX: usize = 2_000;
const USES_MAX: usize = 14_000;
/// 13 months.
const KEPT_SECONDS: i64 = 397 * 24 * 60 * 60;

/// What the nodes know together. Times are seconds of Unix time.
#[derive(Default)]
pub struct Merged {
    /// Earlier uses may be unknown.
    pub since_unix: i64,
    pub uses: BTreeMap<Right, i64>,
    /// A sentence for each node whose part is missing.
    pub missing: Vec<String>,
}

/// The body has the uids of the right with which the answer begins, then the Service's or 0, and those of the Users.
pub(crate) fn answer(views: &Views, memory: &Memory, body: &[u8]) -> Reply {
    let uids: Vec<_> = body.as_chunks().0.iter().copied().map(u128::from_le_bytes).collect();
    let (start, rest) = uids.split_first_chunk::<4>().ok_or(Unanswered::Failed)?;
    let (service, users) = rest.split_first().ok_or(Unanswered::Failed)?;
    let since_unix = memory.since_unix().ok_or(Unanswered::Starting)?;
    let (start, users) = (Right::from(*start), BTreeSet::from_iter(users));
    let is_asked = |it: &Right| users.contains(&it.user) && [0, it.service].contains(service);
    let mut uses = views.last_uses.list(&|it| *it >= start && (is_asked(it) || *it == it.overflow()));
    uses.sort_unstable();
    let uses = uses.into_iter().take(USES_MAX).map(|(right, at_unix)| (right.into(), at_unix)).collect();
    Ok(Observed { since_unix, members: Vec::new(), uses }.encode())
}

/// Asks all nodes about at most [`USERS_MAX`] Users, at one Service or with 0 at all.
pub async fn ask(inner: &Inner, users: &[u128], service: u128) -> Merged {
    let members = inner.store.replica.known_members();
    upkeep::follow_members(inner);
    let answers =
        futures_util::future::join_all(members.iter().map(|member| ask_one(inner, member, users, service))).await;
    let mut merged = Merged { since_unix: inner.store.now().unix() - KEPT_SECONDS, ..Merged::default() };
    for (member, answer) in members.iter().zip(answers) {
        match answer {
            Err(why) => merged.missing.push(format!("node {:016x} {why}, so the uses there are unknown", member.id)),
            Ok(observed) => {
                merged.since_unix = merged.since_unix.max(observed.since_unix);
                for (right, at_unix) in observed.uses {
                    let last = merged.uses.entry(right.into()).or_default();
                    *last = at_unix.max(*last);
                }
            }
        }
    }
    merged
}

async fn ask_one(inner: &Inner, member: &Member, users: &[u128], service: u128) -> Result<Observed, Unanswered> {
    let mut all = Observed::default();
    loop {
        let start = all.uses.last().map_or([0; 4], |(right, _)| *right);
        let body: Vec<_> = [&start[..], &[service], users].concat().into_iter().flat_map(u128::to_le_bytes).collect();
        let answer = inner.store.replica.ask(member, &Question::LastUses.with(&body)).await?;
        let part = Observed::decode(&answer).map_err(|_| Unanswered::Failed)?;
        let is_last = part.uses.len() < USES_MAX;
        all.since_unix = part.since_unix;
        all.uses.extend(part.uses);
        if is_last {
            return Ok(all);
        }
    }
}
