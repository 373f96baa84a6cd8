//! Divides a worker's memory and time between the calls of scripts.

use std::{cell::Cell, future::poll_fn, rc::Rc, task::Poll};

use super::{meter::SLICE, vm::Vm};

/// Calls under way on one worker, those that wait for the upstream's response included.
pub const CALLS_MAX: usize = 8192;
/// The memory of one call.
const CALL_BYTES_MAX: usize = 64 << 20;
/// The memory of all calls of one worker.
const WORKER_BYTES_MAX: usize = 256 << 20;
/// The memory that a call gets even if others have taken the worker's.
const CALL_BYTES_MIN: usize = 256 << 10;
/// The size of one VM, with its garbage.
const VM_BYTES_MAX: usize = 512 << 20;

thread_local! {
    static CALLS: Cell<usize> = const { Cell::new(0) };
    static BYTES: Cell<usize> = const { Cell::new(0) };
    /// Calls that have used up a time slice and wait for the next.
    static PREEMPTED: Cell<u32> = const { Cell::new(0) };
}

/// One call's share of a VM and of its worker, given back when dropped.
pub struct Share {
    pub vm: Rc<Vm>,
    /// By how much the VM has grown while this call ran.
    bytes: usize,
}

impl Share {
    /// `None` if the worker has [`CALLS_MAX`] calls.
    pub fn new(vm: Rc<Vm>) -> Option<Self> {
        (CALLS.get() < CALLS_MAX).then(|| {
            CALLS.set(CALLS.get() + 1);
            Self { vm, bytes: 0 }
        })
    }

    /// Runs `work` with the size that the VM may reach, and charges its growth. So what other calls hold doesn't count.
    pub fn spend<T>(&mut self, work: impl FnOnce(&Vm, usize) -> T) -> T {
        let (before, of_others) = (self.vm.lua.used_memory(), BYTES.get() - self.bytes);
        let allowed = WORKER_BYTES_MAX.saturating_sub(of_others).clamp(CALL_BYTES_MIN, CALL_BYTES_MAX);
        let result = work(&self.vm, (before + allowed.saturating_sub(self.bytes)).min(VM_BYTES_MAX));
        self.bytes = (self.bytes + self.vm.lua.used_memory()).saturating_sub(before);
        BYTES.set(of_others + self.bytes);
        result
    }

    /// Whether the call has used little memory. Otherwise its thread may have a large stack, and isn't worth keeping.
    pub fn is_small(&self) -> bool {
        self.bytes < CALL_BYTES_MIN
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        CALLS.set(CALLS.get() - 1);
        BYTES.set(BYTES.get() - self.bytes);
        self.vm.collect_after(self.bytes);
    }
}

/// Lets the tasks that are ready read their requests first. Their scripts then run in a row, without system calls
/// between them, which takes less of the processor. `yield_now` would wait for the next round of the runtime.
pub async fn after_ready_tasks() {
    let mut has_waited = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Waits for a call's next time slice. The more calls wait, the longer each does: other requests then find about one
/// slice ahead of them, however many scripts loop.
pub async fn next_slice() {
    struct Waiting;
    impl Drop for Waiting {
        fn drop(&mut self) {
            PREEMPTED.set(PREEMPTED.get() - 1);
        }
    }
    let (others, _waiting) = (PREEMPTED.replace(PREEMPTED.get() + 1), Waiting);
    match others {
        0 => tokio::task::yield_now().await,
        _ => tokio::time::sleep(SLICE * 2 * others).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lua::script::Script;

    #[test]
    fn a_full_worker_leaves_each_call_its_minimum_and_gets_everything_back() {
        let script = Script::of("").unwrap();
        let share = || Share::new(Vm::of(&script).unwrap());
        let room = |share: &mut Share| share.spend(|vm, bytes_max| bytes_max - vm.lua.used_memory());
        let mut calls: Vec<_> = std::iter::from_fn(share).collect();
        assert_eq!(calls.len(), CALLS_MAX);
        calls[0].spend(|vm, _| drop(vm.lua.create_buffer_with_capacity(WORKER_BYTES_MAX)));
        assert_eq!((room(&mut calls[0]), room(&mut calls[1])), (0, CALL_BYTES_MIN));
        calls.swap_remove(0);
        assert_eq!(room(&mut calls[1]), CALL_BYTES_MAX);
        assert!(calls[1].vm.lua.used_memory() < 1 << 20);
    }
}
