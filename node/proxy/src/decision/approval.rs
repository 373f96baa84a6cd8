//! Lets a request through that rules allow only with a person's approval (`docs/src/approvals.md`). This says what exactly is
//! approved. The control plane keeps the approvals, and uses each up once.

use std::{pin::Pin, sync::Arc, time::Duration};

use aws_lc_rs::digest;
use bytes::Bytes;
use octelium_actors::{
    access::{AccessDecision, Reason},
    approval::{SHOWN_BYTES_MAX, Wanted},
    router::Route,
};
use octelium_api::{
    config::DEFAULT,
    user::{
        Approval,
        approval::{Call, State},
    },
};
use octelium_http::Detail;
use octelium_mcp::{canonical, fields::pack};
use octelium_policy::{OpenApiField, RuleId, Value};

use super::{in_flight, openapi};
use crate::{
    Proxy,
    exchange::{Exchange, Request},
    inbound::body,
    respond::{Code, Rejection},
    upstream::caller_headers::IMPERSONAL,
};

/// With [`IMPERSONAL`], the headers that an approval doesn't depend on: clients and proxies change them from one request to the
/// next, or they only say how the same content travels. One that ends in `-` stands for all that begin so.
const UNBOUND: &[&str] = &[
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

/// What a person approves.
pub(crate) enum Subject {
    /// The request, with its body.
    Request,
    /// A message of its protocol. Its client waits for the approval for `patience`.
    Message { content: Bytes, patience: Duration },
    /// The request that it becomes at another Service.
    LaterRequest,
}

/// Whether the request may go on to ask for the approval that this decision demands.
#[inline]
pub(crate) fn can_ask(exchange: &Exchange, decision: &AccessDecision) -> bool {
    matches!(decision.reason, Reason::Approval { .. })
        && exchange.caller.is_some()
        && exchange.request.protocol.is_reviewable()
}

/// Notes that decision, and that the request needs the approval of its rules too.
#[cold]
pub(crate) fn demand(exchange: &mut Exchange, decision: AccessDecision) {
    if let Reason::Approval { rules } = &decision.reason {
        let known = exchange.request.approvals.iter().flat_map(|known| known.iter());
        exchange.request.approvals = Some(rules.iter().chain(known).cloned().collect());
    }
    exchange.outcome.decision = Some(decision);
}

/// Whether a repeated decision about a request lets it go on.
pub(crate) fn still_allows(request: &Request, decision: &AccessDecision) -> bool {
    let is_met = |rule: &Arc<RuleId>| {
        request.approvals.iter().flat_map(|all| all.iter()).any(|met| met.approval == rule.approval)
    };
    decision.is_allowed || matches!(&decision.reason, Reason::Approval { rules } if rules.iter().all(is_met))
}

/// Uses up the approval of the request.
///
/// # Errors
/// If it has none. A person has then been asked, unless the refusal says otherwise.
pub(crate) async fn obtain(proxy: &Proxy, exchange: &mut Exchange, route: &Route) -> Result<(), Rejection> {
    let (tool, Some(rules)) = (exchange.request.tool.clone(), exchange.request.approvals.clone()) else {
        return Ok(());
    };
    let mut call = Call { service: route.reference.name.clone(), ..Call::default() };
    let (content, mut patience) = match exchange.request.protocol.describe(&mut call)? {
        Subject::Request => (describe_http(exchange, &mut call).await?, Duration::ZERO),
        Subject::Message { content, patience } => (content, patience),
        Subject::LaterRequest => return Ok(()),
    };
    if let Some(tool) = &tool {
        (call.mcp_service, call.mcp_name, patience) = (tool.service.clone(), tool.name.clone(), tool.patience);
        call.mcp_method = octelium_mcp::Method::CallTool.name().to_owned();
    }
    exchange.outcome.decision =
        Some(AccessDecision { is_allowed: false, reason: Reason::Approval { rules: rules.clone() } });
    let digest = bind(exchange, route, &mut call, &content)?;
    let caller = exchange.caller.as_ref().or(tool.as_ref().and_then(|tool| tool.caller.as_ref()));
    let session =
        caller.ok_or_else(|| Rejection::new(Code::Denied, "nobody approves an anonymous request"))?.session.clone();
    let wanted =
        Wanted { session, address: exchange.request.peer.ip.to_string(), call, digest, rules: rules.clone(), patience };
    let approval = in_flight::or_revoked(exchange, Pin::new(&mut proxy.built_in.approval(wanted))).await??;
    let refusal = refusal(&approval);
    exchange.outcome.approval = Some(Box::new(Approval { call: None, ..approval }));
    refusal.map_or(Ok(()), Err)?;
    exchange.outcome.decision = Some(AccessDecision { is_allowed: true, reason: Reason::Approved { rules } });
    Ok(())
}

/// Returns the body.
async fn describe_http(exchange: &mut Exchange, call: &mut Call) -> Result<Bytes, Rejection> {
    let request = &exchange.request;
    (call.method, call.target) = (request.method.to_string(), request.target.as_str().to_owned());
    if let Some((_, operation)) = request.operation() {
        let summary = &operation.summary[..operation.summary.floor_char_boundary(256)];
        (call.operation, call.summary) = (operation.id.to_string(), summary.to_owned());
    }
    if let Some(prompt) = request.buffered.clone().filter(|_| request.protocol.is_llm()) {
        return Ok(prompt);
    }
    let body = body::decoded(exchange, SHOWN_BYTES_MAX).await;
    body.map_err(|rejection| if rejection.code == Code::BodyTooLarge { too_large() } else { rejection })
}

fn too_large() -> Rejection {
    let cause = format!(
        "This request needs approval, but is too large for a person to review: at most {} KiB.",
        SHOWN_BYTES_MAX >> 10
    );
    Rejection::new(Code::ApprovalUnavailable, cause)
}

/// The headers that an approval depends on, sorted by name.
fn bound_headers(request: &Request) -> Vec<(&[u8], &[u8])> {
    let is_among = |name: &[u8], list: &[&str]| {
        list.iter().any(|one| name == one.as_bytes() || one.ends_with('-') && name.starts_with(one.as_bytes()))
    };
    let parameters = openapi::member(request, &request.target, OpenApiField::Parameters);
    let is_parameter = |name: &[u8]| matches!(&parameters, Ok(Value::Map(all)) if all.iter().any(|(one, _)| name.eq_ignore_ascii_case(one.as_bytes())));
    let is_bound = |name: &[u8]| !is_among(name, IMPERSONAL) && (!is_among(name, UNBOUND) || is_parameter(name));
    let mut headers: Vec<_> = request.headers.iter().filter(|(name, _)| is_bound(name)).collect();
    headers.sort_by_key(|(name, _)| *name);
    headers
}

/// Completes what is shown, and returns the hash of all that the approval is good for.
fn bind(exchange: &Exchange, route: &Route, call: &mut Call, content: &[u8]) -> Result<[u8; 32], Rejection> {
    let request = &exchange.request;
    let mut headers = bound_headers(request);
    // These choose where it goes. They are shown like HTTP/2's pseudo-headers, which no caller can send.
    let (host, config) =
        (request.service_host(), exchange.outcome.config.as_ref().map_or(DEFAULT, |config| &config.name));
    headers.extend((host != &*route.fqdn && request.tool.is_none()).then_some((&b":authority"[..], host.as_bytes())));
    headers.extend((config != DEFAULT).then_some((&b":configuration"[..], config.as_bytes())));
    for (name, value) in &headers {
        let name = String::from_utf8_lossy(name);
        // Those of a tool's request are its arguments.
        let is_secret = request.tool.is_none() && SECRET.iter().any(|part| name.contains(part));
        call.headers
            .push(format!("{name}: {}", if is_secret { "(hidden)".into() } else { String::from_utf8_lossy(value) }));
    }
    if request.query().is_some() {
        request.target.as_str().clone_into(&mut call.target);
    }
    if content.len().max(prost::Message::encoded_len(call)) > SHOWN_BYTES_MAX {
        return Err(too_large());
    }
    call.content = content.to_vec();
    // A model that repeats a call may order its keys otherwise. Under another media type, blanks and order may matter.
    let media_type = request.headers.get_one("content-type").and_then(|value| value.split(|byte| *byte == b';').next());
    let is_json = media_type.is_some_and(|name| name.trim_ascii().to_ascii_lowercase().ends_with(b"json"));
    let canonical = is_json.then(|| canonical::compact(content)).flatten();
    let server = request.protocol.server().unwrap_or_default();
    let Call { mcp_service, mcp_method, mcp_name, .. } = &*call;
    let texts =
        [&*route.uid, mcp_service, &server, mcp_method, mcp_name, request.method.as_str(), request.target.as_str()];
    let mut parts: Vec<_> = texts.map(str::as_bytes).into();
    parts.push(canonical.as_ref().map_or(content, |text| text.as_bytes()));
    parts.extend(headers.into_iter().flat_map(<[_; 2]>::from));
    let mut hash = [0; 32];
    hash.copy_from_slice(digest::digest(&digest::SHA256, &pack(&parts)).as_ref());
    Ok(hash)
}

/// Its cause is for the caller to read.
fn refusal(approval: &Approval) -> Option<Rejection> {
    let Approval { id, url, rejected_by, reason, .. } = approval;
    const ASK: &str = "A person must approve this request. Then send it again, unchanged.";
    Some(match approval.state() {
        State::Used => return None,
        State::Rejected => {
            let reason = if reason.is_empty() { String::new() } else { format!(" The reason: {reason}") };
            Rejection::new(Code::ApprovalRejected, format!("`{rejected_by}` has rejected this request.{reason}"))
        }
        _ if url.is_empty() => Rejection::new(
            Code::ApprovalRequired,
            format!("{ASK} They approve it with `octeliumctl approval approve {id}`."),
        ),
        _ => Rejection::new(Code::ApprovalRequired, format!("{ASK} They approve it at {url}"))
            .with_detail(Detail::Link(url.clone())),
    })
}

/// Whether the cause of a refusal with this code is for the caller to read.
pub(crate) fn is_told(code: Code) -> bool {
    matches!(code, Code::ApprovalRequired | Code::ApprovalRejected | Code::ApprovalUnavailable | Code::ApprovalLimit)
}
