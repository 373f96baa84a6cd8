//! One page of a search. Each node gives its newest matches before the cursor, and says how far it has looked. The page
//! ends where the first of them has stopped, so it lacks no record of its period.

use std::cmp::Reverse;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use octelium_api::control::{AccessLogPage, ReadAccessLogRequest, ReadAccessLogResponse};
use octelium_consensus::question::Question;
use octelium_records::access::Position;
use prost::Message;

use super::{
    PAGE_BYTES_MAX, Reader, Source, check_request,
    newest::RECORDS_MAX,
    nodes::{self, Answers},
    scan::{self, Progress, Step},
    selection::{Selection, has_text, timestamp},
};
use crate::{Inner, change::rejection::Rejection, reports::content};

/// Clients of gRPC take 4 MiB by default.
const RESPONSE_BYTES_MAX: usize = 3 << 20;

/// A node's part.
pub fn of_node(
    source: &dyn Source,
    selection: &Selection,
    request: &ReadAccessLogRequest,
    after: Option<Position>,
    content: Option<&content::Search>,
) -> Vec<u8> {
    // Taken first, so that whoever follows from here misses nothing.
    let (ring, end) = source.ring().map_or((0, 0), |ring| (ring.id, ring.read(0, 0).end));
    let mut page = AccessLogPage { ring, next: end, end, ..AccessLogPage::default() };
    let text = request.text.to_ascii_lowercase();
    let mut bytes = 0;
    let mut progress = scan::scan(source, selection, after, &mut |record, line| {
        let line = selection.shown(record, line);
        if has_text(&line, &text) && content.is_none_or(|content| record.is_of_model && content.matches(record)) {
            if line.len() > PAGE_BYTES_MAX {
                page.has_gap = true;
            } else if bytes + line.len() > PAGE_BYTES_MAX {
                return Step::Full;
            } else {
                bytes += line.len();
                page.records.push(String::from_utf8_lossy(&line).into_owned());
            }
        }
        // One more than the limit tells that there is another page.
        let has_enough = page.records.len() > request.limit as usize || record.id == selection.filter.decision;
        if has_enough || content.is_some_and(content::Search::is_spent) { Step::Stop } else { Step::Continue }
    });
    progress.faults.extend(page.has_gap.then(|| "has left out a record that is too large to send".to_owned()));
    if content.is_some_and(content::Search::is_incomplete) {
        progress.faults.push("can't read some of its content now: calls may be missing".to_owned());
    }
    progress.faults.extend(content.into_iter().flat_map(content::Search::losses));
    [page.encode_to_vec(), progress.encode_to_vec()].concat()
}

pub struct Page {
    pub response: ReadAccessLogResponse,
    /// Whether there may be matches that it couldn't find.
    pub is_partial: bool,
}

/// The newest `limit` records of all nodes before the request's cursor.
pub(crate) async fn search(
    inner: &Inner,
    reader: &Reader,
    request: ReadAccessLogRequest,
) -> Result<ReadAccessLogResponse, Rejection> {
    Ok(page(inner, reader, request).await?.response)
}

pub async fn page(inner: &Inner, reader: &Reader, mut request: ReadAccessLogRequest) -> Result<Page, Rejection> {
    request.limit = request.limit.max(1);
    check_request(&request)?;
    let after = BASE64_URL_SAFE_NO_PAD.decode(&request.cursor).ok().and_then(|bytes| scan::decode(&bytes));
    if after.is_none() && !request.cursor.is_empty() {
        return Err(Rejection::at("cursor", "is not one that a search has returned"));
    }
    let filter = request.filter.clone().unwrap_or_default();
    if filter.decision.is_empty() {
        // By these, an older node answers from its ring.
        request.newest = RECORDS_MAX;
        request.before = after.map(|after| timestamp(after.nanos.saturating_add((after.id > 0).into())));
    }
    let start = reader.start(Question::ReadRecords, scan::encode(after));
    let body = [request.encode_to_vec(), start.encode_to_vec()].concat();
    let answers = nodes::ask(inner, reader, Question::ReadRecords, &|_| Some(body.clone())).await?;
    let answers = answers.filtered_by(&filter, reader);
    let now = (inner.hooks.clock.wall)();
    let selection = Selection::new(filter.clone(), &reader.scope, now);
    let again = if reader.is_only_own() {
        Selection::new(filter, &reader.scope, now).with_own(reader.own.clone())
    } else {
        Selection::again(filter, now)
    };
    let merge = Merge { reader: reader.clone(), request, after, selection, again };
    nodes::blocking(move || merge.page(answers)).await
}

struct Merge {
    reader: Reader,
    request: ReadAccessLogRequest,
    after: Option<Position>,
    selection: Selection,
    /// For the records of older nodes.
    again: Selection,
}

impl Merge {
    fn page(&self, Answers { by_node, mut warnings, has_missing_node }: Answers) -> Page {
        let (mut records, mut pages, mut reports) = (Vec::new(), Vec::new(), Vec::new());
        for (node, answer) in by_node {
            let Ok(mut page) = AccessLogPage::decode(&*answer) else { continue };
            reports.push((node, Progress::of(&answer).unwrap_or_else(|| self.of_older_node(&mut page))));
            records.extend(page.records.drain(..).filter_map(|line| Some((scan::position(&line)?, line))));
            pages.push(AccessLogPage { next: page.end, has_gap: false, ..page });
        }
        let mut next = reports.iter().filter_map(|(_, progress)| scan::decode(&progress.next)).max();
        records.retain(|(at, _)| Some(*at) >= next && self.after.is_none_or(|after| *at < after));
        records.sort_unstable_by_key(|(at, _)| Reverse(*at));
        records.dedup_by_key(|(at, _)| *at);
        let sizes = records.iter().scan(0, |bytes, (_, line)| {
            *bytes += line.len();
            Some(*bytes)
        });
        let fitting = sizes.take(self.request.limit as usize).take_while(|bytes| *bytes <= RESPONSE_BYTES_MAX).count();
        if fitting < records.len() {
            records.truncate(fitting);
            next = records.last().map(|(at, _)| *at);
        }
        let Selection { period, now, .. } = &self.selection;
        let newest = records.first().map_or(*now, |(at, _)| at.nanos.max(*now));
        let until = self.after.map_or(newest, |after| after.nanos).min(period.end);
        let kept = reports.iter().filter_map(|(_, progress)| progress.kept_since);
        let oldest = kept.chain(records.last().map(|(at, _)| at.nanos)).min().unwrap_or(until);
        let since = next.map_or(oldest, |next| next.nanos).max(period.start).min(until);
        for (node, progress) in &reports {
            warnings.extend(progress.warnings(&self.reader.name_of(*node), since));
        }
        let is_own = self.reader.is_only_own();
        let response = ReadAccessLogResponse {
            // Their positions count the bytes of everybody's records.
            pages: if is_own { Vec::new() } else { pages },
            is_own,
            warnings: nodes::distinct(warnings),
            records: records.into_iter().map(|(_, line)| line).collect(),
            cursor: BASE64_URL_SAFE_NO_PAD.encode(scan::encode(next)),
            since: Some(timestamp(since)),
            until: Some(timestamp(until)),
        };
        let has_unsearched = reports.iter().any(|(_, progress)| progress.is_indexing || progress.keyless_until > 0);
        Page { response, is_partial: has_missing_node || has_unsearched }
    }

    /// Applies what that node has ignored.
    fn of_older_node(&self, page: &mut AccessLogPage) -> Progress {
        if !self.selection.filter.content.is_empty() {
            page.records.clear();
            let faults = vec!["runs an older version, which can't search content: its records are missing".to_owned()];
            return Progress { faults, ..Progress::default() };
        }
        let has_more = page.has_gap || page.records.len() >= RECORDS_MAX as usize;
        let oldest = page.records.iter().filter_map(|line| scan::position(line)).min();
        // It pages by time alone.
        let next = oldest.map(|oldest| Position { id: 0, ..oldest });
        let next = next.filter(|next| has_more && self.after.is_none_or(|after| *next < after));
        let text = self.request.text.to_ascii_lowercase();
        let shown = page.records.iter().filter_map(|line| {
            let line = self.again.shown(&self.again.select(line.as_bytes())?, line.as_bytes());
            has_text(&line, &text).then(|| String::from_utf8_lossy(&line).into_owned())
        });
        page.records = shown.collect();
        let faults = vec!["runs an older version: only its recent traffic was searched".to_owned()];
        Progress { next: scan::encode(next), faults, ..Progress::default() }
    }
}
