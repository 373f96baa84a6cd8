//! Reads the access records of all nodes, for `octeliumctl logs`, `why`, `top` and `diff --impact` (`docs/src/records.md`).
//!
//! The node that is called asks all [nodes]. Each [scans](scan) its [ring] and its files for a [selection], and answers with its
//! part of a [search](mod@search) or a [summary]. Those who follow new records read the rings alone, as older clients do.

mod abridge;
mod find;
mod newest;
mod nodes;
mod reader;
mod record;
mod ring;
mod scan;
mod search;
mod selection;
mod summary;
mod task;
mod task_totals;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use octelium_api::{
    Kind,
    control::{
        AccessLogFilter, AccessLogPage, ReadAccessLogRequest, ReadAccessLogResponse, SummarizeAccessLogRequest,
        SummarizeAccessLogResponse, access_log_filter::View,
    },
    name::canonical_service,
    why::is_request_id,
};
use octelium_consensus::question::{Question, Reply, Unanswered};
use octelium_records::access::Store;
use prost::Message;
use tonic::Code;

pub(crate) use self::{
    find::{content_losses, find, last_failure},
    newest::RECORDS_MAX,
    nodes::Searches,
    reader::Reader,
    record::{Record, refused_request},
    search::search,
    selection::{nanos, timestamp},
    task::{TaskRecord, is_task_id},
    task_totals::TaskTotals,
};
pub use self::{ring::Ring, task::StartedTask};
use self::{scan::Start, selection::Selection};
use super::{
    content, crashes,
    scope::{Coverage, Scope},
};
use crate::{
    Inner,
    change::{
        plan::Actor,
        rejection::{Rejection, Violation},
        rights::Own,
    },
    resources::user_names,
};

/// The bytes of a node's page, so that it fits into a message between nodes.
const PAGE_BYTES_MAX: usize = 768 << 10;
const POSITIONS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 256;
/// A node that didn't answer isn't asked for this long, or every page would wait for it.
pub(crate) const SKIP_SILENT: Duration = Duration::from_secs(10);
const NO_RECORDS: &str = "a node keeps no such records: set `recordsBytesMax` to search them, and \
                          `recentRecordsBytesMax` to follow new ones";
pub(super) const NO_ID: &str = "a decision ID has 32 hexadecimal digits in lower case";
const ANY_ID: &str = "is neither a decision ID of 32 hexadecimal digits nor an upstream's ID of a request";

/// The nodes that didn't answer, and when.
pub(crate) type SilentNodes = BTreeMap<u64, Instant>;

/// A node as `octeliumctl logs` and `top` see it.
pub trait Source: Send + Sync {
    /// Its recent records; `None` if it keeps none in memory.
    fn ring(&self) -> Option<&Ring>;

    /// Its lasting records; `None` if it keeps none on disk.
    fn records(&self) -> Option<&Store>;

    /// Blocks until its workers have handed over the records that they hold; `false` if one took too long.
    fn flush(&self) -> bool;

    /// A sentence for each export of telemetry that fails, or has just dropped something.
    fn warnings(&self) -> Vec<String>;
}

/// Answers one of the three questions about records. Without records, a page has no bytes.
pub(crate) fn answer(inner: &Inner, scope: &Scope, question: Question, body: &[u8]) -> Reply {
    if body == nodes::PROBE {
        return Ok(Vec::new());
    }
    let source = inner.recent_records().ok_or(Unanswered::Starting)?;
    let now = (inner.hooks.clock.wall)();

    let request = match question {
        Question::ReadRecords => ReadAccessLogRequest::decode(body),
        _ => AccessLogFilter::decode(body)
            .map(|filter| ReadAccessLogRequest { filter: Some(filter), ..Default::default() }),
    };
    let request = request.map_err(|_| Unanswered::Failed)?;
    let Start { after, only_own, own } = Start::decode(body).map_err(|_| Unanswered::Failed)?;
    let nothing = Scope::of_teams([]);
    let scope = if only_own.is_some() { &nothing } else { scope };
    let applied = nodes::Applied {
        key: request.filter.as_ref().is_some_and(|filter| !filter.key.is_empty()),
        team: request.filter.as_ref().is_some_and(|filter| !filter.team.is_empty()),
        own: own.is_some(),
    };
    let confirmed = |mut answer: Vec<u8>| {
        answer.extend(applied.encode_to_vec());
        answer
    };
    let selection = Selection::new(request.filter.clone().unwrap_or_default(), scope, now).with_own(only_own.or(own));
    if question == Question::ReadRecords && request.limit == 0 {
        let page = source.ring().map(|ring| page(ring, &selection, &request).encode_to_vec());
        return Ok(page.map(confirmed).unwrap_or_default());
    }

    let after = scan::decode(&after);
    let Some(_turn) = inner.searches.try_scan(selection.is_limited()) else { return Ok(nodes::BUSY.to_vec()) };

    Ok(match question {
        Question::SumRecords => {
            let crash = crashes::warning(inner, scope, &selection.filter.service, &selection.period);
            confirmed(summary::of_node(source, selection, after, crash))
        }
        _ if !has_records(source) => Vec::new(),
        Question::SumTask => confirmed(task_totals::of_node(source, &selection, after)),
        _ => {
            let text = &selection.filter.content;
            let content =
                (!text.is_empty()).then(|| content::Search::new(inner.hooks.call_content.as_ref(), scope, text));
            confirmed(search::of_node(source, &selection.containing(&request.text), &request, after, content.as_ref()))
        }
    })
}

fn has_records(source: &dyn Source) -> bool {
    source.ring().is_some() || source.records().is_some()
}

fn page(ring: &Ring, selection: &Selection, request: &ReadAccessLogRequest) -> AccessLogPage {
    if request.newest > 0 {
        return newest::page(ring, selection, request);
    }
    let position = request.positions.get(&ring.id).copied();
    // An ID is found without parsing, so one page covers the whole ring.
    let bytes_max = if selection.is_of_decision() { usize::MAX } else { PAGE_BYTES_MAX };
    let span = ring.read(position.unwrap_or(0), bytes_max);
    let has_gap = position.is_some_and(|position| position < span.start);
    let mut page = AccessLogPage { ring: ring.id, records: Vec::new(), next: span.start, end: span.end, has_gap };
    let (mut covered, mut sent) = (0, 0);
    for (start, line) in span.lines() {
        if covered > 0 && covered + line.len() > bytes_max || sent > 0 && sent + line.len() > PAGE_BYTES_MAX {
            break;
        }
        covered += line.len();
        page.has_gap |= position.is_some() && start > page.next;
        page.next = start + line.len() as u64;
        if line.len() > PAGE_BYTES_MAX {
            page.has_gap |= !selection.is_limited() || selection.select(line).is_some();
        } else if let Some(record) = selection.select(line) {
            sent += line.len();
            page.records.push(String::from_utf8_lossy(selection.shown(&record, line).trim_ascii_end()).into_owned());
        }
    }
    page
}

/// A page of a search, or one page of each node's ring.
pub(crate) async fn read(
    inner: &Arc<Inner>,
    actor: &Actor,
    coverage: &Coverage,
    mut request: ReadAccessLogRequest,
) -> Result<ReadAccessLogResponse, Rejection> {
    check_request(&request)?;
    let filter = request.filter.get_or_insert_default();
    filter.user = user_names::resolve(inner, actor, &filter.user, "filter.user").await?;
    filter.team = team_uid(inner, coverage, &filter.team)?;
    let filter = filter.clone();
    let reader = Reader::covering(actor, coverage);
    if request.limit > 0 {
        let is_first = request.cursor.is_empty();
        let found = search(inner, &reader, request).await?;
        if is_first && found.records.is_empty() {
            require_known(inner, actor, &reader, filter).await?;
        }
        return Ok(found);
    }
    if reader.is_only_own() {
        return Err(Rejection::at("limit", "is needed to read your own calls"));
    }
    let body = [request.encode_to_vec(), reader.start(Question::ReadRecords, Vec::new()).encode_to_vec()].concat();
    let answers = nodes::ask(inner, &reader, Question::ReadRecords, &|_| Some(body.clone())).await?;
    let answers = answers.filtered_by(&filter, &reader);
    // Older nodes ignore the filters that they don't know.
    let is_unsure = selection::is_new(&filter) || filter.view() != View::Unset || !filter.decision.is_empty();
    let again = Selection::again(filter, (inner.hooks.clock.wall)());
    nodes::blocking(move || {
        let mut pages: Vec<_> = answers.by_node.into_iter().flat_map(|(_, page)| AccessLogPage::decode(page)).collect();
        for page in pages.iter_mut().filter(|_| is_unsure) {
            page.records.retain(|line| again.select(line.as_bytes()).is_some());
        }
        ReadAccessLogResponse { pages, warnings: answers.warnings, ..ReadAccessLogResponse::default() }
    })
    .await
}

/// The records of all nodes, added up.
pub(crate) async fn summarize(
    inner: &Arc<Inner>,
    actor: &Actor,
    coverage: &Coverage,
    request: SummarizeAccessLogRequest,
) -> Result<SummarizeAccessLogResponse, Rejection> {
    let mut filter = request.filter.unwrap_or_default();
    check(&filter)?;
    for (path, text) in [("filter.decision", &filter.decision), ("filter.content", &filter.content)] {
        if !text.is_empty() {
            return Err(Rejection::at(path, "selects a record for ReadAccessLog, and can't be added up"));
        }
    }
    filter.user = user_names::resolve(inner, actor, &filter.user, "filter.user").await?;
    filter.team = team_uid(inner, coverage, &filter.team)?;
    let reader = Reader::covering(actor, coverage);
    let sums = summary::of_all(inner, &reader, filter.clone()).await?;
    // Older clients choose no view, and expect no error.
    if sums.services.is_empty() && filter.view() != View::Unset {
        require_known(inner, actor, &reader, filter).await?;
    }
    Ok(sums)
}

/// Nodes select by the team's uid, since an earlier team may have had its name. The error doesn't tell whether another's team exists.
fn team_uid(inner: &Inner, coverage: &Coverage, name: &str) -> Result<String, Rejection> {
    if name.is_empty() {
        return Ok(String::new());
    }
    let state = inner.store.state();
    let is_member = |own: &Own| own.session.principal.teams().any(|team| team.name == name);
    match state.team(name) {
        Some(team) if coverage.scope.has_team(team.uid) || coverage.own.as_ref().is_some_and(is_member) => {
            Ok(team.uid.to_owned())
        }
        _ => {
            let message = format!("you can see no team `{}`", name.escape_default());
            Err(Violation::coded(Code::NotFound, "filter.team", message).into())
        }
    }
}

/// Refuses a name that the reader can see neither in the state nor in any record: a typing error must not look like no activity.
async fn require_known(inner: &Inner, actor: &Actor, reader: &Reader, of: AccessLogFilter) -> Result<(), Rejection> {
    let mut unknown = Vec::new();
    if let Err(error) = user_names::require_known(inner, actor, &of.user, "filter.user") {
        unknown.push((AccessLogFilter { user: of.user, ..AccessLogFilter::default() }, error));
    }
    let service = canonical_service(&of.service);
    let is_known = reader.scope.has(&service) && inner.store.state().by_name(Kind::Service, &service).is_some();
    if !of.service.is_empty() && !is_known {
        let name = service.escape_default();
        let message = if reader.is_only_own() {
            format!("none of your recorded calls was to a Service `{name}`")
        } else {
            format!("you can see no Service `{name}`, and no record has that name")
        };
        let error = Violation::coded(Code::NotFound, "filter.service", message).into();
        unknown.push((AccessLogFilter { service, ..AccessLogFilter::default() }, error));
    }
    let state = inner.store.state();
    let is_visible = |key: &str| {
        let stored = state.by_name(Kind::Credential, key);
        stored.is_some_and(|it| reader.owns_key(&it.object) || actor.rights().may_get(&it.object))
    };
    if !of.key.is_empty() && !is_visible(&of.key) {
        let message = format!("you can see no key `{}`, and no record has that name", of.key.escape_default());
        let error = Violation::coded(Code::NotFound, "filter.key", message).into();
        unknown.push((AccessLogFilter { key: of.key, ..AccessLogFilter::default() }, error));
    }
    if !of.task.is_empty() {
        let message = format!("no record that you can see is of a task `{}`", of.task.escape_default());
        let error = Violation::coded(Code::NotFound, "filter.task", message).into();
        unknown.push((AccessLogFilter { task: of.task, ..AccessLogFilter::default() }, error));
    }
    for (filter, mut error) in unknown {
        let found = find::first(inner, reader, filter).await?;
        if found.record.is_none() && !found.is_partial {
            // Its records may be among those that were lost.
            for warning in nodes::distinct(found.warnings) {
                error.violations.iter_mut().for_each(|violation| violation.message += &format!("; {warning}"));
            }
            return Err(error);
        }
    }
    Ok(())
}

pub(super) fn is_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

fn check_request(request: &ReadAccessLogRequest) -> Result<(), Rejection> {
    let ReadAccessLogRequest { filter, positions, newest, text, before, limit, cursor } = request;
    filter.iter().try_for_each(check)?;
    if *newest.max(limit) > RECORDS_MAX || text.len() > NAME_BYTES_MAX {
        let path = if *limit > 0 { "limit" } else { "newest" };
        return Err(Rejection::at(path, format!("at most {RECORDS_MAX}, with {NAME_BYTES_MAX} bytes of `text`")));
    }
    if *limit > 0 && (*newest > 0 || before.is_some() || !positions.is_empty()) {
        return Err(Rejection::at("limit", "can't be combined with `newest`, `before` or `positions`"));
    }
    if *limit == 0 && (!cursor.is_empty() || filter.as_ref().is_some_and(|filter| !filter.content.is_empty())) {
        return Err(Rejection::at("limit", "is needed with `cursor` and `filter.content`"));
    }
    if *newest.max(limit) == 0 && (!text.is_empty() || before.is_some()) {
        return Err(Rejection::at("newest", "is needed with `text` and `before`"));
    }
    if positions.len() > POSITIONS_MAX {
        return Err(Rejection::at("positions", format!("at most {POSITIONS_MAX}")));
    }
    Ok(())
}

fn check(filter: &AccessLogFilter) -> Result<(), Rejection> {
    if !filter.decision.is_empty() && !is_request_id(&filter.decision) {
        return Err(Rejection::at("filter.decision", ANY_ID));
    }
    let texts =
        [&filter.service, &filter.user, &filter.model, &filter.content, &filter.task, &filter.key, &filter.team];
    if texts.iter().any(|text| text.len() > NAME_BYTES_MAX) {
        return Err(Rejection::at("filter", format!("a name or text has at most {NAME_BYTES_MAX} bytes")));
    }
    Ok(())
}
