//! What a task has done, and which tasks have ended. The state has only running tasks, so both come from access records.

use std::time::{Duration, Instant, SystemTime};

use octelium_actors::{login::has_own_views, sessions::SessionEntry, stored::tables::Tables};
use octelium_api::{
    control::{
        AccessLogFilter, GetTaskRequest, ListTasksRequest, ListTasksResponse, ReadAccessLogRequest, Task, TaskReport,
        TaskStep,
    },
    meta::ObjectReference,
    team::Role,
};
use octelium_llm::price::dollars;
use prost_types::Timestamp;
use tonic::Code;

use crate::{
    Inner,
    change::{plan::Actor, rejection::Rejection, rights::NoOwnView},
    identity::tasks::{Seeker, describe, unexpired},
    reports::{
        access_log::{self, RECORDS_MAX, Reader, TaskRecord, TaskTotals, is_task_id},
        scope::Scope,
        task_spending::TaskSpending,
    },
};

const PAGE_TASKS: u32 = 50;
const CHILDREN_MAX: usize = 200;
const MARKING_STEPS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 256;
/// A task's records are searched from so long before its start, because the nodes' clocks differ.
const MARGIN_SECONDS: i64 = 3600;
/// No further page of a search is begun after this time.
const WITHIN: Duration = Duration::from_secs(10);
const NO_RIGHT: &str = "its calls are left out: to see another User's, you must be allowed the method ReadAccessLog";
const OF_TEAMS: &str = "you see only the calls that were made for your teams, or to their Services";

/// By which right a task's records are read.
#[derive(Clone, Copy, PartialEq)]
enum Right {
    Own,
    /// That to read records, within the caller's scope.
    Records,
}

struct Caller<'a> {
    inner: &'a Inner,
    actor: &'a Actor,
    seeker: Seeker,
    /// Whose records it may read beside its own.
    scope: Option<Scope>,
}

/// `GetTask`.
pub(crate) async fn get(inner: &Inner, actor: &Actor, request: GetTaskRequest) -> Result<TaskReport, Rejection> {
    if request.task.is_empty() || request.task.len() > NAME_BYTES_MAX {
        return Err(Rejection::at("task", "needs an ID or a name"));
    }
    if request.steps > RECORDS_MAX {
        return Err(Rejection::at("steps", format!("at most {RECORDS_MAX}")));
    }
    let caller = Caller::of(inner, actor).await?;
    let (mut report, right) = Box::pin(caller.find(&request.task)).await?;
    let mut task = report.task.take().unwrap_or_default();
    let mut spent = None;
    if right == Right::Records && caller.scope.is_none() {
        report.warnings.push(NO_RIGHT.to_owned());
    } else if !caller.reads(right) {
        report.warnings.push(format!("its calls are left out: {}", NoOwnView::Disabled));
    } else {
        match Box::pin(caller.add_records(&mut report, &task, right, request)).await {
            Ok(micro_dollars) => spent = Some(micro_dollars),
            // Its page must still offer to end it.
            Err(error) if !task.has_ended && error.code() != Code::InvalidArgument => {
                report.warnings.push(format!("its calls are missing: {error}"));
            }
            Err(error) => return Err(error),
        }
    }
    // Its account also has the calls whose records are lost.
    if !task.has_ended && task.grant.as_ref().is_some_and(|grant| !grant.budget.is_empty()) {
        let spending = TaskSpending::read(inner).await;
        spent = spent.max(spending.of(&task.id));
        report.warnings.extend(spending.warnings);
    }
    task.spent = spent.map(dollars).unwrap_or_default();
    report.warnings.sort();
    report.warnings.dedup();
    Ok(TaskReport { url: url(inner, &task.id, right), task: Some(task), ..report })
}

/// `ListTasks` with `ended`.
pub(crate) async fn ended(
    inner: &Inner,
    actor: &Actor,
    request: ListTasksRequest,
) -> Result<ListTasksResponse, Rejection> {
    let caller = Caller::of(inner, actor).await?;
    let right = if request.all && caller.scope.is_some() { Right::Records } else { Right::Own };
    if !caller.reads(right) {
        return Err(NoOwnView::Disabled.into());
    }
    let filter = AccessLogFilter { task_starts: true, ..Default::default() };
    let (mut list, began) = (ListTasksResponse { cursor: request.cursor, ..Default::default() }, Instant::now());
    loop {
        let page = caller.search(right, &filter, PAGE_TASKS, list.cursor).await?;
        let ended = page.records.iter().filter(|start| unexpired(inner, start.id()).is_none());
        list.items.extend(ended.filter_map(|start| caller.task_in(start, start.id(), right)));
        (list.cursor, list.warnings) = (page.cursor, page.warnings);
        if !list.items.is_empty() || list.cursor.is_empty() || began.elapsed() > WITHIN {
            return Ok(list);
        }
    }
}

/// Of a search, the newest first.
struct Page {
    records: Vec<TaskRecord>,
    cursor: String,
    warnings: Vec<String>,
}

impl<'a> Caller<'a> {
    async fn of(inner: &'a Inner, actor: &'a Actor) -> Result<Self, Rejection> {
        inner.store.catch_up_views().await?;
        let (seeker, scope) = (Seeker::of(inner, actor)?, actor.rights().scope("ReadAccessLog", Role::Viewer));
        let has_scope = seeker.session.tasks().is_empty() && scope != Scope::of_teams([]);
        Ok(Self { inner, actor, seeker, scope: has_scope.then_some(scope) })
    }

    /// Whether this right shows records at all. Running tasks are found without it, so that they can be ended.
    fn reads(&self, right: Right) -> bool {
        right == Right::Records || has_own_views(&self.inner.store.state())
    }

    fn reader(&self, right: Right) -> Reader {
        match (&self.scope, right) {
            (Some(scope), Right::Records) => Reader::new(self.actor, scope),
            _ => Reader::of_caller(&self.seeker.session.user.reference, None),
        }
    }

    async fn search(&self, right: Right, of: &AccessLogFilter, limit: u32, cursor: String) -> Result<Page, Rejection> {
        let is_confined = right == Right::Own && !self.seeker.sees_all_own();
        // Otherwise the cursor would tell of its User's other tasks.
        let text = if is_confined { self.seeker.session.reference.uid.clone() } else { String::new() };
        let request = ReadAccessLogRequest { filter: Some(of.clone()), limit, cursor, text, ..Default::default() };
        let page = Box::pin(access_log::search(self.inner, &self.reader(right), request)).await?;
        let records = page.records.iter().filter_map(|line| TaskRecord::parse(line.as_bytes())).collect();
        Ok(Page { records, cursor: page.cursor, warnings: page.warnings })
    }

    /// The task with this ID in a record that was read by `right`, if that right covers it.
    fn task_in(&self, record: &TaskRecord, id: &str, right: Right) -> Option<Task> {
        let own = &self.seeker.session.reference.uid;
        let is_below = id == own || record.root() == own || parents(record, id).iter().any(|task| task.uid == *own);
        record.task(id).filter(|_| right == Right::Records || self.seeker.sees_all_own() || is_below)
    }

    /// A report without what the task has done.
    async fn find(&self, which: &str) -> Result<(TaskReport, Right), Rejection> {
        let running = self.seeker.running(self.inner, which).first().and_then(|entry| {
            let right = if self.seeker.is_own(entry) { Right::Own } else { Right::Records };
            Some((of_running(self.inner, entry)?, right))
        });
        let mut filter = AccessLogFilter { task: which.to_owned(), task_starts: true, ..Default::default() };
        let (is_id, mut warnings) = (is_task_id(which), Vec::new());
        if let Some((report, right)) = running {
            if is_id {
                return Ok((report, right));
            }
            // A newer one of that name may have ended already.
            filter.since = report.task.as_ref().and_then(|task| task.started_at);
            let newest = self.recorded(right, &filter, &mut warnings).await;
            return Ok((newest.ok().flatten().unwrap_or(report), right));
        }
        let others = (is_id && self.scope.is_some()).then_some(Right::Records);
        // The record of its start may be gone, or outside a team's scope.
        for task_starts in [Some(true), is_id.then_some(false)].into_iter().flatten() {
            filter.task_starts = task_starts;
            for right in [Some(Right::Own), others].into_iter().flatten() {
                if let Some(report) = self.recorded(right, &filter, &mut warnings).await? {
                    return Ok((report, right));
                }
            }
        }
        let missing = format!(
            "you can see no task `{}`. Another User's needs its ID, and an ended one is known only while its records are kept",
            which.escape_debug()
        );
        Err(Rejection::new(Code::NotFound, [vec![missing], warnings].concat().join("; ")))
    }

    /// The same from the newest record that matches.
    async fn recorded(
        &self,
        right: Right,
        filter: &AccessLogFilter,
        warnings: &mut Vec<String>,
    ) -> Result<Option<TaskReport>, Rejection> {
        if !self.reads(right) {
            return Ok(None);
        }
        let (mut cursor, began) = (String::new(), Instant::now());
        while began.elapsed() < WITHIN {
            let page = self.search(right, filter, 1, cursor).await?;
            for record in &page.records {
                let id = if filter.task_starts { record.id() } else { filter.task.as_str() };
                let Some(task) = self.task_in(record, id, right) else { continue };
                let entry = unexpired(self.inner, id);
                let task = Some(Task { has_ended: entry.is_none(), ..task });
                // A team that sees only some calls of a task learns neither its limits nor its marks.
                let entry = entry.filter(|_| right == Right::Own || self.scope == Some(Scope::All));
                let recorded = TaskReport { task, parent_refs: parents(record, id), ..Default::default() };
                return Ok(Some(entry.and_then(|entry| of_running(self.inner, &entry)).unwrap_or(recorded)));
            }
            (cursor, *warnings) = (page.cursor, page.warnings);
            if cursor.is_empty() {
                return Ok(None);
            }
        }
        Err(Rejection::new(Code::Unavailable, "the search for the task ran out of time; try again"))
    }

    /// Adds what the task has done, and returns its cost.
    async fn add_records(
        &self,
        report: &mut TaskReport,
        task: &Task,
        right: Right,
        request: GetTaskRequest,
    ) -> Result<u64, Rejection> {
        let since = task.started_at.map(|at| Timestamp { seconds: at.seconds - MARGIN_SECONDS, nanos: 0 });
        let filter = AccessLogFilter { task: task.id.clone(), since, ..Default::default() };
        if request.steps > 0 {
            let page = self.search(right, &filter, request.steps, request.cursor).await?;
            report.steps = page.records.iter().rev().filter_map(TaskRecord::step).collect();
            report.cursor = page.cursor;
            report.warnings.extend(page.warnings);
        }
        let totals = TaskTotals::read(self.inner, &self.reader(right), &filter).await?;
        report.model_calls = totals.model_calls;
        report.tool_calls = totals.tool_calls;
        report.refusals = totals.refusals;
        report.hosts = totals.hosts;
        report.approvals = totals.approvals.len() as u64;
        report.warnings.extend(totals.warnings);
        report
            .warnings
            .extend((right == Right::Records && self.scope != Some(Scope::All)).then(|| OF_TEAMS.to_owned()));
        for record in totals.records.iter().filter_map(|line| TaskRecord::parse(line)) {
            if let Some(child) = record.task(record.id()).filter(|_| record.is_start()) {
                let spent = dollars(
                    totals
                        .children
                        .get(&child.id)
                        .copied()
                        .unwrap_or(0)
                        .saturating_add(self.cost_of_batches(&child, right)),
                );
                report.children.push(Task { has_ended: unexpired(self.inner, &child.id).is_none(), spent, ..child });
            } else if let Some(step) = record.step().filter(|step| !step.marks.is_empty()) {
                report.marking_steps.retain(|known| known.id != step.id);
                report.marking_steps.push(step);
            }
        }
        let time = |at: Option<Timestamp>| SystemTime::try_from(at?).ok();
        report.children.sort_by_key(|child| time(child.started_at));
        report.children.truncate(CHILDREN_MAX);
        report.marking_steps.sort_by_key(|step| time(step.ended_at));
        report.marking_steps.drain(..report.marking_steps.len().saturating_sub(MARKING_STEPS_MAX));

        let cost_of_batches = self.cost_of_batches(task, right);
        report.caching = totals.caching;
        report.caching.get_or_insert_default().is_partial |= cost_of_batches > 0;
        Ok(totals.micro_dollars.saturating_add(cost_of_batches))
    }

    /// No record has it. It isn't divided by teams, so none of them sees it.
    fn cost_of_batches(&self, task: &Task, right: Right) -> u64 {
        let store = &self.inner.store;
        let user = task.user_ref.as_ref().filter(|_| right == Right::Own || self.scope == Some(Scope::All));
        user.map_or(0, |user| {
            Tables { state: &store.state(), sealing: &store.sealing, owner: &user.uid }.cost(&task.id)
        })
    }
}

fn parents(record: &TaskRecord, id: &str) -> Vec<ObjectReference> {
    record.chain().into_iter().take_while(|task| task.uid != id).collect()
}

fn of_running(inner: &Inner, entry: &SessionEntry) -> Option<TaskReport> {
    let parents = entry.tasks().split_last()?.1.iter().map(|task| ObjectReference {
        uid: task.id.to_string(),
        name: task.grant.name.clone(),
        ..Default::default()
    });
    // Its records lack a mark that it has inherited, and one whose call hasn't ended.
    let marking = entry.marks().iter().map(|source| TaskStep {
        id: source.decision_id.clone(),
        ended_at: source.set_at,
        service: source.service.clone(),
        name: source.call.clone(),
        marks: vec![source.mark.clone()],
        ..Default::default()
    });
    let task = Some(describe(inner, entry)?);
    Some(TaskReport { task, parent_refs: parents.collect(), marking_steps: marking.collect(), ..Default::default() })
}

fn url(inner: &Inner, id: &str, right: Right) -> String {
    let routes = inner.store.views.routes.load();
    let path = match routes.offers_login {
        true if right == Right::Own => "/tasks",
        false if routes.route(&routes.domain).is_some() => return String::new(),
        _ => "/console/tasks",
    };
    format!("{}{path}?id={id}", inner.public_url)
}
