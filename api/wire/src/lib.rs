//! The generated messages, servers and clients of the API, and the methods of single messages. Other crates get them from `octelium_api`.

pub mod descriptor;
#[allow(clippy::allow_attributes_without_reason, reason = "generated code")]
pub mod pb;
pub mod policy_test;
pub mod revision;
pub mod rpc;
pub mod strict;

use pb::octelium::control::v1 as control;

/// Clients of the control API.
#[cfg(feature = "client")]
pub mod clients {
    #![allow(
        missing_docs,
        clippy::all,
        clippy::unwrap_used,
        clippy::allow_attributes_without_reason,
        reason = "generated code"
    )]
    include!("../../generated/clients/clients.rs");
}
