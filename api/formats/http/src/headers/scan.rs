//! Finds the ends of names and values with vector instructions.

use wide::u8x16;

const BLOCK_BYTES: usize = 16;

/// How many bytes at the beginning are printable ASCII or spaces.
#[inline]
pub fn printable_length(bytes: &[u8]) -> usize {
    printable_end(bytes, 0)
}

/// Where such bytes end that begin at `at`.
#[inline(always)]
pub(super) fn printable_end(bytes: &[u8], at: usize) -> usize {
    run_end(bytes, at, |block| within(block, b' ', b'~'))
}

/// The same for letters, digits and hyphens.
#[inline(always)]
pub(super) fn name_end(bytes: &[u8], at: usize) -> usize {
    run_end(bytes, at, |block| {
        let letters = within(block | u8x16::splat(0x20), b'a', b'z');
        letters | within(block, b'0', b'9') | block.simd_eq(u8x16::splat(b'-'))
    })
}

#[inline(always)]
fn within(block: u8x16, first: u8, last: u8) -> u8x16 {
    let offset = block - u8x16::splat(first);
    offset.min(u8x16::splat(last - first)).simd_eq(offset)
}

/// The first position from `at` on that fails `test`, or the end. `at` isn't beyond the end, and zero fails the test.
#[inline(always)]
fn run_end(bytes: &[u8], mut at: usize, test: impl Fn(u8x16) -> u8x16) -> usize {
    // Bit `n` stands for byte `n`.
    let passed = |block: &[u8; BLOCK_BYTES]| test(u8x16::from_array(*block)).to_bitmask();
    let Some(last) = bytes.last_chunk() else { return at + passed(&padded(&bytes[at..])).trailing_ones() as usize };
    let last_at = bytes.len() - BLOCK_BYTES;

    while at < last_at
        && let Some(block) = bytes[at..].first_chunk()
    {
        match passed(block) {
            0xffff => at += BLOCK_BYTES,
            mask => return at + mask.trailing_ones() as usize,
        }
    }
    at + (passed(last) >> (at - last_at)).trailing_ones() as usize
}

#[cold]
fn padded(bytes: &[u8]) -> [u8; BLOCK_BYTES] {
    std::array::from_fn(|at| bytes.get(at).copied().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::{name_end, printable_end};

    #[test]
    fn each_byte_is_judged_alike_at_each_position() {
        for length in [1, 15, 16, 17, 32, 35] {
            for (at, byte) in (0..length).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
                let mut bytes = vec![b'a'; length];
                bytes[at] = byte;
                let end = |passes| if passes { length } else { at };

                assert_eq!(printable_end(&bytes, 0), end(matches!(byte, b' '..=b'~')));
                assert_eq!(name_end(&bytes, at / 2), end(byte.is_ascii_alphanumeric() || byte == b'-'));
                assert_eq!(printable_end(&bytes, at + 1), length);
            }
        }
    }
}
