//! Finds the boundaries of a WebSocket's frames (RFC 6455 §5.2), since a Close frame can be sent only between two.

/// A Close frame with the status 1001, "going away", and our error code as its reason.
pub(super) const GOING_AWAY: &[u8] = b"\x88\x0f\x03\xe9NODE_STOPPING";
const CLOSE: u8 = 8;

/// A position in the frames of a server, which have no masks.
#[derive(Default)]
pub(super) struct Frames {
    next: Part,
    /// What is left of the payload, or has been read of its length.
    length: u64,
    pub has_close: bool,
}

#[derive(Default, Clone, Copy)]
enum Part {
    #[default]
    Opcode,
    Length,
    ExtendedLength {
        bytes: u8,
    },
    Payload,
}

impl Frames {
    /// How many more bytes certainly belong to the current frame; zero between frames.
    pub fn pending(&self) -> usize {
        match self.next {
            Part::Opcode => 0,
            Part::Length | Part::ExtendedLength { .. } => 1,
            Part::Payload => usize::try_from(self.length).unwrap_or(usize::MAX),
        }
    }

    pub fn advance(&mut self, mut bytes: &[u8]) {
        while let Some(&byte) = bytes.first() {
            let taken = self.pending().clamp(1, bytes.len());
            bytes = &bytes[taken..];
            self.next = match (self.next, byte) {
                (Part::Opcode, _) => {
                    self.has_close |= byte & 0x0f == CLOSE;
                    Part::Length
                }
                (Part::Length, 126) => Part::ExtendedLength { bytes: 2 },
                (Part::Length, 127) => Part::ExtendedLength { bytes: 8 },
                (Part::ExtendedLength { bytes: left @ 2.. }, _) => {
                    self.length = self.length << 8 | u64::from(byte);
                    Part::ExtendedLength { bytes: left - 1 }
                }
                (Part::Length | Part::ExtendedLength { .. }, _) => self.payload(self.length << 8 | u64::from(byte)),
                (Part::Payload, _) => self.payload(self.length - taken as u64),
            };
        }
    }

    fn payload(&mut self, length: u64) -> Part {
        self.length = length;
        if length == 0 { Part::Opcode } else { Part::Payload }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_ends_with_its_last_byte_however_it_is_split() {
        let heads: [(&[u8], usize); 4] =
            [(b"\x89\0", 0), (b"\x81\x7d", 125), (b"\x82\x7e\x01\0", 256), (b"\x82\x7f\0\0\0\0\0\x01\0\x01", 65_537)];
        let mut frames = Frames::default();
        for (head, length) in heads {
            let frame = [head, &vec![0x88; length]].concat();
            for size in [1, 3, 1000] {
                for (index, piece) in frame.chunks(size).enumerate() {
                    assert_eq!(frames.pending() == 0, index == 0);
                    frames.advance(piece);
                }
            }
        }
        assert!(!frames.has_close);
        frames.advance(GOING_AWAY);
        assert!(frames.has_close && frames.pending() == 0);
    }
}
