//! What the nodes have recorded or counted: the questions to all nodes, their answers, and the calls that reset a count.

pub mod access_log;
pub(crate) mod balances;
pub(crate) mod batches;
pub(crate) mod budgets;
pub(crate) mod cache;
pub mod content;
mod crashes;
pub(crate) mod erasure;
pub(crate) mod last_uses;
mod limited;
pub(crate) mod models;
pub(crate) mod offered_models;
pub(crate) mod prices;
pub(crate) mod rate_limits;
pub(crate) mod scope;
pub(crate) mod task_spending;
pub(crate) mod traffic;
pub(crate) mod usage;
