//! Gates in their order, then policies; nothing allows by default.

use std::{cell::RefCell, sync::Arc};

use octelium_actors::{
    plans::{Plans, policies_of},
    router::{Access, Route},
    sessions::{SessionEntry, gate},
    subject,
};
use octelium_policy::{Context, Effect, decide};

use super::{
    context::RequestContext,
    decision::{AccessDecision, Reason},
};

thread_local! {
    /// The plans of this thread's recent callers: what of their policies is left to decide for each request.
    static PLANS: RefCell<Plans> = RefCell::default();
}

/// The decision for an anonymous Service.
pub const ANONYMOUS: AccessDecision = AccessDecision { is_allowed: true, reason: Reason::Anonymous };

/// Decides about a request whose caller is known (or needn't be).
pub fn decide_request(
    session: Option<&Arc<SessionEntry>>,
    route: &Arc<Route>,
    context: &RequestContext<'_>,
    now_unix_nanos: i64,
) -> AccessDecision {
    use octelium_policy::Request;
    if route.access == Access::Anonymous {
        return ANONYMOUS;
    }
    if let Some(session) = session
        && let Some(gate) = gate::closed_for_request(session, route.is_public, &route.reference.name, context.grpc())
    {
        return AccessDecision { is_allowed: false, reason: Reason::Gate(gate) };
    }
    let seen = octelium_actors::context_of(route, session.map(AsRef::as_ref), Some(context), now_unix_nanos);
    PLANS.with_borrow_mut(|plans| plans.decide(route, session, &seen)).into()
}

/// Decides an allowed request again, with `ctx.upstream` set to the connected Session that would serve it.
pub fn allows_upstream(
    session: Option<&Arc<SessionEntry>>,
    route: &Route,
    context: &RequestContext<'_>,
    upstream: &SessionEntry,
    now_unix_nanos: i64,
) -> bool {
    let (session, upstream) = (session.map(AsRef::as_ref), subject::upstream_of(upstream));
    let seen = octelium_actors::context_of(route, session, Some(context), now_unix_nanos);
    // Without a plan, which has taken `ctx.upstream` for missing.
    let policies = policies_of(route, session).into_iter().map(AsRef::as_ref);
    route.access == Access::Anonymous
        || decide(policies, &Context { upstream: Some(&upstream), ..seen }).effect == Effect::Allow
}
