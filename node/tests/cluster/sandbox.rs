//! What a node does for a sandbox.

mod egress;
mod presets;
