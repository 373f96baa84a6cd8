//! Spares the build the Verus verifier's parser and library. `regorus` annotates its numbers with proofs, and outside the verifier
//! `vstd` only erases them. This crate does so without parsing them.
//!
//! It can go when `regorus` makes that dependency optional.

/// The names that `regorus` uses.
pub mod prelude {
    pub use no_proofs_macros::{erase as proof, keep as verus_spec, keep as verus_verify};
}
