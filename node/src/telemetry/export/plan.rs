//! Combines a node's settings with `spec.telemetry`. Receivers add up; for all else the node's setting wins.

use std::{collections::BTreeMap, time::Duration};

use octelium_api::{
    core::cluster_config::spec::{Telemetry, telemetry::traces},
    duration, meta,
};
use octelium_telemetry::{Options, Sampler, Signal, metrics::SERIES_DEFAULT, otlp::Envelope};
use opentelemetry_semantic_conventions::attribute as semconv;

use crate::config::{Config, destination::Destination};

const INTERVAL: Duration = Duration::from_secs(10);
const SLOW: Duration = Duration::from_secs(1);

/// What a node records and exports.
pub struct Plan {
    pub destinations: Vec<Destination>,
    pub envelope: Envelope,
    pub options: Options,
    pub interval: Duration,
    pub series_max: usize,
}

impl Plan {
    pub fn new(config: &Config, cluster: Telemetry, node_id: u64) -> Self {
        let own = &config.telemetry;
        let mut destinations = own.destinations.clone();
        let of_logs = own.destinations.iter().filter(|destination| destination.signal == Signal::Logs);
        destinations.extend(of_logs.map(|logs| Destination { signal: Signal::Audit, ..logs.clone() }));
        for receiver in &cluster.receivers {
            match Destination::of_receiver(receiver) {
                Ok(more) => destinations.extend(more),
                Err(reason) => tracing::error!(receiver = receiver.name, reason, "a receiver of telemetry is invalid"),
            }
        }
        let is_exported = |signal| destinations.iter().any(|destination| destination.signal.includes(signal));
        let (traces, metrics) = (cluster.traces.unwrap_or_default(), cluster.metrics.unwrap_or_default());
        let time = |time: Option<meta::Duration>| time.as_ref().and_then(duration::to_std);
        let options = Options {
            logs: is_exported(Signal::Logs),
            node_logs: is_exported(Signal::NodeLogs),
            traces: is_exported(Signal::Traces),
            model_traces: is_exported(Signal::ModelTraces),
            metrics: is_exported(Signal::Metrics) || config.metrics_listen.is_some(),
            by_user: own.by_user.unwrap_or(metrics.by_user),
            sampler: Sampler {
                ratio: own.ratio.or(traces.sampler.map(|traces::Sampler::Ratio(ratio)| ratio)).unwrap_or(1.0),
                ignores_parent: own.ignores_parent || traces.ignore_parent,
            },
            slow: time(traces.slow_threshold).unwrap_or(SLOW),
            value_limits: own.value_limits,
        };
        let mut resource = default_resource(config, node_id);
        resource.extend(cluster.resource_attributes.into_iter().chain(own.resource.clone()));
        Self {
            destinations,
            envelope: Envelope::new(&resource),
            options,
            interval: own.interval.or(time(metrics.interval)).unwrap_or(INTERVAL),
            series_max: if metrics.max_series == 0 { SERIES_DEFAULT } else { metrics.max_series as usize },
        }
    }
}

fn default_resource(config: &Config, node_id: u64) -> BTreeMap<String, String> {
    let attributes = [
        (semconv::SERVICE_NAME, "octelium"),
        (semconv::SERVICE_VERSION, env!("CARGO_PKG_VERSION")),
        (semconv::SERVICE_INSTANCE_ID, &format!("{node_id:016x}")),
        ("octelium.domain", &config.domain),
    ];
    attributes.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}
