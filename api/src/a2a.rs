//! The `http.a2a` block of a Service. Releases have fixed its type as a free-form object, so its members are read by name.

use prost_types::{Struct, value::Kind};

use crate::core::service::{Spec, spec::config::Type};

/// Where clients look for an agent's card.
pub const CARD_PATH: &str = "/.well-known/agent-card.json";
/// What rules and records call a request for the card.
pub const CARD_METHOD: &str = "GetAgentCard";

/// The names of the block's members.
pub(crate) const MEMBERS: [&str; 2] = ["endpoint", "cardPath"];

/// That of `spec.config`, the only one that counts.
pub fn block(spec: &Spec) -> Option<&Struct> {
    match &spec.config.as_ref()?.r#type {
        Some(Type::Http(http)) => http.a2a.as_ref(),
        _ => None,
    }
}

/// Whether the Service's upstream is an A2A agent.
pub fn is_served(spec: &Spec) -> bool {
    block(spec).is_some()
}

/// The upstream's path for JSON-RPC, by a block of the long form.
pub fn endpoint(block: &Struct) -> &str {
    text(block, "endpoint").unwrap_or("/")
}

/// The upstream's path of the card, by a block of the long form.
pub fn card_path(block: &Struct) -> &str {
    text(block, "cardPath").unwrap_or(CARD_PATH)
}

pub(crate) fn text<'b>(block: &'b Struct, member: &str) -> Option<&'b str> {
    match &block.fields.get(member)?.kind {
        Some(Kind::StringValue(text)) => Some(text),
        _ => None,
    }
}

/// Fills in the defaults for an upstream whose URL has this path.
pub(crate) fn mount(block: &mut Struct, path: &str) {
    let card_path = format!("{}{CARD_PATH}", path.trim_end_matches('/'));
    for (member, default) in MEMBERS.into_iter().zip([path.to_owned(), card_path]) {
        block.fields.entry(member.to_owned()).or_insert_with(|| default.into());
    }
}
