//! The headers of a request that needs approval: which are shown, and how they replace those of its repeat.

use bytes::Bytes;
use http::HeaderName;
use octelium_mcp::fields::{pack, unpack};
use octelium_policy::{OpenApiField, Value};

use crate::{decision::openapi, exchange::Request, upstream::caller_headers::IMPERSONAL};

/// With [`IMPERSONAL`], those that tell an approver nothing. Stored approvals have a hash of the others, so the list is fixed.
const INCIDENTAL: &[&str] = &[
    "host",
    "accept",
    "accept-charset",
    "accept-encoding",
    "accept-language",
    "content-length",
    "content-encoding",
    "expect",
    "date",
    "priority",
    "referer",
    "sec-ch-",
    "sec-websocket-key",
    "upgrade-insecure-requests",
    "mcp-method",
    "mcp-name",
    "mcp-protocol-version",
    "mcp-session-id",
    "last-event-id",
    "via",
    "cdn-loop",
    "forwarded",
    "x-forwarded-",
    "x-real-ip",
    "x-amz-date",
];
/// Parts of the names of headers whose values the approver doesn't see.
const SECRET: [&str; 7] = ["authorization", "cookie", "api-key", "apikey", "token", "secret", "password"];

/// A repeat keeps its own of these, which only say how it and its response travel.
const OF_TRANSPORT: &[&str] = &[
    "host",
    "content-length",
    "content-encoding",
    "transfer-encoding",
    "expect",
    "accept-encoding",
    "sec-websocket-key",
    "cdn-loop",
];

/// An entry that ends in `-` stands for all names that begin so.
fn is_among(name: &[u8], list: &[&str]) -> bool {
    list.iter().any(|one| name == one.as_bytes() || one.ends_with('-') && name.starts_with(one.as_bytes()))
}

/// Those that an approver should see, sorted by name.
pub(super) fn significant(request: &Request) -> Vec<(&[u8], &[u8])> {
    let parameters = openapi::member(request, &request.target, OpenApiField::Parameters);
    let is_parameter = |name: &[u8]| matches!(&parameters, Ok(Value::Map(all)) if all.iter().any(|(one, _)| name.eq_ignore_ascii_case(one.as_bytes())));
    let is_significant =
        |name: &[u8]| !is_among(name, IMPERSONAL) && (!is_among(name, INCIDENTAL) || is_parameter(name));
    let mut headers: Vec<_> = request.headers.iter().filter(|(name, _)| is_significant(name)).collect();
    headers.sort_by_key(|(name, _)| *name);
    headers
}

/// The line that an approver sees.
pub(super) fn shown(request: &Request, (name, value): (&[u8], &[u8])) -> Option<String> {
    let name = String::from_utf8_lossy(name);
    if request.protocol.hides_from_approver(&name) {
        return None;
    }
    // Those of a tool's request are its arguments.
    let is_secret = request.tool.is_none() && SECRET.iter().any(|part| name.contains(part));
    Some(format!("{name}: {}", if is_secret { "(hidden)".into() } else { String::from_utf8_lossy(value) }))
}

/// Tells the names that stay the repeat's own. A prompt or a message is sent as it is repeated, so what describes it stays too.
fn is_own(request: &Request) -> impl Fn(&[u8]) -> bool + use<> {
    let of_protocol = request.protocol.headers_of_repeat();
    move |name| is_among(name, OF_TRANSPORT) || is_among(name, of_protocol)
}

/// Those that are stored with the approval.
pub(super) fn keep(request: &Request) -> Vec<u8> {
    let is_own = is_own(request);
    let fields: Vec<_> = request.headers.iter().filter(|(name, _)| !is_own(name)).flat_map(<[_; 2]>::from).collect();
    pack(&fields)
}

/// Gives a repeat those that were [kept](keep).
pub(super) fn restore(request: &mut Request, kept: &[u8]) {
    let is_own = is_own(request);
    request.headers.retain(|name, _| is_own(name));
    let mut kept = Bytes::copy_from_slice(kept);
    while let Some([name, value]) = unpack(&mut kept) {
        if let Ok(name) = HeaderName::from_bytes(&name) {
            request.headers.try_append(&name, &value);
        }
    }
}
