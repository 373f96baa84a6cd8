//! The models of a configuration, compiled: which targets serve a name, and which budgets a request passes.

mod allow;
pub mod amend;
mod bare_name;
pub mod budget;
mod cache;
mod compile;
pub mod conversation;
mod cooling;
mod health;
mod identity;
mod lent;
mod passed;
mod prefixes;
pub(super) mod prices;
mod provider;
mod queue;
pub mod retirement;
mod streak;
pub mod tables;
mod token_limit;
mod unknowns;

use std::{
    borrow::Cow,
    collections::HashSet,
    sync::{Arc, OnceLock},
    time::Duration,
};

use octelium_api::core::service::spec::config::llm::{
    Limits, Unsupported,
    model_route::{self, Choose},
};
use octelium_llm::{
    Cause, Endpoint, Overrides, Protocol, catalog,
    model::{Description, Site},
    price::Price,
};
use octelium_policy::{Condition, Expression, Reads};

pub(super) use self::compile::{Compiler, service};
pub use self::{
    allow::{Allows, Overlap},
    bare_name::{BareName, Candidates},
    cache::Cache,
    health::{Averages, Health, List, Outage},
    identity::Resolved,
    lent::{ClusterTargets, Funding},
    passed::{AnyModel, Passed},
    prefixes::{CachedPrefix, Prefixes},
    prices::Unpriced,
    provider::Api,
    queue::Queue,
    token_limit::{OUTPUT_DEFAULT, TokenLimit, series},
    unknowns::{CALLERS_MAX, Sighting, Unknowns},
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
    /// The `passRoutes` of all its providers.
    pub passed_routes: Box<[octelium_api::llm::passed::Route]>,
    /// The request header that names the end user.
    pub end_user_header: Option<http::HeaderName>,
    /// Whether callers may speak LiteLLM's dialect.
    pub has_dialect: bool,
    /// Whether providers' own IDs are refused.
    pub refuses_raw_ids: bool,
    /// Whether prompts and answers are kept.
    pub records_content: bool,
    /// For how long they are also kept on disk.
    pub keep_content: Option<Duration>,
    /// Whether spans get them.
    pub exports_content: bool,
    /// Whether any configuration has `models`. Otherwise the Service's upstream is the provider.
    pub has_models: bool,
    /// Whether any configuration has `fromCaller`.
    pub takes_own_accounts: bool,
    /// The operator's tables of prices.
    pub prices: tables::Prices,
    /// Who may use its providers and models.
    pub allows: Allows,
    /// What its calls have used that has no price.
    pub unknowns: Arc<Unknowns>,
}

/// The `llm` block of a configuration.
pub struct Models {
    /// In the order in which they are written. Without `models`, there is one `*` for the configuration's own upstream.
    pub routes: Box<[Arc<ModelRoute>]>,
    /// Whether there are no `models`.
    pub has_own_upstream: bool,
    /// The places in `routes`, by name.
    exact: hashbrown::HashMap<Arc<str>, usize>,
    /// Those of the names with a `*`, the longest first.
    wildcards: Box<[usize]>,
    /// The [`identity::key`] of each one's first target.
    first_choices: HashSet<String>,
    /// Its budgets.
    pub limits: Box<[Arc<TokenLimit>]>,
    /// Its caches, of which a request uses the first that applies.
    pub caches: Box<[Arc<Cache>]>,
    /// What happens to parameters that a translation can't carry.
    pub unsupported: Unsupported,
    /// Its guards.
    pub guards: Box<[Arc<Guard>]>,
    /// What it changes in requests.
    pub amendments: amend::Amendments,
    /// Its shadow budgets.
    pub shadow_limits: Box<[Arc<TokenLimit>]>,
    /// Its shadow guards.
    pub shadow_guards: Box<[Arc<Guard>]>,
    /// How long a stream may be silent before it gets a comment.
    pub keep_alive: Option<Duration>,
    /// How its calls wait for a slot.
    pub queue: Queue,
    /// Whether providers get a pseudonym of the User.
    pub has_pseudonyms: bool,
    /// Whether conversations get cache marks, and stay with one target.
    pub caches_automatically: bool,
    /// What its expressions read, and those of its targets' configurations.
    pub reads: Reads,
}

/// A name that callers ask for.
pub struct ModelRoute {
    /// As it is written.
    pub name: Arc<str>,
    /// Whether it has its own `allow`.
    pub has_allow: bool,
    /// Who serves it.
    pub targets: Box<[Arc<Target>]>,
    /// Which target comes first.
    pub choose: Choose,
    /// After which failures the next target is tried.
    pub fallback_on: Box<[Cause]>,
    /// After which statuses it is tried too.
    pub fallback_on_status: Box<[u32]>,
    /// After which texts in an error, in lower case.
    pub fallback_on_text: Box<[String]>,
    /// The limit for one attempt's first content.
    pub first_token_timeout: Option<Duration>,
    /// The limit for all attempts and the response.
    pub timeout: Option<Duration>,
    /// How many targets are tried.
    pub attempts_max: usize,
    /// How often a call is repeated: at the primary targets together, and at each standby.
    pub retries: u32,
    /// Makes the text by which requests stay with one target.
    pub sticky_to: Option<Expression>,
    /// What its recent requests needed.
    pub averages: Arc<Averages>,
}

/// A model at a provider.
pub struct Target {
    /// The parts of its configuration that make and send a request.
    pub config: Arc<EffectiveConfig>,
    /// The name of its provider, from which its configuration may inherit.
    pub provider: Box<str>,
    /// Its provider's entry in the catalog.
    pub known: Option<&'static catalog::Provider>,
    /// Equal for targets with the same upstream, credential and header rules.
    pub account: u64,
    /// Whose that account is.
    pub funding: Funding,
    /// Its usual API.
    pub api: Api,
    /// Those of the models whose names fit these patterns.
    families: Box<[(&'static str, Api)]>,
    /// Whether it lacks `/v1/responses`.
    pub is_chat_only: bool,
    /// Whether it is on Google's Vertex AI.
    pub is_vertex: bool,
    /// Its name of the model.
    pub model: ModelName,
    /// Whether that is the same for all requests.
    pub has_one_model: bool,
    /// The catalog's name of the model, if that differs.
    pub base_model: Option<Box<str>>,
    /// Azure's `api-version`, unless it is called through the v1 API.
    pub api_version: Option<Box<str>>,
    /// Which of its provider's APIs the operator has chosen.
    pub chosen_api: model_route::Api,
    /// Whether it takes Chat's `reasoning_effort`, if the operator has said so.
    pub takes_effort: Option<bool>,
    /// Equal for targets that share their attempts; 0 for none.
    pub pool: u32,
    /// What replaces its model's `retries`.
    pub retries: Option<u32>,
    /// What replaces both after some causes.
    pub retries_after: Box<[(Cause, u32)]>,
    /// The only causes after which it is tried; empty for any.
    pub standby_for: Box<[Cause]>,
    /// Its `omit` and `defaults`.
    pub overrides: Overrides,
    /// Whether it comes after the other targets.
    pub is_standby: bool,
    /// How many calls its configuration gets at once, over the cluster; 0 for no limit.
    pub max_concurrent: u32,
    /// Its share with [`Choose::Weight`].
    pub weight: u32,
    /// The price that is written in it.
    written_price: Option<Arc<Price>>,
    /// Where its models are served.
    pub site: Site,
    /// The first names that were looked up. With one model, they are the name that is sent and the one in responses.
    described: [OnceLock<(Box<str>, Description)>; 2],
    described_lent: lent::LentDescriptions,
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
    /// What the route's `*` has matched, between two texts.
    Matched {
        /// The length of what stands before the `*` in the route's name.
        prefix_bytes: usize,
        /// What stands before and after the `*` in the target's `model`.
        around: [Box<str>; 2],
    },
    /// What an expression makes; if that is empty, what the caller asked for.
    Eval(Box<Expression>),
}

impl LlmService {
    /// Whether it has this route, in whichever protocol.
    pub fn serves(&self, endpoint: Endpoint) -> bool {
        match endpoint {
            Endpoint::Files if self.passed.contains(&Endpoint::Batches) => true,
            Endpoint::Batches => self.passed.contains(&Endpoint::Batches),
            Endpoint::Files | Endpoint::GeminiFiles | Endpoint::GeminiUpload => self.passed.contains(&Endpoint::Files),
            Endpoint::Containers | Endpoint::NewContainer => self.passed.contains(&Endpoint::Containers),
            Endpoint::Caches | Endpoint::NewCache | Endpoint::CacheLifetime => self.passed.contains(&Endpoint::Caches),
            Endpoint::Realtime | Endpoint::ClientSecret => self.passed.contains(&Endpoint::Realtime),
            _ => !endpoint.is_passed() || self.passed.contains(&endpoint),
        }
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

    /// Whether it restricts or changes calls by settings of its own, apart from its price.
    pub fn has_settings(&self) -> bool {
        self.condition.is_some()
            || self.output_max.is_some()
            || self.base_model.is_some()
            || self.api_version.is_some()
            || self.takes_effort.is_some()
            || self.chosen_api != model_route::Api::Unset
            || self.overrides != Overrides::default()
    }

    /// Its name for the model that was asked for, as far as that is known without a request.
    pub fn model_for<'a>(&'a self, asked: &'a str) -> Cow<'a, str> {
        match &self.model {
            ModelName::Fixed(name) => Cow::Borrowed(name),
            ModelName::Matched { prefix_bytes, around: [before, after] } => {
                Cow::Borrowed(&**before) + asked.get(*prefix_bytes..).unwrap_or_default() + &**after
            }
            ModelName::Asked | ModelName::Eval(_) => Cow::Borrowed(asked),
        }
    }

    /// The name by which callers of `route` reach one of its provider's models.
    pub fn asked_for(&self, route: &ModelRoute, model: &str) -> Option<String> {
        let rest = match &self.model {
            ModelName::Matched { around: [before, after], .. } => model.strip_prefix(&**before)?.strip_suffix(&**after),
            _ => model.strip_prefix(route.prefix()?),
        };
        Some([route.prefix()?, rest?].concat())
    }

    /// The API that serves a model, by the provider's name for that.
    pub fn api_for(&self, model: &str) -> &Api {
        let model = self.base_model.as_deref().unwrap_or(model);
        self.families.iter().find(|(pattern, _)| catalog::matches(pattern, model)).map_or(&self.api, |(_, api)| api)
    }
}

impl Route {
    /// The default configuration, and each that a rule or a backend names.
    pub fn configs(&self) -> impl Iterator<Item = &Arc<EffectiveConfig>> {
        let named = self.rules.iter().filter_map(|rule| match &rule.choice {
            Choice::Named(config) => config.as_ref(),
            Choice::Generated(_) => None,
        });
        self.config.iter().chain(named).chain(self.routing.iter().flat_map(|routing| routing.configs()))
    }

    /// The models of those configurations.
    pub fn models(&self) -> impl Iterator<Item = &Arc<Models>> {
        self.configs().filter_map(|config| config.models.as_ref())
    }
}
