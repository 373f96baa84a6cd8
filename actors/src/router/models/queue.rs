//! `llm.queue`, `llm.callers` and the targets' `maxConcurrent`, compiled.

use std::{collections::HashMap, time::Duration};

use octelium_api::{
    config,
    core::service::{Spec, spec::config::Llm},
    duration, llm,
    validate::Violation,
};
use octelium_plugins::rate_limit::Key;
use octelium_policy::{Expression, Reads};

use super::compile::violations;

/// How calls wait for a slot.
pub struct Queue {
    /// How many may wait for one configuration.
    pub size: u32,
    /// And for how long.
    pub timeout: Duration,
    /// Gives a call's priority.
    pub priority: Option<Expression>,
    /// Whose calls count as one caller's.
    pub caller: Key,
    /// How many slots a caller may hold; 0 for no limit.
    pub caller_max: u32,
}

impl Default for Queue {
    fn default() -> Self {
        Self { size: 256, timeout: Duration::from_secs(60), priority: None, caller: Key::User, caller_max: 0 }
    }
}

impl Queue {
    pub(super) fn compile(spec: &Spec, block: &Llm, path: &str) -> Result<Self, Vec<Violation>> {
        let mut queue = Self::default();
        // Configurations share their targets' queues, so the Service has one size.
        let sizes = config::all(spec).filter_map(|(_, config)| llm::block(config)?.queue.as_ref()?.size);
        queue.size = sizes.max().unwrap_or(queue.size);
        if let Some(written) = &block.queue {
            queue.timeout = written.timeout.as_ref().and_then(duration::to_std).unwrap_or(queue.timeout);
            if !written.priority.is_empty() {
                let priority = Expression::compile_integer(&written.priority, &format!("{path}.queue.priority"));
                queue.priority = Some(priority.map_err(violations)?);
            }
        }
        if let Some(callers) = &block.callers {
            queue.caller_max = callers.max_concurrent;
            if callers.key.is_some() {
                queue.caller = Key::compile(callers.key.as_ref(), &format!("{path}.callers"))?;
            }
        }
        Ok(queue)
    }

    pub(super) fn reads(&self) -> Reads {
        self.caller.reads() | self.priority.as_ref().map(Expression::reads).unwrap_or_default()
    }
}

/// The slots of each configuration that has a limit.
pub(super) fn limits(spec: &Spec) -> HashMap<&str, u32> {
    let models = config::all(spec).filter_map(|(_, config)| llm::block(config)).flat_map(|block| &block.models);
    let limited = models.flat_map(|model| &model.targets).filter(|target| target.max_concurrent > 0);
    limited.map(|target| (&*target.config, target.max_concurrent)).collect()
}
