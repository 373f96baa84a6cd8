//! The engines of a module: one for all, and one for each thread that evaluates it often.
//!
//! Copies of an engine share its reference counts, so threads that use the same one slow each other down. Most modules are
//! evaluated too seldom to be worth the memory of more.

use std::sync::{
    LazyLock, OnceLock,
    atomic::{AtomicU32, AtomicUsize, Ordering},
};

use regorus::Engine;

/// Evaluations after which a thread gets an engine of its own.
pub(super) const SHARED_USES_MAX: u32 = 256;

/// Enough for a worker on each core and the threads of the control plane. Further threads share a slot.
static SLOTS: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from) + 4);
static THREADS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SLOT: usize = THREADS.fetch_add(1, Ordering::Relaxed) % *SLOTS;
}

pub(super) struct Engines {
    shared: Engine,
    slots: Box<[Slot]>,
}

#[derive(Default)]
struct Slot {
    uses: AtomicU32,
    engine: OnceLock<Box<Engine>>,
}

impl Engines {
    pub(super) fn new(shared: Engine) -> Self {
        Self { shared, slots: (0..*SLOTS).map(|_| Slot::default()).collect() }
    }

    /// This thread's engine. `prepare` makes a new one.
    pub(super) fn get(&self, prepare: impl FnOnce() -> Option<Engine>) -> &Engine {
        let Slot { uses, engine } = &self.slots[SLOT.with(|slot| *slot)];
        if engine.get().is_none()
            && uses.fetch_add(1, Ordering::Relaxed) == SHARED_USES_MAX
            && let Some(own) = prepare()
        {
            engine.get_or_init(|| Box::new(own));
        }
        engine.get().map_or(&self.shared, Box::as_ref)
    }
}
