//! Takes the place of `schema.rs` in a build without the feature `json-schema`. It rejects every schema.

use std::sync::Arc;

/// No value of this type exists.
pub enum Schema {}

impl Schema {
    pub fn of(_text: &str) -> Result<Arc<Self>, String> {
        Err("this node was built without the cargo feature `json-schema`".to_owned())
    }

    pub fn check(&self, _value: &serde_json::Value, _depth: usize) -> Result<(), String> {
        match *self {}
    }
}
