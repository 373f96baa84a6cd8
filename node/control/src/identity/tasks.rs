//! Tasks: Sessions that another Session starts for one piece of work. This module lists and ends them.
//!
//! `start` makes one, from the `grant` that its parent can give and within the `limits`. `admission` says who may call these methods and
//! what else a task may call, and `seeker` whose tasks a caller finds. The planner ends a task with its parent.
//! `voice` starts and renews those that are browsers' tokens.

mod admission;
mod endpoints;
mod grant;
mod limits;
mod seeker;
mod start;
mod voice;

use std::sync::Arc;

use octelium_actors::sessions::SessionEntry;
use octelium_api::{
    Kind,
    control::{ListTasksResponse, Task},
};
use prost::Message;
use prost_types::Timestamp;
use tonic::{Code, Status};

pub use self::admission::{Admission, METHODS};
pub(crate) use self::{
    admission::may_start,
    endpoints::endpoints,
    limits::{is_orphan, occupancy},
    seeker::{Seeker, unexpired},
    start::{Parent, Started, create, start},
};
use crate::{
    Inner,
    change::{plan::Actor, rejection::Rejection},
    reports::task_spending::TaskSpending,
};

/// Half of what gRPC's clients accept.
const LIST_BYTES_MAX: usize = 2 << 20;

/// A running task as callers see it, without what it has spent.
pub(crate) fn describe(inner: &Inner, entry: &SessionEntry) -> Option<Task> {
    let (own, state) = (entry.tasks().last()?, inner.store.state());
    Some(Task {
        id: own.id.to_string(),
        user_ref: Some((*entry.user.reference).clone()),
        grant: Some(own.grant.clone()),
        started_at: state.row(Kind::Session, &own.id)?.read().object.metadata()?.created_at,
        expires_at: Some(Timestamp { seconds: grant::end_unix(entry), nanos: 0 }),
        marks: entry.marks().iter().map(|source| source.mark.clone()).collect(),
        ..Task::default()
    })
}

/// Returns warnings about what may be missing.
pub(crate) async fn add_spending(inner: &Inner, tasks: &mut [Task]) -> Vec<String> {
    // Only budgets have accounts, and reading those asks all nodes.
    if tasks.iter().filter_map(|task| task.grant.as_ref()).all(|grant| grant.budget.is_empty()) {
        return Vec::new();
    }
    let spending = TaskSpending::read(inner).await;
    for task in tasks {
        task.spent = spending.dollars(&task.id);
    }
    spending.warnings
}

/// `ListTasks`.
pub(crate) async fn list(inner: &Arc<Inner>, actor: &Actor, all: bool) -> Result<ListTasksResponse, Status> {
    inner.store.catch_up_views().await?;
    let (seeker, shared) = (Seeker::of(inner, actor)?, inner.clone());
    let listing = inner.one_listing(move || {
        let mut bytes = 0;
        let fitting = seeker.listed(&shared, all).filter_map(|entry| describe(&shared, &entry)).take_while(|task| {
            bytes += task.encoded_len();
            bytes <= LIST_BYTES_MAX
        });
        let items: Vec<_> = fitting.collect();
        let warning = (bytes > LIST_BYTES_MAX).then(|| format!("only the newest {} tasks are listed", items.len()));
        ListTasksResponse { items, warnings: Vec::from_iter(warning), ..ListTasksResponse::default() }
    });
    let mut list = listing.await?;
    list.warnings.extend(add_spending(inner, &mut list.items).await);
    Ok(list)
}

/// `EndTask`.
pub(crate) async fn end(inner: &Inner, seeker: &Seeker, which: &str) -> Result<Task, Rejection> {
    if which.is_empty() {
        return Err(Rejection::at("task", "needs an ID or a name"));
    }
    inner.store.catch_up_views().await?;
    let missing = || Rejection::new(Code::NotFound, format!("you have no running task `{}`", which.escape_debug()));
    let found = seeker.running(inner, which);
    let entry = found.first().ok_or_else(missing)?;
    if found.len() > 1 {
        let message = format!("{} tasks are named `{which}`; give an ID from `octeliumctl get tasks`", found.len());
        return Err(Rejection::new(Code::FailedPrecondition, message));
    }
    let mut task = describe(inner, entry).ok_or_else(missing)?;
    // Its account ends with it.
    add_spending(inner, std::slice::from_mut(&mut task)).await;
    let actor = seeker.ending(entry);
    let ending = inner.store.change(&actor, |plan| {
        let stored = plan.state().get(Kind::Session, &task.id).cloned().ok_or_else(missing)?;
        if !seeker.is_own(entry) && !seeker.may_delete(&stored.object) {
            let message = "only those who may delete its Session can end someone else's task";
            return Err(Rejection::new(Code::PermissionDenied, message));
        }
        plan.delete(stored, "task", None);
        Ok(())
    });
    ending.await?;
    Ok(Task { has_ended: true, ..task })
}
