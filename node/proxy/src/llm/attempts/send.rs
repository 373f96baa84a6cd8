//! Sends an open attempt, and waits for its content within its time and for as long as it has its slot.

use std::pin::{Pin, pin};

use bytes::Bytes;
use octelium_llm::{Cause, Recognized};
use octelium_translate::Back;
use tokio::time::{Instant, timeout_at};

use super::{
    Answer, Attempts, OpenAttempt, connect,
    events::Events,
    receive::{self, Receiver},
    remove,
};
use crate::{
    RouteContext,
    llm::{
        Call, conversations, failed::Failed, meter::UPDATE_INTERVAL, ollama::upstream, queue, stored::Sealing,
        voice::handshake::Offer,
    },
    observe::telemetry::timeline,
    respond::{Code, Rejection},
    upstream::header_rules,
};

/// The beginnings of the provider's headers that tell of its account, and so of everybody's use.
pub(super) const REMOVED_FROM_RESPONSE: [&str; 6] = [
    "x-ratelimit-",
    "anthropic-ratelimit-",
    "anthropic-organization",
    "openai-organization",
    "openai-project",
    "set-cookie",
];

impl Attempts {
    pub(super) async fn send(
        &mut self,
        attempt: &mut OpenAttempt,
        recognized: &Recognized,
        deadline: Instant,
    ) -> Result<Answer, Failed> {
        let OpenAttempt { began, slot, refusal, translated, back, sealing, .. } = attempt;
        if let Some(refusal) = refusal.take() {
            return Err(*refusal);
        }
        // Without a stream, the first token comes with the last.
        let first_token_timeout = self.plan.model.first_token_timeout.filter(|_| self.plan.prompt.is_stream);
        let first_token_timeout = first_token_timeout.or(self.call.is_voice().then_some(connect::TIMEOUT));
        let of_caller = self.call.attempt_timeout(&self.plan);
        let limit = first_token_timeout
            .into_iter()
            .chain(of_caller)
            .min()
            .map_or(deadline, |timeout| deadline.min(*began + timeout));
        let outcome = {
            let call = self.call.clone();
            let fetching = pin!(self.fetch(translated.as_ref().unwrap_or(recognized), back, sealing));
            metered(&call, pin!(queue::while_held(slot, fetching)), *began, limit).await
        };
        let failed = match outcome {
            Some(Ok(answer)) => return Ok(answer),
            Some(Err(failed)) if failed.cause == Cause::QueueFull => {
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
                let setting = match () {
                    () if limit == deadline => "the model's `timeout`",
                    () if of_caller == Some(limit - *began) => "the request's `timeout`",
                    () => "the model's `firstTokenTimeout`",
                };
                Failed::new(
                    Cause::Timeout,
                    Rejection::new(Code::UpstreamTimeout, format!("no content within {setting}")),
                )
            }
        };
        Err(failed)
    }

    /// `recognized` is the provider's route.
    async fn fetch(
        &mut self,
        recognized: &Recognized,
        back: &mut Option<Box<Back>>,
        sealing: &mut Option<Box<Sealing>>,
    ) -> Result<Answer, Failed> {
        let keeps_headers = !self.further.is_empty() || self.left > 0 || self.may_retry() || self.reads.headers;
        let Self { call, proxy, route, routes, exchange, .. } = self;
        let config = exchange.outcome.config.clone().expect("the request was made for one");
        // A check is no caller's request.
        if self.models.is_some() {
            crate::upstream::mirrors::start(RouteContext { proxy, route, routes }, exchange, &config);
        }
        let mut prepared = proxy.forwarder.prepare(exchange, route, &config, routes, keeps_headers).await?;
        call.report.borrow_mut().evidence.credential = prepared.credential().cloned();
        if config.is_from_caller {
            call.use_own_account(prepared.headers())?;
        }
        let offer = call.is_voice().then(|| Box::new(Offer::add(prepared.headers())));
        let mut response = pin!(proxy.forwarder.deliver(exchange, route, routes, prepared)).await?;
        call.report.borrow_mut().evidence.request_id = exchange.outcome.upstream_id.take();
        if let Some(attempt) = call.meter.0.borrow_mut().attempts.last_mut() {
            attempt.status = Some(response.status.as_u16());
        }
        let offer = offer.filter(|_| response.status.as_u16() < 300);
        let socket = offer.map(|offer| offer.check(&mut response).map(Box::new)).transpose()?;
        remove(&mut response.headers, if config.is_from_caller { &["set-cookie"] } else { &REMOVED_FROM_RESPONSE });
        header_rules::response(exchange, &mut response);
        if response.is_untyped() {
            Box::pin(receive::add_type(&mut response, recognized, self.plan.prompt.is_stream)).await;
        }
        if let Some(sealing) = sealing.take() {
            sealing.apply(&mut response, &self.incoming.reserver);
        }
        if !response.status.is_success() && socket.is_none() {
            let back = back.take().map(|back| *back);
            return Err(Box::pin(Failed::of_response(response, call, back, Some(&self.incoming.reserver))).await);
        }
        if let Some(reader) = self.ollama.take() {
            Box::pin(upstream::convert_response(&mut response, reader, &exchange.request, &self.incoming.reserver))
                .await?;
        }
        if let Some(back) = back.take_if(|back| back.is_media() || !self.further.is_empty()) {
            let _counted = (exchange.outcome.endpoint.take(), exchange.outcome.load.take());
            let upstream_session = exchange.request.upstream_session.take();
            Box::pin(self.gather(&mut response, recognized.endpoint, *back)).await?;
            return Ok(Answer { response, rest: None, upstream_session, socket: None });
        }
        let reserver = &self.incoming.reserver;
        let mut events = Events {
            body: std::mem::take(&mut response.body),
            event_bytes_max: route.llm.as_ref().map_or(0, |service| service.limits.max_stream_event_bytes as usize),
            reservation: reserver.reserve_answer(),
            tail: Vec::new(),
            _endpoint: exchange.outcome.endpoint.take(),
            _load: exchange.outcome.load.take(),
            slot: None,
        };
        if socket.is_some() {
            let upstream_session = exchange.request.upstream_session.take();
            return Ok(Answer { response, rest: Some((Bytes::new(), events)), upstream_session, socket });
        }
        if let Some(unkeyed) = back.take() {
            *back = Some(Box::new(unkeyed.with_key(conversations::key(call))));
        }
        let receiver =
            Receiver { call, route: recognized, prompt: &self.plan.prompt, back, reserver, request: &exchange.request };
        let rest = receiver.read(&mut response, &mut events).await?.map(|held| (held, events));
        Ok(Answer { response, rest, upstream_session: exchange.request.upstream_session.take(), socket: None })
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
        call.meter.0.borrow_mut().update(now);
    }
}
