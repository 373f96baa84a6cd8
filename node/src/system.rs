//! The process and its machine: memory, descriptors, time zones, restarts.

pub mod allocator;
pub mod descriptors;
pub mod handover;
pub(crate) mod memory;
pub mod resolvers;
pub mod restart;
pub(crate) mod time_zones;
