//! The AI gateway, as real processes between callers and mock providers (`node/testkit/src/provider.rs`).

mod access;
mod across;
mod agents;
mod aliases;
mod budgets;
mod cache;
mod check;
mod costs;
mod endpoints;
mod expressions;
mod fallback;
mod further;
mod guards;
mod passing;
mod prompts;
mod providers;
mod retries;
mod streams;
mod targets;
mod traces;

use crate::fixtures::llm::*;
