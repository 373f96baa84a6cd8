//! Tries one target after the other, until one has content. The caller sees nothing of those that failed.
//!
//! An attempt has four steps: [`reserve`], [`prepare`], [`send`] and, if it fails, [`judge`]. [`receive`] reads its response up to
//! the first content, and [`relay`] the rest. A [`retry`] puts the target that failed back into the plan.
//! For voice, they only [`connect`], and each response has a [`charge`] of its own.
//!
//! The attempts own a copy of the request, because they go on within the response's body if a stream is opened early to keep
//! it alive. Whoever polls them watches for revocation.

pub(super) mod charge;
pub(super) mod connect;
mod events;
mod gather;
mod judge;
mod prepare;
pub(super) mod receive;
pub(super) mod relay;
mod reserve;
mod retry;
mod send;

use std::{
    cell::{Ref, RefCell},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use octelium_actors::{
    router::{
        Route, Routes,
        models::{Models, Target},
    },
    sessions::SessionEntry,
    slots::Slot,
};
use octelium_api::forward_headers::NEVER_TO_PROVIDERS;
use octelium_http::{Body, Headers, Response};
use octelium_http1::Switched;
use octelium_llm::{Endpoint, Recognized};
use octelium_policy::Reads;
use octelium_translate::{Back, ollama::upstream::Reader, token_count};
use tokio::time::Instant;

use self::{events::Events, receive::set_type};
use super::{
    Call,
    diagnosis::Skipped,
    failed::Failed,
    meter::{Ending, Meter},
    outgoing::{Incoming, Outgoing},
    plan::{Candidate, Plan},
    shadow,
    stored::Sealing,
};
use crate::{Proxy, RouteContext, exchange::Exchange, inbound::body};

/// A response with content.
pub(super) struct Answer {
    /// With its body, if that is complete.
    pub response: Response,
    /// Otherwise what was held back, and the rest.
    pub rest: Option<(Bytes, Events)>,
    pub upstream_session: Option<Arc<SessionEntry>>,
    /// The provider's connection, after a 101.
    pub socket: Option<Box<Switched>>,
}

/// A call's meter. Anybody may read it, but only this module's steps can reserve and charge.
#[derive(Default)]
pub(crate) struct MeterCell(RefCell<Meter>);

impl MeterCell {
    pub fn borrow(&self) -> Ref<'_, Meter> {
        self.0.borrow()
    }
}

/// An attempt that the meter has opened. [`Self::commit`] or [`Attempts::judge`] consumes it, and one that is dropped with its
/// request is charged by [`break_off`].
struct OpenAttempt {
    target: Arc<Target>,
    began: Instant,
    slot: Option<Slot>,
    /// Why it can't be sent: it got no slot.
    refusal: Option<Box<Failed>>,
    /// The provider's route, if that isn't the caller's, and the translation of its response.
    translated: Option<Recognized>,
    back: Option<Box<Back>>,
    sealing: Option<Box<Sealing>>,
}

impl OpenAttempt {
    /// Charges a whole answer. One that is still arriving takes the slot, and its relay charges it.
    fn commit(self, call: &Call, answer: &mut Answer) {
        let mut meter = call.meter.0.borrow_mut();
        meter.commit();
        match &mut answer.rest {
            Some((_, events)) => {
                meter.update(Instant::now());
                events.slot = self.slot;
            }
            None => meter.close(Ending::Complete),
        }
    }
}

/// Charges what is still open at the end of a request, and gives the rest of its reservations back.
pub(super) fn break_off(call: &Call) {
    let mut meter = call.meter.0.borrow_mut();
    meter.close(Ending::BrokenOff);
    if !meter.unknown.is_empty() {
        let known = &mut call.report.borrow_mut().unknown;
        meter.unknown.drain(..).for_each(|unknown| unknown.add_to(known));
    }
}

pub(super) struct Attempts {
    call: Rc<Call>,
    proxy: Rc<Proxy>,
    route: Arc<Route>,
    routes: Arc<Routes>,
    /// `None` for a check, which has no history.
    models: Option<Arc<Models>>,
    /// The request with its headers as plugins have left them.
    exchange: Exchange,
    incoming: Incoming,
    plan: Plan,
    reads: Reads,
    /// How many may still begin.
    left: usize,
    /// Whether a target may get the request twice.
    may_repeat: bool,
    /// The next candidate's request, if judging a failure has made it.
    ready: Option<Box<Outgoing>>,
    /// The bodies that the open attempt sends after its first.
    further: Vec<Bytes>,
    /// Converts its response, if that is Ollama's own.
    ollama: Option<Box<Reader>>,
    /// Of those that providers have asked for.
    shortest_pause: Option<Duration>,
}

impl Attempts {
    #[inline]
    pub fn new(cx: RouteContext<'_>, call: Rc<Call>, outer: &Exchange, plan: Plan, body: Bytes, reads: Reads) -> Self {
        let RouteContext { proxy, route, routes } = cx;
        let edits = &outer.outcome.effects.edits;
        let mut exchange = Exchange::child(outer.request.copy(), outer.caller.clone());
        let request = &mut exchange.request;
        request.timeline = outer.request.timeline.share();
        request.wants_upgrade = call.is_voice();
        edits.apply(&mut request.headers);
        clean_request(&mut request.headers, route);

        if plan.prompt.is_background {
            // Each reservation must stand for one response, and each response have one reservation.
            exchange.outcome.is_at_most_once = true;
            remove(&mut exchange.request.headers, &["idempotency-key"]);
        }
        // An unknown route may create an object too.
        if plan.prompt.storage.is_some() || call.route.as_ref().is_some_and(|it| it.endpoint == Endpoint::Other) {
            // A second object would have no owner, and the provider must answer with nobody else's.
            exchange.outcome.is_at_most_once = true;
            exchange.outcome.is_mirrored = true;
            remove(&mut exchange.request.headers, &["idempotency-key", "x-http-method", "x-method"]);
        }
        // A provider that has failed may have run its hosted tools all the same.
        let left = if outer.request.approvals.is_some() { 1 } else { plan.model.attempts_max };
        let may_repeat = outer.request.approvals.is_none() && !exchange.outcome.is_at_most_once;
        let target = edits.target().map(|target| target.to_owned().into());
        Self {
            call,
            proxy: proxy.clone(),
            route: route.clone(),
            routes: routes.clone(),
            models: outer.outcome.config.as_ref().and_then(|config| config.models.clone()),
            exchange,
            incoming: Incoming { target, body, reserver: body::Reserver::of(&outer.request) },
            plan,
            reads,
            left,
            may_repeat,
            ready: None,
            further: Vec::new(),
            ollama: None,
            shortest_pause: None,
        }
    }

    /// Returns the first answer, or the last failure.
    pub fn run(
        mut self,
        deadline: Instant,
        mut shadows: Option<shadow::Budgets>,
    ) -> impl Future<Output = Result<Answer, Failed>> {
        let call = self.call.clone();
        // The future of an `async fn` would hold `self` twice.
        async move {
            let recognized = call.route.as_ref().expect("only a route has attempts");
            let admission = self.open_account(recognized, deadline)?;
            self.plan.candidates.iter().filter(|one| one.is_cooling).for_each(|one| self.note_skipped(one, None));
            loop {
                self.reserve(admission).await.map_err(|failed| self.give_up(failed))?;
                if let Some(shadows) = shadows.take() {
                    shadows.start(&self.proxy, &self.exchange, &self.route, &self.plan, admission, &call);
                }
                let Some(mut attempt) =
                    self.prepare(recognized, deadline).await.map_err(|failed| self.give_up(failed))?
                else {
                    return Ok(self.estimate());
                };
                match self.send(&mut attempt, recognized, deadline).await {
                    Ok(mut answer) => {
                        attempt.commit(&call, &mut answer);
                        return Ok(answer);
                    }
                    Err(failed) => Box::pin(self.judge(attempt, failed, recognized, deadline))
                        .await
                        .map_err(|failed| self.give_up(failed))?,
                }
            }
        }
    }

    /// Ends the call. One that reached no provider may get its tokens of rate limits back.
    fn give_up(&self, failed: impl Into<Failed>) -> Failed {
        let failed = failed.into();
        if self.call.is_refunded(failed.rejection.code) {
            self.call.rate_limits.refund(&self.proxy);
        }
        failed
    }

    /// Notes a target that isn't tried in its turn, and the parameter that it can't carry if that is why.
    fn note_skipped(&self, Candidate { target, model, .. }: &Candidate, param: Option<String>) {
        let after = self.call.meter.borrow().attempts.len();
        let skipped = &mut self.call.report.borrow_mut().skipped;
        skipped.retain(|other| !Arc::ptr_eq(&other.target, target));
        skipped.push(Skipped { target: target.clone(), model: model.clone(), after, param });
    }

    /// Counts tokens for a provider that can't.
    fn estimate(&self) -> Answer {
        let mut response = Response::new(StatusCode::OK);
        set_type(&mut response.headers, "application/json");
        response.headers.append(&super::ESTIMATED, &HeaderValue::from_static("true"));
        let tokens = self.plan.model.averages.input(self.plan.prompt.estimate);
        response.body = Body::full(token_count(self.call.protocol, tokens));
        Answer { response, rest: None, upstream_session: None, socket: None }
    }
}

/// Removes the caller's headers that no provider may get, and asks for a response that can be read.
pub(super) fn clean_request(headers: &mut Headers, route: &Route) {
    remove(headers, &NEVER_TO_PROVIDERS);
    if let Some(name) = route.llm.as_ref().and_then(|service| service.end_user_header.as_ref()) {
        headers.remove_all_spellings(name.as_str());
    }
    if route.llm.as_ref().is_some_and(|service| service.has_dialect) {
        remove(headers, &[octelium_llm::dialect::HEADER_PREFIX]);
    }
    headers.append_own(&header::ACCEPT_ENCODING, "identity");
}

/// Removes the headers whose names have one of these beginnings.
pub(super) fn remove(headers: &mut Headers, beginnings: &[&str]) {
    // One look at its first letter rules most names out.
    let bit_of = |name: &[u8]| name.first().map_or(u64::MAX, |first| 1 << (first % 64));
    let first_letters = beginnings.iter().fold(0, |all, start| all | bit_of(start.as_bytes()));
    // To some servers an underscore is a hyphen.
    let is_same = |(own, other): (&u8, &u8)| own == other || *own == b'_' && *other == b'-';
    headers.retain(|name, _| {
        let begins_with = |start: &&str| name.len() >= start.len() && name.iter().zip(start.as_bytes()).all(is_same);
        first_letters & bit_of(name) == 0 || !beginnings.iter().any(begins_with)
    });
}
