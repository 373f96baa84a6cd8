//! Numbers as hexadecimal digits in lower case.

use wide::u8x16;

/// The sixteen digits of a number.
#[inline]
pub fn digits(number: u64) -> [u8; 16] {
    let bytes = |number: u64| u8x16::from_array(u128::from(number.swap_bytes()).to_le_bytes());
    let digits = bytes(number >> 4).interleave_low(bytes(number)) & u8x16::splat(0x0f);
    let is_letter = digits.max(u8x16::splat(10)).simd_eq(digits);
    (digits + u8x16::splat(b'0') + (is_letter & u8x16::splat(b'a' - b'9' - 1))).to_array()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn digits_are_those_of_the_standard_library(number: u64) {
            prop_assert_eq!(super::digits(number).to_vec(), format!("{number:016x}").into_bytes());
        }
    }
}
