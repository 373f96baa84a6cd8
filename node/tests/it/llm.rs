//! The AI gateway, as real processes between callers and mock providers (`node/testkit/src/provider.rs`).

mod access;
mod across;
mod agents;
mod aliases;
mod batches;
mod bills;
mod budgets;
mod cache;
mod cache_savings;
mod check;
mod choosing;
mod costs;
mod counts;
mod endpoints;
#[cfg(all(feature = "ext-proc", feature = "lua"))]
mod entrances;
mod estimates;
mod expressions;
mod fallback;
mod focus;
mod further;
mod guards;
mod owned;
mod passed;
mod passing;
mod prepared;
mod prompt_caching;
mod prompts;
mod providers;
mod retries;
mod streams;
mod targets;
mod tool_models;
mod traces;
mod untyped;
mod usage;

use crate::fixtures::llm::*;
