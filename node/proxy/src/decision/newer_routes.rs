//! Keeps a request from reading routes that are older than its Session.
//!
//! A request loads the routes first. Its Session can be from a later state: the views are published separately, a lagging node
//! catches up for a token that it doesn't know, and plugins may wait before it is known. The caller would then have its new rights without
//! the guards, limits and Budgets that came before them. Policies are asked again when a view arrives, but these are not.

use std::{sync::Arc, time::Duration};

use octelium_actors::router::{Route, Routes};
use octelium_http::Detail;
use tokio::time::timeout;

use crate::{
    Proxy,
    exchange::{Exchange, Request},
    inbound::routed,
    protocol,
    respond::{Code, Rejection},
};

const LOADED_WITHIN: Duration = Duration::from_secs(10);

/// Whether the caller's Session is newer than the request's routes.
#[inline]
pub fn are_needed(exchange: &Exchange) -> bool {
    session_index(exchange) > exchange.request.routes_index
}

#[inline]
fn session_index(exchange: &Exchange) -> u64 {
    exchange.session().map_or(0, |session| session.index)
}

/// Waits for routes that are at least as new as the caller's Session.
///
/// # Errors
/// If they take too long to compile.
pub async fn load(proxy: &Proxy, exchange: &Exchange) -> Result<Arc<Routes>, Rejection> {
    let reached = timeout(LOADED_WITHIN, proxy.views.routes.reached(session_index(exchange))).await;
    reached.map_err(|_| refusal("this node is slow to load the latest changes"))?;
    Ok(proxy.routes())
}

/// Whether a stage edits the head of this Service's requests before their Session is known. Others are spared the copy until then.
#[inline]
pub(crate) fn needs_early_copy(route: &Route) -> bool {
    protocol::service::edits_heads(route)
        || !route.egress.is_empty()
        || route.subrequests.is_some()
        || route.authentication.as_ref().is_some_and(|block| !block.key_parameters.is_empty())
}

/// Keeps the request's head for [`restore_head`], unless it has an earlier one.
#[inline(never)]
pub(crate) fn keep_head(exchange: &mut Exchange) {
    exchange.outcome.head.get_or_insert_with(|| Box::new(exchange.request.copy()));
}

/// Undoes the admission of a request whose body hasn't been read. One that shows no credential may have no head kept.
pub fn restore_head(exchange: &mut Exchange) {
    let request = &mut exchange.request;
    if let Some(mut head) = exchange.outcome.head.take() {
        std::mem::swap(&mut head.body, &mut request.body);
        std::mem::swap(&mut head.interims, &mut request.interims);
        std::mem::swap(&mut head.timeline, &mut request.timeline);
        head.permit = request.permit.take();
        *request = *head;
    }
    request.operation = None;
    exchange.outcome.decision = None;
    exchange.guard = None;
    exchange.caller = None;
}

/// How a request goes on with newer routes.
pub(crate) enum Next<'r> {
    /// Its Service is the same in them.
    Proceed,
    /// It is as before its admission, and needs that again. `found` is its Service, if a Gateway's route has chosen that.
    AdmitAgain { found: Option<&'r Arc<Route>> },
}

/// Gives these routes to a request that was admitted at `began`.
///
/// # Errors
/// If its Service has changed, and its admission can't be repeated.
pub(crate) fn adopt<'r>(
    exchange: &mut Exchange,
    began: &Route,
    routes: &'r Arc<Routes>,
) -> Result<Next<'r>, Rejection> {
    let is_repeated = exchange.outcome.newer_routes.replace(routes.clone()).is_some();
    let request = &mut exchange.request;
    request.routes_index = routes.index;
    if has_same_service(request, routes) {
        return Ok(Next::Proceed);
    }

    let service = service_in(request, routes).ok_or_else(changed)?;
    // What plugins have done can't be undone, and neither can a Gateway's choice or the decoding of gRPC-Web. An anonymous route
    // edits the head without a copy, which most of its requests would never need.
    let has_effects = !(began.pre_auth.is_empty() && began.pre_auth_shadows.is_empty()) || began.is_anonymous_variant();
    let is_rerouted = request.routed.is_some() && !(request.is_handed_over() && has_same_match(request, routes));
    if is_repeated || has_effects || is_rerouted || service.mode != began.mode {
        return Err(changed());
    }

    restore_head(exchange);
    exchange.request.route = Some(service.clone());
    service.check_served()?;
    Ok(Next::AdmitAgain { found: exchange.request.routed.is_some().then_some(service) })
}

/// Lets a request keep its routes although it has got a newer Session since its admission.
///
/// # Errors
/// If its Service or the caller's Budgets have changed meanwhile.
pub(crate) async fn check_unchanged(proxy: &Proxy, exchange: &mut Exchange) -> Result<(), Rejection> {
    let request = &exchange.request;
    let routes = load(proxy, exchange).await?;
    let lacks_budgets = exchange.session().zip(request.route.as_ref()).is_some_and(|(session, route)| {
        let may_meter = routes.may_meter(route) || request.protocol.is_metered();
        may_meter && routes.budgets.has_newer(request.routes_index, session, route)
    });
    if lacks_budgets || !has_same_service(request, &routes) {
        return Err(changed());
    }

    exchange.request.routes_index = session_index(exchange);
    Ok(())
}

fn service_in<'r>(request: &Request, routes: &'r Routes) -> Option<&'r Arc<Route>> {
    match request.routed {
        Some(_) => routed::current(request, routes).ok(),
        None => routes.route(request.service_host()),
    }
}

fn has_same_service(request: &Request, routes: &Routes) -> bool {
    let both = service_in(request, routes).zip(request.route.as_ref());
    both.is_some_and(|(now, began)| now.anonymous_variants().chain([now]).any(|one| Arc::ptr_eq(one, began)))
        && has_same_match(request, routes)
}

/// Whether the Gateway's route that has matched is unchanged, if there is one.
fn has_same_match(request: &Request, routes: &Routes) -> bool {
    let is_current =
        |began: &Route| routes.routed.get(&began.reference.name).is_some_and(|now| std::ptr::eq(&**now, began));
    request.matched().is_none_or(|(began, _)| is_current(began))
}

fn changed() -> Rejection {
    refusal("the Service or its Budgets have changed together with the caller's Session")
}

fn refusal(cause: &str) -> Rejection {
    let advice = "This node was still loading a change. Send the request again.";
    Rejection::new(Code::ViewTooOld, cause).with_detail(Detail::Advice(advice.to_owned()))
}
