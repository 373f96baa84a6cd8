//! The Model Context Protocol over streamable HTTP, without I/O: its messages, headers, events, lists and sessions.
//!
//! Version 2026-07-28 is called *modern* here, and those with `initialize` and sessions *legacy*. Messages are read in place
//! and copied with a few members changed, so that members which nobody here knows arrive as they were sent.

pub mod alias;
pub mod canonical;
pub mod fault;
pub mod fields;
pub mod headers;
pub mod hello;
mod item;
mod message;
mod method;
pub mod repair;
mod session;
pub mod sse;
pub mod translate;
mod version;

pub use octelium_json::{
    Json,
    edit::{Change, Changes},
    string,
};

pub use self::{
    fault::Fault,
    item::{Hints, Item, Listing, matches_template},
    message::{Kind, Message, Meta, Outline, folded, meta},
    method::Method,
    session::{Link, Session},
    version::Version,
};

/// The text of a value that is part of a [`Message`].
pub fn raw(value: Json<'_>) -> &str {
    str::from_utf8(value.raw()).unwrap_or_default()
}

/// A copy of `object` with the changes.
pub fn edited(object: Json<'_>, changes: &Changes) -> String {
    String::from_utf8(octelium_json::edit::apply_exactly(object, changes)).unwrap_or_default()
}
