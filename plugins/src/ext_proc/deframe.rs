//! Cuts the body of a gRPC response into messages.

use bytes::{Buf, Bytes};

/// A flag for compression, and the message's length.
pub const PREFIX_BYTES: usize = 5;
/// The largest body, with room for the edits beside it.
const MESSAGE_BYTES_MAX: usize = super::BODY_BYTES_MAX + (1 << 20);

/// Holds the part of a gRPC message that has arrived. Its memory grows with that, not with the length that is announced.
#[derive(Default)]
pub struct Deframer {
    partial: Vec<u8>,
    /// Known once the prefix is whole.
    length: Option<usize>,
}

impl Deframer {
    /// Takes the next message out of `piece`. `None`: all of `piece` is taken, and more is needed.
    ///
    /// # Errors
    /// If the message is compressed or too large.
    pub fn next(&mut self, piece: &mut Bytes) -> Result<Option<Bytes>, &'static str> {
        if self.length.is_none()
            && let Some(mut prefix) = self.take(PREFIX_BYTES, piece)
        {
            self.length = match (prefix.get_u8(), prefix.get_u32() as usize) {
                (0, length @ ..=MESSAGE_BYTES_MAX) => Some(length),
                (0, _) => return Err("the processor's message is larger than 33 MiB"),
                _ => return Err("the processor's message is compressed"),
            };
        }
        Ok(self.length.and_then(|length| self.take(length, piece)).inspect(|_| self.length = None))
    }

    /// The bytes that have arrived of a message that isn't whole.
    pub fn pending_bytes(&self) -> usize {
        self.partial.len() + self.length.map_or(0, |_| PREFIX_BYTES)
    }

    fn take(&mut self, length: usize, piece: &mut Bytes) -> Option<Bytes> {
        let taken = piece.split_to(piece.len().min(length - self.partial.len()));
        if taken.len() == length {
            return Some(taken);
        }
        self.partial.extend_from_slice(&taken);
        (self.partial.len() == length).then(|| std::mem::take(&mut self.partial).into())
    }
}
