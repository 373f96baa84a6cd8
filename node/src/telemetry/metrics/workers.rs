//! What workers publish of themselves once a second: nobody else can read their pools.

use std::time::Duration;

use octelium_http::occupancy::Occupancy;
use octelium_proxy::{Proxy, pools};
use parking_lot::Mutex;
use tokio::runtime::Handle;

/// The last figures of one worker.
#[derive(Default)]
pub struct WorkerGauges(Mutex<Figures>);

#[derive(Clone, Default)]
pub(super) struct Figures {
    pub busy: Duration,
    pub idle_http1: usize,
    pub open_http2: usize,
    pub opened: u64,
    pub pools: Vec<Occupancy>,
}

impl WorkerGauges {
    /// Publishes the figures of the worker that calls it.
    pub fn publish(&self, proxy: &Proxy, control_pools: &[Occupancy]) {
        let forwarder = &proxy.forwarder;
        let mut pools = pools::of_worker(proxy);
        pools.extend_from_slice(control_pools);
        *self.0.lock() = Figures {
            busy: Handle::current().metrics().worker_total_busy_duration(0),
            idle_http1: forwarder.pool.idle(),
            open_http2: forwarder.http2.connections(),
            opened: forwarder.dialer.opened(),
            pools,
        };
    }

    pub(super) fn read(&self) -> Figures {
        self.0.lock().clone()
    }
}
