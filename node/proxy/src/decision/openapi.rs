//! Finds the operation of a request in its Service's OpenAPI document, shows it to rules, and checks the request against it
//! (`docs/src/openapi.md`).

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::Method;
use octelium_actors::router::{
    Access, Route,
    openapi::{self, Api},
};
use octelium_api::json::well_formed;
use octelium_http::{Detail, Headers};
use octelium_openapi::{Head, Miss, Operation};
use octelium_plugins::json_schema::refusal;
use octelium_policy::{EvalError, OpenApiField, Reads, Value};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::shadow::{Kind, Shadows, Verdict};
use crate::{
    Now, Proxy,
    exchange::{Caller, Exchange, Request, Target},
    identity::bearer,
    inbound::{body, readings},
    protocol::Protocol,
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
    /// The caller, who was authenticated at the tool's Service, if this one accepts it too.
    pub fn caller_at(&self, proxy: &Proxy, request: &Request, route: &Route) -> Result<Option<Caller>, Rejection> {
        if !matches!(request.protocol, Protocol::Http) || request.operation != Some(self.operation) {
            return Err(Rejection::new(
                Code::PathInvalid,
                "the tool's arguments lead to something else than its operation",
            ));
        }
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

/// Refuses a path that an upstream may take for another operation, if a check or a rule depends on which it is.
pub(crate) fn check_readings(request: &Request, api: &Api, reads: Reads) -> Result<(), Rejection> {
    /// What a decoded path has that `find` would decode once more.
    const ESCAPE: &AsciiSet = &CONTROLS.add(b'%');
    if api.is_shadow && !reads.operation {
        return Ok(());
    }
    let has_rival = |path: &str| {
        api.relative(path).is_some_and(|path| api.document.rivals(&request.method, path, request.operation))
    };
    let is_another = |decoded: &str| {
        let path = utf8_percent_encode(decoded, ESCAPE).to_string();
        api.find(&request.method, &path).is_ok_and(|other| Some(other) != request.operation) || has_rival(&path)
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
    let is_same = api.find(&request.method, target.path()).ok() == request.operation;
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
    proxy: &Proxy,
    exchange: &mut Exchange,
    route: &Arc<Route>,
    api: &Api,
) -> Result<(), Rejection> {
    if !api.is_shadow {
        return enforce(exchange, route, api).await;
    }
    let verdict = match check_head(&exchange.request, api) {
        Ok(None) => return Ok(()),
        Ok(Some(plan)) => match peek(exchange, route).await? {
            Some(bytes) => check_body(&exchange.request, api, plan, &bytes).await.err().map(Verdict::from),
            None => Some(Verdict::Unknown("the body is compressed, too large, or of unknown length".to_owned())),
        },
        Err(rejection) => Some(rejection.into()),
    };
    if let Some(verdict) = verdict {
        let name = exchange.request.operation().map(|(_, operation)| operation.id.clone()).unwrap_or_default();
        Shadows::of(proxy, exchange, route).note(Kind::OpenApi, name, verdict);
    }
    Ok(())
}

/// The same without regard to `isShadow`.
pub(crate) async fn enforce(exchange: &mut Exchange, route: &Route, api: &Api) -> Result<(), Rejection> {
    let Some(plan) = check_head(&exchange.request, api)? else { return Ok(()) };
    let bytes = body::decoded(exchange, route.body.bytes_max).await?;
    check_body(&exchange.request, api, plan, &bytes).await
}

/// The body, if it can be read without changing or refusing the request.
async fn peek(exchange: &mut Exchange, route: &Route) -> Result<Option<Bytes>, Rejection> {
    if exchange.outcome.effects.edits.applied(&exchange.request.headers).contains_key("content-encoding") {
        return Ok(None);
    }
    let body = std::mem::take(&mut exchange.request.body);
    exchange.request.body = body::buffer_for_retry(exchange, route, body).await?;
    let bytes = exchange.request.body.as_whole();
    bytes.iter().for_each(|bytes| exchange.request.body = octelium_http::Body::full(bytes.clone()));
    Ok(bytes)
}

/// Returns how to check the body, if it has to be.
fn check_head(request: &Request, api: &Api) -> Result<Option<usize>, Rejection> {
    let Some((_, operation)) = request.operation() else { return check_unknown(request, api).map(|()| None) };
    let target = (request.escaped_path(), request.query());
    with_head(api, target, &request.headers, |head| operation.check_head(head)).map_err(refusal)?;
    let mut types = request.headers.get_all("content-type");
    match (types.next(), types.next()) {
        (media_type, None) => operation.body_plan(media_type, !request.body.is_end()).map_err(refusal),
        _ => Err(Rejection::new(Code::MediaTypeMismatch, "the request has several Content-Type headers")),
    }
}

#[cold]
fn check_unknown(request: &Request, api: &Api) -> Result<(), Rejection> {
    // Documents don't list preflights, which an upstream may answer itself.
    let is_preflight =
        request.method == Method::OPTIONS && request.headers.contains_key("access-control-request-method");
    match api.find(&request.method, request.escaped_path()) {
        _ if api.allows_unknown || !matches!(request.protocol, Protocol::Http) => Ok(()),
        Err(Miss::Method { .. }) if is_preflight => Ok(()),
        Err(Miss::Method { allowed }) => {
            let allowed = allowed.iter().map(Method::as_str).collect::<Vec<_>>().join(", ");
            let cause = format!("the OpenAPI document has only {allowed} at this path");
            Err(Rejection::new(Code::MethodNotAllowed, cause).with_detail(Detail::Methods(allowed)))
        }
        _ => Err(Rejection::new(Code::OperationUnknown, "the OpenAPI document has no such path")),
    }
}

async fn check_body(request: &Request, api: &Api, plan: usize, bytes: &Bytes) -> Result<(), Rejection> {
    let (document, Some(number)) = (api.document.clone(), request.operation) else { return Ok(()) };
    let check = move |bytes: &[u8]| match (&document.operations()[number], bytes) {
        // A chunked body shows only now that it is empty.
        (operation, []) => operation.body_plan(None, false).map(drop),
        (operation, bytes) => operation.check_body(plan, &well_formed(bytes)),
    };
    body::inspect_json(request, bytes, check).await?.map_err(refusal)
}
