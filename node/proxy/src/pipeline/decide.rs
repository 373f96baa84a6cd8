//! The stage that decides a request, and chooses its configuration and its plugins.

use std::sync::Arc;

use octelium_actors::{
    access::{self, AccessDecision},
    router::{EffectiveConfig, Route},
};
use octelium_plugins::Selected;
use octelium_policy::{Context, Reads, Unknown};

use crate::{
    Now, RouteContext,
    decision::{approval, authorize, configure, context::RequestContext, in_flight, marks, shadow},
    entrance::Rehearsal,
    exchange::Exchange,
    inbound::{body, compress},
    observe::access_log::capture,
    plugins, protocol,
    respond::{Code, Rejection},
    upstream::header_rules::{self, EvaluatedHeaders},
};

/// What rules and expressions say of a request. One that can't go on has no configuration.
pub(crate) struct Decided {
    pub decision: AccessDecision,
    pub config: Result<Option<Arc<EffectiveConfig>>, Rejection>,
    headers: Result<EvaluatedHeaders, Rejection>,
    /// The plugins that it passes.
    pub selected: Result<Vec<Selected>, Rejection>,
}

/// Gates, then policies, then which configuration: all on the same request.
#[inline(always)]
pub(crate) fn decide(cx: RouteContext<'_>, exchange: &Exchange, now: Now) -> Decided {
    let RouteContext { proxy, route, .. } = cx;
    if let Some(config) = configure::settled(exchange, route) {
        let config = Ok(Some(config.clone()));
        let headers = Ok(EvaluatedHeaders::default());
        return Decided { decision: access::ANONYMOUS, config, headers, selected: Ok(Vec::new()) };
    }
    let context = RequestContext::new(&exchange.request, None);
    let mut session = exchange.session().map(AsRef::as_ref);
    let mut seen = octelium_actors::context_of(route, session, Some(&context), now.unix_nanos);
    let decision = authorize::decide(route, exchange.session(), &seen);
    // At an anonymous route, only rules know the caller.
    if session.take_if(|_| route.is_anonymous_variant()).is_some() {
        seen = octelium_actors::context_of(route, None, Some(&context), now.unix_nanos);
    }
    let choose = || configure::choose(route, &seen, &proxy.generated_configs);
    let goes_on = decision.is_allowed || approval::can_ask(exchange, &decision);
    let config = if goes_on { protocol::chosen(&exchange.request).unwrap_or_else(choose) } else { Ok(None) };
    let (headers, selected) = match &config {
        Ok(Some(config)) => {
            (header_rules::evaluate(config, &seen), plugins::select(&config.plugins, route, session, &seen))
        }
        _ => (Ok(EvaluatedHeaders::default()), Ok(Vec::new())),
    };
    Decided { decision, config, headers, selected }
}

/// Decides, and refuses the request or notes what the later stages need. Returns the plugins that it passes.
#[inline]
pub(super) fn enforce(
    cx: RouteContext<'_>,
    exchange: &mut Exchange,
    reads: Reads,
    now: Now,
) -> Result<Vec<Selected>, Rejection> {
    let RouteContext { proxy, route, .. } = cx;
    let Decided { decision, config, headers, selected } = decide(cx, exchange, now);
    proxy.views.last_uses.note(route, exchange.disclosed_session().map(AsRef::as_ref), &decision, now.unix);
    if reads.shadows {
        shadow::rules::compare(proxy, exchange, route, &decision, now);
    }
    // The rest may take long, and others need the room.
    body::drop_map(exchange);
    match approval::can_ask(exchange, &decision) {
        true => approval::demand(exchange, decision),
        false => authorize::enforce(exchange, decision)?,
    }
    let config = config?;
    if let Some(config) = config.as_ref().filter(|_| proxy.access_log.is_on()) {
        capture::request(exchange, config);
    }
    exchange.outcome.config = config;
    exchange.outcome.headers = headers?;
    compress::request(exchange);
    let selected = selected?;
    if exchange.outcome.config.is_none() {
        return Err(configure::missing(route));
    }
    Ok(selected)
}

/// Stands in for [`enforce`]. The control plane asks the rules, since a question may leave out what they read. For the same
/// reason, the result of an expression counts only if it has read nothing unknown.
#[cold]
pub(super) fn assume_allowed(
    rehearsal: &Rehearsal<'_>,
    exchange: &mut Exchange,
    route: &Route,
) -> Result<Vec<Selected>, Rejection> {
    rehearsal.reach_rules(exchange);
    let seen = rehearsal.seen.borrow();
    let unknown = Unknown::new(seen.unknown.clone());
    let session = exchange.caller.as_ref().filter(|_| !route.is_anonymous_variant()).map(|caller| &*caller.session);
    let context = octelium_actors::context_of(route, session, Some(&seen.request), rehearsal.question.now_unix_nanos);
    let claims = rehearsal.question.claims.as_ref().map_or(context.claims, |claims| Some(claims));
    let context = Context { unknown: Some(&unknown), claims, ..context };

    let chosen = configure::choose(route, &context, rehearsal.means.generated);
    if !unknown.take_met().is_empty() {
        return Ok(Vec::new());
    }
    let config = protocol::chosen(&exchange.request).unwrap_or(chosen)?.ok_or_else(|| configure::missing(route))?;
    let config = exchange.outcome.config.insert(config);

    let headers = header_rules::evaluate(config, &context);
    let selected = headers.and_then(|_| plugins::select(&config.plugins, route, session, &context));
    if unknown.take_met().is_empty() { selected } else { Ok(Vec::new()) }
}

/// Decides again with the approved request's headers, so that those of its repeat choose no plugin and reach no expression.
pub(super) async fn enforce_approved(
    cx: RouteContext<'_>,
    exchange: &mut Exchange,
    approved: &EffectiveConfig,
) -> Result<(Arc<EffectiveConfig>, Vec<Selected>), Rejection> {
    let has_body = exchange.request.buffered.as_ref().is_some_and(|body| !body.is_empty());
    if has_body && in_flight::reads(exchange.session(), cx.route).body_map {
        let reservation = body::reserve(&exchange.request);
        body::parse_late(&mut exchange.request, reservation).await?;
    }
    if in_flight::reads(exchange.session(), cx.route).mark_rules {
        marks::prepare(cx.proxy, exchange, cx.route).await?;
    }
    let Decided { decision, config, headers, selected } = decide(cx, exchange, Now::read());
    body::drop_map(exchange);
    if !approval::still_allows(&exchange.request, &decision) {
        authorize::enforce(exchange, decision)?;
    }
    let config = config?.filter(|config| config.name == approved.name).ok_or_else(|| {
        let cause = "The approved request would now go elsewhere. Reject its approval, and send it again.";
        Rejection::new(Code::ApprovalUnavailable, cause)
    })?;
    if cx.proxy.access_log.is_on() {
        capture::request(exchange, &config);
    }
    exchange.outcome.config = Some(config.clone());
    exchange.outcome.headers = headers?;
    Ok((config, selected?))
}
