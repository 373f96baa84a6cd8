//! Tells the Service what a call has used or asked for that has no price, so that an event names it.

use octelium_actors::router::models::{Funding, Sighting};
use octelium_llm::price::Unknown;

use super::{Call, amend};
use crate::exchange::Exchange;

/// Notes the unknowns of a call that has finished.
#[inline]
pub(crate) fn unknowns(call: &Call, exchange: &Exchange) {
    let all = &call.report.borrow().unknown;
    if !all.is_empty() {
        note(call, exchange, all);
    }
}

#[cold]
fn note(call: &Call, exchange: &Exchange, all: &[Unknown]) {
    let (Some(route), Some(prompt)) = (&exchange.request.route, call.prompt.get()) else { return };
    let asked = amend::model(&exchange.request).unwrap_or(&prompt.model);
    let caller = exchange.session().map_or("", |session| &session.principal.user().name);

    // Only a refusal or a charge has unknowns. A provider that hasn't accepted the call may not have its model at all.
    let meter = call.meter.borrow();
    let is_refused = meter.state.is_none();
    let accepted = meter.attempts.iter().rfind(|attempt| matches!(attempt.status, Some(200..300)));
    if !is_refused && accepted.is_none() {
        return;
    }

    for unknown in all {
        let named = route.resolve(asked).find(|model| match unknown {
            Unknown::Model(name) => model.target.is_named(&model.sent, name),
            Unknown::Tier(_) | Unknown::Tool(_) | Unknown::Usage(_) => false,
        });
        let is_own_model = named.is_some();
        let target = accepted.map(|attempt| &*attempt.candidate.target);
        let Some(target) = target.or_else(|| Some(named.or_else(|| route.resolve(asked).next())?.target)) else {
            continue;
        };

        let could_estimate = is_own_model && !target.config.estimates_prices && target.funding != Funding::Lent;
        route.note_unknown(Sighting {
            unknown: unknown.clone(),
            provider: target.provider.to_string(),
            asked: asked.to_string(),
            callers: vec![caller.to_owned()],
            is_estimated: meter.cost.is_some(),
            lacks_setting: is_refused && could_estimate,
            is_unbounded: is_refused && !could_estimate,
        });
    }
}
