//! The models that a caller can ask for, with their prices. It tells nothing of their targets.

use octelium_actors::router::{EffectiveConfig, Route, models::Target};
use octelium_api::control::{
    OfferedModel,
    offered_model::{Mode, Price},
};
use octelium_llm::{
    model::{self, Facts},
    price::{Kind, Options},
};

/// Looks up a name of a Service's list in the configuration that has served that list.
pub(crate) fn describe(route: &Route, config: Option<&EffectiveConfig>, name: String, now_unix: i64) -> OfferedModel {
    let found = config.and_then(|config| config.models.as_ref()?.find(&name));
    let unknown = OfferedModel { name, service: route.reference.name.clone(), ..OfferedModel::default() };
    let (Some(found), Some(service)) = (found, &route.llm) else { return unknown };

    let look_up = |target: &Target| -> (Option<Price>, Facts) {
        let found = target.look_up(&target.model_for(&unknown.name), &service.prices);
        let price = found.price.as_ref().map(|(price, _)| price.at(now_unix)).filter(|price| !price.is_by_unit());
        let price = price.map(|price| Price {
            input_micro_dollars: price.rate(Kind::Input, 1, Options::default()),
            output_micro_dollars: price.rate(Kind::Output, 1, Options::default()),
        });
        (price, found.facts)
    };
    let mut targets: Vec<_> = found.targets.iter().collect();
    targets.sort_by_key(|target| target.is_standby);
    let all: Vec<_> = targets.into_iter().map(|target| look_up(target)).collect();

    let (price, facts) = all.first().copied().unwrap_or_default();
    let mode = match facts.mode {
        model::Mode::Unknown => Mode::Unset,
        model::Mode::Chat => Mode::Chat,
        model::Mode::Embedding => Mode::Embedding,
        model::Mode::Other => Mode::Other,
    };
    let has_other_prices = all.iter().any(|(other, _)| *other != price);
    OfferedModel { mode: mode.into(), price, has_other_prices, context_tokens: facts.input_max, ..unknown }
}
