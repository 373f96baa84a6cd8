//! Tries one target after the other, until one has content. The caller sees nothing of those that failed.
//!
//! The attempts own a copy of the request, because they go on within the response's body if a stream is opened early to keep
//! it alive. Whoever polls them watches for revocation.

mod events;
pub(super) mod receive;
pub(super) mod relay;

use std::{
    pin::{Pin, pin},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, header};
use octelium_actors::{
    router::{
        Route, Routes,
        models::{Models, Target, conversation},
    },
    sessions::SessionEntry,
};
use octelium_api::forward_headers::NEVER_TO_PROVIDERS;
use octelium_http::{Body, Headers, Response};
use octelium_llm::{Cause, Endpoint, Recognized};
use octelium_policy::Reads;
use octelium_translate::{Back, Refused, Way, needs_translation, token_count};
use tokio::time::{Instant, timeout_at};

use self::{
    events::Events,
    receive::{Receiver, set_type},
};
use super::{
    Call,
    budgets::{self, Admission},
    diagnosis,
    failed::{Failed, Verdict},
    meter::{Account, Attempt, Ending, UPDATE_INTERVAL},
    outgoing::{Incoming, Outgoing, joined},
    plan::Plan,
    queue, shadow,
    stored::{self, Accounts, Owner, Sealing},
};
use crate::{
    Proxy, RouteContext, body,
    exchange::{self, Exchange},
    header_rules,
    respond::{Code, Rejection},
    telemetry::timeline,
};

/// Marks a count of tokens that is the gateway's own.
const ESTIMATED: HeaderName = HeaderName::from_static("x-octelium-estimated");

/// The beginnings of the provider's headers that tell of its account, and so of everybody's use.
const REMOVED_FROM_RESPONSE: [&str; 6] = [
    "x-ratelimit-",
    "anthropic-ratelimit-",
    "anthropic-organization",
    "openai-organization",
    "openai-project",
    "set-cookie",
];

/// A response with content.
pub(super) struct Answer {
    /// With its body, if that is complete.
    pub response: Response,
    /// Otherwise what was held back, and the rest.
    pub rest: Option<(Bytes, Events)>,
    pub upstream_session: Option<Arc<SessionEntry>>,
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
}

impl Attempts {
    pub fn new(cx: RouteContext<'_>, call: Rc<Call>, outer: &Exchange, plan: Plan, body: Bytes, reads: Reads) -> Self {
        let RouteContext { proxy, route, routes } = cx;
        let edits = &outer.outcome.effects.edits;
        let mut request = exchange::Request {
            timeline: outer.request.timeline.share(),
            wants_websocket: false,
            ..outer.request.copy()
        };
        edits.apply(&mut request.headers);
        clean_request(&mut request.headers, route);
        let mut exchange = Exchange::child(request, outer.caller.clone());
        if plan.prompt.is_background {
            // Each reservation must stand for one response, and each response have one reservation.
            exchange.outcome.is_at_most_once = true;
            remove(&mut exchange.request.headers, &["idempotency-key"]);
        }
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
        }
    }

    /// Returns the first answer, or the last failure.
    pub async fn run(mut self, deadline: Instant, mut shadows: Option<shadow::Budgets>) -> Result<Answer, Failed> {
        let call = self.call.clone();
        let recognized = call.route.as_ref().expect("only a route has attempts");
        self.note_long_context();
        budgets::prepare(
            &mut self.plan,
            recognized.endpoint,
            self.route.llm.as_ref().and_then(|service| service.output_max()),
        )?;
        call.meter.borrow_mut().account = Some(Account {
            proxy: self.proxy.clone(),
            route: self.route.clone(),
            session: self.exchange.session().cloned(),
            payer: self.plan.payer.clone(),
            end_user: call.end_user().into(),
            unix: self.plan.unix_nanos / 1_000_000_000,
            protocol: recognized.protocol,
            endpoint: recognized.endpoint,
            prompt: self.plan.prompt.clone(),
            model: self.plan.model.clone(),
        });
        for cooling in self.plan.candidates.iter().filter(|candidate| candidate.is_cooling) {
            call.meter.borrow_mut().skip(cooling, None);
        }
        let (mut attempts_left, mut shortest_pause, mut ready) = (self.plan.model.attempts_max, None, None);
        if self.exchange.request.approvals.is_some() {
            // A provider that has failed may have run its hosted tools all the same.
            attempts_left = 1;
        }
        // The wait leaves the model some of its `timeout`.
        let wait = self.proxy.budget_wait.min((deadline - call.started) / 2);
        let admission = Admission { endpoint: recognized.endpoint, wait };
        loop {
            if !self.plan.limits.is_empty() && call.meter.borrow().needs_reservations() {
                // This may change the candidates and their maxima.
                ready = None;
                budgets::reserve(&self.proxy, &self.exchange, &self.route, &mut self.plan, admission, &call.meter)
                    .await?;
            }
            if let Some(shadows) = shadows.take() {
                shadows.start(&self.proxy, &self.exchange, &self.route, &self.plan, admission, &call);
            }
            let outgoing = match ready.take() {
                Some(outgoing) => outgoing,
                None => self.next(recognized).await?.map_err(|Refused { param, message }| {
                    call.meter.borrow_mut().param = Some(param);
                    Rejection::new(Code::PromptInvalid, message)
                })?,
            };
            let Outgoing { edits, body, messages, route: translated, back, dropped } = outgoing;
            let candidate = self.plan.candidates.remove(0);
            if candidate.way == Way::Estimated {
                return Ok(self.estimate());
            }
            let target = candidate.target.clone();
            let sealing = self.sealing(&target, translated.as_ref().unwrap_or(recognized), back.is_some()).await?;
            attempts_left = (attempts_left - 1).min(self.plan.candidates.len());
            let config = target.api_for(&candidate.model).config.as_ref().unwrap_or(&target.config);
            header_rules::switch_config(&mut self.exchange, &self.route, config)?;
            let has_choice =
                config.delivery.as_ref().is_some_and(|it| it.endpoints.len() > 1 || it.kubernetes.is_some())
                    || config.upstream.as_ref().is_some_and(|upstream| upstream.user.is_some());
            let Exchange { request, outcome, .. } = &mut self.exchange;
            (request.body, outcome.effects.edits, outcome.endpoint, outcome.load) =
                (joined(body, messages), edits, None, None);
            outcome.prefix = has_choice.then(|| conversation::prefix(&self.plan.prompt, &self.incoming.body)).flatten();
            let (mut slot, mut queued) = (Ok(None), None);
            if self.plan.place.needs_slot(&target) {
                let arrived = Instant::now();
                slot = Box::pin(self.plan.place.wait(&self.proxy, &self.route, &target, deadline)).await.map(Some);
                queued = Some(arrived.elapsed());
            }
            let endpoint = translated.as_ref().map(|route| route.endpoint);
            let (began, first_step) = (Instant::now(), self.exchange.request.timeline.len());
            let is_sent = slot.is_ok();
            let running = is_sent.then(|| call.meter.borrow().begin(&candidate, endpoint, &self.incoming.body, began));
            self.await_journal().await?;
            let (status, cause, took, diagnosis) = Default::default();
            let attempt = Attempt { candidate, began, first_step, status, cause, took, queued, is_sent, diagnosis };
            call.meter.borrow_mut().open(attempt, running.flatten(), endpoint, dropped);
            // Without a stream, the first token comes with the last.
            let first_token_timeout = self.plan.model.first_token_timeout.filter(|_| self.plan.prompt.is_stream);
            let limit = first_token_timeout.map_or(deadline, |timeout| deadline.min(began + timeout));
            let outcome = match slot {
                Ok(mut slot) => {
                    let mut outcome = {
                        let route = translated.as_ref().unwrap_or(recognized);
                        let attempt = pin!(self.attempt(route, back, sealing, attempts_left > 0));
                        metered(&call, pin!(queue::while_held(&mut slot, attempt)), began, limit).await
                    };
                    if let Some(Ok(Answer { rest: Some((_, events)), .. })) = &mut outcome {
                        events.slot = slot;
                    }
                    outcome
                }
                Err(failed) => Some(Err(failed)),
            };
            let mut failed = match outcome {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(failed)) if is_sent && failed.cause == Cause::QueueFull => {
                    self.exchange.request.timeline.end(timeline::Ending::Failed(failed.rejection.code));
                    failed
                }
                Some(Err(mut failed)) => {
                    let is_connect_timeout = std::mem::take(&mut self.exchange.outcome.is_connect_timeout);
                    if failed.rejection.code == Code::UpstreamTimeout && !is_connect_timeout {
                        failed.cause = Cause::Timeout;
                    }
                    failed
                }
                None => {
                    self.exchange.request.timeline.end(timeline::Ending::Failed(Code::UpstreamTimeout));
                    let setting = if limit == deadline { "timeout" } else { "firstTokenTimeout" };
                    Failed::new(
                        Cause::Timeout,
                        Rejection::new(Code::UpstreamTimeout, format!("no content within the model's `{setting}`")),
                    )
                }
            };
            let caller = super::caller_key(&self.exchange.request);
            let Verdict { falls_back, ending, outage } =
                failed.judge(&self.plan.model, &call.meter.borrow(), endpoint.is_some(), caller);
            // If no other target can carry the request, this failure says more than their refusals.
            if falls_back && attempts_left > 0 && Instant::now() < deadline {
                ready = self.next(recognized).await.ok().and_then(Result::ok);
            }
            let is_last = ready.is_none();
            call.meter.borrow_mut().fail(failed.cause, ending, is_last);
            match (outage, std::mem::take(&mut self.exchange.outcome.has_spare_endpoint)) {
                // The endpoint is ejected, and the target stays.
                (Some(_), true) => target.health.count_failure(failed.cause),
                (Some(outage), false) => target.health.failed(failed.cause, began.elapsed(), outage),
                (None, _) => {}
            }
            if failed.cause == Cause::Credential {
                warn(&self.route, &target.config.name, &failed.rejection.cause);
            }
            Box::pin(diagnosis::note(&call, &mut failed, &self.incoming, &self.exchange.request, &self.plan)).await;
            shortest_pause = shortest_pause.into_iter().chain(failed.asked).min();
            if is_last {
                failed.set_pause(shortest_pause, &call);
                return Err(failed);
            }
        }
    }

    /// A ceiling relies on the context window, which a caller can enlarge with a header.
    fn note_long_context(&mut self) {
        let names_it = |betas: &[u8]| String::from_utf8_lossy(betas).to_ascii_lowercase().contains("context-1m");
        if self.plan.limits.iter().any(|(limit, _)| limit.budget.is_ceiling)
            && self.exchange.request.headers.get_all("anthropic-beta").any(names_it)
        {
            let facts = self.plan.candidates.iter_mut().map(|candidate| &mut candidate.provider.facts);
            facts.filter(|facts| facts.parameters.is_claude).for_each(|facts| *facts = facts.with_long_context());
        }
    }

    /// Under a ceiling, nothing is sent that a crash could leave uncharged.
    async fn await_journal(&self) -> Result<(), Rejection> {
        let budgets = self.plan.limits.iter().map(|(limit, _)| &limit.budget);
        let ceilings = budgets.filter(|budget| budget.is_ceiling && !budget.is_local);
        let Some(strictest) = ceilings.min_by_key(|budget| budget.allows_unavailable) else { return Ok(()) };
        if Box::pin(self.proxy.views.usage.journaled()).await || strictest.allows_unavailable {
            return Ok(());
        }
        let cause = format!(
            "the budget `{}` needs the node's journal, which can't be written; check its disk",
            strictest.plugin
        );
        Err(Rejection::new(Code::RateLimitUnavailable, cause))
    }

    /// The request for the first candidate that can carry it. Those before it leave the plan.
    async fn next(&mut self, recognized: &Recognized) -> Result<Result<Outgoing, Refused>, Rejection> {
        let (mut first, mut may_reorder) = (None, self.call.meter.borrow().attempts.is_empty());
        loop {
            let mut made = self.outgoing(recognized).await?;
            // Other formats carry encrypted reasoning within their signatures, so only the translation shows it.
            if let Ok(outgoing @ Outgoing { route: Some(Recognized { endpoint: Endpoint::Responses, .. }), .. }) =
                &mut made
                && let Some(accounts) = Box::pin(self.accounts_in(&outgoing.body)).await?
            {
                let caller = super::caller_key(&self.exchange.request);
                if std::mem::take(&mut may_reorder) && accounts.prefer(&mut self.plan.candidates, caller) {
                    continue;
                }
                match Box::pin(accounts.opened(&outgoing.body, &self.plan, false, &self.incoming.reserver)).await? {
                    Ok((body, dropped)) => {
                        outgoing.body = body;
                        outgoing.note(dropped);
                    }
                    Err(refused) => made = Err(refused),
                }
            }
            let Err(refused) = made else { return Ok(made) };
            self.call.meter.borrow_mut().skip(&self.plan.candidates.remove(0), Some(refused.param.clone()));
            let refused = first.take().unwrap_or(refused);
            if self.plan.candidates.is_empty() {
                return Ok(Err(refused));
            }
            first = Some(refused);
        }
    }

    async fn accounts_in(&self, translated: &Bytes) -> Result<Option<Rc<Accounts>>, Rejection> {
        let Some(models) = &self.models else { return Ok(None) };
        Accounts::find(&self.proxy, &self.exchange, &self.route, models, &self.incoming.reserver, translated, false)
            .await
    }

    /// The request for the first candidate.
    async fn outgoing(&self, recognized: &Recognized) -> Result<Result<Outgoing, Refused>, Rejection> {
        let Self { incoming, exchange: Exchange { request, .. }, plan, .. } = self;
        let candidate = &plan.candidates[0];
        let is_translated = match candidate.way {
            Way::Same => {
                let (provider, amount) = (candidate.provider, super::amend::reasoning(request));
                needs_translation(recognized, provider, &candidate.model, &incoming.body)
                    || octelium_translate::needs_translation_to_reason(recognized, provider, &incoming.body, amount)
            }
            Way::Translated => true,
            Way::Estimated => return Ok(Ok(Outgoing::default())),
        };
        let (mut opened, mut lost) = (None, Vec::new());
        if let Some(accounts) = &plan.accounts {
            let body;
            (body, lost) =
                match Box::pin(accounts.opened(&incoming.body, plan, is_translated, &incoming.reserver)).await? {
                    Ok(opened) => opened,
                    Err(refused) => return Ok(Err(refused)),
                };
            opened = Some(Incoming { target: incoming.target.clone(), body, reserver: incoming.reserver.clone() });
        }
        let messages = opened.is_none().then(|| plan.prompt.sections[2].clone());
        let incoming = opened.as_ref().unwrap_or(incoming);
        let mut made = match is_translated {
            true => Box::pin(incoming.translated(request, recognized, plan, candidate)).await?,
            false => incoming.rewritten(request, recognized, plan, candidate, messages).await?,
        };
        if let Ok(outgoing) = &mut made {
            outgoing.note(lost);
        }
        Ok(made)
    }

    /// How a target's response is sealed. `recognized` is the provider's route.
    async fn sealing(
        &self,
        target: &Target,
        recognized: &Recognized,
        is_translated: bool,
    ) -> Result<Option<Sealing>, Rejection> {
        let Plan { prompt, accounts, .. } = &self.plan;
        if !Sealing::is_needed(recognized, prompt, is_translated) {
            return Ok(None);
        }
        let (home, is_stored) = (stored::home(&target.config.name), prompt.is_stored || recognized.is_of_responses());
        let owner = Owner::of(&self.proxy, &self.exchange, &self.route).await?;
        Ok(owner
            .map(|owner| Sealing::new(owner, home, is_stored, accounts.as_ref().map(|accounts| &accounts.references))))
    }

    /// Counts tokens for a provider that can't.
    fn estimate(&self) -> Answer {
        let mut response = Response::new(StatusCode::OK);
        set_type(&mut response.headers, "application/json");
        response.headers.append(&ESTIMATED, &HeaderValue::from_static("true"));
        let tokens = self.plan.model.averages.input(self.plan.prompt.estimate);
        response.body = Body::full(token_count(self.call.protocol, tokens));
        Answer { response, rest: None, upstream_session: None }
    }

    /// `recognized` is the provider's route.
    async fn attempt(
        &mut self,
        recognized: &Recognized,
        back: Option<Back>,
        sealing: Option<Sealing>,
        may_fall_back: bool,
    ) -> Result<Answer, Failed> {
        let Self { call, proxy, route, routes, exchange, .. } = self;
        let config = exchange.outcome.config.clone().expect("the request was made for one");
        // A check is no caller's request.
        if self.models.is_some() {
            crate::mirrors::start(RouteContext { proxy, route, routes }, exchange, &config);
        }
        let prepared =
            proxy.forwarder.prepare(exchange, route, &config, routes, may_fall_back || self.reads.headers).await?;
        call.meter.borrow_mut().evidence.credential = prepared.credential().cloned();
        let mut response = proxy.forwarder.deliver(exchange, route, routes, prepared).await?;
        call.meter.borrow_mut().evidence.note_response(&response.headers);
        if let Some(attempt) = call.meter.borrow_mut().attempts.last_mut() {
            attempt.status = Some(response.status.as_u16());
        }
        remove(&mut response.headers, &REMOVED_FROM_RESPONSE);
        header_rules::response(exchange, &mut response.headers);
        if let Some(sealing) = sealing {
            sealing.apply(&mut response, &self.incoming.reserver);
        }
        if !response.status.is_success() {
            return Err(Box::pin(Failed::of_response(response, call, back, Some(&self.incoming.reserver))).await);
        }
        let reserver = &self.incoming.reserver;
        let events = Events {
            body: std::mem::take(&mut response.body),
            event_bytes_max: route.llm.as_ref().map_or(0, |service| service.limits.max_stream_event_bytes as usize),
            reservation: reserver.reserve(),
            tail: Vec::new(),
            _endpoint: exchange.outcome.endpoint.take(),
            _load: exchange.outcome.load.take(),
            slot: None,
        };
        let (prompt, owner) = (&*self.plan.prompt, exchange.request.owner());
        let back = back.map(|back| back.with_key(super::conversations::key(call)));
        let receiver = Receiver { call, route: recognized, prompt, back, reserver, owner };
        let rest = receiver.read(&mut response, events).await?;
        let mut meter = call.meter.borrow_mut();
        meter.commit();
        if rest.is_none() {
            meter.close(Ending::Complete);
        } else {
            meter.update(Instant::now());
        }
        Ok(Answer { response, rest, upstream_session: exchange.request.upstream_session.take() })
    }
}

/// Awaits an attempt until `limit`. The same timer updates the meter meanwhile.
async fn metered<T>(
    call: &Call,
    mut attempt: Pin<&mut impl Future<Output = T>>,
    mut now: Instant,
    limit: Instant,
) -> Option<T> {
    loop {
        if let Ok(outcome) = timeout_at(limit.min(now + UPDATE_INTERVAL), attempt.as_mut()).await {
            return Some(outcome);
        }
        now = Instant::now();
        if now >= limit {
            return None;
        }
        call.meter.borrow_mut().update(now);
    }
}

/// Removes the caller's headers that no provider may get, and asks for a response that can be read.
pub(super) fn clean_request(headers: &mut Headers, route: &Route) {
    remove(headers, &NEVER_TO_PROVIDERS);
    if let Some(name) = route.llm.as_ref().and_then(|service| service.end_user_header.as_ref()) {
        headers.remove_all_spellings(name.as_str());
    }
    headers.append(&header::ACCEPT_ENCODING, &HeaderValue::from_static("identity"));
}

pub(super) fn remove(headers: &mut Headers, beginnings: &[&str]) {
    // To some servers an underscore is a hyphen.
    let is_same = |(own, other): (&u8, u8)| *own == other || *own == b'_' && other == b'-';
    headers.retain(|name, _| {
        !beginnings.iter().any(|start| name.len() >= start.len() && name.iter().zip(start.bytes()).all(is_same))
    });
}

/// Tells the operator, who alone can help, but not with every request.
fn warn(route: &Route, config: &str, cause: &str) {
    thread_local!(static WARNED: std::cell::Cell<Option<Instant>> = const { std::cell::Cell::new(None) });
    if WARNED.get().is_none_or(|warned| warned.elapsed() >= Duration::from_secs(10)) {
        WARNED.set(Some(Instant::now()));
        tracing::warn!(
            service = route.reference.name,
            config,
            cause,
            "a provider can't be used with the gateway's credential or account"
        );
    }
}
