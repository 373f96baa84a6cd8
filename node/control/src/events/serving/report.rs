//! What one node has noticed while it serves. Nodes exchange these messages: never change or reuse a tag.

use std::{
    collections::{BTreeMap, HashSet},
    time::{Duration, Instant},
};

use octelium_actors::router::{Route, balancing::Condition, mcp::Server, pins::Pins};
use octelium_api::{control::Capacity, core::event::Type};
use octelium_http::memory::Pressure;
use parking_lot::Mutex;
use prost::Message;

use crate::{
    Inner,
    events::{Alarm, capacity, unknowns},
    reports::{access_log::Source, models, traffic::health},
};

/// It must fit into a message between nodes.
const REPORT_BYTES_MAX: usize = 512 << 10;
const ITEMS_MAX: usize = 16;
/// The `part` of a finding about an open circuit.
pub const CIRCUIT: &str = "circuit";
/// The `part` of a finding about a standby that serves.
pub const STANDBY: &str = "standby";

#[derive(Clone, PartialEq, Message)]
pub struct Report {
    #[prost(fixed64, optional, tag = "1")]
    pub node: Option<u64>,
    /// For how long it has been able to notice anything.
    #[prost(uint64, tag = "2")]
    pub up_seconds: u64,
    #[prost(message, repeated, tag = "3")]
    pub findings: Vec<Finding>,
    #[prost(bool, tag = "4")]
    pub is_partial: bool,
    #[prost(message, repeated, tag = "5")]
    pub alarms: Vec<Alarm>,
    #[prost(message, repeated, tag = "6")]
    pub capacity: Vec<Capacity>,
    #[prost(message, repeated, tag = "7")]
    pub unknowns: Vec<unknowns::report::Reported>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Finding {
    #[prost(enumeration = "Type", tag = "1")]
    pub kind: i32,
    /// That of the event.
    #[prost(string, tag = "2")]
    pub key: String,
    #[prost(string, tag = "3")]
    pub service: String,
    /// The provider's configuration, the MCP server, the receiver of telemetry, the node, [`CIRCUIT`] or [`STANDBY`].
    #[prost(string, tag = "4")]
    pub part: String,
    /// Names of models or tools, or else sentences. Without any, an endpoint waits for its trial, or all tools are as they were pinned.
    #[prost(string, repeated, tag = "5")]
    pub items: Vec<String>,
    /// Of a provider's last failure, as `fallbackOn` spells it.
    #[prost(string, tag = "6")]
    pub cause: String,
    /// Whether callers get errors.
    #[prost(bool, tag = "7")]
    pub is_critical: bool,
}

impl Finding {
    pub fn new(kind: Type, key: String, service: &str, part: &str) -> Self {
        Self { kind: kind.into(), key, service: service.to_owned(), part: part.to_owned(), ..Self::default() }
    }

    pub fn of_upstream(service: &str) -> Self {
        Self::new(Type::UpstreamFailing, format!("upstream/{service}"), service, "")
    }
}

/// Shedding relieves the pressure within seconds, so it counts for a while, though not for so long that one peak is sent.
fn memory(node: u64) -> Option<Finding> {
    const COUNTS_FOR: Duration = Duration::from_secs(20);
    static LAST_SEEN: Mutex<Option<Instant>> = Mutex::new(None);
    let mut last_seen = LAST_SEEN.lock();
    *last_seen = Pressure::RefuseLarge.is_reached().then(Instant::now).or(*last_seen);
    last_seen.filter(|at| at.elapsed() < COUNTS_FOR)?;
    let (id, items) = (format!("{node:016x}"), vec!["It refuses large requests.".to_owned()]);
    Some(Finding {
        items,
        is_critical: true,
        ..Finding::new(Type::NodeUnhealthy, format!("node/{id}/memory"), "", &id)
    })
}

/// This node's [`Report`].
pub(crate) fn answer(inner: &Inner) -> Vec<u8> {
    let views = &inner.store.views;
    let node = inner.store.replica.node_id();
    let source = inner.recent_records();

    let mut findings: Vec<_> = source.map(Source::warnings).unwrap_or_default().into_iter().map(export).collect();
    findings.extend(memory(node));
    let (routes, mut seen) = (views.routes.load_full(), HashSet::new());
    for route in routes.all().filter(|route| seen.insert(route.uid.clone())) {
        findings.extend(providers(route).into_iter().chain(endpoints(route)));
        findings.extend(pinned_servers(route).filter_map(|(pins, server)| {
            let found =
                Finding::new(Type::ToolChanged, tools_key(route, pins, server), &route.reference.name, &server.name);
            Some(Finding { items: pins.deviations.of(server.id)?, ..found })
        }));
    }
    findings.sort_by_key(|finding| finding.items.is_empty());
    let (count, mut bytes) = (findings.len(), 0);
    findings.retain(|finding| {
        bytes += finding.encoded_len();
        bytes <= REPORT_BYTES_MAX
    });
    let (is_partial, up_seconds) = (findings.len() < count, views.traffic.age().as_secs());
    let alarms = inner.alarms.open();
    let unknowns = unknowns::report::own(&routes);
    Report { node: Some(node), up_seconds, findings, is_partial, alarms, capacity: capacity::own(inner), unknowns }
        .encode_to_vec()
}

/// One event stands for all nodes and signals, so it goes by the receiver, which the sentence has in backticks.
fn export(sentence: String) -> Finding {
    let receiver = sentence.split('`').nth(1).unwrap_or_default();
    let found = Finding::new(Type::ExportFailing, format!("export/{receiver}"), "", receiver);
    Finding { items: vec![sentence], ..found }
}

fn providers(route: &Route) -> Vec<Finding> {
    let (service, mut by_config) = (&route.reference.name, BTreeMap::new());
    for (model, target) in models::targets_of(route).filter(|(_, target)| target.health.is_failing()) {
        let config = &*target.config.name;
        let new = || Finding::new(Type::ProviderFailing, format!("provider/{service}/{config}"), service, config);
        let found = by_config.entry(config).or_insert_with(new);
        found.items.extend((found.items.len() < ITEMS_MAX).then(|| model.name.to_string()));
        found.cause = target.health.last_failure.load().as_deref().map_or("", |cause| cause.name()).to_owned();
        found.is_critical |= model.targets.iter().all(|target| target.health.is_failing());
    }
    by_config.into_values().collect()
}

fn endpoints(route: &Route) -> Vec<Finding> {
    let service = &route.reference.name;
    let reports: Vec<_> = route.balancing().reports().collect();
    let finding = |part: &str| Finding::new(Type::UpstreamFailing, format!("{part}/{service}"), service, part);
    let having = |is_wanted: fn(Condition) -> bool| reports.iter().filter(move |one| is_wanted(one.condition));
    let mut all = Vec::new();

    let troubled = having(|it| matches!(it, Condition::Recovering | Condition::Unhealthy(_) | Condition::Ejected(_)));
    if troubled.clone().next().is_some() {
        let items = troubled.filter_map(health::fault_of).take(ITEMS_MAX).collect();
        all.push(Finding { items, ..Finding::of_upstream(service) });
    }

    let tripped = having(|it| matches!(it, Condition::Open(_) | Condition::HalfOpen));
    if tripped.clone().next().is_some() {
        let usable: HashSet<&str> = having(|it| !matches!(it, Condition::Open(_))).map(|one| &*one.config).collect();
        let is_critical = tripped.clone().any(|one| !usable.contains(&*one.config));
        let items = tripped.filter_map(health::fault_of).take(ITEMS_MAX).collect();
        all.push(Finding { items, is_critical, ..finding(CIRCUIT) });
    }

    let items: Vec<_> = reports.iter().filter_map(health::serving).take(ITEMS_MAX).collect();
    if !items.is_empty() {
        all.push(Finding { items, ..finding(STANDBY) });
    }
    all
}

/// A server may come several times.
pub fn pinned_servers(route: &Route) -> impl Iterator<Item = (&Pins, &Server)> {
    let pins = route.mcp.as_ref().and_then(|mcp| mcp.pins.as_deref());
    pins.into_iter().flat_map(move |pins| {
        let servers = route.configs().filter_map(|config| config.servers.as_ref()).flat_map(|servers| &servers.all);
        servers.map(move |server| (pins, &**server))
    })
}

/// It changes with the pins, so that accepting the tools ends the event.
pub fn tools_key(route: &Route, pins: &Pins, server: &Server) -> String {
    format!("tools/{}/{}/{:016x}", route.reference.name, server.name, pins.id)
}
