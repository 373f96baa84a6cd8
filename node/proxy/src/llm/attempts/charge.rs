//! Reserves for one response or transcription of a voice conversation, and charges it with a record of its own.

use std::{cell::RefCell, pin::pin, rc::Rc, time::Duration};

use octelium_http::Body;
use octelium_llm::{Endpoint, Reading};
use tokio::time::Instant;

use crate::{
    Now, RouteContext,
    decision::in_flight,
    exchange::{Exchange, Request},
    llm::{
        Call, ModelContext,
        budgets::{self, Admission, Held},
        meter::{Account, Attempt, Ending, Meter},
        plan::Plan,
        shadow,
        voice::decide::Allowed,
    },
    observe::telemetry::timeline::{self, Operation, Timeline},
    protocol::Protocol,
    respond::{Code, Rejection},
    response_guard::ResponseGuard,
};

/// A decision, with what its budgets hold for it. Until it begins, it is in no journal and has no record.
pub(in crate::llm) struct Reservation {
    pub allowed: Box<Allowed>,
    pub made: Instant,
    admission: Admission,
    meter: Box<RefCell<Meter>>,
    is_held: bool,
}

/// What a conversation does if other reservations hold the rest of a budget.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::llm) enum Patience {
    Wait,
    /// A response may be under way, whose audio must not stand still.
    GoOn,
}

/// What the provider is working on.
pub(in crate::llm) struct OpenCharge {
    call: Rc<Call>,
    guard: ResponseGuard,
}

impl Reservation {
    /// A budget that refuses is noted in the record of `outer`, the handshake.
    pub async fn new(outer: &mut Exchange, allowed: Allowed, patience: Patience) -> Result<Self, Rejection> {
        let wait = if patience == Patience::Wait { allowed.proxy.budget_wait } else { Duration::ZERO };
        let admission = Admission { endpoint: Endpoint::Realtime, wait };
        let mut own =
            Self { allowed: Box::new(allowed), made: Instant::now(), admission, meter: Box::default(), is_held: true };

        let Allowed { proxy, route, exchange, plan, .. } = &mut *own.allowed;
        let reserving = Box::pin(budgets::reserve(proxy, exchange, route, plan, admission, &own.meter));
        let reserved = in_flight::or_revoked(outer, pin!(reserving)).await?;
        let Err(rejection) = reserved else { return Ok(own) };

        let may_go_on = patience == Patience::GoOn && rejection.code == Code::BudgetHeld;
        if let Some(call) = outer.request.protocol.llm().filter(|_| !may_go_on) {
            call.report.borrow_mut().is_refused_by_budget = true;
            call.meter.0.borrow_mut().budgets = std::mem::take(&mut own.meter.get_mut().budgets);
        }
        Err(rejection)
    }

    /// Whether it is neither used nor released.
    pub fn is_held(&self) -> bool {
        self.is_held
    }

    /// Whether it has this plan's tools, and all of its budgets.
    pub fn covers(&self, plan: &Plan) -> bool {
        let own = &self.allowed.plan;
        own.prompt.tools == plan.prompt.tools
            && plan.limits.iter().all(|(limit, key)| own.limits.iter().any(|it| it.0.is_same(limit) && it.1 == *key))
    }

    /// Gives the amounts back. It can still [begin](Self::begin), as debt.
    pub fn release(&mut self) {
        self.is_held = false;
        self.meter.get_mut().budgets.iter_mut().for_each(|held| held.resize(0));
    }

    /// Hands the amounts to a new call.
    pub fn begin(&mut self, has_shadows: bool) -> OpenCharge {
        self.is_held = false;
        let Allowed { proxy, route, routes, exchange: decided, plan } = &*self.allowed;
        let of_decision = decided.request.protocol.llm().expect("only a call is decided");
        let call = Rc::new(Call::new(of_decision.protocol, of_decision.route.clone()));
        call.prompt.get_or_init(|| plan.prompt.clone());
        call.report.borrow_mut().is_relayed = true;
        let mut exchange = self.exchange(&call);

        let cx = RouteContext { proxy, route, routes };
        if let Some(cx) = decided.outcome.config.as_ref().and_then(|config| ModelContext::new(cx, &call, config))
            && has_shadows
            && !(plan.shadow_limits.is_empty() && cx.models.shadow_limits.is_empty())
        {
            let shadows = shadow::Budgets::select(cx, &mut exchange, plan.shadow_limits.clone());
            shadows.start(proxy, &exchange, route, plan, self.admission, &call);
        }

        let mut meter = call.meter.0.borrow_mut();
        meter.account = Some(Account::new(proxy, route, &exchange, &call, plan));
        meter.budgets = self.meter.get_mut().budgets.iter_mut().map(Held::hand_over).collect();
        let candidate = self.allowed.candidate().clone();
        let began = call.started;
        let running = meter.begin(&candidate, None, &[], began);
        let status = Some(200);
        let attempt =
            Attempt { candidate, began, first_step: 0, status, cause: None, took: None, queued: None, is_sent: true };
        meter.open(attempt, running, None);

        let mut guard = ResponseGuard::new(&proxy.access_log, || exchange);
        guard.summary().status = status;
        OpenCharge { call: call.clone(), guard }
    }

    /// One with its own ID, and a span below the handshake's.
    fn exchange(&self, call: &Rc<Call>) -> Exchange {
        let Allowed { proxy, exchange: decided, .. } = &*self.allowed;
        let mut request = Request {
            id: proxy.next_id(),
            started: Now::read().time,
            timeline: Timeline::new(&proxy.access_log.options(), &mut Body::empty()),
            protocol: Protocol::Llm(call.clone()),
            ..decided.request.copy()
        };
        request.trace.parent_id = Some(std::mem::replace(&mut request.trace.span_id, proxy.random.next()));
        if let Some(upstream) = &self.allowed.candidate().target.config.upstream {
            request.timeline.begin(|| Operation::Attempt(upstream.clone()));
            request.timeline.end(timeline::Ending::Answered(200));
        }

        let mut exchange = Exchange::child(request, decided.caller.clone());
        exchange.outcome.decision.clone_from(&decided.outcome.decision);
        exchange.outcome.config.clone_from(&decided.outcome.config);
        exchange
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        // A hold that is merely dropped is charged in full.
        self.meter.get_mut().close(Ending::Failed);
    }
}

impl OpenCharge {
    /// Notes what it costs if the node crashes.
    pub fn update(&self, estimate: Reading) {
        let mut meter = self.call.meter.0.borrow_mut();
        meter.whole = estimate;
        meter.update(Instant::now());
    }

    /// Settles it, and writes its record. `why` is what has cut it short, if it is incomplete.
    pub fn end(mut self, reading: Reading, why: Option<&Rejection>) {
        let is_complete = reading.is_complete;
        self.guard.summary().is_complete = is_complete;
        self.guard.exchange().outcome.rejection = why.filter(|_| !is_complete).cloned();

        let mut meter = self.call.meter.0.borrow_mut();
        meter.whole = reading;
        meter.close(if is_complete { Ending::Complete } else { Ending::BrokenOff });
    }
}
