//! What an approval is good for: the request as a person sees it, and the hashes by which its repeat finds the approval.

use std::{borrow::Cow, sync::Arc, time::Duration};

use aws_lc_rs::digest;
use bytes::Bytes;
use octelium_actors::{
    approval::{SHOWN_BYTES_MAX, Wanted},
    router::Route,
};
use octelium_api::{approval::PUSH, config::DEFAULT, user::approval::Call};
use octelium_mcp::{canonical, fields::pack};
use octelium_plugins::Plugin;
use octelium_policy::RuleId;

use super::{Subject, headers, push::Push};
use crate::{
    exchange::{Exchange, Request},
    inbound::body,
    respond::{Code, Rejection},
};

/// Some APIs name the operation here, and not in the request line.
const OF_OPERATION: [&[u8]; 3] = [b"soapaction", b"x-amz-target", b"x-http-method-override"];

/// Describes the request. `None` if a person approves the request that it becomes instead.
pub(super) async fn describe(
    exchange: &mut Exchange,
    route: &Route,
    rules: Arc<[Arc<RuleId>]>,
    push: Option<&Push>,
) -> Result<Option<Wanted>, Rejection> {
    let mut call = Call { service: route.reference.name.clone(), ..Call::default() };
    let (content, mut patience) = match exchange.request.protocol.describe(&mut call)? {
        Subject::Request if let Some(push) = push => {
            (describe_push(&exchange.request, push, &mut call), Duration::ZERO)
        }
        Subject::Request => (describe_http(exchange, &mut call).await?, Duration::ZERO),
        Subject::Message { content, patience } => (content, patience),
        Subject::LaterRequest => return Ok(None),
    };
    let request = &exchange.request;
    if let Some(tool) = &request.tool {
        (call.mcp_service, call.mcp_name, patience) = (tool.service.clone(), tool.name.clone(), tool.patience);
        call.mcp_method = octelium_mcp::Method::CallTool.name().to_owned();
    }
    if request.query().is_some() {
        request.target.as_str().clone_into(&mut call.target);
    }
    let mut bound = with_destination(exchange, route);
    call.headers = bound.iter().filter_map(|header| headers::shown(request, *header)).collect();
    let headers = headers::keep(request);
    check_size(content.len().max(headers.len()).max(prost::Message::encoded_len(&call)))?;
    call.content = content.to_vec();
    let caller = exchange.caller.as_ref().or(request.tool.as_ref().and_then(|tool| tool.caller.as_ref()));
    let caller = caller.ok_or_else(|| Rejection::new(Code::Denied, "nobody approves an anonymous request"))?;
    // No other request has this pseudo-header, so none shares an approval with a push.
    bound.extend(push.map(|push| (&b":push"[..], push.identity.as_bytes())));
    let content = request.protocol.repeatable(&content).map_or(content, Bytes::from);
    let content = if push.is_some() { Cow::default() } else { compact(request, &content) };
    Ok(Some(Wanted {
        session: caller.session.clone(),
        address: request.peer.ip.to_string(),
        digest: hash(request, route, &call, &content, &bound),
        content_digest: can_restore(exchange, route).then(|| hash_content(request, route, &call, &content, &bound)),
        is_from_portal: request.portal_caller.is_some(),
        call,
        headers,
        rules,
        patience,
    }))
}

/// Returns what a person reads in place of the body.
fn describe_push(request: &Request, push: &Push, call: &mut Call) -> Bytes {
    call.method = request.method.to_string();
    call.target = request.target.as_str().to_owned();
    call.operation = PUSH.to_owned();
    call.summary.clone_from(&push.summary);
    push.text.clone().into()
}

/// Returns the body.
async fn describe_http(exchange: &mut Exchange, call: &mut Call) -> Result<Bytes, Rejection> {
    let request = &exchange.request;
    (call.method, call.target) = (request.method.to_string(), request.target.as_str().to_owned());
    if let Some((_, operation)) = request.operation() {
        let summary = &operation.summary[..operation.summary.floor_char_boundary(256)];
        (call.operation, call.summary) = (operation.id.to_string(), summary.to_owned());
    }
    if let Some(prompt) = request.buffered.clone().filter(|_| request.protocol.has_fixed_body()) {
        return Ok(prompt);
    }
    let body = match is_aws_chunked(request) {
        true => body::whole(exchange, SHOWN_BYTES_MAX).await,
        false => body::decoded(exchange, SHOWN_BYTES_MAX).await,
    };
    body.map_err(|rejection| if rejection.code == Code::BodyTooLarge { too_large() } else { rejection })
}

/// This coding of S3's uploads only adds lengths and a checksum, so a person can read the body as it is.
fn is_aws_chunked(request: &Request) -> bool {
    request.headers.get_one("content-encoding") == Some(b"aws-chunked")
}

pub(super) fn check_size(bytes: usize) -> Result<(), Rejection> {
    if bytes > SHOWN_BYTES_MAX { Err(too_large()) } else { Ok(()) }
}

fn too_large() -> Rejection {
    let cause = format!(
        "This request needs approval, but is too large for a person to review: at most {} KiB.",
        SHOWN_BYTES_MAX >> 10
    );
    Rejection::new(Code::ApprovalUnavailable, cause)
}

/// The significant headers, and what chooses where the request goes. That looks like HTTP/2's pseudo-headers, which no caller can send.
fn with_destination<'a>(exchange: &'a Exchange, route: &Route) -> Vec<(&'a [u8], &'a [u8])> {
    let request = &exchange.request;
    let mut all = headers::significant(request);
    let host = request.seen_host();
    let config = exchange.outcome.config.as_ref().map_or(DEFAULT, |config| &config.name);
    all.extend((host != &*route.fqdn && request.tool.is_none()).then_some((&b":authority"[..], host.as_bytes())));
    all.extend((config != DEFAULT).then_some((&b":configuration"[..], config.as_bytes())));
    all
}

/// Whether replacing the headers undoes all that they have caused. It doesn't undo the edits of a PRE_AUTH plugin, or the choice of
/// an MCP server by a generated configuration.
fn can_restore(Exchange { request, outcome, .. }: &Exchange, route: &Route) -> bool {
    let is_edited = !outcome.effects.edits.is_empty() && route.pre_auth.iter().any(Plugin::sees_headers);
    let is_written = outcome.config.as_ref().is_some_and(|config| route.configs().any(|own| Arc::ptr_eq(own, config)));
    !is_edited && (is_written || !request.protocol.chooses_upstream_early())
}

/// The media type, and then its parameters.
fn content_type(request: &Request) -> impl Iterator<Item = &[u8]> {
    request.headers.get_one("content-type").unwrap_or_default().split(|byte| *byte == b';').map(<[u8]>::trim_ascii)
}

/// A model that repeats a call may order its keys otherwise. Under another media type than JSON, blanks and order may matter.
fn compact<'a>(request: &Request, content: &'a [u8]) -> Cow<'a, [u8]> {
    let is_json = content_type(request).next().is_some_and(|name| name.to_ascii_lowercase().ends_with(b"json"));
    is_json.then(|| canonical::compact(content)).flatten().map_or(content.into(), |text| text.into_bytes().into())
}

/// The media type and the parts of a multipart body (RFC 2046 §5.1), without the boundary that clients draw anew for each request.
fn without_boundary(request: &Request, content: &[u8]) -> Option<Vec<u8>> {
    const BOUNDARY: &[u8] = b"boundary=";
    let begins = |item: &[u8], start: &[u8]| item.get(..start.len()).is_some_and(|it| it.eq_ignore_ascii_case(start));
    let (boundaries, others): (Vec<_>, Vec<_>) = content_type(request).partition(|item| begins(item, BOUNDARY));
    let [boundary] = boundaries[..] else { return None };
    let boundary = &boundary[BOUNDARY.len()..];
    let boundary = boundary.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")).unwrap_or(boundary);
    let delimiter = [b"--", boundary].concat();
    if !begins(others.first()?, b"multipart/") || !content.trim_ascii_start().starts_with(&delimiter) {
        return None;
    }
    let (mut parts, mut start) = (Vec::new(), 0);
    for end in memchr::memmem::find_iter(content, &delimiter).chain([content.len()]) {
        parts.push(&content[start..end]);
        start = end + delimiter.len();
    }
    Some(pack(&[&pack(&others), &pack(&parts)]))
}

/// As [`hash`], with only the headers that are part of the content or its destination.
fn hash_content(request: &Request, route: &Route, call: &Call, content: &[u8], all: &[(&[u8], &[u8])]) -> [u8; 32] {
    let parts = without_boundary(request, content);
    let is_bound = |name: &[u8]| match name {
        b"content-type" => parts.is_none(),
        // Those of a tool's request are its arguments.
        _ => request.tool.is_some() || name.starts_with(b":") || OF_OPERATION.contains(&name),
    };
    let framing = [parts.is_some(), is_aws_chunked(request), request.wants_upgrade].map(u8::from);
    let mut bound: Vec<_> = all.iter().copied().filter(|(name, _)| is_bound(name)).collect();
    // It also tells this hash from that of a request without other headers.
    bound.push((b":framing", &framing));
    hash(request, route, call, parts.as_deref().unwrap_or(content), &bound)
}

fn hash(request: &Request, route: &Route, call: &Call, content: &[u8], headers: &[(&[u8], &[u8])]) -> [u8; 32] {
    let server = request.protocol.server().unwrap_or_default();
    let Call { mcp_service, mcp_method, mcp_name, .. } = call;
    let texts =
        [&*route.uid, mcp_service, &server, mcp_method, mcp_name, request.method.as_str(), request.target.as_str()];
    let mut parts: Vec<_> = texts.map(str::as_bytes).into();
    parts.push(content);
    parts.extend(headers.iter().copied().flat_map(<[_; 2]>::from));
    let mut hash = [0; 32];
    hash.copy_from_slice(digest::digest(&digest::SHA256, &pack(&parts)).as_ref());
    hash
}
