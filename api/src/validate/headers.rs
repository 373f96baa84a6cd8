//! Edits of headers: which names and values a rule may set, and which belong to the gateway.

use prost_types::ListValue;

use super::{Report, access};
use crate::{
    core::service::spec::config::http::{Header, header},
    forward_headers, login, origin,
};

pub(crate) const IDENTITY_GROUPS_MAX: usize = 64;
const FORWARDED_NAMES_MAX: usize = 64;
const RULES_MAX: usize = 256;
const STATUSES_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 256;
const VALUE_BYTES_MAX: usize = 8192;
const HOST_BYTES_MAX: usize = 256;

/// Headers that say where a message ends, or that concern one connection only.
const FRAMING: [&str; 13] = [
    "connection",
    "content-length",
    "expect",
    "http2-settings",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "host",
];
/// Headers that tell an upstream where a request came from.
const FORWARDED: [&str; 10] = [
    "forwarded",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-port",
    "x-forwarded-prefix",
    "x-forwarded-proto",
    "x-forwarded-scheme",
    "x-forwarded-server",
    "x-forwarded-uri",
    "x-real-ip",
];
/// Headers by which a request is followed through several systems.
const TRACING: [&str; 3] = ["x-request-id", "traceparent", "tracestate"];

/// What a rule does with a header.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    AddToRequest,
    AddToResponse,
    RemoveFromRequest,
    RemoveFromResponse,
}

/// `is_route`: whether its Service stands for one of Kubernetes' routes.
pub(super) fn check(path: &str, header: &Header, is_route: bool, report: &mut Report) {
    let check_name = |path: &str, name: &str, operation: Operation, report: &mut Report| {
        if !(is_route && is_left_to_routes(name)) {
            check_name(path, name, operation, report);
        }
    };
    for (member, rules, operation) in [
        ("addRequestHeaders", &header.add_request_headers, Operation::AddToRequest),
        ("addResponseHeaders", &header.add_response_headers, Operation::AddToResponse),
    ] {
        let path = format!("{path}.{member}");
        if report.count(&path, rules.len(), RULES_MAX) {
            for (index, rule) in rules.iter().enumerate() {
                check_name(&format!("{path}[{index}].key"), &rule.key, operation, report);
                addition(&format!("{path}[{index}]"), rule, operation, report);
            }
        }
    }
    for (member, names, operation) in [
        ("removeRequestHeaders", &header.remove_request_headers, Operation::RemoveFromRequest),
        ("removeResponseHeaders", &header.remove_response_headers, Operation::RemoveFromResponse),
    ] {
        let path = format!("{path}.{member}");
        if report.count(&path, names.len(), RULES_MAX) {
            for (index, name) in names.iter().enumerate() {
                check_name(&format!("{path}[{index}]"), name, operation, report);
            }
        }
    }
    if let Some(token) = &header.identity_token {
        if !token.header.is_empty() && !token.header.eq_ignore_ascii_case(login::IDENTITY_HEADER) {
            check_name(&format!("{path}.identityToken.header"), &token.header, Operation::AddToRequest, report);
        }
        if report.count(&format!("{path}.identityToken.groups"), token.groups.len(), IDENTITY_GROUPS_MAX) {
            for (index, group) in token.groups.iter().enumerate() {
                report.plain_name(&format!("{path}.identityToken.groups[{index}]"), group);
            }
        }
    }
    if let Some(host) = &header.host {
        let path = format!("{path}.host");
        match &host.r#type {
            None => report.add(&path, "needs one of preserve, value, eval, opa"),
            Some(header::host::Type::Preserve(_)) => {}
            Some(header::host::Type::Value(value)) => {
                if let Err(message) = self::host(value) {
                    report.add(&format!("{path}.value"), message);
                }
            }
            Some(header::host::Type::Eval(text)) => {
                access::expression(&format!("{path}.eval"), text, access::EXPRESSION_BYTES_MAX, report);
            }
            Some(header::host::Type::Opa(text)) => {
                access::expression(&format!("{path}.opa"), text, access::OPA_BYTES_MAX, report);
            }
        }
    }
}

fn addition(path: &str, rule: &header::KeyValue, operation: Operation, report: &mut Report) {
    let statuses = format!("{path}.statusCodes");
    if operation == Operation::AddToRequest && !rule.status_codes.is_empty() {
        report.add(&statuses, "only responses have a status");
    } else if report.count(&statuses, rule.status_codes.len(), STATUSES_MAX)
        && !rule.status_codes.iter().all(|status| (100..=599).contains(status))
    {
        report.add(&statuses, "expected statuses from 100 to 599");
    }
    let is_expression = matches!(rule.r#type, Some(header::key_value::Type::Eval(_) | header::key_value::Type::Opa(_)));
    if rule.keep_if_empty && (!is_expression || operation == Operation::AddToRequest) {
        report.add(&format!("{path}.keepIfEmpty"), "is only for a response's header with `eval` or `opa`");
    }
    if rule.omit_if_empty && !is_expression {
        report.add(&format!("{path}.omitIfEmpty"), "needs `eval` or `opa`");
    }
    match &rule.r#type {
        None => report.add(path, "needs `value`, `eval` or `opa`"),
        Some(header::key_value::Type::RequestId(true)) => {}
        Some(header::key_value::Type::RequestId(false)) => {
            report.add(&format!("{path}.requestID"), "write `true`, or use `value`");
        }
        Some(header::key_value::Type::Value(value)) => {
            check_value(&format!("{path}.value"), value, operation, report);
        }
        Some(header::key_value::Type::Eval(text)) => {
            access::expression(&format!("{path}.eval"), text, access::EXPRESSION_BYTES_MAX, report);
        }
        Some(header::key_value::Type::Opa(text)) => {
            access::expression(&format!("{path}.opa"), text, access::OPA_BYTES_MAX, report);
        }
    }
}

fn check_value(path: &str, value: &str, operation: Operation, report: &mut Report) {
    if operation == Operation::AddToResponse && value.is_empty() {
        report.add(path, "missing");
    }
    if !value.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\t')) {
        report.add(path, "only printable ASCII characters");
    } else if value.trim_matches([' ', '\t']) != value {
        report.add(path, "starts or ends with a space");
    }
    report.length(path, value, VALUE_BYTES_MAX);
}

/// A header of an answer that the gateway makes, under `key` and `value` of `path`.
pub(super) fn of_answer(path: &str, key: &str, value: &str, report: &mut Report) {
    check_name(&format!("{path}.key"), key, Operation::AddToResponse, report);
    check_value(&format!("{path}.value"), value, Operation::AddToResponse, report);
}

/// A header of a health check. Applications that insist on HTTPS need `X-Forwarded-Proto` there.
pub(super) fn of_check(path: &str, name: &str, value: &str, report: &mut Report) {
    if !is_left_to_routes(name) {
        check_name(path, name, Operation::AddToRequest, report);
    }
    check_value(path, value, Operation::AddToRequest, report);
}

fn check_name(path: &str, name: &str, operation: Operation, report: &mut Report) {
    if !is_name(path, name, report) {
        return;
    }
    if let Some(reason) = reserved(name, operation) {
        report.add(path, reason);
    }
}

/// The name of a header that is passed from one message on to a request.
pub(super) fn passed_name(path: &str, name: &str, report: &mut Report) {
    check_name(path, name, Operation::AddToRequest, report);
}

/// The name of a header in which a Secret is sent.
pub(super) fn credential_name(path: &str, name: &str, report: &mut Report) {
    if !is_name(path, name, report) {
        return;
    }
    let name = spelled(name);
    if FRAMING.contains(&name.as_str()) || name.starts_with("x-octelium-") {
        report.add(path, format!("the gateway itself sets `{name}`"));
    }
}

/// The name of a header in which callers send their key, and which is then removed.
pub(super) fn key_name(path: &str, name: &str, report: &mut Report) {
    credential_name(path, name, report);
    let name = spelled(name);
    if ["authorization", "cookie"].contains(&name.as_str()) || name.starts_with("content-") {
        report.add(path, format!("`{name}` has a meaning of its own; name a header such as `X-Api-Key`"));
    }
}

/// Whether `authentication.keyHeader` can have this name.
pub fn is_key_header(name: &str) -> bool {
    let mut report = Report::default();
    key_name("", name, &mut report);
    report.list.is_empty()
}

/// The name of a request header whose value is recorded, and which is then removed.
pub(super) fn recorded_name(path: &str, name: &str, report: &mut Report) {
    check_name(path, name, Operation::RemoveFromRequest, report);
    let name = spelled(name);
    if ["authorization", "cookie", "x-amz-security-token"].contains(&name.as_str()) || name.ends_with("api-key") {
        report.add(path, format!("`{name}` carries credentials, which would be recorded"));
    }
}

/// The `forwardHeaders` under `path`. `never` has the beginnings of those that this kind of upstream can't get.
pub(super) fn forwarded_names(path: &str, list: Option<&ListValue>, never: &[&str], report: &mut Report) {
    let path = format!("{path}.forwardHeaders");
    let Some(list) = list.filter(|list| report.count(&path, list.values.len(), FORWARDED_NAMES_MAX)) else { return };
    for (index, name) in forward_headers::names(list).enumerate() {
        let (path, start) = (format!("{path}[{index}]"), name.strip_suffix('*').unwrap_or(&name));
        if start.is_empty() || start.contains('*') {
            report.add(&path, "expected a header's name, or its beginning with a `*` after it");
        } else if never.iter().any(|never| spelled(start).starts_with(never)) {
            report.add(&path, format!("a caller's `{name}` never reaches this upstream"));
        } else {
            check_name(&path, &name, Operation::AddToRequest, report);
        }
    }
}

pub(super) fn is_name(path: &str, name: &str, report: &mut Report) -> bool {
    report.length(path, name, NAME_BYTES_MAX);
    if name.is_empty() {
        report.add(path, "missing");
    } else if !name.bytes().all(is_token) {
        report.add(path, "not the name of a header");
    } else {
        return true;
    }
    false
}

/// Normalises a name. Many upstreams take `x_real_ip` for `X-Real-IP`, so both are checked alike.
fn spelled(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', "-")
}

/// Kubernetes' routes have no other way to set the forwarded headers, and the gateway doesn't name itself at their ports.
fn is_left_to_routes(name: &str) -> bool {
    FORWARDED.iter().chain(&["server"]).any(|free| name.eq_ignore_ascii_case(free))
}

/// Whether one of Kubernetes' routes can't edit this header. More are reserved if it would add the header to a request.
pub fn is_reserved_in_routes(name: &str, is_added_to_request: bool) -> bool {
    let operation = if is_added_to_request { Operation::AddToRequest } else { Operation::AddToResponse };
    !is_left_to_routes(name) && reserved(name, operation).is_some()
}

/// Whether the plugin `externalAuthorization` can pass on a header of this name.
pub fn is_passed_header(name: &str) -> bool {
    let is_name = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_token);
    is_name && reserved(name, Operation::AddToRequest).is_none()
}

/// Why a rule can't edit this header; `None` if it can.
fn reserved(name: &str, operation: Operation) -> Option<String> {
    let name = spelled(name);
    let named = |names: &[&str]| names.contains(&name.as_str());
    if name == "host" {
        return Some("`host` is set by `header.host`".to_owned());
    }
    if named(&FRAMING) {
        return Some(format!(
            "`{name}` concerns one connection or the framing of a message: the gateway makes its own"
        ));
    }
    if name.starts_with("x-octelium-") {
        return Some("`X-Octelium-*` belong to the gateway".to_owned());
    }
    match operation {
        Operation::AddToRequest if named(&FORWARDED) => Some(format!("`{name}` is decided by `header.forwardedMode`")),
        Operation::AddToRequest if named(&TRACING) => Some(format!("the gateway itself sets `{name}`")),
        Operation::AddToRequest if name == "x-forwarded-client-cert" || name.starts_with("x-envoy-") => {
            Some(format!("`{name}` is never sent to an upstream"))
        }
        Operation::AddToResponse | Operation::RemoveFromResponse if name == "server" => {
            Some("the gateway itself sets `server`".to_owned())
        }
        _ => None,
    }
}

/// Whether a byte may stand in a token (RFC 9110 §5.6.2), as names of headers and methods are.
pub(super) fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

/// What may be sent as `Host`: a host and maybe a port, nothing else.
///
/// # Errors
/// What is wrong with it, in a sentence.
pub fn host(text: &str) -> Result<(), String> {
    if text.len() > HOST_BYTES_MAX {
        return Err(format!("has {} bytes; at most {HOST_BYTES_MAX}", text.len()));
    }
    match origin::split_port(text) {
        Some((host, _)) if origin::is_host(host) => Ok(()),
        _ => Err("not a host, like `api.example.com` or `api.example.com:8443`".to_owned()),
    }
}
