//! A task's budget, compiled to the limit that a Budget's total would have.

use std::sync::Arc;

use octelium_api::core::{budget::Spec, service::spec::config::llm::Plugin, session::status::Task};
use octelium_consensus::state::budgets::tasks::SHARED_AS;
use octelium_llm::price::parse_dollars;

use super::{TokenLimit, as_plugin};
use crate::budgets::{Budget, Period};

/// The limit of a task that has a budget. The key of its account is the task's ID.
pub fn of_task(task: &Task) -> Option<Arc<TokenLimit>> {
    if task.budget.is_empty() {
        return None;
    }
    let block = as_plugin("", &Spec { is_ceiling: task.is_ceiling, ..Spec::default() });
    let total = TokenLimit::compile(&Plugin::default(), &block, "").expect("the defaults of a Budget are valid");
    // Headers have it as a string of a structured field (RFC 9651 §3.3.3).
    let name = task.name.replace(|sign| !matches!(sign, ' '..='~') || matches!(sign, '"' | '\\'), "?");
    let budget = Budget {
        plugin: [SHARED_AS, &name].concat().into(),
        shared_as: Some(SHARED_AS.into()),
        // An amount that can't be read pays for nothing.
        limit: parse_dollars(&task.budget).unwrap_or(0),
        period: Period::Task,
        ..total.budget
    };
    Some(Arc::new(TokenLimit { budget, ..total }))
}

/// The name of the task, if a limit with this name is a task's.
pub fn task_name(plugin: &str) -> Option<&str> {
    plugin.strip_prefix(SHARED_AS)
}
