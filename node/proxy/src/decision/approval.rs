//! Lets a request through that rules allow only with a person's approval (`docs/src/approvals.md`). The control plane keeps the
//! approvals, and uses each up once.
//!
//! A request that [finds](find) none is guarded, and then [asks](ask). An approved one goes on with the [`headers`] that were
//! approved, and [consumes](consume) its approval at the last moment. [`binding`] says which requests are the same.

mod binding;
mod headers;
mod push;

use std::{
    pin::{Pin, pin},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{LocalBoxFuture, Shared},
};
use octelium_actors::{
    access::{AccessDecision, Reason},
    approval::{Found, SHOWN_BYTES_MAX, Wanted},
    router::Route,
};
use octelium_api::user::{Approval, approval::State};
use octelium_http::{Body, Detail};
use octelium_policy::RuleId;

use self::push::Content;
use super::in_flight;
use crate::{
    Proxy,
    exchange::{Exchange, Request},
    respond::{Code, Rejection},
};

/// The approval that a request needs. Its copies share it.
pub struct Requirement {
    rules: Arc<[Arc<RuleId>]>,
    /// Uses the approval up when it is first awaited. `None` until the request is found approved.
    consuming: Option<Shared<LocalBoxFuture<'static, Result<Approval, Rejection>>>>,
}

impl Requirement {
    /// Uses the approval up, unless this request has done so already.
    ///
    /// # Errors
    /// If another request was faster, or it was withdrawn meanwhile.
    pub(crate) async fn consume(&self) -> Result<(), Rejection> {
        let Some(consuming) = self.consuming.clone() else { return Ok(()) };
        let approval = consuming.await?;
        if approval.state() == State::Used { Ok(()) } else { Err(refusal(&approval)) }
    }
}

/// How a request goes on.
pub(crate) enum Progress {
    /// Nobody has been asked yet.
    New(Box<Wanted>),
    /// It is now the request that was approved, which rules have yet to see.
    Approved,
    /// The request that it becomes at another Service needs the approval.
    Deferred,
    /// It is git's probe before a push. The gateway answers it, so nothing is sent without approval.
    Probe,
}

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
        let known = exchange.request.approvals.iter().flat_map(|known| known.rules.iter());
        let rules = rules.iter().chain(known).cloned().collect();
        exchange.request.approvals = Some(Rc::new(Requirement { rules, consuming: None }));
    }
    exchange.outcome.decision = Some(decision);
}

/// Whether a repeated decision about a request lets it go on.
pub(crate) fn still_allows(request: &Request, decision: &AccessDecision) -> bool {
    let is_met = |rule: &Arc<RuleId>| {
        request.approvals.iter().flat_map(|all| all.rules.iter()).any(|met| met.approval == rule.approval)
    };
    decision.is_allowed || matches!(&decision.reason, Reason::Approval { rules } if rules.iter().all(is_met))
}

/// Looks for the approval of the request, and changes nothing about that.
///
/// # Errors
/// If it is pending or rejected, or nobody could give it.
pub(crate) async fn find(proxy: &Rc<Proxy>, exchange: &mut Exchange, route: &Route) -> Result<Progress, Rejection> {
    let rules = exchange.request.approvals.as_ref().map(|required| required.rules.clone()).unwrap_or_default();
    exchange.outcome.decision =
        Some(AccessDecision { is_allowed: false, reason: Reason::Approval { rules: rules.clone() } });
    let mut push = match push::read(exchange, route).await? {
        Content::Push(push) => Some(push),
        Content::Other => None,
        Content::Probe => {
            exchange.outcome.decision = Some(AccessDecision { is_allowed: true, reason: Reason::Approval { rules } });
            return Ok(Progress::Probe);
        }
    };

    let Some(mut wanted) = binding::describe(exchange, route, rules.clone(), push.as_ref()).await? else {
        return Ok(Progress::Deferred);
    };
    let mut found = look_up(proxy, exchange, &wanted).await?;
    // An older node asks for a small push by its bytes.
    let is_small = exchange.request.body.length().is_some_and(|length| length <= SHOWN_BYTES_MAX as u64);
    if found.is_none()
        && push.is_some()
        && is_small
        && let Some(by_bytes) = binding::describe(exchange, route, rules.clone(), None).await?
        && let Some(older) = look_up(proxy, exchange, &by_bytes).await?
    {
        found = Some(older);
        wanted = by_bytes;
        push = None;
    }

    let Some(Found { mut approval, headers }) = found else { return Ok(Progress::New(Box::new(wanted))) };
    let call = approval.call.take();
    exchange.outcome.approval = Some(Box::new(approval.clone()));
    // If another repeat is faster, this one asks anew for what was approved, which guards have seen.
    wanted.call = call.filter(|_| approval.state() == State::Approved).ok_or_else(|| refusal(&approval))?;
    if let Some(headers) = headers {
        wanted.headers = headers;
        match push {
            Some(_) => headers::restore(&mut exchange.request, &wanted.headers),
            None => restore(&mut exchange.request, &wanted),
        }
    }
    let proxy = proxy.clone();
    let consuming = async move { proxy.built_in.approval(wanted, Some(approval.id)).await };
    let consuming = Some(consuming.boxed_local().shared());
    exchange.request.approvals = Some(Rc::new(Requirement { rules: rules.clone(), consuming }));
    exchange.outcome.decision = Some(AccessDecision { is_allowed: true, reason: Reason::Approved { rules } });
    Ok(Progress::Approved)
}

async fn look_up(proxy: &Proxy, exchange: &mut Exchange, wanted: &Wanted) -> Result<Option<Found>, Rejection> {
    in_flight::or_revoked(exchange, Pin::new(&mut proxy.built_in.find_approval(wanted.clone()))).await?
}

/// Gives the repeat what was approved.
fn restore(request: &mut Request, approved: &Wanted) {
    headers::restore(request, &approved.headers);
    if request.protocol.restores_approved_body() && !approved.call.content.is_empty() {
        let content = Bytes::copy_from_slice(&approved.call.content);
        if let Some(buffered) = &mut request.buffered {
            buffered.clone_from(&content);
        }
        request.body = Body::full(content);
    }
}

/// Asks a person, and returns the refusal that says so. `guarded` is the content as guards have left it, if there are any.
pub(crate) async fn ask(
    proxy: &Proxy,
    exchange: &mut Exchange,
    mut wanted: Wanted,
    guarded: Option<Bytes>,
) -> Rejection {
    if let Some(content) = guarded {
        if let Err(rejection) = binding::check_size(content.len()) {
            return rejection;
        }
        wanted.call.content = content.to_vec();
    }
    match in_flight::or_revoked(exchange, Pin::new(&mut proxy.built_in.approval(wanted, None))).await {
        Ok(Ok(approval)) => refusal(exchange.outcome.approval.insert(Box::new(Approval { call: None, ..approval }))),
        Ok(Err(rejection)) | Err(rejection) => rejection,
    }
}

/// [Consumes](Requirement::consume) the request's approval, if it needs one. All that sends or answers a request does so first.
pub(crate) async fn consume(exchange: &mut Exchange) -> Result<(), Rejection> {
    let Some(required) = exchange.request.approvals.clone() else { return Ok(()) };
    Box::pin(async { in_flight::or_revoked(exchange, pin!(required.consume())).await? }).await
}

/// Notes for the record what has come of consuming.
#[cold]
pub(crate) fn finish(Exchange { request, outcome, .. }: &mut Exchange) {
    let Some(Requirement { rules, consuming: Some(consuming) }) = request.approvals.as_deref() else { return };
    let Some(Ok(approval)) = consuming.peek() else { return };
    outcome.approval = Some(Box::new(Approval { call: None, ..approval.clone() }));
    if approval.state() != State::Used {
        outcome.decision =
            Some(AccessDecision { is_allowed: false, reason: Reason::Approval { rules: rules.clone() } });
    }
}

/// Its cause is for the caller to read.
fn refusal(approval: &Approval) -> Rejection {
    let Approval { id, url, rejected_by, reason, .. } = approval;
    const ASK: &str = "A person must approve this request. Then send it again, unchanged.";
    match approval.state() {
        State::Rejected => {
            let reason = if reason.is_empty() { String::new() } else { format!(" The reason: {reason}") };
            Rejection::new(Code::ApprovalRejected, format!("`{rejected_by}` has rejected this request.{reason}"))
        }
        _ if url.is_empty() => {
            Rejection::new(Code::ApprovalRequired, format!("{ASK} They approve it with `octeliumctl approve {id}`."))
        }
        _ => Rejection::new(Code::ApprovalRequired, format!("{ASK} They approve it at {url}"))
            .with_detail(Detail::Link(url.clone())),
    }
}

/// Whether the cause of a refusal with this code is for the caller to read.
pub(crate) fn is_told(code: Code) -> bool {
    matches!(code, Code::ApprovalRequired | Code::ApprovalRejected | Code::ApprovalUnavailable | Code::ApprovalLimit)
}
