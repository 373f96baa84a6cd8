//! Writes that are deferred to the end of a round of the runtime, and then made together.
//!
//! Waking a sleeping receiver costs more than a round of the runtime. When all messages of a round are written in a
//! row, the first one wakes the receiver, which is still awake for the others.
//!
//! A task queues a message once it is complete, and the thread's [`run_writer`] writes it. The task is polled again
//! only if the stream takes just a part of it or fails. At a light load there is nothing to write it with, so the task
//! writes it itself.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use crate::waker;

/// How many messages are written before other tasks run.
const MESSAGES_MAX: usize = 64;
/// Longer messages are written by their own tasks: they would delay those behind them.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 * 1024;

thread_local! {
    static QUEUE: Queue = Queue::default();
    /// The messages of this round so far.
    static MESSAGES: Cell<u32> = const { Cell::new(0) };
    /// Whether the last round had at most one.
    static WAS_QUIET: Cell<bool> = const { Cell::new(false) };
}

#[derive(Default)]
struct Queue {
    /// Each connection once, or twice if it was used again in the same round.
    waiting: RefCell<VecDeque<Rc<dyn DeferredWrite>>>,
    writer: RefCell<Option<Waker>>,
}

/// A connection with a message to be written.
pub(crate) trait DeferredWrite {
    /// Writes what the stream takes. The task that queued it may be gone.
    fn write_deferred(self: Rc<Self>);
}

/// Writes what is queued for as long as it runs. Each thread needs one; without it, tasks write their own messages.
pub async fn run_writer() {
    let _guard = WriteAllOnDrop;
    poll_fn(|cx| {
        QUEUE.with(|queue| waker::keep(&mut queue.writer.borrow_mut(), cx));
        if write_some() {
            cx.waker().wake_by_ref();
        }
        Poll::<()>::Pending
    })
    .await;
}

/// Writes everything that is still queued when the writer stops: nobody else would.
struct WriteAllOnDrop;

impl Drop for WriteAllOnDrop {
    fn drop(&mut self) {
        // The queue may be gone already if the thread is ending.
        if QUEUE.try_with(|queue| queue.writer.take()).is_ok() {
            while write_some() {}
        }
    }
}

/// To be called whenever the thread's runtime has been parked. Without that, all messages are deferred.
pub fn start_round() {
    WAS_QUIET.set(MESSAGES.take() <= 1);
}

/// Counts a message. Returns whether its round is likely to have others, so that it should be queued.
#[inline]
pub(crate) fn should_defer() -> bool {
    MESSAGES.replace(MESSAGES.get().saturating_add(1)) > 0 || !WAS_QUIET.get()
}

/// Queues a connection with a message to be written. False if this thread has no writer.
pub(crate) fn queue(connection: Rc<dyn DeferredWrite>) -> bool {
    QUEUE.with(|queue| {
        let writer = queue.writer.borrow();
        let Some(writer) = &*writer else { return false };
        let waiting = &mut *queue.waiting.borrow_mut();
        if waiting.is_empty() {
            writer.wake_by_ref();
        }
        waiting.push_back(connection);
        true
    })
}

/// Writes up to [`MESSAGES_MAX`] queued messages. True if there are more.
fn write_some() -> bool {
    let next = || QUEUE.with(|queue| queue.waiting.borrow_mut().pop_front());
    std::iter::from_fn(next).take(MESSAGES_MAX).for_each(DeferredWrite::write_deferred);
    QUEUE.with(|queue| !queue.waiting.borrow().is_empty())
}
