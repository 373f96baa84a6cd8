//! Adds up records: each node its own, in as many rounds as that takes, then the node that was asked those of all.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use octelium_actors::traffic::Outcome;
use octelium_api::control::{AccessLogFilter, SummarizeAccessLogResponse, Traffic};
use octelium_consensus::question::Question;
use octelium_records::access::Position;
use prost::Message;

use super::{
    NO_RECORDS, PAGE_BYTES_MAX, Reader, Source, has_records, nodes,
    scan::{self, Progress, Step},
    selection::{self, Selection, timestamp},
};
use crate::{Inner, change::rejection::Rejection};

const WINDOW_MILLISECONDS: u64 = 60_000;
/// At least what a record and a group add to a node's answer, apart from names. So a round takes up to 12,000 records.
const ITEM_BYTES: usize = 64;
/// No round begins after this time, or after answers of this size.
const WITHIN: Duration = Duration::from_secs(10);
const ANSWERS_BYTES_MAX: usize = 4 << 20;
const ROWS_MAX: usize = 500;

/// A node's answer.
#[derive(Clone, PartialEq, Message)]
struct NodeSummary {
    #[prost(message, repeated, tag = "1")]
    groups: Vec<Group>,
    #[prost(uint64, tag = "2")]
    covered_milliseconds: u64,
    #[prost(string, repeated, tag = "3")]
    warnings: Vec<String>,
}

/// Requests with the same Service, User and code.
#[derive(Clone, PartialEq, Message)]
struct Group {
    #[prost(message, required, tag = "1")]
    traffic: Traffic,
    #[prost(uint64, repeated, tag = "2")]
    microseconds: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    first_tokens: Vec<u64>,
}

/// Service, User and code.
type Key<'a> = [&'a str; 3];

impl Group {
    fn new(key: Key<'_>) -> Self {
        let [service, user, code] = key.map(str::to_owned);
        Self { traffic: Traffic { service, user, code, ..Traffic::default() }, ..Self::default() }
    }
}

/// A node's answer in one round. `crash` is the warning about its crashes in that period.
pub fn of_node(
    source: &dyn Source,
    mut selection: Selection,
    after: Option<Position>,
    crash: Option<String>,
) -> Vec<u8> {
    let mut warnings = if selection.is_limited() { Vec::new() } else { source.warnings() };
    if let (Some(ring), None) = (source.ring(), source.records()) {
        selection.period.start = selection.period.start.max(scan::whole_since(ring, selection.now));
    }
    let (mut groups, mut bytes) = (BTreeMap::new(), 0);
    let mut progress = scan::scan(source, &selection, after, &mut |record, _| {
        let key = [record.service, record.user, record.code];
        let Group { traffic, microseconds, first_tokens } = groups.entry(key.join(" ")).or_insert_with_key(|names| {
            bytes += ITEM_BYTES + names.len();
            Group::new(key)
        });
        traffic.requests += 1;
        traffic.denied += u64::from(record.outcome == Outcome::Denied);
        traffic.limited += u64::from(record.outcome == Outcome::Limited);
        traffic.failed += u64::from(matches!(record.outcome, Outcome::Limited | Outcome::Failed));
        add_usage(traffic, record.usage);
        first_tokens.extend(record.first_token.map(|time| time.as_micros() as u64));
        microseconds.extend(record.duration.map(|duration| duration.as_micros() as u64));
        bytes += ITEM_BYTES;
        if bytes < PAGE_BYTES_MAX { Step::Continue } else { Step::Stop }
    });
    progress.faults.extend(crash);
    let reached = scan::decode(&progress.next).map(|next| next.nanos).or(progress.kept_since).unwrap_or(0);
    let covered = selection.period.end.min(selection.now) - reached.max(selection.period.start);
    warnings.extend((!has_records(source)).then(|| NO_RECORDS.to_owned()));
    let mut summary = NodeSummary {
        groups: groups.into_values().collect(),
        covered_milliseconds: if has_records(source) { covered.max(0).unsigned_abs().div_ceil(1_000_000) } else { 0 },
        warnings,
    };
    summary.set_rates();
    [summary.encode_to_vec(), progress.encode_to_vec()].concat()
}

impl NodeSummary {
    fn set_rates(&mut self) {
        for Group { traffic, .. } in &mut self.groups {
            traffic.per_second = traffic.requests as f64 * 1000.0 / self.covered_milliseconds.max(1) as f64;
        }
    }
}

pub async fn of_all(
    inner: &Inner,
    reader: &Reader,
    mut filter: AccessLogFilter,
) -> Result<SummarizeAccessLogResponse, Rejection> {
    let now = (inner.hooks.clock.wall)();
    let selection = Selection::new(filter.clone(), &reader.scope, now);
    let until = selection.period.end.min(selection.now);
    // The last minute is asked for again and again, so it gets one round.
    let has_start = filter.since_milliseconds > 0 || filter.since.is_some();
    if !has_start {
        filter.since_milliseconds = selection.now.abs_diff(until) / 1_000_000 + WINDOW_MILLISECONDS;
    }
    let question = filter.encode_to_vec();
    // Joined messages decode as one, with the groups of all rounds and the period of the last.
    let mut answered = BTreeMap::<u64, Vec<u8>>::new();
    let mut unfinished = BTreeMap::<u64, Progress>::new();
    let (mut warnings, mut reports, began) = (Vec::new(), Vec::new(), Instant::now());
    loop {
        let question_for = |node| {
            let after = if answered.is_empty() { Vec::new() } else { unfinished.get(&node)?.next.clone() };
            Some([&question[..], &reader.start(Question::SumRecords, after).encode_to_vec()].concat())
        };
        let answers =
            nodes::ask(inner, reader, Question::SumRecords, &question_for).await?.filtered_by(&filter, reader);
        warnings.extend(answers.warnings);
        unfinished.clear();
        for (node, answer) in answers.by_node {
            let name = reader.name_of(node);
            match Progress::of(&answer) {
                Some(progress) => {
                    unfinished.extend((!progress.next.is_empty()).then(|| (node, progress.clone())));
                    reports.push((name, progress));
                }
                None if selection::is_new(&filter) => {
                    warnings.push(format!("{name} runs an older version without this filter: its records are missing"));
                    continue;
                }
                None if has_start => {
                    warnings.push(format!("{name} runs an older version: only its recent traffic is counted"));
                }
                None => {}
            }
            answered.entry(node).or_default().extend_from_slice(&answer);
        }
        let is_spent = began.elapsed() > WITHIN || answered.values().map(Vec::len).sum::<usize>() > ANSWERS_BYTES_MAX;
        if unfinished.is_empty() || !has_start || is_spent {
            break;
        }
    }
    for (node, progress) in unfinished.iter().filter(|_| has_start) {
        let reached = timestamp(scan::decode(&progress.next).map_or(0, |next| next.nanos));
        warnings.push(format!(
            "{} has too many records, and has counted those since {reached}: add a filter, or use `octeliumctl traffic`",
            reader.name_of(*node)
        ));
    }
    nodes::blocking(move || {
        let mut all: Vec<_> = answered.values().flat_map(|answer| NodeSummary::decode(&answer[..])).collect();
        all.iter_mut().for_each(NodeSummary::set_rates);
        let longest = all.iter().map(|node| node.covered_milliseconds).max().unwrap_or(0);
        let since = until.saturating_sub_unsigned(longest.saturating_mul(1_000_000));
        let reports = reports
            .iter()
            .filter(|(_, progress)| has_start || !progress.faults.is_empty() || progress.keyless_until > 0);
        warnings.extend(reports.flat_map(|(name, progress)| progress.warnings(name, since)));
        SummarizeAccessLogResponse {
            since: Some(timestamp(since)),
            until: Some(timestamp(until)),
            ..merge(&all, warnings)
        }
    })
    .await
}

fn merge(nodes: &[NodeSummary], mut warnings: Vec<String>) -> SummarizeAccessLogResponse {
    warnings.extend(nodes.iter().flat_map(|node| node.warnings.clone()));
    let warnings = nodes::distinct(warnings);
    SummarizeAccessLogResponse {
        services: table(nodes, |of| Some([&of.service, "", ""])),
        users: table(nodes, |of| Some(["", &of.user, ""])),
        errors: table(nodes, |of| (!of.code.is_empty()).then_some([&of.service, &of.user, &of.code])),
        nodes: nodes.len() as u64,
        covered_milliseconds: nodes
            .iter()
            .map(|node| node.covered_milliseconds)
            .filter(|time| *time > 0)
            .min()
            .unwrap_or_default(),
        warnings,
        ..Default::default()
    }
}

/// The sums of the groups that have the same key, the busiest first.
fn table(nodes: &[NodeSummary], key: fn(&Traffic) -> Option<Key<'_>>) -> Vec<Traffic> {
    let mut sums = BTreeMap::new();
    for Group { traffic, microseconds, first_tokens } in nodes.iter().flat_map(|node| &node.groups) {
        let Some(key) = key(traffic) else { continue };
        let sum = sums.entry(key).or_insert_with(|| Group::new(key));
        sum.traffic.requests += traffic.requests;
        sum.traffic.per_second += traffic.per_second;
        sum.traffic.denied += traffic.denied;
        sum.traffic.limited += traffic.limited;
        sum.traffic.failed += traffic.failed;
        add_usage(&mut sum.traffic, [traffic.input_tokens, traffic.output_tokens, traffic.micro_dollars]);
        sum.microseconds.extend(microseconds);
        sum.first_tokens.extend(first_tokens);
    }
    let mut rows: Vec<_> = sums.into_values().map(with_percentiles).collect();
    rows.sort_by(|one, other| other.per_second.total_cmp(&one.per_second));
    rows.truncate(ROWS_MAX);
    rows
}

fn add_usage(traffic: &mut Traffic, usage: [u64; 3]) {
    for (sum, part) in
        [&mut traffic.input_tokens, &mut traffic.output_tokens, &mut traffic.micro_dollars].into_iter().zip(usage)
    {
        *sum = sum.saturating_add(part);
    }
}

fn with_percentiles(Group { traffic, mut microseconds, mut first_tokens }: Group) -> Traffic {
    microseconds.sort_unstable();
    first_tokens.sort_unstable();
    let percentile = |sorted: &[u64], percent: usize| {
        let rank = (sorted.len() * percent).div_ceil(100);
        rank.checked_sub(1).map_or(0, |index| sorted[index])
    };
    Traffic {
        p50_microseconds: percentile(&microseconds, 50),
        p99_microseconds: percentile(&microseconds, 99),
        first_token_microseconds: percentile(&first_tokens, 50),
        ..traffic
    }
}
