//! Takes a rotation from step to step. It keeps nothing in memory, so a new leader goes on where the last one was.

use std::time::Duration;

use octelium_api::control::rotation::Step;
use octelium_consensus::Write;

use super::{
    cluster, failed, keys, member,
    record::{Record, is_under_way, turn},
    reseal, revoke,
};
use crate::{
    Inner,
    change::{plan::Plan, rejection::Rejection},
};

/// Members are asked again after a pause that grows from the first to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

pub async fn run(inner: &Inner) {
    let (store, mut pause) = (&inner.store, PAUSES.0);
    let mut feed = store.replica.watch();
    loop {
        let Ok(state) = feed.wait_for(|state| is_under_way(state)).await.map(|state| state.clone()) else { return };
        let (record, present) = (Record::read(&state, &store.sealing), turn(&state).map(str::to_owned));
        drop(state);
        let mut obstacle = String::new();
        match record {
            Some(record) if store.replica.is_leader() => {
                if let Err(rejection) = lead(inner, &record).await {
                    obstacle = format!("as the leader, it can't go on: {rejection}");
                }
            }
            Some(record) if record.step() == Step::Distribute => supply_leader(inner, &record).await,
            _ => {}
        }
        *inner.rotation.progress.leading.lock() = obstacle;
        let moved = async { feed.wait_for(|state| turn(state) != present.as_deref()).await.is_ok() };
        pause = match tokio::time::timeout(pause, moved).await {
            Ok(_) => PAUSES.0,
            Err(_) => (2 * pause).min(PAUSES.1),
        };
    }
}

/// The node that has started the rotation needn't be the leader, which supplies the others.
async fn supply_leader(inner: &Inner, record: &Record) {
    if let Some(leader) = inner.store.replica.known_members().iter().find(|member| member.is_leader) {
        member::visit(inner, record, leader).await.ok(); // repeated until the step is over
    }
}

async fn lead(inner: &Inner, record: &Record) -> Result<(), Rejection> {
    match record.step() {
        // At once: the old tokens have just stopped working, and a member may be away for long.
        Step::Switch if record.is_compromised => revoke::admit_root(inner, record).await?,
        Step::Revoke => revoke::run(inner).await?,
        Step::Reseal => reseal::run(inner, record).await?,
        _ => {}
    }
    let reports = member::visit_all(inner, record).await;
    let all = |holds: fn(&member::Report) -> bool| reports.iter().all(|(_, report)| report.as_ref().is_ok_and(holds));
    let step = match () {
        () if all(|report| report.is_done) => record.next(),
        () if all(|report| report.lacks_key) && record.step() == Step::Distribute => Step::Abandoned,
        () => return Ok(()),
    };
    let actor = cluster();
    if inner.store.change(&actor, |plan| enter(inner, plan, record, step)).await?.index > 0 {
        tracing::info!(rotation = record.id, step = step.as_str_name(), "the rotation of keys has reached a step");
    }
    Ok(())
}

fn enter(inner: &Inner, plan: &mut Plan, before: &Record, step: Step) -> Result<(), Rejection> {
    if plan.state().key(&before.turn()).is_none() {
        return Ok(());
    }
    let own = &*inner.store.sealing;
    // This node may not have switched to it yet.
    let new = before.sealing_key.filter(|_| step != Step::Abandoned).map(|id| own.only(id));
    let new = new.map(|new| new.ok_or_else(|| failed("it lacks the new sealing key"))).transpose()?;
    let sealing = new.as_ref().unwrap_or(own);
    let mut record = Record { step: step.into(), ..before.clone() };
    if before.step() == Step::Revoke {
        if !revoke::finish(plan) {
            return Ok(());
        }
        record.revoked_until = plan.state().index();
    }
    plan.key(Write::TakeKey { name: before.turn() });
    match step {
        Step::Introduce => keys::introduce(plan, own, sealing, &record)?,
        Step::Switch => keys::switch(plan, own, &record)?,
        Step::Retire => keys::retire(plan, &record),
        Step::Done | Step::Abandoned => {
            keys::unstage(plan);
            record.ended_unix = plan.now().unix();
        }
        _ => {}
    }
    record.write(plan, sealing);
    Ok(())
}
