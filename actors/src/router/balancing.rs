//! What a node knows of one Service's endpoints, and how many retries it still grants. Workers share it, and it outlasts changes
//! of the Service. No other Service sees it, so none can eject an endpoint for another.
//!
//! `state` has the rules for one endpoint, with its parts `error_rate` and `circuit`. `table` keeps the endpoints, and `retry_budget`
//! counts retries. Times are those of [`now`].

mod circuit;
mod error_rate;
mod retry_budget;
mod state;
mod table;

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock, atomic::Ordering::Relaxed},
};

use parking_lot::Mutex;

pub use self::{
    circuit::{Breaker, Sender},
    retry_budget::RetryBudget,
    state::{Begun, Caller, Condition, Fault, Standing},
    table::{Endpoint, Table},
};
use super::{Delivery, Route, Share, compile::Upstreams};

/// How long a generated configuration is checked and shown after its last request.
const GENERATED_KEPT_MS: u64 = 300_000;
/// For each Service. Further ones are balanced without health checks.
const GENERATED_MAX: usize = 64;
/// Where only its requests show that a standby is serving, it counts as such for so long after a response.
const SERVING_MS: u64 = 60_000;

/// Milliseconds since the machine has started.
pub fn now() -> u64 {
    octelium_consensus::boot_time_ns() / 1_000_000
}

/// A configuration's name, and how its requests are sent.
pub type Named = (Arc<str>, Arc<Delivery>);

/// That of a configuration which an expression has made, and the time of its last request.
type Generated = (Arc<Delivery>, u64);

/// See the module.
#[derive(Default)]
pub struct Balancing {
    /// Its endpoints.
    pub table: Arc<Table>,
    written: Box<[Named]>,
    /// `None` if no rule has an expression.
    generated: Option<Mutex<Vec<Generated>>>,
    budgets: HashMap<Arc<str>, Arc<RetryBudget>>,
    /// Callers may choose the names of generated configurations, so these share a budget.
    generated_budget: Option<Arc<RetryBudget>>,
}

/// How an endpoint of a configuration is doing.
pub struct Report {
    /// The configuration's name.
    pub config: Arc<str>,
    /// Its scheme, host and port, or the address of a pod.
    pub origin: String,
    /// Its state.
    pub condition: Condition,
    /// Whether it is a standby.
    pub is_standby: bool,
    /// Whether it is a standby that serves in place of the other endpoints, and not only for single callers.
    pub is_serving: bool,
}

impl Balancing {
    pub(super) fn new(uid: &str, written: Vec<Named>, generates: bool, upstreams: &Upstreams) -> Self {
        let budget = |name: &str| upstreams.lasting(format!("retries {uid} {name}"), RetryBudget::default);
        let retrying = written.iter().filter(|(_, delivery)| delivery.retry.is_some());
        Self {
            table: upstreams.lasting(format!("endpoints {uid}"), Table::default),
            budgets: retrying.map(|(name, _)| (name.clone(), budget(name))).collect(),
            generated_budget: generates.then(|| budget("")),
            generated: generates.then(Mutex::default),
            written: written.into(),
        }
    }

    /// The budget of the configuration with this name.
    pub fn retry_budget(&self, config: &str) -> &RetryBudget {
        // For a request that outlasts the version of its Service that had the configuration.
        static OTHER: LazyLock<RetryBudget> = LazyLock::new(RetryBudget::default);
        self.budgets.get(config).or(self.generated_budget.as_ref()).map(Arc::as_ref).unwrap_or_else(|| &OTHER)
    }

    /// Whether it has health checks, or may get some from an expression.
    pub fn may_be_checked(&self) -> bool {
        self.generated.is_some() || self.written.iter().any(|(_, delivery)| delivery.health_check.is_some())
    }

    /// Takes note of a request's configuration, which an expression may have made. That takes a lock once a second.
    pub fn note(&self, delivery: &Arc<Delivery>) {
        let Some(generated) = &self.generated else { return };
        let now = now();
        if now < delivery.noted_at.load(Relaxed) + 1000 {
            return;
        }
        delivery.noted_at.store(now, Relaxed);
        let is_same = |other: &Delivery| {
            let ids = delivery.shares.iter().map(|share| delivery.id_of(share));
            ids.eq(other.shares.iter().map(|share| other.id_of(share)))
        };
        if !self.written.iter().any(|(_, written)| is_same(written)) {
            let mut generated = generated.lock();
            generated.retain(|(other, at)| now < at + GENERATED_KEPT_MS && !is_same(other));
            if generated.len() < GENERATED_MAX {
                generated.push((delivery.clone(), now));
            }
        }
    }

    /// The written configurations, and the generated ones that are in use.
    pub fn deliveries(&self, now: u64) -> Vec<Named> {
        let mut all = self.written.to_vec();
        if let Some(generated) = &self.generated {
            let generated = generated.lock();
            let used = generated.iter().filter(|(_, at)| now < at + GENERATED_KEPT_MS);
            all.extend(used.map(|(delivery, _)| (Arc::from("generated"), delivery.clone())));
        }
        all
    }

    /// The endpoints and pods of all configurations. Connected Sessions are left out: they come and go.
    pub fn reports(&self) -> impl Iterator<Item = Report> {
        let now = now();
        self.deliveries(now).into_iter().flat_map(move |(config, delivery)| {
            let mut all = self.conditions(&config, &delivery, now);
            // If none is well, all get requests. Only an open circuit makes way for a standby.
            let is_well = |report: &&Report| report.condition.fault().is_none();
            let is_any_well = [false, true].map(|tier| all.iter().filter(is_well).any(|one| one.is_standby == tier));
            let refuses = delivery.refuses();
            for report in &mut all {
                let is_void = !is_any_well[usize::from(report.is_standby)] && report.condition.is_by_responses();
                report.condition = match report.condition {
                    _ if is_void => Condition::Ready,
                    // Whoever has set no breaker knows of no circuit.
                    Condition::Open(fault) if !refuses => Condition::Ejected(fault),
                    Condition::OpenForOne(fault) if !refuses => Condition::EjectedForOne(fault),
                    Condition::HalfOpen if !refuses => Condition::Recovering,
                    condition => condition,
                };
            }
            all
        })
    }

    fn conditions(&self, config: &Arc<str>, delivery: &Delivery, now: u64) -> Vec<Report> {
        let report = |(origin, condition): (String, Condition)| Report {
            config: config.clone(),
            origin,
            condition,
            is_standby: false,
            is_serving: false,
        };
        if delivery.kubernetes.is_some() {
            return self.table.conditions_in(delivery.group, now).into_iter().map(report).collect();
        }
        let find = |share: &Share| self.table.find(delivery.id_of(share));
        let listed = delivery.endpoints.iter().zip(&delivery.shares);
        let mut primaries = listed.clone().filter(|(_, share)| !share.is_standby);
        // Whether Sessions can serve isn't known here.
        let has_sessions = primaries.clone().any(|(upstream, _)| upstream.user.is_some());
        let are_down =
            primaries.all(|(upstream, share)| upstream.user.is_some() || find(share).is_some_and(|one| one.is_down()));

        let direct = listed.filter(|(upstream, _)| upstream.user.is_none());
        let reports = direct.map(|(upstream, share)| {
            let endpoint = find(share);
            let condition = endpoint.as_ref().map_or(Condition::Ready, |one| one.condition(now));
            let is_up = endpoint.as_ref().is_none_or(|one| !one.is_down());
            let has_answered = endpoint.is_some_and(|one| one.has_answered_since(now.saturating_sub(SERVING_MS)));
            Report {
                is_standby: share.is_standby,
                is_serving: share.is_standby && are_down && is_up && (has_answered || !has_sessions),
                ..report((table::origin(&upstream.pool_key).to_owned(), condition))
            }
        });
        reports.collect()
    }
}

impl Route {
    /// What is known of its endpoints; nothing if it sends each request once to its only upstream.
    pub fn balancing(&self) -> &Balancing {
        static NOTHING: LazyLock<Balancing> = LazyLock::new(Balancing::default);
        self.balancing.as_deref().unwrap_or_else(|| &NOTHING)
    }
}
