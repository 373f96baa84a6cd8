//! Compiles and evaluates the conditions of IdentityProviders and Authenticators.

use std::sync::Arc;

use moka::{policy::EvictionPolicy, sync::Cache};
use octelium_api::core::Condition;
use octelium_policy::{LoginCondition, Value};
use prost::{Message, Name};

use crate::change::clock::Now;

/// The most compiled conditions.
const KNOWN_MAX: u64 = 4096;

/// Compiled conditions, by the type of their `ctx` and their encoding.
pub(super) struct Rules(Cache<Source, Arc<LoginCondition>>);

type Source = (&'static str, Vec<u8>);

impl Default for Rules {
    fn default() -> Self {
        Self(Cache::builder().max_capacity(KNOWN_MAX).eviction_policy(EvictionPolicy::lru()).build())
    }
}

impl Rules {
    /// Whether a condition holds for `ctx`, which has the members of `M`. The error says why it failed.
    pub fn holds<M: Name>(&self, condition: Option<&Condition>, ctx: &Value, now: Now) -> Result<bool, String> {
        let condition = condition.ok_or("it has no condition")?;
        let source = (M::NAME, condition.encode_to_vec());
        let compile = || LoginCondition::compile::<M>(condition, "").ok().map(Arc::new);
        let compiled = self.0.optionally_get_with(source, compile).ok_or("it doesn't compile")?;
        compiled.holds(ctx, now.unix_nanos()).map_err(|error| error.to_string())
    }

    /// The position of the first rule that holds. A rule is a condition, and whether it counts if that fails: one that
    /// restricts does.
    pub fn first<'r, M: Name>(
        &self,
        rules: impl IntoIterator<Item = (Option<&'r Condition>, bool)>,
        ctx: &Value,
        now: Now,
    ) -> Option<usize> {
        rules.into_iter().position(|(condition, restricts)| self.holds::<M>(condition, ctx, now).unwrap_or(restricts))
    }
}
