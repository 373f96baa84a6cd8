//! Measures the time, steps and memory of the call that runs on this thread, and stops it at a limit.
//!
//! The limits on computation count CPU time: a busy or throttled machine isn't the script's fault. Reading it takes a system
//! call, so the wall clock is read in its place, and corrected only when a call has run for a while.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use mlua::{Error, Lua, Result, VmState};
use rustix::time::{ClockId, clock_gettime};

/// How long a call runs before the worker's other requests get their turn.
pub const SLICE: Duration = Duration::from_millis(1);
/// How long a hook may take, with all that it waits for.
pub const WALL_TIME_MAX: Duration = Duration::from_secs(10);
/// How long a hook may compute.
const RUN_TIME_MAX: Duration = Duration::from_secs(1);
/// How long a call may run where Luau can't suspend it: in pattern matching, metamethods and library functions.
const BLOCKING_TIME_MAX: Duration = Duration::from_millis(100);
/// The most that is charged between two readings of the clock. So one slow function that has returned doesn't fail a call.
const INTERVAL_MAX: Duration = Duration::from_millis(25);
/// Function calls, returns, loop iterations and attempts to match a pattern in one hook.
const STEPS_MAX: u32 = 20_000_000;
/// Steps between two readings of the clock.
const STEPS_PER_READING: u32 = 32;
/// In a larger VM a single step can take long, so the clock is read at each.
const SMALL_VM_BYTES: usize = 2 << 20;

/// A limit that a call has exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Limit {
    #[error("the hook took more than {WALL_TIME_MAX:?}")]
    WallTime,
    #[error("the hook computed for more than {RUN_TIME_MAX:?} or {STEPS_MAX} steps; look for an endless loop")]
    Computation,
    #[error("a pattern, metamethod or library function ran for more than {BLOCKING_TIME_MAX:?}; give it less to do")]
    Blocking,
    #[error("the script needs more memory than it may have")]
    Memory,
}

/// What a hook has used so far.
#[derive(Default, Clone, Copy)]
pub struct Usage {
    steps: u32,
    run_time: Duration,
    /// The run time since the worker's other requests last had their turn.
    slice: Duration,
}

impl Usage {
    /// Whether a time slice is used up. If so, the next one begins.
    pub fn take_slice(&mut self) -> bool {
        let is_used_up = self.slice > SLICE;
        if is_used_up {
            self.slice = Duration::ZERO;
        }
        is_used_up
    }
}

#[derive(Default)]
struct Meter {
    steps: Cell<u32>,
    /// The run time since the call was resumed.
    slice: Cell<Duration>,
    read_at: Cell<Option<Instant>>,
    /// The thread's CPU time at most one [`SLICE`] before the call was resumed, and when it was read.
    cpu_before: Cell<Option<(Duration, Instant)>>,
    /// The size that the VM may reach; 0 for any.
    bytes_max: Cell<usize>,
    /// Once this is set every step fails, so `pcall` can't outlast a limit.
    exceeded: Cell<Option<Limit>>,
}

thread_local! {
    static METER: Meter = Meter::default();
}

impl Meter {
    fn read_clock(&self) {
        let now = Instant::now();
        let interval = now - self.read_at.replace(Some(now)).unwrap_or(now);
        self.slice.set(self.slice.get() + interval.min(INTERVAL_MAX));
        if self.slice.get() > BLOCKING_TIME_MAX {
            self.slice.set(self.slice.get().min(self.cpu_used()));
            if self.slice.get() > BLOCKING_TIME_MAX {
                self.exceeded.set(Some(Limit::Blocking));
            }
        }
    }

    fn cpu_used(&self) -> Duration {
        self.cpu_before.get().map_or(Duration::ZERO, |(before, _)| cpu_time().saturating_sub(before))
    }

    fn check(&self) -> Result<()> {
        self.exceeded.get().map_or(Ok(()), |limit| Err(Error::runtime(limit)))
    }
}

fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// Runs `work` while the VM may grow to `bytes_max`, and adds its cost to `usage`.
pub fn measure<T>(lua: &Lua, usage: &mut Usage, bytes_max: usize, work: impl FnOnce() -> T) -> (T, Option<Limit>) {
    METER.with(|meter| {
        meter.steps.set(0);
        meter.slice.take();
        meter.exceeded.take();
        let start = Instant::now();
        meter.read_at.set(Some(start));
        // Short calls share a reading. One that has run for long gets its own, so that the errors don't add up.
        if usage.run_time > SLICE || meter.cpu_before.get().is_none_or(|(_, read_at)| start - read_at > SLICE) {
            meter.cpu_before.set(Some((cpu_time(), start)));
        }
        meter.bytes_max.set(bytes_max);
        limit_memory(lua, bytes_max);
        let result = work();
        meter.read_clock();
        limit_memory(lua, 0);
        meter.bytes_max.set(0);
        usage.steps += meter.steps.get();
        let elapsed = meter.read_at.get().unwrap_or(start) - start;
        usage.run_time += if elapsed > SLICE { elapsed.min(meter.cpu_used()) } else { elapsed };
        usage.slice += meter.slice.get();
        let is_spent = usage.steps > STEPS_MAX || usage.run_time > RUN_TIME_MAX;
        (result, meter.exceeded.take().or(is_spent.then_some(Limit::Computation)))
    })
}

fn limit_memory(lua: &Lua, bytes: usize) {
    lua.set_memory_limit(bytes).expect("the VM has mlua's allocator");
}

/// Counts one step. This is the VM's interrupt, and library functions call it in their loops.
pub fn step(lua: &Lua) -> Result<VmState> {
    METER.with(|meter| {
        if meter.bytes_max.get() == 0 {
            return Ok(VmState::Continue);
        }
        let (steps, bytes) = (meter.steps.get() + 1, lua.used_memory());
        meter.steps.set(steps);
        if bytes > meter.bytes_max.get() {
            meter.exceeded.set(Some(Limit::Memory));
        } else if steps.is_multiple_of(STEPS_PER_READING) || bytes > SMALL_VM_BYTES {
            meter.read_clock();
        }
        meter.check()?;
        Ok(if meter.slice.get() > SLICE { VmState::Yield } else { VmState::Continue })
    })
}

/// Charges the time of work that may have taken long.
pub fn charge() -> Result<()> {
    METER.with(|meter| {
        if meter.bytes_max.get() != 0 {
            meter.read_clock();
        }
        meter.check()
    })
}

/// Ends the running call.
pub fn exceed(limit: Limit) -> Error {
    METER.with(|meter| meter.exceeded.set(Some(limit)));
    Error::runtime(limit)
}

/// Runs `build` without the allocator's limit, under which mlua makes a protected call for each value. `build` must
/// call [`step`] in its loops, which checks the memory instead.
pub fn building<T>(lua: &Lua, build: impl FnOnce() -> T) -> T {
    limit_memory(lua, 0);
    let built = build();
    limit_memory(lua, METER.with(|meter| meter.bytes_max.get()));
    built
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_off_the_processor_is_not_charged() {
        let (lua, mut usage) = (Lua::new(), Usage::default());
        // To the meter, a thread that sleeps is one that the system has suspended.
        let suspended = || {
            (0..8).try_for_each(|_| {
                std::thread::sleep(INTERVAL_MAX);
                charge()
            })
        };
        let (result, limit) = measure(&lua, &mut usage, 1 << 30, suspended);
        assert!(result.is_ok() && limit.is_none() && usage.run_time < BLOCKING_TIME_MAX);

        let before = cpu_time();
        let (_, limit) = measure(&lua, &mut usage, 1 << 30, || while charge().is_ok() {});
        assert!(limit == Some(Limit::Blocking) && cpu_time() - before > BLOCKING_TIME_MAX - SLICE);
    }
}
