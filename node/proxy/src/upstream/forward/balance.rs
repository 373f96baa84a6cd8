//! Balances requests over upstreams, pods and connected Sessions that serve the same.

use std::{
    pin::pin,
    time::{Duration, Instant},
};

use http::header;
use octelium_actors::router::{
    Delivery, EffectiveConfig, Route, Routes,
    balancing::{self, Caller, Sender, Standing},
    health_check::Probe,
};
use octelium_http::{Body, Detail, Request, Response, TimeLimit};
use octelium_http1::SendError;

use super::{
    Forwarder,
    destinations::{Destination, Destinations},
    ending,
    health::{self, Observation},
    record,
    recording::Recording,
    tunnel,
    upstream_auth::Credential,
};
use crate::{
    decision::in_flight,
    exchange::Exchange,
    observe::telemetry::timeline::Operation,
    respond::{Code, Rejection},
    upstream::{
        header_rules,
        persistence::{Persistence, Served},
        url_map,
    },
};

/// How long a request waits for a client whose tunnel can't be reached while its Session still counts as connected. The
/// official client connects again 2 s after it has lost its node.
const RECONNECT_WAIT: Duration = Duration::from_secs(5);
/// The first and the longest pause in that time.
const RECONNECT_PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(200));
/// How often a request is sent again after a Session may have got it. The request itself may be the cause.
const RESENDS_MAX: usize = 2;

/// How often a call looks whether the first health check has ended.
const FIRST_CHECK_PAUSE: Duration = Duration::from_millis(10);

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
            wants_upgrade: self.head.wants_upgrade,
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
            let pods = match in_flight::or_revoked(exchange, pin!(self.kubernetes.pods(attempt.route, service))).await?
            {
                Ok(pods) => pods,
                Err(error) => return Ok(Err(SendError::Connect(error))),
            };
            let destinations = Destination::of_pods(upstream, &pods);
            return self.try_each(exchange, attempt, delivery, destinations, replayable, &mut Resends::default()).await;
        }
        while awaits_first_check(attempt.route, delivery) {
            in_flight::or_revoked(exchange, pin!(tokio::time::sleep(FIRST_CHECK_PAUSE))).await?;
        }
        let (began, mut pause, mut resends) = (Instant::now(), RECONNECT_PAUSES.0, Resends::default());
        loop {
            let serving = self.sessions.connections().serving(&attempt.route.uid).cloned();
            let serving = serving.as_ref().map_or(&[][..], |serving| serving);
            let destinations = match self.destinations(exchange, attempt.route, delivery, serving) {
                Ok(destinations) => destinations,
                Err(error) => return Ok(Err(SendError::Connect(error))),
            };
            let sent = self.try_each(exchange, attempt, delivery, destinations, replayable, &mut resends).await?;
            let is_disconnected = matches!(&sent, Err(SendError::Connect(error)) if tunnel::is_disconnected(error));
            if !(is_disconnected || resends.is_due) || began.elapsed() + pause > RECONNECT_WAIT {
                return Ok(sent);
            }
            in_flight::or_revoked(exchange, pin!(tokio::time::sleep(pause))).await?;
            pause = (2 * pause).min(RECONNECT_PAUSES.1);
        }
    }

    /// One of the fittest destinations: the first if they are ordered, or else a random one that isn't busy.
    fn choose(&self, destinations: &[Destination<'_>], is_ordered: bool) -> Option<usize> {
        let best = destinations.iter().map(|destination| destination.standing.rank()).min()?;
        let mut fittest =
            destinations.iter().enumerate().filter(|(_, destination)| destination.standing.rank() == best);
        match is_ordered {
            true => fittest.next().map(|(index, _)| index),
            false => self.endpoints.choose(fittest.map(|(index, destination)| (index, destination.key()))),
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
        delivery: &Delivery,
        mut destinations: Destinations<'_>,
        replayable: &ReplayableRequest,
        resends: &mut Resends,
    ) -> Result<Result<Response, SendError>, Rejection> {
        // Enough time for one upstream that doesn't answer, and for another one.
        let limit = attempt.config.upstream.as_ref().and_then(|upstream| upstream.timeouts.connect());
        let connect_by = Instant::now() + limit.map_or(self.connect_timeout, TimeLimit::time) * 3 / 2;
        let mut failure = None;
        // Weights are kept whatever the load, or a canary that fails fast would attract requests.
        let is_weighted = delivery.is_weighted;
        let persistence = exchange.outcome.persistence.as_deref().filter(|it| it.is_for(delivery));
        let sticky = persistence.map(Persistence::key).or(exchange.outcome.headers.sticky);
        let prefix = exchange.outcome.prefix.filter(|_| sticky.is_none());
        let key = sticky.or(prefix).or_else(|| is_weighted.then(|| self.endpoints.random.next()));
        let (table, tie) = (&attempt.route.balancing().table, sticky.or(prefix));
        // A prefix yields to a recent failure, so that a retry goes elsewhere.
        let is_sticky = persistence.map_or(sticky.is_some(), |it| it.is_known);
        let caller = health::caller(&exchange.request, tie.unwrap_or_else(|| self.endpoints.random.next()), is_sticky);
        let identities = destinations.iter().map(|one| (one.identity(delivery), *one.share));
        let standings = table.standings(delivery, identities, caller, balancing::now());
        destinations.iter_mut().zip(standings).for_each(|(destination, standing)| destination.standing = standing);
        if let Some(key) = key {
            destinations.sort_by_cached_key(|destination| (destination.share.is_standby, destination.rank(key)));
        }
        let preferred = persistence.and_then(|it| prefer_pinned(&mut destinations, it));
        let mut open_ms = 0;
        if delivery.refuses() {
            open_ms = destinations.iter().map(|one| one.standing.open_ms()).min().unwrap_or_default();
            destinations.retain(|one| one.standing.open_ms() == 0);
        }
        if let Some(prefix) = prefix {
            let best = destinations.iter().map(|destination| destination.standing.rank()).min();
            self.defer_overloaded(&mut destinations, prefix, |destination| Some(destination.standing.rank()) == best);
        }
        while let Some(index) = self.choose(&destinations, key.is_some()) {
            let destination = destinations.remove(index);
            let Some(observation) = Observation::begin(table, delivery, destination, caller) else {
                // Another request has just taken the trial.
                open_ms = 1;
                continue;
            };
            let guard = self.endpoints.count(destination.key());
            exchange.outcome.load = prefix.map(|prefix| self.count_load(&destination, prefix));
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
            url_map::request::translate(exchange, attempt.route, attempt.config, upstream, &mut request.headers);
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
            // Set beforehand, as a model's time limit drops this future.
            exchange.outcome.has_spare_endpoint = destinations.iter().any(|other| other.standing.is_well());
            let sent = in_flight::or_revoked(exchange, pin!(observation.watch(sending, &destinations))).await??;
            exchange.outcome.has_spare_endpoint &= observation.end(&sent);
            exchange.request.timeline.end(ending(&sent));
            match &sent {
                Ok(_) => {
                    exchange.outcome.endpoint = Some(guard);
                    if let (Some(preferred), Some(persistence)) = (preferred, &mut exchange.outcome.persistence) {
                        // A standby keeps no callers.
                        let endpoint = if destination.share.is_standby { preferred } else { destination.id() };
                        persistence.served = Some(Served { endpoint, preferred });
                    }
                }
                Err(SendError::Connect(_) | SendError::ConnectTimeout(_)) => {
                    failure = Some(sent);
                    let has_standby = destinations.iter().any(|other| other.standing.is_ready_standby());
                    if has_standby || Instant::now() < connect_by {
                        continue;
                    }
                    break;
                }
                Err(SendError::Closed | SendError::Reset(_) | SendError::Io(_)) => {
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
        if failure.is_none() && open_ms > 0 {
            let rejection = Rejection::new(Code::CircuitOpen, "the circuit of each endpoint is open for this caller");
            return Err(rejection.with_detail(Detail::Pause(Duration::from_millis(open_ms.into()))));
        }
        Ok(failure.unwrap_or(Err(SendError::Closed)))
    }
}

/// Moves the caller's own destination to the front, if it is still there. Returns the ID of the first.
fn prefer_pinned(destinations: &mut [Destination<'_>], persistence: &Persistence) -> Option<u64> {
    if let Some(at) = destinations.iter().position(|one| one.id() == persistence.endpoint() && !one.share.is_standby) {
        if persistence.is_known && destinations[at].standing.keeps_callers() {
            destinations[at].standing = Standing::default();
        }
        destinations[..=at].rotate_right(1);
    }
    destinations.first().map(|first| first.id())
}

/// Whether a call waits, because no endpoint has passed its `grpcHealthCheck` and some are still to be asked.
fn awaits_first_check(route: &Route, delivery: &Delivery) -> bool {
    let anybody = Caller { id: 0, key: 0, is_sticky: true, sender: Sender::default() };
    delivery.health_check.as_ref().is_some_and(|check| matches!(check.probe, Probe::Grpc(_)))
        && health::standings(route, delivery, anybody).into_iter().min().is_some_and(Standing::is_pending)
}
