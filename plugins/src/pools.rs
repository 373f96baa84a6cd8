//! Divides what the scripts and processors of a worker have in common between Services.
//!
//! A Service takes more of a pool only while it holds less than is free. So one Service gets half at most, and several that
//! all want more get equal parts and leave one such part free.
//!
//! A team counts as one Service, and its own Services divide the team's room in the same way.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use hashbrown::HashMap;
use octelium_http::{
    memory,
    occupancy::{Occupancy, WhenFull},
};
use tokio::sync::{Mutex, Notify};

/// Something of which a worker has a limited amount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pool {
    /// Calls of scripts, those that wait for the upstream's response included.
    ScriptCalls,
    /// The memory of these calls. All workers together have [`memory::SCRIPTS`].
    ScriptBytes,
    /// VMs that have a call.
    ScriptVms,
    /// Calls that have used up a time slice and wait for the next.
    PreemptedCalls,
    /// HTTP requests of scripts.
    Fetches,
    /// Streams to external processors.
    ProcessorStreams,
}

const POOLS: usize = Pool::ProcessorStreams as usize + 1;

impl Pool {
    /// How much there is for all Services together.
    pub const fn capacity(self) -> usize {
        match self {
            Self::ScriptCalls | Self::PreemptedCalls | Self::ProcessorStreams => 16_384,
            Self::ScriptBytes => 256 << 20,
            Self::ScriptVms | Self::Fetches => 512,
        }
    }

    /// How much nobody holds.
    pub fn free(self) -> usize {
        let of_worker = self.capacity().saturating_sub(USED.with(|used| used[self as usize].get()));
        match self {
            Self::ScriptBytes => of_worker.min(memory::SCRIPTS.bytes().saturating_sub(script_bytes())),
            _ => of_worker,
        }
    }

    /// How many teams, and Services outside teams, hold any of it.
    pub fn holders(self) -> usize {
        HOLDERS.with(|holders| holders[self as usize].get())
    }
}

/// Workers count their [`Pool::ScriptBytes`] for the node in whole units, so that small calls rarely write what they share.
const SCRIPT_UNIT_BYTES: usize = 128 << 10;

static SCRIPT_UNITS: AtomicUsize = AtomicUsize::new(0);

/// What the calls of scripts hold on all workers.
pub fn script_bytes() -> usize {
    SCRIPT_UNITS.load(Relaxed) * SCRIPT_UNIT_BYTES
}

type Counts = [Cell<usize>; POOLS];

thread_local! {
    static USED: Counts = const { [const { Cell::new(0) }; POOLS] };
    static HOLDERS: Counts = const { [const { Cell::new(0) }; POOLS] };
    static ACCOUNTS: RefCell<HashMap<Rc<str>, Rc<Account>>> = RefCell::default();
    static FETCH_ENDED: Rc<Notify> = Rc::default();
}

/// What one Service or team holds of this worker's pools.
pub struct Account {
    /// The Service's name, or the team's uid.
    key: Rc<str>,
    /// That of a Service's team, which holds all that this one does.
    team: Option<Rc<Self>>,
    held: Counts,
    /// The Service's fetches wait here in order, so that a free slot wakes only one of them.
    fetch_queue: Mutex<()>,
    fetch_ended: Rc<Notify>,
}

impl Account {
    /// The account of the Service with this name, in the team with this uid.
    pub fn of(service: &str, team: Option<&str>) -> Rc<Self> {
        let team = team.map(|team| Self::of(team, None));
        let is_of_team = |account: &&Rc<Self>| account.team.as_ref().map(Rc::as_ptr) == team.as_ref().map(Rc::as_ptr);
        ACCOUNTS.with_borrow_mut(|accounts| {
            if let Some(account) = accounts.get(service).filter(is_of_team) {
                return account.clone();
            }
            if accounts.len() == accounts.capacity() {
                accounts.retain(|_, account| Rc::strong_count(account) > 1);
            }
            let account = Rc::new(Self {
                key: service.into(),
                team: team.clone(),
                held: Counts::default(),
                fetch_queue: Mutex::default(),
                fetch_ended: FETCH_ENDED.with(Rc::clone),
            });
            accounts.insert(account.key.clone(), account.clone());
            account
        })
    }

    /// That of its team, or else itself.
    pub fn holder(&self) -> &Self {
        self.team.as_deref().unwrap_or(self)
    }

    /// What stands for the Service in pools of the whole node: its name, or its team's uid.
    pub fn service(&self) -> &str {
        &self.holder().key
    }

    /// How much it holds.
    pub fn held(&self, pool: Pool) -> usize {
        self.held[pool as usize].get()
    }

    /// How much more it may take.
    pub fn room(&self, pool: Pool) -> usize {
        let free = self.team.as_ref().map_or_else(|| pool.free(), |team| team.room(pool));
        free.saturating_sub(self.held(pool)).div_ceil(2)
    }

    /// Takes `amount`, whether there is room or not.
    pub fn take(self: &Rc<Self>, pool: Pool, amount: usize) -> Slot {
        let mut slot = Slot { account: self.clone(), pool, amount: 0 };
        slot.resize(amount);
        slot
    }

    /// Takes one, unless the Service has its share.
    pub fn try_take(self: &Rc<Self>, pool: Pool) -> Option<Slot> {
        (self.room(pool) > 0).then(|| self.take(pool, 1))
    }

    /// Takes one of [`Pool::Fetches`] as soon as there is room.
    pub async fn take_fetch(self: &Rc<Self>) -> Slot {
        let _first = self.fetch_queue.lock().await;
        loop {
            match self.try_take(Pool::Fetches) {
                Some(slot) => return slot,
                None => self.fetch_ended.notified().await,
            }
        }
    }
}

/// A part of a pool, given back when dropped.
pub struct Slot {
    account: Rc<Account>,
    pool: Pool,
    amount: usize,
}

impl Slot {
    /// Whose it is.
    pub fn account(&self) -> &Rc<Account> {
        &self.account
    }

    /// Its size.
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Changes its size, whether there is room or not.
    pub fn resize(&mut self, amount: usize) {
        let (index, before) = (self.pool as usize, std::mem::replace(&mut self.amount, amount));
        if amount == before {
            return;
        }
        if self.account.team.is_some() {
            self.account.held[index].update(|held| held + amount - before);
        }
        let held = &self.account.holder().held[index];
        let was_holder = held.replace(held.get() + amount - before) > 0;
        let used = USED.with(|used| used[index].replace(used[index].get() + amount - before));
        let units = ((used + amount - before) / SCRIPT_UNIT_BYTES).wrapping_sub(used / SCRIPT_UNIT_BYTES);
        if units != 0 && self.pool == Pool::ScriptBytes {
            SCRIPT_UNITS.fetch_add(units, Relaxed);
        }
        HOLDERS.with(|all| all[index].update(|all| all + usize::from(held.get() > 0) - usize::from(was_holder)));
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.resize(0);
        if self.pool == Pool::Fetches {
            self.account.fetch_ended.notify_waiters();
        }
    }
}

/// The pools of the worker that calls it, and the node's memory for scripts.
pub fn occupancy() -> [Occupancy; 6] {
    let of = |name, when_full, pool: Pool| {
        Occupancy::new(name, when_full, USED.with(|used| used[pool as usize].get()), pool.capacity())
    };
    [
        of("script_calls", WhenFull::Refuse, Pool::ScriptCalls),
        of("script_vms", WhenFull::Refuse, Pool::ScriptVms),
        of("script_fetches", WhenFull::Wait, Pool::Fetches),
        of("processor_streams", WhenFull::Refuse, Pool::ProcessorStreams),
        of("worker_script_bytes", WhenFull::Refuse, Pool::ScriptBytes),
        Occupancy::new("script_bytes", WhenFull::Refuse, script_bytes(), memory::SCRIPTS.bytes()),
    ]
}

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        task::{Context, Waker},
    };

    use super::*;

    #[test]
    fn all_services_of_a_team_get_what_one_service_would() {
        let fill = |number: u8| {
            let account = Account::of(&format!("{number}.red"), Some("red"));
            std::iter::from_fn(|| account.try_take(Pool::Fetches)).collect::<Vec<_>>()
        };
        let held: Vec<_> = (0..20).map(fill).collect();
        assert_eq!((held[0].len(), Pool::Fetches.free(), Pool::Fetches.holders()), (128, 256, 1));
    }

    #[test]
    fn a_service_over_its_share_waits_until_any_service_gives_back() {
        let [a, b] = ["a", "b"].map(|service| Account::of(service, None));
        let fill = |account: &Rc<Account>| std::iter::from_fn(|| account.try_take(Pool::Fetches)).collect::<Vec<_>>();
        let (of_a, of_b) = (fill(&a), fill(&b));
        assert_eq!((of_a.len(), of_b.len(), Pool::Fetches.holders()), (256, 128, 2));
        let (mut waiting, cx) = (pin!(b.take_fetch()), &mut Context::from_waker(Waker::noop()));
        assert!(waiting.as_mut().poll(cx).is_pending());
        drop(of_a);
        assert!(waiting.poll(cx).is_ready());
        drop(of_b);
        assert_eq!((Pool::Fetches.free(), Pool::Fetches.holders()), (Pool::Fetches.capacity(), 0));
    }
}
