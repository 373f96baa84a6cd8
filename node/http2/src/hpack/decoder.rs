//! Decodes header blocks. Names and values are checked once, as literals: the table keeps the result.

use octelium_http::{buffer_pool, is_header_value};

use super::huffman;
use super::table::{BYTES_MAX, Entry, STATIC, Table};
use crate::error::{ConnectionError, Reason};

const BROKEN: ConnectionError = ConnectionError::Protocol(Reason::COMPRESSION_ERROR, "a header block can't be decoded");

/// The bytes of tokens (RFC 9110 §5.6.2) without upper-case letters.
const NAME: [bool; 256] = {
    let mut bytes = [false; 256];
    let mut byte = 0_u8;
    while byte < 0x80 {
        bytes[byte as usize] = matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'!' | b'#'..=b'\'' | b'*' | b'+' | b'-' | b'.' | b'^'..=b'`' | b'|' | b'~');
        byte += 1;
    }
    bytes
};

/// A decoded field.
#[derive(Clone, Copy)]
pub(crate) struct Field<'a> {
    pub(crate) name: &'a [u8],
    pub(crate) value: &'a [u8],
    validity: Validity,
}

#[derive(Clone, Copy)]
struct Validity {
    name: bool,
    value: bool,
}

impl<'a> Field<'a> {
    pub(crate) fn new(name: &'a [u8], value: &'a [u8]) -> Self {
        Self { name, value, validity: Validity { name: is_name(name), value: is_header_value(value) } }
    }

    /// Whether the name is a token in lower case, after a colon if it is a pseudo-header's, and the value has no control
    /// byte but the tab.
    pub(crate) fn is_valid(self) -> bool {
        self.validity.name && self.validity.value
    }
}

#[derive(Default)]
pub(crate) struct Decoder {
    table: Table<Validity>,
}

impl Decoder {
    /// Calls `each` with the fields of a block.
    #[inline]
    pub(crate) fn decode(
        &mut self,
        mut block: &[u8],
        mut each: impl FnMut(Field<'_>) -> Result<(), ConnectionError>,
    ) -> Result<(), ConnectionError> {
        // Only the beginning of a block may resize the table, at most twice (RFC 7541 §4.2).
        for _ in 0..2 {
            if let [0x20..0x40, ..] = block {
                self.table.resize(integer(&mut block, 5).filter(|bytes| *bytes <= BYTES_MAX).ok_or(BROKEN)?);
            }
        }
        let mut scratch = buffer_pool::take();
        while let Some(&first) = block.first() {
            let field = match first {
                0x80.. => integer(&mut block, 7).and_then(|index| self.indexed(index)),
                0x40.. => self.literal(&mut block, 6, &mut scratch),
                0x20.. => None,
                _ => self.literal(&mut block, 4, &mut scratch),
            };
            let field = field.ok_or(BROKEN)?;
            each(field)?;
            if let 0x40..0x80 = first {
                self.table.insert(Entry::new(field.name, field.value, field.validity));
            }
        }
        buffer_pool::give(scratch);
        Ok(())
    }

    #[inline]
    fn indexed(&self, index: usize) -> Option<Field<'_>> {
        let ((name, value), validity) = match STATIC.get(index.checked_sub(1)?) {
            Some((name, value)) => ((name.as_bytes(), value.as_bytes()), Validity { name: true, value: true }),
            None => self.table.get(index).map(|entry| (entry.field(), entry.note))?,
        };
        Some(Field { name, value, validity })
    }

    fn literal<'a>(&'a self, block: &mut &[u8], prefix_bits: u32, scratch: &'a mut Vec<u8>) -> Option<Field<'a>> {
        scratch.clear();
        let index = integer(block, prefix_bits)?;
        if index == 0 {
            string(block, scratch)?;
        }
        let name_length = scratch.len();
        string(block, scratch)?;
        let (name, value) = scratch.split_at(name_length);
        if index == 0 {
            return Some(Field::new(name, value));
        }
        let Field { name, validity, .. } = self.indexed(index)?;
        Some(Field { name, value, validity: Validity { value: is_header_value(value), ..validity } })
    }
}

fn is_name(name: &[u8]) -> bool {
    let token = name.strip_prefix(b":").unwrap_or(name);
    !token.is_empty() && token.iter().all(|byte| NAME[usize::from(*byte)])
}

/// Reads an integer (RFC 7541 §5.1). Four bytes after the prefix hold more than any limit allows.
#[inline]
fn integer(block: &mut &[u8], prefix_bits: u32) -> Option<usize> {
    let mask = (1 << prefix_bits) - 1;
    let mut number = usize::from(*block.split_off_first()?) & mask;
    if number < mask {
        return Some(number);
    }
    for shift in [0, 7, 14, 21] {
        let byte = *block.split_off_first()?;
        number += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Reads a string (RFC 7541 §5.2) and appends it to `out`.
fn string(block: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    let is_coded = *block.first()? >= 0x80;
    let length = integer(block, 7)?;
    let bytes = block.split_off(..length)?;
    if is_coded {
        return huffman::decode(bytes, out);
    }
    out.extend_from_slice(bytes);
    Some(())
}
