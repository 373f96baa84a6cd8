//! A frame is its payload's length as a u32, its CRC-32, and the payload.

use std::io;

pub(crate) fn frame(payload: &[u8]) -> io::Result<Vec<u8>> {
    let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
    // Inverted, so that a run of zeros isn't a valid frame.
    Ok([&length.to_le_bytes()[..], &(!crc32fast::hash(payload)).to_le_bytes(), payload].concat())
}

/// The payload of the first frame, and the bytes after it.
pub(crate) fn unframe(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, bytes) = bytes.split_first_chunk()?;
    let (checksum, bytes) = bytes.split_first_chunk()?;
    let (payload, rest) = bytes.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    (!crc32fast::hash(payload) == u32::from_le_bytes(*checksum)).then_some((payload, rest))
}
