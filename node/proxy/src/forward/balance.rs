//! Balances requests over upstreams, pods and connected Sessions that serve the same.

use std::{
    pin::pin,
    time::{Duration, Instant},
};

use http::header;
use octelium_actors::router::{Delivery, EffectiveConfig, Route, Routes};
use octelium_http::{Body, Request, Response, TimeLimit};
use octelium_http1::SendError;

use super::{
    Forwarder,
    destinations::{Destination, Destinations},
    ending, record,
    recording::Recording,
    tunnel,
    upstream_auth::Credential,
};
use crate::{exchange::Exchange, header_rules, in_flight, respond::Rejection, telemetry::timeline::Operation};

/// How long a request waits for a client whose tunnel can't be reached while its Session still counts as connected. The
/// official client connects again 2 s after it has lost its node.
const RECONNECT_WAIT: Duration = Duration::from_secs(5);
/// The first and the longest pause in that time.
const RECONNECT_PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(200));
/// How often a request is sent again after a Session may have got it. The request itself may be the cause.
const RESENDS_MAX: usize = 2;

/// What all attempts of a request share.
pub(super) struct Attempt<'a> {
    pub(super) route: &'a Route,
    pub(super) config: &'a EffectiveConfig,
    pub(super) routes: &'a Routes,
    pub(super) credential: Option<&'a Credential<'a>>,
}

/// How a request was sent again after connections through tunnels broke.
#[derive(Default)]
struct Resends {
    count: usize,
    /// Whether the last one has found no destination yet.
    is_due: bool,
}

/// A request that may be sent more than once.
pub(super) struct ReplayableRequest {
    /// The request without its `Host` header, and without its body if that is streamed.
    pub(super) head: Request,
    streamed: Option<Recording>,
}

impl ReplayableRequest {
    pub(super) fn new(exchange: &Exchange, mut head: Request, delivery: &Delivery) -> Self {
        head.headers.remove(header::HOST);
        let streamed = record(exchange, &mut head, delivery.endpoints.iter().any(|upstream| upstream.is_http2));
        Self { head, streamed }
    }

    /// Whether the whole body can be sent again, however much of it was sent before.
    pub(super) fn is_whole(&self) -> bool {
        self.streamed.is_none()
    }

    /// The body from its start, unless that is lost.
    fn body(&self) -> Option<Body> {
        self.streamed.as_ref().map_or_else(|| self.head.body.replay(), Recording::body)
    }

    /// The request for one attempt.
    fn copy(&self) -> Option<Request> {
        Some(Request {
            method: self.head.method.clone(),
            host: String::new(),
            target: self.head.target.clone(),
            version: self.head.version,
            headers: self.head.headers.clone(),
            body: self.body()?,
            wants_websocket: self.head.wants_websocket,
            has_own_deadline: self.head.has_own_deadline,
            is_at_most_once: self.head.is_at_most_once,
            interims: self.head.interims.clone(),
        })
    }
}

impl Forwarder {
    /// Sends a request to one of its destinations, and waits a moment if their clients are about to connect again.
    pub(super) async fn balance(
        &self,
        exchange: &mut Exchange,
        attempt: &Attempt<'_>,
        delivery: &Delivery,
        replayable: &ReplayableRequest,
    ) -> Result<Result<Response, SendError>, Rejection> {
        if let (Some(service), Some(upstream)) = (&delivery.kubernetes, delivery.endpoints.first()) {
            let pods = match in_flight::or_revoked(exchange, pin!(self.kubernetes.pods(service))).await? {
                Ok(pods) => pods,
                Err(error) => return Ok(Err(SendError::Connect(error))),
            };
            let destinations = Destination::of_pods(upstream, &pods);
            return self.try_each(exchange, attempt, destinations, replayable, &mut Resends::default()).await;
        }
        let unhealthy = match self.monitor(delivery, attempt.routes)? {
            Some(monitor) => in_flight::or_revoked(exchange, pin!(monitor.unhealthy())).await?,
            None => 0,
        };
        let (began, mut pause, mut resends) = (Instant::now(), RECONNECT_PAUSES.0, Resends::default());
        loop {
            let serving = self.sessions.connections().serving(&attempt.route.uid).cloned();
            let serving = serving.as_ref().map_or(&[][..], |serving| serving);
            let destinations = match self.destinations(exchange, attempt.route, delivery, unhealthy, serving) {
                Ok(destinations) => destinations,
                Err(error) => return Ok(Err(SendError::Connect(error))),
            };
            let sent = self.try_each(exchange, attempt, destinations, replayable, &mut resends).await?;
            let is_disconnected = matches!(&sent, Err(SendError::Connect(error)) if tunnel::is_disconnected(error));
            if !(is_disconnected || resends.is_due) || began.elapsed() + pause > RECONNECT_WAIT {
                return Ok(sent);
            }
            in_flight::or_revoked(exchange, pin!(tokio::time::sleep(pause))).await?;
            pause = (2 * pause).min(RECONNECT_PAUSES.1);
        }
    }

    /// Tries destinations until one was reached. Once any part of the request was sent, no other one is tried, with one
    /// exception: a client accepts a connection before it dials its upstream, and may vanish at any time. So if its
    /// connection breaks without a response, a request that is safe to repeat goes to another destination, or to the
    /// same one if there is no other: its client may be moving to another node.
    async fn try_each(
        &self,
        exchange: &mut Exchange,
        attempt: &Attempt<'_>,
        mut destinations: Destinations<'_>,
        replayable: &ReplayableRequest,
        resends: &mut Resends,
    ) -> Result<Result<Response, SendError>, Rejection> {
        // Enough time for one upstream that doesn't answer, and for another one.
        let limit = attempt.config.upstream.as_ref().and_then(|upstream| upstream.timeouts.connect());
        let connect_by = Instant::now() + limit.map_or(self.connect_timeout, TimeLimit::time) * 3 / 2;
        let mut now = Instant::now();
        let mut failure = None;
        // Weights are kept whatever the load, or a canary that fails fast would attract requests.
        let is_weighted = attempt.config.delivery.as_ref().is_some_and(|delivery| delivery.is_weighted);
        let key = exchange.outcome.headers.sticky.or_else(|| is_weighted.then(|| self.endpoints.random.next()));
        if let Some(key) = key {
            destinations.sort_by_cached_key(|destination| destination.rank(key));
        }
        while let Some((index, guard)) = match key {
            Some(_) => self.endpoints.choose_first(destinations.len(), |at| destinations[at].key(), now),
            None => self.endpoints.choose(destinations.len(), |at| destinations[at].key(), now),
        } {
            let destination = destinations.remove(index);
            resends.is_due = false;
            let upstream = destination.upstream;
            exchange.request.upstream_session = destination.via.map(|serving| serving.session.clone());
            let Some(mut request) = replayable.copy() else { break };
            header_rules::set_host(
                attempt.config.headers.as_ref(),
                exchange,
                attempt.route,
                upstream,
                &mut request.headers,
            );
            if let Some(span) = exchange.request.timeline.next_span() {
                exchange.request.trace.set_parent(span, &mut request.headers);
            }
            if let Some(credential) = attempt.credential {
                // The signature covers the host and the time, so each attempt has its own.
                credential.sign(&request.method, &request.target, &mut request.headers);
            }
            exchange.request.timeline.begin(|| Operation::Attempt(upstream.clone()));
            let replay = || replayable.body();
            let sending = pin!(self.send_once(destination, attempt.routes, request, &replay));
            let sent = in_flight::or_revoked(exchange, sending).await??;
            exchange.request.timeline.end(ending(&sent));
            now = Instant::now();
            match &sent {
                Ok(_) => {
                    guard.answered();
                    exchange.outcome.endpoint = Some(guard);
                }
                Err(SendError::Connect(_) | SendError::ConnectTimeout(_)) => {
                    guard.unreachable(now);
                    failure = Some(sent);
                    if now < connect_by {
                        continue;
                    }
                    break;
                }
                Err(SendError::Closed | SendError::Reset(_) | SendError::Io(_)) => {
                    guard.broken(now);
                    let is_safe = replayable.is_whole() && replayable.head.is_repeatable();
                    if destination.via.is_some() && is_safe && resends.count < RESENDS_MAX {
                        *resends = Resends { count: resends.count + 1, is_due: true };
                        failure = Some(sent);
                        continue;
                    }
                }
                Err(_) => {}
            }
            return Ok(sent);
        }
        Ok(failure.unwrap_or(Err(SendError::Closed)))
    }
}
