//! The replicated state: one Raft log, one deterministic state machine.
//!
//! Others hold a [`Replica`]: they propose a [`Command`] and read the [`State`] that it leads to. A single node is a Raft
//! group of one and runs the very code that a cluster runs.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests wait for their tasks"))]

pub mod check;
pub mod command;
pub mod error;
pub mod freshness;
pub mod metrics;
pub mod question;
pub mod replica;
pub mod seal;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod simulation;
pub mod spawn;
pub mod state;
pub mod tick;
pub mod transport;

mod compaction;
mod contacts;
mod directory;
mod disk_space;
mod durable;
mod form;
mod forward;
mod group;
mod history;
mod level;
mod log_clock;
mod log_store;
mod machine;
mod raft;
mod recover;
mod refetch;
mod runtime;
mod snapshot;
mod state_machine;
mod stops;
#[cfg(test)]
mod testing;
mod vote;
mod voters;
mod wall_clocks;
mod zones;

pub use command::{
    Accounting, Command, Expected, LeaseDemand, LeaseReport, LeaseRequest, Outcome, Place, RESETS_MAX, Requirement,
    Write,
};
pub use directory::{has_begun, peek};
pub use error::Error;
pub use freshness::Freshness;
pub use group::{MEMBERS_MAX, Member, Status, StatusError, drained_key, stopping_key};
pub use log_clock::LogClock;
pub use machine::{boot_id, boot_time_ns};
pub use metrics::{GroupStatus, Metrics, Timed};
pub use octelium_api::level::Level;
pub use raft::LeaderId;
pub use recover::{Recovered, recover};
pub use replica::{Erased, Options, Peers, Replica, Start};
pub use seal::SealingKey;
pub use state::{Change, Row, State, Stored};
pub use stops::RETURN_WITHIN;
pub use zones::ZONE_BYTES_MAX;
