//! Looks for one record, over as many pages as that takes.

use std::time::{Duration, Instant};

use octelium_api::{
    control::{AccessLogFilter, ReadAccessLogRequest, access_log_filter::View},
    name::API_SERVICE,
};
use prost_types::Timestamp;
use tonic::Code;

use super::{ANY_ID, Reader, is_id, nodes, record, scan, search};
use crate::{Inner, change::rejection::Rejection, reports::scope::Scope};

const WITHIN: Duration = Duration::from_secs(10);
/// The pauses between the searches for a record that may still be in its worker's buffer, in milliseconds.
const PAUSES: [u64; 5] = [50, 100, 150, 300, 600];
/// How far back the searches after a pause look.
const RECENT_MILLISECONDS: u64 = 60_000;
/// The records of a page in the search for a failure. Most often, the first one ends it.
const FAILURES_PER_PAGE: u32 = 20;

#[derive(Default)]
pub struct Found {
    pub record: Option<String>,
    /// Whether a node was silent or still indexing, or the time ran out.
    pub is_partial: bool,
    since: Timestamp,
    pub warnings: Vec<String>,
}

/// The newest record that matches, in any view.
pub async fn first(inner: &Inner, reader: &Reader, filter: AccessLogFilter) -> Result<Found, Rejection> {
    // An upstream chooses its IDs, and must not hide another request by taking that one's decision ID.
    let decision = u128::from_str_radix(&filter.decision, 16).ok().filter(|_| is_id(&filter.decision));
    let filter = Some(AccessLogFilter { view: View::All.into(), ..filter });
    let limit = if decision.is_some() { 100 } else { 1 };
    let mut request = ReadAccessLogRequest { filter, limit, ..ReadAccessLogRequest::default() };
    let (mut found, began) = (Found::default(), Instant::now());
    loop {
        let search::Page { response, is_partial } = Box::pin(search::page(inner, reader, request.clone())).await?;
        for record in response.records {
            if decision.is_none() || scan::position(&record).map(|at| at.id) == decision {
                return Ok(Found { record: Some(record), ..found });
            }
            found.record.get_or_insert(record);
        }
        found.is_partial |= is_partial;
        found.since = Timestamp { nanos: 0, ..response.since.unwrap_or_default() };
        found.warnings.extend(response.warnings);
        if response.cursor.is_empty() {
            return Ok(found);
        }
        if began.elapsed() > WITHIN {
            found.warnings.push("the search ran out of time: `octeliumctl logs --decision ID` goes on".to_owned());
            return Ok(Found { record: None, is_partial: true, ..found });
        }
        request.cursor = response.cursor;
    }
}

/// What the nodes say about the content of a call, if they have lost it.
pub(crate) async fn content_losses(inner: &Inner, scope: &Scope, id: u128) -> Vec<String> {
    // A search for any text names the gap of each call whose content it doesn't find.
    let filter = AccessLogFilter { decision: format!("{id:032x}"), content: " ".to_owned(), ..Default::default() };
    let reader = Reader { user_uid: String::new(), scope: scope.clone(), own: None };
    first(inner, &reader, filter).await.map(|found| nodes::distinct(found.warnings)).unwrap_or_default()
}

/// The record with this ID, ours or an upstream's. It waits a moment for one that is still in its worker's buffer.
pub(crate) async fn find(inner: &Inner, reader: &Reader, id: &str) -> Result<String, Rejection> {
    if !octelium_api::why::is_request_id(id) {
        return Err(Rejection::at("id", ANY_ID));
    }
    let decision = Some(id.to_ascii_lowercase()).filter(|id| is_id(id)).unwrap_or_else(|| id.to_owned());
    let filter = AccessLogFilter { decision, ..AccessLogFilter::default() };
    let began = Instant::now();
    let Found { mut record, is_partial, since, warnings } = first(inner, reader, filter.clone()).await?;
    let recent = AccessLogFilter { since_milliseconds: RECENT_MILLISECONDS, ..filter };
    for pause in PAUSES {
        if record.is_none() && began.elapsed() < WITHIN {
            tokio::time::sleep(Duration::from_millis(pause)).await;
            record = first(inner, reader, recent.clone()).await?.record;
        }
    }
    record.ok_or_else(|| {
        let (code, nodes) =
            if is_partial { (Code::Unavailable, "no node that answers") } else { (Code::NotFound, "no node") };
        let (whose, advice) = match reader.scope {
            _ if reader.is_only_own() => (" among your own requests", ""),
            Scope::Teams(_) => (" that is of your teams' Services or Users", ""),
            Scope::All => ("", ". To keep more, raise `recordsKeep` and `recordsBytesMax`"),
        };
        let message = format!(
            "{nodes} has a record with this ID{whose}. The search went back to {since}, and a request has no record \
             before it ends{advice}"
        );
        Rejection::new(code, [vec![message], nodes::distinct(warnings)].concat().join("; "))
    })
}

/// The reader's newest request to a Service that was denied or has failed, and warnings about records that weren't searched.
pub(crate) async fn last_failure(inner: &Inner, reader: &Reader) -> Result<(String, Vec<String>), Rejection> {
    // A record must match all of a filter, so each outcome takes a search.
    let denied = first_at_service(inner, reader, AccessLogFilter { denied: true, ..Default::default() }).await?;
    let since = denied.record.as_deref().and_then(|line| Some(record::parse(line.as_bytes())?.ended.into()));
    let failed = first_at_service(inner, reader, AccessLogFilter { failed: true, since, ..Default::default() }).await?;

    let warnings = nodes::distinct([denied.warnings, failed.warnings].concat());
    if let Some(record) = failed.record.or(denied.record) {
        return Ok((record, warnings));
    }
    let (code, whose) = if denied.is_partial || failed.is_partial {
        (Code::Unavailable, "none of your calls that could be searched")
    } else {
        (Code::NotFound, "none of your calls")
    };
    let message = format!(
        "{whose} has failed since {}. A call whose key wasn't recognized is nobody's, and its response says what to do",
        failed.since
    );
    Err(Rejection::new(code, [vec![message], warnings].concat().join("; ")))
}

/// Leaves out calls of the control API: the command line makes some that are denied, to learn which view its user has.
async fn first_at_service(inner: &Inner, reader: &Reader, filter: AccessLogFilter) -> Result<Found, Rejection> {
    let is_at_service = |line: &String| record::parse(line.as_bytes()).is_some_and(|it| it.service != API_SERVICE);
    let mut request = ReadAccessLogRequest { filter: Some(filter), limit: FAILURES_PER_PAGE, ..Default::default() };
    let mut found = Found::default();
    let began = Instant::now();
    loop {
        let search::Page { response, is_partial } = Box::pin(search::page(inner, reader, request.clone())).await?;
        found.record = response.records.into_iter().find(is_at_service);
        found.is_partial |= is_partial;
        found.since = Timestamp { nanos: 0, ..response.since.unwrap_or_default() };
        found.warnings.extend(response.warnings);
        if found.record.is_some() || response.cursor.is_empty() {
            return Ok(found);
        }
        if began.elapsed() > WITHIN {
            found.warnings.push("the search ran out of time: `octeliumctl logs --mine` goes on".to_owned());
            return Ok(Found { is_partial: true, ..found });
        }
        request.cursor = response.cursor;
    }
}
