//! Writes records in the form of `AccessLog` of the resource model, with some members beside it that it lacks.

use http::Version;
use octelium_actors::sessions::Gate;
use octelium_api::Reference;
use octelium_http::Headers;
use octelium_http1::MalformedRequest;
use octelium_policy::{EvalError, Origin, RuleId};

use super::{json::Json, timestamp::Timestamp};
use crate::{
    Now,
    decision::{AccessDecision, Reason},
    exchange::{Exchange, Id, Peer},
    grpc::{
        self,
        status::{CANCELLED, OK},
    },
    respond::Code,
    response_guard::ResponseSummary,
    trace::Trace,
};

/// The longest cause that is written: it may repeat what a caller sent.
const CAUSE_BYTES_MAX: usize = 1024;

/// Writes the record of an exchange.
pub fn exchange(buffer: &mut Vec<u8>, exchange: &Exchange, response: &ResponseSummary) {
    let json = &mut Json(buffer);
    let started = Timestamp(exchange.request.started);
    let route = exchange.request.route.as_deref();
    let session = exchange.session().map(AsRef::as_ref);

    head(json, exchange.request.id, started);
    optional(json, ",\"actorRef\":", session.map(|session| &session.reference));
    optional(json, ",\"targetRef\":", route.map(|route| &route.reference));
    json.raw("},\"entry\":{\"common\":{\"startedAt\":");
    json.time(started);
    json.raw(",\"endedAt\":");
    json.time(Timestamp(Now::read().time));
    let is_allowed = exchange.outcome.decision.as_ref().is_some_and(|decision| decision.is_allowed);
    json.raw(if is_allowed { ",\"status\":\"ALLOWED\"" } else { ",\"status\":\"DENIED\"" });
    if let Some(route) = route {
        json.raw(",\"mode\":");
        json.text(route.mode.as_str_name());
    }
    json.raw(",\"isPublic\":");
    json.boolean(route.is_some_and(|route| route.is_public));
    json.raw(",\"isAnonymous\":");
    json.boolean(route.is_some_and(|route| route.access != octelium_actors::router::Access::Session));
    if let Some(decision) = &exchange.outcome.decision {
        reason(json, decision);
    }
    optional(json, ",\"sessionRef\":", session.map(|session| &session.reference));
    optional(json, ",\"userRef\":", session.map(|session| &session.user.reference));
    optional(json, ",\"serviceRef\":", route.map(|route| &route.reference));
    optional(json, ",\"namespaceRef\":", route.map(|route| &route.namespace));
    json.raw("},\"info\":{");
    let is_call = exchange.request.grpc.is_some();
    if is_call {
        begin_call(json, exchange, response);
    }
    json.raw("\"http\":{");
    request(json, exchange);
    if let Some(code) = response.status {
        json.raw(",\"response\":{\"code\":");
        json.number(code.into());
        json.raw(",\"bodyBytes\":");
        json.number(response.body_bytes);
        if let Some(content_type) = &response.content_type {
            json.raw(",\"contentType\":");
            json.bytes(content_type);
        }
        json.raw("}");
    }
    json.raw(",\"httpVersion\":\"");
    json.raw(version(exchange.request.version));
    json.raw(if is_call { "\"}}}}" } else { "\"}}}" });
    if let Some(rejection) = &exchange.outcome.rejection {
        error(json, rejection.code, &rejection.cause);
    }
    if let Some(code) = response.grpc_status.as_ref().map(|status| status.code).filter(|code| *code != OK) {
        json.raw(",\"grpcStatus\":");
        json.number(code.into());
    }
    if !response.is_complete {
        json.raw(",\"isAborted\":true");
    }
    json.raw(",\"clientAddress\":");
    json.text(&exchange.request.peer.ip);
    json.raw(",\"requestId\":");
    match exchange.request.trace.given_request_id() {
        Some(given) => json.text(given),
        None => json.id(exchange.request.id),
    }
    let (high, low) = exchange.request.trace.trace_halves();
    let Trace { span_id, parent_id, .. } = &exchange.request.trace;
    json.raw(",\"traceId\":");
    json.id(Id(high, low));
    json.raw(",\"spanId\":");
    json.hex(*span_id);
    if let Some(parent_id) = parent_id {
        json.raw(",\"parentSpanId\":");
        json.hex(*parent_id);
    }
    json.raw(",\"host\":");
    json.text(&exchange.request.host);
    if let Some(config) = &exchange.outcome.config {
        json.raw(",\"config\":");
        json.text(&config.name);
    }
    json.raw("}");
}

/// Writes the record of a request whose head was malformed.
pub fn refused(buffer: &mut Vec<u8>, id: Id, peer: &Peer, malformed: &MalformedRequest) {
    let json = &mut Json(buffer);
    let now = Timestamp(Now::read().time);
    head(json, id, now);
    json.raw("},\"entry\":{\"common\":{\"startedAt\":");
    json.time(now);
    json.raw(",\"endedAt\":");
    json.time(now);
    json.raw(
        ",\"status\":\"DENIED\",\"isPublic\":false,\"isAnonymous\":false},\"info\":{\"http\":{\"request\":{\"scheme\":",
    );
    json.text(scheme(peer));
    json.raw("},\"response\":{\"code\":");
    json.number(malformed.status.as_u16().into());
    json.raw(",\"bodyBytes\":0}}}}");
    error(json, Code::RequestMalformed, malformed.reason);
    json.raw(",\"clientAddress\":");
    json.text(&peer.ip);
    json.raw("}");
}

/// Writes the beginning of a record, up to the references in its metadata.
fn head(json: &mut Json<'_>, id: Id, created: Timestamp) {
    json.raw("{\"apiVersion\":");
    json.text(octelium_api::API_VERSION);
    json.raw(",\"kind\":\"AccessLog\",\"metadata\":{\"id\":");
    json.id(id);
    json.raw(",\"createdAt\":");
    json.time(created);
}

/// Writes the beginning of `info.grpc`, up to its `http`.
fn begin_call(json: &mut Json<'_>, exchange: &Exchange, response: &ResponseSummary) {
    let (code, message) =
        response.grpc_status.as_ref().map_or((CANCELLED, ""), |status| (status.code, &status.message));
    json.raw("\"grpc\":{\"status\":");
    json.number(code.into());
    json.raw(",\"message\":");
    json.text(message);
    if let Some(name) = grpc::parse_path(exchange.request.escaped_path()) {
        json.raw(",\"package\":");
        json.text(name.package);
        json.raw(",\"service\":");
        json.text(name.service);
        json.raw(",\"serviceFullName\":");
        json.text(name.service_full_name);
        json.raw(",\"method\":");
        json.text(name.method);
    }
    json.raw(",");
}

fn optional(json: &mut Json<'_>, name: &str, reference: Option<&Reference>) {
    if let Some(reference) = reference {
        json.raw(name);
        json.raw(reference.json());
    }
}

fn request(json: &mut Json<'_>, exchange: &Exchange) {
    json.raw("\"request\":{\"path\":");
    json.text(exchange.request.path());
    json.raw(",\"uri\":");
    json.text(exchange.request.escaped_path());
    json.raw(",\"method\":");
    json.text(exchange.request.method.as_str());
    json.raw(",\"scheme\":");
    json.text(scheme(&exchange.request.peer));
    if let Some(agent) = exchange.request.headers.get("user-agent") {
        json.raw(",\"userAgent\":");
        json.bytes(agent);
    }
    if let Some(referer) = referer(&exchange.request.headers) {
        json.raw(",\"referer\":");
        json.text(&referer);
    }
    if let Some(origin) = origin(&exchange.request.headers) {
        json.raw(",\"origin\":");
        json.text(origin);
    }
    json.raw(",\"bodyBytes\":");
    json.number(exchange.outcome.received_bytes);
    json.raw("}");
}

/// Writes the reason of a decision.
fn reason(json: &mut Json<'_>, decision: &AccessDecision) {
    json.raw(",\"reason\":{\"type\":");
    json.text(decision.reason.name());
    match &decision.reason {
        Reason::PolicyMatch { rule, error } => {
            json.raw(",\"details\":{\"policyMatch\":");
            matched(json, &rule.origin, Some(rule), *error);
            json.raw("}");
        }
        // The rule that failed where no other decided, or at which the budget of the decision was spent.
        Reason::NoPolicyMatch { failure: Some((rule, error)) } => {
            json.raw(",\"details\":{\"policyFailure\":");
            matched(json, &rule.origin, Some(rule), Some(*error));
            json.raw("}");
        }
        Reason::PolicyBudget { origin, rule } => {
            json.raw(",\"details\":{\"policyFailure\":");
            matched(json, origin, rule.as_deref(), Some(EvalError::Budget));
            json.raw("}");
        }
        Reason::Gate(Gate::SessionNotActive(state)) => {
            json.raw(",\"details\":{\"sessionNotActive\":{\"state\":");
            json.text(state.as_str_name());
            json.raw("}}");
        }
        _ => {}
    }
    json.raw("}");
}

/// Writes a rule, with its origin: a Policy, an inline policy of a resource, or the gateway itself.
fn matched(json: &mut Json<'_>, origin: &Origin, rule: Option<&RuleId>, error: Option<EvalError>) {
    match origin {
        Origin::Named(reference) => {
            json.raw("{\"policy\":{\"policyRef\":");
            json.raw(reference.json());
            json.raw("}");
        }
        Origin::Inline { owner, name } => {
            json.raw("{\"inlinePolicy\":{\"resourceRef\":");
            json.raw(owner.json());
            json.raw(",\"name\":");
            json.text(name);
            json.raw("}");
        }
        Origin::BuiltIn(name) => {
            json.raw("{\"builtIn\":");
            json.text(name);
        }
    }
    json.raw(",\"ruleName\":");
    json.text(rule.map_or("", |rule| &rule.name));
    json.raw(",\"priority\":");
    let priority = rule.map_or(0, |rule| rule.priority);
    if priority < 0 {
        json.raw("-");
    }
    json.number(priority.unsigned_abs().into());
    if let Some(error) = error {
        json.raw(",\"error\":");
        json.text(&error.to_string());
    }
    json.raw("}");
}

fn error(json: &mut Json<'_>, code: Code, cause: &str) {
    json.raw(",\"error\":{\"code\":");
    json.text(code.text());
    json.raw(",\"cause\":");
    json.text(&cause[..cause.floor_char_boundary(CAUSE_BYTES_MAX)]);
    json.raw("}");
}

fn scheme(peer: &Peer) -> &'static str {
    if peer.is_tls { "https" } else { "http" }
}

fn version(version: Version) -> &'static str {
    match version {
        Version::HTTP_10 => "HTTP10",
        Version::HTTP_11 => "HTTP11",
        Version::HTTP_2 => "HTTP2",
        _ => "HTTP_VERSION_UNKNOWN",
    }
}

/// The `Origin` header, if it is an origin and nothing more: other texts may hold credentials.
fn origin(headers: &Headers) -> Option<&str> {
    let origin = std::str::from_utf8(headers.get("origin")?).ok()?;
    (origin == "null" || octelium_api::origin::Origin::parse(origin).is_some()).then_some(origin)
}

/// The `Referer` header without user information, query and fragment, which may hold credentials.
fn referer(headers: &Headers) -> Option<String> {
    let mut url = url::Url::parse(std::str::from_utf8(headers.get("referer")?).ok()?).ok()?;
    url.set_query(None);
    url.set_fragment(None);
    url.set_username("").ok()?;
    url.set_password(None).ok()?;
    Some(url.into())
}
