//! The VMs of a worker: one for each script, shared by all its calls.

use std::{
    cell::{Cell, RefCell},
    rc::{self, Rc},
    sync::{Arc, LazyLock, Weak},
};

use hashbrown::HashMap;
use mlua::{
    Error, Function, Lua, LuaOptions, LuaString, Result, StdLib, Table, Thread,
    chunk::{ChunkMode, Compiler},
};
use octelium_http::memory::Pressure;

use super::{
    ctx::{Ctx, Tables},
    library, meter,
    script::Script,
};
use crate::pools::{Account, Pool, Slot};

/// VMs of one worker. The one that has been idle longest makes room.
const VMS_MAX: usize = Pool::ScriptVms.capacity();
/// While the node is short of memory, a new VM replaces the idle ones that none of so many last calls has used.
const RECENT_USES: u64 = 32;
/// Threads that a VM keeps for later calls.
const IDLE_THREADS_MAX: usize = 64;
/// Garbage that may be left to the incremental collector, which runs only while scripts allocate.
const GARBAGE_BYTES_MAX: usize = 1 << 20;

static PRELUDE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    Compiler::new().set_optimization_level(2).compile(include_str!("prelude.luau")).expect("the prelude compiles")
});

thread_local! {
    static VMS: RefCell<HashMap<*const Script, Rc<Vm>>> = RefCell::default();
    /// Counts uses of VMs, to order them.
    static USES: Cell<u64> = const { Cell::new(0) };
}

/// A Luau VM that has run the prelude.
pub struct Sandbox {
    /// What scripts see.
    pub globals: Table,
    ctx: Rc<Ctx>,
    serve: Function,
    lua: Lua,
}

impl Sandbox {
    pub fn new() -> Result<Self> {
        let for_prelude = StdLib::COROUTINE | StdLib::MATH | StdLib::OS | StdLib::STRING | StdLib::TABLE;
        let lua = Lua::new_with(for_prelude, LuaOptions::new())?;
        lua.sandbox(true)?;
        let ctx = Rc::new(Ctx::new(&lua)?);
        let globals = library::globals(&lua, &ctx)?;
        let prelude = lua.load(&PRELUDE[..]).set_name("=prelude").set_mode(ChunkMode::Binary);
        let serve = prelude.call((&globals, library::host(&lua, &ctx)?))?;
        Ok(Self { globals, ctx, serve, lua })
    }
}

/// A Luau VM with one script loaded.
pub struct Vm {
    pub ctx: Rc<Ctx>,
    /// The script's top level.
    main: Function,
    /// The body of threads, from the prelude.
    serve: Function,
    idle: RefCell<Vec<(Thread, Tables)>>,
    /// Keeps the address by which the VM is found from being reused.
    script: Weak<Script>,
    last_use: Cell<u64>,
    /// Held by its calls.
    slot: RefCell<rc::Weak<Slot>>,
    /// The size after the last full collection without calls.
    resting_bytes: Cell<usize>,
    pub lua: Lua,
}

impl Vm {
    /// This worker's VM for a script.
    pub fn of(script: &Arc<Script>) -> Result<Rc<Self>> {
        let vm = VMS.with_borrow_mut(|vms| {
            if let Some(vm) = vms.get(&Arc::as_ptr(script)) {
                return Ok(vm.clone());
            }
            vms.retain(|_, vm| vm.script.strong_count() > 0);
            if Pressure::ShrinkCaches.is_reached() {
                vms.retain(|_, vm| Rc::strong_count(vm) > 1 || USES.get() - vm.last_use.get() <= RECENT_USES);
            }
            if vms.len() >= VMS_MAX {
                let idle = vms.iter().filter(|(_, vm)| Rc::strong_count(vm) == 1);
                let oldest = idle.min_by_key(|(_, vm)| vm.last_use.get()).map(|(key, _)| *key);
                vms.remove(&oldest.ok_or_else(|| Error::runtime(format!("the worker runs {VMS_MAX} other scripts")))?);
            }
            Self::new(script).map(|vm| vms.entry(Arc::as_ptr(script)).or_insert(Rc::new(vm)).clone())
        })?;
        vm.last_use.set(USES.replace(USES.get() + 1));
        Ok(vm)
    }

    fn new(script: &Arc<Script>) -> Result<Self> {
        let Sandbox { lua, ctx, globals, serve } = Sandbox::new()?;
        let methods: Table = globals.raw_get("string")?;
        lua.set_type_metatable::<LuaString>(Some(lua.create_table_from([("__index", methods)])?));
        // No environment of the script is marked as safe, so Luau takes no shortcut around the prelude's functions.
        let main = lua.load(&script.bytecode[..]).set_name("=script").set_mode(ChunkMode::Binary);
        let main = main.set_environment(globals).into_function()?;
        lua.set_interrupt(meter::step);
        let (script, resting_bytes) = (Arc::downgrade(script), Cell::new(lua.used_memory()));
        let (idle, last_use, slot) = Default::default();
        Ok(Self { ctx, main, serve, idle, script, last_use, slot, resting_bytes, lua })
    }

    /// Its place among the VMs that have calls. The Service of the first call pays for it; `None` if that has its share.
    pub fn slot(&self, account: &Rc<Account>) -> Option<Rc<Slot>> {
        let mut known = self.slot.borrow_mut();
        let slot = known.upgrade().or_else(|| account.try_take(Pool::ScriptVms).map(Rc::new))?;
        *known = Rc::downgrade(&slot);
        Some(slot)
    }

    /// A thread that waits for a request's `ctx`.
    pub fn take_thread(&self) -> Result<(Thread, Tables)> {
        if let Some(idle) = self.idle.borrow_mut().pop() {
            return Ok(idle);
        }
        let thread = self.lua.create_thread(self.serve.clone())?;
        thread.resume::<()>(self.main.deep_clone()?)?;
        Ok((thread, Tables::default()))
    }

    /// Keeps a thread that has finished its request.
    pub fn put_thread(&self, thread: Thread, mut tables: Tables) {
        let mut idle = self.idle.borrow_mut();
        if idle.len() < IDLE_THREADS_MAX {
            tables.clear();
            idle.push((thread, tables));
        }
    }

    /// Frees what a call has left, which held `bytes`. A full collection runs only if it frees a good part of the heap,
    /// so its cost stays proportional to what was allocated.
    pub fn collect_after(self: &Rc<Self>, bytes: usize) {
        // One reference is the worker's, the other that of the call.
        let (is_idle, used) = (Rc::strong_count(self) <= 2, self.lua.used_memory());
        let garbage = if is_idle { used.saturating_sub(self.resting_bytes.get()) } else { bytes };
        if garbage > GARBAGE_BYTES_MAX.max(used / 4) && self.lua.gc_collect().is_ok() && is_idle {
            self.resting_bytes.set(self.lua.used_memory());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_idle_vm_makes_room() {
        let scripts: Vec<_> = (0..=VMS_MAX).map(|number| Script::of(&format!("x = {number}")).unwrap()).collect();
        let mut busy: Vec<_> = scripts[1..].iter().map(|script| Vm::of(script).unwrap()).collect();
        assert!(Vm::of(&scripts[0]).is_err());
        let idle = Rc::downgrade(&busy.pop().unwrap());
        assert!(Vm::of(&scripts[0]).is_ok() && idle.upgrade().is_none());
    }
}
