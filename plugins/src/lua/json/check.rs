//! Checks a JSON text without building its value.

use octelium_api::json::well_formed;
use octelium_json::strict::{self, Error};

use crate::lua::library::TEXT_BYTES_MAX;

/// Checks that `text` is one JSON value, nests less than 128 deep and has no key twice: the upstream could read the
/// other one. Nothing of the text is in the error.
pub fn check(text: &[u8]) -> Result<(), String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("the JSON text is longer than {TEXT_BYTES_MAX} bytes"));
    }
    // The length bounds the keys.
    let Err(error) = strict::check(&well_formed(text), usize::MAX) else { return Ok(()) };
    let cause = match (str::from_utf8(text), error) {
        (Err(error), _) => error.to_string(),
        (_, Error::RepeatedKey { object_end, .. }) => {
            format!("a key appears twice in the object that ends at {object_end}")
        }
        (_, error @ (Error::Syntax(_) | Error::TooManyKeys(..))) => error.to_string(),
    };
    Err(format!("invalid JSON: {cause}"))
}
