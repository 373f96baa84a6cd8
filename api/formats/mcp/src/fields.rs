//! Byte strings in a row, each after its length: the form of what the gateway seals, or tells other nodes.

use bytes::{Buf, Bytes};

/// Stands for a length that follows in four bytes.
const LONG: u8 = u8::MAX;

/// Writes fields of less than 4 GiB each.
pub fn pack(fields: &[&[u8]]) -> Vec<u8> {
    let mut out = Vec::with_capacity(fields.iter().map(|field| field.len() + 5).sum());
    for field in fields {
        match u8::try_from(field.len()) {
            Ok(length) if length != LONG => out.push(length),
            _ => out.extend([LONG].into_iter().chain((field.len() as u32).to_be_bytes())),
        }
        out.extend_from_slice(field);
    }
    out
}

/// Takes fields from the start of `bytes`; `None` if there aren't so many.
pub fn unpack<const N: usize>(bytes: &mut Bytes) -> Option<[Bytes; N]> {
    let mut fields = [const { Bytes::new() }; N];
    for field in &mut fields {
        let length = match bytes.try_get_u8().ok()? {
            LONG => bytes.try_get_u32().ok()? as usize,
            length => length.into(),
        };
        *field = (length <= bytes.len()).then(|| bytes.split_to(length))?;
    }
    Some(fields)
}
