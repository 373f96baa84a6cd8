//! Sends copies of requests to `upstream.mirrors` (`docs/src/mirrors.md`).
//!
//! A copy is made from the caller's request, before the primary's header rules and credential are applied. It collects its body as
//! the primary reads that, and leaves in a task of its own once it is whole. So no caller waits for a mirror, and no mirror gets half
//! a request.

use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use octelium_actors::router::{EffectiveConfig, Route, Routes, UpstreamAuth};
use octelium_consensus::spawn::spawn_local;
use octelium_http::{
    Body, Headers, TimeLimit,
    occupancy::{Occupancy, WhenFull},
};
use octelium_plugins::Reservation;

use super::{caller_headers, header_rules};
use crate::{
    Proxy, RouteContext,
    exchange::Exchange,
    inbound::body,
    respond::{self, Rejection},
    share::{Holding, Owner, Pool},
    tap::tap,
};

/// A request with a larger body isn't copied.
const BODY_BYTES_MAX: usize = 4 << 20;
/// No more of a mirror's response is read.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// The copies that one Service has on their way at one worker.
const SERVICE_COPIES_MAX: usize = 64;
/// The bytes of their bodies, with those that are still being collected.
const SERVICE_BYTES_MAX: usize = 8 << 20;
/// The copies that the process has on their way.
const COPIES_MAX: usize = 1024;
/// The time for a copy and its response, unless the mirror has `timeouts.total`.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);
const TIMEOUT_MAX: Duration = Duration::from_secs(600);

static COPIES: Pool = Pool::new();

/// What the copies of one Service hold at this worker.
#[derive(Default)]
struct Usage {
    copies: Cell<usize>,
    bytes: Cell<usize>,
}

impl Usage {
    fn of(route: &Route) -> Rc<Self> {
        thread_local!(static ALL: RefCell<HashMap<Arc<str>, Rc<Usage>>> = RefCell::default());
        ALL.with_borrow_mut(|all| {
            if !all.contains_key(&route.uid) {
                all.retain(|_, usage| Rc::strong_count(usage) > 1);
            }
            all.entry(route.uid.clone()).or_default().clone()
        })
    }
}

/// One copy. When it is dropped, it gives back what it holds, and is counted.
struct Duplicate {
    proxy: Rc<Proxy>,
    route: Arc<Route>,
    routes: Arc<Routes>,
    config: Arc<EffectiveConfig>,
    exchange: Exchange,
    owner: Owner,
    usage: Rc<Usage>,
    /// Its place among [`COPIES`], once it is on its way.
    place: Holding,
    memory: Box<dyn Reservation>,
    /// The length of its body so far.
    bytes: usize,
    /// `dropped`, `failed` or `sent`.
    outcome: &'static str,
}

/// Starts the copies of a request that is about to be prepared for `primary`.
#[inline]
pub(crate) fn start(cx: RouteContext<'_>, exchange: &mut Exchange, primary: &EffectiveConfig) {
    let route = cx.route;
    if route.subrequests.is_some() && !primary.mirrors.is_empty() {
        start_all(cx, exchange, primary);
    }
}

#[inline(never)]
fn start_all(cx: RouteContext<'_>, exchange: &mut Exchange, primary: &EffectiveConfig) {
    let RouteContext { proxy, route, routes } = cx;
    let Exchange { request, outcome, .. } = &*exchange;
    // An approval is for one request, and what must not arrive twice mustn't at a mirror either.
    let is_single = request.approvals.is_some() || outcome.is_at_most_once;
    if is_single || request.wants_upgrade || outcome.is_background || outcome.is_mirrored {
        return;
    }
    exchange.outcome.is_mirrored = true;
    for mirror in primary.mirrors.iter().filter(|mirror| proxy.random.next() <= mirror.threshold) {
        let Some(config) = route.subrequests.as_ref().and_then(|all| all.mirrors.get(&mirror.config)) else { continue };
        let mut copy = Duplicate {
            proxy: proxy.clone(),
            route: route.clone(),
            routes: routes.clone(),
            config: config.clone(),
            exchange: Exchange::child(exchange.request.copy(), exchange.caller.clone()),
            owner: exchange.request.owner(),
            usage: Usage::of(route),
            place: Holding::default(),
            // Not of the caller's address, whose real requests need that share.
            memory: body::Reserver::spare(exchange.request.owner()).reserve(),
            bytes: 0,
            outcome: "dropped",
        };
        match copy.set_head(exchange, primary) {
            Ok(()) => copy.follow(&mut exchange.request.body),
            Err(rejection) => copy.fail(&rejection),
        }
    }
}

impl Duplicate {
    fn set_head(&mut self, original: &Exchange, primary: &EffectiveConfig) -> Result<(), Rejection> {
        header_rules::switch_config(&mut self.exchange, &self.route, &self.config)?;
        let (edits, request) = (&original.outcome.effects.edits, &mut self.exchange.request);
        let headers = &mut request.headers;
        // For a model, the edits are those of the translation. The plugins' were applied before.
        let of_plugins = match original.request.protocol.plugin_headers() {
            Some(names) => {
                caller_headers::for_provider(headers, primary, &[]);
                caller_headers::for_provider(headers, &self.config, &[]);
                names.clone()
            }
            None => edits.added_names(),
        };
        edits.apply(headers);
        of_plugins.iter().for_each(|name| headers.remove_all_spellings(name));
        remove_primarys(headers, primary);
        headers.remove("expect");
        if let Some(method) = edits.method() {
            request.method = method.clone();
        }
        if let Some(target) = edits.target() {
            (request.target, request.decoded_path) = (target.to_owned().into(), None);
        }
        // The copy may outlive the request, and must hold nothing that others wait for.
        (request.buffered, request.body_map, request.reservation) = (None, None, None);
        request.protocol = original.request.protocol.for_mirror();
        Ok(())
    }

    /// Collects the body as it passes, and leaves at its end.
    fn follow(self, body: &mut Body) {
        match body.length() {
            // Nobody asks such a body for its end.
            Some(0) => return self.leave(Vec::new()),
            Some(length) if length > BODY_BYTES_MAX as u64 => return,
            _ => {}
        }
        let mut collecting = Some((self, Vec::new()));
        tap(body, move |piece, is_last| {
            let Some((copy, bytes)) = &mut collecting else { return };
            if !copy.grow(piece.len()) {
                collecting = None;
                return;
            }
            bytes.extend_from_slice(piece);
            if is_last && let Some((copy, bytes)) = collecting.take() {
                copy.leave(bytes);
            }
        });
    }

    /// Returns whether there is room for more of the body.
    fn grow(&mut self, more: usize) -> bool {
        let (own, of_service) = (self.bytes + more, self.usage.bytes.get() + more);
        let fits = own <= BODY_BYTES_MAX && of_service <= SERVICE_BYTES_MAX && self.memory.resize(own);
        if fits {
            self.bytes = own;
            self.usage.bytes.set(of_service);
        }
        fits
    }

    fn leave(mut self, body: Vec<u8>) {
        if self.usage.copies.get() >= SERVICE_COPIES_MAX || !COPIES.grow(&mut self.place, self.owner, 1, COPIES_MAX) {
            return;
        }
        self.usage.copies.set(self.usage.copies.get() + 1);
        self.exchange.request.declared_bytes = Some(body.len() as u64);
        self.exchange.request.body = Body::full(body);
        let limit = self.config.total_timeout.map_or(TIMEOUT_DEFAULT, TimeLimit::time).min(TIMEOUT_MAX);
        spawn_local(async move {
            let sent = tokio::time::timeout(limit, Box::pin(self.send())).await;
            if let Err(rejection) = sent.unwrap_or_else(|_| Err(respond::late(self.config.total_timeout))) {
                self.fail(&rejection);
            }
        });
    }

    async fn send(&mut self) -> Result<(), Rejection> {
        let Self { proxy, route, routes, config, exchange, outcome, .. } = self;
        let prepared = proxy.forwarder.prepare(exchange, route, config, routes, false).await?;
        let mut response = proxy.forwarder.deliver(exchange, route, routes, prepared).await?;
        // A server stops its work when its caller leaves, and the mirror is there to do it.
        let mut bytes = 0;
        while bytes <= RESPONSE_BYTES_MAX
            && let Some(piece) = response.body.next().await
        {
            bytes += piece.map_err(|error| Rejection::new(error.code_in_response(), error.to_string()))?.len();
        }
        *outcome = if response.status.is_server_error() { "failed" } else { "sent" };
        Ok(())
    }

    fn fail(&mut self, Rejection { code, cause, .. }: &Rejection) {
        self.outcome = "failed";
        let (service, mirror) = (&*self.route.reference.name, &*self.config.name);
        tracing::debug!(service, mirror, code = code.text(), cause, "a mirror's copy failed");
    }
}

impl Drop for Duplicate {
    fn drop(&mut self) {
        self.usage.copies.set(self.usage.copies.get() - self.place.amount);
        self.usage.bytes.set(self.usage.bytes.get() - self.bytes);
        COPIES.shrink(&mut self.place, self.owner, 0);
        self.proxy.access_log.count_mirror([&self.route.reference.name, &self.config.name, self.outcome]);
    }
}

/// Removes a caller's copies of the headers that the primary's configuration sets or removes. A mirror often runs the same program,
/// and would believe them.
fn remove_primarys(headers: &mut Headers, primary: &EffectiveConfig) {
    if let Some(UpstreamAuth::Custom { header, .. }) = primary.auth.as_deref() {
        headers.remove_all_spellings(header);
    }
    let Some(rules) = &primary.headers else { return };
    rules.request.add.iter().filter(|rule| !rule.append).for_each(|rule| headers.remove_all_spellings(rule.name()));
    let identity = rules.identity_token.iter().map(|token| &token.header);
    rules.request.remove.iter().chain(identity).for_each(|name| headers.remove_all_spellings(name));
}

pub(crate) fn occupancy() -> Occupancy {
    Occupancy::new("mirror_copies", WhenFull::Drop, COPIES.used(), COPIES_MAX)
}
