//! The definitions of tools that somebody has accepted.

mod deviations;

use std::collections::HashSet;

use octelium_mcp::{Json, canonical};

pub use self::deviations::{Deviations, Viewer};
use super::mcp::hash;

/// Those of one Config.
pub struct Pins {
    /// As JSON, each as callers see its tool.
    pub definitions: Vec<String>,
    /// Stands for these definitions, on every node.
    pub id: u64,
    /// What this node has seen to differ from them.
    pub deviations: Deviations,
    digests: HashSet<u128>,
}

/// Why a text isn't a list of pins.
#[derive(Debug, thiserror::Error)]
#[error("expected a JSON list of tools, as `octeliumctl mcp pin` prints it")]
pub struct NoPins;

impl Pins {
    /// Reads the text of a Config.
    ///
    /// # Errors
    /// Unless it is a list of objects with names.
    pub fn read(text: &str) -> Result<Self, NoPins> {
        let list = Json::new(text.trim().as_bytes());
        if octelium_llm::json::check(list.raw()).is_err() || !list.is_array() {
            return Err(NoPins);
        }
        let definition = |item: Json<'_>| item.get("name").text().and_then(|_| canonical::compact(item.raw()));
        let definitions: Vec<_> = list.items().map(definition).collect::<Option<_>>().ok_or(NoPins)?;
        let digests: HashSet<_> = definitions.iter().map(|text| hash(&[text.as_bytes()])).collect();
        let id = digests.iter().fold(0, |id, digest| id ^ *digest as u64);
        Ok(Self { definitions, id, deviations: Deviations::default(), digests })
    }

    /// Whether the definition with this [`digest`] is among them.
    pub fn has(&self, digest: u128) -> bool {
        self.digests.contains(&digest)
    }
}

/// A hash of a whole definition, however it is spelled; `None` if it has a key twice, and so no one meaning.
pub fn digest(definition: &str) -> Option<u128> {
    Some(hash(&[canonical::compact(definition.as_bytes())?.as_bytes()]))
}
