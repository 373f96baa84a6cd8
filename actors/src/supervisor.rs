//! Starts the actors and restarts those that fail.
//!
//! | actor | restarted | given up after | then |
//! |---|---|---|---|
//! | `router` | at once, from the replicated state | 10 failures in 60 s | the node exits with the reason |
//! | `sessions` | the same | the same | the same |
//! | `rate_limiter` | the same, without the leases of the one before | the same | the same |
//! | `accounting` | the same, without the shares of the one before | the same | the same |
//! | `cache` | at once, with an empty cache | never | |
//! | `membership` | after 5 s, as a new start of gossip; only in a cluster of several nodes | never | |
//!
//! While an actor restarts, its last view stays in force; a view that is too old is the request path's concern.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use octelium_consensus::Replica;
use parking_lot::Mutex;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort, SpawnErr, SupervisionEvent, rpc::CallResult};
use tokio::{sync::watch, time::timeout};

use crate::{
    Views,
    accounting::{self, AccountingActor},
    cache::{self, CacheActor},
    membership::{self, MembershipActor},
    rate_limiter::{
        actor::{self as rate_limiter, RateLimiterActor},
        parts::file::PartsFile,
    },
    router::{self, RouterActor},
    sessions::{self, SessionsActor},
};

/// Failures of one supervisor's actors within [`WINDOW`] before it gives up.
const FAILURES_MAX: usize = 10;
const WINDOW: Duration = Duration::from_secs(60);
/// The pause before failed gossip is started again, as often as it takes: a node goes on without its hints.
const GOSSIP_RETRY_DELAY: Duration = Duration::from_secs(5);
/// How long a node that stops waits for its leases to be given back. Between regions this is enough for two requests,
/// one of which may come while another node begins to lead.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// How often each actor or task was restarted, by name. Clones share the counts.
#[derive(Clone, Default)]
pub struct Restarts(Arc<Mutex<BTreeMap<&'static str, u64>>>);

impl Restarts {
    /// Lists a name before its first restart, which a collector wouldn't see as an increase otherwise.
    pub fn register(&self, name: &'static str) {
        self.0.lock().entry(name).or_default();
    }

    /// Counts one restart.
    pub fn count(&self, name: &'static str) {
        *self.0.lock().entry(name).or_default() += 1;
    }

    /// The counts since the node started.
    pub fn read(&self) -> BTreeMap<&'static str, u64> {
        self.0.lock().clone()
    }
}

/// The running actors of a node. Clones are handles to the same ones.
#[derive(Clone)]
pub struct Supervisor {
    /// Those of the actors.
    pub restarts: Restarts,
    actor: ActorRef<Msg>,
    gave_up: watch::Receiver<Option<String>>,
    accounting: accounting::Args,
    parts_file: Option<Arc<PartsFile>>,
}

impl Supervisor {
    /// Starts all actors; returns once their first views are published. While `is_view_too_old`, the node may be missing
    /// purges, so its cache is kept empty.
    ///
    /// # Errors
    /// If an actor can't start.
    pub async fn start(
        views: Views,
        replica: &Replica,
        is_view_too_old: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Result<Self, SpawnErr> {
        let restarts = Restarts::default();
        let feed = replica.watch();
        let (sender, gave_up) = watch::channel(None);
        let policy_cache = views.policies.clone();
        let parts = views.limiter.counters().parts.clone();
        let parts_file = views.journal_directory.as_ref().map(|directory| PartsFile::open(directory, parts));
        let accounting = accounting::Args::new(&views, replica);
        let args = Args {
            accounting: accounting.clone(),
            cache: cache::Args {
                store: views.cache,
                routes: views.routes.clone(),
                is_view_too_old: Arc::new(is_view_too_old),
            },
            router: router::Args {
                feed: feed.clone(),
                view: views.routes,
                policy_cache: policy_cache.clone(),
                sealing: views.sealing,
            },
            sessions: sessions::Args { feed: feed.clone(), view: views.sessions, policy_cache },
            rate_limiter: rate_limiter::Args {
                feed,
                replica: replica.clone(),
                counters: views.limiter.counters().clone(),
                freshness: views.freshness.clone(),
                parts_file: parts_file.clone(),
            },
            restarts: restarts.clone(),
            gave_up: sender,
        };
        let (actor, _) = Actor::spawn(None, SupervisorActor, args).await?;
        Ok(Self { restarts, actor, gave_up, accounting, parts_file })
    }

    /// Starts gossip with other nodes.
    ///
    /// # Errors
    /// If it can't start now; it is tried again.
    pub async fn gossip(&self, args: membership::Args) -> Result<(), String> {
        match self.actor.call(|reply| Msg::Gossip(Box::new(args), reply), Some(Duration::from_secs(30))).await {
            Ok(CallResult::Success(started)) => started,
            _ => Err("the supervisor doesn't answer".to_owned()),
        }
    }

    /// Resolves with the reason if the actors can't be kept running.
    pub async fn gave_up(&self) -> String {
        let mut gave_up = self.gave_up.clone();
        match gave_up.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            Err(_) => "the supervisor stopped".to_owned(),
        }
    }

    /// Services that can't be served on this node, with the reason.
    pub async fn broken(&self) -> Vec<(String, String)> {
        let router = match self.actor.call(Msg::Router, Some(Duration::from_secs(5))).await {
            Ok(CallResult::Success(router)) => router,
            _ => return vec![("*".into(), "the router does not answer".into())],
        };
        match router.call(router::Msg::Broken, Some(Duration::from_secs(5))).await {
            Ok(CallResult::Success(broken)) => broken,
            _ => vec![("*".into(), "the router does not answer".into())],
        }
    }

    /// Makes the cache actor panic, for tests.
    #[cfg(debug_assertions)]
    pub fn inject_cache_panic(&self) {
        assert!(self.actor.cast(Msg::PanicCache).is_ok(), "the supervisor runs");
    }

    /// Fails each actor and waits until its successor answers or the supervisor has given up.
    #[cfg(test)]
    pub(crate) async fn fail_all(&self) {
        let router = self.ask(Msg::Router).await;
        let sessions = self.ask(Msg::Sessions).await;
        router.cast(router::Msg::Fail).expect("the router runs");
        sessions.cast(sessions::Msg::Fail).expect("the sessions actor runs");
        while self.gave_up.borrow().is_none() {
            let (next_router, next_sessions) = (self.ask(Msg::Router).await, self.ask(Msg::Sessions).await);
            if next_router.get_id() != router.get_id() && next_sessions.get_id() != sessions.get_id() {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    #[cfg(test)]
    pub(crate) async fn report(&self) -> sessions::Report {
        let sessions = self.ask(Msg::Sessions).await;
        match sessions.call(sessions::Msg::Inspect, None).await {
            Ok(CallResult::Success(report)) => report,
            other => panic!("{other:?}"),
        }
    }

    #[cfg(test)]
    pub(crate) async fn rate_limiter(&self) -> ActorRef<rate_limiter::Msg> {
        self.ask(Msg::RateLimiter).await
    }

    #[cfg(test)]
    async fn ask<T: Send + 'static>(&self, message: impl FnOnce(RpcReplyPort<T>) -> Msg) -> T {
        match self.actor.call(message, None).await {
            Ok(CallResult::Success(value)) => value,
            _ => panic!("the supervisor runs"),
        }
    }

    /// Gives the leases of rate limits back, so that other nodes can use them at once. It doesn't wait long for that,
    /// as leases end by themselves.
    pub async fn release_leases(&self) {
        if let Some(file) = &self.parts_file {
            timeout(RELEASE_TIMEOUT, file.save()).await.ok(); // the task that keeps the file reports its errors
        }
        let Ok(CallResult::Success(limiter)) = self.actor.call(Msg::RateLimiter, Some(RELEASE_TIMEOUT)).await else {
            return;
        };
        if !matches!(
            limiter.call(rate_limiter::Msg::ReleaseAll, Some(RELEASE_TIMEOUT)).await,
            Ok(CallResult::Success(()))
        ) {
            tracing::warn!("the leases of rate limits aren't given back in time; they lapse");
        }
    }

    /// Gives the shares of budgets back and puts the last usage into the log. Call it after the last request has ended.
    pub async fn close_accounts(&self) {
        if timeout(RELEASE_TIMEOUT, self.accounting.close()).await != Ok(true) {
            tracing::warn!("this node's latest usage and its shares of budgets will reach the log at its next start");
        }
    }

    /// Stops all actors.
    pub async fn stop(&self) {
        // A stopped supervisor stops its children; one that doesn't in time ends with the process.
        self.actor.stop_and_wait(None, Some(Duration::from_secs(5))).await.ok();
    }
}

struct SupervisorActor;

enum Msg {
    Gossip(Box<membership::Args>, RpcReplyPort<Result<(), String>>),
    GossipAgain(Box<membership::Args>),
    Router(RpcReplyPort<ActorRef<router::Msg>>),
    #[cfg(test)]
    Sessions(RpcReplyPort<ActorRef<sessions::Msg>>),
    RateLimiter(RpcReplyPort<ActorRef<rate_limiter::Msg>>),
    #[cfg(debug_assertions)]
    PanicCache,
}

struct Args {
    router: router::Args,
    sessions: sessions::Args,
    rate_limiter: rate_limiter::Args,
    accounting: accounting::Args,
    cache: cache::Args,
    restarts: Restarts,
    gave_up: watch::Sender<Option<String>>,
}

struct State {
    args: Args,
    router: ActorRef<router::Msg>,
    sessions: ActorRef<sessions::Msg>,
    rate_limiter: ActorRef<rate_limiter::Msg>,
    accounting: ActorRef<()>,
    cache: ActorRef<cache::Msg>,
    membership: Option<(membership::Args, ActorRef<membership::Msg>)>,
    failures: VecDeque<Instant>,
}

impl State {
    /// Starts gossip. If that fails it is tried again: a node goes on without its hints.
    async fn start_gossip(&mut self, args: membership::Args, myself: &ActorRef<Msg>) -> Result<(), String> {
        self.args.restarts.register("membership");
        match spawn(MembershipActor, args.clone(), myself).await {
            Ok(membership) => {
                self.membership = Some((args, membership));
                Ok(())
            }
            Err(error) => {
                myself.send_after(GOSSIP_RETRY_DELAY, || Msg::GossipAgain(Box::new(args)));
                Err(error.to_string())
            }
        }
    }
}

async fn spawn<A: Actor>(
    actor: A,
    args: A::Arguments,
    supervisor: &ActorRef<Msg>,
) -> Result<ActorRef<A::Msg>, SpawnErr> {
    Ok(Actor::spawn_linked(None, actor, args, supervisor.get_cell()).await?.0)
}

impl Actor for SupervisorActor {
    type Msg = Msg;
    type State = State;
    type Arguments = Args;

    async fn pre_start(&self, myself: ActorRef<Msg>, args: Args) -> Result<State, ActorProcessingErr> {
        for actor in ["router", "sessions", "rate_limiter", "accounting", "cache"] {
            args.restarts.register(actor);
        }
        Ok(State {
            router: spawn(RouterActor, args.router.clone(), &myself).await?,
            sessions: spawn(SessionsActor, args.sessions.clone(), &myself).await?,
            rate_limiter: spawn(RateLimiterActor, args.rate_limiter.clone(), &myself).await?,
            accounting: spawn(AccountingActor, args.accounting.clone(), &myself).await?,
            cache: spawn(CacheActor, args.cache.clone(), &myself).await?,
            membership: None,
            failures: VecDeque::new(),
            args,
        })
    }

    async fn handle(&self, myself: ActorRef<Msg>, msg: Msg, state: &mut State) -> Result<(), ActorProcessingErr> {
        match msg {
            Msg::Gossip(args, reply) => {
                let started = state.start_gossip(*args, &myself).await;
                reply.send(started).ok(); // the caller may have stopped waiting
            }
            Msg::GossipAgain(args) => {
                state.args.restarts.count("membership");
                if let Err(reason) = state.start_gossip(*args, &myself).await {
                    tracing::error!(reason, "gossip doesn't start");
                }
            }
            Msg::Router(reply) => drop(reply.send(state.router.clone())),
            #[cfg(test)]
            Msg::Sessions(reply) => drop(reply.send(state.sessions.clone())),
            Msg::RateLimiter(reply) => drop(reply.send(state.rate_limiter.clone())),
            #[cfg(debug_assertions)]
            Msg::PanicCache => assert!(state.cache.cast(cache::Msg::Panic).is_ok(), "the cache actor runs"),
        }
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<Msg>,
        event: SupervisionEvent,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        let (cell, reason) = match event {
            SupervisionEvent::ActorFailed(cell, error) => (cell, error.to_string()),
            SupervisionEvent::ActorTerminated(cell, _, reason) => {
                (cell, reason.unwrap_or_else(|| "stopped".to_owned()))
            }
            _ => return Ok(()),
        };
        if let Some((_, membership)) = &state.membership
            && cell.get_id() == membership.get_id()
        {
            tracing::error!(actor = "membership", reason, "gossip failed and is started again soon");
            if let Some((args, _)) = state.membership.take() {
                myself.send_after(GOSSIP_RETRY_DELAY, || Msg::GossipAgain(Box::new(args)));
            }
            return Ok(());
        }
        let now = Instant::now();
        state.failures.retain(|failure| now.duration_since(*failure) < WINDOW);
        // A node serves well without its cache.
        if cell.get_id() != state.cache.get_id() {
            state.failures.push_back(now);
        }
        if state.failures.len() > FAILURES_MAX {
            state.args.gave_up.send_replace(Some(format!("actors fail again and again: {reason}")));
            return Ok(());
        }
        let State { args, router, sessions, rate_limiter, accounting, cache, .. } = state;
        let (actor, restarted) = if cell.get_id() == router.get_id() {
            ("router", spawn(RouterActor, args.router.clone(), &myself).await.map(|new| *router = new))
        } else if cell.get_id() == sessions.get_id() {
            ("sessions", spawn(SessionsActor, args.sessions.clone(), &myself).await.map(|new| *sessions = new))
        } else if cell.get_id() == rate_limiter.get_id() {
            (
                "rate_limiter",
                spawn(RateLimiterActor, args.rate_limiter.clone(), &myself).await.map(|new| *rate_limiter = new),
            )
        } else if cell.get_id() == accounting.get_id() {
            ("accounting", spawn(AccountingActor, args.accounting.clone(), &myself).await.map(|new| *accounting = new))
        } else if cell.get_id() == cache.get_id() {
            ("cache", spawn(CacheActor, args.cache.clone(), &myself).await.map(|new| *cache = new))
        } else {
            return Ok(());
        };
        tracing::error!(actor, reason, "an actor failed and is restarted");
        args.restarts.count(actor);
        if let Err(error) = restarted {
            args.gave_up.send_replace(Some(format!("the actor `{actor}` does not start again: {error}")));
        }
        Ok(())
    }
}
