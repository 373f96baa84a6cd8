//! Holds a request to its [shadow](crate::decision::shadow) budgets, each with a plan and a meter of its own.

use std::{cell::RefCell, rc::Rc, sync::Arc};

use octelium_actors::router::{Route, models::TokenLimit};
use octelium_plugins::{RequestView, shadow::SUFFIX};
use octelium_policy::Budget;

use super::{
    Call, ModelContext,
    budgets::{self, Admission},
    meter::Meter,
    plan::{self, Plan},
};
use crate::{
    Now, Proxy,
    budgets::Limits,
    decision::{
        context::RequestContext,
        shadow::{Kind, Shadows, Verdict},
    },
    exchange::{self, Exchange, Outcome},
    inbound::body,
    plugins,
    respond::Rejection,
};

/// The shadow budgets whose conditions hold for a request.
pub(super) struct Budgets {
    shadows: Rc<Shadows>,
    limits: Limits,
}

pub(super) fn name(limit: &TokenLimit) -> Arc<str> {
    limit.budget.plugin.trim_end_matches(SUFFIX).into()
}

/// Adds the plugins among `all` whose conditions hold to `limits`. `failed` gets those whose keys can't be made.
pub(super) fn add_plugins(
    exchange: &Exchange,
    route: &Route,
    all: &[Arc<TokenLimit>],
    limits: &mut Limits,
    failed: impl Fn(&TokenLimit, Rejection),
) {
    let (request, session) = (&exchange.request, exchange.session().map(AsRef::as_ref));
    let reads_map = all.iter().any(|limit| limit.reads().body_map);
    let reparsed = reads_map.then(|| body::reparse_map(request).ok().flatten()).flatten();
    let seen = RequestContext::new(request, None).with_body_map(reparsed.as_ref());
    let context = &octelium_actors::context_of(route, session, Some(&seen), Now::at(request.started).unix_nanos);
    for limit in all {
        let mut view = RequestView { context, caller: session.map(plugins::caller), budget: Budget::default() };
        if let Err(rejection) = plan::select(limits, limit, &mut view) {
            failed(limit, rejection);
        }
    }
}

impl Budgets {
    /// Those of `limits`, and the plugins whose conditions hold.
    pub fn select(cx: ModelContext<'_>, exchange: &mut Exchange, mut limits: Limits) -> Self {
        let ModelContext { proxy, route, models, .. } = cx;
        let shadows = Shadows::of(proxy, exchange, route);
        let note = |limit: &TokenLimit, rejection: Rejection| shadows.note(Kind::Budget, name(limit), rejection.into());
        add_plugins(exchange, route, &models.shadow_limits, &mut limits, note);
        Self { shadows, limits }
    }

    /// Starts them for a request that the real budgets have admitted with this plan.
    pub fn start(
        self,
        proxy: &Rc<Proxy>,
        exchange: &Exchange,
        route: &Arc<Route>,
        plan: &Plan,
        admission: Admission,
        call: &Rc<Call>,
    ) {
        for (limit, key) in self.limits {
            let request = exchange::Request { buffered: None, ..exchange.request.copy() };
            let (caller, outcome) = (exchange.caller.clone(), Outcome::default());
            let exchange = Exchange { request, caller, outcome, epoch: 0, guard: None };
            let (name, plan) = (name(&limit), Plan { limits: vec![(limit, key)], ..plan.clone() });
            let (proxy, route, shadows, call) = (proxy.clone(), route.clone(), self.shadows.clone(), call.clone());
            self.shadows.spawn(Kind::Budget, name, async move {
                let meter = RefCell::<Meter>::default();
                let verdict = match reserve(&proxy, &exchange, &route, plan, admission, &meter).await {
                    Ok(verdict) => verdict,
                    Err(rejection) => return Some(rejection.into()),
                };
                shadows.ended().await;
                for held in &mut meter.borrow_mut().budgets {
                    let due = call.meter.borrow().due(held);
                    held.settle(due);
                }
                verdict
            });
        }
    }
}

/// Reserves as a real budget does, and tells what that would have changed.
async fn reserve(
    proxy: &Proxy,
    exchange: &Exchange,
    route: &Route,
    mut plan: Plan,
    admission: Admission,
    meter: &RefCell<Meter>,
) -> Result<Option<Verdict>, Rejection> {
    let first = |plan: &Plan| plan.candidates.first().map(|first| (first.label(), first.output_max));
    let real = first(&plan);
    budgets::prepare(&mut plan, admission.endpoint, None).map_err(|why| why.rejection)?;
    budgets::reserve(proxy, exchange, route, &mut plan, admission, meter).await?;
    // With `onUnavailable: ALLOW`, that is no error.
    if meter.borrow().budgets.iter().any(|held| held.is_unchecked(&plan, admission.endpoint)) {
        return Ok(Some(Verdict::Unknown("what is left of the budget can't be known now".to_owned())));
    }
    Ok(match (real, first(&plan)) {
        (Some((real, _)), Some((target, _))) if target != real => {
            Some(Verdict::Modified(format!("it would have sent the request to `{target}`")))
        }
        (Some((_, real)), Some((_, Some(max)))) if real != Some(max) => {
            Some(Verdict::Modified(format!("it would have limited the output to {max} tokens")))
        }
        _ => None,
    })
}
