//! What a rule can see: the request, the caller, the Service, the time.

use std::{borrow::Cow, sync::Arc};

use crate::{A2aField, EvalError, LlmField, McpField, OpenApiField, Policy, ServiceView, Unknown, Value};

/// The request, as the proxy holds it. Methods are called only if a rule reads that part, maybe often: each must be cheap or
/// cache its answer.
pub trait Request {
    /// The caller's address.
    fn ip(&self) -> &str;
    /// The HTTP method.
    fn method(&self) -> &str;
    /// The path without the query.
    fn path(&self) -> &str;
    /// Path and query.
    fn uri(&self) -> &str;
    /// The host.
    fn host(&self) -> &str;
    /// `http` or `https`.
    fn scheme(&self) -> &str;
    /// E.g. `HTTP/1.1`.
    fn protocol(&self) -> &str;
    /// The length of the body in bytes; −1 if unknown, then reading it fails.
    fn size(&self) -> i64;
    /// The first value of a header; `name` is lower-case.
    fn header(&self, name: &str) -> Option<Cow<'_, str>>;
    /// A map from lower-case name to first value.
    fn headers(&self) -> &Value;
    /// A map from lower-case name to the list of all values.
    fn headers_all(&self) -> &Value;
    /// The first value of a query parameter.
    fn query_param(&self, name: &str) -> Option<Cow<'_, str>>;
    /// A map from name to first value.
    fn query_params(&self) -> &Value;
    /// A map from name to the list of all values.
    fn query_params_all(&self) -> &Value;
    /// Whether [`Self::body`] and [`Self::body_map`] are complete. If not, reading them is an error, so that a body that wasn't
    /// read isn't taken for none.
    fn shows_body(&self) -> bool;
    /// The body, if it was buffered.
    fn body(&self) -> Option<&[u8]>;
    /// The body, if it was buffered and is a JSON object.
    fn body_map(&self) -> Option<&Value>;
    /// The gRPC method. If there is one, `ctx.request` has `grpc` and no `http`.
    fn grpc(&self) -> Option<Grpc<'_>>;
    /// A member of `ctx.request.llm`.
    ///
    /// # Errors
    /// [`EvalError::Missing`] unless it is a request to a model, and [`EvalError::Unread`] without its body.
    fn llm(&self, _field: LlmField) -> Result<Value, EvalError> {
        Err(EvalError::Missing)
    }
    /// A member of `ctx.request.mcp`.
    ///
    /// # Errors
    /// [`EvalError::Missing`] unless it is an MCP request, and [`EvalError::Unread`] for what isn't known of it.
    fn mcp(&self, _field: McpField) -> Result<Value, EvalError> {
        Err(EvalError::Missing)
    }
    /// A member of `ctx.request.a2a`.
    ///
    /// # Errors
    /// [`EvalError::Missing`] unless it is for an A2A agent.
    fn a2a(&self, _field: A2aField) -> Result<Value, EvalError> {
        Err(EvalError::Missing)
    }
    /// A member of `ctx.request.openapi`.
    ///
    /// # Errors
    /// [`EvalError::Missing`] unless it is for an operation, and [`EvalError::Unread`] for parameters that can't be decoded.
    fn openapi(&self, _field: OpenApiField) -> Result<Value, EvalError> {
        Err(EvalError::Missing)
    }
    /// Another reading of the request: some upstreams take its path or query for a different one. Readings are numbered from 0,
    /// each simpler than the one before. Nearly every request has none.
    fn other_reading(&self, _number: usize) -> Option<&dyn Request> {
        None
    }
}

/// A called gRPC method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grpc<'a> {
    /// The service's short name, e.g. `MainService`.
    pub service: &'a str,
    /// E.g. `octelium.api.main.core.v1.MainService`.
    pub service_full_name: &'a str,
    /// The method's short name, e.g. `ListUser`.
    pub method: &'a str,
    /// E.g. `octelium.api.main.core.v1`.
    pub package: &'a str,
}

/// An MCP request that the caller of the present one might send next. What is `None` could be anything.
#[derive(Debug, Clone, Copy, Default)]
#[allow(missing_docs, reason = "the members of `ctx.request.mcp`")]
pub struct Prospect<'a> {
    pub method: Option<&'a Value>,
    pub name: Option<&'a Value>,
    pub server: Option<&'a Value>,
    pub tool: Option<&'a Value>,
    pub arguments: Option<&'a Value>,
    pub annotations: Option<&'a Value>,
}

impl<'a> Prospect<'a> {
    /// A member of it; `None` for those that it shares with the present request.
    pub(crate) fn member(&self, field: McpField) -> Option<Result<&'a Value, EvalError>> {
        let known = match field {
            McpField::Method => self.method,
            McpField::Name => self.name,
            McpField::Server => self.server,
            McpField::Tool => self.tool,
            McpField::Arguments => self.arguments,
            McpField::Annotations => self.annotations,
            McpField::RequestId | McpField::IsNotification | McpField::SessionId => None,
            McpField::ProtocolVersion | McpField::Client | McpField::Capabilities => return None,
        };
        Some(known.ok_or(EvalError::Unknown))
    }
}

/// A resource, converted when a rule first reads it.
pub trait Subject {
    /// The resource as a map, see [`Value::from_object`]; for [`Context::groups`] a list of them.
    fn value(&self) -> &Value;

    /// A map with at least its `metadata.name` and `spec.mode`. Most rules read no more of a Service, and a list asks about thousands.
    fn outline(&self) -> &Value {
        self.value()
    }

    /// The resource as the team of this name sees it, see [`Value::abridged`].
    fn value_for(&self, _team: &str) -> &Value {
        self.value()
    }

    /// For the Session of a task: the one that has started it.
    fn parent(&self) -> Option<&dyn Subject> {
        None
    }
}

impl Subject for Value {
    fn value(&self) -> &Value {
        self
    }
}

/// What rules see as `ctx`. `None` is a missing key.
#[derive(Clone, Copy, Default)]
pub struct Context<'a> {
    /// `ctx.request`
    pub request: Option<&'a dyn Request>,
    /// Set for a request whose prompt is unknown: `ctx.request.llm.model`, or null if that is unknown too.
    pub model: Option<&'a Value>,
    /// What stands for `ctx.request.mcp` where it is asked what could be allowed.
    pub prospect: Option<&'a Prospect<'a>>,
    /// Set where a decision is explained: the parts that rules can't be told.
    pub unknown: Option<&'a Unknown>,
    /// `ctx.session`
    pub session: Option<&'a dyn Subject>,
    /// `ctx.user`
    pub user: Option<&'a dyn Subject>,
    /// `ctx.groups`, a list.
    pub groups: Option<&'a dyn Subject>,
    /// `ctx.teams`, a list of names.
    pub teams: Option<&'a dyn Subject>,
    /// `ctx.device`
    pub device: Option<&'a dyn Subject>,
    /// `ctx.claims`, a map.
    pub claims: Option<&'a dyn Subject>,
    /// `ctx.service`
    pub service: Option<&'a dyn Subject>,
    /// `ctx.namespace`
    pub namespace: Option<&'a dyn Subject>,
    /// `ctx.upstream`: `session`, `user` and `groups` of the connected Session that would serve the request.
    pub upstream: Option<&'a dyn Subject>,
    /// `ctx.api`: what a call of the control API does to one resource.
    pub api: Option<&'a dyn Subject>,
    /// What the rules of an `allow` need of the Service. `None` is unknown.
    pub service_view: Option<&'a dyn ServiceView>,
    /// The policies of the Session and of its User, among which those rules look for grants. `None` is unknown.
    pub caller_policies: Option<[&'a [Arc<Policy>]; 2]>,
    /// The team that has written what is evaluated: that of the Service, or in a rule that of its policy.
    pub team: Option<&'a str>,
    /// What `now()` answers: nanoseconds since 1970.
    pub now_unix_nanos: i64,
    /// Whether shadow rules count as real ones. Such a decision is only recorded. A [`Plan`](crate::Plan) ignores this.
    pub with_shadows: bool,
    /// Set at the control API if no [implicit](crate::RuleId::is_implicit) rule may allow the methods of administrators.
    pub needs_explicit_rules: bool,
}

impl<'a> Context<'a> {
    /// A context with nothing but the time.
    pub fn new(now_unix_nanos: i64) -> Self {
        Self { now_unix_nanos, ..Self::default() }
    }

    /// One of its subjects, as far as its `team` may see it. Whatever shows `ctx` to anybody reads it this way.
    #[inline]
    pub fn value_of<'s>(&self, subject: &'s dyn Subject) -> &'s Value {
        self.team.map_or_else(|| subject.value(), |team| subject.value_for(team))
    }

    /// This context with each other reading of the request.
    pub(crate) fn other_readings(self) -> impl Iterator<Item = Self> {
        let request = self.request;
        (0..).map_while(move |number| request?.other_reading(number).map(|other| Self { request: Some(other), ..self }))
    }

    /// This context with the request's simplest reading. A caller can't change it by spelling the same path in another way.
    #[must_use]
    pub fn simplest(self) -> Self {
        let last = (0..).map_while(|number| self.request?.other_reading(number)).last();
        Self { request: last.or(self.request), ..self }
    }
}

impl std::fmt::Debug for Context<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Context").field("now_unix_nanos", &self.now_unix_nanos).finish_non_exhaustive()
    }
}
