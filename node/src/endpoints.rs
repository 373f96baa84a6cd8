//! What the gateway answers itself: the control API, the OAuth2 endpoints, SCIM and the portal.

pub mod api;
mod call;
mod console;
pub mod control;
mod front;
mod json;
mod playground;
mod portal;
mod scim;
