//! The simulations. They are one binary, so that they are linked once and run side by side.

mod budgets;
mod invariants;
mod limits;
mod partial;
mod raft;
mod slots;
#[path = "../../../.ci/tier.rs"]
mod tier;
