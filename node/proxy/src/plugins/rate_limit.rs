//! Takes a request's tokens of rate limits, and gives them back if the gateway has no room for it.

use std::{cell::RefCell, sync::Arc};

use octelium_actors::{
    rate_limiter::{Admission, Attempt, CounterId, CounterName, Rule, SpendError, Token, Waiter},
    router::Route,
    sessions::SessionEntry,
};
use octelium_plugins::{
    Spent,
    rate_limit::{Mode, RateLimit},
};
use smallvec::SmallVec;

use crate::{Proxy, exchange::Request, observe::telemetry::timeline::Operation, respond::Code};

/// Only a batch spends more, and that is never queued.
const REFUNDED_MAX: usize = 256;

/// The tokens that a call to a model has spent.
#[derive(Default)]
pub(crate) struct Receipts(RefCell<SmallVec<[(CounterId, Token); 1]>>);

impl Receipts {
    fn add(&self, counter: CounterId, token: Token) {
        let mut tokens = self.0.borrow_mut();
        if tokens.len() < REFUNDED_MAX {
            tokens.push((counter, token));
        }
    }

    /// Gives them back if the refusal only asks the caller to try again. No provider may have got the call.
    pub fn refund(&self, proxy: &Proxy, refusal: Code) {
        let is_of_queue = matches!(refusal, Code::QueueFull | Code::QueueTimeout | Code::QueueUnavailable);
        if is_of_queue || matches!(refusal, Code::BudgetHeld | Code::RateLimitUnavailable | Code::Overloaded) {
            for (counter, token) in self.0.take() {
                proxy.views.limiter.refund(counter, token);
                proxy.local_limits.refund(counter, token);
            }
        }
    }
}

/// Takes a token of a limit for a request.
pub(crate) async fn spend(
    proxy: &Proxy,
    route: &Route,
    (request, session): (&Request, Option<&Arc<SessionEntry>>),
    limit: &RateLimit,
    key: &str,
) -> Spent {
    // A secret's conversations count when they open, so secrets have a counter of their own. A slot is free again by then.
    let is_apart = request.protocol.asks_for_client_secret() && limit.mode != Mode::Concurrent;
    let key_of_secrets = is_apart.then(|| ["secret:", key].concat());
    let key = key_of_secrets.as_deref().unwrap_or(key);

    let owner = || super::owner(route, session, request).of_shadow(limit.is_shadow);
    let counter = match limit.mode {
        Mode::Strict => CounterId::new(&route.reference.uid, &limit.counter, key, limit.window),
        Mode::Local | Mode::Smooth(_) | Mode::Concurrent => {
            CounterId::local(&route.reference.uid, &limit.counter, key, limit.window)
        }
    };
    let result = match limit.mode {
        Mode::Concurrent => match proxy.local_limits.hold(counter, limit.limit, owner) {
            Ok(slot) => return Spent::Held(slot),
            Err(refusal) => Err(refusal),
        },
        Mode::Smooth(pace) => proxy.local_limits.spend_smoothly(counter, pace, owner),
        Mode::Local => proxy.local_limits.spend(counter, limit.limit, limit.window, owner),
        Mode::Strict => {
            let limiter = &proxy.views.limiter;
            let rule = Rule { limit: limit.limit, window: limit.window, revision: route.revision };
            if limit.has_parts
                && let Err(refusal) = limiter.check_part(counter, rule)
            {
                Err(refusal)
            } else {
                let name = || CounterName { owner: owner(), ..CounterName::new(&route.uid, &limit.counter, key) };
                let result = match limiter.attempt(counter, rule, name) {
                    Ok(Attempt::Admitted(admission)) => Ok(admission),
                    // Boxed: few requests wait, and none of the others needs the room.
                    Ok(Attempt::Waits(waiter)) => Box::pin(wait(proxy, request, limit, waiter)).await,
                    Err(refusal) => Err(refusal),
                };
                match result {
                    Err(SpendError::Unavailable) if limit.has_parts => limiter.spend_part(counter, rule, owner()),
                    result => result,
                }
            }
        }
    };
    match result {
        Ok(Admission { remaining, reset, token }) => {
            if let Some(receipts) = request.protocol.receipts() {
                receipts.add(counter, token);
            }
            Spent::Admitted { remaining, reset }
        }
        Err(SpendError::Exceeded { retry_after }) => Spent::Exceeded { retry_after },
        Err(SpendError::Unavailable) => Spent::Unavailable,
    }
}

async fn wait(proxy: &Proxy, request: &Request, limit: &RateLimit, waiter: Waiter) -> Result<Admission, SpendError> {
    request.timeline.begin(|| Operation::LimitWait);
    let result = match limit.has_parts {
        true => waiter.finish_or_use_part(proxy.rate_limit_wait).await,
        false => waiter.finish(proxy.rate_limit_wait).await,
    };
    let is_unanswered = matches!(result, Err(SpendError::Unavailable));
    request.timeline.end(is_unanswered.then_some(Code::RateLimitUnavailable).into());
    result
}
