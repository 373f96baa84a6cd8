//! Adds up recent records: each node its own, then the node that was asked those of all.

use std::{collections::BTreeMap, time::Duration};

use octelium_api::control::{SummarizeAccessLogResponse, Traffic};
use prost::Message;

use super::{
    record::{self, Selection},
    ring::Ring,
};

/// The newest bytes of a ring that are read. This bounds the time, and the size of a node's answer.
const BYTES_MAX: usize = 8 << 20;
const ROWS_MAX: usize = 500;

/// A node's answer.
#[derive(Clone, PartialEq, Message)]
pub struct NodeSummary {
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

fn group<'g, 'k>(groups: &'g mut BTreeMap<Key<'k>, Group>, key: Key<'k>) -> &'g mut Group {
    groups.entry(key).or_insert_with(|| {
        let [service, user, code] = key.map(str::to_owned);
        Group { traffic: Traffic { service, user, code, ..Traffic::default() }, ..Group::default() }
    })
}

pub fn of_node(ring: Option<&Ring>, selection: &Selection, mut warnings: Vec<String>) -> NodeSummary {
    let Some(ring) = ring else {
        warnings.push(super::NO_RECORDS.to_owned());
        return NodeSummary { warnings, ..NodeSummary::default() };
    };
    let span = ring.newest(BYTES_MAX);
    let mut records = span.lines().filter_map(|(_, line)| record::parse(line)).peekable();
    let reach = match records.peek() {
        Some(oldest) if span.start > 0 => selection.now.duration_since(oldest.ended).unwrap_or_default(),
        _ => ring.age(),
    };
    let covered = reach.min(selection.window()).max(Duration::from_millis(1));
    let mut groups = BTreeMap::new();
    for record in records.filter(|record| selection.matches(record)) {
        let Group { traffic, microseconds, first_tokens } =
            group(&mut groups, [record.service, record.user, record.code]);
        traffic.requests += 1;
        traffic.per_second = traffic.requests as f64 / covered.as_secs_f64();
        traffic.denied += u64::from(record.is_denied);
        traffic.failed += u64::from(record.has_failed);
        add_usage(traffic, record.usage);
        first_tokens.extend(record.first_token.map(|time| time.as_micros() as u64));
        microseconds.extend(record.duration.map(|duration| duration.as_micros() as u64));
    }
    NodeSummary { groups: groups.into_values().collect(), covered_milliseconds: covered.as_millis() as u64, warnings }
}

pub fn merge(nodes: Vec<NodeSummary>, mut warnings: Vec<String>) -> SummarizeAccessLogResponse {
    warnings.extend(nodes.iter().flat_map(|node| node.warnings.clone()));
    warnings.dedup();
    SummarizeAccessLogResponse {
        services: table(&nodes, |of| Some([&of.service, "", ""])),
        users: table(&nodes, |of| Some(["", &of.user, ""])),
        errors: table(&nodes, |of| (!of.code.is_empty()).then_some([&of.service, &of.user, &of.code])),
        nodes: nodes.len() as u64,
        covered_milliseconds: nodes
            .iter()
            .map(|node| node.covered_milliseconds)
            .filter(|time| *time > 0)
            .min()
            .unwrap_or_default(),
        warnings,
    }
}

/// The sums of the groups that have the same key, the busiest first.
fn table(nodes: &[NodeSummary], key: fn(&Traffic) -> Option<Key<'_>>) -> Vec<Traffic> {
    let mut sums = BTreeMap::new();
    for Group { traffic, microseconds, first_tokens } in nodes.iter().flat_map(|node| &node.groups) {
        let Some(key) = key(traffic) else { continue };
        let sum = group(&mut sums, key);
        sum.traffic.requests += traffic.requests;
        sum.traffic.per_second += traffic.per_second;
        sum.traffic.denied += traffic.denied;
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
