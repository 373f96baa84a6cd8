//! People log in: providers, passkeys, the portal and the tools that they use.

mod accounts;
#[cfg(feature = "passkeys")]
mod chromium;
mod command_line;
mod connections;
mod documentation;
mod factors;
mod handshake;
mod identity_token;
mod isolation;
mod leaving;
pub mod oauth_clients;
mod parsers;
mod portal;
mod providers;
pub mod scim;
mod sessions;
pub mod support;
mod tools;
