//! The cluster as a whole: its first start, its nodes and keys, backups, digests of records, rescue and upkeep.

pub mod archive;
pub(crate) mod backup;
pub(crate) mod bootstrap;
pub mod callers_ca;
pub(crate) mod clocks;
pub(crate) mod diagnosis;
pub mod expiry;
pub mod gossip_keys;
pub(crate) mod handover;
pub mod key_rotation;
pub mod nodes;
mod owner_key;
pub(crate) mod record_chain;
pub(crate) mod rescue;
pub(crate) mod rotation;
pub mod sweep;
