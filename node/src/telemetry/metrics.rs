//! The node's metrics, for the Prometheus page and for OTLP. Their values are read when somebody asks.

mod collect;
pub mod pools;
pub mod readiness;
pub mod server;
pub mod workers;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize},
    },
};

use octelium_actors::{Views, supervisor::Restarts};
use octelium_consensus::Replica;
use octelium_proxy::{identity::view_age::ViewAge, inbound::admission::Connections, observe::counts::Totals};
use octelium_telemetry::{Telemetry, metrics::Histogram};
use parking_lot::Mutex;
use tokio::sync::watch;

use self::workers::WorkerGauges;
use crate::{certificates::configured::ConfiguredCertificates, tunnel::Tunnels};

/// What the metrics are read from.
#[derive(Clone)]
pub struct Sources {
    /// Raft, and the replicated state.
    pub replica: Replica,
    /// Views and rate limits.
    pub views: Views,
    /// When a leader was last heard.
    pub view_age: ViewAge,
    pub task_restarts: Restarts,
    pub actor_restarts: Restarts,
    /// Connections and requests of callers.
    pub connections: Arc<Connections>,
    /// The tunnels that end here.
    pub tunnels: Arc<Tunnels>,
    /// How requests ended.
    pub totals: Totals,
    /// The metrics of requests, and the queues of exports.
    pub telemetry: Arc<Telemetry>,
    /// What each worker says of itself.
    pub workers: Arc<[WorkerGauges]>,
    pub pool_owners: pools::Owners,
    /// The durations of Raft.
    pub raft_times: RaftTimes,
    /// Records of the access log that were lost.
    pub lost_records: Arc<AtomicU64>,
    /// The records on disk, if the node keeps any.
    pub records: Option<Arc<octelium_records::access::Store>>,
    /// Attempts to deliver the messages of Notifiers.
    pub notifications: Arc<octelium_control::notify::Counts>,
    /// The operator's own certificates.
    pub certificates: Arc<ConfiguredCertificates>,
    /// See [`crate::operator::Operator::objects_not_ready`].
    pub objects_not_ready: Option<Arc<AtomicUsize>>,
    /// Whether the node was told to stop.
    pub leaving: watch::Receiver<readiness::Leaving>,
    /// Decides whether the node is ready while it hears no leader.
    pub majority: Arc<Mutex<readiness::Majority>>,
}

impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sources").finish_non_exhaustive()
    }
}

/// The durations of commits and of requests for leases, indexed by [`octelium_consensus::Timed`].
#[derive(Clone)]
pub struct RaftTimes(Arc<Mutex<[Histogram; 2]>>);

impl RaftTimes {
    /// Begins to time a replica.
    pub fn of(replica: &Replica) -> Self {
        const SECONDS: &[f64] = &[
            0.0005, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1.024, 2.048, 4.096, 8.192,
            16.384,
        ];
        let times = Arc::new(Mutex::new([SECONDS; 2].map(Histogram::new)));
        let recorded = times.clone();
        replica.metrics().observed_by(move |timed, took| recorded.lock()[timed as usize].record(took.as_secs_f64()));
        Self(times)
    }
}
