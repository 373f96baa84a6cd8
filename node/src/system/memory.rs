//! Compares the memory that the process uses with what it can have, and publishes the [`Pressure`] by which it sheds load.

mod sockets;
mod usage;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use octelium_actors::cache::Store;
use octelium_consensus::{spawn::spawn_blocking, tick};
use octelium_http::memory::{self, Pressure};
use octelium_proxy::inbound::{body, shed};
use parking_lot::Mutex;

use self::sockets::Sockets;
pub use self::usage::Usage;
use super::allocator;
use crate::config::Config;

const LAST_STEP_PERCENT: u64 = 90;
/// A step ends this many percentage points below where it begins.
const HYSTERESIS_PERCENT: u64 = 5;
/// How fast memory is assumed to fill. The next reading comes before it could be full.
const FILL_BYTES_PER_MILLISECOND: u64 = 2 << 20;
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The allocator takes a second to give memory back, so the cache's last halving shows only then.
const HALVE_EVERY: Duration = Duration::from_millis(1500);

static LATEST: Mutex<Usage> = Mutex::new(Usage { used: 0, limit: 0, available: 0 });
/// What the sockets held then. Reading that takes too long to repeat for a reservation.
static SOCKET_BYTES: AtomicU64 = AtomicU64::new(0);

/// The latest reading.
pub fn usage() -> Usage {
    *LATEST.lock()
}

/// Fits the pools to the limit.
pub fn divide(config: &Config) {
    let usage = Usage::read(Path::new("/"), config.memory_bytes_max, 0);
    *LATEST.lock() = usage;
    tracing::debug!(bytes = usage.limit, "the limit of memory");
    let limit = usize::try_from(usage.limit).unwrap_or(usize::MAX);
    memory::set_limit(limit, config.workers);
    body::limit_buffers(config.buffered_bytes_max.unwrap_or(memory::for_bodies(limit)));

    // Where nothing can be measured, the limit is only a guess, for which no work is refused.
    let bytes_max = config.memory_bytes_max;
    if usage.used > 0 || bytes_max.is_some() {
        memory::set_headroom_gauge(move || {
            allocator::release();
            let usage = Usage::read(Path::new("/"), bytes_max, SOCKET_BYTES.load(Relaxed));
            usize::try_from(headroom(usage)).unwrap_or(usize::MAX)
        });
    }
}

/// What the process can take before the last step.
fn headroom(usage: Usage) -> u64 {
    ((usage.used + usage.available) * LAST_STEP_PERCENT).div_ceil(100).saturating_sub(usage.used)
}

/// Runs until it is dropped. `bytes_max` is the setting `memoryBytesMax`.
pub(crate) async fn watch(bytes_max: Option<usize>, cache: Arc<Store>) {
    let mut monitor = Monitor { bytes_max, cache, sockets: Sockets::default(), halved_at: None };
    loop {
        let checking = spawn_blocking(move || {
            monitor.check();
            monitor
        });
        let Ok(checked) = checking.await else { return };
        monitor = checked;
        let until_full = Duration::from_millis(usage().available / FILL_BYTES_PER_MILLISECOND);
        tick::sleep(until_full.clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

struct Monitor {
    bytes_max: Option<usize>,
    cache: Arc<Store>,
    sockets: Sockets,
    halved_at: Option<Instant>,
}

impl Monitor {
    fn check(&mut self) {
        let slow_readers = shed::slow_readers();
        let in_sockets = self.sockets.bytes(usage().limit);
        let usage = Usage::read(Path::new("/"), self.bytes_max, in_sockets);
        *LATEST.lock() = usage;
        SOCKET_BYTES.store(in_sockets, Relaxed);
        shed::limit_slow_readers(slow_readers, headroom(usage));
        let pressure = pressure_at(usage.percent(), Pressure::current());
        if pressure.publish() != pressure {
            announce(pressure, usage);
        }
        match pressure {
            Pressure::None => return self.cache.restore(),
            Pressure::ShrinkCaches if self.halved_at.is_some_and(|at| at.elapsed() < HALVE_EVERY) => {}
            _ => {
                self.cache.halve();
                self.halved_at = Some(Instant::now());
            }
        }
        allocator::release();
    }
}

fn pressure_at(percent: u64, before: Pressure) -> Pressure {
    let steps = [(LAST_STEP_PERCENT, Pressure::EndLarge), (80, Pressure::RefuseLarge), (70, Pressure::ShrinkCaches)];
    let holds = |&(from, step): &(u64, Pressure)| percent >= from - if step <= before { HYSTERESIS_PERCENT } else { 0 };
    steps.into_iter().find(holds).map_or(Pressure::None, |(_, step)| step)
}

fn announce(pressure: Pressure, usage: Usage) {
    let [used_mib, available_mib, limit_mib] = [usage.used, usage.available, usage.limit].map(|bytes| bytes >> 20);
    let action = match pressure {
        Pressure::None => return tracing::info!(used_mib, limit_mib, "the node has enough memory again"),
        Pressure::ShrinkCaches => "shrinks its caches",
        Pressure::RefuseLarge => "refuses large requests",
        Pressure::EndLarge => "refuses large requests and ends large transfers",
    };
    tracing::warn!(
        used_mib,
        available_mib,
        limit_mib,
        "the node is short of memory, and {action}; if this lasts, give it more"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_ends_below_where_it_begins() {
        let mut pressure = Pressure::None;
        let steps = [69, 70, 79, 80, 75, 90, 85, 84, 74, 65, 64, 100, 0].map(|percent| {
            pressure = pressure_at(percent, pressure);
            pressure as u8
        });
        assert_eq!(steps, [0, 1, 1, 2, 2, 3, 3, 2, 1, 1, 0, 3, 0]);
    }
}
