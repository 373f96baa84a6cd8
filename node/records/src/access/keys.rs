//! Finds the keys of a record in one pass, by the colons or braces after them. Those are too close together for `memchr`.

use wide::u8x16;

const LANE_BYTES: usize = 16;
const BLOCK_BYTES: usize = 64;

/// Each position of a byte, also within strings.
pub struct Positions<'a> {
    wanted: u8,
    bytes: &'a [u8],
    /// Where the current block ends.
    end: usize,
    /// Its remaining matches: bit `n` stands for byte `n`.
    mask: u64,
}

impl<'a> Positions<'a> {
    pub fn new(wanted: u8, bytes: &'a [u8]) -> Self {
        Self { wanted, bytes, end: 0, mask: 0 }
    }
}

impl Iterator for Positions<'_> {
    type Item = usize;

    #[inline(always)]
    fn next(&mut self) -> Option<usize> {
        while self.mask == 0 {
            let rest = self.bytes.get(self.end..)?;
            self.mask = match rest.first_chunk() {
                Some(block) => mask(self.wanted, block),
                None => mask(self.wanted, &padded(rest)),
            };
            self.end += BLOCK_BYTES;
        }

        let position = self.end - BLOCK_BYTES + self.mask.trailing_zeros() as usize;
        self.mask &= self.mask - 1;
        Some(position)
    }
}

#[inline(always)]
fn mask(wanted: u8, block: &[u8; BLOCK_BYTES]) -> u64 {
    let lanes = block.as_chunks::<LANE_BYTES>().0;
    let wanted = u8x16::from_array([wanted; LANE_BYTES]);
    let of = |lane: usize| {
        u64::from(u8x16::from_array(lanes[lane]).simd_eq(wanted).to_bitmask() as u16) << (LANE_BYTES * lane)
    };
    of(0) | of(1) | of(2) | of(3)
}

#[cold]
fn padded(rest: &[u8]) -> [u8; BLOCK_BYTES] {
    let mut block = [0; BLOCK_BYTES];
    block[..rest.len()].copy_from_slice(rest);
    block
}

/// Whether `before` ends with these bytes. Unlike `ends_with`, it needs no call.
#[inline(always)]
pub fn is<const N: usize>(before: &[u8], key: &[u8; N]) -> bool {
    before.last_chunk() == Some(key)
}

/// What follows `start` in `value`.
#[inline(always)]
pub fn strip<'a, const N: usize>(value: &'a [u8], start: &[u8; N]) -> Option<&'a [u8]> {
    value.split_first_chunk::<N>().filter(|(first, _)| *first == start).map(|(_, rest)| rest)
}
