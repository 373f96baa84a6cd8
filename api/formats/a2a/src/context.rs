//! Keeps apart the contexts that callers invent: the agent gets `o`, the owner's tag, a letter for the form, and the ID.
//!
//! The Python SDK's SQL store has 36 characters for a context. A UUID is packed, so that it still fits with the prefix.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

pub(crate) const PREFIX_BYTES: usize = 14;
/// Where a UUID has them.
const HYPHENS: [usize; 4] = [8, 13, 18, 23];

const UUID: char = 'u';
const HEX: char = 'x';
const TEXT: char = 't';

/// The agent's ID for one that the owner of `tag` has invented.
pub fn prefixed(tag: &[u8; 9], invented: &str) -> String {
    let mut raw = String::with_capacity(PREFIX_BYTES + invented.len());
    raw.push('o');
    URL_SAFE_NO_PAD.encode_string(tag, &mut raw);

    if let Some((form, number)) = packed(invented) {
        raw.push(form);
        URL_SAFE_NO_PAD.encode_string(number.to_be_bytes(), &mut raw);
    } else {
        raw.push(TEXT);
        raw.push_str(invented);
    }
    raw
}

/// Whether it is worth computing a tag for [`invented`].
pub fn may_be_prefixed(raw: &str) -> bool {
    raw.len() > PREFIX_BYTES && raw.starts_with('o')
}

/// The ID of which [`prefixed`] has made `raw` with this tag, if any.
pub fn invented(tag: &[u8; 9], raw: &str) -> Option<String> {
    let (prefix, rest) = raw.split_at_checked(PREFIX_BYTES).filter(|_| may_be_prefixed(raw))?;
    let mut id = if prefix.ends_with(TEXT) {
        rest.to_owned()
    } else {
        format!("{:032x}", u128::from_be_bytes(URL_SAFE_NO_PAD.decode(rest).ok()?.try_into().ok()?))
    };
    if prefix.ends_with(UUID) {
        HYPHENS.into_iter().for_each(|at| id.insert(at, '-'));
    }
    (prefixed(tag, &id) == raw).then_some(id)
}

/// The form and value of a UUID in lower case, with or without its hyphens.
fn packed(id: &str) -> Option<(char, u128)> {
    let (form, hyphens): (_, &[usize]) = match id.len() {
        36 => (UUID, &HYPHENS),
        32 => (HEX, &[]),
        _ => return None,
    };
    let number = id.bytes().enumerate().try_fold(0_u128, |number, (at, byte)| match (hyphens.contains(&at), byte) {
        (true, b'-') => Some(number),
        (false, b'0'..=b'9') => Some(number * 16 + u128::from(byte - b'0')),
        (false, b'a'..=b'f') => Some(number * 16 + u128::from(byte - b'a' + 10)),
        _ => None,
    })?;
    Some((form, number))
}
