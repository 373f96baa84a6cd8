//! The plugin `semanticCache`, compiled. It matches requests exactly.

use std::{sync::Arc, time::Duration};

use octelium_api::{
    core::service::spec::config::llm::{
        Plugin,
        plugin::{SemanticCache, semantic_cache::scope},
    },
    duration,
    validate::Violation,
};
use octelium_plugins::rate_limit::Key;
use octelium_policy::{Condition, Expression, Reads};

use super::compile::violations;

/// A cache of a model's responses.
pub struct Cache {
    /// The plugin's name.
    pub name: Arc<str>,
    /// For which requests.
    pub condition: Condition,
    /// Whose requests share responses; `None`: everybody's.
    pub scope: Option<Key>,
    /// How long a response is kept.
    pub ttl: Duration,
    /// The largest one that is.
    pub bytes_max: usize,
    /// Whether responses get `X-Cache`.
    pub uses_x_cache: bool,
}

impl Cache {
    /// `path` is that of the plugin.
    pub(super) fn compile(plugin: &Plugin, block: &SemanticCache, path: &str) -> Result<Self, Vec<Violation>> {
        let condition =
            Condition::compile_choice(&plugin.condition.clone().unwrap_or_default(), &format!("{path}.condition"));
        let scope = match block.scope.as_ref().and_then(|scope| scope.r#type.as_ref()) {
            None | Some(scope::Type::PerUser(_)) => Some(Key::User),
            Some(scope::Type::PerSession(_)) => Some(Key::Session),
            Some(scope::Type::Shared(_)) => None,
            Some(scope::Type::Eval(text)) => {
                let expression = Expression::compile_text(text, &format!("{path}.semanticCache.scope.eval"));
                Some(Key::Eval(Box::new(expression.map_err(violations)?)))
            }
        };
        Ok(Self {
            name: plugin.name.as_str().into(),
            condition: condition.map_err(violations)?,
            scope,
            ttl: block.ttl.as_ref().and_then(duration::to_std).unwrap_or(Duration::from_secs(600)),
            bytes_max: if block.max_size == 0 { 1 << 20 } else { block.max_size as usize },
            uses_x_cache: block.use_x_cache_header,
        })
    }

    pub(super) fn reads(&self) -> Reads {
        self.condition.reads() | self.scope.as_ref().map(Key::reads).unwrap_or_default()
    }
}
