//! A node's own part of each step, and how nodes tell each other of it.
//!
//! No node can ask for the new sealing key. One that has it dials the others, at the addresses that the cluster has for them.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use octelium_api::control::rotation::{Pending, Step};
use octelium_consensus::{
    Error, Level, Member, SealingKey, State,
    question::{Question, Reply, Unanswered},
    spawn::spawn_blocking,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    Authorities,
    record::{Record, is_under_way, turn},
};
use crate::Inner;

const AGAIN_AFTER: Duration = Duration::from_secs(1);
const AWAY: &str = "start it, or take it out with `octeliumctl delete node`";

/// How far this node is.
#[derive(Default)]
pub struct Progress {
    /// The turn that it has done its part of, or why it can't.
    own: Mutex<Option<(String, Result<(), String>)>>,
    /// Why it can't go on as the leader.
    pub(super) leading: Mutex<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// That of its state, to which the rest refers.
    turn: String,
    pub lacks_key: bool,
    pub is_done: bool,
    obstacle: String,
}

pub fn unwritable(error: &Error) -> String {
    if matches!(error, Error::Key { .. }) {
        return error.to_string();
    }
    let cause = std::error::Error::source(error).map(|cause| format!(": {cause}")).unwrap_or_default();
    format!("{error}{cause}; the node must be able to replace this file")
}

/// Does this node's part of each step. All of it can be done again, as it is after a restart.
pub async fn run(inner: &Inner, authorities: &Arc<dyn Authorities>) {
    let mut feed = inner.store.replica.watch();
    loop {
        let Ok(state) = feed.wait_for(|state| is_under_way(state)).await.map(|state| state.clone()) else { return };
        let present = turn(&state).unwrap_or_default().to_owned();
        let done = do_step(inner, authorities, state).await;
        let (is_done, outcome) = (done.is_ok(), Some((present.clone(), done)));
        let before = std::mem::replace(&mut *inner.rotation.progress.own.lock(), outcome.clone());
        if let Some((_, Err(obstacle))) = outcome.as_ref().filter(|_| before != outcome) {
            tracing::warn!(obstacle, "this node holds up the rotation of keys");
        }
        let moved = async { feed.wait_for(|state| turn(state) != Some(present.as_str())).await.is_ok() };
        tokio::select! {
            _ = moved => {}
            () = tokio::time::sleep(AGAIN_AFTER), if !is_done => {}
        }
    }
}

async fn do_step(inner: &Inner, authorities: &Arc<dyn Authorities>, state: Arc<State>) -> Result<(), String> {
    let (store, index) = (&inner.store, state.index());
    let record = Record::read(&state, &store.sealing);
    let record = record.ok_or("it lacks the sealing key: take it out with `octeliumctl delete node`")?;
    drop(state);
    let (step, sealing, authorities) = (record.step(), store.sealing.clone(), authorities.clone());
    let storing = spawn_blocking(move || {
        if let Some(id) = record.sealing_key.filter(|_| step > Step::Distribute) {
            sealing.switch_to(id, false).map_err(|error| unwritable(&error))?;
            if step == Step::Retire {
                // A node that has just joined still has files that the old key sealed.
                authorities.follow()?;
                sealing.switch_to(id, true).map_err(|error| unwritable(&error))?;
            }
        }
        authorities.follow()
    });
    storing.await.map_err(|error| error.to_string())??;
    store.views.reached(index).await;
    if step == Step::Compact {
        store.replica.snapshot(index).await.map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Answers the question of another node, or of this one. It blocks.
pub fn answer(inner: &Inner, key: &[u8]) -> Reply {
    let state = &inner.store.state();
    let sealing = &inner.store.sealing;
    let progress = &inner.rotation.progress;

    let offered = std::str::from_utf8(key).ok().and_then(SealingKey::parse);
    let mut report = Report { turn: turn(state).unwrap_or_default().to_owned(), ..Report::default() };
    let wanted = Record::read(state, sealing).filter(Record::is_under_way).and_then(|record| record.sealing_key);
    if let Some(Err(error)) = offered.filter(|key| Some(key.id()) == wanted).map(|key| sealing.add(&key)) {
        report.obstacle = unwritable(&error);
    }
    report.lacks_key = wanted.is_some_and(|id| sealing.only(id).is_none());
    match progress.own.lock().as_ref().filter(|(of, _)| *of == report.turn) {
        Some((_, Ok(()))) => report.is_done = !report.lacks_key,
        Some((_, Err(obstacle))) => report.obstacle.clone_from(obstacle),
        None => {}
    }
    if report.obstacle.is_empty() {
        report.obstacle.clone_from(&progress.leading.lock());
    }
    serde_json::to_vec(&report).map_err(|_| Unanswered::Failed)
}

/// How far a member is with the record's step. If it lacks the new sealing key, it gets it from here.
///
/// # Errors
/// Why that isn't known, and what helps. Empty if the member is at another step.
pub async fn visit(inner: &Inner, record: &Record, member: &Member) -> Result<Report, String> {
    let report = ask(inner, record, member, "").await?;
    let key = record.sealing_key.and_then(|id| inner.store.sealing.only(id));
    let Some(key) = key.filter(|_| report.lacks_key) else { return Ok(report) };
    // With the old nodes' CA, a thief can announce an address in any member's name.
    if record.is_compromised && record.nodes.get(&member.id) != Some(&member.address) {
        return Err(
            "it wasn't at this address when the rotation started, so it gets no key: move it back, or take it \
                    out with `octeliumctl delete node`"
                .to_owned(),
        );
    }
    ask(inner, record, member, &key.reveal()).await
}

async fn ask(inner: &Inner, record: &Record, member: &Member, key: &str) -> Result<Report, String> {
    let outcome = inner.store.replica.ask(member, &Question::KeyRotation.with(key.as_bytes())).await;
    match outcome.and_then(|answer| serde_json::from_slice::<Report>(&answer).map_err(|_| Unanswered::Failed)) {
        Ok(report) if report.turn == record.turn() => Ok(report),
        Ok(_) => Err(String::new()),
        Err(Unanswered::Silent(reason)) => Err(format!("it doesn't answer ({reason}): {AWAY}")),
        Err(why @ Unanswered::TooOld) => Err(format!("it {why}: upgrade it")),
        Err(why @ (Unanswered::Starting | Unanswered::Failed)) => Err(format!("it {why}")),
    }
}

/// Visits all members at once.
pub async fn visit_all(inner: &Inner, record: &Record) -> Vec<(Member, Result<Report, String>)> {
    let visits = inner.store.replica.known_members().into_iter().map(|member| async move {
        let report = visit(inner, record, &member).await;
        (member, report)
    });
    join_all(visits).await
}

pub async fn pending(inner: &Inner, record: &Record) -> Vec<Pending> {
    let pending = visit_all(inner, record).await.into_iter().filter_map(|(member, report)| {
        let obstacle = match report {
            Ok(report) if report.is_done && report.obstacle.is_empty() => return None,
            Ok(Report { obstacle, .. }) | Err(obstacle) => obstacle,
        };
        Some(Pending { node: format!("{:016x}", member.id), address: member.address, obstacle })
    });
    pending.collect()
}

/// A member that answers, and can't replace its keys.
pub async fn too_old(inner: &Inner) -> Option<u64> {
    let asking = inner.store.replica.known_members().into_iter();
    let asking = asking.map(|member| async move { is_too_old(inner, &member).await.then_some(member.id) });
    join_all(asking).await.into_iter().flatten().next()
}

/// Unlike `Replica::require`, this lets a member be away: the rotation itself waits for it.
async fn is_too_old(inner: &Inner, member: &Member) -> bool {
    inner.store.replica.level_of(member).await.is_some_and(|level| level < Level::ROTATION)
}
