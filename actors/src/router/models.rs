//! The models of a configuration, compiled: which targets serve a name, and which budgets a request passes.

mod cache;
mod compile;
mod health;
mod prices;
mod token_limit;

use std::{collections::HashMap, sync::Arc, time::Duration};

use octelium_api::core::service::spec::config::llm::{Limits, Unsupported, model_route::Choose};
use octelium_llm::{Cause, Endpoint, Protocol, price::Price};
use octelium_policy::{Condition, Expression, Reads};

pub(super) use self::compile::{Compiler, service};
pub use self::{
    cache::Cache,
    health::{Averages, Health, List},
    prices::{PriceConfig, Source},
    token_limit::{OUTPUT_DEFAULT, TokenLimit},
};
use super::{Choice, EffectiveConfig, Route, guards::Guard};

/// What holds for all requests to models at a Service, before a configuration is chosen.
pub struct LlmService {
    /// The only protocol that callers may speak, if there is such a one.
    pub protocol: Option<Protocol>,
    /// Whether all other paths are refused. Otherwise they are plain HTTP.
    pub is_exclusive: bool,
    /// Sizes have their defaults. The other limits are off where they are 0.
    pub limits: Limits,
    /// The further routes that `passThrough` opens.
    pub passed: Box<[Endpoint]>,
    /// The operator's table of prices.
    pub prices: Option<Arc<PriceConfig>>,
}

/// The `llm` block of a configuration.
pub struct Models {
    /// In the order in which they are written. Without `models`, there is one `*` for the configuration's own upstream.
    pub routes: Box<[Arc<ModelRoute>]>,
    /// Whether there are no `models`.
    pub has_own_upstream: bool,
    /// The places in `routes`, by name.
    exact: HashMap<Arc<str>, usize>,
    /// Those of the names with a `*`, the longest first.
    wildcards: Box<[usize]>,
    /// Its budgets.
    pub limits: Box<[Arc<TokenLimit>]>,
    /// Its caches, of which a request uses the first that applies.
    pub caches: Box<[Arc<Cache>]>,
    /// What happens to parameters that a translation can't carry.
    pub unsupported: Unsupported,
    /// Its guards.
    pub guards: Box<[Arc<Guard>]>,
    /// Its shadow budgets.
    pub shadow_limits: Box<[Arc<TokenLimit>]>,
    /// Its shadow guards.
    pub shadow_guards: Box<[Arc<Guard>]>,
    /// How long a stream may be silent before it gets a comment.
    pub keep_alive: Option<Duration>,
    /// Whether providers get a pseudonym of the User.
    pub has_pseudonyms: bool,
    /// What its expressions read, and those of its targets' configurations.
    pub reads: Reads,
}

/// A name that callers ask for.
pub struct ModelRoute {
    /// As it is written.
    pub name: Arc<str>,
    /// Who serves it.
    pub targets: Box<[Arc<Target>]>,
    /// Which target comes first.
    pub choose: Choose,
    /// After which failures the next target is tried.
    pub fallback_on: Box<[Cause]>,
    /// The limit for one attempt's first content.
    pub first_token_timeout: Option<Duration>,
    /// The limit for all attempts and the response.
    pub timeout: Duration,
    /// How many targets are tried.
    pub attempts_max: usize,
    /// Makes the text by which requests stay with one target.
    pub sticky_to: Option<Expression>,
    /// What its recent requests needed.
    pub averages: Arc<Averages>,
}

/// A model at a provider.
pub struct Target {
    /// The parts of its configuration that make and send a request.
    pub config: Arc<EffectiveConfig>,
    /// What it speaks.
    pub protocol: Protocol,
    /// Whether it lacks `/v1/responses`.
    pub is_chat_only: bool,
    /// Whether it is on Google's Vertex AI.
    pub is_vertex: bool,
    /// The path of its URL, without a slash at the end.
    pub base: Box<str>,
    /// Its name of the model.
    pub model: ModelName,
    /// Its share with [`Choose::Weight`].
    pub weight: u32,
    /// The price that is written in it.
    written_price: Option<Arc<Price>>,
    /// For which requests it may be chosen.
    pub condition: Option<Condition>,
    /// The maximum for a request that names none.
    pub output_default: Option<u64>,
    /// The most output that it is asked for.
    pub output_max: Option<u64>,
    /// How it is doing on this node.
    pub health: Arc<Health>,
}

/// What a provider is asked for.
pub enum ModelName {
    /// What the caller asked for.
    Asked,
    /// This.
    Fixed(Arc<str>),
    /// What an expression makes; if that is empty, what the caller asked for.
    Eval(Box<Expression>),
}

impl LlmService {
    /// Whether it has this route, in whichever protocol.
    pub fn serves(&self, endpoint: Endpoint) -> bool {
        !endpoint.is_passed() || self.passed.contains(&endpoint)
    }

    /// `limits.maxOutputTokens`. It is also the maximum of a request that names none.
    pub fn output_max(&self) -> Option<u64> {
        Some(self.limits.max_output_tokens).filter(|max| *max > 0)
    }
}

impl Models {
    /// The entry for a model: the exact one, or else the longest wildcard.
    pub fn find(&self, model: &str) -> Option<&Arc<ModelRoute>> {
        let matches = |index: &&usize| self.routes[**index].prefix().is_some_and(|prefix| model.starts_with(prefix));
        self.exact.get(model).or_else(|| self.wildcards.iter().find(matches)).map(|index| &self.routes[*index])
    }
}

impl ModelRoute {
    /// What stands before the `*`, if its name has one.
    pub fn prefix(&self) -> Option<&str> {
        self.name.strip_suffix('*')
    }
}

impl Target {
    /// The provider's host; empty while its container isn't ready.
    pub fn host(&self) -> &str {
        self.config.upstream.as_ref().map_or("", |upstream| &upstream.host)
    }

    /// Its name for the model that was asked for, as far as that is known without a request.
    pub fn model_for<'a>(&'a self, asked: &'a str) -> &'a str {
        if let ModelName::Fixed(name) = &self.model { name } else { asked }
    }
}

impl Route {
    /// The default configuration, and each that a rule names.
    pub fn configs(&self) -> impl Iterator<Item = &Arc<EffectiveConfig>> {
        let named = self.rules.iter().filter_map(|rule| match &rule.choice {
            Choice::Named(config) => config.as_ref(),
            Choice::Generated(_) => None,
        });
        self.config.iter().chain(named)
    }

    /// The models of those configurations.
    pub fn models(&self) -> impl Iterator<Item = &Arc<Models>> {
        self.configs().filter_map(|config| config.models.as_ref())
    }
}
