//! The request path of one worker thread: everything that a request needs is here or in a pinned view.

#![allow(missing_docs, reason = "a part of the node, in which a comment must say more than the name")]

pub mod a2a;
pub mod boxed;
mod budgets;
pub mod built_in;
pub mod console_call;
pub mod decision;
pub mod dependencies;
mod entrance;
pub mod exchange;
pub mod grpc;
mod guard;
mod hex;
pub mod identity;
pub mod inbound;
pub mod llm;
pub mod mcp;
mod memo;
mod metering;
pub mod observe;
mod pipeline;
pub mod playground;
mod plugins;
pub mod pools;
pub mod protocol;
pub mod random;
pub mod rehearsal;
pub mod respond;
pub mod response_guard;
mod route_context;
pub mod share;
pub mod shutdown;
mod tap;
pub mod upstream;

use std::{
    cell::Cell,
    rc::Rc,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use octelium_actors::{Views, rate_limiter::local::LocalLimits, router::Routes, stored::Records};

pub use self::inbound::connection::{Connection, TrustedProxy};
use self::{
    built_in::BuiltInEndpoints,
    decision::{configure::GeneratedConfigs, in_flight::InFlight},
    exchange::Id,
    identity::{authenticate::TokenVerifier, view_age::ViewAge},
    observe::access_log::AccessLog,
    random::Random,
    route_context::RouteContext,
    upstream::forward::Forwarder,
};

/// How long a caller may take to send what a built-in endpoint reads, and to receive a response of the gateway itself.
/// Both are short, and unauthenticated callers get them too.
pub const BUILT_IN_TIMEOUT: Duration = Duration::from_secs(30);

/// One worker's side of the proxy.
pub struct Proxy {
    /// The published views.
    pub views: Views,
    /// Verifies the access tokens of callers.
    pub token_verifier: TokenVerifier,
    /// Configurations made by expressions.
    pub generated_configs: GeneratedConfigs,
    /// Sends requests to upstreams.
    pub forwarder: Forwarder,
    /// Where records go.
    pub access_log: AccessLog,
    /// How old the views are.
    pub view_age: ViewAge,
    /// Rate limits that count in this process alone.
    pub local_limits: Arc<LocalLimits>,
    /// How long a request at the edge of a strict rate limit waits for the cluster's answer.
    pub rate_limit_wait: Duration,
    /// How long a request waits for what others have reserved of a budget.
    pub budget_wait: Duration,
    /// The records of files and batches at providers.
    pub records: Records,
    /// Requests under way.
    pub in_flight: Rc<InFlight>,
    /// The time limit for a whole request, if there is one.
    pub request_timeout: Option<Duration>,
    /// The endpoints that the gateway answers itself.
    pub built_in: Box<dyn BuiltInEndpoints>,
    /// Where the cluster is reached from outside.
    pub public_url: Rc<str>,
    /// The manual's page of errors.
    pub errors_url: Box<str>,
    /// What the node remembers of MCP servers.
    pub mcp: Arc<mcp::Memory>,
    /// The stored responses of translated models.
    pub conversations: Arc<llm::conversations::Conversations>,
    /// The prompts and answers that the node has recorded.
    pub content: Arc<llm::content::Store>,
    /// Makes the ids of spans and traces.
    pub random: Random,
    /// The high half of this worker's ids.
    pub id_high: u64,
    /// The next low half.
    pub id_low: Cell<u64>,
}

impl Proxy {
    /// The routes that the next request sees from start to end.
    pub fn routes(&self) -> Arc<Routes> {
        self.views.routes.load_full()
    }

    /// A fresh id.
    pub fn next_id(&self) -> Id {
        let low = self.id_low.get();
        self.id_low.set(low.wrapping_add(1));
        Id(self.id_high, low)
    }
}

/// A time read from the clock, in several units.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// As the system's clock says.
    pub time: SystemTime,
    /// Whole seconds.
    pub unix: i64,
    /// Nanoseconds.
    pub unix_nanos: i64,
}

impl Now {
    /// Reads the clock.
    #[allow(clippy::disallowed_methods, reason = "the edge of the request path is where the clock is read")]
    pub fn read() -> Self {
        Self::at(SystemTime::now())
    }

    fn at(time: SystemTime) -> Self {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        Self {
            time,
            unix: i64::try_from(since.as_secs()).unwrap_or(i64::MAX),
            unix_nanos: i64::try_from(since.as_nanos()).unwrap_or(i64::MAX),
        }
    }
}
