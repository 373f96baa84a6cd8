//! Wrapped signatures in `thoughtSignature`. Google's SDKs decode that member and encode it again, so it must be Base64.

use base64::{
    Engine,
    prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD},
};
use octelium_llm::json::Json;

use crate::{
    out::{text, word},
    signature::{self, Signature},
};

/// [`signature::MARKER`] in Base64.
pub const MARKER: &str = "X19zaWdf";

pub fn is_wrapped(value: Json<'_>) -> bool {
    text(value).starts_with(MARKER.as_bytes())
}

/// What is wrapped has no byte that makes the two alphabets of Base64 differ.
pub fn write<'s>(signatures: impl IntoIterator<Item = &'s Signature<'s>>) -> Vec<u8> {
    BASE64_STANDARD.encode(signature::wrap(signatures)).into()
}

/// Gemini's own signatures are of no use to another provider, and read as none.
pub fn read(value: Json<'_>) -> Vec<Signature<'static>> {
    let decode = |wrapped: &str| BASE64_STANDARD_NO_PAD.decode(wrapped.trim_end_matches('=')).unwrap_or_default();
    word(value).strip_prefix(MARKER).map(|wrapped| signature::unwrap(&decode(wrapped))).unwrap_or_default()
}
