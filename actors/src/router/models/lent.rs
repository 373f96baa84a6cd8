//! A team that calls a provider with a lent Secret spends the cluster's money, so the cluster's prices count.

use std::{
    cmp::Reverse,
    collections::HashMap,
    sync::{Arc, Weak},
};

use arc_swap::ArcSwapOption;
use octelium_api::{
    Kind,
    core::{
        Service,
        service::{Spec, spec::Config},
    },
    name, validate,
};
use octelium_llm::model::{Description, Source, Tables};

use super::{ModelName, ModelRoute, Target, tables::Prices};
use crate::router::Route;

/// Whose account at the provider a target uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Funding {
    /// The cluster's, at one of its own Services.
    Cluster,
    /// The cluster's, at a team's Service.
    Lent,
    /// The team's own, at prices that it chooses.
    Team,
}

impl Funding {
    /// That of a team's configuration, in which any Secret of the cluster is a lent one.
    pub(super) fn in_team(config: &Config) -> Self {
        let spec = Some(Spec { config: Some(config.clone()), ..Spec::default() });
        let references = validate::references(&Service { spec, ..Service::default() }.into());
        let is_lent = references.iter().any(|it| it.kind == Kind::Secret && name::suffix(&it.name).is_none());
        if is_lent { Self::Lent } else { Self::Team }
    }
}

/// The targets of the cluster's own Services by their servers, the most specific model first.
#[derive(Default)]
pub struct ClusterTargets(HashMap<Vec<u8>, Vec<ClusterTarget>>);

struct ClusterTarget {
    route: Arc<Route>,
    model: Arc<ModelRoute>,
    target: Arc<Target>,
}

/// What was looked up for a lent target, which holds until the cluster's targets are replaced.
pub(super) struct LentDescription {
    among: Weak<ClusterTargets>,
    model: Box<str>,
    description: Description,
}

/// As [`Target::described`].
pub(super) type LentDescriptions = [ArcSwapOption<LentDescription>; 2];

impl ClusterTargets {
    pub(in crate::router) fn among<'a>(routes: impl Iterator<Item = &'a Arc<Route>>) -> Self {
        let mut all = HashMap::<_, Vec<_>>::new();
        for route in routes {
            for model in route.models().flat_map(|models| &models.routes) {
                // What a caller's own account costs says nothing of the cluster's.
                for target in model.targets.iter().filter(|target| !target.config.is_from_caller) {
                    let Some(upstream) = &target.config.upstream else { continue };
                    let one = ClusterTarget { route: route.clone(), model: model.clone(), target: target.clone() };
                    all.entry(upstream.authority.as_bytes().to_vec()).or_default().push(one);
                }
            }
        }
        for list in all.values_mut() {
            list.sort_by_cached_key(|it| {
                (!it.target.has_one_model, Reverse(it.model.name.len()), it.route.reference.name.clone())
            });
        }
        Self(all)
    }

    /// Those at the server of a lent target.
    fn beside(&self, lent: &Target) -> impl Iterator<Item = &ClusterTarget> {
        let all = lent.config.upstream.as_ref().and_then(|upstream| self.0.get(upstream.authority.as_bytes()));
        all.into_iter().flatten()
    }

    fn describe(&self, lent: &Target, model: &str) -> Option<Description> {
        self.beside(lent).find_map(|it| it.describe(model))
    }
}

impl ClusterTarget {
    /// Whether it serves the provider's model of this name.
    fn serves(&self, name: &str) -> bool {
        let Self { model, target, .. } = self;
        match matches!(target.model, ModelName::Fixed(_)) || model.prefix().is_none() {
            true => target.model_for(&model.name) == name,
            false => target.asked_for(model, name).is_some(),
        }
    }

    /// `None` unless it serves that model, and has a price for it.
    fn describe(&self, name: &str) -> Option<Description> {
        let service = self.route.llm.as_ref().filter(|_| self.serves(name))?;
        let Description { price, facts } = self.target.look_up(name, &service.prices);
        let (price, source) = price?;
        // Readers would take `Config` for the team's own.
        let source = if matches!(source, Source::Config) { Source::Written } else { source };
        Some(Description { price: Some((price, source)), facts })
    }
}

impl Target {
    /// [`Self::look_up`], cached for a lent target.
    pub(super) fn describe_lent(&self, model: &str, prices: &Prices) -> Description {
        let Some(targets) = prices.cluster_targets.get().map(|targets| targets.load()) else {
            return self.look_up(model, prices);
        };

        for slot in &self.described_lent {
            let known = slot.load();
            match known.as_deref().filter(|known| known.among.as_ptr() == Arc::as_ptr(&targets)) {
                Some(known) if *known.model == *model => return known.description.clone(),
                Some(_) => {}
                None => {
                    let description = self.look_up(model, prices);
                    let among = Arc::downgrade(&targets);
                    slot.store(Some(Arc::new(LentDescription {
                        among,
                        model: model.into(),
                        description: description.clone(),
                    })));
                    return description;
                }
            }
        }
        self.look_up(model, prices)
    }

    /// Whether it has a lent Secret, and the cluster's own target for this model has `estimatePrices`.
    pub fn lender_estimates(&self, model: &str, prices: &Prices) -> bool {
        let targets = prices.cluster_targets.get().filter(|_| self.funding == Funding::Lent);
        let estimates = |own: &ClusterTarget| own.target.config.estimates_prices && own.serves(model);
        targets.is_some_and(|targets| targets.load().beside(self).any(estimates))
    }

    /// What the cluster pays for a model with the Secret that it has lent to this target, if it knows.
    pub fn cluster_price(&self, model: &str, prices: &Prices) -> Option<Description> {
        if self.funding != Funding::Lent {
            return None;
        }
        prices.cluster_targets.get().and_then(|targets| targets.load().describe(self, model)).or_else(|| {
            let found = Tables { config: None, ..prices.tables().ok()? }.describe(&self.site, model);
            // That a server is free is only the team's word.
            (!matches!(found.price, None | Some((_, Source::SelfHosted)))).then_some(found)
        })
    }
}

impl ModelRoute {
    /// Whether a call may spend the cluster's money at a team's Service.
    pub fn has_lent_target(&self) -> bool {
        self.targets.iter().any(|target| target.funding == Funding::Lent)
    }
}
