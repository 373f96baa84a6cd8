//! Asks the models that a request names as its fallbacks.
//!
//! Each is a new call within the same exchange. It is read and decided as if the caller had sent it, and passes its own guards, edits,
//! cache and budgets. HTTP's plugins run only once, so a model is skipped if they might treat it otherwise.

use std::{cell::RefCell, rc::Rc, sync::Arc};

use bytes::Bytes;
use octelium_actors::router::EffectiveConfig;
use octelium_http::{Body, Response};
use octelium_llm::{Cause, dialect::Fallback};
use octelium_plugins::buffer;
use octelium_policy::Reads;

use super::Dialect;
use crate::{
    Now,
    decision::context::RequestContext,
    exchange::{Exchange, Request},
    inbound::body,
    llm::{self, Call, ModelContext, amend, attempts},
    pipeline, plugins,
    protocol::Protocol,
    respond::{Code, Rejection},
};

/// As in LiteLLM.
const ASKED_MAX: u64 = 5;

/// A model that has failed.
#[derive(Clone)]
pub(super) struct Earlier {
    pub model: Arc<str>,
    pub cause: Cause,
    pub cost: u64,
}

/// A request with fallbacks.
pub(in crate::llm) struct Chain<'a> {
    cx: ModelContext<'a>,
    config: &'a EffectiveConfig,
    reads: Reads,
    /// As the plugins have seen it.
    first: Request,
    body: Bytes,
}

impl<'a> Chain<'a> {
    /// `None` without fallbacks, and for a request that needs approval: its approver has seen one model.
    pub fn of(cx: ModelContext<'a>, request: &Request, config: &'a EffectiveConfig, reads: Reads) -> Option<Box<Self>> {
        let body = cx.call.dialect.as_ref()?.body.take().filter(|_| request.approvals.is_none())?;
        Some(Box::new(Self { cx, config, reads, first: request.copy(), body }))
    }

    /// Returns the first answer, or the last failure.
    pub async fn run(&self, exchange: &mut Exchange) -> Result<Response, Rejection> {
        let mut left = self.fallbacks(exchange)?;
        let asked_max = self.cx.call.options().and_then(|it| it.fallbacks_max).unwrap_or(ASKED_MAX).min(ASKED_MAX);

        let mut call = self.cx.call.clone();
        loop {
            let dialect = call.dialect.as_ref().expect("only the dialect has fallbacks");
            dialect.may_fall_back.set(!left.is_empty() && (dialect.earlier.len() as u64) < asked_max);
            let result = Box::pin(llm::ask(self.cx.of_route(), &call, exchange, self.reads)).await;
            let goes_on = call.may_fall_back() && !call.guards.has_objected();
            let Some(cause) = dialect.failure.get().filter(|_| goes_on) else { return result };

            if cause == Cause::Credential && call.has_used_own_account() {
                // The caller's agent renews its log-in after this.
                return result;
            }

            attempts::break_off(&call);
            call = loop {
                let is_for = |cause| left.iter().position(|fallback| fallback.cause == cause);
                let Some(index) = is_for(Some(cause)).or_else(|| is_for(None)) else { return result };
                let next = Rc::new(successor(&call, dialect, cause));
                if Box::pin(self.switch(exchange, &next, left.remove(index))).await {
                    break next;
                }
            };
        }
    }

    /// Those that the Service has. As LiteLLM does, it refuses a request at once if one of them isn't allowed.
    fn fallbacks(&self, exchange: &Exchange) -> Result<Vec<&'a Fallback>, Rejection> {
        let ModelContext { route, call, models, .. } = self.cx;
        let all = call.options().into_iter().flat_map(|options| &options.fallbacks);
        let known: Vec<_> = all.filter(|fallback| models.find(&fallback.model).is_some()).collect();

        let now = Now::at(exchange.request.started).unix_nanos;
        match known.iter().find(|fallback| amend::ask_for(exchange, route, &fallback.model, now).is_none()) {
            None => Ok(known),
            Some(Fallback { model, .. }) => {
                let advice = format!("You may not use the fallback `{model}`. Leave it out.");
                Err(Rejection::new(Code::Denied, advice.clone()).with_detail(octelium_http::Detail::Advice(advice)))
            }
        }
    }

    /// Makes `next` the exchange's call, unless it isn't admitted.
    async fn switch(&self, exchange: &mut Exchange, next: &Rc<Call>, fallback: &Fallback) -> bool {
        let protocol = std::mem::replace(&mut exchange.request.protocol, Protocol::Llm(next.clone()));
        let buffered = exchange.request.buffered.take();
        let body_map = exchange.request.body_map.take();
        let reservation = exchange.request.reservation.take();
        let decision = exchange.outcome.decision.clone();
        let config = exchange.outcome.config.clone();
        let headers = std::mem::take(&mut exchange.outcome.headers);
        // The record keeps the request that the caller has sent.
        let capture = exchange.outcome.capture.take();
        let is_admitted = self.admit(exchange, fallback).await.unwrap_or(false);
        exchange.outcome.capture = capture;
        if is_admitted {
            return true;
        }

        exchange.request.protocol = protocol;
        exchange.request.buffered = buffered;
        exchange.request.body_map = body_map;
        exchange.request.reservation = reservation;
        exchange.request.approvals = None;
        exchange.outcome.decision = decision;
        exchange.outcome.config = config;
        exchange.outcome.headers = headers;
        false
    }

    /// Gives the request the fallback's body, and has the pipeline read and decide it.
    async fn admit(&self, exchange: &mut Exchange, fallback: &Fallback) -> Result<bool, Rejection> {
        let fallback = fallback.clone();
        let body = body::offload(exchange.request.owner(), &self.body, move |first| fallback.body(first)).await?;
        exchange.request.body = Body::full(buffer::counted(body.into(), body::reserve(&exchange.request))?);
        pipeline::admit_fallback(self.cx.of_route(), exchange, |exchange| self.has_passed_plugins(exchange)).await
    }

    fn has_passed_plugins(&self, exchange: &Exchange) -> bool {
        if !exchange.outcome.config.as_deref().is_some_and(|config| std::ptr::eq(config, self.config)) {
            return false;
        }

        let route = self.cx.route;
        let session = exchange.session().map(AsRef::as_ref);
        let now = Now::at(exchange.request.started).unix_nanos;
        let reparse = |request| self.reads.body_map.then(|| body::reparse_map(request).ok().flatten()).flatten();
        let first_map = reparse(&self.first);
        let first = RequestContext::new(&self.first, None).with_body_map(first_map.as_ref());
        let first = octelium_actors::context_of(route, session, Some(&first), now);
        let next_map = reparse(&exchange.request);
        let next = RequestContext::new(&exchange.request, None).with_body_map(next_map.as_ref());
        let next = octelium_actors::context_of(route, session, Some(&next), now);

        let caller = session.map(plugins::caller);
        let covers = |plugins| octelium_plugins::covers(plugins, &route.reference.name, &first, &next, caller);
        covers(&route.pre_auth) && covers(&self.config.plugins)
    }
}

/// The call after one that has failed.
fn successor(failed: &Call, dialect: &Dialect, cause: Cause) -> Call {
    let model = failed.prompt.get().map(|prompt| prompt.model.clone()).unwrap_or_default();
    let mut earlier = dialect.earlier.clone();
    earlier.push(Earlier { model, cause, cost: failed.meter.borrow().cost.unwrap_or_default() });

    let dialect =
        Dialect { path: dialect.path.clone(), options: dialect.options.clone(), earlier, ..Dialect::default() };
    Call {
        dialect: Some(Box::new(dialect)),
        plugin_headers: RefCell::clone(&failed.plugin_headers),
        follows_sent_call: failed.has_reached_provider(),
        ..Call::new(failed.protocol, failed.route.clone())
    }
}
