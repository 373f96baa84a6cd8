//! How anything changes: a [`draft`] is checked alone, a [`plan`] checks it against the state, and the [`store`] commits it.
//!
//! A rule that every change must keep belongs here, whichever feature it is about.

pub(crate) mod admission;
pub(crate) mod clock;
pub(crate) mod draft;
pub(crate) mod keys;
pub mod lint;
pub(crate) mod list;
pub mod lockout;
pub(crate) mod memory;
pub(crate) mod operation;
pub(crate) mod own_views;
pub(crate) mod plan;
pub(crate) mod random;
pub(crate) mod rejection;
pub(crate) mod revision;
pub(crate) mod rights;
pub(crate) mod rules;
pub(crate) mod signing_secret;
pub(crate) mod store;
pub(crate) mod unmatched;
pub(crate) mod upgrade;
pub(crate) mod upstreams;
pub(crate) mod version;
pub(crate) mod writers;
