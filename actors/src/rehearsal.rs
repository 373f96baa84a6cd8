//! What the control plane asks the request path about a request that isn't sent, so that both read it with the same code.

use std::sync::Arc;

use http::{HeaderName, HeaderValue, Method};
use octelium_api::control::SampleRequest;
use octelium_http::Rejection;
use octelium_policy::{OwnedRequest, Value};

use crate::{
    access::AccessDecision,
    router::{EffectiveConfig, Route, Routes},
    sessions::SessionEntry,
};

/// Reads requests as the request path does. Both methods may block.
pub trait Reader: Send + Sync {
    /// Takes a request up to its decision.
    fn read(&self, question: &Question) -> Seen;

    /// Adds to a recorded request what follows from its path: its gRPC method, and its other readings.
    fn reread(&self, request: &mut OwnedRequest, route: &Route);

    /// What opens the tables of prices in the state that it reads by.
    fn sealing(&self) -> Arc<octelium_consensus::SealingKey>;
}

/// A request, with its Service and its caller.
#[derive(Clone)]
#[allow(missing_docs, reason = "the parts of a request")]
pub struct Question {
    pub routes: Arc<Routes>,
    pub route: Arc<Route>,
    pub session: Option<Arc<SessionEntry>>,
    /// Whether the Session is made up. It counts as valid, and as logged in well enough.
    pub is_assumed: bool,
    pub claims: Option<Value>,
    /// Empty if it is unknown.
    pub address: String,
    pub now_unix_nanos: i64,
    pub method: Option<Method>,
    pub is_https: bool,
    /// With the port, if the URL has one.
    pub authority: String,
    pub host: String,
    /// Path and query. Empty if the URL has neither.
    pub target: String,
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// For its body, model, tool and annotations.
    pub sample: SampleRequest,
    /// The Service whose tool makes the request, as `NAME.NAMESPACE`; empty if the caller sends it.
    pub mcp_service: String,
    /// The number of the operation that such a tool stands for.
    pub operation: usize,
}

impl Question {
    /// The caller, unless it would show a JWT or a browser's cookie, which don't count at an anonymous route.
    pub fn token_holder(&self) -> Option<&Arc<SessionEntry>> {
        let session = self.session.as_ref()?;
        let is_browser = session.status().is_some_and(|status| status.is_browser);
        (session.task.is_some() || self.claims.is_none() && !is_browser).then_some(session)
    }
}

/// A response that the gateway gives before any rule is asked, such as to a preflight.
pub struct Answer {
    /// What the request's record says of it.
    pub decision: AccessDecision,
    /// Its HTTP status.
    pub status: u16,
}

/// What the request path makes of a request.
#[derive(Default)]
pub struct Seen {
    /// What rules see.
    pub request: OwnedRequest,
    /// The [parts](octelium_policy::Unknown) that they can't be told.
    pub unknown: Vec<&'static str>,
    /// The variant of its Service that takes it, if it is for an anonymous route.
    pub anonymous_variant: Option<Arc<Route>>,
    /// Why it doesn't get to gates and rules.
    pub refusal: Option<Rejection>,
    /// Set if the gateway answers it itself.
    pub answer: Option<Answer>,
    /// The stages on its way that have effects, and so weren't run.
    pub skipped: Vec<&'static str>,
    /// The configuration, unless the choice depends on what is unknown.
    pub config: Option<Arc<EffectiveConfig>>,
    /// Why it would go nowhere, if it were allowed.
    pub obstacle: Option<Rejection>,
    /// For a tool from an API: the request that it becomes, which the Policies of that Service decide too.
    pub next: Option<Box<Question>>,
}
