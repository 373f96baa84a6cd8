//! The layout of frames (RFC 9113 §4.1 and §6).

use crate::error::{ConnectionError, Reason};

pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const PRIORITY: u8 = 2;
pub(crate) const RST_STREAM: u8 = 3;
pub(crate) const SETTINGS: u8 = 4;
pub(crate) const PUSH_PROMISE: u8 = 5;
pub(crate) const PING: u8 = 6;
pub(crate) const GOAWAY: u8 = 7;
pub(crate) const WINDOW_UPDATE: u8 = 8;
pub(crate) const CONTINUATION: u8 = 9;

pub(crate) const END_STREAM: u8 = 0x1;
pub(crate) const ACK: u8 = 0x1;
pub(crate) const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const HAS_PRIORITY: u8 = 0x20;

pub(crate) const HEADER_TABLE_SIZE: u16 = 1;
pub(crate) const ENABLE_PUSH: u16 = 2;
pub(crate) const MAX_CONCURRENT_STREAMS: u16 = 3;
pub(crate) const INITIAL_WINDOW_SIZE: u16 = 4;
pub(crate) const MAX_FRAME_SIZE: u16 = 5;
pub(crate) const MAX_HEADER_LIST_SIZE: u16 = 6;

pub(crate) const HEAD_BYTES: usize = 9;
pub(crate) const KIND_AT: usize = 3;
pub(crate) const FLAGS_AT: usize = 4;
/// The size that every peer accepts. The gateway neither sends nor allows larger frames.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 16 << 10;
/// The largest stream id, and the largest window.
pub(crate) const U31_MAX: u32 = 0x7fff_ffff;
/// The window that streams and connections begin with.
pub(crate) const FIRST_WINDOW: u32 = 65_535;

pub(crate) const WRONG_SIZE: ConnectionError =
    ConnectionError::Protocol(Reason::FRAME_SIZE_ERROR, "a frame has the wrong size");

/// What precedes a frame's payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) length: usize,
    pub(crate) kind: u8,
    pub(crate) flags: u8,
    pub(crate) stream: u32,
}

impl Head {
    /// The head at the beginning of `bytes`, if it is complete.
    #[inline]
    pub(crate) fn parse(bytes: &[u8]) -> Result<Option<Self>, ConnectionError> {
        let Some(&[a, b, c, kind, flags, s0, s1, s2, s3]) = bytes.first_chunk() else { return Ok(None) };
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        if length > PAYLOAD_BYTES_MAX {
            return Err(WRONG_SIZE);
        }
        Ok(Some(Self { length, kind, flags, stream: u31([s0, s1, s2, s3]) }))
    }

    #[inline]
    pub(crate) fn to_bytes(self) -> [u8; HEAD_BYTES] {
        let ([_, a, b, c], [s0, s1, s2, s3]) = ((self.length as u32).to_be_bytes(), self.stream.to_be_bytes());
        [a, b, c, self.kind, self.flags, s0, s1, s2, s3]
    }

    pub(crate) fn has(self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// The payload of a DATA or HEADERS frame without padding and priority.
    #[inline]
    pub(crate) fn content(self, mut payload: &[u8]) -> Result<&[u8], ConnectionError> {
        let padding = if self.has(PADDED) { *payload.split_off_first().ok_or(WRONG_SIZE)? } else { 0 };
        if self.kind == HEADERS && self.has(HAS_PRIORITY) {
            self.check_priority(payload.split_off(..5).ok_or(WRONG_SIZE)?)?;
        }
        let length = payload.len().checked_sub(padding.into());
        Ok(&payload[..length.ok_or(ConnectionError::protocol("a frame's padding is too long"))?])
    }

    /// Checks a priority, which has no other effect.
    pub(crate) fn check_priority(self, priority: &[u8]) -> Result<(), ConnectionError> {
        let [parent @ .., _weight] = exactly::<5>(priority)?;
        match u31(parent) == self.stream {
            true => Err(ConnectionError::protocol("a stream depends on itself")),
            false => Ok(()),
        }
    }
}

/// A payload of fixed size.
pub(crate) fn exactly<const N: usize>(payload: &[u8]) -> Result<[u8; N], ConnectionError> {
    payload.try_into().map_err(|_| WRONG_SIZE)
}

/// A stream id or a window increment, without the reserved bit.
pub(crate) fn u31(bytes: [u8; 4]) -> u32 {
    u32::from_be_bytes(bytes) & U31_MAX
}

/// Appends a frame.
#[inline]
pub(crate) fn write(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    out.extend_from_slice(&Head { length: payload.len(), kind, flags, stream }.to_bytes());
    out.extend_from_slice(payload);
}

/// Appends the header block that `encode` writes, as HEADERS and as many CONTINUATION frames as it needs.
#[inline]
pub(crate) fn write_headers(out: &mut Vec<u8>, stream: u32, is_last: bool, encode: impl FnOnce(&mut Vec<u8>)) {
    let (start, flags) = (out.len(), if is_last { END_STREAM } else { 0 });
    out.extend_from_slice(&[0; HEAD_BYTES]);
    encode(out);
    let length = out.len() - start - HEAD_BYTES;
    if length <= PAYLOAD_BYTES_MAX {
        let head = Head { length, kind: HEADERS, flags: flags | END_HEADERS, stream };
        return out[start..start + HEAD_BYTES].copy_from_slice(&head.to_bytes());
    }
    let block = out.split_off(start);
    let mut pieces = block[HEAD_BYTES..].chunks(PAYLOAD_BYTES_MAX);
    write(out, HEADERS, flags, stream, pieces.next().unwrap_or_default());
    while let Some(piece) = pieces.next() {
        write(out, CONTINUATION, if pieces.len() == 0 { END_HEADERS } else { 0 }, stream, piece);
    }
}
