//! Reads the recent access records of all nodes, for `octeliumctl logs` and `top`.

mod abridge;
mod newest;
mod record;
mod ring;
mod summary;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant, SystemTime},
};

use octelium_api::control::{
    AccessLogFilter, AccessLogPage, ReadAccessLogRequest, ReadAccessLogResponse, SummarizeAccessLogRequest,
    SummarizeAccessLogResponse,
};
use prost::Message;

use self::record::Selection;
pub(crate) use self::record::refused_request;
pub use self::ring::Ring;
use super::scope::{self, Scope};
use crate::{Inner, change::rejection::Rejection};

/// These begin the questions to other nodes. They are as long as the id of a rate limit's counter.
const READ: &[u8; 16] = b"read access log ";
const SUMMARIZE: &[u8; 16] = b"sum access log  ";
/// The bytes of a ring that one page covers, so that it fits into a message between nodes.
const PAGE_BYTES_MAX: usize = 768 << 10;
const POSITIONS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 256;
const WINDOW_MILLISECONDS: u64 = 60_000;
/// A node that didn't answer isn't asked for this long, or every page would wait for it.
pub(crate) const SKIP_SILENT: Duration = Duration::from_secs(10);
const NO_RECORDS: &str = "a node keeps no recent records: with `accessLog: off`, set `recentRecordsBytesMax`";
pub(super) const NO_ID: &str = "a decision ID has 32 hexadecimal digits in lower case";
const LEFT_THE_RING: &str = "no node has the record of this decision. It has left the ring of recent records, which a restart \
                             empties, or its request hasn't ended yet. Look for it in the access log's file or at your \
                             collector, and raise `recentRecordsBytesMax` to keep more";
const NOT_OF_TEAMS: &str = "no node has a record of this decision that is of your teams' Services or Users. Nodes keep only \
                            their newest records, and write one when its request ends";
/// The pauses between the searches for a record, in milliseconds.
const FIND_PAUSES: [u64; 5] = [50, 100, 150, 300, 600];

/// The nodes that didn't answer, and when.
pub(crate) type SilentNodes = BTreeMap<u64, Instant>;

/// A node as `octeliumctl logs` and `top` see it.
pub trait Source: Send + Sync {
    /// Its recent records; `None` if it keeps none.
    fn ring(&self) -> Option<&Ring>;

    /// A sentence for each export of telemetry that fails, or has just dropped something.
    fn warnings(&self) -> Vec<String>;
}

/// Answers another node's question; `None` if it isn't about records. Without records, a page has no bytes, which is
/// also what older versions answer.
pub(crate) fn answer(source: Option<&dyn Source>, scope: &Scope, question: &[u8], now: SystemTime) -> Option<Vec<u8>> {
    let (kind, request) = question.split_first_chunk().filter(|(kind, _)| [READ, SUMMARIZE].contains(kind))?;
    let answer = source.and_then(|source| {
        if kind == READ {
            return Some(page(source.ring()?, scope, ReadAccessLogRequest::decode(request).ok()?, now).encode_to_vec());
        }
        let selection = Selection::new(AccessLogFilter::decode(request).ok()?, scope, now);
        let warnings = if selection.is_limited() { Vec::new() } else { source.warnings() };
        Some(summary::of_node(source.ring(), &selection, warnings).encode_to_vec())
    });
    Some(answer.unwrap_or_default())
}

fn page(ring: &Ring, scope: &Scope, request: ReadAccessLogRequest, now: SystemTime) -> AccessLogPage {
    if request.newest > 0 {
        return newest::page(ring, scope, request, now);
    }
    let selection = Selection::new(request.filter.unwrap_or_default(), scope, now);
    let position = request.positions.get(&ring.id).copied();
    // An ID is found without parsing, so one page covers the whole ring.
    let bytes_max = if selection.is_of_decision() { usize::MAX } else { PAGE_BYTES_MAX };
    let span = ring.read(position.unwrap_or(0), bytes_max);
    let has_gap = position.is_some_and(|position| position < span.start);
    let mut page = AccessLogPage { ring: ring.id, records: Vec::new(), next: span.start, end: span.end, has_gap };
    let mut covered = 0;
    for (start, line) in span.lines() {
        if covered > 0 && covered + line.len() > bytes_max {
            break;
        }
        covered += line.len();
        page.has_gap |= position.is_some() && start > page.next;
        page.next = start + line.len() as u64;
        let selected = || record::parse(line).filter(|record| selection.matches(record));
        if line.len() > PAGE_BYTES_MAX {
            page.has_gap |= !selection.is_limited() || selected().is_some();
        } else if selection.has_id(line)
            && let Some(record) = selected()
        {
            page.records.push(String::from_utf8_lossy(selection.shown(&record, line).trim_ascii_end()).into_owned());
        }
    }
    page
}

/// One page of each node.
pub(crate) async fn read(
    inner: &Inner,
    scope: &Scope,
    request: ReadAccessLogRequest,
) -> Result<ReadAccessLogResponse, Rejection> {
    request.filter.iter().try_for_each(check)?;
    if request.newest > newest::RECORDS_MAX || request.text.len() > NAME_BYTES_MAX {
        return Err(Rejection::at(
            "newest",
            format!("at most {}, with {NAME_BYTES_MAX} bytes of `text`", newest::RECORDS_MAX),
        ));
    }
    if request.newest == 0 && (!request.text.is_empty() || request.before.is_some()) {
        return Err(Rejection::at("newest", "is needed with `text` and `before`"));
    }
    if request.positions.len() > POSITIONS_MAX {
        return Err(Rejection::at("positions", format!("at most {POSITIONS_MAX}")));
    }
    let (mut pages, warnings) = ask::<AccessLogPage>(inner, scope, READ, &request).await?;
    // Release 0.2.0 doesn't know `decision`. It gives teams no answer at all.
    if *scope == Scope::All {
        let selection = Selection::new(request.filter.unwrap_or_default(), scope, SystemTime::UNIX_EPOCH);
        pages.iter_mut().for_each(|page| page.records.retain(|record| selection.has_id(record.as_bytes())));
    }
    Ok(ReadAccessLogResponse { pages, warnings })
}

/// The record with this decision ID. It waits a moment for one that is still in its worker's buffer.
pub(crate) async fn find(inner: &Inner, scope: &Scope, id: &str) -> Result<String, Rejection> {
    if !is_id(id) {
        return Err(Rejection::at("id", NO_ID));
    }
    let filter = Some(AccessLogFilter { decision: id.to_owned(), ..AccessLogFilter::default() });
    let mut pauses = FIND_PAUSES.into_iter();
    let warnings = loop {
        let read = read(inner, scope, ReadAccessLogRequest { filter: filter.clone(), ..Default::default() }).await?;
        match (read.pages.into_iter().flat_map(|page| page.records).next(), pauses.next()) {
            (Some(record), _) => return Ok(record),
            (None, Some(pause)) => tokio::time::sleep(Duration::from_millis(pause)).await,
            (None, None) => break read.warnings,
        }
    };
    let is_away = warnings.iter().any(|warning| warning != NO_RECORDS);
    let (code, message) = match is_away {
        true => (tonic::Code::Unavailable, "no node that answers has the record of this decision"),
        false if *scope == Scope::All => (tonic::Code::NotFound, LEFT_THE_RING),
        false => (tonic::Code::NotFound, NOT_OF_TEAMS),
    };
    Err(Rejection::new(code, [message.to_owned()].into_iter().chain(warnings).collect::<Vec<_>>().join("; ")))
}

pub(super) fn is_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// The records of all nodes, added up.
pub(crate) async fn summarize(
    inner: &Inner,
    scope: &Scope,
    request: SummarizeAccessLogRequest,
) -> Result<SummarizeAccessLogResponse, Rejection> {
    let mut filter = request.filter.unwrap_or_default();
    check(&filter)?;
    if !filter.decision.is_empty() {
        return Err(Rejection::at("filter.decision", "selects a record for ReadAccessLog, and can't be added up"));
    }
    if filter.since_milliseconds == 0 {
        filter.since_milliseconds = WINDOW_MILLISECONDS;
    }
    let (nodes, warnings) = ask(inner, scope, SUMMARIZE, &filter).await?;
    Ok(summary::merge(nodes, warnings))
}

fn check(filter: &AccessLogFilter) -> Result<(), Rejection> {
    match filter.service.len().max(filter.user.len()) {
        _ if !filter.decision.is_empty() && !is_id(&filter.decision) => Err(Rejection::at("filter.decision", NO_ID)),
        ..=NAME_BYTES_MAX => Ok(()),
        _ => Err(Rejection::at("filter", format!("a name has at most {NAME_BYTES_MAX} bytes"))),
    }
}

/// The answers of all nodes, and warnings about those that are left out.
async fn ask<A: Message + Default>(
    inner: &Inner,
    scope: &Scope,
    kind: &[u8],
    request: &impl Message,
) -> Result<(Vec<A>, Vec<String>), Rejection> {
    // The lock also makes questions take turns.
    let mut skipped = inner.silent_nodes.lock().await;
    skipped.retain(|_, since| since.elapsed() < SKIP_SILENT);
    let mut silent = skipped.keys().copied().collect();
    let question = scope::limit(scope, [kind, &request.encode_to_vec()].concat());
    let all = inner.store.replica.inspect(&question, &mut silent).await;
    for node in &silent {
        skipped.entry(*node).or_insert_with(Instant::now);
    }
    let answers: Vec<A> = all.iter().filter(|bytes| !bytes.is_empty()).flat_map(|bytes| A::decode(&**bytes)).collect();
    let warning = |node: &u64| match scope {
        Scope::All => format!("node {node:016x} doesn't answer: its records are missing"),
        Scope::Teams(_) => scope::NODE_MISSING.to_owned(),
    };
    let mut warnings: Vec<_> = silent.iter().map(warning).collect();
    if answers.is_empty() && silent.is_empty() {
        return Err(Rejection::new(tonic::Code::FailedPrecondition, NO_RECORDS));
    }
    warnings.extend((answers.len() < all.len()).then(|| NO_RECORDS.to_owned()));
    Ok((answers, warnings))
}
