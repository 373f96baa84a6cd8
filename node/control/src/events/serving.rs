//! What nodes notice while they serve, and keep only in their memory: failing providers, upstreams and exports, changed tools, unknown prices, and memory pressure.

mod report;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::Instant,
};

use octelium_api::{Kind, control::service_health, core::event::Type};
use octelium_consensus::{State, question::Question};
use prost::Message;

pub(crate) use self::report::answer;
use self::report::{Finding, Report};
use super::{
    Outcome, alarms, capacity,
    found::{Found, Problem, team_of},
    unknowns, words,
};
use crate::{
    Inner,
    reports::traffic::health::{self, Errors, WINDOW_SECONDS},
};

pub(super) const TYPES: [Type; 8] = [
    Type::ProviderFailing,
    Type::UpstreamFailing,
    Type::ExportFailing,
    Type::ToolChanged,
    Type::DependencyFailing,
    Type::DataLost,
    Type::CapacityLow,
    Type::PriceUnknown,
];

/// Also returns when a node has started, if that was within the window. `missing` has the members that don't answer, and since when.
pub(super) async fn read(inner: &Inner, missing: &mut HashMap<String, Instant>) -> (Found, Option<i64>) {
    let store = &inner.store;
    let request = Question::Events.with(&[]);
    let (outcomes, errors) = tokio::join!(store.replica.ask_all(&request), health::errors(inner));
    let errors = errors.unwrap_or_else(|_| Errors { is_partial: true, ..Errors::default() });
    let reports: Vec<_> = outcomes.into_iter().filter_map(|(_, outcome)| Report::decode(outcome.ok()?).ok()).collect();

    let members = store.replica.known_members().into_iter().map(|member| member.id);
    let unheard = members.filter(|id| reports.iter().all(|report| report.node != Some(*id)));
    let unheard: BTreeSet<_> = unheard.map(|id| format!("{id:016x}")).chain(errors.missing_nodes).collect();
    missing.retain(|id, _| unheard.contains(id));
    for id in unheard {
        missing.entry(id).or_insert_with(Instant::now);
    }
    // What a node knew when it was lost is out of date after the window, and must not keep events open for ever.
    let is_awaited = missing.values().any(|since| since.elapsed().as_secs() < WINDOW_SECONDS);
    let mut found = Found::new(inner);
    if is_awaited || reports.iter().any(|report| report.is_partial) {
        found.incomplete = TYPES.to_vec();
    } else if errors.is_partial {
        found.incomplete = vec![Type::UpstreamFailing];
    }
    let youngest = reports.iter().map(|report| report.up_seconds).min().filter(|up| *up < WINDOW_SECONDS);
    // Both times are rounded down, so the start may have been a second earlier.
    let restarted_unix = youngest.map(|up| store.now().unix() - up as i64 - 1);

    let of_limits = capacity::alarms(reports.iter().flat_map(|report| report.capacity.clone()));
    for alarm in reports.iter().flat_map(|report| report.alarms.clone()).chain(of_limits) {
        alarms::add(&mut found, &store.state(), alarm);
    }

    let sightings = reports.iter().flat_map(|report| &report.unknowns);
    unknowns::add(&mut found, &store.state(), &store.views.routes.load(), sightings);

    let of_errors = errors.unhealthy.into_iter().map(|health| {
        let is_critical = health.state() == service_health::State::Failing;
        Finding { items: health.problems, is_critical, ..Finding::of_upstream(&health.service) }
    });
    let borderline = errors.borderline.iter().map(|service| Finding::of_upstream(service));
    let all = merged(of_errors.chain(borderline).chain(reports.into_iter().flat_map(|report| report.findings)));
    // Only a node that has seen a server's list can say that its tools are as they were pinned.
    for route in store.views.routes.load().all() {
        let keys = report::pinned_servers(route).map(|(pins, server)| report::tools_key(route, pins, server));
        found.absent.extend(keys.filter(|key| !all.contains_key(key)).map(|key| (key, Outcome::Unknown)));
    }
    let state = store.state();
    all.into_values().for_each(|finding| add(&mut found, &state, finding));
    (found, restarted_unix)
}

/// What the nodes say of one problem, as one finding.
fn merged(findings: impl Iterator<Item = Finding>) -> BTreeMap<String, Finding> {
    let mut all = BTreeMap::<_, Finding>::new();
    for mut finding in findings {
        let (items, is_critical) = (std::mem::take(&mut finding.items), finding.is_critical);
        let sum = all.entry(finding.key.clone()).or_insert(finding);
        sum.is_critical |= is_critical;
        for item in items {
            sum.items.extend((!sum.items.contains(&item)).then_some(item));
        }
    }
    all
}

fn add(found: &mut Found, state: &State, finding: Finding) {
    let (kind, Finding { key, service, part, items, cause, is_critical, .. }) = (finding.kind(), finding);
    if !service.is_empty() && state.by_name(Kind::Service, &service).is_none() {
        return;
    }
    if items.is_empty() {
        found.absent.extend((kind == Type::UpstreamFailing).then_some((key, Outcome::Unknown)));
        return;
    }
    let (name, sentences) = (words::service(&service), || items[..items.len().min(3)].join(" "));
    let (title, detail) = match kind {
        Type::ProviderFailing => {
            let (fault, remedy) = of_provider(&cause);
            let provider = if part.is_empty() { "The provider".to_owned() } else { format!("Provider {part}") };
            let others =
                if is_critical { "No other target answers." } else { "Other targets may answer in its place." };
            (
                format!("{provider} of {name} {fault}"),
                format!("Calls of {} fail there. {others} {remedy}", words::some(&items)),
            )
        }
        Type::UpstreamFailing if part == report::CIRCUIT => (
            format!("A circuit of Service {name} is open"),
            format!("{} Only a few trial requests go there. Check the upstream.", sentences()),
        ),
        Type::UpstreamFailing if part == report::STANDBY => (
            format!("A standby of Service {name} is serving"),
            format!("{} `octeliumctl get upstreams {name}` shows why the other endpoints don't.", sentences()),
        ),
        Type::UpstreamFailing => (
            format!("Service {name} is {}", if is_critical { "failing" } else { "degraded" }),
            format!("{} Check its upstream.", sentences()),
        ),
        Type::ToolChanged => (
            format!("Tools of {name} have changed"),
            format!(
                "Callers can't use what is new or differs from its pin: {}. Review and accept it with `octeliumctl mcp pin {name}`.",
                words::some(&items)
            ),
        ),
        Type::ExportFailing => {
            (format!("Telemetry isn't arriving at {part}"), format!("{}. Check the receiver.", items[0]))
        }
        Type::NodeUnhealthy => {
            (format!("Node {part} is short of memory"), format!("{} Give it more memory, or add a node.", items[0]))
        }
        // A newer node knows more types.
        _ => return,
    };
    let (subject, path) = if service.is_empty() {
        (&part, "/console/cluster".to_owned())
    } else {
        (&service, words::service_page(&service))
    };
    found.add(Problem { kind, key, is_critical, team: team_of(state, &service), subject, title, detail, path: &path });
}

/// The words for a title, and the remedy.
fn of_provider(cause: &str) -> (&'static str, &'static str) {
    match cause {
        "CREDENTIAL" => ("refuses the gateway's key", "Replace the key in its Secret, or check the account's credit."),
        "RATE_LIMITED" => ("limits the gateway's account", "Raise the account's limits, or add another target."),
        "NOT_FOUND" => ("lacks a model", "Check the model's name. The provider may have retired it."),
        "CONNECT" => ("can't be reached", "Check its URL and the network."),
        _ => ("is failing", "Check the provider's status page."),
    }
}
