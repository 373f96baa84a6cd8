//! The one way in which access is decided: gates in their order, then policies. Nothing allows by default.

use std::sync::Arc;

use octelium_api::name;
use octelium_mcp::Method;
use octelium_openapi::Operation;
use octelium_policy::{
    Context, Decision, Effect, EvalError, Grpc, LlmField, McpField, OpenApiField, Origin, OwnedRequest, Policy,
    Prospect, Request, RuleId, Unknown, Value,
};

use crate::{
    plans::{Plans, policies_of},
    router::{Access, Route, openapi},
    sessions::{Gate, SessionEntry, gate, limits},
};

/// The User of the first administrator.
pub const ROOT: &str = "root";
/// The name of a built-in Policy, and of the inline one in the Credentials that the cluster makes for `root`.
pub const ALLOW_ALL: &str = "allow-all";

/// The decision for a Service or an endpoint that anybody may use.
pub const ANONYMOUS: AccessDecision = AccessDecision { is_allowed: true, reason: Reason::Anonymous };

/// Decides about a request. `context` is what [`crate::context_of`] makes of it, its Service and its Session.
pub fn decide(route: &Route, session: Option<&SessionEntry>, context: &Context<'_>) -> AccessDecision {
    gates_then(route, session, context, || {
        octelium_policy::decide(policies_of(route, session).into_iter().map(AsRef::as_ref), context)
    })
}

/// The same, faster for callers who ask often. Plans take `ctx.upstream` for missing.
#[inline]
pub fn decide_by_plan(
    plans: &mut Plans,
    route: &Arc<Route>,
    session: Option<&Arc<SessionEntry>>,
    context: &Context<'_>,
) -> AccessDecision {
    gates_then(route, session.map(AsRef::as_ref), context, || plans.decide(route, session, context))
}

/// Decides with `policies` in place of those of the Service and the caller. It isn't called if a gate is closed.
#[inline]
pub fn gates_then(
    route: &Route,
    session: Option<&SessionEntry>,
    context: &Context<'_>,
    policies: impl FnOnce() -> Decision,
) -> AccessDecision {
    if !route.asks_rules(session) {
        return ANONYMOUS;
    }
    let method = context.request.and_then(Request::grpc);
    match session.and_then(|session| closed_gate(route, session, method)) {
        Some(gate) if !is_passed_by_tool(gate, context) => {
            AccessDecision { is_allowed: false, reason: Reason::Gate(gate) }
        }
        _ if let Some(limit) = limits::exceeded(route, session, context) => {
            AccessDecision { is_allowed: false, reason: Reason::Gate(Gate::Limit(limit)) }
        }
        _ if let Some(denial) = session.and_then(|_| denial_without_caller(route, context)) => denial,
        _ => match policies().into() {
            AccessDecision { reason: Reason::NoPolicyMatch { .. } | Reason::Approval { .. }, .. }
                if route.mcp.is_some() && is_handshake(route, session, context) =>
            {
                AccessDecision { is_allowed: true, reason: Reason::McpHandshake }
            }
            denial @ AccessDecision { is_allowed: false, .. } if route.llm.is_some() => {
                or_without_model(denial, route, session, context)
            }
            AccessDecision { is_allowed: true, .. }
                if method.is_some_and(|method| is_administrative(method.package))
                    && is_api_closed_to_rules(route, session) =>
            {
                AccessDecision { is_allowed: false, reason: Reason::NoPolicyMatch { failure: None } }
            }
            decision => decision,
        },
    }
}

/// The first gate that is closed for a caller at this Service. An anonymous route needs no right, so no scope closes it.
#[inline]
pub fn closed_gate(route: &Route, session: &SessionEntry, method: Option<Grpc<'_>>) -> Option<Gate> {
    match route.is_anonymous_variant() {
        true => gate::closed_for_session(session),
        false => gate::closed_for_request(session, route.is_public, &route.reference.name, method),
    }
}

/// The denial that a request to an anonymous route would get without its caller. It holds for every caller: no `allow` or scope
/// applies there, so nothing else would bound a strong ALLOW rule. A demand for approval is no denial, since a caller can meet it.
#[inline]
pub fn denial_without_caller(route: &Route, context: &Context<'_>) -> Option<AccessDecision> {
    if !route.is_anonymous_variant() {
        return None;
    }

    let Context { request, unknown, upstream, with_shadows, now_unix_nanos, .. } = *context;
    let context =
        Context { unknown, upstream, with_shadows, ..crate::context_of(route, None, request, now_unix_nanos) };
    let decision = AccessDecision::from(octelium_policy::decide(route.policies.iter().map(AsRef::as_ref), &context));
    (!decision.is_allowed && !matches!(decision.reason, Reason::Approval { .. })).then_some(decision)
}

/// Whether the gate only says which Services a Session can call. For the request of a tool, that was asked at the Service of the tool.
#[cold]
fn is_passed_by_tool(gate: Gate, context: &Context<'_>) -> bool {
    matches!(gate, Gate::ClientTypeInvalid | Gate::ScopeUnauthorized) && is_of_tool(context)
}

/// Whether a tool from an API has made the request.
pub(crate) fn is_of_tool(context: &Context<'_>) -> bool {
    let mcp_service = context.request.and_then(|request| request.openapi(OpenApiField::McpService).ok());
    matches!(mcp_service, Some(Value::String(name)) if !name.is_empty())
}

/// Whether this package of the control API has the methods of administrators.
pub fn is_administrative(package: &str) -> bool {
    Grpc::ADMINISTRATIVE.contains(&package)
}

/// Whether it is a Session of `root` with `allow-all`, as the first start and a rescue make. That is no accident, so it needs no rule
/// that names the control API.
#[cold]
pub fn is_root(session: &SessionEntry) -> bool {
    session.user.reference.name == ROOT && has_allow_all(&session.policies)
}

/// Whether one of them has the name [`ALLOW_ALL`].
pub fn has_allow_all(policies: &[Arc<Policy>]) -> bool {
    policies.iter().any(|policy| match &**policy.origin() {
        Origin::Inline { name, .. } => name == ALLOW_ALL,
        Origin::Named(policy) => policy.name == ALLOW_ALL,
        Origin::BuiltIn(_) => false,
    })
}

/// A team's User administers only what its role in that team allows. No rule gives it more, or its makers would have that too.
/// The same holds for a key for one team, and a key without roles administers nothing.
#[cold]
pub fn is_api_closed_to_rules(route: &Route, session: Option<&SessionEntry>) -> bool {
    route.reference.name == name::API_SERVICE
        && session.is_some_and(|session| session.principal.only_team().is_some() || !session.principal.has_roles())
}

/// The list of models needs no rule of its own, as it shows only what rules could allow. A DENY rule that doesn't
/// depend on the prompt holds for it too. What a caller has stored needs a rule that could allow the request for some model.
#[cold]
fn or_without_model(
    denial: AccessDecision,
    route: &Route,
    session: Option<&SessionEntry>,
    context: &Context<'_>,
) -> AccessDecision {
    let operation = context.request.and_then(|request| request.llm(LlmField::Operation).ok());
    let is_list = matches!(&operation, Some(Value::String(name)) if matches!(&**name, "LIST_MODELS" | "GET_MODEL"));
    let as_sent = context;
    let context = Context { model: Some(&Value::Null), ..*context };
    if matches!(&operation, Some(Value::String(name)) if name.starts_with("MANAGE_"))
        && !denial.reason.is_about_approval()
        && could_allow(route, session, &context)
    {
        let policies: Vec<_> = policies_of(route, session).into_iter().map(AsRef::as_ref).collect();
        // The Service's `allow` has denied before any rule could ask for approval, and must not lift that.
        if matches!(&denial.reason, Reason::PolicyMatch { rule, .. } if rule.origin.source().is_service_allow()) {
            let others = policies.iter().copied().filter(|policy| !policy.origin().source().is_service_allow());
            let unbounded = AccessDecision::from(octelium_policy::decide(others, as_sent));
            if unbounded.reason.is_about_approval() {
                return unbounded;
            }
        }

        let allowed = AccessDecision { is_allowed: true, reason: Reason::ModelData };
        return octelium_policy::unmet_requirements(&policies, as_sent).map_or(allowed, AccessDecision::from);
    }
    let is_forbidden =
        || octelium_policy::surely_denies(policies_of(route, session).into_iter().map(AsRef::as_ref), &context);
    match is_list && !is_forbidden() && could_allow(route, session, &Context { request: None, ..context }) {
        true => AccessDecision { is_allowed: true, reason: Reason::ModelList },
        false => denial,
    }
}

/// Whether an MCP request only leads to calls or follows from them, and some call could be allowed. It needs no rule then.
#[cold]
fn is_handshake(route: &Route, session: Option<&SessionEntry>, context: &Context<'_>) -> bool {
    let method = context.request.and_then(|request| request.mcp(McpField::Method).ok());
    matches!(&method, Some(Value::String(name)) if name.is_empty() || Method::named(name).is_handshake())
        && could_send(route, session, context, &Prospect::default())
}

/// Whether gates and policies could let the caller in `context` send this MCP request.
pub fn could_send(
    route: &Route,
    session: Option<&SessionEntry>,
    context: &Context<'_>,
    prospect: &Prospect<'_>,
) -> bool {
    let is_open = |session| gate::closed_for_request(session, route.is_public, &route.reference.name, None).is_none();
    // A policy that is listed twice changes nothing here, and a list asks for each of its items.
    let of_caller = session.into_iter().flat_map(|session| session.user.policies.iter().chain(&session.policies));
    let policies = route.policies.iter().chain(of_caller).map(AsRef::as_ref);
    let context = &Context { prospect: Some(prospect), ..*context };
    route.access == Access::Anonymous
        || session.is_none_or(is_open)
            && limits::exceeded(route, session, context).is_none()
            && octelium_policy::could_allow(policies, context)
}

/// Whether policies could allow some request of the caller in `context`, which has none.
pub fn could_allow(route: &Route, session: Option<&SessionEntry>, context: &Context<'_>) -> bool {
    route.access == Access::Anonymous
        || limits::exceeded(route, session, context).is_none()
            && octelium_policy::could_allow(policies_of(route, session).into_iter().map(AsRef::as_ref), context)
}

/// Tells for which operations of a Service's OpenAPI document policies could allow a caller some request.
pub struct Operations<'a> {
    route: &'a Route,
    session: Option<&'a SessionEntry>,
    policies: Vec<&'a Arc<Policy>>,
    mcp_service: &'a str,
    now_unix_nanos: i64,
}

impl<'a> Operations<'a> {
    /// `mcp_service`: the Service whose tools would make the requests; empty if the caller sends them. Gates aren't asked.
    pub fn new(route: &'a Route, session: Option<&'a SessionEntry>, mcp_service: &'a str, now_unix_nanos: i64) -> Self {
        let session = session.filter(|_| route.access == Access::Session);
        Self { route, session, policies: policies_of(route, session), mcp_service, now_unix_nanos }
    }

    /// `false` is certain. An operation that needs approval counts as allowed.
    pub fn could_allow(&self, operation: &Operation) -> bool {
        let Self { route, session, .. } = *self;
        match route.access {
            Access::Anonymous => return true,
            Access::Session if session.is_none() => return false,
            Access::Session | Access::AnonymousWithPolicy => {}
        }
        let base_path = route.openapi.as_ref().map_or("", |api| &api.base_path);
        let member = |(_, field): &(_, OpenApiField)| (*field, openapi::member(operation, self.mcp_service, *field));
        let request = OwnedRequest {
            method: operation.method.to_string(),
            path: [base_path, &operation.prefix, &operation.path].concat(),
            openapi: OpenApiField::ALL.iter().map(member).collect(),
            ..OwnedRequest::default()
        };
        let mut parts = vec!["address", "host", "transport", "query", "parameters", "headers", "size", "body"];
        parts.extend(operation.path.contains('{').then_some("path"));
        let context = crate::context_of(route, session, Some(&request), self.now_unix_nanos);
        let policies = self.policies.iter().map(|policy| policy.as_ref());
        octelium_policy::could_allow(policies, &Context { unknown: Some(&Unknown::new(parts)), ..context })
    }
}

/// Whether policies could allow some request with the input that `context` has.
pub fn could_allow_input(route: &Route, session: Option<&SessionEntry>, context: &Context<'_>) -> bool {
    route.access == Access::Anonymous
        || octelium_policy::could_allow_input(policies_of(route, session).into_iter().map(AsRef::as_ref), context)
}

/// Whether a request is allowed, and why.
#[derive(Debug, Clone)]
pub struct AccessDecision {
    /// Whether the request may go on.
    pub is_allowed: bool,
    /// Why.
    pub reason: Reason,
}

/// The reason of a decision, as the access log names it.
#[derive(Debug, Clone)]
pub enum Reason {
    /// The Service is anonymous.
    Anonymous,
    /// The request is a CORS preflight.
    CorsPreflight,
    /// The request asks for the list of models, and the caller may use some.
    ModelList,
    /// The request is about what the caller has stored at a provider, and would be allowed for some model.
    ModelData,
    /// The MCP request leads to calls or follows from them, and the caller may make some.
    McpHandshake,
    /// The call of the control API may go on, and each resource that it reads or changes is decided.
    PerResource,
    /// A rule decided.
    PolicyMatch {
        /// Which rule, and whose.
        rule: Arc<RuleId>,
        /// What went wrong in it, if that decided.
        error: Option<EvalError>,
    },
    /// Rules allow it only after people have agreed, and they haven't.
    Approval {
        /// Each has an `approval`.
        rules: Arc<[Arc<RuleId>]>,
    },
    /// They have.
    Approved {
        /// The same.
        rules: Arc<[Arc<RuleId>]>,
    },
    /// No rule allowed it.
    NoPolicyMatch {
        /// The first rule that could have allowed it, but failed.
        failure: Option<(Arc<RuleId>, EvalError)>,
    },
    /// The rules cost too much to evaluate.
    PolicyBudget {
        /// Whose rules were being evaluated.
        origin: Arc<Origin>,
        /// The rule, if it wasn't one that says whether the policy is enforced.
        rule: Option<Arc<RuleId>>,
    },
    /// A gate is closed for the caller. No rule was asked.
    Gate(Gate),
}

impl From<Decision> for AccessDecision {
    fn from(decision: Decision) -> Self {
        let reason = match decision.reason {
            octelium_policy::Reason::NoPolicyMatch => {
                Reason::NoPolicyMatch { failure: decision.failure.map(|failure| (failure.rule, failure.error)) }
            }
            octelium_policy::Reason::PolicyMatch { rule, error } => Reason::PolicyMatch { rule, error },
            octelium_policy::Reason::Approval { rules } => Reason::Approval { rules },
            octelium_policy::Reason::BudgetExceeded { origin, rule } => Reason::PolicyBudget { origin, rule },
        };
        Self { is_allowed: decision.effect == Effect::Allow, reason }
    }
}

impl Reason {
    /// Whether a rule with `approval` has asked for it, or has failed.
    fn is_about_approval(&self) -> bool {
        match self {
            Self::PolicyMatch { rule, .. } => rule.approval.is_some(),
            reason => matches!(reason, Self::Approval { .. }),
        }
    }

    /// As the access log spells it.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Anonymous => "ANONYMOUS",
            Self::CorsPreflight => "CORS_PREFLIGHT",
            Self::ModelList => "MODEL_LIST",
            Self::ModelData => "MODEL_DATA",
            Self::McpHandshake => "MCP_HANDSHAKE",
            Self::PerResource => "PER_RESOURCE",
            Self::PolicyMatch { .. } => "POLICY_MATCH",
            Self::Approval { .. } => "APPROVAL_REQUIRED",
            Self::Approved { .. } => "APPROVED",
            Self::NoPolicyMatch { .. } => "NO_POLICY_MATCH",
            Self::PolicyBudget { .. } => "POLICY_BUDGET",
            Self::Gate(gate) => gate.name(),
        }
    }
}
