//! Keeps what one caller's calls to one model have in common, so that only the first computes it.
//!
//! Every call takes the same path and is decided anew. Three steps of that path have a [`Memo`] here.

use std::{
    cell::RefCell,
    rc::Rc,
    sync::{Arc, LazyLock, Weak},
};

use octelium_actors::{
    router::{
        Route,
        models::{ModelRoute, budget::Index},
    },
    sessions::SessionEntry,
};
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_policy::BoundedMap;

use super::{ModelContext, outgoing::edit::EditMemo, plan::budgets::AccountsMemo};
use crate::{exchange::Exchange, observe::access_log::record::PartiesMemo};

/// The most that a worker keeps. Each has a few kilobytes at most.
const PREPARED_MAX: usize = 1024;
/// An exception in a Budget ends at a local midnight, which is a whole minute in every zone.
const MINUTE_NANOS: i64 = 60_000_000_000;

/// Lets a test compare a debug build with one that remembers nothing.
static IS_OFF: LazyLock<bool> = LazyLock::new(|| std::env::var_os("TEST_WITHOUT_PREPARED_CALLS").is_some());

thread_local! {
    static TABLE: RefCell<Table> = RefCell::default();
}

/// All entries are for the same Budgets and the same minute.
#[derive(Default)]
struct Table {
    budgets: Index,
    minute: i64,
    entries: BoundedMap<Key, Rc<Prepared>, PREPARED_MAX>,
}

/// The addresses of Session (0: none), Route and model, and the name that was asked for. Whatever changes one of the three, such as
/// a mark or a price, makes it anew.
type Key = ([usize; 3], Arc<str>);

pub(crate) struct Prepared {
    /// These keep the addresses of its key from being reused.
    session: Option<Weak<SessionEntry>>,
    route: Weak<Route>,
    _model: Weak<ModelRoute>,
    pub(super) accounts: AccountsMemo,
    pub(super) edit: EditMemo,
    parties: PartiesMemo,
}

impl Prepared {
    /// That of a call that asks for `model` by this name, at this time of the cluster.
    pub(super) fn find(
        cx: ModelContext<'_>,
        session: Option<&Arc<SessionEntry>>,
        (asked, model): (&Arc<str>, &Arc<ModelRoute>),
        unix_nanos: i64,
    ) -> Option<Rc<Self>> {
        if cfg!(debug_assertions) && *IS_OFF {
            return None;
        }
        let of_session = session.map_or(0, |session| Arc::as_ptr(session).addr());
        let key = ([of_session, Arc::as_ptr(cx.route).addr(), Arc::as_ptr(model).addr()], asked.clone());

        TABLE.with_borrow_mut(|table| {
            let minute = unix_nanos / MINUTE_NANOS;
            // A slow upload, or each line of a batch, would otherwise drop the entries of all others.
            if minute < table.minute {
                return None;
            }
            if table.minute != minute || !table.budgets.is_same(&cx.routes.budgets) {
                *table = Table { budgets: cx.routes.budgets.clone(), minute, entries: BoundedMap::default() };
            }
            if let Some(known) = table.entries.get(&key) {
                return Some(known.clone());
            }

            let new = Rc::new(Self {
                session: session.map(Arc::downgrade),
                route: Arc::downgrade(cx.route),
                _model: Arc::downgrade(model),
                accounts: AccountsMemo::default(),
                edit: EditMemo::default(),
                parties: PartiesMemo::default(),
            });
            table.entries.insert(key, new.clone());
            Some(new)
        })
    }

    /// The part of the record that names caller and Service, unless the exchange has got newer ones meanwhile.
    pub(crate) fn parties(&self, exchange: &Exchange) -> Option<&PartiesMemo> {
        let is_current = self.session.as_ref().map(Weak::as_ptr) == exchange.session().map(Arc::as_ptr)
            && Some(self.route.as_ptr()) == exchange.request.route.as_ref().map(Arc::as_ptr);
        is_current.then_some(&self.parties)
    }
}

/// Frees what this worker has kept in an earlier minute, also if no further call comes.
pub fn sweep(unix_nanos: i64) {
    TABLE.with_borrow_mut(|table| {
        if table.minute != unix_nanos / MINUTE_NANOS {
            *table = Table::default();
        }
    });
}

pub(crate) fn occupancy() -> Occupancy {
    Occupancy::new("prepared_calls", WhenFull::Evict, TABLE.with_borrow(|table| table.entries.count()), PREPARED_MAX)
}
