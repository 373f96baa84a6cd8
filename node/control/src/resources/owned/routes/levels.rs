//! Sets with fields that an older node can't store. They wait for the end of an upgrade, and keep no other set waiting.

use std::sync::Arc;

use octelium_api::{
    Object,
    core::service::{Spec, spec::config::Type},
    level::Level,
    route,
};
use octelium_consensus::{Error, State, spawn::spawn_blocking};

use super::{Checker, Form, Pending, Refusal};
use crate::change::{draft::Draft, store::Store, upgrade};

/// Gives such sets [`Refusal::Unavailable`], and a form that can be stored.
pub(super) async fn hold_back(
    store: &Store,
    checker: &Arc<Checker>,
    mut sets: Vec<Pending>,
) -> Result<Vec<Pending>, Refusal> {
    let (state, checker) = (store.state(), checker.clone());
    if state.level() >= Level::INGRESS || sets.iter().all(|set| new_feature(set, &state).is_none()) {
        return Ok(sets);
    }
    let reason = match store.replica.check_level(Level::INGRESS).await {
        Ok(()) => return Ok(sets),
        Err(Error::Members { reason }) => reason,
        Err(error) => return Err(Refusal::Unavailable(error.to_string())),
    };
    let holding = spawn_blocking(move || {
        for set in &mut sets {
            let Some(feature) = new_feature(set, &state) else { continue };
            let refusal = Refusal::Unavailable(format!("{reason}; upgrade all nodes before you use {feature}"));
            set.refusal = Some(refusal.clone());
            if set.drafts.iter().any(|draft| may_be_stricter(draft, &state)) {
                set.fall_back(refusal, &checker, &state);
            }
            if new_feature(set, &state).is_some() {
                (set.form, set.drafts) = (Form::Unchanged, Vec::new());
            }
        }
        sets
    });
    holding.await.map_err(|_| Refusal::Unavailable("the check was interrupted".to_owned()))
}

fn new_feature(set: &Pending, state: &State) -> Option<String> {
    let mut needed = set.drafts.iter().filter_map(|draft| upgrade::of_object(state, &draft.object));
    needed.find(|(level, _)| *level >= Level::INGRESS).map(|(_, feature)| feature)
}

/// Whether it is a route that differs from the stored one in its requests, or in who may send them.
fn may_be_stricter(draft: &Draft, state: &State) -> bool {
    let stored = state.by_name(draft.object.kind(), draft.object.name());
    route::of(&draft.object).is_some() && stored.is_none_or(|stored| access(&stored.object) != access(&draft.object))
}

fn access(object: &Object) -> Option<impl PartialEq + use<>> {
    let Object::Service(service) = object else { return None };
    let mut spec = service.spec.clone()?;
    let rules = spec.route.iter_mut().flat_map(|route| &mut route.rules);
    rules.for_each(|rule| rule.backends.retain(|backend| !backend.error.is_empty()));
    let plugins = match spec.config.take().and_then(|config| config.r#type) {
        Some(Type::Http(http)) => http.plugins,
        _ => Vec::new(),
    };
    Some((Spec { dynamic_config: None, ..spec }, plugins))
}
