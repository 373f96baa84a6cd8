//! The request path of one worker thread: everything that a request needs is here or in a pinned view.

#![allow(missing_docs, reason = "a part of the node, in which a comment must say more than the name")]

pub mod access_log;
pub mod admission;
mod approval;
pub mod authenticate;
pub mod authorize;
mod bearer;
pub mod body;
pub mod browser;
pub mod built_in;
mod caller_headers;
pub mod canonicalize;
pub mod certificate;
pub mod client_address;
mod compress;
pub mod configure;
mod connection;
pub mod console_call;
pub mod context;
mod cors;
pub mod counts;
mod deadline;
pub mod downstream;
pub mod exchange;
mod external_authorization;
mod form_body;
pub mod forward;
mod forwarded;
pub mod grpc;
mod guard;
mod header_rules;
mod hex;
pub mod identity_token;
pub mod in_flight;
mod json_body;
pub mod llm;
pub mod mcp;
mod mirrors;
pub mod oauth;
mod openapi;
pub mod outbound;
mod pipeline;
pub mod playground;
mod plugins;
pub mod protocol;
pub mod random;
mod readings;
mod redirect;
pub mod rehearsal;
pub mod respond;
pub mod response_guard;
mod route_context;
pub mod routed;
pub mod scrub;
pub mod secrets;
mod shadow;
pub mod share;
pub mod shutdown;
mod sigv4;
pub mod strip_credentials;
mod tap;
pub mod telemetry;
pub mod trace;
mod upstream_addresses;
pub mod upstream_tokens;
pub mod user_token;
pub mod view_age;

use std::{
    cell::Cell,
    rc::Rc,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use octelium_actors::{Views, rate_limiter::local::LocalLimits, router::Routes, stored::Records};

pub use self::connection::{Connection, TrustedProxy};
use self::{
    access_log::AccessLog, authenticate::TokenVerifier, built_in::BuiltInEndpoints, configure::GeneratedConfigs,
    exchange::Id, forward::Forwarder, in_flight::InFlight, random::Random, route_context::RouteContext,
    view_age::ViewAge,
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
