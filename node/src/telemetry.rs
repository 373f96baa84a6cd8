//! What the node says about itself.

pub mod access_log;
pub mod audit;
pub(crate) mod disk;
pub mod export;
pub mod flush;
pub mod metrics;
pub mod own;
pub mod own_log;
pub mod recent;
pub mod recent_log;
pub mod records;
pub(crate) mod redact;
pub(crate) mod running;
