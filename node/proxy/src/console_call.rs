//! Admits the calls of the control API that the console makes for a browser.

use std::sync::Arc;

use octelium_actors::{context_of, router::Route};
use octelium_api::name::API_NAMESPACE;
use octelium_policy::Grpc;

use super::{
    Now, Proxy,
    decision::{authorize, context::RequestContext},
    exchange::{Caller, Exchange, Request},
    identity::authenticate,
    respond::{Code, Rejection},
};

/// The exchange of a call of the method at `path`. Rules see it as a gRPC call from the browser that has sent `page`.
pub fn exchange(proxy: &Proxy, page: &Request, path: &str) -> Exchange {
    let routes = proxy.routes();
    let mut request = Request {
        id: proxy.next_id(),
        started: Now::read().time,
        method: http::Method::POST,
        host: format!("{API_NAMESPACE}.{}", routes.domain),
        decoded_path: None,
        target: path.to_owned().into(),
        has_readings: false,
        route: routes.api.clone(),
        ..page.copy()
    };
    authorize::hide_credentials(&mut request, &proxy.token_verifier, &routes);
    Exchange { epoch: proxy.in_flight.epoch(), ..Exchange::child(request, None) }
}

/// Decides it by the gates and policies of a Session, as [`authorize::api_call`] does. It doesn't count as a use of that Session.
///
/// # Errors
/// [`Code::Denied`] if the Session may not call it; another code if the Session or its token has ended.
pub fn admit(
    proxy: &Proxy,
    exchange: &mut Exchange,
    api: &Arc<Route>,
    method: Grpc<'_>,
    (session, token): (u128, u128),
    now: Now,
) -> Result<(), Rejection> {
    let entry = proxy.views.sessions.get(session).ok_or("the Session is gone");
    let found = entry.and_then(|entry| authenticate::check(entry, token, now.unix));
    let (session, token) = found.map_err(|cause| Rejection::new(Code::Unauthenticated, cause))?;
    exchange.caller = Some(Caller { session: session.clone(), token });
    let decision = {
        let request = RequestContext::new(&exchange.request, Some(method));
        authorize::decide(api, Some(&session), &context_of(api, Some(&*session), Some(&request), now.unix_nanos))
    };
    authorize::enforce(exchange, decision)
}
