//! Makes a case of an access record. What the record doesn't keep is unknown.

use std::{sync::Arc, time::SystemTime};

use base64::{Engine, prelude::BASE64_STANDARD};
use chrono::{DateTime, FixedOffset};
use octelium_actors::{
    access::{AccessDecision, Reason},
    rehearsal::{Answer, Seen},
    router::{Access, Route, openapi},
    sessions::{SessionEntry, task},
};
use octelium_api::{control::explanation::Verdict, name::API_SERVICE};
use octelium_http::{Code, Rejection};
use octelium_policy::{A2aField, LlmField, McpField, OpenApiField, OwnedRequest, Request, Value};
use serde_json::Value as Json;

use super::{
    Case, World,
    approval::{APPROVED, REQUIRED},
    words,
};
use crate::reports::access_log;

/// Texts of a record that are this long may have been cut, at a character's end.
const CUT_BYTES: usize = 2048 - 3;
/// The same for the values of headers.
const HEADER_CUT_BYTES: usize = 128 - 3;

/// An access record.
#[derive(Debug, Clone)]
pub struct Recorded {
    json: Arc<Json>,
    started: DateTime<FixedOffset>,
}

impl Recorded {
    /// What follows the User's name in that of its Session.
    pub(super) fn session_suffix(&self) -> Option<&str> {
        self.text("/entry/common/sessionRef/name").strip_prefix(self.user())
    }

    /// `None` if the line is no record.
    pub fn parse(line: &[u8]) -> Option<Self> {
        let json: Json = serde_json::from_slice(line).ok()?;
        let started = DateTime::parse_from_rfc3339(json["entry"]["common"]["startedAt"].as_str()?).ok()?;
        Some(Self { json: Arc::new(json), started })
    }

    /// What gates and rules said, whatever people have made of it. `None` if the request didn't get to them.
    pub fn verdict(&self) -> Option<Verdict> {
        // Both codes say that nobody was asked.
        let is_barred = [Code::Denied, Code::ApprovalUnavailable].map(Code::text).contains(&self.text("/error/code"));
        Some(match self.reason() {
            "" => return None,
            APPROVED => Verdict::NeedsApproval,
            REQUIRED if !is_barred || self.refused_request().is_some() => Verdict::NeedsApproval,
            _ if self.text("/entry/common/status") == "ALLOWED" => Verdict::Allowed,
            _ => Verdict::Denied,
        })
    }

    /// Whether its Service or its route was anonymous.
    fn is_anonymous(&self) -> bool {
        self.at("/entry/common/isAnonymous") == true
    }

    /// Whether it has shown a token that counts at an anonymous route. The record doesn't tell a cookie from one.
    fn has_token(&self) -> bool {
        let is_refused = self.reason().is_empty() && self.text("/error/code") == Code::Unauthenticated.text();
        let is_named = !self.user().is_empty() && !matches!(self.session_suffix(), Some("-jwt" | "-cert"));
        is_named || is_refused && self.is_anonymous()
    }

    /// Whether it has used an approval.
    pub(super) fn is_approved(&self) -> bool {
        self.text("/approval/state") == "USED"
    }

    /// The Service whose tool has made the request; empty if the caller has sent it.
    pub(super) fn mcp_service(&self) -> &str {
        self.text("/entry/info/http/mcpService")
    }

    /// See [`access_log::refused_request`].
    pub(super) fn refused_request(&self) -> Option<(&str, &str)> {
        access_log::refused_request(&self.json)
    }

    /// The name of its User; empty without one.
    pub fn user(&self) -> &str {
        self.text("/entry/common/userRef/name")
    }

    /// The full name of its Service; empty without one.
    pub fn service(&self) -> &str {
        self.text("/entry/common/serviceRef/name")
    }

    /// The uid of its Session; empty without one.
    pub fn session(&self) -> &str {
        self.text("/entry/common/sessionRef/uid")
    }

    /// When the request began.
    pub fn time(&self) -> SystemTime {
        self.started.into()
    }

    pub(super) fn reason(&self) -> &str {
        self.text("/entry/common/reason/type")
    }

    /// The member at a JSON pointer; null if there is none.
    pub(super) fn at(&self, pointer: &str) -> &Json {
        self.json.pointer(pointer).unwrap_or(&Json::Null)
    }

    pub(super) fn text(&self, pointer: &str) -> &str {
        text(self.at(pointer))
    }

    /// Its HTTP fields, whatever the protocol.
    pub(super) fn http(&self) -> &Json {
        let info = self.at("/entry/info");
        let nested = ["llm", "mcp", "grpc"].into_iter().find_map(|protocol| info.get(protocol));
        &nested.unwrap_or(info)["http"]
    }

    /// See [`octelium_actors::versions`]. Releases that didn't write them didn't write `hasQuery` either.
    pub(super) fn versions(&self) -> Option<u128> {
        u128::from_str_radix(self.text("/versions"), 16).ok()
    }

    fn seen(&self) -> Seen {
        let (http, mut unknown) = (self.http(), vec!["headers", "size"]);
        let sent = &http["request"];
        let headers = [("user-agent", &sent["userAgent"]), ("origin", &sent["origin"])].into_iter();
        let shown = sent["headers"].as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), value));
        // Without an answer from the gateway itself, header rules may have changed the first two.
        let headers = headers.filter(|_| self.at("/config").is_null()).chain(shown).filter_map(|(name, value)| {
            let value = value.as_str().filter(|value| value.len() < HEADER_CUT_BYTES)?;
            Some((name.to_ascii_lowercase(), Value::string(value)))
        });
        let mut request = OwnedRequest {
            ip: self.text("/clientAddress").to_owned(),
            method: text(&sent["method"]).to_owned(),
            path: text(&sent["path"]).to_owned(),
            uri: text(&sent["uri"]).to_owned(),
            host: self.text("/host").to_owned(),
            scheme: text(&sent["scheme"]).to_owned(),
            protocol: match text(&http["httpVersion"]) {
                "HTTP10" => "HTTP/1.0",
                "HTTP2" => "HTTP/2.0",
                _ => "HTTP/1.1",
            }
            .to_owned(),
            headers: Value::map(headers),
            ..OwnedRequest::default()
        };
        let (llm, mcp) = (self.at("/entry/info/llm"), self.at("/entry/info/mcp"));
        // Guards may have changed what is kept of a prompt or a call, and a body that no rule read is kept encoded.
        let body = sent["body"].as_str().filter(|_| llm.is_null() && mcp.is_null());
        let body = body.and_then(|body| BASE64_STANDARD.decode(body).ok());
        request.body_map = body.as_ref().and_then(|body| Value::parse_object(body).ok());
        (request.shows_body, request.body) = (request.body_map.is_some(), body.map(Arc::from));
        unknown.extend((!request.shows_body).then_some("body"));
        unknown.extend((sent["hasQuery"] == true || self.versions().is_none()).then_some("query"));
        unknown.extend((request.uri.len() >= CUT_BYTES).then_some("request"));
        for (name, field) in LlmField::ALL.iter().filter(|_| llm.is_object()) {
            let value = llm_member(llm, name, *field);
            unknown.extend(value.is_none().then_some(*name));
            request.llm.extend(value.map(|value| (*field, Ok(value))));
        }
        for (name, field) in McpField::ALL.iter().filter(|_| mcp.is_object()) {
            let value = mcp_member(mcp, name, *field);
            unknown.extend(value.is_none().then_some(*name));
            request.mcp.extend(value.map(|value| (*field, Ok(value))));
        }
        Seen { request, unknown, answer: self.answer(), ..Seen::default() }
    }

    /// The gateway's own response, if it has given one before it chose a configuration.
    fn answer(&self) -> Option<Answer> {
        let is_own = ["/config", "/plugin", "/error"].iter().all(|pointer| self.at(pointer).is_null());
        let reason = match self.reason() {
            "CORS_PREFLIGHT" => Reason::CorsPreflight,
            "ANONYMOUS" if is_own => Reason::Anonymous,
            _ => return None,
        };
        let status = self.http()["response"]["code"].as_u64().unwrap_or_default() as u16;
        Some(Answer { decision: AccessDecision { is_allowed: true, reason }, status })
    }
}

/// Empty unless it is a string.
pub(super) fn text(json: &Json) -> &str {
    json.as_str().unwrap_or_default()
}

/// `None` if it is absent, or may have been cut.
fn kept(json: &Json) -> Option<Value> {
    (!json.is_null() && text(json).len() < CUT_BYTES).then(|| Value::from_json(json))
}

fn llm_member(llm: &Json, name: &str, field: LlmField) -> Option<Value> {
    let tools = llm["model"].is_object().then(|| llm["tools"]["count"].as_i64().unwrap_or_default());
    match field {
        LlmField::Model => kept(&llm["model"]["requested"]),
        LlmField::HasTools => tools.map(|count| Value::Bool(count > 0)),
        LlmField::ToolCount => tools.map(Value::Int),
        LlmField::ToolNames => {
            let names: Vec<_> = llm["tools"]["names"].as_array().into_iter().flatten().filter_map(kept).collect();
            (names.len() as i64 == tools?).then(|| Value::list(names))
        }
        _ => kept(&llm[name]),
    }
}

fn mcp_member(mcp: &Json, name: &str, field: McpField) -> Option<Value> {
    let or_empty = |json: &Json| if json.is_null() { Some(Value::string("")) } else { kept(json) };
    match field {
        McpField::IsNotification => Some(Value::Bool(mcp[name] == true)),
        // Without its version, the message wasn't read.
        _ if mcp["protocolVersion"].is_null() => None,
        McpField::Capabilities | McpField::Arguments | McpField::Annotations => None,
        McpField::Client => Some(Value::map(
            ["name", "version", "title"].map(|member| (member, Value::string(text(&mcp[name][member])))),
        )),
        _ => or_empty(&mcp[name]),
    }
}

/// Gives a request the operation that the Service's document has for it in this state. Of several at one path, it is
/// the `recorded` one.
fn add_operation(Seen { request, unknown, .. }: &mut Seen, route: &Route, mcp_service: &str, recorded: &str) {
    let Some((api, method)) = route.openapi.as_deref().zip(request.method.parse().ok()) else { return };
    unknown.push("parameters");
    let Ok(number) = api.find(&method, &request.uri) else { return };
    let all = api.document.operations();
    let operation = match all[number].variants() {
        [] => Some(&all[number]),
        variants => variants.iter().map(|at| &all[*at]).find(|variant| *variant.id == *recorded),
    };
    let Some(operation) = operation else { return };
    let member = |(_, field): &(_, OpenApiField)| (*field, openapi::member(operation, mcp_service, *field));
    request.openapi = OpenApiField::ALL.iter().map(member).collect();
}

/// Gives a request to an agent its recorded method. A record from before the Service had `a2a` has none.
fn add_a2a_method(Seen { request, unknown, .. }: &mut Seen, record: &Recorded) {
    match record.text("/entry/info/http/a2a/method") {
        "" => unknown.push("a2a"),
        method => request.a2a.push((A2aField::Method, Ok(Value::string(method)))),
    }
}

/// The variant of the Service for the recorded path, if that needs no log-in.
fn anonymous_variant<'r>(route: &'r Route, record: &Recorded) -> Option<&'r Arc<Route>> {
    // Their `Destination` must be anonymous too, and the record lacks it.
    let has_destination = matches!(text(&record.http()["request"]["method"]), "COPY" | "MOVE");
    let may_be_open = record.mcp_service().is_empty() && (record.is_anonymous() || !has_destination);
    let routes = route.anonymous.as_ref().filter(|_| may_be_open)?;
    routes.find(record.seen().request.uri.split('?').next()?)
}

/// Resolves the recorded name of a model in this state.
fn add_provider_models(Seen { request, unknown, .. }: &mut Seen, route: &Route) {
    if let Ok(Value::String(model)) = request.llm(LlmField::Model) {
        unknown.retain(|part| LlmField::named(part) != Some(LlmField::ProviderModels));
        request.llm.push((LlmField::ProviderModels, Ok(route.provider_models(&model))));
    }
}

impl World {
    /// The recorded request at its own time, with the Service and the caller of this state.
    pub fn replay(&self, record: &Recorded) -> Case {
        self.replay_after(self, record)
    }

    /// The same for a state that follows `before`. If the host has chosen the Service there, it does so here.
    pub fn replay_after(&self, before: &Self, record: &Recorded) -> Case {
        let host = record.text("/host");
        let is_by_host = before.routes.route(host).is_some_and(|route| route.reference.name == record.service());
        let route = if is_by_host || record.service().is_empty() {
            self.routes.route(host)
        } else {
            self.route(record.service())
        };
        let route = route.map(|route| anonymous_variant(route, record).unwrap_or(route));
        let mut case = Case::new(&self.state, route, record.started.timestamp_nanos_opt().unwrap_or_default());
        case.seen = Seen { refusal: case.seen.refusal.take(), ..record.seen() };
        case.record = Some(record.clone());
        case.marks = record.earlier_marks();
        let Some(route) = route else { return Case { private: self.private_at(host).cloned(), ..case } };
        let egress = egress_host(route, record);
        case.seen.refusal = route.check_route().and_then(|()| route.check_egress(egress)).err();
        // A tunnel or a listener may have chosen the Service. Rules then saw another host than the record has.
        let is_at_gateway = record.at("/kubernetes").is_object();
        if let Some(host) = egress {
            host.clone_into(&mut case.seen.request.host);
        } else if record.at("/kubernetes/rule").is_number() && route.routing.is_none() {
            // A route has handed it over, under the Service's own name.
            case.seen.request.host = route.fqdn.to_string();
        } else if !(is_by_host && route.is_public || is_at_gateway || route.reference.name == API_SERVICE) {
            case.seen.unknown.push("host");
        }
        if record.text("/entry/common/mode") != route.mode.as_str_name() {
            case.seen.unknown.push("request");
        }
        add_provider_models(&mut case.seen, route);
        add_operation(&mut case.seen, route, record.mcp_service(), record.text("/entry/info/http/operation"));
        if route.a2a.is_some() {
            add_a2a_method(&mut case.seen, record);
        }
        self.reader.reread(&mut case.seen.request, route);
        let has_caller = route.access == Access::Session || route.is_anonymous_variant() && record.has_token();
        if has_caller && case.seen.answer.is_none() {
            self.recall_caller(record, route, &mut case);
        }
        case
    }

    /// Stands in for a task whose root is still there. Its limits are gone, but the record says whether the request was within them.
    fn ended_task(&self, record: &Recorded) -> Option<Arc<SessionEntry>> {
        // The record of a start names the new task, and not the caller.
        let is_of_task = record.text("/task/id") == record.session() && !record.session().is_empty();
        if !is_of_task || !words::is_of_rules(record.reason()) {
            return None;
        }
        task::assumed(&self.session_by_uid(record.text("/task/root"))?, record.text("/task/name"))
    }

    fn recall_caller(&self, record: &Recorded, route: &Route, case: &mut Case) {
        case.session = self.session_by_uid(record.session()).or_else(|| {
            let task = self.ended_task(record)?;
            case.seen.unknown.push("session");
            Some(task)
        });
        if let Some(session) = &case.session {
            case.seen.refusal =
                case.seen.refusal.take().or_else(|| route.check_session(session, record.started.timestamp()).err());
            return;
        }
        case.session = self.assumed(record.text("/entry/common/userRef/uid"), route, Vec::new());
        case.is_assumed = true;
        let unauthenticated = |cause| Some(Rejection::new(Code::Unauthenticated, cause));
        match &case.session {
            Some(_) => {
                case.seen.unknown.extend(["session", "device", "claims"]);
                // The Session of a JWT or certificate is never stored, and has no policies or scopes.
                case.lost = (!matches!(record.session_suffix(), Some("-jwt" | "-cert"))).then_some("session");
            }
            None if !record.user().is_empty() => case.seen.refusal = unauthenticated("the User is gone"),
            None if record.text("/error/code") == Code::Unauthenticated.text() => {
                case.seen.refusal = unauthenticated(record.text("/error/cause"));
            }
            None => case.lost = Some("credential"),
        }
    }
}

/// The host of `egress` that the request has named, or that it would get now.
fn egress_host<'a>(route: &'a Route, record: &'a Recorded) -> Option<&'a str> {
    match record.text("/egress") {
        "" if record.text("/error/code") == Code::EgressHostUnlisted.text() => None,
        "" => route.egress.first().map(AsRef::as_ref),
        host => Some(host),
    }
}
