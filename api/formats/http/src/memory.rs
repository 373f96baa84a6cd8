//! The memory budget of the process: how its limit is divided among the pools, and how near it is to that limit
//! (`docs/src/overload.md`). The node measures and writes, and all that holds messages reads.

use std::sync::{
    OnceLock,
    atomic::{AtomicU8, AtomicUsize, Ordering::Relaxed},
};

/// A body of up to this size passes under any pressure.
pub const SMALL_BYTES_MAX: usize = 256 << 10;

static LIMIT_BYTES: AtomicUsize = AtomicUsize::new(usize::MAX);
static WORKERS: AtomicUsize = AtomicUsize::new(1);
static HEADROOM_GAUGE: OnceLock<Box<dyn Fn() -> usize + Send + Sync>> = OnceLock::new();
static RESERVED_BYTES: AtomicUsize = AtomicUsize::new(0);
static PRESSURE: AtomicU8 = AtomicU8::new(Pressure::None as u8);

/// Sets what the pools divide. It must be called before they are made.
pub fn set_limit(bytes: usize, workers: usize) {
    LIMIT_BYTES.store(bytes, Relaxed);
    WORKERS.store(workers.max(1), Relaxed);
}

/// What a node sheds. Each step includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// Nothing.
    None,
    /// Caches give memory back, and windows don't grow.
    ShrinkCaches,
    /// Large requests and downloads aren't begun.
    RefuseLarge,
    /// Large transfers that have begun are ended when they need more memory, or wait for their caller.
    EndLarge,
}

impl Pressure {
    /// In ascending order.
    pub const ALL: [Self; 4] = [Self::None, Self::ShrinkCaches, Self::RefuseLarge, Self::EndLarge];

    /// That of the process.
    pub fn current() -> Self {
        Self::ALL[usize::from(PRESSURE.load(Relaxed))]
    }

    /// Whether the process is at this step or beyond it.
    #[inline(always)]
    pub fn is_reached(self) -> bool {
        PRESSURE.load(Relaxed) >= self as u8
    }

    /// Makes it that of the process, and returns the one before.
    pub fn publish(self) -> Self {
        Self::ALL[usize::from(PRESSURE.swap(self as u8, Relaxed))]
    }
}

/// Tells how to measure what the process can still take before [`Pressure::EndLarge`]. Without that, every reservation is granted.
pub fn set_headroom_gauge(measure: impl Fn() -> usize + Send + Sync + 'static) {
    HEADROOM_GAUGE.get_or_init(|| Box::new(measure));
}

/// The limit in bytes, unless it is only assumed.
pub fn known_limit() -> Option<usize> {
    HEADROOM_GAUGE.get().map(|_| LIMIT_BYTES.load(Relaxed))
}

/// Memory that is promised to a job of the control plane, until this is dropped.
///
/// What a running job has allocated counts both here and in the measured use, so a second large job waits for the first.
#[derive(Debug, Default)]
#[must_use]
pub struct Reservation(usize);

impl Reservation {
    /// # Errors
    /// With the bytes that are free, if those are too few.
    pub fn take(bytes: usize) -> Result<Self, usize> {
        Self::take_leaving(bytes, 0)
    }

    /// The same, if `left_bytes` then remain free for others.
    ///
    /// # Errors
    /// As there.
    pub fn take_leaving(bytes: usize, left_bytes: usize) -> Result<Self, usize> {
        // It is measured now, since an earlier reading would lack what the last job has left behind.
        let headroom = HEADROOM_GAUGE.get().map_or(usize::MAX, |measure| measure());
        let add =
            |reserved: usize| reserved.checked_add(bytes).filter(|sum| *sum <= headroom.saturating_sub(left_bytes));
        let taken = RESERVED_BYTES.try_update(Relaxed, Relaxed, add);
        taken.map(|_| Self(bytes)).map_err(|reserved| headroom.saturating_sub(reserved))
    }

    /// Its size.
    pub fn bytes(&self) -> usize {
        self.0
    }

    /// The size of all reservations of the process.
    pub fn total_bytes() -> usize {
        RESERVED_BYTES.load(Relaxed)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        RESERVED_BYTES.fetch_sub(self.0, Relaxed);
    }
}

/// A pool's part of the limit. Where the pool has a setting, this is its default.
#[derive(Debug, Clone, Copy)]
pub struct Part {
    divisor: usize,
    bytes_max: usize,
}

/// `bufferedBytesMax` under this limit. The rest of the program needs a larger part of a small memory.
pub fn for_bodies(limit: usize) -> usize {
    if limit < 1 << 30 { limit / 4 } else { limit / 3 }
}

/// The calls of scripts, on all workers together.
pub const SCRIPTS: Part = Part { divisor: 8, bytes_max: usize::MAX };
/// `tunnelBufferBytesMax`.
pub const TUNNELS: Part = Part { divisor: 8, bytes_max: 1 << 30 };
/// `cacheBytesMax`. Responses in transit take up to half as much again.
pub const CACHE: Part = Part { divisor: 16, bytes_max: 128 << 20 };
/// The indexes of stored conversations and kept content.
pub const SEALED_INDEXES: Part = Part { divisor: 16, bytes_max: 256 << 20 };
/// What is remembered of MCP servers.
pub const MCP: Part = Part { divisor: 16, bytes_max: 148 << 20 };
/// `recordedContentBytesMax`.
pub const RECORDED_CONTENT: Part = Part { divisor: 32, bytes_max: 64 << 20 };
/// What HTTP/2 windows grow by.
pub const WINDOWS: Part = Part { divisor: 32, bytes_max: 128 << 20 };
/// Bodies for access records.
pub const RECORDED_BODIES: Part = Part { divisor: 64, bytes_max: 32 << 20 };
/// Verified JWTs, on all workers together.
pub const JWTS: Part = Part { divisor: 64, bytes_max: usize::MAX };
/// Compiled Sessions and Users. They count with the resources, and not among the pools of requests.
pub const SESSIONS: Part = Part { divisor: 12, bytes_max: 512 << 20 };
/// The open tasks in the replicated state.
pub const TASKS: Part = Part { divisor: 10, bytes_max: 1 << 30 };
/// The accounts of budgets that a node has in use.
pub const ACCOUNTS: Part = Part { divisor: 64, bytes_max: usize::MAX };
/// The verdicts of moderation services.
pub const VERDICTS: Part = Part { divisor: 256, bytes_max: 128 << 20 };
/// The digests of recent prompts, which explain misses of providers' caches.
pub const PROMPT_DIGESTS: Part = Part { divisor: 256, bytes_max: 64 << 20 };
/// Compiled Budgets of single keys and Users.
pub const BUDGETS: Part = Part { divisor: 128, bytes_max: 128 << 20 };
/// The accounts of large applications' end users. Like the next two, this is no pool, but bounds what requests may add to the state.
pub const END_USERS: Part = Part { divisor: 16, bytes_max: 4 << 30 };
/// Each of a node's two tables of rate limits' counters.
pub const COUNTERS: Part = Part { divisor: 8, bytes_max: 4 << 30 };
/// The counters of strict rate limits in the replicated state.
pub const GRANTS: Part = Part { divisor: 4, bytes_max: 8 << 30 };
/// When each right was last used: outside teams, and again in them.
pub const LAST_USES: Part = Part { divisor: 32, bytes_max: 256 << 20 };
/// What is known of each file of access records.
pub const RECORD_FILES: Part = Part { divisor: 32, bytes_max: 256 << 20 };
/// The rows of a step of the statistics, while they are added up.
pub const STATISTICS: Part = Part { divisor: 128, bytes_max: 16 << 20 };
/// The records of files and batches at providers.
pub const STORED_OBJECTS: Part = Part { divisor: 16, bytes_max: 512 << 20 };

impl Part {
    /// Its size in this process.
    #[inline]
    pub fn bytes(self) -> usize {
        self.of(LIMIT_BYTES.load(Relaxed))
    }

    /// The same, divided equally among the workers.
    #[inline]
    pub fn bytes_per_worker(self) -> usize {
        self.bytes() / WORKERS.load(Relaxed)
    }

    #[inline]
    fn of(self, limit: usize) -> usize {
        (limit / self.divisor).min(self.bytes_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_pools_fit_the_limit_together() {
        /// The queues of records and spans, and the heap of an idle node.
        const FIXED_BYTES: usize = (68 + 24) << 20;
        let all =
            [SCRIPTS, TUNNELS, CACHE, SEALED_INDEXES, MCP, RECORDED_CONTENT, WINDOWS, RECORDED_BODIES, JWTS, VERDICTS];
        for limit in [512 << 20, 1 << 30, 3 << 30] {
            let all = all.iter().chain([&PROMPT_DIGESTS]);
            let pools = all.map(|part| part.of(limit)).sum::<usize>() + CACHE.of(limit) / 2 + for_bodies(limit);
            assert!(pools + FIXED_BYTES <= limit, "{pools} of {limit}");
        }
    }
}
