//! Takes a request's tokens of rate limits, and gives them back if another limit refuses it.

use std::{cell::RefCell, pin::pin, sync::Arc};

use octelium_actors::{
    rate_limiter::{Admission, Attempt, CounterId, CounterName, Rule, SpendError, Token, Waiter},
    router::Route,
    sessions::SessionEntry,
};
use octelium_plugins::{
    Spent,
    rate_limit::{Claim, KeyLimit, Mode, RateLimit, Receipt},
};

use crate::{
    Proxy, RouteContext,
    decision::in_flight,
    exchange::{Exchange, Request},
    observe::telemetry::timeline::Operation,
    respond::{Code, Rejection},
};

/// Only a batch spends so many, one for each of its lines and limits.
const REFUNDED_MAX: usize = 1 << 17;
/// After so many tries for each of its limits, a request keeps its tokens while it waits. Otherwise two nodes could trade the last
/// tokens of two limits forever.
const TRIES_MAX: usize = 4;

/// The tokens that no step of a response keeps, such as those of a batch's lines.
#[derive(Default)]
pub(crate) struct Receipts(RefCell<Vec<Receipt>>);

impl Receipts {
    pub fn add(&self, receipts: impl IntoIterator<Item = Receipt>) {
        let mut kept = self.0.borrow_mut();
        let room = REFUNDED_MAX - kept.len();
        kept.extend(receipts.into_iter().take(room));
    }

    pub fn refund(&self, proxy: &Proxy) {
        self.0.take().into_iter().for_each(|receipt| give_back(proxy, receipt));
    }
}

/// Whether a refusal is that of a rate limit, a budget or a queue.
pub(crate) fn is_of_limit(refusal: Code) -> bool {
    let is_of_queue = matches!(refusal, Code::QueueFull | Code::QueueTimeout | Code::QueueUnavailable);
    let is_of_budget = matches!(refusal, Code::BudgetExceeded | Code::BudgetHeld);
    is_of_queue || is_of_budget || matches!(refusal, Code::RateLimited | Code::RateLimitUnavailable)
}

/// Gives back the tokens of both phases if a limit has refused the request. Other refusals count, or a limit would stop no guessing.
pub(crate) fn refund(proxy: &Proxy, exchange: &mut Exchange, refusal: Code) {
    if exchange.request.protocol.is_refunded(refusal) {
        exchange.outcome.effects.steps.take_receipts().for_each(|receipt| give_back(proxy, receipt));
    }
}

fn give_back(proxy: &Proxy, Receipt { counter, token }: Receipt) {
    let counter = CounterId::from_digest(counter);
    match token {
        Token::Leased { .. } | Token::Part { .. } => proxy.views.limiter.refund(counter, token),
        Token::Local { .. } | Token::Smooth { .. } => proxy.local_limits.refund(counter, token),
    }
}

/// The rate limit of the request's API key, if that has one.
#[inline]
pub(crate) fn limit_of_key(exchange: &Exchange) -> Option<Arc<KeyLimit>> {
    let of_key = exchange.session()?.credential.rate_limit.as_ref()?;
    // The request that has caused a tool's or a cache's was counted.
    let is_exempt = exchange.request.tool.is_some() || exchange.outcome.is_background;
    (!is_exempt && exchange.disclosed_session().is_some()).then(|| Arc::clone(of_key))
}

/// Counts a request in that limit.
pub(crate) async fn limit_key(
    cx: RouteContext<'_>,
    exchange: &mut Exchange,
    of_key: Arc<KeyLimit>,
) -> Result<(), Rejection> {
    let (guard, watched, effects) = exchange.guarded();
    let asker = (watched.request, watched.caller.map(|caller| &caller.session));
    let spending = pin!(spend(cx.proxy, cx.route, asker, &of_key.limit, &of_key.key));
    let spent = in_flight::until_revoked(guard, watched, spending).await?;
    of_key.enforce(spent, effects)
}

/// Takes a token of each limit, or of none.
///
/// A request holds none while it waits, since a burst that is about to be refused would keep them from other callers. For the same
/// reason, it asks the caller's own limits first.
pub(super) async fn spend_together(
    proxy: &Proxy,
    route: &Route,
    asker: (&Request, Option<&Arc<SessionEntry>>),
    claims: &mut [Claim<'_>],
) {
    let mut tries_left = TRIES_MAX * claims.len();
    while let Some(next) = next_to_ask(claims) {
        tries_left = tries_left.saturating_sub(1);
        let limit = claims[next].limit;
        let key = std::mem::take(&mut claims[next].key);
        let before_wait = |waiter: &Waiter| {
            // A token may be there, and only be meant for those who wait.
            let result = waiter.retry();
            if result.is_none() && tries_left > 0 {
                claims.iter_mut().for_each(|claim| _ = release(proxy, claim));
            }
            result
        };
        let spent = take(proxy, route, asker, limit, &key, before_wait).await;

        let is_refused = match spent {
            Spent::Admitted { .. } | Spent::Held(_) => false,
            Spent::Exceeded { .. } => true,
            Spent::Unavailable => !claims[next].allows_unavailable,
        };
        claims[next].key = key;
        claims[next].spent = Some(spent);
        if is_refused {
            for claim in claims.iter_mut() {
                if let Some(Spent::Admitted { remaining, reset, .. }) = release(proxy, claim) {
                    claim.spent = Some(Spent::Admitted { remaining: remaining + 1, reset, receipt: None });
                }
            }
            return;
        }
    }
}

fn next_to_ask(claims: &[Claim<'_>]) -> Option<usize> {
    let open = claims.iter().enumerate().filter(|(_, claim)| claim.spent.is_none());
    open.min_by_key(|(_, claim)| claim.limit.may_be_shared()).map(|(place, _)| place)
}

/// Gives back the token of a claim, and returns what it had got. A slot is free once that is dropped.
fn release(proxy: &Proxy, claim: &mut Claim<'_>) -> Option<Spent> {
    let spent = claim.spent.take_if(|spent| matches!(spent, Spent::Admitted { .. } | Spent::Held(_)))?;
    if let Spent::Admitted { receipt: Some(receipt), .. } = &spent {
        give_back(proxy, *receipt);
    }
    Some(spent)
}

/// Takes a token of a limit for a request.
#[inline]
pub(crate) fn spend(
    proxy: &Proxy,
    route: &Route,
    asker: (&Request, Option<&Arc<SessionEntry>>),
    limit: &RateLimit,
    key: &str,
) -> impl Future<Output = Spent> {
    take(proxy, route, asker, limit, key, |_: &Waiter| None)
}

/// `before_wait` is called if the request would have to wait for the log, and may know the result without that.
async fn take(
    proxy: &Proxy,
    route: &Route,
    (request, session): (&Request, Option<&Arc<SessionEntry>>),
    limit: &RateLimit,
    key: &str,
    before_wait: impl FnOnce(&Waiter) -> Option<Result<Admission, SpendError>>,
) -> Spent {
    // A secret's conversations count when they open, so secrets have a counter of their own. A slot is free again by then.
    let is_apart = request.protocol.asks_for_client_secret() && limit.mode != Mode::Concurrent;
    let key_of_secrets = is_apart.then(|| ["secret:", key].concat());
    let key = key_of_secrets.as_deref().unwrap_or(key);

    let owner = || super::owner(route, session, request).of_shadow(limit.is_shadow);
    let counter = match limit.mode {
        Mode::Strict if limit.is_of_key => CounterId::new("", &limit.counter, key, limit.window),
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
            let revision = session.filter(|_| limit.is_of_key).map_or(route.revision, |session| session.index);
            let rule = Rule { limit: limit.limit, window: limit.window, revision };
            if limit.has_parts
                && let Err(refusal) = limiter.check_part(counter, rule)
            {
                Err(refusal)
            } else {
                let name = || {
                    let service_uid = if limit.is_of_key { Arc::from("") } else { route.uid.clone() };
                    CounterName { owner: owner(), ..CounterName::new(&service_uid, &limit.counter, key) }
                };
                let result = match limiter.attempt(counter, rule, name) {
                    Ok(Attempt::Admitted(admission)) => Ok(admission),
                    Ok(Attempt::Waits(waiter)) => match before_wait(&waiter) {
                        Some(result) => result,
                        // Boxed: few requests wait, and none of the others needs the room.
                        None => Box::pin(wait(proxy, request, limit, waiter)).await,
                    },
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
            Spent::Admitted { remaining, reset, receipt: Some(Receipt { counter: counter.digest(), token }) }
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
