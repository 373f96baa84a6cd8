//! The node: listeners, the request path and the wiring between the rooms.

pub mod admin_socket;
pub mod allocator;
pub mod cluster;
pub mod config;
pub mod control_endpoints;
pub mod data_dir;
mod docker;
pub mod files;
pub mod identity;
pub mod listener;
mod memory;
pub mod node;
mod operator;
#[cfg_attr(not(feature = "kubernetes"), path = "pod/absent.rs")]
pub mod pod;
pub mod quickstart;
pub mod repair;
pub mod restart;
pub mod status;
pub mod telemetry;
mod time_zones;
pub mod tunnel;
