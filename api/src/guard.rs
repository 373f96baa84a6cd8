//! The plugins `guardrail` of `llm` and `mcp` blocks, which differ only in their scopes. Services are in their
//! [long form](crate::long_form) here.

use crate::{
    core::{
        Condition,
        service::spec::{
            Config,
            config::{
                http::plugin::Phase,
                llm::{
                    self as models,
                    plugin::guardrail::{External, Leg, Pattern},
                },
                mcp as tools,
            },
        },
    },
    llm, mcp,
};

/// A plugin `guardrail`.
#[derive(Debug)]
pub struct Guard<'a> {
    /// Where the plugin stands in its configuration, like `http.llm.plugins[0]`.
    pub path: String,
    /// The plugin's name.
    pub name: &'a str,
    /// Whether it is skipped.
    pub is_disabled: bool,
    /// Whether it only records what it would do.
    pub is_shadow: bool,
    /// When it runs.
    pub phase: Phase,
    /// For which requests it runs.
    pub condition: Option<&'a Condition>,
    /// What it inspects.
    pub leg: Leg,
    /// The names of its scopes.
    pub scopes: Vec<&'static str>,
    /// What it looks for.
    pub patterns: &'a [Pattern],
    /// What a refused caller is told.
    pub deny_message: &'a str,
    /// Its moderation service.
    pub external: Option<&'a External>,
}

/// Reads the guards of either kind of block. The two kinds of plugins have the same members, but no trait in common.
macro_rules! guards {
    ($block:expr, $name:literal, $kind:path) => {
        $block.into_iter().flat_map(|block| block.plugins.iter().enumerate()).filter_map(|(index, plugin)| {
            let Some($kind(guard)) = &plugin.r#type else { return None };
            Some(Guard {
                path: format!("http.{}.plugins[{index}]", $name),
                name: &plugin.name,
                is_disabled: plugin.is_disabled,
                is_shadow: plugin.is_shadow,
                phase: plugin.phase(),
                condition: plugin.condition.as_ref(),
                leg: Leg::try_from(guard.leg).unwrap_or_default(),
                scopes: guard.scopes().map(|scope| scope.as_str_name()).collect(),
                patterns: &guard.patterns,
                deny_message: &guard.deny_message,
                external: guard.external.as_ref(),
            })
        })
    };
}

/// The guards of a configuration's models.
pub fn of_models(config: &Config) -> impl Iterator<Item = Guard<'_>> {
    guards!(llm::block(config), "llm", models::plugin::Type::Guardrail)
}

/// The guards of a configuration's MCP servers.
pub fn of_tools(config: &Config) -> impl Iterator<Item = Guard<'_>> {
    guards!(mcp::block(config), "mcp", tools::plugin::Type::Guardrail)
}
