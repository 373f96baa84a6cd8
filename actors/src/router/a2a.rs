//! The compiled `http.a2a` block.

use octelium_api::{a2a, core::service::Spec};

/// The only two paths that an agent's upstream is asked for. Both are whole and escaped.
#[derive(Debug)]
pub struct A2aService {
    /// That of JSON-RPC.
    pub endpoint: Box<str>,
    /// That of the card.
    pub card_path: Box<str>,
}

impl A2aService {
    /// `spec` has the long form.
    pub(super) fn compile(spec: &Spec) -> Option<Self> {
        let block = a2a::block(spec)?;
        Some(Self { endpoint: a2a::endpoint(block).into(), card_path: a2a::card_path(block).into() })
    }
}
