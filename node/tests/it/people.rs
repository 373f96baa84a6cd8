//! People log in: providers, passkeys, the portal and the tools that they use.

mod customers;
mod handshake;
mod public_documentation;

pub use crate::fixtures::people::support;
