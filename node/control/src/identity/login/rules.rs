//! Compiles and evaluates the conditions of IdentityProviders and Authenticators.

use std::{collections::HashMap, sync::Arc};

use octelium_api::core::Condition;
use octelium_policy::{LoginCondition, Value};
use parking_lot::Mutex;
use prost::{Message, Name};

use crate::change::clock::Now;

/// The most compiled conditions. A full cache is emptied.
const KNOWN_MAX: usize = 4096;

/// Compiled conditions, by the type of their `ctx` and their encoding.
#[derive(Default)]
pub(super) struct Rules(Mutex<HashMap<Source, Arc<LoginCondition>>>);

type Source = (&'static str, Vec<u8>);

impl Rules {
    /// Whether a condition holds for `ctx`, which has the members of `M`. The error says why it failed.
    pub fn holds<M: Name>(&self, condition: Option<&Condition>, ctx: &Value, now: Now) -> Result<bool, String> {
        let condition = condition.ok_or("it has no condition")?;
        let source = (M::NAME, condition.encode_to_vec());
        let known = self.0.lock().get(&source).cloned();
        let compiled = match known {
            Some(compiled) => compiled,
            None => {
                let compiled = Arc::new(LoginCondition::compile::<M>(condition, "").map_err(|_| "it doesn't compile")?);
                let mut known = self.0.lock();
                if known.len() >= KNOWN_MAX {
                    known.clear();
                }
                known.insert(source, compiled.clone());
                compiled
            }
        };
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
