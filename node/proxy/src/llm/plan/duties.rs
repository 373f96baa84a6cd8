//! Which targets a call may not go to, although rules have allowed the name that it asks for.

use octelium_actors::{
    access::{self, Reason},
    router::{Route, aliases::Serving, models::Resolved},
};
use octelium_policy::Context;

use crate::{
    Now,
    decision::{approval, closed, context::RequestContext, in_flight},
    exchange::Exchange,
    inbound::body,
    respond::{Code, Rejection},
};

/// Refuses a model that is closed to the caller, or whose own rules the call doesn't meet. `asked` is the caller's name for it.
#[inline]
pub(super) fn check(exchange: &Exchange, route: &Route, asked: &str, model: &Resolved<'_>) -> Result<(), Rejection> {
    closed::check(exchange, &model.target.config)?;
    if !in_flight::reads(exchange.session(), route).models || route.is_first_target(asked, model) {
        return Ok(());
    }

    let of_caller = exchange.session().into_iter().flat_map(|it| it.user.policies.iter().chain(&it.policies));
    let is_selected = route.policies.iter().chain(of_caller).any(|policy| model.is_among(policy.selected_models()));
    if is_selected { decide_again(exchange, route, model) } else { Ok(()) }
}

/// Nobody is asked to approve a fallback, or a model that a plugin has chosen.
fn decide_again(exchange: &Exchange, route: &Route, model: &Resolved<'_>) -> Result<(), Rejection> {
    let request = &exchange.request;
    let session = exchange.session().map(AsRef::as_ref);
    let reads_map = in_flight::reads(exchange.session(), route).body_map;
    let reparsed = reads_map.then(|| body::reparse_map(request).ok().flatten()).flatten();
    let of_request = RequestContext::new(request, None).with_body_map(reparsed.as_ref());
    let context = octelium_actors::context_of(route, session, Some(&of_request), Now::at(request.started).unix_nanos);

    let decision =
        access::decide(route, session, &Context { service_view: Some(&Serving { route, model }), ..context });
    if approval::still_allows(request, &decision) {
        return Ok(());
    }
    let name = format!("{}/{}", model.target.provider, model.sent);
    let cause = match decision.reason {
        Reason::Approval { .. } => {
            format!("This call would go to `{name}`, which needs an approval. Ask for that model itself.")
        }
        _ => format!("This call would go to `{name}`, which policies don't allow you."),
    };
    Err(Rejection::new(Code::PromptDenied, cause))
}
