//! The routes and betas that a provider is passed, and how rules see a call that may use any of its models.

use std::sync::Arc;

use octelium_api::{core::service::spec::config::Llm, llm::passed};
use octelium_policy::{Asked, Context, EvalError, Policy, ServiceView, Value};

use super::{Models, Target};
use crate::router::Route;

/// What a provider gets although the gateway doesn't know it.
pub struct Passed {
    /// Its `passRoutes`.
    pub routes: Box<[passed::Route]>,
    /// Its `passBetas`.
    pub betas: Box<[String]>,
}

/// The `passRoutes` of a block. One that a later release controls itself is left out.
pub(super) fn routes(block: &Llm) -> impl Iterator<Item = passed::Route> {
    block.pass_routes.iter().filter_map(|route| route.parse().ok())
}

impl Passed {
    pub(in crate::router) fn compile(block: &Llm) -> Option<Box<Self>> {
        let has_any = !block.pass_routes.is_empty() || !block.pass_betas.is_empty();
        has_any.then(|| Box::new(Self { routes: routes(block).collect(), betas: block.pass_betas.clone().into() }))
    }
}

impl Target {
    /// Whether its provider is passed this escaped path.
    pub fn passes(&self, method: &str, path: &str) -> bool {
        self.config.passed.iter().flat_map(|it| &it.routes).any(|route| route.find(method, path).is_some())
    }
}

/// A Service as rules see it for a call that may use any model at a target's provider.
pub struct AnyModel<'a> {
    /// The Service.
    pub route: &'a Route,
    /// The models of the call's configuration.
    pub models: &'a Models,
    /// That target.
    pub target: &'a Target,
}

impl AnyModel<'_> {
    /// Whether a limit on these names may be a limit on one of the provider's models.
    pub fn may_be_among(&self, names: &[String]) -> bool {
        names.iter().any(|name| {
            let is_spelled = name.split_once('/').is_some_and(|(prefix, _)| {
                self.models.resolve(name).next().is_some_and(|first| *first.target.provider == *prefix)
            });
            // Only a provider's prefix rules the others out. Any of them may have a model of a bare name.
            !is_spelled || self.models.resolve(name).any(|model| self.shares_provider(model.target))
        })
    }

    pub(super) fn shares_provider(&self, other: &Target) -> bool {
        other.provider == self.target.provider || other.account == self.target.account
    }
}

impl ServiceView for AnyModel<'_> {
    fn policies(&self) -> &[Arc<Policy>] {
        &self.route.policies
    }

    fn has_egress(&self) -> bool {
        self.route.has_egress()
    }

    fn opens(&self, field: &str, model: &str) -> bool {
        self.route.opens(field, model)
    }

    fn closes(&self, field: &str, model: &str, context: &Context<'_>) -> Result<bool, EvalError> {
        let is_guarded = self.route.model_allows().is_some_and(|allows| allows.guards_any(field, self));
        Ok(is_guarded || self.route.closes(field, model, context)?)
    }

    fn provider_models(&self, model: &str) -> Value {
        self.route.provider_models(model)
    }

    fn lists(&self, names: &[String], asked: Asked<'_>) -> bool {
        match asked {
            Asked::Model(..) => self.may_be_among(names),
            Asked::Tool(_) | Asked::Server(_) | Asked::Path(_) => self.route.lists(names, asked),
        }
    }
}
