//! The JSON-RPC messages and cards of A2A, in versions 1.0 and 0.3, without I/O.
//!
//! Callers never use an agent's own IDs of tasks and contexts. [`Request::open`] and [`response::seal`] find each place of such an
//! ID, exchange it through [`Ids`], and leave all other bytes as they are.

pub mod card;
pub mod context;
mod fault;
mod method;
mod request;
pub mod response;

pub use self::{
    fault::Fault,
    method::{Method, Version},
    request::{Request, repeatable},
};

/// For the ID of a task or context, as a caller knows it.
const ID_BYTES_MAX: usize = 1024;
/// For an ID or page token of the agent. An invented context fits, with its prefix and any escapes.
const RAW_ID_BYTES_MAX: usize = 8 * ID_BYTES_MAX;

/// What an ID names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdKind {
    /// A task. Only the agent chooses its ID.
    Task,
    /// A conversation of several tasks. A caller may invent its ID.
    Context,
    /// A page of a list. Its token often contains the ID of a task, which may be another's.
    Page,
}

/// Converts between the IDs that a caller is shown and the agent's raw ones. Neither method gets an empty ID.
pub trait Ids {
    /// The agent's ID, or `None` if the caller may not use it. A request asks for its task, then its context, then the rest.
    fn open(&mut self, kind: IdKind, shown: &str) -> Option<&str>;

    /// The caller's ID.
    fn seal(&mut self, kind: IdKind, raw: &str) -> &str;
}

fn write_string(out: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(out, text).expect("a vector takes any text");
}
