//! Finds the operation of a request in its Service's OpenAPI document, shows it to rules, and checks the request against it
//! (`docs/src/openapi.md`).

mod survey;
mod upload;

use std::{borrow::Cow, sync::Arc, time::Duration};

use http::Method;
use octelium_actors::router::{
    Access, Route,
    openapi::{self, Api},
};
use octelium_api::json::well_formed;
use octelium_http::{Detail, Headers};
use octelium_openapi::{Head, Mismatch, Miss, Multipart, Operation, Tolerance};
use octelium_plugins::json_schema::refusal;
use octelium_policy::{EvalError, OpenApiField, Reads, Value};

use super::candidates;
use crate::{
    Now, Proxy,
    entrance::Entrance,
    exchange::{Caller, Exchange, Request, Target},
    identity::bearer,
    inbound::{body, readings},
    respond::{Code, Rejection},
};

/// The call of a tool that has become a request.
#[derive(Default)]
pub(crate) struct Tool {
    /// The Service that the client has called, as `NAME.NAMESPACE`.
    pub service: String,
    /// The tool's name there.
    pub name: String,
    pub caller: Option<Caller>,
    /// The number of the operation that the tool stands for.
    pub operation: usize,
    /// How long to wait for a person's approval.
    pub patience: Duration,
}

impl Tool {
    /// Refuses a request that isn't for the tool's operation.
    pub fn check_operation(&self, request: &Request) -> Result<(), Rejection> {
        if !request.protocol.follows_openapi() || request.operation != Some(self.operation) {
            return Err(Rejection::new(
                Code::PathInvalid,
                "the tool's arguments lead to something other than its operation",
            ));
        }
        Ok(())
    }

    /// The caller, who was authenticated at the tool's Service, if this one accepts it too.
    pub fn caller_at(&self, proxy: &Proxy, request: &Request, route: &Route) -> Result<Option<Caller>, Rejection> {
        self.check_operation(request)?;
        if route.access != Access::Session {
            return Ok(None);
        }
        let anonymous = || Rejection::new(Code::Unauthenticated, "the Service of the tool is anonymous");
        let (mut caller, now) = (self.caller.clone().ok_or_else(anonymous)?, Now::read());
        if caller.session.bearer.is_some() {
            caller.session = bearer::renew(&caller.session, route, &proxy.views.sessions.issuers(), now)?;
        }
        route.check_session(&caller.session, now.unix)?;
        Ok(Some(caller))
    }
}

impl Request {
    /// Its operation, with the API that has it.
    #[inline]
    pub(crate) fn operation(&self) -> Option<(&Api, &Operation)> {
        let (number, api) = (self.operation?, self.route.as_ref()?.openapi.as_deref()?);
        Some((api, api.document.operations().get(number)?))
    }
}

/// The number of the operation. `target` is that of the request, or another reading of it.
#[inline]
pub(crate) fn find(request: &Request, target: &Target, api: &Api) -> Option<usize> {
    let found = api.find(&request.method, target.path()).ok()?;
    with_head(api, (target.path(), target.query()), &request.headers, |head| api.document.choose(found, head))
}

/// Refuses a path that an upstream may take for another operation, if a check or a rule depends on which it is.
pub(crate) fn check_readings(request: &Request, api: &Api, reads: Reads) -> Result<(), Rejection> {
    if reads.operation {
        candidates::check(request)?;
    }
    if api.is_shadow && !reads.operation {
        return Ok(());
    }
    // Only paths are compared here, so the first of several operations at one path stands for all.
    let found = match request.operation() {
        Some((_, operation)) if operation.variants().is_empty() => request.operation,
        _ => api.find(&request.method, request.escaped_path()).ok(),
    };
    let has_rival =
        |path: &str| api.relative(path).is_some_and(|path| api.document.rivals(&request.method, path, found));
    let is_another = |decoded: &str| {
        let path = candidates::escaped(decoded);
        api.find(&request.method, &path).is_ok_and(|other| Some(other) != found) || has_rival(&path)
    };
    let is_ambiguous = has_rival(request.escaped_path())
        || request.has_readings
            && (is_another(request.path())
                || readings::others(request.path(), &request.target).iter().any(|other| is_another(&other.path)));
    match is_ambiguous {
        true => Err(Rejection::new(Code::PathInvalid, "an upstream may take the path for that of another operation")),
        false => Ok(()),
    }
}

/// A member of `ctx.request.openapi`. `target` is that of the request, or another reading of it.
pub(crate) fn member(request: &Request, target: &Target, field: OpenApiField) -> Result<Value, EvalError> {
    let (api, operation) = request.operation().ok_or(EvalError::Missing)?;
    if field != OpenApiField::Parameters {
        return openapi::member(operation, request.tool.as_ref().map_or("", |tool| &tool.service), field);
    }
    let is_same = find(request, target, api) == request.operation;
    let path = if is_same { target.path() } else { request.escaped_path() };
    let parameters = with_head(api, (path, target.query()), &request.headers, |head| operation.parameters(head));
    Ok(Value::from_json(&parameters.map_err(|_| EvalError::Unread)?.into()))
}

fn with_head<T>(api: &Api, (path, query): (&str, Option<&str>), all: &Headers, look: impl FnOnce(&Head<'_>) -> T) -> T {
    let headers = |name: &str| all.get_all(name).collect();
    look(&Head { path: api.relative(path).unwrap_or(path), query, headers: &headers })
}

/// Checks an allowed request against the document. Others must not learn what that has.
pub(crate) async fn validate(
    entrance: Entrance<'_>,
    exchange: &mut Exchange,
    route: &Arc<Route>,
    api: &Arc<Api>,
) -> Result<(), Rejection> {
    if !api.is_shadow {
        return enforce(exchange, route, api).await;
    }
    let Some(proxy) = entrance.for_effect("the shadow check against the OpenAPI document") else { return Ok(()) };
    Box::pin(survey::record(proxy, exchange, route, api)).await
}

/// The same without regard to `isShadow`.
async fn enforce(exchange: &mut Exchange, route: &Route, api: &Arc<Api>) -> Result<(), Rejection> {
    let request = &exchange.request;
    let Some(number) = request.operation else { return check_unknown(request, api) };
    let (operation, tolerance) = (&api.document.operations()[number], api.tolerance(number));
    let content_type = content_type(request)?;
    let Some(plan) = check_head(request, api, operation, content_type, tolerance).map_err(refusal)? else {
        return Ok(());
    };
    if Operation::is_multipart(plan) {
        let form = Multipart::new(plan, content_type.unwrap_or_default()).map(Box::new).map_err(refusal)?;
        return Box::pin(upload::check(exchange, route, api.clone(), number, form)).await;
    }
    let bytes = body::decoded(exchange, route.body.bytes_max).await?;
    if bytes.len() <= body::INLINE_BYTES_MAX {
        return check_body(operation, plan, &bytes, tolerance).map_err(refusal);
    }
    let api = api.clone();
    let check = move |bytes: &[u8]| check_body(&api.document.operations()[number], plan, bytes, api.tolerance(number));
    Box::pin(body::inspect_json(&exchange.request, &bytes, check)).await?.map_err(refusal)
}

fn content_type(request: &Request) -> Result<Option<&[u8]>, Rejection> {
    let mut types = request.headers.get_all("content-type");
    match (types.next(), types.next()) {
        (media_type, None) => Ok(media_type),
        _ => Err(Rejection::new(Code::MediaTypeMismatch, "the request has several Content-Type headers")),
    }
}

fn is_compressed(exchange: &Exchange) -> bool {
    exchange.outcome.effects.edits.applied(&exchange.request.headers).contains_key("content-encoding")
}

/// Returns how to check the body, if it has to be.
fn check_head(
    request: &Request,
    api: &Api,
    operation: &Operation,
    content_type: Option<&[u8]>,
    tolerance: &Tolerance,
) -> Result<Option<usize>, Mismatch> {
    let target = (request.escaped_path(), request.query());
    with_head(api, target, &request.headers, |head| operation.check_head_with(head, tolerance))?;
    operation.body_plan_with(content_type, !request.body.is_end(), tolerance)
}

#[cold]
fn check_unknown(request: &Request, api: &Api) -> Result<(), Rejection> {
    // Documents don't list preflights, which an upstream may answer itself.
    let is_preflight =
        request.method == Method::OPTIONS && request.headers.contains_key("access-control-request-method");
    match api.find(&request.method, request.escaped_path()) {
        _ if api.allows_unknown || !request.protocol.follows_openapi() => Ok(()),
        Err(Miss::Method { .. }) if is_preflight => Ok(()),
        Err(Miss::Method { allowed }) => {
            let allowed = allowed.iter().map(Method::as_str).collect::<Vec<_>>().join(", ");
            let cause = format!("the OpenAPI document has only {allowed} at this path");
            Err(Rejection::new(Code::MethodNotAllowed, cause).with_detail(Detail::Methods(allowed)))
        }
        Ok(_) => Err(Rejection::new(
            Code::OperationUnknown,
            "each operation at this path requires a header or a query parameter that the request lacks",
        )),
        _ => Err(Rejection::new(Code::OperationUnknown, "the OpenAPI document has no such path")),
    }
}

fn check_body(operation: &Operation, plan: usize, bytes: &[u8], tolerance: &Tolerance) -> Result<(), Mismatch> {
    // A chunked body shows only now that it is empty.
    if bytes.is_empty() {
        return operation.body_plan_with(None, false, tolerance).map(drop);
    }
    // The parser refuses half of a surrogate pair, which servers take.
    operation.check_body_with(plan, bytes, tolerance).or_else(|mismatch| match well_formed(bytes) {
        Cow::Owned(repaired) => operation.check_body_with(plan, &repaired, tolerance),
        Cow::Borrowed(_) => Err(mismatch),
    })
}
