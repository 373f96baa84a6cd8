//! Makes a reading of each operation that an upstream may take a request for, so that rules are asked about all of them.

use octelium_actors::router::openapi::{self, Api};
use octelium_http::{Headers, normalized_name};
use octelium_openapi::{CANDIDATES_MAX, Candidate, Head};
use octelium_policy::{EvalError, OpenApiField, OwnedRequest, Value};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::{
    exchange::{Request, Target},
    inbound::readings::{self, Reading},
    respond::{Code, Rejection},
};

/// A decoded path in a form that isn't decoded once more.
pub(super) fn escaped(path: &str) -> String {
    const ESCAPE: &AsciiSet = &CONTROLS.add(b'%');
    utf8_percent_encode(path, ESCAPE).to_string()
}

/// The API of a request that may have candidates.
#[inline]
fn api_in_doubt(request: &Request) -> Option<&Api> {
    let api = request.route.as_ref()?.openapi.as_deref().filter(|_| request.protocol.follows_openapi())?;
    let is_certain = |found| {
        let target = (request.escaped_path(), request.query());
        with_head(api, target, &request.headers, |head| api.document.is_certain(head, found)) == Some(true)
    };
    (request.has_readings || !request.operation.is_some_and(is_certain)).then_some(api)
}

/// `None` outside the base path. `X_Name` counts as `X-Name`, as it does for many upstreams.
fn with_head<T>(
    api: &Api,
    (path, query): (&str, Option<&str>),
    all: &Headers,
    look: impl FnOnce(&Head<'_>) -> T,
) -> Option<T> {
    let headers = |name: &str| match all.has_nonstandard_names() {
        true => {
            let named = all.iter().filter(|(other, _)| normalized_name(other).eq(normalized_name(name.as_bytes())));
            named.map(|(_, value)| value).collect()
        }
        false => all.get_all(name).collect(),
    };
    Some(look(&Head { path: api.relative(path)?, query, headers: &headers }))
}

/// The request's other readings. Those without a candidate have its own operation. Limits count by the last.
pub(super) fn readings(request: &Request) -> Vec<(Reading, Option<Candidate>)> {
    let mut others = if request.has_readings { readings::others(request.path(), &request.target) } else { Vec::new() };
    if request.operation.is_some() && readings::has_both_commas(&request.target) {
        readings::add_decoded_commas(&mut others, request.path(), &request.target);
    }
    let Some(api) = api_in_doubt(request) else { return others.into_iter().map(|other| (other, None)).collect() };
    let written = Reading { path: request.path().to_owned(), target: request.target.clone() };
    let (mut all, mut room) = (Vec::new(), CANDIDATES_MAX + 1);
    for (number, reading) in [written].into_iter().chain(others).enumerate() {
        let path = if number == 0 { request.escaped_path().to_owned() } else { escaped(&reading.path) };
        let search = |head: &Head<'_>| api.document.candidates(&request.method, head, request.operation);
        let found = (room > 0).then(|| with_head(api, (&path, reading.target.query()), &request.headers, search));
        let mut found: Vec<_> = found.flatten().into_iter().flatten().take(room).map(Some).collect();
        room -= found.len();
        let unlikely = found.iter().flatten().filter(|candidate| !candidate.is_likely).count();
        if number > 0 || unlikely > 0 {
            found.insert(unlikely, None);
        }
        all.extend(found.into_iter().map(|candidate| (reading.clone(), candidate)));
    }
    all
}

/// Refuses a request with candidates that nobody would be asked about: there are too many, or an authorization server is told
/// of one operation in a header.
pub(super) fn check(request: &Request) -> Result<(), Rejection> {
    let all: Vec<_> = readings(request).into_iter().filter_map(|(_, candidate)| candidate).collect();
    let subrequests = request.route.iter().flat_map(|route| &route.subrequests);
    let mut rules = subrequests.flat_map(|all| all.authorizers.values()).flat_map(|config| &config.headers);
    let has_another = all.iter().any(|candidate| Some(candidate.operation) != request.operation);
    match all.len() > CANDIDATES_MAX || has_another && rules.any(|rules| rules.reads.operation) {
        true => Err(ambiguous()),
        false => Ok(()),
    }
}

pub(super) fn ambiguous() -> Rejection {
    let cause = "an upstream may take the request for another operation; send it as the OpenAPI document has it, \
        or name its parameter in `multiSegmentParameters`";
    Rejection::new(Code::PathInvalid, cause)
}

/// A member of `ctx.request.openapi` in the reading that has this target and candidate.
pub(super) fn member(
    request: &Request,
    target: &Target,
    candidate: &Candidate,
    field: OpenApiField,
) -> Result<Value, EvalError> {
    let api = request.route.as_ref().and_then(|route| route.openapi.as_deref()).ok_or(EvalError::Missing)?;
    let operation = &api.document.operations()[candidate.operation];
    if field != OpenApiField::Parameters {
        return openapi::member(operation, request.tool.as_ref().map_or("", |tool| &tool.service), field);
    }
    let headers = |name: &str| request.headers.get_all(name).collect();
    let parameters = operation.parameters(&Head { path: &candidate.path, query: target.query(), headers: &headers });
    Ok(Value::from_json(&parameters.map_err(|_| EvalError::Unread)?.into()))
}

/// The readings for the candidates of a recorded request, as far as its method and path tell them.
pub(crate) fn of_recorded(request: &OwnedRequest, api: &Api) -> Vec<OwnedRequest> {
    let Ok(method) = request.method.parse() else { return Vec::new() };
    let search = |head: &Head<'_>| api.document.candidates(&method, head, api.find(&method, &request.uri).ok());
    let found = with_head(api, (&request.uri, None), &Headers::new(), search).unwrap_or_default();
    let mcp_service = match octelium_policy::Request::openapi(request, OpenApiField::McpService) {
        Ok(Value::String(name)) => name,
        _ => "".into(),
    };
    let operations = found.iter().map(|candidate| &api.document.operations()[candidate.operation]);
    let reading = |operation| {
        let members =
            OpenApiField::ALL.iter().map(|(_, field)| (*field, openapi::member(operation, &mcp_service, *field)));
        OwnedRequest { openapi: members.collect(), other_readings: Vec::new(), ..request.clone() }
    };
    operations.filter(|operation| operation.variants().is_empty()).map(reading).collect()
}
