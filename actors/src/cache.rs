//! Owns the removal of cached responses, those of models too, that have expired, were purged, or have lost their Service.
//!
//! Requests read and fill the [`Store`] directly. A purge is a log entry, and each lookup checks it through its route. So
//! it holds as soon as the routes show it, whether this actor runs or not.

use std::{sync::Arc, time::Duration};

use octelium_consensus::{spawn::spawn_blocking, tick};
pub use octelium_plugins::cache::{Store, may_cache};
use ractor::{Actor, ActorProcessingErr, ActorRef};

use crate::{router::Routes, view::View};

const SWEEP_EVERY: Duration = Duration::from_secs(1);

pub(crate) enum Msg {
    /// Each sweep schedules the next, so the mailbox holds one at most.
    Sweep,
    #[cfg(debug_assertions)]
    Panic,
}

#[derive(Clone)]
pub(crate) struct Args {
    pub(crate) store: Arc<Store>,
    pub(crate) routes: Arc<View<Routes>>,
    pub(crate) is_view_too_old: Arc<dyn Fn() -> bool + Send + Sync>,
}

pub(crate) struct CacheActor;

impl Actor for CacheActor {
    type Msg = Msg;
    type State = Args;
    type Arguments = Args;

    async fn pre_start(&self, myself: ActorRef<Msg>, args: Args) -> Result<Args, ActorProcessingErr> {
        // A sweep that failed halfway counts as done, and an entry may have been the cause.
        if !args.store.is_unused() {
            args.store.clear();
        }
        myself.send_after(tick::aligned(SWEEP_EVERY), || Msg::Sweep);
        Ok(args)
    }

    async fn handle(&self, myself: ActorRef<Msg>, msg: Msg, args: &mut Args) -> Result<(), ActorProcessingErr> {
        match msg {
            Msg::Sweep if args.store.is_unused() => {}
            Msg::Sweep => {
                if (args.is_view_too_old)() {
                    args.store.clear();
                }
                let (store, routes) = (args.store.clone(), args.routes.load_full());
                let sweep = move || store.sweep(routes.all().filter_map(|route| route.cache.as_ref()), routes.index);
                spawn_blocking(sweep).await?;
            }
            #[cfg(debug_assertions)]
            Msg::Panic => panic!("injected by a test"),
        }
        myself.send_after(tick::aligned(SWEEP_EVERY), || Msg::Sweep);
        Ok(())
    }
}
