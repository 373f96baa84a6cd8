//! Owns the view of Sessions: who they belong to, which access tokens count and which policies they bring.
//! Told by: the feed of the replicated state. Publishes: [`Sessions`].
//!
//! The view is a `cache` over one state. Whoever misses compiles the entry with `table`, and the `publisher` removes the entries
//! whose `dependency` has changed.

mod cache;
pub mod connections;
pub mod credential;
mod dependency;
pub mod entry;
mod footprint;
pub mod gate;
pub mod key_uses;
pub mod limits;
pub mod makers;
pub mod payer;
mod precompiled;
pub mod principal;
mod publisher;
pub mod scope;
pub mod table;
pub mod task;
#[cfg(test)]
mod tests;
pub mod voice;

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use octelium_api::Kind;
use octelium_consensus::State;
use octelium_http::{memory, occupancy::Occupancy};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use tokio::sync::watch;

use cache::Cache;
pub use connections::{Connection, ConnectionId, Connections, Listener, Serving};
pub use entry::{SessionEntry, UserEntry};
pub use gate::Gate;
use key_uses::KeyUses;
pub use makers::Maker;
pub use payer::Payer;
pub use principal::{Principal, Standing};
use publisher::Publisher;
pub use task::{TaskEntry, TaskLink};

use crate::{StateFeed, issuers::Issuers, policies::PolicyCache, view::Published};

/// The published view: Session uid → entry.
pub struct Sessions {
    cache: Arc<Cache>,
    connections: ArcSwap<Connections>,
    issuers: ArcSwap<Issuers>,
    index: Published,
    /// Where requests report the API keys that they show.
    pub key_uses: KeyUses,
}

impl Default for Sessions {
    fn default() -> Self {
        Self::new(memory::SESSIONS.bytes())
    }
}

impl Sessions {
    fn new(bytes_max: usize) -> Self {
        Self {
            cache: Arc::new(Cache::new(bytes_max)),
            connections: ArcSwap::default(),
            issuers: ArcSwap::default(),
            index: Published::default(),
            key_uses: KeyUses::default(),
        }
    }

    /// The Session with this uid, if there is one. A miss compiles it, so a stranger's uid must come from a verified token.
    pub fn get(&self, uid: u128) -> Option<Arc<SessionEntry>> {
        self.cache.session(uid).or_else(|| self.compile(uid))
    }

    /// The same, only if it is compiled. An entry that the caller holds stays so until it is outdated.
    pub fn cached(&self, uid: u128) -> Option<Arc<SessionEntry>> {
        self.cache.session(uid)
    }

    /// If a change comes meanwhile, the entry isn't kept. It is then as old as a hit just before that change.
    #[cold]
    fn compile(&self, uid: u128) -> Option<Arc<SessionEntry>> {
        let issuers = self.issuers.load_full();
        issuers.table.session(&issuers, uid)
    }

    /// Reads the state that the view reflects.
    pub fn with_state<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.issuers.load().table.state)
    }

    /// How full the cache is.
    pub fn occupancy(&self) -> Occupancy {
        self.cache.occupancy()
    }

    /// The Sessions that are connected, at any node.
    pub fn connections(&self) -> Guard<Arc<Connections>> {
        self.connections.load()
    }

    /// The issuers of tokens for programs, and the Users that these can lead to.
    pub fn issuers(&self) -> Guard<Arc<Issuers>> {
        self.issuers.load()
    }

    /// Waits until the view reflects the log up to `index`.
    pub async fn reached(&self, index: u64) {
        self.index.reached(index).await;
    }

    /// The log index that the view reflects.
    pub fn index(&self) -> u64 {
        self.index.current()
    }

    /// Each index from now on.
    pub fn follow(&self) -> watch::Receiver<u64> {
        self.index.follow()
    }

    /// Has the followers check their requests in flight again.
    pub(crate) fn notify(&self) {
        self.index.notify();
    }
}

/// What the actor is told.
pub enum Msg {
    /// The replicated state moved on; answers with the index now published.
    Follow(RpcReplyPort<u64>),
    /// How many Sessions and Users there are, for tests and inspection.
    Inspect(RpcReplyPort<Report>),
    /// Fails the actor, to test its supervision.
    #[cfg(test)]
    Fail,
}

/// See [`Msg::Inspect`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Report {
    /// The log index that the view reflects.
    pub index: u64,
    /// Sessions in the view.
    pub sessions: usize,
    /// Users in the view.
    pub users: usize,
}

/// What the actor needs.
#[derive(Clone)]
pub struct Args {
    /// Where the replicated state comes from.
    pub feed: StateFeed,
    /// Where to publish.
    pub view: Arc<Sessions>,
    /// Compiled policies.
    pub policy_cache: Arc<PolicyCache>,
}

/// The actor.
pub struct SessionsActor;

/// What the actor keeps.
pub struct OwnState {
    args: Args,
    publisher: Publisher,
}

impl Actor for SessionsActor {
    type Msg = Msg;
    type State = OwnState;
    type Arguments = Args;

    async fn pre_start(&self, _: ActorRef<Msg>, mut args: Args) -> Result<OwnState, ActorProcessingErr> {
        let seen = args.feed.borrow_and_update().clone();
        let publisher = Publisher::new(args.view.clone(), args.policy_cache.clone(), &seen);
        Ok(OwnState { args, publisher })
    }

    async fn post_start(&self, myself: ActorRef<Msg>, state: &mut OwnState) -> Result<(), ActorProcessingErr> {
        crate::follow::start(myself, state.args.feed.clone(), Msg::Follow);
        Ok(())
    }

    async fn handle(&self, _: ActorRef<Msg>, msg: Msg, state: &mut OwnState) -> Result<(), ActorProcessingErr> {
        match msg {
            Msg::Follow(reply) => {
                let newer = state.args.feed.borrow_and_update().clone();
                state.publisher.follow(&newer);
                reply.send(newer.index()).ok(); // the follower may have stopped waiting; that is no failure
            }
            Msg::Inspect(reply) => {
                let seen = &state.args.view.issuers().table.state;
                let [sessions, users] = [Kind::Session, Kind::User].map(|kind| seen.count(kind));
                reply.send(Report { index: seen.index(), sessions, users }).ok(); // as above
            }
            #[cfg(test)]
            Msg::Fail => return Err("asked to fail".into()),
        }
        Ok(())
    }
}
