//! Repeats failed requests, as the configuration's `retry` says.

use std::{pin::pin, sync::Arc, time::Duration};

use chrono::DateTime;
use http::{StatusCode, header};
use octelium_actors::router::{Delivery, Retry, UpstreamAuth, balancing};
use octelium_http::{Request, Response};
use octelium_http1::SendError;
use tokio::time::{Instant, sleep};

use super::{
    Forwarder,
    balance::{Attempt, ReplayableRequest},
    code,
};
use crate::{
    Now,
    decision::in_flight,
    exchange::Exchange,
    inbound::body,
    respond::{Code, Rejection},
};

/// The largest body that is buffered only so that it can be sent again with a person's renewed token.
const RENEWAL_BODY_BYTES_MAX: u64 = 1 << 20;

impl Forwarder {
    /// Sends `request` until an outcome needs no retry, or no further attempt is allowed. Returns the outcome of the
    /// last attempt.
    pub(super) async fn send_with_retries(
        &self,
        exchange: &mut Exchange,
        attempt: &Attempt<'_>,
        delivery: &Arc<Delivery>,
        mut request: Request,
    ) -> Result<Result<Response, SendError>, Rejection> {
        let (personal, mut is_renewed) = (attempt.config.user_token(), false);
        let is_small = || request.body.length().is_some_and(|length| length <= RENEWAL_BODY_BYTES_MAX);
        if delivery.retry.is_some() || personal.is_some() && is_small() {
            request.body = body::buffer_for_retry(exchange, attempt.route, request.body).await?;
        }
        let mut replayable = ReplayableRequest::new(exchange, request, delivery);
        attempt.route.balancing().note(delivery);
        let budget = delivery.retry.as_ref().map(|retry| {
            let (budget, caller) =
                (attempt.route.balancing().retry_budget(&attempt.config.name), exchange.request.owner().caller);
            budget.earn(caller, retry.budget_percent, balancing::now());
            (budget, caller)
        });
        let began = Instant::now();
        let (mut attempts, mut pause) = (0, Duration::ZERO);
        let mut earlier = None;
        loop {
            let sent = match self.balance(exchange, attempt, delivery, &replayable).await {
                Err(rejection) if rejection.code == Code::CircuitOpen => return earlier.ok_or(rejection),
                sent => sent?,
            };
            if let (Some(client), Ok(response)) = (personal, &sent)
                && let Some(asking) =
                    self.user_tokens.step_up(client, exchange, attempt.route, attempt.routes, response)
            {
                return Err(asking);
            }
            if let Some(client) = personal.filter(|_| sent.as_ref().is_ok_and(super::refuses_credential)) {
                let is_exchanged = client.block.exchange.is_some();
                if std::mem::replace(&mut is_renewed, true) {
                    return if is_exchanged {
                        Ok(sent)
                    } else {
                        Err(self.user_tokens.missing(client, exchange, attempt.route))
                    };
                }
                let refused = replayable.head.headers.get(header::AUTHORIZATION);
                let token = self.user_tokens.get(client, exchange, attempt.route, attempt.routes, refused).await?;
                if !replayable.is_whole() || is_exchanged && refused == Some(token.as_bytes()) {
                    return Ok(sent);
                }
                exchange.outcome.endpoint = None;
                replayable.head.headers.insert(&header::AUTHORIZATION, &token);
                continue;
            }
            let is_at_most_once = exchange.outcome.is_at_most_once || replayable.head.is_at_most_once;
            let is_due = |retry: &&Retry| should_retry(retry, attempt, &replayable, &sent, is_at_most_once);
            let Some(retry) = delivery.retry.as_ref().filter(is_due) else { return Ok(sent) };
            attempts += 1;
            pause =
                if attempts == 1 { retry.pause_first } else { pause.mul_f32(retry.multiplier) }.min(retry.pause_max);
            let asked = sent.as_ref().ok().and_then(|response| response.headers.get(header::RETRY_AFTER));
            let wait = self.jitter(pause).max(asked.and_then(retry_after).unwrap_or_default());
            if attempts >= retry.attempts_max || began.elapsed() + wait > retry.elapsed_max {
                return Ok(sent);
            }
            if budget.is_some_and(|(budget, caller)| !budget.spend(caller, balancing::now())) {
                tracing::debug!(
                    service = attempt.route.reference.name,
                    "a request isn't retried: `budgetPercent` is used up"
                );
                return Ok(sent);
            }
            let is_refused = sent.as_ref().is_ok_and(|response| response.status == StatusCode::UNAUTHORIZED);
            // Releases the connection and the endpoint during the pause. But if a breaker refuses the retry, the caller needs this
            // outcome, since the refusal would say that nothing was sent.
            earlier = delivery.refuses().then_some(sent);
            exchange.outcome.endpoint = None;
            in_flight::or_revoked(exchange, pin!(sleep(wait))).await?;
            if let Some(auth) = attempt.config.auth.as_deref()
                && let UpstreamAuth::Token(client) = auth
            {
                // The token may have been revoked, or have expired in the pause.
                if is_refused {
                    self.upstream_tokens.mark_rejected(client);
                }
                let credential =
                    self.credential((auth, attempt.config), exchange, attempt.route, attempt.routes).await?;
                credential.set(&mut replayable.head.headers);
            }
        }
    }

    /// A random time from half of `pause` to one and a half of it, so that requests that failed together aren't
    /// repeated together.
    fn jitter(&self, pause: Duration) -> Duration {
        let millis = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX - 1);
        Duration::from_millis((millis / 2).saturating_add(self.endpoints.random.next() % (millis + 1)))
    }
}

/// Whether a request is sent again after this outcome. One that reached no upstream always is. One that may have had an
/// effect is repeated after 502 to 504 if it is idempotent (RFC 9110 §9.2.2), and after the statuses that the
/// configuration names, but only if its whole body can be sent again.
fn should_retry(
    retry: &Retry,
    attempt: &Attempt<'_>,
    replayable: &ReplayableRequest,
    sent: &Result<Response, SendError>,
    is_at_most_once: bool,
) -> bool {
    let status = match sent {
        Ok(response) => response.status,
        Err(SendError::Connect(_) | SendError::ConnectTimeout(_)) => return true,
        Err(SendError::RequestBody(_)) => return false,
        Err(error) => code(error).status(),
    };
    let is_listed = retry.statuses.contains(&status) || (retry.server_errors && status.is_server_error());
    let is_asked = is_listed && (!retry.is_idempotent_only || replayable.head.method.is_idempotent());
    // A route lists all of its backend's statuses that count.
    let is_failure = matches!(status.as_u16(), 502..=504) && (sent.is_err() || !attempt.route.is_transparent);
    let is_harmless = is_failure && replayable.head.method.is_idempotent();
    (is_asked || is_harmless) && replayable.is_whole() && (!is_at_most_once || status.is_client_error())
}

/// The pause that a value of `Retry-After` asks for: seconds, or until a date (RFC 9110 §10.2.3).
pub fn retry_after(value: &[u8]) -> Option<Duration> {
    let text = std::str::from_utf8(value).ok()?;
    let seconds = match text.parse() {
        Ok(seconds) => seconds,
        Err(_) => u64::try_from(DateTime::parse_from_rfc2822(text).ok()?.timestamp() - Now::read().unix).ok()?,
    };
    // The bound keeps sums of times from overflowing.
    Some(Duration::from_secs(seconds.min(u32::MAX.into())))
}
