//! The control plane of a node: the official API, the change of many resources as one, log-ins and OAuth2.
//!
//! Nothing here is kept in memory alone: every change goes through the replicated log (see [`change::store`]), and every answer
//! is read from the state that it led to.
//!
//! The layers, lowest first, are `change`, `resources`, `reports`, `identity`, `cluster`, `events`, `probes`, `explain` and `rpc`.
//! Each uses only lower ones and the types defined in this file. The re-exports are for other crates.

#![allow(missing_docs, reason = "a part of the node, in which a comment must say more than the name")]

mod change;
mod cluster;
pub mod events;
mod explain;
mod identity;
pub mod notify;
mod pools;
pub mod probes;
mod reports;
mod resources;
mod rpc;

use std::{
    ops::Deref,
    sync::{Arc, OnceLock},
};

pub use octelium_actors::router::models::retirement;
use octelium_actors::{Views, rehearsal::Reader, supervisor::Restarts, view::Published};
use octelium_api::meta::ObjectReference;
pub use octelium_consensus::question;
use octelium_consensus::{
    Erased, Replica, SealingKey,
    question::{Outcome, Request, Unanswered},
    state::TOKEN_KEY_PREFIX,
};
use octelium_http::client::HttpClient;
use octelium_tokens::{KeyError, TokenKeys, seal};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use crate::{
    change::{
        clock,
        keys::open_key,
        own_views::{OwnViews, Turns},
        store::Store,
    },
    identity::auth::{self, throttle::Throttle},
    reports::last_uses,
    resources::paging,
};
pub use crate::{
    change::{
        clock::{Clock, counted::recorded_unix},
        lint, lockout,
        own_views::OwnView,
        rejection::{Rejection, Violation},
        rights::{FORBIDDEN, NoOwnView, Own},
        version::manifest_version,
    },
    cluster::{
        archive, callers_ca, expiry, gossip_keys, handover::Departure, key_rotation, nodes, rescue::Rescued, sweep,
    },
    explain::{models::ModelsQuestion, policy_test, short_forms, tools::ToolsQuestion, upgrade_preview, why},
    identity::{approvals, auth::PrivateCause, connect, login, marks, oauth2, scim, tasks, user_tokens},
    reports::{
        access_log, content,
        last_uses::upkeep::LastUsesFile,
        offered_models::{ModelList, ModelListQuestion},
        traffic::statistics::Statistics,
    },
    resources::{certificates, containers, history, owned},
    rpc::grpc::{Grpc, prepare},
};

/// What can go wrong apart from a rejected call.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A key of the cluster can't be made or opened.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The change was refused.
    #[error("the change is refused: {0}")]
    Rejected(String),
    /// The change couldn't be committed.
    #[error(transparent)]
    Replica(#[from] octelium_consensus::Error),
}

/// Who calls, as authenticated and authorized by whoever hands the call over.
#[derive(Debug, Clone)]
pub struct Caller {
    /// The calling Session's uid.
    pub session_uid: String,
    /// The calling Session.
    pub session_ref: ObjectReference,
    pub user_uid: String,
    pub user_name: String,
}

/// Where a log-in comes from.
#[derive(Debug, Clone, Default)]
pub struct ClientInfo {
    /// The client's address; empty if not known.
    pub ip: String,
    /// Its `User-Agent`; empty if it sent none.
    pub user_agent: String,
}

/// What the node supplies to its control plane. Each feature that needs a missing hook is off.
#[derive(Default)]
pub struct Hooks {
    pub clock: Clock,
    /// Counts the panics of tasks that the control plane restarts by itself.
    pub task_restarts: Restarts,
    /// What runs managed containers. Without one, Services with containers are refused.
    pub container_runtime: Option<containers::Runtime>,
    /// The namespaces of Kubernetes that this node follows. With `None`, `kubernetesService` is refused.
    pub kubernetes_namespaces: Option<Arc<[String]>>,
    /// Reads from the API server of the node's Kubernetes cluster.
    pub kubernetes_api: Option<login::KubernetesApi>,
    /// Checks each resource that is written, except by a restore.
    pub linter: Option<Arc<dyn lint::Linter>>,
    /// Answers `ListCertificates`.
    pub certificates: Option<certificates::Lister>,
    /// Tells the portal which hosts have a certificate of the cluster's own CA.
    pub own_authority: Option<login::OwnAuthority>,
    /// Reach identity providers.
    pub login_clients: Option<login::HttpClients>,
    /// Reaches the providers of `userToken`.
    pub user_token_client: Option<Arc<dyn HttpClient>>,
    /// Reaches the receivers of Notifiers.
    pub notifier_client: Option<Arc<dyn HttpClient>>,
    /// Fetches tables of prices.
    pub prices_client: Option<Arc<dyn HttpClient>>,
    /// Reads requests as the request path does, for explanations.
    pub request_reader: Option<Arc<dyn Reader>>,
    /// Answers `ReadCallContent`.
    pub call_content: Option<content::Source>,
    /// Added to the time after which a report of who gains or loses access is cut short.
    pub access_report_grace: std::time::Duration,
    /// Answers `Diagnose`.
    pub diagnosis: Option<cluster::diagnosis::Collector>,
    /// This node's statistics on disk.
    pub statistics: Option<Arc<Statistics>>,
    /// Takes the letters of MCP sessions.
    pub mcp_letters: Option<Answerer>,
    /// Gives this node's part of another node's diagnosis.
    pub diagnosis_part: Option<Answerer>,
}

/// The control plane. Clones are handles to the same one.
#[derive(Clone)]
pub struct Control {
    inner: Arc<Inner>,
}

/// What all layers share. A layer uses only the fields whose types are its own or a lower layer's.
pub(crate) struct Inner(Box<Erased<Parts>>);

impl Deref for Inner {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.0
    }
}

pub(crate) struct Parts {
    store: Store,
    hooks: Hooks,
    /// Where the cluster is reached from outside, e.g. `https://octelium.localhost:8443`.
    public_url: String,
    /// The keys that [`Control::token_keys`] opened last, with their sealed forms.
    keys: Mutex<Option<OpenedKeys>>,
    throttle: Throttle,
    backups: Arc<Semaphore>,
    archive: archive::Memory,
    handover: cluster::handover::Memory,
    record_chain: cluster::record_chain::Memory,
    own_views: OwnViews,
    own_flushes: reports::usage::Rounds,
    listings: Turns,
    usage_reports: Turns,
    access_reports: Arc<Semaphore>,
    money_reports: Arc<Semaphore>,
    trials: Arc<Semaphore>,
    /// Teams take this turn before they wait for one of `trials`, so an administrator waits for one of them at most.
    team_trials: Arc<Semaphore>,
    pages: Arc<paging::Pages>,
    recent: OnceLock<Box<dyn access_log::Source>>,
    searches: access_log::Searches,
    silent_nodes: tokio::sync::Mutex<access_log::SilentNodes>,
    /// Set once this node takes tunnels.
    tunnels: OnceLock<Arc<connect::TunnelTable>>,
    login: login::Memory,
    approvals: approvals::Memory,
    marks: marks::Memory,
    user_tokens: user_tokens::Memory,
    notify: notify::Memory,
    scim_calls: scim::Calls,
    explanations: Arc<Semaphore>,
    rotation: key_rotation::Memory,
    events: events::Memory,
    alarms: events::Alarms,
    capacity: events::capacity::Sources,
    probes: probes::Memory,
    prices: resources::price_table::status::Memory,
    last_uses: last_uses::upkeep::Memory,
}

/// Gets the body of a question, and returns `None` if it fails.
type Answerer = Box<dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync>;
type Sealed = Vec<(String, Arc<[u8]>)>;
type OpenedKeys = (Sealed, Arc<TokenKeys>);

/// Scopes as callers write them, for whoever feeds arbitrary texts to the reader.
///
/// # Errors
/// A sentence about the first scope that is wrong.
#[doc(hidden)]
pub fn parse_scopes(texts: &[String]) -> Result<Vec<octelium_api::core::Scope>, String> {
    auth::scope::parse_all(texts)
}

impl Control {
    /// A control plane over `replica`, whose changes show in `views`.
    ///
    /// `domain`: the cluster's domain; `public_url`: scheme, host and port under which it is reached from outside.
    pub fn new(
        replica: Replica,
        views: Views,
        sealing: Arc<SealingKey>,
        domain: &str,
        public_url: &str,
        hooks: Hooks,
    ) -> Self {
        let clock = hooks.clock.clone();
        replica.decides_by({
            let views = views.clone();
            move || views.index()
        });
        replica.set_wall_clock({
            let clock = clock.clone();
            move || clock::millis(clock.unix())
        });
        let (runtime, namespaces) = (hooks.container_runtime, hooks.kubernetes_namespaces.clone());
        let store = Store::new(replica, views, sealing, domain, clock, runtime, namespaces);
        let public_url = public_url.trim_end_matches('/').to_owned();
        let inner = Arc::new(Inner(Box::new(Box::new(Parts {
            store,
            hooks,
            public_url,
            keys: Mutex::new(None),
            throttle: Throttle::default(),
            backups: Arc::new(Semaphore::new(1)),
            archive: archive::Memory::default(),
            handover: cluster::handover::Memory::default(),
            record_chain: cluster::record_chain::Memory::default(),
            own_views: OwnViews::default(),
            own_flushes: reports::usage::Rounds::default(),
            listings: Turns::new(pools::LISTINGS_MAX),
            usage_reports: Turns::new(pools::USAGE_REPORTS_MAX),
            access_reports: Arc::new(Semaphore::new(explain::review::report::CONCURRENT_MAX)),
            money_reports: Arc::new(Semaphore::new(explain::review::report::CONCURRENT_MAX)),
            trials: Arc::new(Semaphore::new(1)),
            team_trials: Arc::new(Semaphore::new(1)),
            pages: Arc::default(),
            recent: OnceLock::new(),
            searches: access_log::Searches::default(),
            silent_nodes: tokio::sync::Mutex::default(),
            tunnels: OnceLock::new(),
            login: login::Memory::default(),
            approvals: approvals::Memory::default(),
            marks: marks::Memory::default(),
            user_tokens: user_tokens::Memory::default(),
            notify: notify::Memory::default(),
            scim_calls: scim::Calls::default(),
            explanations: Arc::new(Semaphore::new(why::TURNS)),
            rotation: key_rotation::Memory::default(),
            events: events::Memory::default(),
            alarms: events::Alarms::default(),
            capacity: events::capacity::Sources::default(),
            probes: probes::Memory::default(),
            prices: resources::price_table::status::Memory::default(),
            last_uses: last_uses::upkeep::Memory::default(),
        }))));

        // Weak, since it holds the replica, which holds the handler.
        let answering = Arc::downgrade(&inner);
        inner.store.replica.serve_questions(Box::new(move |request| {
            let inner = answering.upgrade().ok_or_else(|| Unanswered::Silent("it stops".to_owned()))?;
            rpc::questions::answer(&inner, request)
        }));
        Self { inner }
    }

    /// Sets where this node's recent access records are. They begin when it starts to serve, since rates count from then.
    pub fn set_recent_records(&self, source: impl access_log::Source + 'static) {
        self.inner.recent.set(Box::new(source)).ok(); // once is enough
    }

    /// Makes each change of the ClusterConfig wait for `index`, so that the next request is recorded by its settings.
    pub fn set_telemetry_index(&self, index: Arc<Published>) {
        self.inner.store.telemetry_index.set(index).ok(); // once is enough
    }

    /// Asks all nodes, this one included. Returns the ID and the outcome of each.
    pub async fn ask_nodes(&self, request: &Request<'_>) -> Vec<(u64, Outcome)> {
        self.inner.store.replica.ask_all(request).await
    }

    /// The secret data of a Secret or Config. `None` if it has none, or if it can't be opened.
    pub fn open_data(&self, stored: &octelium_consensus::Stored) -> Option<Zeroizing<Vec<u8>>> {
        seal::open_data(&self.inner.store.sealing, stored)
    }

    /// The wall clock and the counted time, in nanoseconds of Unix time.
    pub fn wall_and_counted_nanos(&self) -> (i64, i64) {
        let now = self.inner.store.now();
        (now.unix_nanos(), now.counted().unix_nanos())
    }

    /// The earliest and the latest that it may be now, in seconds of Unix time. They differ while the clock is in doubt.
    pub fn time_span_unix(&self) -> (i64, i64) {
        let now = self.inner.store.now();
        (now.confirmed().unix(), now.unix().max(now.counted().unix()))
    }

    /// [`Self::time_span_unix`] in milliseconds.
    pub fn time_span_millis(&self) -> (i64, i64) {
        let now = self.inner.store.now();
        (now.confirmed().unix_nanos() / 1_000_000, now.unix_nanos().max(now.counted().unix_nanos()) / 1_000_000)
    }

    /// The highest level that a default may use.
    pub fn usable_level(&self) -> octelium_api::level::Level {
        self.inner.store.replica.usable_level()
    }

    /// Where the cluster is reached from outside, without a slash at the end.
    pub fn public_url(&self) -> &str {
        &self.inner.public_url
    }

    /// The replicated state as it moves on.
    pub fn watch(&self) -> octelium_actors::StateFeed {
        self.inner.store.replica.watch()
    }

    /// One of the cluster's keys, opened.
    pub fn open_key(&self, name: &str) -> Option<Zeroizing<Vec<u8>>> {
        open_key(&self.inner.store.state(), &self.inner.store.sealing, name)
    }

    /// The same as it is in `state`.
    pub fn open_key_in(&self, state: &octelium_consensus::State, name: &str) -> Option<Zeroizing<Vec<u8>>> {
        open_key(state, &self.inner.store.sealing, name)
    }

    /// The keys that sign and verify tokens now. None before [`Self::bootstrap`].
    pub fn token_keys(&self) -> Arc<TokenKeys> {
        self.inner.token_keys()
    }

    /// All gRPC services, as one [`tower::Service`].
    ///
    /// Who calls it puts a [`Caller`] into the extensions of core and control requests, once that caller may make them;
    /// without one those are answered UNAUTHENTICATED. Authentication requests may have a [`ClientInfo`].
    pub fn grpc(&self) -> Grpc {
        Grpc::new(self.inner.clone())
    }
}

impl Inner {
    /// `None` until the node serves.
    fn recent_records(&self) -> Option<&dyn access_log::Source> {
        self.recent.get().map(Box::as_ref)
    }

    fn token_keys(&self) -> Arc<TokenKeys> {
        let state = self.store.state();
        let signing = state.keys_with(TOKEN_KEY_PREFIX);
        let sealed: Sealed = signing.map(|(name, sealed)| (name.to_owned(), sealed.clone())).collect();
        let mut opened = self.keys.lock();
        if let Some((of, keys)) = &*opened
            && *of == sealed
        {
            return keys.clone();
        }
        let keys = TokenKeys::open(&sealed, &self.store.sealing).unwrap_or_else(|error| {
            // Without the damaged key no token of it verifies, which is the safe side; the others go on.
            tracing::error!(%error, "a key that signs tokens can't be opened");
            let single =
                sealed.iter().filter(|key| TokenKeys::open(std::slice::from_ref(key), &self.store.sealing).is_ok());
            TokenKeys::open(&single.cloned().collect::<Vec<_>>(), &self.store.sealing).unwrap_or_default()
        });
        let keys = Arc::new(keys);
        *opened = Some((sealed, keys.clone()));
        keys
    }
}
