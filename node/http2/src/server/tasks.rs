//! Runs the streams of one connection inside the connection's task, in the order in which they were woken.
//!
//! Each stream has a slot with a waker of its own. Later streams reuse the slot and its memory.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use octelium_http1::shared::keep_waker;
use parking_lot::Mutex;

pub(super) struct Tasks<F> {
    slots: Vec<Slot<F>>,
    free: Vec<usize>,
    /// Wakers must be `Sync`. Only the connection's thread takes this lock, unless a stream waits for another thread.
    queue: Arc<Mutex<Queue>>,
    running: Vec<usize>,
}

struct Slot<F> {
    future: Pin<Box<Option<F>>>,
    signal: Arc<Signal>,
    waker: Waker,
}

#[derive(Default)]
struct Queue {
    woken: Vec<usize>,
    /// The connection's task, and whether it has to be woken.
    owner: Option<Waker>,
    is_owner_asleep: bool,
}

struct Signal {
    slot: usize,
    is_queued: AtomicBool,
    queue: Arc<Mutex<Queue>>,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::AcqRel) {
            let mut queue = self.queue.lock();
            queue.woken.push(self.slot);
            if std::mem::take(&mut queue.is_owner_asleep) {
                queue.owner.iter().for_each(Waker::wake_by_ref);
            }
        }
    }
}

impl<F: Future<Output = ()>> Tasks<F> {
    pub(super) fn new() -> Self {
        Self { slots: Vec::new(), free: Vec::new(), queue: Arc::default(), running: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.free.len() == self.slots.len()
    }

    /// Adds the future that `make` returns, and polls it once.
    #[inline]
    pub(super) fn start(&mut self, make: impl FnOnce() -> F) {
        let slot = self.free.pop().unwrap_or_else(|| {
            let slot = self.slots.len();
            let signal = Arc::new(Signal { slot, is_queued: AtomicBool::new(false), queue: self.queue.clone() });
            self.slots.push(Slot { future: Box::pin(None), waker: signal.clone().into(), signal });
            slot
        });
        self.slots[slot].future.set(Some(make()));
        self.poll_slot(slot);
    }

    /// Polls the futures that were woken before this call.
    pub(super) fn run_woken(&mut self) {
        let mut running = std::mem::take(&mut self.running);
        {
            let mut queue = self.queue.lock();
            queue.is_owner_asleep = false;
            std::mem::swap(&mut queue.woken, &mut running);
        }
        for index in running.drain(..) {
            // A waker may outlive its slot.
            if let Some(slot) = self.slots.get(index) {
                slot.signal.is_queued.swap(false, Ordering::AcqRel);
                self.poll_slot(index);
            }
        }
        self.running = running;
    }

    fn poll_slot(&mut self, index: usize) {
        let Slot { future, waker, .. } = &mut self.slots[index];
        if future.as_mut().as_pin_mut().is_some_and(|future| future.poll(&mut Context::from_waker(waker)).is_ready()) {
            future.set(None);
            self.free.push(index);
        }
    }

    pub(super) fn has_slots(&self) -> bool {
        !self.slots.is_empty()
    }

    /// Frees the slots if none is in use.
    pub(super) fn shrink(&mut self) {
        if self.is_empty() {
            (self.slots, self.free) = (Vec::new(), Vec::new());
        }
    }

    /// Has the task woken when one of the futures is.
    pub(super) fn end_turn(&mut self, cx: &Context<'_>) {
        let mut queue = self.queue.lock();
        keep_waker(&mut queue.owner, cx);
        queue.is_owner_asleep = queue.woken.is_empty();
        if !queue.is_owner_asleep {
            cx.waker().wake_by_ref();
        }
    }
}
