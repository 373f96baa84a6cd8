//! Rate limits with `isShadow`. They are kept apart from the plugins, so that nothing depends on them or on what they read.

use std::sync::Arc;

use octelium_http::Rejection;
use octelium_policy::{Budget, Context, Reads};

use crate::{Caller, Plugin, RequestView, rate_limit::RateLimit, run, step::Step};

/// Ends the names of a shadow's counters, so that it takes nothing from a real limit. No plugin's name has a space.
pub const SUFFIX: &str = " (shadow)";

/// A rate limit that only records what it would do.
pub struct Shadow {
    pub(crate) plugin: Plugin,
    /// How many real plugins come before it.
    pub place: usize,
}

/// The name of the counters of a limit or budget.
pub fn counter_name(name: &str, is_shadow: bool) -> Arc<str> {
    [name, if is_shadow { SUFFIX } else { "" }].concat().into()
}

/// Takes the shadows out of the plugins of a phase.
pub fn split(all: Vec<Plugin>) -> (Box<[Plugin]>, Box<[Arc<Shadow>]>) {
    let (mut plugins, mut shadows) = (Vec::new(), Vec::new());
    for plugin in all {
        match plugin.settings.is_shadow {
            true => shadows.push(Arc::new(Shadow { plugin, place: plugins.len() })),
            false => plugins.push(plugin),
        }
    }
    (plugins.into(), shadows.into())
}

impl Shadow {
    /// Its plugin's name.
    pub fn name(&self) -> &Arc<str> {
        &self.plugin.name
    }

    /// What it reads of a request.
    pub fn reads(&self) -> Reads {
        self.plugin.reads()
    }

    /// Whether it sees the request as earlier plugins have left it.
    pub fn sees_edits(&self) -> bool {
        self.plugin.settings.sees_edits
    }

    /// The limit and the request's key, if its condition holds. It has a work budget of its own.
    ///
    /// # Errors
    /// If the key can't be made.
    pub fn select(
        &self,
        service: &str,
        context: &Context<'_>,
        caller: Option<Caller<'_>>,
    ) -> Result<Option<(&RateLimit, String)>, Rejection> {
        let mut view = RequestView { context, caller, budget: Budget::default() };
        match &self.plugin.step {
            Step::RateLimit(limit) if run::holds(&self.plugin, service, &mut view)? => {
                Ok(Some((&**limit, limit.key.of(&self.plugin.name, &mut view)?)))
            }
            _ => Ok(None),
        }
    }
}
