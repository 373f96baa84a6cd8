//! Recognizes git's requests, and refuses a push in git's own protocol, since git prints only the status of an HTTP error.

use std::time::Duration;

use http::{Method, StatusCode, header};
use octelium_actors::router::Route;
use octelium_git::{Commands, FLUSH};
use octelium_http::{Body, Response};
use octelium_plugins::buffer;
use octelium_policy::Reads;
use tokio::time::timeout;

use super::body;
use crate::{
    exchange::{Exchange, Request},
    protocol::Protocol,
    respond::{self, Code, Rejection},
};

/// How much of a refused push is kept to name its refs.
const COMMANDS_BYTES_MAX: usize = 512 << 10;
/// How long the rest is discarded. git reads no response before it has sent all.
const DISCARD_WITHIN: Duration = Duration::from_secs(30);

/// The path of the repository, if the request is a push and no upstream could take it for anything else.
pub(crate) fn pushed_repository(request: &Request) -> Option<&str> {
    const OVERRIDES: [&str; 3] = ["x-http-method-override", "x-http-method", "x-method-override"];
    let repository = request.escaped_path().strip_suffix("/git-receive-pack")?;
    let is_push = request.method == Method::POST
        && matches!(request.protocol, Protocol::Http)
        && request.headers.get_one("content-type") == Some(b"application/x-git-receive-pack-request")
        && request.query().is_none()
        && request.tool.is_none()
        && !request.wants_upgrade
        && !repository.contains(';')
        && !OVERRIDES.into_iter().any(|name| request.headers.contains_key(name));
    is_push.then_some(if repository.is_empty() { "/" } else { repository })
}

/// Adds the body of a batch request of Git LFS, by which a requirement tells a download from an upload.
#[inline]
pub(crate) fn with_lfs_body(request: &Request, route: &Route, reads: Reads) -> Reads {
    let is_batch = (reads.git_fetch || !route.egress.is_empty())
        && request.method == Method::POST
        && request.path().ends_with("/info/lfs/objects/batch");
    Reads { body_map: reads.body_map || is_batch, ..reads }
}

/// Refuses what a requirement may take for a fetch, unless its body is one. Many APIs ignore the content type, and let
/// callers choose the end of a path.
pub(crate) async fn check_fetch(exchange: &mut Exchange, route: &Route) -> Result<(), Rejection> {
    if exchange.request.method != Method::POST || !exchange.request.path().ends_with("/git-upload-pack") {
        return Ok(());
    }
    let bytes = body::decoded(exchange, route.body.bytes_max).await?;
    match body::offload(exchange.request.owner(), &bytes, octelium_git::is_fetch).await? {
        true => Ok(()),
        false => Err(Rejection::new(Code::BodyInvalid, "a request to `git-upload-pack` must be a fetch of git")),
    }
}

/// What a server answers to git's probe.
pub(crate) fn probe_response() -> Response {
    let mut response = Response::new(StatusCode::OK);
    set_result(&mut response, Body::empty());
    response
}

fn set_result(response: &mut Response, body: Body) {
    response.status = StatusCode::OK;
    response.headers.remove("content-type");
    response.headers.append_own(&header::CONTENT_TYPE, "application/x-git-receive-pack-result");
    response.body = body;
}

/// Whether it is a refused push whose sender should read why. git needs a 401 as it is, to ask for a password.
#[inline]
pub(crate) fn is_refused_push(Exchange { request, caller, outcome, .. }: &Exchange) -> bool {
    let Some(Rejection { code, response: None, .. }) = &outcome.rejection else { return false };
    let is_denial = matches!(code.status().as_u16(), 403 | 413 | 429)
        || matches!(code, Code::ControlUnavailable | Code::MarksUnavailable);
    // Only a request that is admitted and counted may make us read.
    let is_admitted = request.permit.is_some() && (caller.is_some() || outcome.decision.is_some());
    is_denial && is_admitted && pushed_repository(request).is_some()
}

/// Turns the refusal into a report that rejects each ref. It stays as it is if the body is gone or has no commands.
pub(crate) async fn report_refusal(exchange: &mut Exchange, response: &mut Response) {
    let mut reservation = body::reserve(&exchange.request);
    let mut start = Vec::new();
    let reading = async {
        while let Some(Ok(piece)) = exchange.request.body.next().await {
            let kept = &piece[..piece.len().min(COMMANDS_BYTES_MAX - start.len())];
            if !reservation.resize(start.len() + kept.len()) {
                break;
            }
            start.extend_from_slice(kept);
        }
    };
    timeout(DISCARD_WITHIN, reading).await.ok();

    // Only after its probe does git send the push, and read a report.
    if start == FLUSH {
        return set_result(response, Body::empty());
    }

    let Some(rejection) = &exchange.outcome.rejection else { return };
    let code = rejection.code.text();
    let sentence = respond::told(rejection).unwrap_or_else(|| rejection.code.sentence().to_owned());
    let reason = format!("{code}: {sentence}");
    let decision = format!("Decision ID, for `octeliumctl why`: {}", exchange.request.id);
    if let Ok(commands) = Commands::read(&mut &start[..])
        && let Some(report) = commands.refusal(code, &[&reason, &decision])
        && let Ok(report) = buffer::counted(report.into(), reservation)
    {
        set_result(response, Body::full(report));
    }
}
