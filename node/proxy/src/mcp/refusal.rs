//! Tells the caller of a refusal as a JSON-RPC error: as a response, or as the last event of a stream.

use std::rc::Rc;

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use octelium_actors::access::Reason;
use octelium_http::{Body, BodyError, Response, Transform};
use octelium_mcp::{Change, Fault, Json, Message, Method, edited, fault, sse::Event};

use super::{Call, Report, view};
use crate::{
    decision::approval,
    exchange::{Exchange, Id},
    respond::{self, Code, Rejection},
};

/// Begins the last sentence of a refusal.
const HINT: &str = "An administrator sees the reason with";
const JSON: HeaderValue = HeaderValue::from_static("application/json");

pub(super) fn rpc_code(report: &Report, code: Code) -> i32 {
    match code {
        Code::McpInvalid => report.fault.as_ref().map_or(fault::INVALID_REQUEST, |fault| fault.code),
        Code::McpSessionUnknown => fault::INVALID_REQUEST,
        Code::McpMethodUnknown => fault::METHOD_NOT_FOUND,
        Code::McpNameUnknown | Code::BodyMismatch => fault::INVALID_PARAMS,
        Code::BodyInvalid => fault::PARSE_ERROR,
        Code::OriginDenied => fault::ORIGIN_DENIED,
        Code::GuardDenied | Code::GuardBlocked => fault::DENIED,
        Code::TranslationUnsupported => fault::INTERNAL_ERROR,
        code => of_status(code.status()),
    }
}

fn of_status(status: StatusCode) -> i32 {
    match status.as_u16() {
        400 => fault::INVALID_REQUEST,
        401 => fault::UNAUTHENTICATED,
        403 => fault::DENIED,
        429 => fault::RATE_LIMITED,
        ..500 => fault::TRANSPORT,
        _ => fault::INTERNAL_ERROR,
    }
}

/// What a server has done, if the code says that one has failed.
fn of_server(code: Code) -> Option<&'static str> {
    Some(match code {
        Code::UpstreamUnreachable | Code::UpstreamDisconnected | Code::UpstreamNotReady | Code::UpstreamMissing => {
            "can't be reached"
        }
        Code::CircuitOpen => "keeps failing, and gets no requests for now",
        Code::UpstreamTimeout => "did not respond in time",
        Code::UpstreamClosed => "closed the connection before it responded",
        Code::UpstreamMalformed => "sent an invalid response",
        Code::UpstreamFailed => "reported an error",
        Code::UpstreamAuth => "refused the credential of the gateway",
        Code::UpstreamRateLimited => "limits the rate of the gateway",
        Code::SecretUnavailable | Code::TokenUnavailable => {
            "needs a credential that the gateway doesn't have for this caller"
        }
        _ => return None,
    })
}

fn fault_of(call: &Call, rejection: &Rejection, id: Id) -> Fault {
    let (report, target) = (call.report.borrow(), call.target.borrow());
    let servers = || match target.as_ref().and_then(|target| target.server.as_ref()) {
        Some(server) => format!("`{}`", server.name),
        None => report.warnings.first().map_or_else(|| "of the Service".to_owned(), |(name, _)| format!("`{name}`")),
    };
    let reason = match (rejection.code, of_server(rejection.code)) {
        (Code::McpInvalid, _) if let Some(fault) = &report.fault => return fault.clone(),
        (code, _) if let Some(told) = respond::told(rejection) => return Fault::new(rpc_code(&report, code), told),
        (
            Code::McpMethodUnknown
            | Code::McpToolUnpinned
            | Code::McpNameUnknown
            | Code::NotFound
            | Code::MethodNotAllowed
            | Code::BodyTooLarge
            | Code::ConnectionRequired
            | Code::GuardDenied
            | Code::GuardBlocked
            | Code::TranslationUnsupported,
            _,
        ) => return Fault::new(rpc_code(&report, rejection.code), &rejection.cause),
        (code, _) if crate::decision::marks::is_told(code) => rejection.cause.clone(),
        (Code::Denied, _) if is_call(call) => {
            format!("The caller is not allowed to call the tool `{}`.", view::name(call))
        }
        (_, Some(failure)) => format!("The MCP server {} {failure}.", servers()),
        (code, None) => code.sentence().to_owned(),
    };
    let message = format!("{reason} {HINT} `octeliumctl why {id}`.");
    Fault::new(rpc_code(&report, rejection.code), message)
}

fn is_call(call: &Call) -> bool {
    call.message.get().is_some_and(|message| message.method == Method::CallTool)
}

/// Whether a tool has been called. The request of an API's tool has a refusal of its own, which says so.
pub(crate) fn is_sent(call: &Call) -> bool {
    let report = call.report.borrow();
    is_call(call) && report.sent.is_some() && report.refused_request.is_none()
}

/// The response to a refusal about which the client must tell its person.
fn for_person(call: &Call, rejection: &Rejection, id: Id) -> Option<String> {
    super::connect::ask(call, rejection, &id.to_string()).or_else(|| {
        let text = (approval::is_told(rejection.code) && is_call(call))
            .then(|| format!("Tell the user: {}", rejection.cause))?;
        Some(Message::response(call.id(), &call.text_result(&text, true)))
    })
}

/// The result of a tool whose server has failed. SDKs raise an error, which ends an agent's run, but give a result to the model.
fn for_model(call: &Call, rejection: &Rejection, id: Id) -> Option<String> {
    let may_have_run = match rejection.code {
        Code::UpstreamUnreachable
        | Code::UpstreamNotReady
        | Code::UpstreamAuth
        | Code::UpstreamRateLimited
        | Code::CircuitOpen => false,
        Code::UpstreamDisconnected
        | Code::UpstreamTimeout
        | Code::UpstreamClosed
        | Code::UpstreamMalformed
        | Code::UpstreamFailed
        | Code::RequestTimeout => call.report.borrow().sent.is_some(),
        _ => return None,
    };
    // Whoever asks for a task can't read a tool's result.
    if !is_call(call) || call.message.get()?.params().get("task").is_set() {
        return None;
    }

    let mut text = fault_of(call, rejection, id).message;
    if may_have_run {
        text.push_str(" The call may have taken effect, so check that before you repeat it.");
    }
    Some(Message::response(call.id(), &call.text_result(&text, true)))
}

/// Writes the body of a refusal.
pub(crate) fn explain(call: &Call, exchange: &Exchange, rejection: &Rejection, response: &mut Response) {
    let fault = fault_of(call, rejection, exchange.request.id);
    let service = exchange.request.route.as_ref().and_then(|route| route.mcp.as_ref());
    let mut body = fault.response(call.id());
    match rejection.code {
        Code::Denied | Code::GuardDenied | Code::GuardBlocked
            if is_call(call) && service.is_some_and(|service| service.denies_as_result) =>
        {
            let rule = match exchange.outcome.decision.as_ref().map(|decision| &decision.reason) {
                Some(Reason::PolicyMatch { rule, .. }) if !rule.name.is_empty() => {
                    format!("The rule `{}` denies it. ", rule.name)
                }
                Some(Reason::NoPolicyMatch { .. }) => "No rule allows it. ".to_owned(),
                _ => String::new(),
            };
            let text = fault.message.replacen(HINT, &format!("{rule}{HINT}"), 1);
            (response.status, body) = (StatusCode::OK, Message::response(call.id(), &call.text_result(&text, true)));
        }
        _ if let Some(asking) = for_person(call, rejection, exchange.request.id) => {
            (response.status, body) = (StatusCode::OK, asking);
        }
        _ if let Some(result) = for_model(call, rejection, exchange.request.id) => {
            (response.status, body) = (StatusCode::OK, result);
        }
        // As servers say it. A 404 would tell a legacy client that its session has ended.
        Code::McpNameUnknown => response.status = StatusCode::OK,
        Code::TranslationUnsupported => response.status = StatusCode::BAD_GATEWAY,
        Code::MethodNotAllowed => response.headers.append(&header::ALLOW, &HeaderValue::from_static("POST")),
        _ => {}
    }
    response.headers.append(&header::CONTENT_TYPE, &JSON);
    response.body = Body::full(body);
}

/// Makes what a plugin or the configuration responds readable for the caller, who can't know its request by anything but the ID.
pub(crate) fn adapt(call: &Call, exchange: &Exchange, response: &mut Response) {
    let outcome = &exchange.outcome;
    let is_configured = outcome.is_from_plugin
        || outcome.fixed_response.is_some()
        || outcome.config.as_ref().is_some_and(|config| config.direct.is_some());
    let Some(bytes) = is_configured.then(|| response.body.as_whole()).flatten().filter(|_| !call.id().is_empty())
    else {
        return;
    };
    let written = Json::new(&bytes);
    let body = if octelium_llm::json::check(&bytes).is_ok() && written.get("jsonrpc").is_set() {
        edited(written, &vec![("id", Change::Set(call.id().to_owned()))])
    } else if response.status.as_u16() >= 400 {
        let text = String::from_utf8_lossy(written.raw());
        let text = if text.is_empty() { response.status.canonical_reason().unwrap_or_default() } else { &text };
        let code = outcome
            .rejection
            .as_ref()
            .map_or(of_status(response.status), |rejection| rpc_code(&call.report.borrow(), rejection.code));
        Fault::new(code, text).response(call.id())
    } else {
        return;
    };
    response.headers.remove(header::CONTENT_LENGTH);
    response.headers.insert(&header::CONTENT_TYPE, &JSON);
    response.body = Body::full(body);
}

/// Ends a stream that breaks off with an error. Clients would wait for a response that never comes.
pub(super) struct InBand {
    pub call: Rc<Call>,
    pub id: Id,
}

impl Transform for InBand {
    fn piece(&mut self, piece: Bytes, _is_last: bool) -> Result<Bytes, BodyError> {
        Ok(piece)
    }

    fn error(&mut self, error: BodyError) -> Result<Bytes, BodyError> {
        let failure = self.call.report.borrow().failure.clone();
        let rejection = failure.unwrap_or_else(|| Rejection::new(error.code_in_response(), error.to_string()));
        let rejection = if is_sent(&self.call) { respond::after_sending(rejection) } else { rejection };
        let fault = || fault_of(&self.call, &rejection, self.id).response(self.call.id());
        let told = for_person(&self.call, &rejection, self.id).or_else(|| for_model(&self.call, &rejection, self.id));
        Ok(Event::from(Bytes::from(told.unwrap_or_else(fault))).encode())
    }
}
