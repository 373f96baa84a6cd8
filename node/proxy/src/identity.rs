//! Finds who calls, by token, cookie, certificate or tunnel, and keeps that credential from everybody else.

pub mod authenticate;
pub(crate) mod bearer;
pub mod browser;
pub mod certificate;
mod ended_key;
pub(crate) mod imported;
pub mod oauth;
pub(crate) mod owner_keys;
pub(crate) mod query_key;
pub mod strip_credentials;
pub mod view_age;
