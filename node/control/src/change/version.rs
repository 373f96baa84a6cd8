//! A version of a resource that changes only with its manifest.

use octelium_api::{Object, portable};
use octelium_tokens::browser::derive;

/// What `expectedVersion` takes in place of a `resourceVersion`, which also changes whenever a key is used or a replica starts.
///
/// `octeliumctl import litellm` computes the same for keys, so its form must stay.
pub fn manifest_version(stored: &Object) -> String {
    // Only the `resourceVersion` tells that there is new data.
    if stored.kind().has_data() {
        return stored.resource_version().to_owned();
    }
    derive("manifest", &[stored.uid().as_bytes(), &portable::object(stored).encode()].concat())
}
