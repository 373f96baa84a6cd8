//! Where a message's body ends (RFC 9112 §6.3).
//!
//! Both sides of the gateway refuse every message whose length could be read in two ways. Servers may say the same length twice,
//! clients may not.

use http::Version;

use super::known_headers::KnownHeaders;

/// What the headers say of the body's length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyLength {
    Unspecified,
    Exact(u64),
    Chunked,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FramingError {
    Ambiguous(&'static str),
    /// A transfer coding that is well-formed and not supported.
    Coding(&'static str),
}

#[inline]
pub(crate) fn body_length(known: &KnownHeaders<'_>, version: Version) -> Result<BodyLength, FramingError> {
    use FramingError::Ambiguous;
    match (known.transfer_encoding.value, known.content_length.value) {
        (None, None) => Ok(BodyLength::Unspecified),
        (Some(_), Some(_)) => Err(Ambiguous("content-length beside transfer-encoding")),
        (None, Some(_)) if known.content_length.is_repeated => Err(Ambiguous("several content-length headers")),
        (None, Some(length)) => {
            decimal(length).map(BodyLength::Exact).ok_or(Ambiguous("content-length is not one number"))
        }
        (Some(_), None) if known.transfer_encoding.is_repeated => Err(Ambiguous("several transfer-encoding headers")),
        (Some(_), None) if version != Version::HTTP_11 => Err(Ambiguous("transfer-encoding in HTTP/1.0")),
        (Some(encoding), None) => coding(encoding),
    }
}

fn coding(value: &[u8]) -> Result<BodyLength, FramingError> {
    if value.eq_ignore_ascii_case(b"chunked") {
        return Ok(BodyLength::Chunked);
    }
    // Any other plain coding is unsupported. A value that mentions `chunk` in another way is ambiguous: it may be an
    // attempt to hide the body's end.
    let plain = !value.is_empty() && value.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'-');
    if plain && !value.to_ascii_lowercase().windows(5).any(|part| part == b"chunk") {
        return Err(FramingError::Coding("transfer coding is not supported"));
    }
    Err(FramingError::Ambiguous("transfer-encoding is not exactly one chunked"))
}

/// A number of ASCII digits only.
pub fn decimal(digits: &[u8]) -> Option<u64> {
    if digits.is_empty() {
        return None;
    }
    digits.iter().try_fold(0u64, |number, byte| match byte {
        b'0'..=b'9' => number.checked_mul(10)?.checked_add(u64::from(byte - b'0')),
        _ => None,
    })
}
