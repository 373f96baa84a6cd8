//! What was or would be decided, and why. Nothing here changes the state.

mod advice;
mod compiled;
pub(crate) mod impact;
pub(crate) mod models;
pub(crate) mod permissions;
pub mod policy_test;
pub(crate) mod review;
pub mod short_forms;
pub(crate) mod tasks;
pub(crate) mod tools;
pub(crate) mod trial;
pub mod upgrade_preview;
pub(crate) mod upstreams;
pub mod why;
