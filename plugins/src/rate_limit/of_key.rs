//! The rate limit of an API key. It is no plugin of a Service, but callers and operators meet it as one.

use std::fmt;

use octelium_api::long_form::rate_limit::parse;
use octelium_http::Rejection;

use super::RateLimit;
use crate::{Effects, Phase, Settings, Source, Spent, compile::POST_AUTH_RANK, step::PluginType};

/// A key's `rateLimit`, compiled.
pub struct KeyLimit {
    /// It is strict.
    pub limit: RateLimit,
    /// What all requests with the key are counted by.
    pub key: String,
}

impl KeyLimit {
    /// What headers and lists of counters call it.
    pub const NAME: &'static str = "key-rate-limit";

    /// `uid` is that of the Credential, which outlasts its tokens. `None` if `rate` is none.
    pub fn new(uid: &str, rate: &str) -> Option<Self> {
        let source = Source { name: Self::NAME, path: "spec.rateLimit", phase: Phase::PostAuth, is_shadow: false };
        let limit = RateLimit::compile(&parse(rate).ok()?, source).ok()?;
        let cause = format!("the key's own `rateLimit` of {rate} is reached");
        Some(Self { limit: RateLimit { is_of_key: true, cause, ..limit }, key: format!("key:{uid}") })
    }

    /// Keeps what a request has got, between the two phases. So a cache doesn't store the headers.
    ///
    /// # Errors
    /// The refusal, if it has got nothing.
    pub fn enforce(&self, spent: Spent, effects: &mut Effects) -> Result<(), Rejection> {
        let passed = self.limit.enforce(spent, effects, Settings { rank: POST_AUTH_RANK - 1, ..Settings::default() });
        passed.inspect_err(|_| effects.ended_by = Some(self.limit.name.clone()))
    }
}

impl PartialEq for KeyLimit {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key && self.limit.limit == other.limit.limit && self.limit.window == other.limit.window
    }
}

impl Eq for KeyLimit {}

impl fmt::Debug for KeyLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {:?} for {}", self.limit.limit, self.limit.window, self.key)
    }
}
