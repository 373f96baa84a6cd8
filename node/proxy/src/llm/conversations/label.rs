//! A stored response has its [`Provenance`] as the first member of its JSON, which nodes of every version keep and copy.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use octelium_actors::stored::Provenance;
use prost::Message;

const START: &[u8] = br#"{"octelium_provenance":""#;
const END: &[u8] = b"\",";

/// A response as it is stored.
pub(super) fn add(json: Bytes, provenance: &Provenance) -> Bytes {
    match json.trim_ascii_start().strip_prefix(b"{").filter(|_| *provenance != Provenance::default()) {
        Some(members) => [START, STANDARD.encode(provenance.encode_to_vec()).as_bytes(), END, members].concat().into(),
        None => json,
    }
}

/// The number of a stored response's set of marks. `None` unless a caller with this lineage reaches it.
pub(super) fn mark_set(json: &[u8], lineage: &[String]) -> Option<u32> {
    let label = split(json).map(|(label, _)| label).unwrap_or_default();
    let provenance = Provenance::decode(&*STANDARD.decode(label).ok()?).ok()?;
    provenance.lineage.starts_with(lineage).then_some(provenance.mark_set)
}

/// A stored response as its caller got it.
pub(super) fn remove(json: Bytes) -> Bytes {
    match split(&json) {
        Some((_, members)) => [b"{", members].concat().into(),
        None => json,
    }
}

fn split(json: &[u8]) -> Option<(&[u8], &[u8])> {
    let rest = json.strip_prefix(START)?;
    let (label, rest) = rest.split_at(memchr::memchr(b'"', rest)?);
    Some((label, rest.strip_prefix(END)?))
}
