//! What the gateway answers itself: the control API, the OAuth2 endpoints, SCIM, the portal and the manual.

pub mod api;
mod call;
mod console;
pub mod control;
mod front;
mod json;
mod manual;
mod playground;
mod portal;
mod scim;
