//! Reads ordinary header lines in one pass. It accepts only a part of what `httparse` accepts, and refuses nothing: the
//! caller gives all other heads to `httparse`.

use super::store::{Line, Store};
use super::{HeaderKind, Headers, scan};

impl Headers {
    /// The length and the headers of the head that `bytes` begin with, whose header lines begin at `at`.
    ///
    /// `None` unless the head is complete and each line is `Name: value` with CRLF. The name has only letters, digits and
    /// hyphens. The value is printable ASCII, isn't empty, and has no space at its ends.
    pub fn of_plain_head(bytes: &[u8], mut at: usize, lines_max: usize) -> Option<(usize, Self)> {
        let mut headers = Self::new();
        let Self { store, seen, .. } = &mut headers;
        let Store { bytes: copy, lines } = &mut **store.insert(Store::take());
        while bytes.get(at..)?.first_chunk::<2>()? != b"\r\n" {
            let name_end = scan::name_end(bytes, at);
            let [b':', b' ', b'!'..=b'~', ..] = bytes.get(name_end..)? else { return None };
            let end = scan::printable_end(bytes, name_end + 2);
            let [b'!'..=b'~', b'\r', b'\n', ..] = bytes.get(end - 1..)? else { return None };
            if name_end == at || lines.len() >= lines_max {
                return None;
            }
            lines.push(Line::as_sent(at, name_end - at, end - name_end - 2, HeaderKind::Other));
            at = end + 2;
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
#[inline(always)]
fn lower(name: &mut [u8]) {
    match name.len() {
        4..8 => lower_ends::<4>(name),
        8..16 => lower_ends::<8>(name),
        16..=32 => lower_ends::<16>(name),
        _ => name.make_ascii_lowercase(),
    }
}

/// The same for the first and the last `N` bytes, which needs no loop.
#[inline(always)]
fn lower_ends<const N: usize>(name: &mut [u8]) {
    for at in [0, name.len() - N] {
        name[at..][..N].iter_mut().for_each(|byte| *byte |= 0x20);
    }
}
