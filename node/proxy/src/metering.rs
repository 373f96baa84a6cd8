//! Counts requests other than calls to models in Budgets and usage (`docs/src/accounting.md#requests`).
//!
//! [`admit`] reserves before the plugins run, so whatever refuses the request later gives its quota back. [`dispatch`] notes that it
//! is served, and [`respond`] settles it by its status.

mod shadow;

use std::{cell::Cell, rc::Rc, sync::Arc, time::Duration};

use futures_util::future::LocalBoxFuture;
use octelium_actors::{
    budgets::{Claim, Hold, Refused},
    router::{
        Route, Routes,
        deprecation::Deprecation,
        metering::Terms,
        models::{
            TokenLimit,
            budget::{Selected, Spender},
        },
    },
    usage::{self, Names, Sums},
};
use octelium_api::usage::TEAM_PAYER;
use octelium_consensus::state::usage::{API, API_OF_TOOL};
use octelium_http::Response;
use smallvec::SmallVec;
use tokio::time::timeout;

use crate::{
    Now, Proxy, RouteContext,
    budgets::{self, Demand, Limits, Standing},
    decision::openapi::Tool,
    exchange::{Exchange, Request},
    grpc,
    inbound::readings,
    observe::telemetry::timeline::Operation,
    plugins,
    respond::{Code, Rejection},
};

/// A crash loses at most one part in so many of a Budget's amount. Of a ceiling it loses nothing.
const LOSS_DIVISOR: u64 = 200;
/// How long a stalled disk may hold up a request that is under no ceiling.
const JOURNALED_WITHIN: Duration = Duration::from_millis(250);

/// A request's part in one budget.
struct Reservation {
    limit: Arc<TokenLimit>,
    /// `None` for the budget that has refused the request.
    hold: Option<Hold>,
    amount: u64,
    /// `None` if the caller may not learn it.
    standing: Option<Standing>,
}

/// What is known of whether a request counts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Free,
    /// It is being served. If it ends without a response, the upstream has probably got it.
    Presumed,
    Counted,
}

/// A metered request. Dropping it settles it.
pub struct Metered {
    reservations: SmallVec<Reservation, 2>,
    call: Option<usage::Call>,
    price: u64,
    verdict: Verdict,
    /// Tells shadows whether it counts.
    counts: Option<Rc<Cell<bool>>>,
    deprecation: Option<Arc<Deprecation>>,
}

/// What a request is, and what it costs.
struct Item<'a> {
    /// Its name in usage.
    operation: &'a str,
    price: u64,
    deprecation: Option<&'a Arc<Deprecation>>,
}

impl<'a> Item<'a> {
    /// `named` is the name that its protocol gives it, or empty.
    fn of(request: &'a Request, route: &'a Route, named: &'a str) -> Self {
        let terms = terms(request, route);
        let operation = request.operation().map(|(_, operation)| &*operation.id);
        let named = Some(named).filter(|name| !name.is_empty());
        let of_operation = || route.metering.as_ref()?.deprecation_of(request.operation?);
        Self {
            operation: operation.or(named).or(request.egress.as_deref()).or(terms.map(|it| &*it.path)).unwrap_or(""),
            price: terms.map_or(0, |terms| terms.price),
            deprecation: terms.and_then(|terms| terms.deprecation.as_ref()).or_else(of_operation),
        }
    }

    fn amount_in(&self, limit: &TokenLimit) -> u64 {
        if limit.is_money() { self.price } else { 1 }
    }
}

/// Those of the dearest route that an upstream may take the path for.
fn terms<'a>(request: &Request, route: &'a Route) -> Option<&'a Terms> {
    let metering = route.metering.as_deref()?;
    let written = metering.terms_at(request.path());
    if !request.has_readings {
        return Some(written);
    }

    // Some upstreams choose their handler before they decode the path.
    let readings = readings::others(request.path(), &request.target);
    let paths = readings.iter().map(|reading| reading.path.as_str()).chain([request.escaped_path()]);
    let others = paths.map(|path| metering.terms_at(path));
    Some(others.fold(written, |dearest, other| if other.price > dearest.price { other } else { dearest }))
}

fn claim<'a>(route: &'a Route, limit: &TokenLimit, key: &'a str, amount: u64, unix_nanos: i64) -> Claim<'a> {
    Claim {
        service_uid: &route.uid,
        service_name: &route.reference.name,
        revision: route.revision.max(limit.revision),
        key,
        unix_nanos,
        least: amount,
        most: amount,
    }
}

/// The Budgets in requests that have counted the call of a tool. Its request to the API is no second one.
fn quotas_of_call<'a>(tool: &'a Tool, routes: &'a Routes) -> Vec<Selected<'a>> {
    let Some(route) = routes.service(&tool.service) else { return Vec::new() };
    let session = tool.caller.as_ref().map(|caller| &*caller.session);
    routes.budgets.select_for_api(Spender::of(session, route, &tool.name), route, false).1
}

/// Reserves from all of a request's Budgets or from none, if it is metered.
pub(crate) async fn admit(cx: RouteContext<'_>, exchange: &mut Exchange) -> Result<(), Rejection> {
    let RouteContext { proxy, route, routes } = cx;
    let request = &exchange.request;
    let Some(named) = request.protocol.metered_as(request).filter(|_| !exchange.outcome.is_background) else {
        return Ok(());
    };
    let item = Item::of(request, route, &named);

    // Whoever shows a token at an anonymous route could have left it out.
    let session = exchange.disclosed_session().map(AsRef::as_ref);
    let spender = Spender::of(session, route, item.operation);
    let (group, mut selected) = routes.budgets.select_for_api(spender, route, item.price > 0);
    if let Some(tool) = &request.tool {
        let counted = quotas_of_call(tool, routes);
        selected.retain(|budget| !counted.contains(budget));
    }
    let is_required = !selected.is_empty() || routes.meters(route);
    if !is_required && item.deprecation.is_none() {
        return Ok(());
    }

    if proxy.views.clock.is_in_doubt() {
        // A request that counts only because it is deprecated isn't worth a refusal.
        if !is_required {
            return Ok(());
        }
        Box::pin(budgets::await_date(proxy)).await?;
    }
    let unix_nanos = proxy.views.clock.unix_nanos(Now::at(request.started).unix_nanos);
    let (mut limits, shadows) = budgets::limits_of(&selected, spender, "", unix_nanos)?;
    limits.retain(|(limit, _)| item.amount_in(limit) > 0);

    let mut metered = Box::new(Metered {
        reservations: SmallVec::new(),
        call: None,
        price: item.price,
        verdict: Verdict::Free,
        counts: None,
        deprecation: item.deprecation.cloned(),
    });
    let admission = Admission { cx, request, spender, item: &item, limits: &limits, unix_nanos };
    let reserved = match admission.try_reserve(&mut metered.reservations) {
        true => Ok(()),
        false => Box::pin(admission.reserve(exchange, &mut metered.reservations)).await,
    };

    if reserved.is_ok() {
        let of_team = spender.team.map(|team| [TEAM_PAYER, team.name].concat());
        let names = Names {
            unix: unix_nanos / 1_000_000_000,
            model: item.operation,
            payer: of_team.as_deref().unwrap_or(group),
            provider: if request.tool.is_some() { API_OF_TOOL } else { API },
            ..Names::of(spender, route)
        };
        let owed = metered.reservations.iter().filter_map(|it| Some((it.hold.as_ref()?, it.amount)));
        metered.call = Some(proxy.views.usage.begin(names, metered.sums(Verdict::Presumed), owed));
        if !shadows.is_empty() {
            let trial = |(limit, key): (Arc<TokenLimit>, Rc<str>)| shadow::Trial {
                needed: item.amount_in(&limit),
                is_hidden: limit.is_hidden(session, route, item.operation),
                limit,
                key,
            };
            let trials = shadows.into_iter().map(trial).collect();
            metered.counts = Some(shadow::start(cx, exchange, trials, unix_nanos));
        }
    }
    exchange.outcome.metered = Some(metered);
    reserved
}

/// A request, and the limits that it must fit.
struct Admission<'a> {
    cx: RouteContext<'a>,
    request: &'a Request,
    spender: Spender<'a>,
    item: &'a Item<'a>,
    limits: &'a Limits,
    unix_nanos: i64,
}

impl Admission<'_> {
    fn claim<'k>(&'k self, limit: &TokenLimit, key: &'k str) -> Claim<'k> {
        claim(self.cx.route, limit, key, self.item.amount_in(limit), self.unix_nanos)
    }

    /// An API has callers from outside. A total that isn't theirs would tell them how much business its owner does.
    fn is_hidden(&self, limit: &TokenLimit) -> bool {
        let Self { cx, spender, item, .. } = self;
        let may_read = limit.may_tell_api_caller(spender.session, cx.route, Some(item.operation));
        !may_read || limit.is_hidden(spender.session, cx.route, item.operation)
    }

    fn reservation(&self, limit: &Arc<TokenLimit>, hold: Option<Hold>, standing: Standing) -> Reservation {
        let standing = (!self.is_hidden(limit)).then_some(standing);
        let amount = if hold.is_some() { self.item.amount_in(limit) } else { 0 };
        Reservation { limit: limit.clone(), hold, amount, standing }
    }

    fn admitted(&self, limit: &Arc<TokenLimit>, hold: Hold) -> Reservation {
        let standing = Standing::beside(&hold);
        self.reservation(limit, Some(hold), standing)
    }

    /// Takes all that it needs from this node's shares, or nothing.
    fn try_reserve(&self, reservations: &mut SmallVec<Reservation, 2>) -> bool {
        for (limit, key) in self.limits {
            let Some(hold) = self.cx.proxy.views.budgets.try_reserve(&limit.budget, &self.claim(limit, key)) else {
                // Requests that held one budget while they waited for another could block each other.
                reservations.drain(..).filter_map(|it| it.hold).for_each(|hold| hold.settle(0));
                return false;
            };
            reservations.push(self.admitted(limit, hold));
        }
        true
    }

    async fn reserve(&self, exchange: &Exchange, reservations: &mut SmallVec<Reservation, 2>) -> Result<(), Rejection> {
        let RouteContext { proxy, route, .. } = self.cx;
        let claims: Vec<_> = self.limits.iter().map(|(limit, key)| (&limit.budget, self.claim(limit, key))).collect();
        let owner = plugins::owner(route, exchange.session(), self.request);

        self.request.timeline.begin(|| Operation::BudgetWait);
        let holds = proxy.views.budgets.reserve_all(&claims, proxy.budget_wait, owner).await;
        let is_unanswered = matches!(holds, Err((_, Refused::Unavailable | Refused::PartSpent)));
        self.request.timeline.end(is_unanswered.then_some(Code::RateLimitUnavailable).into());

        let (limit, refused) = match holds {
            Ok(holds) => {
                reservations.extend(self.limits.iter().zip(holds).map(|((limit, _), hold)| self.admitted(limit, hold)));
                return Ok(());
            }
            Err((place, refused)) => (&self.limits[place].0, refused),
        };
        let needed = self.item.amount_in(limit);
        let demand = Demand { limit, needed, is_hidden: self.is_hidden(limit), unix_nanos: self.unix_nanos };
        let (rejection, standing) = refuse(proxy, &demand, refused);
        reservations.extend(standing.map(|standing| self.reservation(limit, None, standing)));
        // An API's callers may be customers, who have no administrator to ask.
        Err(budgets::with_advice(rejection, limit, None))
    }
}

/// A refusal whose cause says when the Budget renews.
fn refuse(proxy: &Proxy, demand: &Demand<'_>, refused: Refused) -> (Rejection, Option<Standing>) {
    let Demand { limit, needed, unix_nanos, .. } = *demand;
    let exceeded = |left| {
        let name = budgets::name(limit);
        let [all, rest, price] = [limit.budget.limit, left, needed].map(|amount| budgets::amount(limit, amount));
        match left {
            0 => format!("{name} of {all} is used up"),
            _ => format!("{name} has {rest} of {all} left, and this request costs {price}"),
        }
    };

    let (mut rejection, standing) = demand.refuse(proxy, refused, exceeded);
    if rejection.code == Code::BudgetExceeded
        && budgets::may_fit_later(limit, needed)
        && let Some(time) = limit.budget.period.renewal_after(unix_nanos)
    {
        rejection.cause = format!("{}; it renews at {time}", rejection.cause);
    }
    (rejection, standing)
}

/// Notes that a request is about to be served. Returns what it must wait for first, if a crash could otherwise lose too much.
#[inline]
pub(crate) fn dispatch<'a>(
    proxy: &'a Proxy,
    exchange: &'a mut Exchange,
) -> Option<LocalBoxFuture<'a, Result<(), Rejection>>> {
    exchange.outcome.metered.as_mut()?.dispatch(proxy)
}

/// The same for a plugin's response, unless that is a refusal. An authorization server may refuse with a redirect.
#[inline]
pub(crate) fn dispatch_answer<'a>(
    proxy: &'a Proxy,
    exchange: &'a mut Exchange,
    response: &Response,
) -> Option<LocalBoxFuture<'a, Result<(), Rejection>>> {
    let metered = exchange.outcome.metered.as_mut()?;
    let is_from_cache = exchange.outcome.effects.has_cache && response.headers.contains_key("age");
    let is_served = is_from_cache || matches!(response.status.as_u16(), 200..300 | 304);
    if is_served { metered.dispatch(proxy) } else { None }
}

/// Settles a request by its response, unless its protocol tells later whether it was served. Adds the headers for its caller.
#[inline]
pub(crate) fn respond(exchange: &mut Exchange, response: &mut Response) {
    if exchange.outcome.metered.is_some() {
        settle(exchange, response);
    }
}

fn settle(exchange: &mut Exchange, response: &mut Response) {
    let Some(mut metered) = exchange.outcome.metered.take() else { return };
    if metered.verdict != Verdict::Free {
        metered.judge(verdict(exchange, response));
    }

    let counts = metered.verdict != Verdict::Free;
    for Reservation { limit, amount, standing, .. } in &metered.reservations {
        let Some(Standing { left, reset }) = *standing else { continue };
        let left = if counts { left } else { left.saturating_add(*amount).min(limit.budget.limit) };
        budgets::add_headers(limit, Standing { left, reset }, &mut response.headers);
    }
    if let Some(deprecation) = &metered.deprecation {
        deprecation.add_headers(&mut response.headers);
    }
    if counts && exchange.request.protocol.fails_within_responses() {
        exchange.outcome.metered = Some(metered);
    }
}

/// That of a request that was dispatched.
fn verdict(exchange: &Exchange, response: &Response) -> Verdict {
    let Exchange { request, outcome, .. } = exchange;
    if let Some(rejection) = &outcome.rejection {
        return if is_ended_by_caller(exchange, rejection.code) { Verdict::Presumed } else { Verdict::Free };
    }

    let status = if request.protocol.has_server_error(response) { 500 } else { response.status.as_u16() };
    let is_direct = !outcome.is_from_plugin && outcome.config.as_ref().is_some_and(|config| config.direct.is_some());
    let is_refused = is_direct && status >= 400;
    let counts = !is_refused && request.route.as_ref().is_some_and(|route| route.counts_status(status));
    if counts { Verdict::Counted } else { Verdict::Free }
}

/// A caller can end its own task, or set a short deadline, while the upstream works. That is no cheaper than leaving.
fn is_ended_by_caller(Exchange { request, outcome, .. }: &Exchange, code: Code) -> bool {
    match code {
        Code::SessionRevoked | Code::SessionExpired => outcome.is_cut || request.protocol.is_call_sent(),
        Code::RequestTimeout | Code::UpstreamClosed => request.protocol.grpc().is_some_and(grpc::Call::is_overdue),
        _ => false,
    }
}

impl Metered {
    fn dispatch<'a>(&'a mut self, proxy: &'a Proxy) -> Option<LocalBoxFuture<'a, Result<(), Rejection>>> {
        let mut marks = Vec::new();
        for (place, Reservation { limit, hold, .. }) in self.reservations.iter().enumerate() {
            let loss_max = if limit.budget.is_ceiling { 0 } else { limit.budget.limit / LOSS_DIVISOR };
            marks.extend(hold.as_ref().and_then(|hold| hold.note_sent(loss_max)).map(|mark| (place, mark)));
        }
        if marks.is_empty() {
            self.judge(Verdict::Presumed);
            return None;
        }
        Some(Box::pin(self.await_journal(proxy, marks)))
    }

    /// `marks` has the places of the reservations that need it.
    async fn await_journal(&mut self, proxy: &Proxy, marks: Vec<(usize, u64)>) -> Result<(), Rejection> {
        let mut budgets = self.reservations.iter().map(|it| &it.limit.budget);
        let journaled = proxy.views.usage.journaled();
        if let Some(ceiling) = budgets.find(|budget| budget.is_ceiling && !budget.allows_unavailable()) {
            if !journaled.await {
                return Err(budgets::needs_journal(ceiling));
            }
        } else {
            // Without a journal, the node reports every second instead.
            timeout(JOURNALED_WITHIN, journaled).await.ok();
        }

        for (place, mark) in marks {
            self.reservations[place].hold.iter().for_each(|hold| hold.note_journaled(mark));
        }
        self.judge(Verdict::Presumed);
        Ok(())
    }

    fn judge(&mut self, verdict: Verdict) {
        self.verdict = verdict;
        self.counts.iter().for_each(|counts| counts.set(verdict != Verdict::Free));
    }

    /// Settles a request whose protocol has told at its end whether it was served.
    pub(crate) fn finish(mut self, is_served: bool) {
        if !is_served {
            self.judge(Verdict::Free);
        }
    }

    fn sums(&self, verdict: Verdict) -> Sums {
        let requests = u64::from(verdict != Verdict::Free);
        let estimated = u64::from(verdict == Verdict::Presumed);
        Sums {
            requests,
            micro_dollars: requests * self.price,
            unpriced_requests: Some(0),
            estimated_requests: estimated,
            estimated_micro_dollars: estimated * self.price,
            ..Sums::default()
        }
    }
}

impl Drop for Metered {
    fn drop(&mut self) {
        let sums = self.sums(self.verdict);
        let used = self.reservations.drain(..).filter_map(|it| Some((it.hold?, sums.requests * it.amount)));
        match self.call.take() {
            Some(call) => call.settle(sums, used),
            None => used.for_each(|(hold, _)| hold.settle(0)),
        }
    }
}
