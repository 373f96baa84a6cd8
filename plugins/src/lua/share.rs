//! Divides a worker's memory and time between the calls of scripts.

use std::{
    future::poll_fn,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::Poll,
};

use octelium_http::memory::{self, Pressure};

use super::{failure, meter::SLICE, script::Script, vm::Vm};
use crate::pools::{self, Account, Pool, Slot};

/// The memory of one call.
const CALL_BYTES_MAX: usize = 64 << 20;
/// The memory that a call gets even if its Service has its share.
const CALL_BYTES_MIN: usize = 256 << 10;
/// The memory of a Service's calls at which that ends. Many small calls could fill a VM that other Services use too.
const SERVICE_BYTES_MAX: usize = 192 << 20;
const FEW_CALLS: usize = 32;
/// The memory of one call while the node refuses what is large.
const CALL_BYTES_UNDER_PRESSURE: usize = 2 << 20;
/// The size of one VM, with its garbage.
const VM_BYTES_MAX: usize = 512 << 20;

static RUNNING: AtomicUsize = AtomicUsize::new(0);

/// A worker's time slice for a script. Others learn only afterwards what it has taken, so those that run at once divide the pool.
struct Running {
    bytes_max: usize,
}

impl Running {
    /// `None` if the node has room for the largest call on each worker.
    fn begin() -> Option<Self> {
        let count = || Self { bytes_max: memory::SCRIPTS.bytes() / 2 / (RUNNING.fetch_add(1, Relaxed) + 1) };
        (memory::SCRIPTS.bytes_per_worker() < CALL_BYTES_MAX).then(count)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        RUNNING.fetch_sub(1, Relaxed);
    }
}

/// Whether a Service holds so much that its calls don't even get [`CALL_BYTES_MIN`].
fn is_exhausted(account: &Account) -> bool {
    let held = account.holder().held(Pool::ScriptBytes);
    // On a small node the same proportion holds, but a few large calls don't shut out the small ones.
    let fills_node = || account.holder().held(Pool::ScriptCalls) > FEW_CALLS && held >= 3 * Pool::ScriptBytes.free();
    held > CALL_BYTES_MIN && (held >= SERVICE_BYTES_MAX || fills_node())
}

/// One call's share of a VM and of its worker, given back when dropped.
pub struct Share {
    pub vm: Rc<Vm>,
    /// By how much the VM has grown while this call ran.
    bytes: Slot,
    /// Whether other workers' scripts left it less in its last time slice.
    was_crowded: bool,
    _call: Slot,
    _vm: Rc<Slot>,
}

impl Share {
    /// The error says what there is no room for.
    pub fn new(script: &Arc<Script>, account: &Rc<Account>) -> Result<Self, String> {
        let over = |what: &str| format!("the Service has its share of the worker's {what}");
        if is_exhausted(account) {
            return Err(over("memory for scripts"));
        }
        let call = account.try_take(Pool::ScriptCalls).ok_or_else(|| over("calls of scripts"))?;
        let vm = Vm::of(script).map_err(|error| failure::message(&error))?;
        let slot = vm.slot(account).ok_or_else(|| over("VMs for scripts"))?;
        Ok(Self { vm, bytes: account.take(Pool::ScriptBytes, 0), was_crowded: false, _call: call, _vm: slot })
    }

    pub fn account(&self) -> &Rc<Account> {
        self.bytes.account()
    }

    /// Runs `work` with the size that the VM may reach, and charges its growth. So what other calls hold doesn't count.
    pub fn spend<T>(&mut self, work: impl FnOnce(&Vm, usize) -> T) -> T {
        let (before, own, account) = (self.vm.lua.used_memory(), self.bytes.amount(), self.account());
        let least = if is_exhausted(account) { 0 } else { CALL_BYTES_MIN };
        let most = if Pressure::RefuseLarge.is_reached() { CALL_BYTES_UNDER_PRESSURE } else { CALL_BYTES_MAX };
        // A team's only call needn't leave room for the team's other Services.
        let is_alone = account.holder().held(Pool::ScriptCalls) == 1;
        let mut room = if is_alone { account.holder() } else { account }.room(Pool::ScriptBytes);
        let running = Running::begin();
        if let Some(Running { bytes_max }) = &running {
            self.was_crowded = *bytes_max + 1 < room.min(most);
            room = room.min(*bytes_max);
        }
        let allowed = (own + room).clamp(least, most);
        let result = work(&self.vm, (before + allowed.saturating_sub(own)).min(VM_BYTES_MAX));
        self.bytes.resize((own + self.vm.lua.used_memory()).saturating_sub(before));
        result
    }

    /// Whether a call that has run out of memory could succeed on a node with less load.
    pub fn is_node_short(&self) -> bool {
        let (of_others, all) = (pools::script_bytes().saturating_sub(self.bytes.amount()), memory::SCRIPTS.bytes());
        self.was_crowded
            || Pressure::RefuseLarge.is_reached()
            || of_others > (all / 16).max(all.saturating_sub(Pool::ScriptBytes.capacity()))
    }

    /// Whether the call has used little memory. Otherwise its thread may have a large stack, and isn't worth keeping.
    pub fn is_small(&self) -> bool {
        self.bytes.amount() < CALL_BYTES_MIN
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.vm.collect_after(self.bytes.amount());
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
/// slice ahead of them, however many scripts loop. Each team or other Service gets the same number of slices, for all of its calls.
pub async fn next_slice(account: &Rc<Account>) {
    let _waiting = account.take(Pool::PreemptedCalls, 1);
    match account.holder().held(Pool::PreemptedCalls) * Pool::PreemptedCalls.holders() - 1 {
        0 => tokio::task::yield_now().await,
        others => tokio::time::sleep(SLICE * 2 * others as u32).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_with_its_share_of_calls_or_vms_leaves_room_for_another() {
        let ([greedy, other], same) =
            (["greedy", "other"].map(|service| Account::of(service, None)), Script::of("").unwrap());
        let calls: Vec<_> = std::iter::from_fn(|| Share::new(&same, &greedy).ok()).collect();
        assert_eq!(calls.len(), Pool::ScriptCalls.capacity() / 2);
        assert!(Share::new(&same, &other).is_ok());
        drop(calls);

        let scripts = (0..).map(|number| Script::of(&format!("y = {number}")).unwrap());
        let calls: Vec<_> = scripts.map_while(|script| Share::new(&script, &greedy).ok()).collect();
        assert_eq!(calls.len(), Pool::ScriptVms.capacity() / 2);
        assert!(Share::new(&same, &other).is_ok());
    }

    #[test]
    fn a_service_with_its_share_of_memory_leaves_room_for_another() {
        let ([greedy, other], script) =
            (["greedy", "other"].map(|service| Account::of(service, None)), Script::of("").unwrap());
        let share = |account| Share::new(&script, account);
        let room = |share: &mut Share| share.spend(|vm, bytes_max| bytes_max - vm.lua.used_memory());
        let (mut large, mut small) = (share(&greedy).unwrap(), share(&greedy).unwrap());
        large.spend(|vm, _| drop(vm.lua.create_buffer_with_capacity(Pool::ScriptBytes.capacity() / 2)));
        assert_eq!((room(&mut large), room(&mut small)), (0, CALL_BYTES_MIN));
        assert!(room(&mut share(&other).unwrap()) > CALL_BYTES_MAX / 2);

        large.bytes.resize(SERVICE_BYTES_MAX);
        assert!(room(&mut small) == 0 && share(&greedy).is_err() && share(&other).is_ok());
        drop(large);
        assert_eq!(room(&mut small), CALL_BYTES_MAX);
        assert!(small.vm.lua.used_memory() < 1 << 20);
    }

    #[tokio::test(start_paused = true)]
    async fn the_looping_scripts_of_one_service_do_not_delay_those_of_another() {
        let _looping = Account::of("greedy", None).take(Pool::PreemptedCalls, 1000);
        let start = tokio::time::Instant::now();
        next_slice(&Account::of("other", None)).await;
        assert!(start.elapsed() < 5 * SLICE);
    }
}
