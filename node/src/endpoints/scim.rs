//! Hands the calls of providers' SCIM clients to the control plane.

use bytes::Bytes;
use http::{StatusCode, header};
use octelium_actors::access::ANONYMOUS;
use octelium_control::scim::{BODY_BYTES_MAX, Fault};
use octelium_http::{Body, CollectError, Response};
use octelium_proxy::{
    BUILT_IN_TIMEOUT, Proxy,
    exchange::Exchange,
    identity::browser::LoginStep,
    respond::{self, Code, Rejection},
};
use tokio::time::timeout;
use tracing::{Instrument, info_span};

use super::control::{ControlEndpoints, client_of};
use crate::telemetry::own;

pub(crate) async fn answer(
    endpoints: &ControlEndpoints,
    proxy: &Proxy,
    exchange: &mut Exchange,
) -> Result<Response, Rejection> {
    exchange.outcome.login = Some(Box::new(LoginStep { step: "scim", ..LoginStep::default() }));
    proxy.view_age.check()?;
    let fault = match call(endpoints, exchange).await {
        Ok(response) => {
            exchange.outcome.decision = Some(ANONYMOUS);
            return Ok(response.map(Body::full).into());
        }
        Err(fault) => fault,
    };
    let code = match fault.status.as_u16() {
        401 => Code::Unauthenticated,
        404 | 501 => Code::NotFound,
        405 => Code::MethodNotAllowed,
        413 => Code::BodyTooLarge,
        429 => Code::RateLimited,
        503 => Code::ControlUnavailable,
        _ => Code::LoginFailed,
    };
    let mut response: Response = fault.response().map(Body::full).into();
    response.headers.try_append(&respond::ERROR, code.text().as_bytes());
    response.headers.try_append(&respond::DECISION, exchange.request.id.to_string().as_bytes());
    exchange.outcome.login.get_or_insert_default().reason = fault.kind;
    exchange.outcome.decision = None;
    exchange.outcome.rejection = Some(Rejection::new(code, fault.cause.unwrap_or(fault.detail)));
    Ok(response)
}

async fn call(endpoints: &ControlEndpoints, exchange: &mut Exchange) -> Result<http::Response<Bytes>, Fault> {
    if !exchange.request.peer.is_https {
        return Err(Fault::new(StatusCode::FORBIDDEN, "", "SCIM needs HTTPS"));
    }
    let (request, client) = (&exchange.request, client_of(exchange));
    let authorization = request.headers.get(header::AUTHORIZATION).unwrap_or_default();
    // Before the body is read, so that a stranger can't make us buffer.
    let call = endpoints.control().scim_call(request.path(), authorization, &client).await?;
    call.provider().clone_into(&mut exchange.outcome.login.get_or_insert_default().provider);
    let body = std::mem::take(&mut exchange.request.body);
    let body = match timeout(BUILT_IN_TIMEOUT, body.collect(BODY_BYTES_MAX)).await {
        Ok(Ok(body)) => body,
        Ok(Err(CollectError::TooLarge)) => {
            let detail = format!("the body has more than {} MiB; send members with PATCH", BODY_BYTES_MAX >> 20);
            return Err(Fault::new(StatusCode::PAYLOAD_TOO_LARGE, "", detail));
        }
        _ => return Err(Fault::new(StatusCode::BAD_REQUEST, "invalidSyntax", "the body is incomplete")),
    };
    let request = &exchange.request;
    let span = own::within(&request.trace, info_span!(parent: None, "scim"));
    let answer = call.answer(request.method.clone(), request.query().unwrap_or_default().to_owned(), body);
    let answered = endpoints.run(!request.method.is_safe(), answer.instrument(span)).await;
    answered.map_err(|error| Fault::new(StatusCode::SERVICE_UNAVAILABLE, "", error.to_string()))?
}
