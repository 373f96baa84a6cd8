//! What a node remembers of servers and sessions. All of it is bounded, and can be made again or done without.

use std::{
    cell::Cell,
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::{Either, select};
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_mcp::Listing;
use papaya::Guard;
use tokio::{
    sync::{OnceCell, watch},
    time::{Instant, sleep},
};

use super::{
    letters::Post,
    link::Greeting,
    lists::{Items, List},
    patience::Pace,
};
use crate::{
    respond::Rejection,
    share::{Holding, Owner, Pool},
};

/// What an entry takes beside its value.
const ENTRY_BYTES: usize = 512;
/// How often a shelf that is written to drops what has expired.
const SWEEP_SECONDS: u64 = 5;
/// The most suspended calls, probes and streams that outlast their requests. Catalogs have as many streams again.
const TASKS_MAX: usize = 4096;

/// The memory of one node, which its workers share.
pub struct Memory {
    /// `None` for a server that has refused to be greeted in this way.
    pub(super) greetings: Shelf<Result<Option<Arc<Greeting>>, Rejection>>,
    pub(super) lists: Shelf<Result<Arc<List>, Rejection>>,
    /// What lists hold, by its hash. A caller gets here only with items that its server has just sent for it.
    pub(super) items: Shelf<Arc<Items>>,
    pub(super) paces: Shelf<Pace>,
    /// The sessions about which the other nodes were [asked](super::Client::recall_links).
    pub(super) recalled: Shelf<bool>,
    /// Of these two, only the room is used.
    tasks: Shelf<()>,
    catalog_streams: Shelf<()>,
    /// Tells that one of `changes` has grown.
    pub(super) changed: watch::Sender<()>,
    /// How often servers have said that a list has changed. Servers share the counters.
    changes: [AtomicU64; 256],
    pub(super) post: Post,
}

impl Default for Memory {
    fn default() -> Self {
        let changes = [const { AtomicU64::new(0) }; 256];
        let weights = [8, 8, 16, 1, 4];
        let unit = octelium_http::memory::MCP.bytes() / weights.iter().sum::<usize>();
        let [greetings, lists, items, paces, recalled] = weights.map(|weight| weight * unit);
        Self {
            greetings: Shelf::new(greetings),
            lists: Shelf::new(lists),
            items: Shelf::new(items),
            paces: Shelf::new(paces),
            recalled: Shelf::new(recalled),
            tasks: Shelf::new(TASKS_MAX * ENTRY_BYTES),
            catalog_streams: Shelf::new(TASKS_MAX * ENTRY_BYTES),
            changed: watch::Sender::new(()),
            changes,
            post: Post::default(),
        }
    }
}

impl Memory {
    pub(super) fn changes(&self, server: u128) -> &AtomicU64 {
        &self.changes[usize::from(server as u8)]
    }

    /// Makes the kept lists of a server out of date.
    pub(super) fn note_change(&self, server: u128) {
        self.changes(server).fetch_add(1, Relaxed);
        self.changed.send_replace(());
    }

    /// Room for one task, until it is dropped.
    pub(super) fn task(&self, owner: Owner) -> Option<Kept<()>> {
        self.tasks.permit(owner)
    }

    /// The same for a catalog's stream. Idle clients may hold one at each server, which must leave room for calls.
    pub(super) fn catalog_stream(&self, owner: Owner) -> Option<Kept<()>> {
        self.catalog_streams.permit(owner)
    }

    pub fn occupancy(&self) -> Vec<Occupancy> {
        let permits = |name, shelf: &Shelf<()>| {
            Occupancy::new(name, WhenFull::Refuse, shelf.pool.used() / ENTRY_BYTES, TASKS_MAX)
        };
        let mut all = vec![
            permits("mcp_tasks", &self.tasks),
            permits("mcp_catalog_streams", &self.catalog_streams),
            self.greetings.occupancy(),
            self.lists.occupancy(),
            self.items.occupancy(),
            self.paces.occupancy(),
            self.recalled.occupancy(),
        ];
        all.extend(self.post.occupancy());
        all
    }
}

impl Shelf<()> {
    fn permit(&self, owner: Owner) -> Option<Kept<()>> {
        Some(self.keep(owner, Made((), super::CALL_TIMEOUT, 0))).filter(|kept| kept.holding.amount > 0)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub server: u128,
    /// For whom it holds; 0 for everybody.
    pub holder: u128,
    pub topic: Topic,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Topic {
    Discovery,
    Session,
    /// With a hash of the client's capabilities and version, by which a server may choose what it lists.
    List(Listing, u64),
    Items(Listing),
    /// Of a list, or else of the greeting.
    Pace(Option<Listing>),
    Pause(Option<Listing>),
}

/// A new value, how long it is kept, and the bytes that it points to.
pub(super) struct Made<T>(pub T, pub Duration, pub usize);

/// Values that expire, within a limit of which no caller or Service can take all. Reading takes no lock.
pub(super) struct Shelf<T> {
    slots: papaya::HashMap<Key, Arc<OnceCell<Kept<T>>>, hashbrown::DefaultHashBuilder>,
    pool: Arc<Pool>,
    bytes_max: usize,
    begun: Instant,
    swept_second: AtomicU64,
}

pub(super) struct Kept<T> {
    value: T,
    until: Instant,
    pool: Arc<Pool>,
    owner: Owner,
    holding: Holding,
}

impl<T> Drop for Kept<T> {
    fn drop(&mut self) {
        self.pool.shrink(&mut self.holding, self.owner, 0);
    }
}

impl<T: Clone> Shelf<T> {
    pub fn new(bytes_max: usize) -> Self {
        let (slots, pool, swept_second) = Default::default();
        Self { slots, pool, bytes_max, begun: Instant::now(), swept_second }
    }

    pub fn get(&self, key: Key) -> Option<T> {
        let slots = self.slots.pin();
        slots.get(&key)?.get().filter(|kept| Instant::now() < kept.until).map(|kept| kept.value.clone())
    }

    /// The value that is kept if it `is_good`, or else a new one. Those who ask meanwhile wait for that, but make their
    /// own after `patience`: the work of a caller who doesn't read its response stands still.
    pub async fn get_or_make(
        &self,
        key: Key,
        (owner, patience): (Owner, Duration),
        is_good: impl Fn(&T) -> bool,
        make: impl AsyncFnOnce() -> Made<T>,
    ) -> T {
        if let Some(value) = self.get(key).filter(&is_good) {
            return value;
        }
        let slot = {
            let is_usable = |slot: &&Arc<OnceCell<Kept<T>>>| {
                slot.get().is_none_or(|kept| Instant::now() < kept.until && is_good(&kept.value))
            };
            let usable = |slot: &Arc<_>| Some(slot).filter(is_usable).cloned().unwrap_or_default();
            self.slots.pin().update_or_insert_with(key, usable, Arc::default).clone()
        };
        self.tidy();
        // Whichever of the two takes it leaves the other waiting.
        let make = Cell::new(Some(make));
        let make_once = async || match make.take() {
            Some(make) => make().await,
            None => pending().await,
        };
        // Boxed: most requests find their value, and need no room for these.
        let shared = Box::pin(slot.get_or_init(|| async { self.keep(owner, make_once().await) }));
        let own = Box::pin(async {
            sleep(patience).await;
            make_once().await
        });
        let kept = match select(shared, own).await {
            Either::Left((kept, _)) => kept,
            Either::Right((made, _)) => {
                let value = made.0.clone();
                self.put(key, owner, made);
                return value;
            }
        };
        if kept.holding.amount == 0 {
            self.slots.pin().remove_if(&key, |_, known| Arc::ptr_eq(known, &slot)).ok();
        }
        kept.value.clone()
    }

    /// Replaces a value. Returns whether there is room for the new one.
    pub fn put(&self, key: Key, owner: Owner, made: Made<T>) -> bool {
        let kept = self.keep(owner, made);
        let has_room = kept.holding.amount > 0;
        if has_room {
            self.slots.pin().insert(key, Arc::new(kept.into()));
        }
        self.tidy();
        has_room
    }

    pub fn remove(&self, key: Key) {
        self.slots.pin().remove(&key);
    }

    pub fn occupancy(&self) -> Occupancy {
        Occupancy::new("mcp_cache_bytes", WhenFull::Evict, self.pool.used(), self.bytes_max)
    }

    fn keep(&self, owner: Owner, Made(value, life, bytes): Made<T>) -> Kept<T> {
        let mut holding = Holding::default();
        let is_kept = !life.is_zero() && self.pool.grow(&mut holding, owner, ENTRY_BYTES + bytes, self.bytes_max);
        let until = Instant::now() + if is_kept { life } else { Duration::ZERO };
        Kept { value, until, pool: self.pool.clone(), owner, holding }
    }

    /// Gives back the room of what was replaced, and now and then of what has expired.
    fn tidy(&self) {
        let (guard, second) = (self.slots.guard(), self.begun.elapsed().as_secs());
        if self
            .swept_second
            .try_update(Relaxed, Relaxed, |swept| (second >= swept + SWEEP_SECONDS).then_some(second))
            .is_ok()
        {
            let now = Instant::now();
            self.slots
                .retain(|_, slot| slot.get().map_or(Arc::strong_count(slot) > 1, |kept| now < kept.until), &guard);
        }
        guard.flush();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn key(holder: u128) -> Key {
        Key { server: 1, holder, topic: Topic::Session }
    }

    #[tokio::test]
    async fn those_who_ask_together_make_a_value_once() {
        let (shelf, made) = (Shelf::new(1 << 20), Cell::new(0));
        let ask = |least| {
            let make = async || {
                tokio::task::yield_now().await;
                made.set(made.get() + 1);
                Made(made.get(), MINUTE, 0)
            };
            shelf.get_or_make(key(0), (Owner::default(), MINUTE), move |value| *value >= least, make)
        };
        assert_eq!(tokio::join!(ask(0), ask(0), ask(0)), (1, 1, 1));
        assert_eq!((ask(1).await, ask(2).await), (1, 2));
    }

    #[tokio::test]
    async fn a_maker_that_stands_still_holds_nobody_up() {
        let (shelf, asker) = (Shelf::new(1 << 20), (Owner::default(), Duration::ZERO));
        let mut stuck = Box::pin(shelf.get_or_make(key(0), asker, |_| true, pending));
        assert_eq!(futures_util::FutureExt::now_or_never(stuck.as_mut()), None);
        assert_eq!(shelf.get_or_make(key(0), asker, |_| true, async || Made(7, MINUTE, 0)).await, 7);
        assert_eq!(shelf.get(key(0)), Some(7));
    }

    #[test]
    fn a_thousand_idle_callers_leave_room_for_calls() {
        let (memory, owner) = (Memory::default(), |caller: u64| Owner::new(caller, 7));
        let streams: Vec<_> = (0..9000).map(|number| memory.catalog_stream(owner(number / 9))).collect();
        assert!(streams[0].is_some() && streams[8999].is_none());
        assert!(memory.task(owner(0)).is_some());
    }

    #[test]
    fn one_caller_leaves_room_for_others() {
        let shelf = Shelf::new(1 << 20);
        let put = |holder, caller| shelf.put(key(holder), Owner::new(caller, 7), Made((), MINUTE, 0));
        assert!(!(0..4096).all(|holder| put(holder, 1)));
        assert!(put(5000, 2));
    }
}
