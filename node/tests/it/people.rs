//! People log in: providers, passkeys, the portal and the tools that they use.

mod accounts;
#[cfg(feature = "passkeys")]
mod chromium;
mod command_line;
mod connections;
mod factors;
mod handshake;
mod identity_token;
mod isolation;
mod leaving;
mod oauth_clients;
mod parsers;
mod providers;
mod scim;
mod sessions;
pub mod support;
mod tools;
