//! Idle upstream connections of one thread, the last used first.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::{Context, Waker};
use std::time::Duration;

use hashbrown::HashMap;
use octelium_http::occupancy::{Occupancy, WhenFull};
use tokio::time::Instant;

use crate::client::SharedUpstream;
use crate::clock;
use crate::lanes::{Found, Lanes};
use crate::limits::PoolLimits;

/// How long a connection isn't reused if its upstream may still send a body that nobody expects, or close it without
/// notice. Either shows within this time, and can't hit the next request.
const QUARANTINE: Duration = Duration::from_millis(250);

/// Subtracted from the idle timeout that an upstream announces: its clock starts before ours, and the next request
/// needs time to arrive. A request that meets a connection being closed may not be safe to send again.
const KEEP_ALIVE_MARGIN: Duration = Duration::from_secs(1);

/// Upstream connections of one thread; clones share them.
///
/// An idle connection that its upstream closed, or on which it sent something unasked, isn't used again.
#[derive(Clone)]
pub struct Pool(pub(crate) Rc<Shared>);

pub(crate) struct Shared {
    pub(crate) limits: PoolLimits,
    /// Incremented by [`Pool::clear`]; connections of an earlier epoch aren't kept.
    epoch: Cell<u64>,
    idle: RefCell<Idle>,
}

struct Idle {
    by_key: HashMap<Rc<str>, Parked>,
    count: usize,
    /// When all idle connections are checked next.
    sweep_at: Instant,
}

/// The idle connections of one key, the last used at the end.
#[derive(Default)]
struct Parked {
    connections: Vec<IdleConnection>,
    lanes: Lanes,
    /// Whether the upstream was seen to keep a connection open after a live stream. llama.cpp announces that it will, and
    /// then closes it. A POST that meets the closing can't be sent again.
    outlasts_streams: bool,
}

struct IdleConnection {
    upstream: SharedUpstream,
    lane: usize,
    /// It isn't reused before.
    usable_from: Instant,
    /// It isn't reused from then on, and the next sweep closes it at the latest.
    expires_at: Instant,
}

impl Pool {
    /// An empty pool.
    pub fn new(limits: PoolLimits) -> Self {
        let idle = Idle { by_key: HashMap::new(), count: 0, sweep_at: Instant::now() };
        Self(Rc::new(Shared { limits, epoch: Cell::new(0), idle: RefCell::new(idle) }))
    }

    /// Closes all idle connections; those in use are closed when their response ends.
    pub fn clear(&self) {
        self.0.epoch.set(self.0.epoch.get() + 1);
        let idle = &mut *self.0.idle.borrow_mut();
        idle.by_key.clear();
        idle.count = 0;
    }

    /// Closes the idle connections under the keys that `is_wanted` is false for.
    pub fn retain(&self, is_wanted: impl Fn(&str) -> bool) {
        let Idle { by_key, count, .. } = &mut *self.0.idle.borrow_mut();
        *count -=
            by_key.extract_if(|key, _| !is_wanted(key)).map(|(_, parked)| parked.connections.len()).sum::<usize>();
    }

    /// Number of idle connections.
    pub fn idle(&self) -> usize {
        self.0.idle.borrow().count
    }

    /// Closes idle connections that have expired or that their upstream closed. Sending requests does so from time to
    /// time; a thread that may be idle calls this from a timer.
    pub fn sweep(&self) {
        self.0.idle.borrow_mut().sweep(Instant::now(), self.0.limits.idle_timeout);
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.0.epoch.get()
    }

    pub(crate) fn set_lane_count(&self, key: &str, count: usize) {
        let by_key = &mut self.0.idle.borrow_mut().by_key;
        // An upstream that keeps no connection takes turns too.
        if count > 1 || by_key.contains_key(key) {
            by_key.entry(key.into()).or_default().lanes.set_count(count);
        }
    }

    /// Takes the most recently used connection under `key` that is still usable, with `takes_turns` one of the next lane.
    /// The task is woken when bytes arrive on it.
    pub(crate) fn take(&self, key: &str, takes_turns: bool, cx: &mut Context<'_>) -> Found<SharedUpstream> {
        let idle = &mut *self.0.idle.borrow_mut();
        let Some(Parked { connections, lanes, outlasts_streams }) = idle.by_key.get_mut(key) else {
            return Found::Nothing(None);
        };
        let now = clock::now();
        let lane = if takes_turns { lanes.choose(|| true) } else { None };
        while let Some(mut at) = connections.iter().rposition(|parked| now >= parked.usable_from) {
            if let Some(lane) = lane {
                match connections.iter().rposition(|parked| parked.lane == lane && now >= parked.usable_from) {
                    Some(own) => at = own,
                    None if connections.len() < self.0.limits.idle_per_key_max && lanes.widens() => {
                        return Found::Lacking(lane);
                    }
                    None => {}
                }
            }
            let IdleConnection { upstream, expires_at, .. } = connections.remove(at);
            idle.count -= 1;
            if now >= expires_at {
                continue;
            }
            let is_quiet = upstream.borrow_mut().is_quiet(cx);
            if upstream.borrow().has_streamed {
                *outlasts_streams = is_quiet;
            }
            if is_quiet {
                return Found::Kept(upstream);
            }
        }
        Found::Nothing(lane)
    }

    /// Keeps a connection for reuse; with `needs_quarantine`, or after a stream that it may not outlast, only after
    /// [`QUARANTINE`].
    pub(crate) fn put(&self, upstream: SharedUpstream, needs_quarantine: bool) {
        let limits = &self.0.limits;
        let known = upstream.borrow();
        if known.epoch != self.epoch() || limits.idle_per_key_max == 0 || limits.idle_max == 0 {
            return;
        }
        let now = clock::now();
        // If only a second or two were announced, half of it is used.
        let keep_alive_timeout = known
            .keep_alive_timeout
            .map_or(limits.idle_timeout, |kept| kept.saturating_sub(KEEP_ALIVE_MARGIN).max(kept / 2));
        let expires_at = known.retires_at.min(now + keep_alive_timeout.min(limits.idle_timeout));
        if expires_at <= now {
            return;
        }
        let idle = &mut *self.0.idle.borrow_mut();
        if now >= idle.sweep_at {
            idle.sweep(now, limits.idle_timeout);
        }
        let needs_quarantine = needs_quarantine
            || known.has_streamed && !idle.by_key.get(&known.key).is_some_and(|parked| parked.outlasts_streams);
        if idle.count >= limits.idle_max {
            if needs_quarantine {
                return;
            }
            idle.drop_oldest();
        }
        let parked = match idle.by_key.get_mut(&known.key) {
            Some(parked) => &mut parked.connections,
            None => {
                let parked = idle.by_key.entry(known.key.clone()).or_default();
                parked.lanes.set_count(known.lane.count);
                &mut parked.connections
            }
        };
        let lane = known.lane.index;
        drop(known);
        if parked.len() >= limits.idle_per_key_max {
            // It would evict connections that are usable now or soon, and be evicted itself before it is usable.
            if needs_quarantine {
                return;
            }
            parked.remove(0);
            idle.count -= 1;
        }
        let usable_from = if needs_quarantine { now + QUARANTINE } else { now };
        parked.push(IdleConnection { upstream, lane, usable_from, expires_at });
        idle.count += 1;
    }

    /// The idle connections, against their limit.
    pub fn occupancy(&self) -> Occupancy {
        Occupancy::new("idle_upstream_connections", WhenFull::Evict, self.idle(), self.0.limits.idle_max)
    }
}

impl Idle {
    fn sweep(&mut self, now: Instant, idle_timeout: Duration) {
        let mut cx = Context::from_waker(Waker::noop());
        self.sweep_at = now + idle_timeout / 4;
        self.count = 0;
        self.by_key.retain(|_, Parked { connections: parked, .. }| {
            parked.retain_mut(|parked| now < parked.expires_at && parked.upstream.borrow_mut().is_quiet(&mut cx));
            self.count += parked.len();
            !parked.is_empty()
        });
    }

    fn drop_oldest(&mut self) {
        let all = self.by_key.values_mut().map(|parked| &mut parked.connections);
        let oldest = all.filter(|parked| !parked.is_empty()).min_by_key(|parked| parked[0].expires_at);
        if let Some(parked) = oldest {
            parked.remove(0);
            self.count -= 1;
        }
    }
}
