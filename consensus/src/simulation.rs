//! Machines that a simulation makes up: their tasks, their time, their random numbers, and their disk (`disk.rs`).
//!
//! Only what runs in a task of [`Machine::spawn`] sees them; nothing else of a program changes by the feature. The runtime must be
//! of one thread with paused time, so that a seed decides all that happens.

mod disk;
mod turns;

use std::{
    cell::{Cell, RefCell},
    fmt,
    future::{Future, poll_fn},
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::{
    task::{AbortHandle, JoinHandle},
    time::{Duration, Instant, sleep},
};

pub use disk::SimulatedDisk;

use crate::{Command, State, Write, state::apply};

/// A bug that is injected so that a test sees it caught.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InjectedBug {
    /// A flush returns before anything is durable.
    LyingSync,
    /// A vote is given, and not saved.
    ForgottenVote,
    /// A request that comes again is obeyed again.
    ForgottenRequests,
    /// A node that starts takes its state for current.
    RenewedAge,
    /// A node that starts takes its whole log for committed.
    AssumedCommit,
    /// No node tells its zone.
    UntoldZone,
    /// A transfer has ten seconds, whatever its size.
    FixedDeadline,
    /// A leader never hands over by itself.
    StubbornLeader,
    /// A node takes every history and state for its own.
    IgnoredDifference,
    /// A node's files pass their check unread.
    SkippedReread,
}

/// One boot of a machine, which outlasts its processes.
#[derive(Clone, Copy)]
pub struct Boot {
    random: u64,
    started: Instant,
}

impl Boot {
    /// `random` decides its id, how long it took, and how fast its clock is.
    pub fn new(random: u64) -> Self {
        Self { random, started: Instant::now() }
    }

    /// What [`crate::boot_time_ns`] shows there.
    pub fn time_ns(&self) -> u64 {
        let drift_ppm = i64::try_from(self.random % 1_000).unwrap_or_default() - 500;
        let elapsed = i64::try_from(self.started.elapsed().as_nanos()).unwrap_or(i64::MAX / 2);
        let at_start = (1 + self.random % 31) * 1_000_000_000;
        u64::try_from(elapsed + elapsed / 1_000_000 * drift_ppm).unwrap_or_default().saturating_add(at_start)
    }
}

thread_local! {
    static CURRENT: RefCell<Option<Machine>> = const { RefCell::new(None) };
    static BOOT_TIME_NS: Cell<Option<u64>> = const { Cell::new(None) };
}

/// One start of a machine. Clones are handles to the same one.
#[derive(Clone)]
pub struct Machine(Arc<Inner>);

struct Inner {
    disk: Mutex<SimulatedDisk>,
    bug: Option<InjectedBug>,
    boot: Boot,
    /// How long a flush takes, on average, in microseconds.
    flush_micros: u64,
    status: Mutex<Status>,
}

#[derive(Default)]
struct Status {
    random: u64,
    is_paused: bool,
    is_off: bool,
    /// It is switched off in the midst of this many calls of the disk from now.
    calls_left: Option<u64>,
    waiting: Vec<Waker>,
    tasks: Vec<AbortHandle>,
    panics: u64,
    /// The next command leaves a key in its state that no other node has.
    spoils_state: bool,
    turns: turns::Turns,
}

impl fmt::Debug for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Machine").finish_non_exhaustive()
    }
}

impl Machine {
    /// A machine with this disk; `random` decides its random numbers, and how fast its disk is.
    pub fn new(disk: SimulatedDisk, boot: Boot, random: u64, bug: Option<InjectedBug>) -> Self {
        let status = Mutex::new(Status { random, ..Status::default() });
        let flush_micros = [50, 500, 5_000][usize::try_from(random / 1_000 % 3).unwrap_or_default()];
        let this = Self(Arc::new(Inner { disk: Mutex::new(disk), bug, boot, flush_micros, status }));
        let of_tasks = this.clone();
        let turns = begin(poll_fn(move |context| of_tasks.0.status.lock().turns.give(context)));
        this.0.status.lock().tasks.push(turns.abort_handle());
        this
    }

    /// The machine whose task runs on this thread just now.
    pub fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Starts a task on this machine; it ends with it.
    pub fn spawn<F: Future<Output: Send> + Send + 'static>(&self, future: F) -> JoinHandle<F::Output> {
        let mut status = self.0.status.lock();
        let number = status.turns.number();
        let task = begin(Task { machine: self.clone(), number, future: Box::pin(future) });
        if status.is_off {
            task.abort();
        }
        if status.tasks.len() > 256 {
            status.tasks.retain(|task| !task.is_finished());
        }
        status.tasks.push(task.abort_handle());
        task
    }

    /// Does nothing until [`Self::resume`], as a stopped process.
    pub fn pause(&self) {
        self.0.status.lock().is_paused = true;
    }

    /// Goes on.
    pub fn resume(&self) {
        let waiting = {
            let mut status = self.0.status.lock();
            status.is_paused = false;
            std::mem::take(&mut status.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Ends all its tasks, wherever they are.
    pub fn switch_off(&self) {
        let tasks = {
            let mut status = self.0.status.lock();
            status.is_off = true;
            status.waiting.clear();
            std::mem::take(&mut status.tasks)
        };
        tasks.into_iter().for_each(|task| task.abort());
    }

    /// Switches it off in the midst of a call of the disk: so many calls from now.
    pub fn switch_off_at_call(&self, calls: u64) {
        self.0.status.lock().calls_left = Some(calls);
    }

    /// Lets its state differ from the others' after the next command, as a flipped bit in memory would.
    pub fn spoil_state(&self) {
        self.0.status.lock().spoils_state = true;
    }

    /// Whether it was switched off.
    pub fn is_off(&self) -> bool {
        self.0.status.lock().is_off
    }

    /// How many of its tasks panicked.
    pub fn panics(&self) -> u64 {
        self.0.status.lock().panics
    }

    pub(crate) fn has_bug(&self, bug: InjectedBug) -> bool {
        self.0.bug == Some(bug)
    }

    /// The next of its random numbers (SplitMix64).
    pub(crate) fn random(&self) -> u64 {
        disk::next(&mut self.0.status.lock().random)
    }

    pub(crate) fn boot_id(&self) -> Option<[u8; 36]> {
        format!("{:036x}", self.0.boot.random).as_bytes().first_chunk().copied()
    }

    /// As long as a flush takes here.
    pub(crate) async fn flush_time(&self) {
        let micros = self.0.flush_micros / 2 + self.random() % self.0.flush_micros;
        sleep(Duration::from_micros(micros)).await;
    }

    /// The disk, for one call.
    pub(crate) fn disk(&self) -> io::Result<MappedMutexGuard<'_, SimulatedDisk>> {
        let mut status = self.0.status.lock();
        if let Some(left) = &mut status.calls_left {
            *left = left.saturating_sub(1);
            if *left == 0 {
                status.is_off = true;
            }
        }
        if status.is_off {
            return Err(io::Error::other("the machine is off"));
        }
        drop(status);
        let mut disk = self.0.disk.lock();
        disk.is_lying = self.has_bug(InjectedBug::LyingSync);
        Ok(MutexGuard::map(disk, |disk| disk))
    }
}

/// Does some work at this time of [`crate::boot_time_ns`]: for a simulation that has clocks of its own, and no [`Machine`].
pub fn at_boot_time<T>(time_ns: u64, work: impl FnOnce() -> T) -> T {
    let before = BOOT_TIME_NS.replace(Some(time_ns));
    let result = work();
    BOOT_TIME_NS.set(before);
    result
}

/// The simulated time on this thread, if there is one.
pub(crate) fn boot_time_ns() -> Option<u64> {
    BOOT_TIME_NS.get().or_else(|| Machine::current().map(|machine| machine.0.boot.time_ns()))
}

/// Starts a task; its machine holds what ends it.
fn begin<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    #[allow(clippy::disallowed_methods, reason = "`switch_off` ends whatever a machine has begun")]
    tokio::spawn(task)
}

/// Whether the machine whose task this is has the bug.
pub(crate) fn is_injected(bug: InjectedBug) -> bool {
    Machine::current().is_some_and(|machine| machine.has_bug(bug))
}

/// Does what [`Machine::spoil_state`] has asked for.
pub(crate) fn spoil(state: &mut State) {
    if Machine::current().is_some_and(|machine| std::mem::take(&mut machine.0.status.lock().spoils_state)) {
        let write = Write::PutKey { name: "spoilt".to_owned(), sealed: vec![1] };
        apply(state, state.index(), &Command::new(0, vec![write]));
    }
}

/// A task that runs while its machine does.
struct Task<T> {
    machine: Machine,
    number: u64,
    future: Pin<Box<dyn Future<Output = T> + Send>>,
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        {
            let mut status = self.machine.0.status.lock();
            if status.is_off {
                return Poll::Pending;
            }
            if status.is_paused {
                status.waiting.push(context.waker().clone());
                return Poll::Pending;
            }
            if !status.turns.has(self.number, context.waker()) {
                return Poll::Pending;
            }
        }
        let _entered = Entered(CURRENT.replace(Some(self.machine.clone())));
        self.future.as_mut().poll(context)
    }
}

/// Puts back what was there before.
struct Entered(Option<Machine>);

impl Drop for Entered {
    fn drop(&mut self) {
        let left = CURRENT.replace(self.0.take());
        if let Some(machine) = left.filter(|_| std::thread::panicking()) {
            machine.0.status.lock().panics += 1;
        }
    }
}
