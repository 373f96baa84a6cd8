//! Keeps the marks of a task beyond its end, for the tasks that resume its work.

use octelium_actors::stored::tables::{Marked, Tables};
use octelium_api::{
    Kind,
    core::session::{Status, status::MarkSource},
};
use octelium_consensus::Level;
use tonic::Code;

use super::MarkError;
use crate::{
    Inner,
    change::{plan::Plan, rejection::Rejection},
    identity::auth::credential::session_of,
    reports::access_log::is_task_id,
};

const RESUMED_MAX: usize = 1_000;

/// Whether every node keeps the marks that it sets.
pub(crate) fn is_available(inner: &Inner) -> bool {
    !inner.store.replica.has_member_below(Level::SCOPES)
}

fn user_of_task(status: &Status) -> Option<&str> {
    status.task.as_ref().and(status.user_ref.as_ref()).map(|user| user.uid.as_str())
}

/// Keeps the marks that the plan leaves this Session with, if it is a task.
pub(crate) fn keep(inner: &Inner, plan: &mut Plan, uid: &str) -> Result<(), MarkError> {
    let Some(status) = session_of(plan.get(Kind::Session, uid)).and_then(|it| it.status.as_ref()) else {
        return Ok(());
    };
    let Some(owner) = user_of_task(status).filter(|_| is_available(inner)) else { return Ok(()) };
    let tables = Tables { state: plan.state(), sealing: &inner.store.sealing, owner };

    let mut writes = Vec::new();
    if status.marks.is_empty() {
        writes = tables.clear(&[uid.to_owned()]);
    } else {
        let number = tables.number_marks(&status.mark_sources, &mut writes).ok_or(MarkError::Full)?;
        writes.extend(tables.mark(Marked::Task, &[uid.to_owned()], number));
    }
    writes.into_iter().for_each(|write| plan.key(write));
    Ok(())
}

/// The marks of these tasks of the User with the uid `owner`. Another's task has none, like one that never existed.
pub(crate) fn marks_of(
    inner: &Inner,
    plan: &Plan,
    owner: &str,
    tasks: &[String],
) -> Result<Vec<MarkSource>, Rejection> {
    if tasks.is_empty() {
        return Ok(Vec::new());
    }
    if tasks.len() > RESUMED_MAX || !tasks.iter().all(|id| is_task_id(id)) {
        return Err(Rejection::at("resumes", format!("takes the IDs of at most {RESUMED_MAX} tasks")));
    }

    let tasks: Vec<_> = tasks.iter().map(|id| id.to_ascii_lowercase()).collect();
    let tables = Tables { state: plan.state(), sealing: &inner.store.sealing, owner };
    let lost =
        || Rejection::new(Code::FailedPrecondition, "the earlier task's marks are lost; begin a new conversation");
    let kept = tables.marks_of(&tables.mark_sets(Marked::Task, &tasks)).ok_or_else(lost)?;

    // Only a running task still knows the requests that have set them.
    let running = tasks.iter().filter_map(|id| session_of(plan.get(Kind::Session, id))?.status.as_ref());
    let sources = running.filter(|status| user_of_task(status) == Some(owner)).flat_map(|it| it.mark_sources.clone());
    Ok(sources.chain(kept.into_iter().map(|mark| MarkSource { mark, ..MarkSource::default() })).collect())
}
