//! The only place where a refusal becomes an answer: a status, a stable code, and nothing that helps an attacker.

use http::{HeaderName, HeaderValue, StatusCode, header};
use octelium_actors::router::Routes;
use octelium_api::name;
use octelium_http::{Body, Detail, Headers, Response, TimeLimit};
use octelium_plugins::rate_limit::whole_seconds;

pub use octelium_http::{Code, Rejection};

use super::{
    Proxy,
    decision::approval,
    exchange::{Exchange, Request},
    grpc::connect,
    identity::{authenticate, browser},
    plugins,
    protocol::Protocol,
    upstream::user_token,
};

/// Identifies the decision; also in the access log.
pub const DECISION: HeaderName = HeaderName::from_static("x-octelium-decision");
/// The code of a refusal.
pub const ERROR: HeaderName = HeaderName::from_static("x-octelium-error");
/// Has the link at which a person approves the request.
const APPROVAL: HeaderName = HeaderName::from_static("x-octelium-approval");
/// Set on what the gateway refused, so that it isn't taken for the upstream's answer.
const UNAUTHORIZED: HeaderName = HeaderName::from_static("x-octelium-unauthorized");
/// The SDKs of OpenAI and Anthropic obey it. Without it they send a request three times, and may sleep for an hour between.
pub(crate) const SHOULD_RETRY: HeaderName = HeaderName::from_static("x-should-retry");
const CHALLENGE: HeaderValue = HeaderValue::from_static(r#"Bearer realm="octelium""#);
const INVALID_TOKEN: HeaderValue = HeaderValue::from_static(r#"Bearer realm="octelium", error="invalid_token""#);
const BASIC: HeaderValue = HeaderValue::from_static(r#"Basic realm="octelium""#);
const HSTS: &str = "max-age=2592000";

/// The format of an error response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ErrorFormat {
    /// Text.
    #[default]
    Text,
    Json,
    Html,
    /// The error of a Connect call.
    Connect(connect::Kind),
}

impl ErrorFormat {
    /// The first format in `Accept` that is known here.
    pub fn of(headers: &Headers) -> Self {
        let Some(accept) = headers.get("accept").filter(|accept| *accept != b"*/*") else { return Self::Text };
        let of_type = |one: &[u8]| {
            let name = one.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
            let ends =
                |with: &[u8]| name.len() >= with.len() && name[name.len() - with.len()..].eq_ignore_ascii_case(with);
            match () {
                () if ends(b"/html") || ends(b"/xhtml+xml") => Some(Self::Html),
                () if ends(b"/json") || ends(b"+json") => Some(Self::Json),
                () if ends(b"/plain") => Some(Self::Text),
                () => None,
            }
        };
        accept.split(|byte| *byte == b',').find_map(of_type).unwrap_or_default()
    }
}

/// The manual's section about a code. Callers of other host names aren't told the cluster's domain.
pub(crate) fn help(proxy: &Proxy, request: &Request, routes: &Routes, code: Code) -> Option<String> {
    (name::is_within(&request.host, &routes.domain) && routes.has_own_pages()).then(|| {
        let mut url = [&proxy.errors_url, "#", code.text()].concat();
        url.make_ascii_lowercase();
        url
    })
}

fn code_as_html(code: Code, help: Option<&str>) -> String {
    help.map_or_else(|| code.text().to_owned(), |url| format!(r#"<a href="{url}">{}</a>"#, code.text()))
}

/// Writes the body: what happened, and where the reason is found.
fn explain(response: &mut Response, rejection: &Rejection, id: &str, request: &Request, help: Option<&str>) {
    let code = rejection.code;
    let sentence: &str = match (code, &request.route) {
        // A name has no character that JSON or HTML would have to escape.
        (Code::UpstreamDisconnected, Some(route)) => &code.sentence().replace("SERVICE", &route.reference.name),
        _ => code.sentence(),
    };
    let (status, name) = (code.status(), code.text());
    let ask = "For the reason, an administrator gives this decision ID to `octeliumctl why`";
    let (media_type, text) = match request.error_format {
        ErrorFormat::Text => ("text/plain; charset=utf-8", [name, ": ", sentence, " ", ask, ": ", id, "\n"].concat()),
        ErrorFormat::Connect(kind) => return connect::explain(response, kind, rejection, request.id),
        ErrorFormat::Json => (
            "application/json",
            format!("{{\"error\":\"{name}\",\"message\":\"{sentence} {ask}.\",\"decision\":\"{id}\"}}\n"),
        ),
        ErrorFormat::Html => (
            "text/html; charset=utf-8",
            format!(
                "<!doctype html><title>{status}</title><h1>{status}</h1><p>{}: {sentence}</p><p>{ask}: {id}</p>\n",
                code_as_html(code, help)
            ),
        ),
    };
    response.headers.append_own(&header::CONTENT_TYPE, media_type);
    response.body = Body::full(text);
}

/// What the caller is told of a refusal that it can act on, in place of the code's own sentence.
pub(crate) fn told(rejection: &Rejection) -> Option<String> {
    match rejection.detail.as_deref() {
        Some(Detail::Field { path, problem }) => Some(format!("{} `{path}` {problem}.", rejection.code.sentence())),
        Some(Detail::Advice(advice)) => Some(advice.clone()),
        _ if crate::decision::marks::is_told(rejection.code) => Some(rejection.cause.clone()),
        _ => (approval::is_told(rejection.code) || rejection.code == Code::ExchangeRefused)
            .then(|| rejection.cause.clone()),
    }
}

/// Writes the body of such a refusal. Callers and approvers choose parts of `message`.
fn tell(response: &mut Response, rejection: &Rejection, message: &str, request: &Request, help: Option<&str>) {
    let (name, id) = (rejection.code.text(), request.id);
    let escaped = |text: &str| text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;");
    let (media_type, text) = match (request.error_format, rejection.detail.as_deref()) {
        (ErrorFormat::Json, detail) => {
            let mut body = serde_json::json!({ "error": name, "message": message, "decision": id });
            match detail {
                Some(Detail::Field { path, .. }) => body["field"] = path.as_str().into(),
                Some(Detail::Link(url)) => body["url"] = url.as_str().into(),
                Some(Detail::Methods(_) | Detail::Advice(_) | Detail::Pause(_)) | None => {}
            }
            ("application/json", format!("{body}\n"))
        }
        (ErrorFormat::Html, detail) => {
            let mut text = escaped(message);
            if let Some(Detail::Link(url)) = detail {
                text = text.replace(&escaped(url), &format!(r#"<a href="{0}" target="_blank">{0}</a>"#, escaped(url)));
            }
            (
                "text/html; charset=utf-8",
                format!(
                    "<!doctype html><title>{name}</title><p>{}: {text}</p><p>Decision ID: {id}</p>\n",
                    code_as_html(rejection.code, help)
                ),
            )
        }
        (ErrorFormat::Text | ErrorFormat::Connect(_), _) => {
            ("text/plain; charset=utf-8", format!("{name}: {message}\nDecision ID: {id}\n"))
        }
    };
    response.headers.append_own(&header::CONTENT_TYPE, media_type);
    response.body = Body::full(text);
}

/// The `WWW-Authenticate` of a 401.
fn challenge(request: &Request, code: Code) -> HeaderValue {
    let has_token = authenticate::has_token(&request.headers);
    match request.route.as_ref().and_then(|route| route.authentication.as_deref()) {
        // RFC 9470 §3.
        Some(block) if code == Code::StepUpRequired => {
            let age = block.assurance.age_max.map(|age| format!(", max_age=\"{age}\"")).unwrap_or_default();
            let level = block.assurance.aal.as_str_name();
            let text = format!(
                r#"Bearer realm="octelium", error="insufficient_user_authentication", acr_values="{level}"{age}"#
            );
            HeaderValue::try_from(text).unwrap_or(CHALLENGE)
        }
        // Alone: docker would take the realm of `Bearer` for the URL of a token server. A browser would ask for a password.
        Some(block) if block.allows_basic && !has_token && !browser::is_browser(&request.headers) => BASIC,
        // Clients renew their token on this error. A request without a token gets none (RFC 6750 §3.1).
        _ if code != Code::Unauthenticated || has_token => INVALID_TOKEN,
        _ => CHALLENGE,
    }
}

/// The answer to a refused request.
fn rejected(exchange: &Exchange, rejection: &Rejection, help: Option<&str>) -> Response {
    let mut response = Response::new(rejection.code.status());
    let headers = &mut response.headers;
    headers.append_own(&ERROR, rejection.code.text());
    let id = exchange.request.id.digits();
    headers.append_own(&DECISION, id.as_flattened());
    if let Some(url) = help {
        headers.try_append(&header::LINK, ["<", url, ">; rel=\"help\""].concat().as_bytes());
    }
    if matches!(rejection.code.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
        && rejection.code != Code::OriginDenied
    {
        headers.append(&UNAUTHORIZED, &HeaderValue::from_static("true"));
    }
    if rejection.code.status() == StatusCode::UNAUTHORIZED {
        headers.append(&header::WWW_AUTHENTICATE, &challenge(&exchange.request, rejection.code));
    }
    headers.append_own(&header::CACHE_CONTROL, "no-store");
    match rejection.code {
        Code::NodeStopping => headers.append_own(&header::RETRY_AFTER, "3"),
        Code::OutcomeUnknown => headers.append_own(&SHOULD_RETRY, "false"),
        _ => {}
    }
    let link = user_token::link(rejection);
    if let Some(link) = link {
        headers.try_append(&user_token::CONNECT, link.as_bytes());
    }
    match rejection.detail.as_deref() {
        Some(Detail::Link(url)) => _ = headers.try_append(&APPROVAL, url.as_bytes()),
        Some(Detail::Methods(methods)) => _ = headers.try_append(&header::ALLOW, methods.as_bytes()),
        Some(Detail::Pause(pause)) => headers.append(&header::RETRY_AFTER, &whole_seconds(*pause).into()),
        Some(Detail::Field { .. } | Detail::Advice(_)) | None => {}
    }
    let is_told = rejection.response.as_ref().is_some_and(|configured| plugins::refusal(configured, &mut response));
    if is_told || exchange.request.protocol.explain(exchange, rejection, &mut response) {
        return response;
    }
    match &exchange.request.protocol {
        Protocol::Llm(_) | Protocol::Mcp(_) => {}
        Protocol::Http | Protocol::A2a(_)
            if let Some(link) = link.filter(|_| !matches!(exchange.request.error_format, ErrorFormat::Connect(_))) =>
        {
            user_token::explain(rejection, link, exchange.request.error_format, &mut response)
        }
        Protocol::Http | Protocol::A2a(_)
            if let Some(message) =
                told(rejection).filter(|_| !matches!(exchange.request.error_format, ErrorFormat::Connect(_))) =>
        {
            tell(&mut response, rejection, &message, &exchange.request, help)
        }
        Protocol::Http | Protocol::Grpc(_) | Protocol::A2a(_) => {
            let id = str::from_utf8(id.as_flattened()).unwrap_or_default();
            explain(&mut response, rejection, id, &exchange.request, help)
        }
    }
    response
}

/// The request took too long. Its deadline has no `limit` if no field or setting has set it.
pub fn late(limit: Option<TimeLimit>) -> Rejection {
    let cause = limit.map_or_else(|| "no answer in time".to_owned(), |limit| format!("no answer within {limit}"));
    Rejection::new(Code::RequestTimeout, cause)
}

/// What ends a request that its upstream may have acted on. Callers take these codes for "not done", and repeat the request.
pub(crate) fn after_sending(rejection: Rejection) -> Rejection {
    match rejection.code {
        Code::NodeStopping
        | Code::ViewTooOld
        | Code::QueueUnavailable
        | Code::Overloaded
        | Code::ServiceDisabled
        | Code::ServiceInvalid
        | Code::HostUnknown
        | Code::EgressHostUnlisted
        | Code::RouteUnknown
        | Code::RouteInvalid => {
            Rejection::new(Code::OutcomeUnknown, format!("{}: {}", rejection.code.text(), rejection.cause))
        }
        _ => rejection,
    }
}

/// Refuses an exchange: the answer, and the reason for its record.
pub fn refuse(exchange: &mut Exchange, rejection: Rejection) -> Response {
    refuse_with_help(exchange, rejection, None)
}

pub(crate) fn refuse_with_help(exchange: &mut Exchange, rejection: Rejection, help: Option<&str>) -> Response {
    let is_sent = exchange.outcome.is_cut || exchange.request.protocol.is_call_sent();
    let rejection = if is_sent && !exchange.request.method.is_safe() { after_sending(rejection) } else { rejection };

    let response = rejected(exchange, &rejection, help);
    exchange.outcome.fixed_response = rejection.response.as_ref().map(|configured| configured.fixed.clone());
    exchange.outcome.rejection = Some(rejection);
    // Without the guard, a caller that lost access can still read why.
    exchange.guard = None;
    response
}

/// Sets the headers that every response has, the upstream's too.
pub fn finish(response: &mut Response, is_tls: bool) {
    let headers = &mut response.headers;
    headers.remove("server");
    headers.append_own(&header::SERVER, "octelium");
    if is_tls && !headers.contains_key("strict-transport-security") {
        headers.append_own(&header::STRICT_TRANSPORT_SECURITY, HSTS);
    }
}
