//! Fits the limits of connections into the limit of open files. Some descriptors are left to the node itself: without
//! one the log can't go on, and neither can the node.

use octelium_http1::PoolLimits;
use octelium_proxy::inbound::admission::AdmissionLimits;

use crate::config::Config;

/// Descriptors for the log, snapshots, listeners, metrics and administrators.
const OWN: usize = 128;
/// Descriptors for the runtime and the listeners of each worker.
const OF_WORKER: usize = 16;
/// Descriptors for connections of other nodes, and of strangers to the port for nodes.
const OF_CLUSTER: usize = 384;

/// Without limits of the operator's own, there is no warning as long as this many callers can connect.
const ENOUGH: usize = 1000;

/// Raises the limit as far as it can be raised without privileges. Returns what it is then.
pub fn raise() -> usize {
    usize::try_from(octelium_platform::raise_open_files(u64::MAX)).unwrap_or(usize::MAX)
}

/// The limits of connections, lowered so that callers, the upstreams of their requests and idle connections to
/// upstreams fit into `open_max` together, beside what the node itself needs.
pub fn fit(config: &Config, open_max: usize) -> (AdmissionLimits, PoolLimits) {
    let (mut admission, mut pool) = (config.admission, config.pool.clone());
    let own = OWN + OF_WORKER * config.workers + if config.cluster.is_some() { OF_CLUSTER } else { 0 };
    let room = open_max.saturating_sub(own);
    let spare = admission.spare_connections_max.min(room / 8).max(2);
    let room = room.saturating_sub(spare);
    if admission.connections_max + admission.requests_max + pool.idle_max * config.workers <= room {
        return (AdmissionLimits { spare_connections_max: spare, ..admission }, pool);
    }
    pool.idle_max = pool.idle_max.min(room / 8 / config.workers);
    admission.connections_max = admission.connections_max.min(room * 2 / 3).max(1);
    let left = room.saturating_sub(admission.connections_max + pool.idle_max * config.workers);
    admission.requests_max = admission.requests_max.min(left).max(1);
    if admission != config.admission {
        // One address must not take all that is left.
        let half = |all: usize| (all / 2).max(1);
        if admission.connections_max < config.admission.connections_max {
            admission.connections_per_address_max =
                admission.connections_per_address_max.min(half(admission.connections_max));
        }
        if admission.requests_max < config.admission.requests_max {
            admission.requests_per_address_max = admission.requests_per_address_max.min(half(admission.requests_max));
        }
        let told = format!(
            "the limit of open files (ulimit -n) is too low for connectionsMax {} and requestsMax {}: they are {} and {} now",
            config.admission.connections_max,
            config.admission.requests_max,
            admission.connections_max,
            admission.requests_max,
        );
        if config.admission == AdmissionLimits::default() && admission.connections_max >= ENOUGH {
            tracing::info!(open_files = open_max, "{told}");
        } else {
            tracing::warn!(open_files = open_max, "{told}");
        }
    }
    (AdmissionLimits { spare_connections_max: spare, ..admission }, pool)
}
