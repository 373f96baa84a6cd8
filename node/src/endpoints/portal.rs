//! Hands the domain's pages to the portal, on the control runtime.

use std::rc::Rc;

use bytes::Bytes;
use http::Method;
use octelium_actors::{access::ANONYMOUS, router::Routes};
use octelium_control::{Control, login::Reason, user_tokens::CALLBACK_PREFIX};
use octelium_http::{Body, Response};
use octelium_portal::{
    self as portal,
    console::{api::Api, entrance},
    gateway::Gateway,
};
use octelium_proxy::{
    Proxy,
    built_in::Notice,
    exchange::{Caller, Exchange},
    identity::browser::LoginStep,
    respond::{self, Code, Rejection},
};
use tracing::{Instrument, info_span};

use super::{
    console::Calls,
    control::{ControlEndpoints, FORM_BYTES_MAX, client_of, read_form},
    manual, playground,
};
use crate::telemetry::own;

/// Whether it is a path of the console, the manual or public documentation. These are there even if no log-in is offered, unless a
/// Service has the domain.
pub fn serves_without_login(path: &str, routes: &Routes) -> bool {
    let is_page = || entrance::is_path(path) || manual::is_path(path) || portal::is_public_documentation(path, routes);
    routes.route(&routes.domain).is_none() && (is_page() || portal::asset(path).is_some())
}

pub(crate) async fn answer(
    endpoints: &ControlEndpoints,
    proxy: &Rc<Proxy>,
    exchange: &mut Exchange,
) -> Result<Response, Rejection> {
    exchange.outcome.decision = Some(ANONYMOUS);
    let is_console = entrance::is_path(exchange.request.path());
    if is_console || exchange.request.path().starts_with("/assets/console.") {
        // Like other calls of the control API, it then stays out of the traffic that it shows.
        exchange.request.route = proxy.routes().api.clone();
    }
    if let Some(asset) = portal::asset(exchange.request.path()) {
        return Ok(asset.map(Body::full).into());
    }
    proxy.view_age.check()?;
    let is_post = exchange.request.method == Method::POST;
    let (api, calls) = Api::channel();
    let (gateway, questions) = Gateway::channel(exchange.request.peer.is_tls);
    let request = portal::Request {
        body: if is_post { read_any_form(endpoints, exchange).await? } else { Bytes::new() },
        method: exchange.request.method.clone(),
        path: exchange.request.path().to_owned(),
        query: exchange.request.query().unwrap_or_default().to_owned(),
        headers: exchange.request.headers.to_map(),
        is_https: exchange.request.peer.is_https,
        client: client_of(exchange),
        decision: exchange.request.id.to_string(),
        api,
        gateway,
    };
    let is_update = is_console && entrance::is_update(&request.method, &request.headers);
    let span = own::within(&exchange.request.trace, info_span!(parent: None, "portal"));
    let is_change = is_post || request.path == "/callback" || request.path.starts_with(CALLBACK_PREFIX);
    let answering = endpoints.run(is_change, portal::answer(endpoints.control().logins(), request).instrument(span));
    let console = Calls { endpoints, proxy, page: &exchange.request, is_update };
    let lists = Box::pin(playground::serve(proxy, &exchange.request, questions));
    let (answer, (), ()) = tokio::join!(answering, Box::pin(console.serve(calls)), lists);
    let portal::Answer { response, cookies, step, provider, session, refusal, play } =
        answer.map_err(|error| Rejection::new(Code::ControlUnavailable, error.to_string()))?;
    exchange.outcome.is_unrecorded = is_update && response.status().is_success() && session.is_some();
    exchange.caller = session.and_then(|session| Some(Caller { token: *session.tokens.first()?, session }));
    let reason = refusal.as_ref().map_or("", |refusal| refusal.reason.text());
    exchange.outcome.login = Some(Box::new(LoginStep { step, provider, reason, cookies, page: None }));
    if let Some(play) = play {
        return Ok(Box::pin(playground::play(proxy, &exchange.request, *play)).await);
    }
    let mut response: Response = response.map(Body::full).into();
    if let Some(refusal) = refusal {
        let code = if refusal.reason == Reason::NotFound { Code::NotFound } else { Code::LoginFailed };
        response.headers.try_append(&respond::ERROR, code.text().as_bytes());
        response.headers.try_append(&respond::DECISION, exchange.request.id.to_string().as_bytes());
        exchange.outcome.decision = None;
        exchange.outcome.rejection = Some(Rejection::new(code, refusal.to_string()));
    }
    Ok(response)
}

async fn read_any_form(endpoints: &ControlEndpoints, exchange: &mut Exchange) -> Result<Bytes, Rejection> {
    let is_large = entrance::takes_large_form(exchange.request.path()) && {
        let asking = entrance::is_logged_in(endpoints.control().logins(), exchange.request.headers.to_map());
        endpoints.run(false, asking).await.unwrap_or_default()
    };
    read_form(exchange, if is_large { entrance::LARGE_FORM_BYTES_MAX } else { FORM_BYTES_MAX }).await
}

pub fn notice(control: &Control, notice: Notice<'_>, decision: &str) -> Response {
    let logins = control.logins();
    let page = match notice {
        Notice::Denied { session, url, is_blocked } => portal::denied(&logins, session, url, is_blocked, decision),
        Notice::FormNotSent { login_url, code } => portal::form_not_sent(&logins, login_url, code, decision),
        Notice::CookiesBlocked => portal::refused(&logins, Reason::CookiesBlocked, decision),
        Notice::InvalidLink => portal::refused(&logins, Reason::Invalid, decision),
    };
    page.map(Body::full).into()
}
