//! Reads ordinary header lines in one pass. It accepts only a part of what `httparse` accepts, and refuses nothing: the
//! caller gives all other heads to `httparse`.

use super::store::{Line, Store};
use super::{HeaderKind, Headers, printable_length};

/// Letters, digits and the hyphen.
const NAME: [bool; 256] = {
    let mut bytes = [false; 256];
    let mut byte = 0_u8;
    while byte < 0x80 {
        bytes[byte as usize] = byte.is_ascii_alphanumeric() || byte == b'-';
        byte += 1;
    }
    bytes
};

impl Headers {
    /// The length and the headers of the head that `bytes` begin with, whose header lines begin at `at`.
    ///
    /// `None` unless the head is complete and each line is `Name: value` with CRLF. The name has only letters, digits and
    /// hyphens. The value is printable ASCII, isn't empty, and has no space at its ends.
    pub fn of_plain_head(bytes: &[u8], mut at: usize, lines_max: usize) -> Option<(usize, Self)> {
        let mut headers = Self::new();
        let Self { store, seen, .. } = &mut headers;
        let Store { bytes: copy, lines } = &mut **store.insert(Store::take());
        let mut rest = bytes.get(at..)?;
        while !rest.starts_with(b"\r\n") {
            let name_length = rest.iter().position(|byte| !NAME[usize::from(*byte)])?;
            let after_name = rest[name_length..].strip_prefix(b": ")?;
            let (value, after_value) = after_name.split_at_checked(printable_length(after_name))?;
            if name_length == 0 || *value.first()? == b' ' || *value.last()? == b' ' || lines.len() >= lines_max {
                return None;
            }
            lines.push(Line::as_sent(at, name_length, value.len(), HeaderKind::Other));
            rest = after_value.strip_prefix(b"\r\n")?;
            at = bytes.len() - rest.len();
        }
        copy.extend_from_slice(&bytes[..at + 2]);
        for line in lines {
            let name = &mut copy[line.name as usize..][..line.name_length as usize];
            lower(name);
            seen.add(name);
            line.kind = HeaderKind::of(name);
        }
        Some((at + 2, headers))
    }
}

/// Sets the bit that makes a letter lower case. Digits and the hyphen have it already.
fn lower(name: &mut [u8]) {
    let (words, rest) = name.as_chunks_mut::<4>();
    for word in words {
        *word = (u32::from_ne_bytes(*word) | 0x2020_2020).to_ne_bytes();
    }
    for byte in rest {
        *byte |= 0x20;
    }
}
