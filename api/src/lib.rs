//! The words that every room shares: resources, their wire, JSON and YAML forms, and the rules that need no other state.

pub mod a2a;
pub mod allow;
pub mod amount;
pub mod approval;
pub mod archive;
pub mod backoff;
pub mod budget;
pub mod caching;
pub mod capacity;
pub mod compose;
pub mod conditions;
pub mod config;
pub mod container;
pub mod diff;
pub mod duration;
pub mod edition;
#[cfg(feature = "explain")]
pub mod explain;
pub mod fields;
pub mod forward_headers;
pub mod grants;
pub mod guard;
pub mod htpasswd;
pub mod imported_key;
pub mod json;
pub mod kind;
pub mod kubernetes;
pub mod level;
pub mod llm;
pub mod login;
pub mod long_form;
pub mod manifest;
pub mod manual;
pub mod marks;
pub mod mcp;
pub mod name;
pub mod network;
pub mod notifier;
pub mod openapi;
pub mod origin;
pub mod portable;
pub mod prices;
pub mod redacted;
pub mod reference;
pub mod require;
pub mod response_text;
pub mod review;
pub mod revision;
pub mod role;
pub mod route;
pub mod scope;
pub mod selector;
pub mod settings;
pub mod source;
pub mod status;
pub mod subrequests;
pub mod suggest;
pub mod task;
pub mod team;
pub mod text;
pub mod usage;
pub mod validate;
pub mod why;

pub use kind::{Kind, Object};
#[cfg(feature = "client")]
pub use octelium_wire::clients;
pub use octelium_wire::{descriptor, pb, rpc, strict};
pub use pb::octelium::{
    api::main::{auth::v1 as auth, core::v1 as core, meta::v1 as meta, user::v1 as user},
    control::v1 as control,
};
pub use reference::Reference;

/// What every resource says in `apiVersion`.
pub const API_VERSION: &str = "core/v1";
