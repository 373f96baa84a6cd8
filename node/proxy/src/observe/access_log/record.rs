//! Writes records in the form of `AccessLog` of the resource model, with some members beside it that it lacks.

use std::{sync::Arc, time::SystemTime};

use http::Version;
use octelium_actors::{access::Reason, router::Access, sessions::Gate, versions};
use octelium_api::{Reference, kubernetes, team::Team};
use octelium_http::Headers;
use octelium_http1::MalformedRequest;
use octelium_policy::{EvalError, Origin, RuleId};

use super::{key, members::Members, task};
use crate::{
    decision::shadow::{Finding, Kind, Verdict},
    exchange::{ContentAccess, Exchange, Id, Peer},
    grpc::{
        self,
        status::{CANCELLED, OK},
    },
    hex,
    memo::Memo,
    protocol,
    respond::Code,
    response_guard::ResponseSummary,
};

/// The longest cause that is written: it may repeat what a caller sent.
const CAUSE_BYTES_MAX: usize = 1024;

/// The members of `common` that a caller has in each record at a Service, by the rule that has allowed it.
pub type PartiesMemo = Memo<Arc<RuleId>, Vec<u8>>;

/// The record of an exchange.
pub struct Record<'a> {
    pub exchange: &'a Exchange,
    pub response: &'a ResponseSummary,
    pub region: Option<&'a Reference>,
    /// The team for which the request was made.
    pub team: Option<Team<'a>>,
    /// `None` in the opening record of a stream.
    pub ended: Option<SystemTime>,
}

/// The team for which a request was made. What a member does beyond its shares is their other work.
#[inline]
pub(super) fn team_of(exchange: &Exchange) -> Option<Team<'_>> {
    let principal = &exchange.session()?.principal;
    principal.teams().next()?;
    principal.only_team().or_else(|| {
        let route = exchange.request.route.as_ref()?;
        principal.team_at(route, Some(&protocol::observe::shared_item(&exchange.request)))
    })
}

impl Record<'_> {
    pub fn write(&self, out: &mut impl Members) {
        let Exchange { request, outcome, .. } = self.exchange;
        kind(out);
        out.object("metadata", |out| {
            // The id that the caller knows is that of the final record.
            out.id("id", if self.ended.is_some() { request.id } else { Id(!request.id.0, request.id.1) });
            out.time("createdAt", request.started);
            out.reference("actorRef", self.exchange.session().map(|session| &session.reference));
            out.reference("targetRef", request.route.as_ref().map(|route| &route.reference));
        });
        out.object("entry", |out| {
            out.object("common", |out| self.common(out));
            out.object("info", |out| protocol::observe::record(out, self));
        });
        if let Some(team) = self.team {
            out.object("team", |out| {
                out.text("name", team.name);
                out.text("uid", team.uid);
            });
        }
        if let Some(rejection) = &outcome.rejection {
            error(out, rejection.code, &rejection.cause);
        }
        if let Some(symptom) = &outcome.symptom {
            out.object("symptom", |out| {
                out.plain("type", symptom.kind.name().as_bytes());
                if !symptom.subject.is_empty() {
                    out.text("subject", &symptom.subject);
                }
            });
        }
        if let Some(findings) = outcome.shadows.as_ref().map(|shadows| shadows.findings.borrow())
            && !findings.is_empty()
        {
            out.objects("shadow", &findings, |out, finding| shadow(out, finding));
        }
        if let Some(marking) = &outcome.marks {
            crate::decision::marks::record(out, self.exchange, marking);
        }
        if let Some(approval) = &outcome.approval {
            let mut approvers: Vec<_> =
                approval.steps.iter().map(|step| &*step.approved_by).filter(|name| !name.is_empty()).collect();
            approvers.dedup();
            out.object("approval", |out| {
                out.text("id", &approval.id);
                out.text("state", approval.state().as_str_name());
                out.text("approvers", &approvers.join(" "));
            });
        }
        if let Some(login) = &outcome.login {
            out.object("login", |out| {
                let members = [("step", login.step), ("provider", &login.provider), ("reason", login.reason)];
                members.iter().filter(|(_, text)| !text.is_empty()).for_each(|(name, text)| out.text(name, text));
            });
        }
        if let Some(refused) = &outcome.refused_request {
            out.object("refusedRequest", |out| {
                out.text("service", &refused.service);
                out.id("id", refused.id);
            });
        }
        match outcome.content_access.as_deref() {
            None => {}
            Some(ContentAccess::Read(id)) => out.id("contentOf", *id),
            Some(ContentAccess::Search) => out.boolean("isContentSearch", true),
            Some(ContentAccess::Erase(user)) => out.text("contentErasureOf", user),
        }
        if let Some(status) = self.response.grpc_status.as_ref().filter(|status| status.code != OK) {
            out.number("grpcStatus", status.code.into());
        }
        if self.ended.is_some() && !self.response.is_complete {
            out.boolean("isAborted", true);
        }
        out.text("clientAddress", &request.peer.ip);
        match request.trace.given_request_id() {
            Some(given) => out.text("requestId", given),
            None => out.id("requestId", request.id),
        }
        if let Some(id) = &outcome.upstream_id {
            out.text("upstreamRequestId", id);
        }
        let (high, low) = request.trace.trace_halves();
        out.id("traceId", Id(high, low));
        out.plain("spanId", &hex::digits(request.trace.span_id));
        if let Some(parent_id) = request.trace.parent_id {
            out.plain("parentSpanId", &hex::digits(parent_id));
        }
        out.text("host", &request.host);
        if let Some(host) = &request.egress {
            out.text("egress", host);
        }
        if request.peer.local_port.is_some() {
            self.kubernetes(out);
        }
        if let Some(config) = &outcome.config {
            out.text("config", &config.name);
        }
        if let Some(plugin) = &outcome.effects.ended_by {
            out.text("plugin", plugin);
        }
        if let Some(route) = &request.route {
            let versions = versions::of(route, self.exchange.session().map(AsRef::as_ref));
            out.id("versions", Id((versions >> 64) as u64, versions as u64));
        }
        if let Some(session) = &request.upstream_session {
            out.object("upstream", |out| {
                out.reference("sessionRef", Some(&session.reference));
                out.reference("userRef", Some(&session.user.reference));
            });
        }
        // The index of records expects these two last.
        if let Some(session) = self.exchange.session().or(outcome.refused_session.as_ref()) {
            key::write(out, session);
        }
        if let Some(session) = outcome.started_task.as_ref().or(self.exchange.session())
            && !session.tasks().is_empty()
        {
            task::write(out, session, outcome.started_task.is_some());
        }
    }

    /// The object of the route that has matched, or else that of the Gateway.
    fn kubernetes(&self, out: &mut impl Members) {
        let (request, matched) = (&self.exchange.request, self.exchange.request.matched());
        let Some(route) = matched.map(|(route, _)| route).or(request.route.as_deref()) else { return };
        let service = &route.service.stored().object;
        let Some((kind, object)) = kubernetes::owner_kind(service).zip(kubernetes::owner(service)) else { return };
        out.object("kubernetes", |out| {
            out.text("kind", kind);
            out.text("object", object.trim_start_matches('/'));
            if let Some((_, rule)) = matched {
                out.number("rule", rule.into());
            }
        });
    }

    /// `type` of a request to a model or an MCP server.
    pub(crate) fn stage(&self) -> &'static str {
        match (self.exchange.outcome.is_stream, self.ended) {
            (false, _) => "COMPLETE",
            (true, None) => "STREAM_START",
            (true, Some(_)) => "STREAM_END",
        }
    }

    fn common(&self, out: &mut impl Members) {
        let Exchange { request, outcome, .. } = self.exchange;
        out.time("startedAt", request.started);
        if let Some(ended) = self.ended {
            out.time("endedAt", ended);
        }
        let granted = outcome.decision.as_ref().filter(|decision| decision.is_allowed).map(|decision| &decision.reason);
        match (granted, protocol::observe::parties(self.exchange)) {
            (Some(Reason::PolicyMatch { rule, error: None }), Some(memo)) => {
                out.remembered(memo, rule.clone(), |out| self.parties(out));
            }
            _ => self.parties(out),
        }
        if outcome.is_stream {
            out.id("connectionID", request.id);
            out.number("sequence", self.ended.is_some().into());
        }
    }

    /// Who has called what, and how that was decided.
    fn parties(&self, out: &mut impl Members) {
        let Exchange { request, outcome, .. } = self.exchange;
        let route = request.route.as_deref();
        let session = self.exchange.session();
        out.plain("status", outcome.status().as_bytes());
        if let Some(route) = route {
            out.plain("mode", route.mode.as_str_name().as_bytes());
        }
        out.boolean("isPublic", route.is_some_and(|route| route.is_public));
        out.boolean("isAnonymous", route.is_some_and(|route| route.access != Access::Session));
        if let Some(decision) = &outcome.decision {
            out.object("reason", |out| reason(out, &decision.reason));
        }
        out.reference("sessionRef", session.map(|session| &session.reference));
        out.reference("userRef", session.map(|session| &session.user.reference));
        out.reference("serviceRef", route.map(|route| &route.reference));
        out.reference("namespaceRef", route.map(|route| &*route.namespace));
        out.reference("regionRef", self.region);
    }

    pub(crate) fn call(&self, out: &mut impl Members) {
        if self.ended.is_some() {
            let status = self.response.grpc_status.as_ref();
            out.number("status", status.map_or(CANCELLED, |status| status.code).into());
            out.text("message", status.map_or("", |status| &status.message));
        }
        if let Some(name) = grpc::parse_path(self.exchange.request.escaped_path()) {
            out.text("package", name.package);
            out.text("service", name.service);
            out.text("serviceFullName", name.service_full_name);
            out.text("method", name.method);
        }
        self.http(out);
    }

    pub(crate) fn http(&self, out: &mut impl Members) {
        out.object("http", |out| {
            out.object("request", |out| request(out, self.exchange));
            if let Some(code) = self.response.status {
                out.object("response", |out| {
                    out.number("code", code.into());
                    out.size("bodyBytes", self.response.body_bytes);
                    if let Some(content_type) = &self.response.content_type {
                        out.bytes("contentType", content_type);
                    }
                    if let Some(capture) = &self.exchange.outcome.capture {
                        capture.write_response(out);
                    }
                });
            }
            out.plain("httpVersion", version(self.exchange.request.version).as_bytes());
            if let Some((_, operation)) = self.exchange.request.operation() {
                out.text("operation", &operation.id);
            }
            if let Some(tool) = &self.exchange.request.tool {
                out.text("mcpService", &tool.service);
            }
            protocol::observe::extend_http(out, self.exchange);
        });
    }
}

/// Writes the record of a request whose head was malformed.
pub fn refused(out: &mut impl Members, id: Id, now: SystemTime, peer: &Peer, malformed: &MalformedRequest) {
    kind(out);
    out.object("metadata", |out| {
        out.id("id", id);
        out.time("createdAt", now);
    });
    out.object("entry", |out| {
        out.object("common", |out| {
            out.time("startedAt", now);
            out.time("endedAt", now);
            out.text("status", "DENIED");
            out.boolean("isPublic", false);
            out.boolean("isAnonymous", false);
        });
        out.object("info", |out| {
            out.object("http", |out| {
                out.object("request", |out| out.text("scheme", peer.scheme()));
                out.object("response", |out| {
                    out.number("code", malformed.status.as_u16().into());
                    out.size("bodyBytes", 0);
                });
            });
        });
    });
    error(out, Code::RequestMalformed, malformed.reason);
    out.text("clientAddress", &peer.ip);
}

fn kind(out: &mut impl Members) {
    out.plain("apiVersion", octelium_api::API_VERSION.as_bytes());
    out.plain("kind", b"AccessLog");
    // It tells a caller without a key from a record that names none because it is older.
    out.plain("recordVersion", b"2");
}

fn request(out: &mut impl Members, Exchange { request, outcome, .. }: &Exchange) {
    out.text("path", request.path());
    out.text("uri", request.escaped_path());
    if request.query().is_some() {
        out.boolean("hasQuery", true);
    }
    out.text("method", request.method.as_str());
    out.plain("scheme", request.peer.scheme().as_bytes());
    if let Some(agent) = request.headers.get("user-agent") {
        out.bytes("userAgent", agent);
    }
    if let Some(referer) = referer(&request.headers) {
        out.text("referer", &referer);
    }
    if let Some(origin) = origin(&request.headers) {
        out.text("origin", origin);
    }
    out.size("bodyBytes", outcome.received_bytes);
    if let Some(capture) = &outcome.capture {
        capture.write_request(out);
    }
}

fn reason(out: &mut impl Members, reason: &Reason) {
    out.plain("type", reason.name().as_bytes());
    match reason {
        Reason::PolicyMatch { rule, error } => details(out, "policyMatch", &rule.origin, Some(rule), *error),
        Reason::Approval { rules } | Reason::Approved { rules } if let Some(rule) = rules.first() => {
            details(out, "policyMatch", &rule.origin, Some(rule), None);
        }
        // The rule that failed where no other decided, or at which the budget of the decision was spent.
        Reason::NoPolicyMatch { failure: Some((rule, error)) } => {
            details(out, "policyFailure", &rule.origin, Some(rule), Some(*error));
        }
        Reason::PolicyBudget { origin, rule } => {
            details(out, "policyFailure", origin, rule.as_deref(), Some(EvalError::Budget));
        }
        Reason::Gate(Gate::SessionNotActive(state)) => out.object("details", |out| {
            out.object("sessionNotActive", |out| out.text("state", state.as_str_name()));
        }),
        _ => {}
    }
}

/// Writes a rule, with its origin: a Policy, an inline policy of a resource, or the gateway itself.
fn details(
    out: &mut impl Members,
    key: &'static str,
    origin: &Origin,
    rule: Option<&RuleId>,
    error: Option<EvalError>,
) {
    out.object("details", |out| {
        out.object(key, |out| {
            match origin {
                Origin::Named(reference) => out.object("policy", |out| out.reference("policyRef", Some(reference))),
                Origin::Inline { owner, name, .. } => out.object("inlinePolicy", |out| {
                    out.reference("resourceRef", Some(owner));
                    out.text("name", name);
                }),
                Origin::BuiltIn(name) => out.text("builtIn", name),
            }
            out.text("ruleName", rule.map_or("", |rule| &rule.name));
            out.number("priority", rule.map_or(0, |rule| rule.priority).into());
            if let Some(error) = error {
                out.text("error", &error.to_string());
            }
        });
    });
}

fn shadow(out: &mut impl Members, Finding { kind, name, verdict }: &Finding) {
    out.plain("type", kind.name().as_bytes());
    out.text("name", name);
    out.plain("result", verdict.name().as_bytes());
    if let Kind::Guard(leg) = kind {
        out.plain("leg", leg.name().as_bytes());
    }
    match verdict {
        Verdict::Decided { reason: would, .. } => out.object("reason", |out| reason(out, would)),
        Verdict::Mismatched { cause, mismatches } => {
            const PROBLEM_BYTES_MAX: usize = 128;
            out.text("cause", &cause[..cause.floor_char_boundary(CAUSE_BYTES_MAX)]);
            out.objects("mismatches", mismatches, |out, mismatch| {
                out.text("field", &mismatch.field);
                out.text("problem", &mismatch.problem[..mismatch.problem.floor_char_boundary(PROBLEM_BYTES_MAX)]);
            });
        }
        Verdict::Denied(cause) | Verdict::Modified(cause) | Verdict::Unknown(cause) => {
            out.text("cause", &cause[..cause.floor_char_boundary(CAUSE_BYTES_MAX)]);
        }
    }
}

fn error(out: &mut impl Members, code: Code, cause: &str) {
    out.object("error", |out| {
        out.plain("code", code.text().as_bytes());
        out.text("cause", &cause[..cause.floor_char_boundary(CAUSE_BYTES_MAX)]);
    });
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
